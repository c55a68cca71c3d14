//! Measures whether startup time and latency grow with the number of stored actors.

use std::path::Path;

use callboard_proto::gateway::v1::{
    gateway_service_client::GatewayServiceClient, invoke_response::Reply,
};

use crate::{
    driver::{
        Bench,
        deployment::ADDS,
        rounds::{Series, interleave},
        table::{Row, thousands},
    },
    error::Error,
    host::actors::{self, DURABLE, PEEK},
    measure, payload, store, wire,
};

/// The number of actors in the small store.
const FEW: u64 = 10_000;

/// The maximum number of calls in a round, each to a different actor.
const CALLS: u64 = 2_000;

/// The name and unit of each figure of a round.
const FIGURES: [(&str, &str); 3] =
    [("start", "ms"), ("cold Add, p50", "us"), ("cold Add, p99", "us")];

/// Fills a large and a small SQLite store, and starts a node on each in turn.
pub(super) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let folder = tempfile::tempdir_in(bench.folder.path())?;
    let stores = [(bench.scale.stored, "many"), (FEW, "few")]
        .map(|(count, name)| (count, folder.path().join(name)));
    let mut filled = Vec::new();
    for (count, data) in &stores {
        let begun = measure::now();
        std::fs::create_dir(data)?;
        store::fill(data, *count, |_| payload::counter(1)).await?;
        let files = std::fs::read_dir(data)?.map(|file| Ok(file?.metadata()?.len()));
        let bytes = files.sum::<Result<u64, Error>>()?;
        let name = format!("stored-actors, {}", thousands(*count as f64));
        filled.push(Row::figure(
            name,
            format!("{} MiB, filled in {:.1?}", bytes >> 20, begun.elapsed()),
        ));
        initialise(bench, data, *count).await?;
    }
    let sample = async |at: usize| round(bench, &stores[at].1, stores[at].0).await;
    let samples = interleave(bench.rounds, stores.len(), sample).await?;
    let mut rows = Vec::new();
    for (heading, samples) in filled.into_iter().zip(&samples) {
        rows.push(heading);
        for (at, (name, unit)) in FIGURES.into_iter().enumerate() {
            rows.push(Series::of(samples, |it| it[at]).row(format!("  {name}"), unit, None));
        }
    }
    for (at, (name, _)) in FIGURES.into_iter().enumerate() {
        let ratios = Series::ratios(&samples[0], &samples[1], |it| it[at]);
        rows.push(ratios.row(format!("large store over small: {name}"), "x", None));
    }
    Ok(rows)
}

/// Creates the node's metadata, and checks that the node finds the last stored actor.
async fn initialise(bench: &Bench, data: &Path, count: u64) -> Result<(), Error> {
    let fixture = bench.fixture(data).await?;
    let mut client = GatewayServiceClient::new(wire::connect(fixture.node.address()).await?);
    match client.invoke(actors::call(DURABLE, count - 1, PEEK)).await?.into_inner().reply {
        Some(Reply::Payload(state)) if payload::read_counter(&state) == 1 => fixture.stop().await,
        _ => Err(Error::failed("the node did not find the stored actors")),
    }
}

async fn round(bench: &Bench, data: &Path, count: u64) -> Result<[f64; 3], Error> {
    let fixture = bench.fixture(data).await?;
    let start_ms = fixture.node.ready_after().as_secs_f64() * 1e3;
    // Calls to other actors claim the shards. The claims would otherwise decide the p99.
    fixture.load(bench, &format!("{ADDS} --key-order once --key-start {count}")).await?;
    let line = format!(
        "{ADDS} --concurrency 1 --key-order once --keys {count} --calls {CALLS} --seconds {} --seed {}",
        bench.scale.round,
        rand::random::<u32>()
    );
    let report = fixture.load(bench, &line).await?.report;
    fixture.stop().await?;
    Ok([start_ms, report.p50_us, report.p99_us])
}
