//! Events from Kafka into actors. The scripts in `tests/benchmarks/connectors` measure them on a real broker.

use std::{path::absolute, process::Stdio};

use serde::Deserialize;
use tokio::process::Command;

use crate::{
    driver::{Bench, table::Row},
    error::Error,
};

const SCRIPT: &str = "tests/benchmarks/connectors/run.sh";
/// The row names, which are also the arguments of the script.
pub(crate) const ROWS: &[&str] =
    &["connectors-rate", "connectors-idle", "connectors-backlog", "connectors-restate"];

/// A line of the script's output.
#[derive(Deserialize)]
struct Figure {
    name: String,
    measured: String,
    /// The target, and whether it is met.
    target: Option<(String, bool)>,
}

/// Runs the script for the selected rows.
pub(crate) async fn measure(
    bench: &Bench,
    wanted: &dyn Fn(&str) -> bool,
) -> Result<Vec<Row>, Error> {
    let node = absolute(&bench.node_bin)?;
    // The script is not killed on drop. It receives Ctrl-C too, and then stops its own processes.
    let script = Command::new(SCRIPT)
        .args(["--events", &bench.scale.calls().to_string()])
        .args(["--backlog", &bench.scale.pending.to_string()])
        .arg("--data")
        .arg(bench.folder("connectors"))
        .args(ROWS.iter().filter(|row| wanted(row)))
        .env("CALLBOARD_BENCH", &bench.exe)
        .env("CALLBOARD_CONNECT", node.with_file_name("callboard-connect"))
        .env("CALLBOARD", node)
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| Error::failed(format!("cannot start {SCRIPT}: {error}")))?;
    let output = script.wait_with_output().await?;
    if !output.status.success() {
        return Err(Error::failed(format!("{SCRIPT} failed; see its message above")));
    }
    let mut rows = Vec::new();
    for figure in serde_json::Deserializer::from_slice(&output.stdout).into_iter() {
        let Figure { name, measured, target } = figure?;
        let row = Row::figure(name, measured);
        rows.push(match target {
            Some((target, is_met)) => row.with_target(target, is_met),
            None => row,
        });
    }
    Ok(rows)
}
