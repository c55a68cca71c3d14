//! Compares durable adds with the commit rate of the store alone and with the echo baseline.

use std::time::Duration;

use crate::{
    driver::{
        Bench,
        process::ChildProcess,
        table::{Row, thousands},
    },
    error::Error,
    measure::{Event, Report},
};

/// Measures throughput with 256 calls in flight over 1,000 keys. Without `--quick`, the measurement lasts long enough
/// to include the deletion of expired call results.
pub(crate) async fn measure_sustained(bench: &Bench) -> Result<Vec<Row>, Error> {
    let echo = bench.echo(256).await?;
    let store = store_alone(bench, 256, 1_000).await?;
    let fixture = bench.fixture(&bench.folder("durable")).await?;
    let line = format!(
        "--mode stream --concurrency 256 --type BenchDurable --action Add --warmup {} --seconds {}",
        bench.scale.warmup, bench.scale.durable
    );
    let measured = fixture.load(bench, &line).await?;
    let line = format!(
        "--mode stream --concurrency 256 --action Add --warmup {} --seconds {}",
        bench.scale.warmup, bench.scale.seconds
    );
    let volatile_us = fixture.load(bench, &line).await?.node_us;
    let store_after = store_alone(bench, 256, 1_000).await?;
    fixture.stop().await?;
    let report = &measured.report;
    // The machine's speed drifts over ten minutes, so the store is measured before and after the row.
    let ceiling = (store.per_second + store_after.per_second) / 2.0;
    let ratio = report.per_second / ceiling;
    let cost = measured.node_us.zip(volatile_us).map_or(f64::INFINITY, |(one, other)| one / other);
    Ok(vec![
        Row::load("store alone, 256 producers, before", &store).beside_echo(&store, &echo),
        Row::load("store alone, 256 producers, after", &store_after)
            .beside_echo(&store_after, &echo),
        Row::load("durable Add, stream, 256", report)
            .beside_echo(report, &echo)
            .with_node_us(measured.node_us),
        Row::figure(
            format!("  over {:.0} s, beside the store alone", report.seconds),
            format!("{ratio:.2} x"),
        ),
        Row::figure(
            "  its slowest ten seconds",
            format!("{}/s", thousands(report.slowest_per_second())),
        ),
        Row::figure("  node CPU per call, beside a volatile Add", format!("{cost:.2} x")),
    ])
}

/// Measures a single store commit, which is the lower bound for the latency of a durable call.
pub(crate) async fn measure_commit(bench: &Bench) -> Result<Vec<Row>, Error> {
    Ok(vec![Row::load("store alone, one producer, one row", &store_alone(bench, 1, 1).await?)])
}

/// Measures 64 callers of one actor. The node can then send the actor's turns to the host, and commit them, in batches.
pub(crate) async fn measure_hot_key(bench: &Bench) -> Result<Vec<Row>, Error> {
    let echo = bench.echo(64).await?;
    let fixture = bench.fixture(&bench.folder("durable-hot")).await?;
    let line = format!(
        "--mode stream --concurrency 64 --keys 1 --type BenchDurable --action Add --warmup {} --seconds {}",
        bench.scale.warmup, bench.scale.seconds
    );
    let measured = fixture.load(bench, &line).await?;
    fixture.stop().await?;
    let report = &measured.report;
    Ok(vec![
        Row::load("durable Add, 64 callers, one key", report)
            .beside_echo(report, &echo)
            .with_node_us(measured.node_us),
    ])
}

/// Measures the store's commit rate without a node, using the same rows and bytes per call.
async fn store_alone(bench: &Bench, concurrency: usize, keys: usize) -> Result<Report, Error> {
    let folder = tempfile::tempdir_in(bench.folder.path())?;
    let data = folder.path().display().to_string();
    let mut store = ChildProcess::start(
        &bench.exe,
        &[
            "store",
            "--data",
            &data,
            "--concurrency",
            &concurrency.to_string(),
            "--keys",
            &keys.to_string(),
            "--warmup",
            &bench.scale.warmup.to_string(),
            "--seconds",
            &bench.scale.seconds.to_string(),
        ],
    )?;
    let timeout = Duration::from_secs(bench.scale.seconds + 120);
    let report = store
        .wait_for(timeout, |event| match event {
            Event::Done(report) => Some(*report),
            _ => None,
        })
        .await?;
    store.stop().await?;
    if report.errors > 0 {
        return Err(Error::failed(format!("the store alone failed: {:?}", report.error_kinds)));
    }
    Ok(report)
}
