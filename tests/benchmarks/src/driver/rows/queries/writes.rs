//! Measures what indexes and logs add to the cost of a call.

use std::time::Duration;

use super::{APPEND, Auction, BY_END, BY_PRICE, FILL, FILL_ENTRIES};
use crate::{
    driver::{
        Bench, LoadResult,
        paced_caller::{Latencies, PacedCaller},
        rounds::{Series, Target, interleave},
        table::{Row, thousands},
    },
    error::Error,
    host::actors::{self, ADD, DURABLE},
};

/// The number of actors that receive the load.
const LOTS: u64 = 1_000;

/// Compares the same load on three nodes: without an index, with one that stays the same, and with one that changes.
pub(crate) async fn index_cost(bench: &Bench) -> Result<Vec<Row>, Error> {
    let load = format!("--action {ADD} --keys {LOTS} --concurrency 256");
    let mut auctions = Vec::new();
    for index in [None, Some(BY_END), Some(BY_PRICE)] {
        let mut auction = Auction::start(bench, LOTS).await?;
        auction.host(index).await?;
        auction.load(bench, &load).await?;
        auctions.push(auction);
    }
    let sample = async |at: usize| auctions[at].load(bench, &load).await;
    let samples = interleave(bench.rounds, auctions.len(), sample).await?;
    Auction::stop_all(auctions).await?;
    let mut rows = vec![medians("index-cost, no index", &samples[0])];
    for (at, name, most) in [(1, "unchanged", 1.1), (2, "changing", 2.0)] {
        let ratios = Series::ratios(&samples[at], &samples[0], node_us);
        rows.push(medians(&format!("index-cost, {name} index"), &samples[at]));
        rows.push(ratios.row("  CPU over no index", "x", Some(Target::AtMost(most))));
    }
    Ok(rows)
}

/// Compares the latency of calls at a fixed rate before and during one whole build.
pub(crate) async fn index_build(bench: &Bench) -> Result<Vec<Row>, Error> {
    let mut auction = Auction::start(bench, bench.scale.actors).await?;
    auction.host(None).await?;
    auction.load(bench, &format!("--action {ADD} --keys {LOTS} --rate 2000")).await?;
    let caller = PacedCaller::start(auction.node.address()).await?;
    tokio::time::sleep(Duration::from_secs(bench.scale.round) * bench.rounds).await;
    let before = caller.stop().await?;
    let caller = PacedCaller::start(auction.node.address()).await?;
    let took = auction.host(Some(BY_END)).await?;
    let during = caller.stop().await?;
    auction.node.stop().await?;
    let row = |name: &str, seen: &Latencies| Row {
        p50_us: Some(seen.p50_us),
        p99_us: Some(seen.p99_us),
        ..Row::figure(name, format!("{} calls, {} unanswered", seen.calls, seen.unanswered))
    };
    let actors = bench.scale.actors as f64;
    let ratio = during.p99_us / before.p99_us;
    let rate = thousands(actors / took.as_secs_f64());
    Ok(vec![
        Row::figure(
            format!("index-build, {} actors", thousands(actors)),
            format!("{took:.1?}, {rate}/s"),
        ),
        row("  calls before", &before),
        row("  calls during", &during),
        Row::figure("  p99 during over before", format!("{ratio:.2} x"))
            .with_target("≤ 2 x", ratio <= 2.0 && during.unanswered == 0),
    ])
}

/// Compares one caller's appends to a long log with appends to a log that is empty at the start of each round.
pub(crate) async fn log_append(bench: &Bench) -> Result<Vec<Row>, Error> {
    let fills = bench.scale.actors.div_ceil(FILL_ENTRIES);
    let mut auctions = Vec::new();
    for calls in [0, fills] {
        let mut auction = Auction::start(bench, LOTS).await?;
        auction.host(None).await?;
        for _ in 0..calls {
            auction.gateway().invoke(actors::call(DURABLE, 0, FILL)).await?;
        }
        auctions.push(auction);
    }
    let mut unused_key = 0;
    let sample = async |at: usize| {
        unused_key += 1;
        let key = [unused_key, 0][at];
        let load = format!("--action {APPEND} --concurrency 1 --keys 1 --key-start {key}");
        auctions[at].load(bench, &load).await
    };
    let samples = interleave(bench.rounds, auctions.len(), sample).await?;
    Auction::stop_all(auctions).await?;
    let empty = &samples[0];
    let long = &samples[1];
    let entries = thousands((fills * FILL_ENTRIES) as f64);
    Ok(vec![
        medians("log-append, empty log", empty),
        medians(&format!("log-append, {entries} entries"), long),
        Series::ratios(long, empty, node_us).row(
            "  CPU over empty",
            "x",
            Some(Target::AtMost(1.1)),
        ),
        Series::ratios(long, empty, |it| it.report.p50_us).row("  p50 over empty", "x", None),
    ])
}

pub(crate) fn node_us(sample: &LoadResult) -> f64 {
    sample.node_us.unwrap_or(f64::NAN)
}

pub(crate) fn medians(name: &str, samples: &[LoadResult]) -> Row {
    let median = |figure: fn(&LoadResult) -> f64| Series::of(samples, figure).median();
    Row {
        p50_us: Some(median(|it| it.report.p50_us)),
        p99_us: Some(median(|it| it.report.p99_us)),
        node_us: Some(median(node_us)),
        ..Row::figure(name, format!("{}/s", thousands(median(|it| it.report.per_second))))
    }
}
