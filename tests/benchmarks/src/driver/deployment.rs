//! Nodes of one binary with a bench host, which stay up for all rounds of a comparison.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::{
    driver::{
        Bench,
        cluster::Cluster,
        process::ChildProcess,
        rounds::Series,
        table::{Row, thousands},
    },
    error::Error,
    measure::Report,
    payload, store,
};

/// The load arguments for durable adds on a stream.
pub(super) const ADDS: &str = "--mode stream --type BenchDurable --action Add";

/// The warm-up time of each round, in seconds. The nodes are already warm, so it only covers connecting.
const ROUND_WARMUP: f64 = 0.25;

/// A node binary to measure.
pub(super) struct Variant {
    pub(super) name: String,
    pub(super) binary: PathBuf,
}

/// Running nodes and their host. Dropping this value kills them.
pub(super) struct Deployment {
    host: ChildProcess,
    pub(super) cluster: Cluster,
    _data: TempDir,
}

/// The result of one round.
pub(super) struct Sample {
    pub(super) report: Report,
    /// The CPU time of all nodes per call, in microseconds.
    pub(super) node_us: f64,
    actors_per_commit: f64,
    forwarded_percent: f64,
}

impl Deployment {
    /// Starts nodes, on SQLite unless the settings name another store. Like an SDK's host, the one host process connects
    /// to every node.
    pub(super) async fn start(
        bench: &Bench,
        binary: &Path,
        nodes: usize,
        settings: Vec<String>,
    ) -> Result<Self, Error> {
        let data = tempfile::tempdir_in(bench.folder.path())?;
        Self::start_in(bench, data, binary, nodes, settings).await
    }

    /// Starts one node of the current binary, on a SQLite store that already has `count` durable actors.
    pub(super) async fn with_actors(
        bench: &Bench,
        count: u64,
        settings: Vec<String>,
    ) -> Result<Self, Error> {
        let data = tempfile::tempdir_in(bench.folder.path())?;
        if count > 0 {
            let directory = Cluster::data_directory(data.path(), 0);
            std::fs::create_dir(&directory)?;
            store::fill(&directory, count, payload::random_state).await?;
        }
        Self::start_in(bench, data, &bench.node_bin, 1, settings).await
    }

    async fn start_in(
        bench: &Bench,
        data: TempDir,
        binary: &Path,
        nodes: usize,
        settings: Vec<String>,
    ) -> Result<Self, Error> {
        let cluster = Cluster::start_with(binary, data.path(), nodes, settings).await?;
        let host = bench.host(&cluster.addresses().join(",")).await?;
        cluster.until_balanced().await?;
        Ok(Self { host, cluster, _data: data })
    }

    /// Runs a load without measuring it, so that shards are claimed and actors are active.
    pub(super) async fn warm_up(&self, bench: &Bench, load: &str) -> Result<(), Error> {
        let line = format!("{load} --warmup 1 --seconds 0");
        bench.load(&self.cluster.address(0), None, &line).await.map(drop)
    }

    /// Measures one round of a load.
    pub(super) async fn sample(&self, bench: &Bench, load: &str) -> Result<Sample, Error> {
        self.sample_after(bench, load, ROUND_WARMUP).await
    }

    /// Like `sample`, but with the given warm-up time in seconds.
    pub(super) async fn sample_after(
        &self,
        bench: &Bench,
        load: &str,
        warmup: f64,
    ) -> Result<Sample, Error> {
        let line = format!("{load} --warmup {warmup} --seconds {}", bench.scale.round);
        let names = [
            "callboard_commit_actors_sum",
            "callboard_commit_actors_count",
            "callboard_forwarded_calls_total",
            "callboard_turns_total",
        ];
        let before = self.cluster.metrics(names).await?;
        let cpu = || self.cluster.cpu();
        let measured = bench.load_with(&self.cluster.address(0), Some(&cpu), &line).await?;
        let after = self.cluster.metrics(names).await?;
        Ok(Sample {
            report: measured.report,
            node_us: measured.node_us.unwrap_or(f64::NAN),
            actors_per_commit: (after[0] - before[0]) / (after[1] - before[1]),
            forwarded_percent: 100.0 * (after[2] - before[2]) / (after[3] - before[3]),
        })
    }

    pub(super) async fn stop(self) -> Result<(), Error> {
        self.host.stop().await?;
        self.cluster.stop().await
    }
}

/// Returns a row with the median of each figure.
pub(super) fn medians<'a>(name: String, samples: impl IntoIterator<Item = &'a Sample>) -> Row {
    let samples = Vec::from_iter(samples);
    let median = |figure: fn(&Sample) -> f64| Series::of(samples.iter().copied(), figure).median();
    let rate = thousands(median(|it| it.report.per_second));
    let actors = median(|it| it.actors_per_commit);
    let mut text = format!("{rate}/s, {actors:.1} actors per commit");
    let forwarded = median(|it| it.forwarded_percent);
    if forwarded > 0.0 {
        text += &format!(", {forwarded:.0} % forwarded");
    }
    Row {
        p50_us: Some(median(|it| it.report.p50_us)),
        p99_us: Some(median(|it| it.report.p99_us)),
        node_us: Some(median(|it| it.node_us)),
        ..Row::figure(name, text)
    }
}
