//! Measures the overhead of a multi-node cluster, and how long callers are delayed when a node or host fails.

use std::time::Duration;

use callboard_test_support::postgres::Postgres;

use crate::{
    driver::{
        Bench, LoadResult,
        cluster::Cluster,
        probe::{Probe, ProbeResults},
        table::Row,
    },
    error::Error,
    measure,
};

/// How long probes run before and after an event, so that they also cover the steady state.
const AROUND: Duration = Duration::from_secs(2);

/// The default duration of a node's lease.
const LEASE: Duration = Duration::from_secs(2);

/// The leader's safety margin after a lease expires, plus the longest election.
const MARGIN_AND_ELECTION: Duration = Duration::from_millis(200 + 600);

/// Compares volatile calls through a node that owns no shards with the same calls sent to the owner.
pub(crate) async fn measure_forwarding(bench: &Bench) -> Result<Vec<Row>, Error> {
    let postgres = Postgres::start();
    let cluster = Cluster::start(bench, &postgres, "forwarding", 3).await?;
    // The only node with hosts owns every shard.
    let hosts = cluster.hosts(bench, &[1]).await?;
    let line = format!(
        "--mode stream --concurrency 256 --warmup {} --seconds {}",
        bench.scale.warmup, bench.scale.seconds
    );
    let local = cluster_load(bench, &cluster, 1, &line).await?;
    let forwarded = cluster_load(bench, &cluster, 0, &line).await?;
    drop(hosts);
    cluster.stop().await?;
    let us = |measured: &LoadResult| measured.node_us.unwrap_or(f64::INFINITY);
    let ratio = us(&forwarded) / us(&local);
    Ok(vec![
        Row::load("volatile Echo at its owner, one of three nodes", &local.report)
            .with_node_us(local.node_us),
        Row::load("volatile Echo, forwarded", &forwarded.report).with_node_us(forwarded.node_us),
        Row::figure("  CPU of all nodes per call, forwarded over local", format!("{ratio:.2} x")),
    ])
}

/// Returns the arguments for a load of durable adds.
pub(super) fn adds(bench: &Bench, callers: usize) -> String {
    let warmup = bench.scale.warmup;
    let seconds = bench.scale.seconds.max(5);
    format!(
        "--mode stream --concurrency {callers} --type BenchDurable --action Add --warmup {warmup} --seconds {seconds}"
    )
}

/// Measures how failures and drains affect callers of durable actors on all nodes.
pub(crate) async fn measure_losses(bench: &Bench) -> Result<Vec<Row>, Error> {
    let postgres = Postgres::start();
    let mut cluster = Cluster::start(bench, &postgres, "losses", 3).await?;
    let mut hosts = cluster.hosts(bench, &[0, 1, 2]).await?;
    let spare = cluster.hosts(bench, &[0, 1, 2]).await?;
    cluster.until_balanced().await?;
    let mut rows = Vec::new();

    // Kill one host on each node. Each node has a spare host.
    let probe = Probe::start(&cluster.addresses())?;
    tokio::time::sleep(AROUND).await;
    hosts.clear();
    let seen = settle(probe).await?;
    rows.push(longest("a host of each node killed: longest call", &seen, 200));

    let leader = cluster.leader(0).await?;
    let follower = (leader + 1) % 3;
    let probe = Probe::start(&cluster.addresses())?;
    tokio::time::sleep(AROUND).await;
    cluster.kill(follower).await?;
    tokio::time::sleep(LEASE + AROUND).await;
    let seen = settle(probe).await?;
    let allowed = LEASE + Duration::from_secs(1);
    rows.push(longest("a follower killed: longest call", &seen, allowed.as_millis()));
    cluster.spawn(follower)?;
    cluster.until_ready(follower).await?;
    let mut back = cluster.hosts(bench, &[follower]).await?;
    cluster.until_balanced().await?;

    let leader = cluster.leader(follower).await?;
    let witness = (leader + 1) % 3;
    let probe = Probe::start(&cluster.addresses())?;
    tokio::time::sleep(AROUND).await;
    let old = cluster.status(witness).await?.leader_id;
    cluster.kill(leader).await?;
    let begun = measure::now();
    cluster
        .until(witness, "an election", |status| status.leader_id != 0 && status.leader_id != old)
        .await?;
    let elected = begun.elapsed();
    tokio::time::sleep(LEASE + AROUND).await;
    let seen = settle(probe).await?;
    rows.push(
        Row::figure("the leader killed: a new one", millis(elected))
            .with_target("< 1,000 ms", elected < Duration::from_secs(1)),
    );
    let allowed = LEASE + MARGIN_AND_ELECTION + Duration::from_secs(1);
    rows.push(longest("the leader killed: longest call", &seen, allowed.as_millis()));
    cluster.spawn(leader)?;
    cluster.until_ready(leader).await?;
    back.extend(cluster.hosts(bench, &[leader]).await?);
    cluster.until_balanced().await?;

    rows.extend(drain(&mut cluster, (leader + 1) % 3).await?);
    drop((spare, back));
    cluster.stop().await?;
    Ok(rows)
}

/// Shuts one node down gracefully while callers use the other nodes.
async fn drain(cluster: &mut Cluster, at: usize) -> Result<Vec<Row>, Error> {
    let mut others = cluster.addresses();
    others.remove(at);
    let probe = Probe::start(&others)?;
    tokio::time::sleep(AROUND).await;
    cluster.shut_down(at).await?;
    let seen = settle(probe).await?;
    let p99 = seen.p99();
    Ok(vec![
        Row::figure(
            "a node drained: calls refused, of all",
            format!("{} of {}", seen.repeated(), seen.count()),
        )
        .with_target("0", seen.repeated() == 0),
        Row::figure("  p99 of calls meanwhile", millis(p99))
            .with_target("< 250 ms", p99 < Duration::from_millis(250)),
        Row::figure("  longest call", millis(seen.longest())),
    ])
}

/// Runs the probe a little longer to cover the steady state, then returns its results.
async fn settle(probe: Probe) -> Result<ProbeResults, Error> {
    tokio::time::sleep(AROUND).await;
    probe.stop().await
}

fn longest(name: &str, seen: &ProbeResults, allowed_ms: u128) -> Row {
    let took = seen.longest();
    Row::figure(name, millis(took))
        .with_target(format!("≤ {allowed_ms} ms"), took.as_millis() <= allowed_ms)
}

fn millis(duration: Duration) -> String {
    format!("{:.0} ms", duration.as_secs_f64() * 1e3)
}

/// Runs a load against one node, without routing, and measures the CPU time of all nodes.
pub(super) async fn cluster_load(
    bench: &Bench,
    cluster: &Cluster,
    at: usize,
    line: &str,
) -> Result<LoadResult, Error> {
    bench
        .load_with(&cluster.address(at), Some(&|| cluster.cpu()), &format!("{line} --no-routing"))
        .await
}
