//! Measures bulk import, export and backup through the CLI, as an operator would run them.

use std::{
    fs::{self, File},
    io::{BufWriter, Write as _},
    path::Path,
};

use tokio::process::Command;

use crate::{
    driver::{
        Bench,
        table::{Row, thousands},
    },
    error::Error,
    measure,
    payload::PAYLOAD_BYTES,
};

/// Imports actors into an empty node, exports them, and backs them up.
pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let fixture = bench.fixture(&bench.folder("data")).await?;
    let [given, exported, backup] =
        ["given.jsonl", "exported.jsonl", "full.backup"].map(|name| bench.folder(name));
    let mut file = BufWriter::new(File::create(&given)?);
    for key in 0..bench.scale.actors {
        writeln!(
            file,
            r#"{{"system":"default","type":"BenchDurable","key":"{key:09}","state":"{key:PAYLOAD_BYTES$}"}}"#
        )?;
    }
    file.flush()?;
    let actors = bench.scale.actors as f64;
    let run = async |verb: &str, file: &Path| {
        let mut command = Command::new(&bench.node_bin);
        command.args(["-q", "--server", fixture.node.address()]).args(verb.split(' ')).arg(file);
        let begun = measure::now();
        let output = command.kill_on_drop(true).output().await?;
        if !output.status.success() {
            return Err(Error::failed(String::from_utf8_lossy(&output.stderr)));
        }
        let rate = actors / begun.elapsed().as_secs_f64();
        let name = format!("{verb} of {} actors", thousands(actors));
        Ok(Row::figure(name, format!("{}/s", thousands(rate))))
    };
    let import = run("import", &given).await?;
    let export = run("export", &exported).await?;
    let full = run("backup --full", &backup).await?;
    fixture.stop().await?;
    if fs::read(given)? != fs::read(exported)? {
        return Err(Error::failed("the export differs from what was imported"));
    }
    Ok(vec![import, export, full])
}
