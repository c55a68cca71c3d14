//! The benchmark driver. Takes one measurement at a time, each with its own processes, and prints the results as a
//! table. A measurement is therefore called a row.

mod cluster;
mod contents;
mod counted;
mod deployment;
mod paced_caller;
mod probe;
mod process;
mod relay;
mod rounds;
mod rows;
mod sdk_hosts;
mod table;
mod thread_times;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use tempfile::TempDir;

use crate::{
    cli::RunArgs,
    driver::{
        deployment::Variant,
        process::{ChildProcess, Node},
        rows::GROUPS,
        table::Table,
    },
    error::Error,
    measure::{self, Event, Report},
};

/// Sizes the loads that make a fixed number of calls. They make this many calls for each second in `Scale::seconds`.
const CALLS_PER_SECOND: u64 = 10_000;

/// The durations and sizes of the measurements.
#[derive(Debug, Clone, Copy)]
struct Scale {
    /// The warm-up time of each load, in seconds.
    warmup: u64,
    /// The duration of each throughput row, in seconds.
    seconds: u64,
    /// The duration of each baseline, in seconds.
    baseline: u64,
    /// The duration of the sustained durable row, in seconds. A node deletes stored call results after ten minutes.
    /// Without `--quick`, the row runs for longer than that, so that it includes the full cost of those deletions.
    durable: u64,
    /// The duration of the fixed-rate row, in seconds.
    paced: u64,
    /// The number of actors in the rows that measure cold activation, the memory use of idle actors, backups and moves.
    actors: u64,
    /// The number of pending schedules, and of events in the backlog of a connector.
    pending: u64,
    /// The duration of each measurement in a round of an interleaved row, in seconds.
    round: u64,
    /// The number of calls in the backlog of a fairness row.
    backlog: u64,
    /// The number of actors in a large store.
    stored: u64,
}

impl Scale {
    /// Returns the number of calls for a fixed-count load.
    fn calls(&self) -> u64 {
        self.seconds.max(1) * CALLS_PER_SECOND
    }

    fn of(args: &RunArgs) -> Self {
        let mut scale = if args.quick {
            Self {
                warmup: 1,
                seconds: 3,
                baseline: 2,
                durable: 5,
                paced: 5,
                actors: 50_000,
                pending: 100_000,
                round: 1,
                backlog: 20_000,
                stored: 100_000,
            }
        } else {
            Self {
                warmup: 3,
                seconds: 15,
                baseline: 5,
                durable: 660,
                paced: 30,
                actors: 1_000_000,
                pending: 1_000_000,
                round: 3,
                backlog: 100_000,
                stored: 10_000_000,
            }
        };
        if let Some(seconds) = args.seconds {
            scale.seconds = seconds;
            scale.round = seconds;
            scale.durable = seconds;
        }
        if let Some(actors) = args.actors {
            scale.actors = actors.max(500 * scale.paced);
            scale.pending = actors;
        }
        scale.backlog = args.backlog.unwrap_or(scale.backlog);
        scale.stored = args.stored.unwrap_or(scale.stored);
        scale
    }
}

/// The configuration shared by all rows: binary paths, data directory and measurement sizes.
struct Bench {
    exe: PathBuf,
    node_bin: PathBuf,
    /// The binaries of the interleaved rows: `node_bin`, then the baselines.
    variants: Vec<Variant>,
    rounds: u32,
    hosts: PathBuf,
    backup_url: Option<String>,
    folder: TempDir,
    scale: Scale,
}

/// The result of a load, with the node's CPU cost.
struct LoadResult {
    report: Report,
    /// The node's CPU time per call during the measurement, in microseconds.
    node_us: Option<f64>,
}

