//! Measures how long a thousand clients take to reconnect, and the effect on a client that stayed connected.

use std::{path::Path, time::Duration};

use super::{SecuredNode, ratio};
use crate::{
    driver::{Bench, process::ChildProcess, table::Row},
    error::Error,
    measure::Event,
};

/// The number of clients that reconnect.
const CLIENTS: &str = "1000";
/// The call rate of the client that stays connected, per second.
const OTHERS_PER_SECOND: u64 = 500;
/// The time limit for all clients to reconnect.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn measure(bench: &Bench, node: &SecuredNode) -> Result<Vec<Row>, Error> {
    let seconds = bench.scale.seconds.max(5);
    let other = format!(
        "--mode stream --concurrency 64 --rate {OTHERS_PER_SECOND} --warmup 1 --seconds {seconds} {}",
        node.credentials
    );
    let alone = node.fixture.load(bench, &other).await?.report;
    let returning = async {
        // Wait until the connected client has finished its warm-up.
        tokio::time::sleep(Duration::from_secs(2)).await;
        // Real clients run on other machines. Run these at low priority, so that they do not take CPU time from the
        // node or the connected client.
        let exe = bench.exe.display().to_string();
        let mut line = vec!["-n", "19", &exe, "load", "--mode", "returning"];
        line.extend(["--concurrency", CLIENTS, "--server", node.fixture.node.address()]);
        line.extend(node.credentials.split_whitespace());
        let mut clients = ChildProcess::start(Path::new("nice"), &line)?;
        let done = clients.wait_for(TIMEOUT, |event| match event {
            Event::Done(report) => Some(*report),
            _ => None,
        });
        let report = done.await?;
        clients.stop().await?;
        Ok::<_, Error>(report)
    };
    let (beside, returned) = tokio::join!(node.fixture.load(bench, &other), returning);
    let beside = beside?.report;
    let returned = returned?;
    if returned.errors > 0 {
        return Err(Error::failed(format!("clients were not served: {:?}", returned.error_kinds)));
    }
    let took = returned.max_us / 1e6;
    let felt = beside.p99_us / alone.p99_us;
    Ok(vec![
        Row::figure(format!("{CLIENTS} clients return over TLS"), format!("{took:.1} s"))
            .with_target("≤ 10 s", took <= 10.0),
        Row::figure("  p99 of others meanwhile over p99 alone", ratio(felt))
            .with_target("≤ 3 x", felt <= 3.0),
    ])
}
