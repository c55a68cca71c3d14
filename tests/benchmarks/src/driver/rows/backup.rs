//! Measures the cost of the continuous backup, and the duration of a restore.

mod destination;
mod monitor;

use std::time::Duration;

use callboard_proto::gateway::v1::gateway_service_client::GatewayServiceClient;

use crate::{
    driver::{
        Bench,
        contents::Contents,
        deployment::{ADDS, Deployment, Sample, medians},
        rounds::{Series, Target, interleave},
        table::{Row, RowStatus, thousands},
    },
    error::Error,
    host::actors::{self, DURABLE, PEEK},
    measure, wire,
};
use destination::Destination;
use monitor::Monitor;

/// The warm-up time of each round, in seconds. The node uploads once a second, so the first measured upload is a full one.
const WARMUP: f64 = 1.0;

/// The target for the age of the backup, which is how much a lost disk would lose.
const AGE_TARGET: Duration = Duration::from_secs(2);

/// The age above which a backup has not kept up: the target, plus a second for the upload. Such a backup has postponed
/// work, so its measured cost is too low.
const AGE_MAX: Duration = Duration::from_secs(3);

const UPLOADED_BYTES: &str = "callboard_backup_uploaded_bytes_total";

/// A load of durable adds.
#[derive(Clone, Copy)]
pub(super) enum Load {
    /// One caller on one actor.
    Single,
    /// 256 calls in flight to 1,000 actors.
    Stream,
    /// 256 calls in flight to all actors of a large store, so that most calls change a different page.
    Spread,
}

/// The result of one round on one node. The counts include the warm-up.
struct Round {
    sample: Sample,
    calls: f64,
    uploaded_bytes: f64,
    highest_age: Duration,
}

/// Compares a node without a backup, a node with one, and a node whose replies wait for the upload.
pub(super) async fn cost(bench: &Bench, name: &str, load: Load) -> Result<Vec<Row>, Error> {
    let stored = if matches!(load, Load::Spread) { bench.scale.actors } else { 0 };
    let line = match load {
        Load::Single => format!("{ADDS} --concurrency 1 --keys 1"),
        Load::Stream => format!("{ADDS} --concurrency 256"),
        Load::Spread => format!("{ADDS} --concurrency 256 --keys {stored}"),
    };
    let destinations = [Destination::new(bench)?, Destination::new(bench)?];
    let waiting = vec![destinations[1].setting(), "backup.wait_for_upload=true".to_owned()];
    let mut nodes = Vec::new();
    for settings in [Vec::new(), vec![destinations[0].setting()], waiting] {
        let node = Deployment::with_actors(bench, stored, settings).await?;
        node.warm_up(bench, &line).await?;
        Monitor::connect(&node).await?.until_current().await?;
        nodes.push(node);
    }
    let sample = async |at: usize| round(bench, &nodes[at], &line).await;
    let rounds = interleave(bench.rounds, nodes.len(), sample).await?;
    nodes.remove(0).stop().await?;
    for (node, destination) in nodes.into_iter().zip(&destinations) {
        let contents = Contents::read(&node.cluster.address(0)).await?;
        node.stop().await?;
        restore_and_compare(bench, destination, &contents).await?;
    }
    Ok(cost_rows(name, load, &rounds))
}

async fn round(bench: &Bench, node: &Deployment, load: &str) -> Result<Round, Error> {
    // With a fixed seed, every round would call the same part of a large store.
    let line = format!("{load} --seed {}", rand::random::<u32>());
    let names = ["callboard_turns_total", UPLOADED_BYTES, "callboard_backup_failures_total"];
    let mut monitor = Monitor::connect(node).await?;
    let [calls_before, bytes_before, _] = node.cluster.metrics(names).await?;
    let sample = tokio::select! {
        sample = node.sample_after(bench, &line, WARMUP) => sample?,
        error = monitor.until_failure() => return Err(error),
    };
    // The last upload belongs to this round, and must not slow the next node down.
    monitor.until_current().await?;
    let [calls, bytes, failures] = node.cluster.metrics(names).await?;
    if failures > 0.0 {
        return Err(Error::failed(format!("{failures} attempts of the backup failed")));
    }
    Ok(Round {
        sample,
        calls: calls - calls_before,
        uploaded_bytes: bytes - bytes_before,
        highest_age: monitor.highest_age,
    })
}

