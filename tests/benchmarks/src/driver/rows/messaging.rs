//! Compares messaging between actors with the same number of plain calls.

use crate::{
    driver::{
        Bench,
        table::{Row, thousands},
    },
    error::Error,
};

/// The number of times that the pipe load is run.
const PIPE_RUNS: usize = 10;

/// The minimum throughput of the last run, as a fraction of the first.
const LAST_RUN_MIN: f64 = 0.95;

/// Subscribers of one channel.
const SUBSCRIBERS: u64 = 10_000;

/// Measures durable turns that each send a one-way call to another durable actor.
pub(crate) async fn measure_effects(bench: &Bench) -> Result<Vec<Row>, Error> {
    let calls = bench.scale.calls();
    let fixture = bench.fixture(&bench.folder("effects")).await?;
    let tell = "--concurrency 256 --type BenchDurable --action Tell";
    // Warm up, so that senders and targets are active before the measurement.
    fixture.counted_load(bench, tell, calls / 4).await?;
    let plain = fixture
        .counted_load(bench, "--concurrency 256 --type BenchDurable --action Count", calls)
        .await?;
    let with_effect = fixture.counted_load(bench, tell, calls).await?;
    fixture.stop().await?;
    let ratio = (with_effect.us - plain.us) / plain.us;
    Ok(vec![
        Row::load("durable Count, stream, 256", &plain.measured.report)
            .with_node_us(Some(plain.us)),
        Row::load("durable Tell of one other durable actor, 256", &with_effect.measured.report)
            .with_node_us(Some(with_effect.us)),
        Row::figure("  CPU of an effect over that of a plain call", format!("{ratio:.2} x")),
    ])
}

/// Measures a three-step pipe over durable actors in repeated runs.
pub(crate) async fn measure_pipe(bench: &Bench) -> Result<Vec<Row>, Error> {
    let fixture = bench.fixture(&bench.folder("pipe")).await?;
    let line = format!(
        "--mode stream --concurrency 256 --type BenchDurable --action Pipe --warmup {} --seconds {}",
        bench.scale.warmup, bench.scale.seconds
    );
    let mut runs = Vec::new();
    for _ in 0..PIPE_RUNS {
        runs.push(fixture.load(bench, &line).await?);
    }
    fixture.stop().await?;
    let first = &runs[0];
    let last = &runs[PIPE_RUNS - 1];
    let slowest = runs.iter().map(|run| run.report.per_second).fold(f64::INFINITY, f64::min);
    let ratio = last.report.per_second / first.report.per_second;
    Ok(vec![
        Row::load("pipe over three durable actors, 256, first run", &first.report)
            .with_node_us(first.node_us),
        Row::load("  tenth run", &last.report).with_node_us(last.node_us),
        Row::figure("  slowest of ten", format!("{}/s", thousands(slowest))),
        Row::figure("  tenth over first", format!("{ratio:.2} x"))
            .with_target("≥ 0.95 x", ratio >= LAST_RUN_MIN),
    ])
}

/// Measures publishing to a channel. Each message is delivered exactly once to every stored actor of a subscribed type.
pub(crate) async fn measure_broadcast(bench: &Bench) -> Result<Vec<Row>, Error> {
    let messages = bench.scale.calls() / SUBSCRIBERS;
    let fixture = bench.fixture(&bench.folder("broadcast")).await?;
    let subscribers = format!("--concurrency 256 --type BenchSubscriber --keys {SUBSCRIBERS}");
    let make = format!("--action Count --key-order once {subscribers}");
    fixture.counted_load(bench, &make, SUBSCRIBERS).await?;
    // Warm up: the first message has to find its subscribers in the store.
    fixture.publish(1, SUBSCRIBERS).await?;
    let plain = format!("--action Count --accept {subscribers}");
    let plain = fixture.counted_load(bench, &plain, messages * SUBSCRIBERS).await?;
    let subscriber_us = fixture.publish(messages, SUBSCRIBERS).await?;
    fixture.stop().await?;
    let ratio = subscriber_us / plain.us;
    let name = format!("{messages} broadcasts to {} subscribers", thousands(SUBSCRIBERS as f64));
    Ok(vec![
        Row::load("durable Count, accepted only, 256", &plain.measured.report)
            .with_node_us(Some(plain.us)),
        Row::figure(name, "each heard once").with_node_us(Some(subscriber_us)),
        Row::figure("  CPU of a subscriber over that of such a call", format!("{ratio:.2} x")),
    ])
}
