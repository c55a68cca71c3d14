//! Measures the CPU time of each thread of idle and of busy nodes.

use std::{cell::RefCell, time::Duration};

use futures::future::try_join_all;
use tokio::time::sleep;

use super::compared::postgres_store;
use crate::{
    driver::{
        Bench,
        deployment::{ADDS, Deployment},
        process::ChildProcess,
        rounds::{Series, Target},
        table::Row,
    },
    error::Error,
    measure,
};

/// The number of workers of a busy node. It has as many hosts and client connections, so that each worker can get some.
const WORKERS: usize = 8;

/// The time between the last call and the measurement of an idle node.
const SETTLE: Duration = Duration::from_secs(3);

/// Threads with a smaller share of the CPU time are not listed.
const SHARE_MIN: f64 = 0.001;

/// Returns the settings for SQLite on one node, and for PostgreSQL on several.
fn store(nodes: usize) -> Vec<String> {
    (nodes > 1).then(postgres_store).into_iter().collect()
}

/// Measures nodes with a host and 1,000 active actors, but no calls. All binaries are measured at the same time.
pub(super) async fn idle(bench: &Bench, name: &str, nodes: usize) -> Result<Vec<Row>, Error> {
    let starts =
        (bench.variants.iter()).map(|it| Deployment::start(bench, &it.binary, nodes, store(nodes)));
    let deployments = try_join_all(starts).await?;
    for deployment in &deployments {
        bench
            .load(&deployment.cluster.address(0), None, &format!("{ADDS} --key-order once"))
            .await?;
    }
    sleep(SETTLE).await;
    let readings = try_join_all(deployments.iter().map(async |deployment| {
        let mut readings = vec![(measure::now(), deployment.cluster.thread_times()?)];
        for _ in 0..bench.rounds {
            sleep(Duration::from_secs(bench.scale.round)).await;
            readings.push((measure::now(), deployment.cluster.thread_times()?));
        }
        Ok::<_, Error>(readings)
    }))
    .await?;
    try_join_all(deployments.into_iter().map(Deployment::stop)).await?;

    let percent = |cpu: f64, period: Duration| 100.0 * cpu / period.as_secs_f64() / nodes as f64;
    let mut target = Some(Target::AtMost(0.5));
    let mut rows = Vec::new();
    for (variant, readings) in bench.variants.iter().zip(readings) {
        let rounds = Series::of(readings.windows(2), |pair| {
            percent(pair[1].1.seconds_since(&pair[0].1), pair[1].0 - pair[0].0)
        });
        rows.push(rounds.row(format!("{name}, {}, per node", variant.name), "%", target.take()));
        let (begun, first) = &readings[0];
        let (ended, last) = &readings[readings.len() - 1];
        for (thread, usage) in last.since(first).into_iter().filter(|it| it.1.seconds > 0.0) {
            let mean = percent(usage.seconds, *ended - *begun);
            rows.push(Row::figure(format!("  {thread}"), format!("{mean:.3} %")));
        }
    }
    Ok(rows)
}

/// Measures how durable calls are spread over threads. Shares do not depend on drift, so there is only one round.
pub(super) async fn busy(bench: &Bench, name: &str, nodes: usize) -> Result<Vec<Row>, Error> {
    let load = format!("{ADDS} --streams {WORKERS} --warmup 1 --seconds {}", bench.scale.round);
    let cases: &[(&str, &str)] = match nodes {
        1 => &[("", "")],
        _ => &[(", routing on", ""), (", routing off", "--no-routing")],
    };
    let mut rows = Vec::new();
    for variant in &bench.variants {
        let mut settings = store(nodes);
        settings.push(format!("node.workers={WORKERS}"));
        let deployment = Deployment::start(bench, &variant.binary, nodes, settings).await?;
        let addresses = deployment.cluster.addresses().join(",");
        let hosts = try_join_all((1..WORKERS).map(|_| bench.host(&addresses))).await?;
        for (case, flag) in cases {
            let name = format!("{name}, {}{case}", variant.name);
            rows.extend(shares(bench, &deployment, name, &format!("{load} {flag}")).await?);
        }
        try_join_all(hosts.into_iter().map(ChildProcess::stop)).await?;
        deployment.stop().await?;
    }
    Ok(rows)
}

async fn shares(
    bench: &Bench,
    deployment: &Deployment,
    name: String,
    load: &str,
) -> Result<Vec<Row>, Error> {
    let readings = RefCell::new(Vec::new());
    let read = || {
        readings.borrow_mut().push(deployment.cluster.thread_times()?);
        deployment.cluster.cpu()
    };
    let measured = bench.load_with(&deployment.cluster.address(0), Some(&read), load).await?;
    let readings = readings.into_inner();
    let total = readings[1].seconds_since(&readings[0]);
    let mut rows = vec![Row::load(name, &measured.report).with_node_us(measured.node_us)];
    for (thread, usage) in readings[1].since(&readings[0]) {
        if usage.seconds >= SHARE_MIN * total {
            let share = format!("{:.1} %", 100.0 * usage.seconds / total);
            let row = Row::figure(format!("  {thread} ({})", usage.threads), share);
            rows.push(row.with_node_us(Some(usage.seconds * 1e6 / measured.report.calls as f64)));
        }
    }
    Ok(rows)
}
