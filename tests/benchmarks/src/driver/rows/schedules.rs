//! Measures delayed calls: registration rate, memory use, and how promptly they fire.

use std::{path::Path, time::Duration};

use callboard_test_support::postgres::Postgres;

use crate::{
    driver::{
        Bench, Fixture,
        cluster::Cluster,
        process::{Node, free_port},
        table::{Row, thousands},
    },
    error::Error,
    measure::Report,
    payload,
};

/// The number of calls that are due at the same instant.
const AT_ONCE: u64 = 10_000;

/// The maximum delay of the last call in a burst, in milliseconds.
const LAST_MS_MAX: i64 = 500;

/// The number of registrations in flight.
const IN_FLIGHT: usize = 512;

/// The gap between the last registration and the due time, in milliseconds.
const REST_MS: i64 = 2_000;

/// The argument for schedules that do not fall due during the benchmark.
const LATER: &str = "--delay-ms 86400000";

/// A burst of calls that were due at one instant.
struct Burst {
    /// The time from the due time until the last call ran, in milliseconds.
    last_ms: i64,
    /// The firing rate during the burst, in calls per second.
    per_second: f64,
}

/// Measures one node: registration rate, firing with few and with many pending schedules, memory use, and restart time.
pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let data = bench.folder("schedules");
    let pending = bench.scale.pending;
    let fixture = start_fixture(bench, &data).await?;
    let few = burst(bench, &fixture, AT_ONCE, 1_000.0).await?;
    let before = fixture.node.resident_bytes()?;
    let line = format!("{} {LATER} --key-order once --keys {pending} --seconds 600", registers());
    let registered = fixture.load(bench, &line).await?;
    let after = fixture.node.resident_bytes()?;
    let report = &registered.report;
    let many = burst(bench, &fixture, AT_ONCE, report.per_second / 2.0).await?;
    let sustained = burst(bench, &fixture, bench.scale.calls(), report.per_second / 2.0).await?;
    fixture.host.stop().await?;
    fixture.node.stop().await?;
    let node = node(bench, &data).await?;
    let ready_after = node.ready_after();
    let again = node.resident_bytes()?;
    node.stop().await?;

    let count = thousands(pending as f64);
    let each = after.saturating_sub(before) as f64 / pending as f64;
    Ok(vec![
        Row::load(format!("schedules registered, {IN_FLIGHT} in flight"), report)
            .with_node_us(registered.node_us),
        Row::figure("  their p99", millis(report.p99_us / 1e3)),
        Row::figure(
            format!("  {count} pending"),
            format!("RSS {} MiB, {each:.0} bytes each", after >> 20),
        ),
        Row::figure(
            "  restart with them",
            format!(
                "ready in {}, RSS {} MiB",
                millis(ready_after.as_secs_f64() * 1e3),
                again >> 20
            ),
        ),
        at_once("10,000 due at once: last fired after", &few),
        at_once(&format!("  with {count} more pending"), &many),
        Row::figure(
            format!("{} due at once, volatile", thousands(bench.scale.calls() as f64)),
            format!("{}/s", thousands(sustained.per_second)),
        ),
    ])
}

/// Measures registrations sent to all three nodes of a cluster.
pub(crate) async fn measure_cluster(bench: &Bench) -> Result<Vec<Row>, Error> {
    let postgres = Postgres::start();
    let cluster = Cluster::start(bench, &postgres, "schedules-three", 3).await?;
    let hosts = cluster.hosts(bench, &[0, 1, 2]).await?;
    cluster.until_balanced().await?;
    let line = |concurrency: usize| {
        format!(
            "--mode stream --no-routing --concurrency {concurrency} --action Count {LATER} --warmup {} --seconds {}",
            bench.scale.warmup, bench.scale.seconds
        )
    };
    let first = line(IN_FLIGHT / 3 + 2);
    let second = line(IN_FLIGHT / 3);
    let third = line(IN_FLIGHT / 3);
    let addresses = [cluster.address(0), cluster.address(1), cluster.address(2)];
    let (a, b, c) = tokio::try_join!(
        bench.load(&addresses[0], None, &first),
        bench.load(&addresses[1], None, &second),
        bench.load(&addresses[2], None, &third),
    )?;
    drop(hosts);
    cluster.stop().await?;
    let all = [&a.report, &b.report, &c.report];
    let most =
        |figure: fn(&Report) -> f64| all.iter().map(|report| figure(report)).fold(0.0, f64::max);
    let report = Report {
        per_second: all.iter().map(|report| report.per_second).sum(),
        p50_us: most(|report| report.p50_us),
        p99_us: most(|report| report.p99_us),
        ..Report::default()
    };
    Ok(vec![
        Row::load(format!("schedules registered at three nodes, {IN_FLIGHT}"), &report),
        Row::figure("  their p99 at the slowest", millis(report.p99_us / 1e3)),
    ])
}

/// Starts a node with a raised schedule limit, and a host.
async fn start_fixture(bench: &Bench, data: &Path) -> Result<Fixture, Error> {
    let node = node(bench, data).await?;
    let host = bench.host(node.address()).await?;
    Ok(Fixture { node, host })
}

async fn node(bench: &Bench, data: &Path) -> Result<Node, Error> {
    let port = free_port()?;
    let admin_port = free_port()?;
    let settings = [
        format!("listen.gateway=127.0.0.1:{port}"),
        format!("listen.admin=127.0.0.1:{admin_port}"),
        "limits.schedules_per_system=100000000".to_owned(),
    ];
    Node::serve(&bench.node_bin, data, port, &settings)?.until_ready(data).await
}

fn registers() -> String {
    format!("--mode stream --concurrency {IN_FLIGHT} --action Count --warmup 0 --ready-seconds 0")
}

/// Registers calls that are due at the same instant, and waits until they have run. `rate` is a conservative estimate
/// of the registration rate, used to choose the due time.
async fn burst(bench: &Bench, fixture: &Fixture, calls: u64, rate: f64) -> Result<Burst, Error> {
    let counted = fixture.tally().await?.count;
    let due = payload::now_ms() + REST_MS + (calls as f64 / rate * 1e3) as i64;
    let line = format!("{} --due-at-ms {due} --calls {calls} --seconds 600", registers());
    fixture.load(bench, &line).await?;
    let left = due - payload::now_ms();
    if left < 0 {
        return Err(Error::failed("calls were due before all of them were registered"));
    }
    tokio::time::sleep(Duration::from_millis(left.unsigned_abs())).await;
    let last_ms = fixture.until_counted(counted + calls).await?.last_ms - due;
    Ok(Burst { last_ms, per_second: calls as f64 * 1e3 / last_ms.max(1) as f64 })
}

fn at_once(name: &str, burst: &Burst) -> Row {
    Row::figure(name, millis(burst.last_ms as f64))
        .with_target("≤ 500 ms", burst.last_ms <= LAST_MS_MAX)
}

fn millis(millis: f64) -> String {
    format!("{} ms", thousands(millis))
}