/// Measures the selected rows and prints the table. Fails if a row could not be measured or had failed calls. A missed
/// target is not a failure.
pub(crate) async fn run(args: &RunArgs) -> Result<ExitCode, Error> {
    let names = || GROUPS.iter().flat_map(|group| group.rows);
    if let Some(name) = args.only.iter().find(|name| !names().any(|row| row.contains(*name))) {
        return Err(Error::failed(format!("no row matches {name:?}; --list shows the row names")));
    }
    let selects = |name: &str, row: &str| {
        if names().any(|row| *row == name) { row == name } else { row.contains(name) }
    };
    let wanted =
        |row: &str| args.only.is_empty() || args.only.iter().any(|name| selects(name, row));
    let groups = GROUPS.iter().filter(|group| group.rows.iter().any(|row| wanted(row)));
    if args.list {
        for group in groups {
            for row in group.rows.iter().filter(|row| wanted(row)) {
                measure::print(row)?;
            }
        }
        return Ok(ExitCode::SUCCESS);
    }
    let bench = Bench::new(args)?;
    let mut table = Table::default();
    for group in groups {
        measure::print_stderr(format_args!("measuring: {}", group.rows.join(", ")));
        let begun = measure::now();
        let measured = tokio::select! {
            measured = Box::pin(group.measure(&bench, &wanted)) => measured,
            _ = tokio::signal::ctrl_c() => Err(Error::failed("interrupted")),
        };
        measure::print_stderr(format_args!("  took {:.0?}", begun.elapsed()));
        match measured {
            Ok(rows) => table.extend(rows),
            Err(error) => {
                table.fail(group.rows[0], &error);
                if matches!(&error, Error::Failed(text) if text == "interrupted") {
                    break;
                }
            }
        }
    }
    measure::print(&table.to_text(args.quick))?;
    if let Some(path) = &args.json {
        std::fs::write(path, serde_json::to_vec_pretty(&table)?)?;
    }
    Ok(if table.has_failures() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

impl Bench {
    fn new(args: &RunArgs) -> Result<Self, Error> {
        let exe = std::env::current_exe()?;
        let node_bin = match &args.node_bin {
            Some(path) => path.clone(),
            None => exe.with_file_name("callboard"),
        };
        if !node_bin.is_file() {
            return Err(Error::failed(format!(
                "no node binary at {}: build it in release mode, or give its path with --node-bin",
                node_bin.display()
            )));
        }
        let mut variants = vec![Variant { name: "current".into(), binary: node_bin.clone() }];
        for path in &args.baseline {
            let name = path.display().to_string();
            let binary = path
                .canonicalize()
                .map_err(|error| Error::failed(format!("no baseline binary at {name}: {error}")))?;
            variants.push(Variant { name, binary });
        }
        let mut builder = tempfile::Builder::new();
        builder.prefix("callboard-bench-");
        let folder = match &args.data {
            Some(parent) => builder.tempdir_in(parent)?,
            None => builder.tempdir()?,
        };
        Ok(Self {
            exe,
            node_bin,
            variants,
            rounds: args.rounds,
            hosts: args.hosts.clone(),
            backup_url: args.backup_url.clone(),
            folder,
            scale: Scale::of(args),
        })
    }

    /// Returns the path of a named directory inside this run's temporary directory.
    fn folder(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Starts a node on a data directory, and waits until it is ready and a bench host has registered.
    async fn fixture(&self, data: &Path) -> Result<Fixture, Error> {
        self.fixture_of(&self.node_bin, data).await
    }

    /// Like `fixture`, but with the given node binary.
    async fn fixture_of(&self, binary: &Path, data: &Path) -> Result<Fixture, Error> {
        let node = Node::start(binary, data).await?;
        let host = self.host(node.address()).await?;
        Ok(Fixture { node, host })
    }

    async fn host(&self, server: &str) -> Result<ChildProcess, Error> {
        self.host_with(server, []).await
    }

    /// Starts a host with additional arguments, and waits until it has registered.
    async fn host_with<'a>(
        &self,
        server: &'a str,
        more: impl IntoIterator<Item = &'a str>,
    ) -> Result<ChildProcess, Error> {
        let mut arguments = vec!["host", "--until-stdin-closes", "--server", server];
        arguments.extend(more);
        let mut host = ChildProcess::start(&self.exe, &arguments)?;
        host.wait_for(Duration::from_secs(10), |event| match event {
            Event::Registered => Some(()),
            _ => None,
        })
        .await?;
        Ok(host)
    }

    /// Starts one of this binary's servers and returns it with its address.
    async fn server(&self, subcommand: &[&str]) -> Result<(ChildProcess, String), Error> {
        let arguments = [subcommand, &["--until-stdin-closes"]].concat();
        let mut server = ChildProcess::start(&self.exe, &arguments)?;
        let address = server
            .wait_for(Duration::from_secs(10), |event| match event {
                Event::Listening { address } => Some(address),
                _ => None,
            })
            .await?;
        Ok((server, address))
    }

    /// Measures the echo baseline at a given concurrency. Each row that needs the baseline measures it again, because
    /// the machine's speed drifts.
    async fn echo(&self, concurrency: usize) -> Result<Report, Error> {
        self.echo_by(&["echo-server"], concurrency).await
    }

    /// Measures the echo baseline with a single-threaded server, for comparison.
    async fn echo_one_thread(&self, concurrency: usize) -> Result<Report, Error> {
        self.echo_by(&["echo-server", "--one-thread"], concurrency).await
    }

    async fn echo_by(&self, server: &[&str], concurrency: usize) -> Result<Report, Error> {
        let (server, address) = self.server(server).await?;
        let line = format!(
            "--mode echo --concurrency {concurrency} --warmup 1 --seconds {}",
            self.scale.baseline
        );
        let measured = self.load(&address, None, &line).await;
        server.stop().await?;
        Ok(measured?.report)
    }

    /// Runs a load generator against a server, and records a node's CPU time during the measurement.
    async fn load(
        &self,
        server: &str,
        node: Option<&Node>,
        line: &str,
    ) -> Result<LoadResult, Error> {
        match node {
            Some(node) => self.load_with(server, Some(&|| node.cpu()), line).await,
            None => self.load_with(server, None, line).await,
        }
    }

    /// Like `load`, but reads the CPU time from the `watched` function, before and after the measurement.
    async fn load_with(
        &self,
        server: &str,
        watched: Option<&dyn Fn() -> Result<Duration, Error>>,
        line: &str,
    ) -> Result<LoadResult, Error> {
        let mut arguments = vec!["load", "--server", server];
        arguments.extend(line.split_whitespace());
        let mut generator = ChildProcess::start(&self.exe, &arguments)?;
        let time_limit = Duration::from_secs(self.scale.durable + 600);
        let cpu = || watched.map(|cpu| cpu()).transpose();
        let before = generator
            .wait_for(time_limit, |event| matches!(event, Event::Measuring).then_some(()))
            .await
            .and_then(|()| cpu())?;
        let after = generator
            .wait_for(time_limit, |event| matches!(event, Event::Measured).then_some(()))
            .await
            .and_then(|()| cpu())?;
        let report = generator.finish_load(time_limit).await?;
        if report.errors > 0 {
            return Err(Error::failed(format!(
                "{} calls of `load {line}` failed: {:?}",
                report.errors, report.error_kinds
            )));
        }
        let spent = before.zip(after).map(|(before, after)| after - before);
        let node_us = spent.map(|cpu| cpu.as_secs_f64() * 1e6 / report.calls.max(1) as f64);
        Ok(LoadResult { report, node_us })
    }
}

/// A node with its bench host. Dropping this value kills both.
struct Fixture {
    node: Node,
    host: ChildProcess,
}

impl Fixture {
    async fn stop(self) -> Result<(), Error> {
        self.host.stop().await?;
        self.node.stop().await
    }

    async fn load(&self, bench: &Bench, line: &str) -> Result<LoadResult, Error> {
        bench.load(self.node.address(), Some(&self.node), line).await
    }
}