fn cost_rows(name: &str, load: Load, variants: &[Vec<Round>]) -> Vec<Row> {
    let (figure_name, figure): (&str, fn(&Round) -> f64) = match load {
        Load::Single => ("p50", |it| it.sample.report.p50_us),
        Load::Stream | Load::Spread => ("throughput", |it| it.sample.report.per_second),
    };
    // The target applies only to the first comparison, in which replies do not wait.
    let mut target = match load {
        Load::Single => Some(Target::AtMost(1.1)),
        Load::Stream | Load::Spread => Some(Target::AtLeast(0.9)),
    };
    let heading = |variant: &str, rounds: &[Round]| {
        medians(format!("{name}, {variant}"), rounds.iter().map(|it| &it.sample))
    };
    let off = &variants[0];
    let mut rows = vec![heading("off", off)];
    for (variant, rounds) in ["on", "wait_for_upload"].into_iter().zip(&variants[1..]) {
        let ratios = Series::ratios(rounds, off, figure);
        let cpu = Series::ratios(rounds, off, |it| it.sample.node_us);
        // A median would hide the rounds in which the node uploads the whole store again.
        let bytes: f64 = rounds.iter().map(|it| it.uploaded_bytes).sum();
        let calls: f64 = rounds.iter().map(|it| it.calls).sum();
        rows.extend([
            heading(variant, rounds),
            ratios.row(format!("  {figure_name} over off"), "x", target.take()),
            cpu.row("  CPU per call over off", "x", None),
            Row::figure("  uploaded per call", format!("{} bytes", thousands(bytes / calls))),
            age_row(rounds.iter().map(|it| it.highest_age).max().unwrap_or_default()),
        ]);
    }
    rows
}

fn age_row(age: Duration) -> Row {
    let mut row = Row::figure("  highest age of the backup", format!("{:.2} s", age.as_secs_f64()))
        .with_target(format!("≤ {} s", AGE_TARGET.as_secs()), age <= AGE_TARGET);
    if age > AGE_MAX {
        row.measured.push_str(": the backup did not keep up");
        row.status = RowStatus::Failed;
    }
    row
}

/// Backs up a large store and the changes of a load, and restores them once in each round.
pub(super) async fn restore(bench: &Bench) -> Result<Vec<Row>, Error> {
    let count = bench.scale.actors;
    let destination = Destination::new(bench)?;
    let node = Deployment::with_actors(bench, count, vec![destination.setting()]).await?;
    let server = node.cluster.address(0);
    let mut monitor = Monitor::connect(&node).await?;
    monitor.until_current().await?;
    let line = format!(
        "{ADDS} --keys {count} --warmup 0 --ready-seconds 0 --seconds {}",
        bench.scale.seconds
    );
    let calls = bench.load(&server, None, &line).await?.report.calls;
    monitor.until_current().await?;
    let [bytes] = node.cluster.metrics([UPLOADED_BYTES]).await?;
    let contents = Contents::read(&server).await?;
    node.stop().await?;
    if contents.actors != count {
        return Err(Error::failed(format!("the node has {} of {count} actors", contents.actors)));
    }
    let mut times = Vec::new();
    for _ in 0..bench.rounds {
        times.push(restore_and_compare(bench, &destination, &contents).await?);
    }
    let name = format!("backup-restore, {} actors", thousands(count as f64));
    let size = format!("{} MiB, after {} calls", bytes as u64 >> 20, thousands(calls as f64));
    Ok(vec![
        Series::of(&times, Duration::as_secs_f64).row(name, "s", Some(Target::AtMost(60.0))),
        Row::figure("  size of the backup", size),
    ])
}

/// Starts a node on an empty data directory, and returns the time until its first reply. Fails unless the node has the
/// expected actors.
async fn restore_and_compare(
    bench: &Bench,
    source: &Destination,
    expected: &Contents,
) -> Result<Duration, Error> {
    // The new node backs up to another location, so that every round restores the same backup.
    let destination = Destination::new(bench)?;
    let settings = vec![format!("backup.restore_from={}", source.url()), destination.setting()];
    let begun = measure::now();
    let node = Deployment::start(bench, &bench.node_bin, 1, settings).await?;
    let server = node.cluster.address(0);
    let mut client = GatewayServiceClient::new(wire::connect(&server).await?);
    client.invoke(actors::call(DURABLE, 0, PEEK)).await?;
    let took = begun.elapsed();
    let restored = Contents::read(&server).await?;
    node.stop().await?;
    if restored != *expected {
        return Err(Error::failed(format!(
            "the restored node has {restored:?} instead of {expected:?}"
        )));
    }
    Ok(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_that_falls_behind_fails_the_run() {
        let statuses = [1_100, 2_500, 4_000].map(|ms| age_row(Duration::from_millis(ms)).status);
        assert_eq!(statuses, [RowStatus::Met, RowStatus::Missed, RowStatus::Failed]);
    }
}
