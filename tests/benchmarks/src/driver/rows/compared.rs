//! Compares durable calls between node binaries, and between one node and three.

use std::time::Duration;

use callboard_test_support::postgres::Postgres;
use futures::future::try_join_all;

use crate::{
    driver::{
        Bench,
        deployment::{ADDS, Deployment, Sample, medians},
        relay::Relay,
        rounds::{Series, Target, interleave},
        table::Row,
    },
    error::Error,
};

/// The latency that is added to each round trip to a distant database.
const DISTANT: Duration = Duration::from_millis(2);

/// The target throughput on SQLite, relative to the first baseline.
const THROUGHPUT: Target = Target::AtLeast(1.4);

/// A load of durable adds.
#[derive(Clone, Copy)]
pub(super) enum Load {
    /// One caller on one actor.
    Single,
    /// This many calls in flight on a stream.
    Stream(usize),
    /// This many HTTP/JSON connections.
    Http(usize),
}

impl Load {
    fn arguments(self) -> String {
        match self {
            Self::Single => format!("{ADDS} --concurrency 1 --keys 1"),
            Self::Stream(calls) => format!("{ADDS} --concurrency {calls}"),
            Self::Http(calls) => {
                format!("--mode http --type BenchDurable --action AddEcho --concurrency {calls}")
            }
        }
    }
}

/// Returns the setting for a new, empty PostgreSQL database.
pub(super) fn postgres_store() -> String {
    format!("store.url={}", Postgres::shared().database())
}

/// Measures one node on SQLite.
pub(super) async fn on_sqlite(bench: &Bench, name: &str, load: Load) -> Result<Vec<Row>, Error> {
    let target = if matches!(load, Load::Single) { Target::AtMost(0.7) } else { THROUGHPUT };
    compare(bench, name, load, &Vec::new, Some(target)).await
}

/// Measures one node on PostgreSQL. A single caller is also measured with a distant database.
pub(super) async fn on_postgres(bench: &Bench, name: &str, load: Load) -> Result<Vec<Row>, Error> {
    let mut rows = compare(bench, name, load, &|| vec![postgres_store()], None).await?;
    if matches!(load, Load::Single) {
        let direct = Postgres::shared().host();
        let relay = Relay::start(direct.to_owned(), DISTANT).await?;
        let settings = || vec![postgres_store().replace(direct, &relay.address.to_string())];
        let name = format!("{name}, {:.2?} added per round trip", relay.added);
        rows.extend(compare(bench, &name, load, &settings, Some(Target::AtMost(0.4))).await?);
    }
    Ok(rows)
}

async fn compare(
    bench: &Bench,
    name: &str,
    load: Load,
    settings: &dyn Fn() -> Vec<String>,
    mut target: Option<Target>,
) -> Result<Vec<Row>, Error> {
    let line = load.arguments();
    let starts =
        bench.variants.iter().map(|it| Deployment::start(bench, &it.binary, 1, settings()));
    let nodes = try_join_all(starts).await?;
    try_join_all(nodes.iter().map(|node| node.warm_up(bench, &line))).await?;
    let sample = async |at: usize| nodes[at].sample(bench, &line).await;
    let samples = interleave(bench.rounds, nodes.len(), sample).await?;
    try_join_all(nodes.into_iter().map(Deployment::stop)).await?;

    let (figure_name, figure): (&str, fn(&Sample) -> f64) = match load {
        Load::Single => ("p50", |it| it.report.p50_us),
        Load::Stream(_) | Load::Http(_) => ("throughput", |it| it.report.per_second),
    };
    let mut rows = vec![medians(format!("{name}, current"), &samples[0])];
    for (variant, baseline) in bench.variants.iter().zip(&samples).skip(1) {
        let ratios = Series::ratios(&samples[0], baseline, figure);
        let cpu = Series::ratios(&samples[0], baseline, |it| it.node_us);
        rows.extend([
            medians(format!("{name}, {}", variant.name), baseline),
            ratios.row(format!("  {figure_name}, current over this"), "x", target.take()),
            cpu.row("  CPU per call, current over this", "x", None),
        ]);
    }
    Ok(rows)
}

/// Compares three nodes with one, using the same database server and the same number of calls in flight.
pub(super) async fn cluster(bench: &Bench) -> Result<Vec<Row>, Error> {
    let routed = Load::Stream(256).arguments();
    let unrouted = format!("{routed} --no-routing");
    let starts = bench.variants.iter().flat_map(|it| {
        [1, 3].map(|nodes| Deployment::start(bench, &it.binary, nodes, vec![postgres_store()]))
    });
    let deployments = try_join_all(starts).await?;
    for deployment in &deployments {
        deployment.warm_up(bench, &unrouted).await?;
    }
    let cases: Vec<(&Deployment, &String)> = (deployments.chunks(2))
        .flat_map(|pair| [(&pair[0], &routed), (&pair[1], &routed), (&pair[1], &unrouted)])
        .collect();
    let sample = async |at: usize| cases[at].0.sample(bench, cases[at].1).await;
    let samples = interleave(bench.rounds, cases.len(), sample).await?;
    try_join_all(deployments.into_iter().map(Deployment::stop)).await?;

    // The targets apply only to the first comparison, which is the current binary with routing.
    let mut rate_min = Some(Target::AtLeast(0.7));
    let mut cpu_max = Some(Target::AtMost(1.3));
    let mut rows = Vec::new();
    for (variant, samples) in bench.variants.iter().zip(samples.chunks(3)) {
        let name = format!("cluster-durable, {}", variant.name);
        rows.push(medians(format!("{name}, one node"), &samples[0]));
        for (routing, three) in ["on", "off"].into_iter().zip(&samples[1..]) {
            let rate = Series::ratios(three, &samples[0], |it| it.report.per_second);
            let cpu = Series::ratios(three, &samples[0], |it| it.node_us);
            rows.extend([
                medians(format!("{name}, three nodes, routing {routing}"), three),
                rate.row("  throughput over one node", "x", rate_min.take()),
                cpu.row("  CPU per call over one node", "x", cpu_max.take()),
            ]);
        }
    }
    Ok(rows)
}
