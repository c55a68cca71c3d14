//! Runs seeds of the simulation: `cargo run --bin callboard-sim -- --seeds 20000`.

use std::{
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use callboard_sim::{
    ClusterSize, Report, Sizing,
    bugs::Bug,
    coverage::{Coverage, Seen},
    run_sized,
};
use callboard_types::Tick;
use clap::Parser;

/// A run with at least this many seeds fails if some fault or effect never occurred.
const COVERED_WITHIN: u64 = 1_000;

/// Simulate clusters under faults and check their invariants.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 1_000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Print every event.
    #[arg(long)]
    trace: bool,
    /// Disable a safeguard. The run should then fail.
    #[arg(long)]
    bug: Option<Bug>,
    /// Number of seeds to run in parallel. Default: the number of processors.
    #[arg(long)]
    jobs: Option<usize>,
    /// Number of nodes. Default: a few, depending on the seed.
    #[arg(long, value_parser = clap::value_parser!(u16).range(4..=1_000))]
    nodes: Option<u16>,
    /// Number of actor types, with 64 shards each.
    #[arg(long, requires = "nodes", default_value_t = 4, value_parser = clap::value_parser!(u16).range(4..=1_000))]
    types: u16,
    /// Instead of injecting random faults, report the control plane's traffic, recovery times and snapshot size.
    #[arg(long, requires = "nodes", conflicts_with_all = ["bug", "seeds"])]
    sizing: bool,
}

impl Arguments {
    fn size(&self) -> Option<ClusterSize> {
        self.nodes.map(|nodes| ClusterSize { nodes: nodes.into(), types: self.types.into() })
    }
}

/// The totals over all seeds of a run.
#[derive(Debug, Default)]
struct Totals {
    coverage: Coverage,
    events: u64,
    simulated: u64,
    operations: usize,
    /// The lowest seed that has failed so far, with its report.
    failed: Option<(u64, Report)>,
}

impl Totals {
    fn add(&mut self, seed: u64, report: Report) {
        self.coverage.add(&report.coverage);
        self.events += report.events;
        self.simulated += report.simulated;
        self.operations += report.operations;
        let is_first = self.failed.as_ref().is_none_or(|(other, _)| seed < *other);
        if is_first && !report.violations.is_empty() {
            self.failed = Some((seed, report));
        }
    }
}

/// Runs seeds in parallel, and stops early if one fails.
fn run_all(from: u64, seeds: u64, jobs: usize, arguments: &Arguments) -> Totals {
    let next = AtomicU64::new(from);
    let sum = Mutex::new(Totals::default());
    let work = || loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= from + seeds {
            return;
        }
        let report = run_sized(seed, arguments.size(), arguments.bug, arguments.trace);
        if !report.violations.is_empty() {
            next.store(from + seeds, Ordering::Relaxed);
        }
        sum.lock().expect("no thread panics here").add(seed, report);
    };
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(work);
        }
    });
    sum.into_inner().expect("no thread panics here")
}

#[expect(clippy::print_stdout, reason = "a command's output")]
fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let (from, seeds) = arguments.seed.map_or((arguments.from, arguments.seeds), |seed| (seed, 1));
    if let Some(size) = arguments.size().filter(|_| arguments.sizing) {
        return print_sizing(from, size, arguments.trace);
    }
    let begun = Tick::now();
    let processors = || std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = arguments.jobs.unwrap_or_else(processors).max(1);
    let sum = run_all(from, seeds, jobs, &arguments);
    let Totals { coverage, events, simulated, operations, failed } = sum;
    if let Some((seed, report)) = failed {
        print_failure(seed, &arguments, &report);
        return ExitCode::FAILURE;
    }
    println!(
        "{seeds} seeds, {events} events, {operations} operations, {:.1} hours simulated in {:.1} s: no violation",
        simulated as f64 / 3.6e9,
        Tick::now().micros_since(begun) as f64 / 1e6
    );
    for kind in Seen::ALL {
        println!("  {:>9}  {}", coverage.count(*kind), kind.name());
    }
    let missing = coverage.missing();
    if seeds >= COVERED_WITHIN && !missing.is_empty() {
        let names: Vec<&str> = missing.iter().map(|kind| kind.name()).collect();
        println!("FAILED: never happened: {}", names.join(", "));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

#[expect(clippy::print_stdout, reason = "a command's output")]
fn print_sizing(seed: u64, size: ClusterSize, trace: bool) -> ExitCode {
    let sizing = match Sizing::measure(seed, size, trace) {
        Ok(sizing) => sizing,
        Err(error) => {
            println!("FAILED: seed {seed}: {error}");
            return ExitCode::FAILURE;
        }
    };
    println!("{} nodes, {} types, {} shards", size.nodes, size.types, sizing.shards);
    println!("  lease renewals: {:.0}/s", sizing.renewals_per_second);
    println!("  Raft messages to and from the leader: {:.0}/s", sizing.raft_messages_per_second);
    for (name, change) in [
        ("join", sizing.join),
        ("follower failure", sizing.follower_failure),
        ("leader failure", sizing.leader_failure),
    ] {
        println!("  {name}: {} shards moved in {} ms", change.shards, change.micros / 1_000);
    }
    println!("  snapshot: about {} KiB", sizing.snapshot_bytes.div_ceil(1_024));
    ExitCode::SUCCESS
}

#[expect(clippy::print_stdout, reason = "a command's output")]
fn print_failure(seed: u64, arguments: &Arguments, report: &Report) {
    println!("FAILED: seed {seed}, after {} events", report.events);
    for (invariant, violation) in &report.violations {
        println!("  {invariant}: {violation}");
    }
    let bug = arguments.bug.map_or_else(String::new, |bug| format!(" --bug {}", bug.name()));
    let size = arguments.size().map(|it| format!(" --nodes {} --types {}", it.nodes, it.types));
    let size = size.unwrap_or_default();
    println!("reproduce: cargo run --bin callboard-sim -- --seed {seed}{size}{bug} --trace");
}
