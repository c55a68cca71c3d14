//! Measures how much a draining backlog delays calls to unrelated actors on the same host.
//!
//! The backlog is stored while its type has no host, and drains when the host registers the type. Each round uses a new
//! node, so that it need not wait for the rest of the backlog, and so that no cleanup disturbs the quiet measurement.

mod backlog_host;

use std::{path::Path, time::Duration};

use tokio::time::{sleep, timeout};

use crate::{
    driver::{
        Bench,
        deployment::ADDS,
        paced_caller::{self, Latencies, PacedCaller},
        process::Node,
        rounds::{Series, Target, interleave},
        table::{Row, RowStatus, thousands},
    },
    error::Error,
    measure,
};
pub(super) use backlog_host::Speed;
use backlog_host::{BACKLOG, BACKLOG_ACTORS, BacklogHost, TELLS_PER_TURN};

/// The number of calls that warm up the node and activate the unrelated actors.
const WARMUP_CALLS: u64 = 2_000;

/// The pause before each measurement, so that it excludes the load that prepared it.
const SETTLE: Duration = Duration::from_millis(500);

/// The time limit for storing the backlog, and for its first turn.
const SETUP_TIMEOUT: Duration = Duration::from_secs(120);

/// The calls in a backlog.
#[derive(Clone, Copy)]
pub(super) enum Backlog {
    /// Asynchronous calls from a client, which are stored in the inbox.
    Async,
    /// One-way calls from durable actors, which are stored in the outbox.
    Tells,
}

struct Sample {
    quiet: Latencies,
    draining: Latencies,
    /// The number of the backlog's calls that ran during the measurement.
    drained: f64,
    seconds: f64,
}

pub(super) async fn measure(
    bench: &Bench,
    name: &str,
    backlog: Backlog,
    speed: Speed,
) -> Result<Vec<Row>, Error> {
    let sample = async |at: usize| round(bench, &bench.variants[at].binary, backlog, speed).await;
    let samples = interleave(bench.rounds, bench.variants.len(), sample).await?;
    let mut target = Some(Target::AtMost(3.0));
    let mut rows = Vec::new();
    for (variant, samples) in bench.variants.iter().zip(&samples) {
        let series = |figure: fn(&Sample) -> f64| Series::of(samples, figure);
        let drained = thousands(series(|it| it.drained).median());
        let mut p99 = series(|it| it.draining.p99_us / it.quiet.p99_us).row(
            "  p99 over quiet",
            "x",
            target.take(),
        );
        // The latency of an unanswered call is only a lower bound, so it cannot show that the target is met.
        if p99.status == RowStatus::Met && samples.iter().any(|it| it.draining.unanswered > 0) {
            p99.status = RowStatus::Missed;
        }
        rows.extend([
            latency_row(format!("{name}, {}, quiet", variant.name), samples, |it| &it.quiet),
            latency_row("  draining".into(), samples, |it| &it.draining),
            p99,
            series(|it| it.draining.p50_us / it.quiet.p50_us).row("  p50 over quiet", "x", None),
            series(|it| it.drained / it.seconds).row(
                format!("  drain rate, first {drained} calls"),
                "calls/s",
                None,
            ),
        ]);
    }
    Ok(rows)
}

fn latency_row(name: String, samples: &[Sample], phase: fn(&Sample) -> &Latencies) -> Row {
    let calls: usize = samples.iter().map(|it| phase(it).calls).sum();
    let unanswered: usize = samples.iter().map(|it| phase(it).unanswered).sum();
    Row {
        p50_us: Some(Series::of(samples, |it| phase(it).p50_us).median()),
        p99_us: Some(Series::of(samples, |it| phase(it).p99_us).median()),
        ..Row::figure(name, format!("{calls} calls, {unanswered} unanswered"))
    }
}

async fn round(
    bench: &Bench,
    binary: &Path,
    backlog: Backlog,
    speed: Speed,
) -> Result<Sample, Error> {
    let folder = tempfile::tempdir_in(bench.folder.path())?;
    let node = Node::start(binary, &folder.path().join("node")).await?;
    let mut host = BacklogHost::start(node.address(), speed).await?;
    let period = Duration::from_secs(bench.scale.round);

    let warm_up = format!("{ADDS} --keys {} --concurrency 16", paced_caller::ACTORS);
    send(bench, &node, &warm_up, WARMUP_CALLS).await?;
    sleep(SETTLE).await;
    let caller = PacedCaller::start(node.address()).await?;
    sleep(period).await;
    let quiet = caller.stop().await?;

    let stored = store_backlog(bench, &node, backlog).await?;
    sleep(SETTLE).await;
    let mut caller = PacedCaller::start(node.address()).await?;
    host.release();
    // Calls that finish before the drain begins are quiet, and would improve the result.
    let first_turn = timeout(SETUP_TIMEOUT, host.until_drained(1)).await;
    first_turn.map_err(|_| Error::failed("the backlog did not start to drain"))??;
    caller.ignore_finished_calls();
    let begun = measure::now();
    timeout(period, host.until_drained(stored)).await.unwrap_or(Ok(()))?;
    let drained = host.drained() as f64;
    let seconds = begun.elapsed().as_secs_f64();
    let draining = caller.stop().await?;
    drop(host);
    node.stop().await?;
    Ok(Sample { quiet, draining, drained, seconds })
}

/// Stores the backlog and returns its size.
async fn store_backlog(bench: &Bench, node: &Node, backlog: Backlog) -> Result<u64, Error> {
    let (line, per_call) = match backlog {
        Backlog::Async => (format!("--type {BACKLOG} --action Add --accept --concurrency 2048"), 1),
        Backlog::Tells => {
            ("--type BenchDurable --action Tell --concurrency 32".into(), TELLS_PER_TURN)
        }
    };
    let line = format!(
        "--mode stream {line} --keys {BACKLOG_ACTORS} --key-start {}",
        paced_caller::ACTORS
    );
    let calls = bench.scale.backlog.div_ceil(per_call);
    send(bench, node, &line, calls).await?;
    Ok(calls * per_call)
}

async fn send(bench: &Bench, node: &Node, line: &str, calls: u64) -> Result<(), Error> {
    let seconds = SETUP_TIMEOUT.as_secs();
    let line = format!("{line} --calls {calls} --warmup 0 --ready-seconds 0 --seconds {seconds}");
    if bench.load(node.address(), None, &line).await?.report.seconds >= seconds as f64 {
        return Err(Error::failed(format!("`load {line}` did not finish in time")));
    }
    Ok(())
}
