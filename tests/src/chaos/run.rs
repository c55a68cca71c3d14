//! One chaos run: starts the cluster and the clients, injects rounds of faults, stops the clients, reads the final
//! states, and checks the history.

use std::{
    fmt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use tokio::task::JoinSet;

use super::{
    CALL_TIMEOUT, Error, Options,
    client::{self, Shared},
    dead_letters,
    history::{self, Recorder},
    ledgers, marks,
    nemesis::Nemesis,
    plan::{self, Plan},
    report::{self, Report},
    schedules,
    testbed::{self, Testbed},
};

/// The minimum percentage of calls that must succeed. A run in which few calls succeed tests little.
const ANSWERED_PERCENT_MIN: usize = 50;

/// The maximum number of findings to print.
const FINDINGS_SHOWN: usize = 20;

/// The file name of the history in the run's directory.
pub const HISTORY: &str = "history.jsonl";

/// The delay before the first fault, so that every actor has been called once.
const WARM_UP: Duration = Duration::from_secs(2);

/// The maximum number of rounds that are added to pause a node inside a transaction.
const EXTRA_ROUNDS_MAX: u32 = 5;

/// The maximum number of lines to print per finding.
const FINDING_LINES: usize = 40;

/// The results of a run.
#[derive(Debug, Default)]
pub struct Summary {
    pub(super) report: Report,
    recoveries: Vec<Duration>,
    frames: Frames,
    retried: usize,
    took: Duration,
    /// Descriptions of all failures. Empty if the run passed.
    pub findings: Vec<String>,
}

/// The switch's frame counters.
#[derive(Debug, Default)]
struct Frames {
    passed: u64,
    cut: u64,
    reset: u64,
    lost: u64,
    delayed: u64,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { report, frames, .. } = self;
        let refused: usize = report.refused.values().sum();
        writeln!(
            f,
            "{} calls in {:.0} s: {} succeeded, {refused} rejected, {} without a reply; ownership moved {} times",
            report.calls,
            self.took.as_secs_f64(),
            report.answered,
            report.unknown,
            report.moves,
        )?;
        let report::SideEffectCounts { effects, chains, broadcasts, firings, deleted } =
            &report.side_effects;
        writeln!(
            f,
            "{effects} effects, {chains} chains, {broadcasts} broadcasts, {firings} firings; {deleted} schedules deleted; \
             {} dead letters retried",
            self.retried
        )?;
        writeln!(
            f,
            "frames: {} passed, {} cut, {} reset, {} lost, {} delayed",
            frames.passed, frames.cut, frames.reset, frames.lost, frames.delayed
        )?;
        let faults: usize = report.faults.values().sum();
        writeln!(f, "{faults} faults of {} kinds:", report.faults.len())?;
        for (kind, count) in &report.faults {
            writeln!(f, "  {kind:<20} {count}")?;
        }
        let mut recoveries = self.recoveries.clone();
        recoveries.sort_unstable();
        if let (Some(median), Some(worst)) =
            (recoveries.get(recoveries.len() / 2), recoveries.last())
        {
            writeln!(
                f,
                "recovery time after healing: median {} ms, worst {} ms",
                median.as_millis(),
                worst.as_millis()
            )?;
        }
        if self.findings.is_empty() {
            return write!(f, "no guarantee was violated");
        }
        write!(f, "{} findings:", self.findings.len())?;
        for finding in self.findings.iter().take(FINDINGS_SHOWN) {
            let lines: Vec<_> = finding.lines().take(FINDING_LINES).collect();
            write!(f, "\nerror: {}", lines.join("\n    "))?;
        }
        Ok(())
    }
}

impl Summary {
    /// Returns the violations that the checkers found, without the run's other failures.
    #[must_use]
    pub fn violations(&self) -> &[String] {
        &self.report.findings
    }
}

/// Runs the chaos test in the options' directory, which must be empty. The process must already have entered its
/// namespaces.
///
/// # Errors
/// Fails if the run could not be completed. Violations are reported in the summary instead.
pub async fn run(options: &Options) -> Result<Summary, Error> {
    let begun = super::now();
    run_with_faults(options, async |_, _, nemesis| make_rounds(options, nemesis, begun).await).await
}

/// Runs the chaos test with custom faults. An error from `faults` becomes a finding.
pub(super) async fn run_with_faults(
    options: &Options,
    faults: impl AsyncFnOnce(&Testbed, &Shared, &Nemesis<'_>) -> Result<(), Error>,
) -> Result<Summary, Error> {
    let begun = super::now();
    let recorder = Arc::new(Recorder::create(&options.folder.join(HISTORY))?);
    let testbed = Testbed::start(options, Arc::clone(&recorder)).await?;
    let shared =
        Arc::new(Shared::new(options, &testbed::node_ports(options.nodes), Arc::clone(&recorder))?);
    let nemesis = Nemesis::new(&testbed, &shared);
    let first = nemesis.wait_until_serving().await?;
    recorder.log(format!("all nodes served {} ms after the start", first.as_millis()));
    marks::create_subscribers(options, &shared).await?;
    let mut clients = Clients::start(options, &shared);
    let schedules = tokio::spawn(schedules::run(Arc::clone(&shared), options.seed));
    tokio::time::sleep(WARM_UP).await;
    let made = Box::pin(faults(&testbed, &shared, &nemesis)).await;
    shared.stopping.store(true, Ordering::Relaxed);
    let mut findings = Vec::new();
    if let Err(error) = made {
        findings.push(error.to_string());
        // If the cluster does not serve, skip the final reads, because each would wait for its full timeout.
        if let Err(still) = nemesis.wait_until_serving().await {
            schedules.abort();
            findings.extend(nemesis.report().await.0);
            findings.push(format!("the final states were not read: {still}"));
            return Ok(Summary { took: begun.elapsed(), findings, ..Summary::default() });
        }
    }
    clients.join().await?;
    schedules
        .await
        .map_err(|error| Error::failed(format!("the schedule workload failed: {error}")))??;
    nemesis.restart_single_node().await?;
    let mut entries = recorder.finish()?;
    let reading = async {
        findings.extend(ledgers::read(&shared, &recorder, &entries).await);
        if let Err(error) = marks::read(&shared, &recorder, &entries).await {
            findings.push(error.to_string());
        }
    };
    let retried_dead_letters =
        dead_letters::retry_until(reading, options, &shared, &recorder).await;
    entries.extend(recorder.finish()?);
    let (found, recoveries) = nemesis.report().await;
    findings.extend(found);
    let mut report = report::check_history(&entries);
    // Add the dead letters that had an unexpected reason. The history does not show that their delivery was abandoned
    // too early, because the run retried them.
    report.findings.extend(retried_dead_letters.findings);
    check_coverage(options, &report, &mut findings);
    findings.extend(report.failures());
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let counters = testbed.switch.counters();
    let frames = Frames {
        passed: load(&counters.passed),
        cut: load(&counters.cut),
        reset: load(&counters.reset),
        lost: load(&counters.lost),
        delayed: load(&counters.delayed),
    };
    let retried = retried_dead_letters.retried;
    Ok(Summary { report, recoveries, frames, retried, took: begun.elapsed(), findings })
}

/// Checks a history that an earlier run recorded.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn check_history_file(path: &Path) -> Result<Summary, Error> {
    let entries = history::read(path)?;
    let report = report::check_history(&entries);
    let took = Duration::from_nanos(entries.last().map_or(0, |entry| entry.at_ns));
    let findings = report.failures().collect();
    Ok(Summary { report, took, findings, ..Summary::default() })
}

async fn make_rounds(
    options: &Options,
    nemesis: &Nemesis<'_>,
    begun: Instant,
) -> Result<(), Error> {
    let mut plan = Plan::new(options.seed, options.nodes, &options.kinds);
    loop {
        let left = options.duration.saturating_sub(begun.elapsed());
        let longest = match u64::try_from(left.as_millis()).unwrap_or(u64::MAX) {
            0 if plan.is_covered() => break,
            // On a slow machine, extend the run until every kind of fault has occurred.
            0 => u64::MAX,
            longest => longest,
        };
        nemesis.round(&plan.round(longest)).await?;
    }
    // No transaction is open while an overlapping fault blocks all commits, so this fault may need a round of its own.
    for _ in 0..EXTRA_ROUNDS_MAX {
        match plan.round_of(plan::Kind::StopInCommit) {
            Some(round) if !nemesis.has_stopped_in_commit() => nemesis.round(&round).await?,
            _ => break,
        }
    }
    Ok(())
}

/// The clients of a run.
pub struct Clients(JoinSet<()>);

impl Clients {
    /// Starts the clients.
    #[must_use]
    pub fn start(options: &Options, shared: &Arc<Shared>) -> Self {
        let mut clients = JoinSet::new();
        for number in 0..options.clients {
            let seed = options.seed.wrapping_mul(1_000_003).wrapping_add(u64::from(number));
            clients.spawn(client::run(Arc::clone(shared), number, seed));
        }
        Self(clients)
    }

    /// Waits for the clients to finish their last calls after `stopping` is set.
    ///
    /// # Errors
    /// Fails if a client panicked.
    pub async fn join(&mut self) -> Result<(), Error> {
        while let Some(client) = self.0.join_next().await {
            client.map_err(|error| Error::failed(format!("a client failed: {error}")))?;
        }
        Ok(())
    }
}

/// Adds findings for unexpected call failures, and for a run that tested too little: few successful calls, or a missing
/// kind of fault or side effect.
fn check_coverage(options: &Options, report: &Report, findings: &mut Vec<String>) {
    if report.answered * 100 < report.calls * ANSWERED_PERCENT_MIN || report.answered == 0 {
        findings.push(format!(
            "only {} of {} calls succeeded, so the run is inconclusive",
            report.answered, report.calls
        ));
    }
    // With a single node, every call must get a reply, because the node restarts immediately. In a cluster, some nodes
    // may be unreachable for a long time.
    if options.nodes == 1 && report.unknown > 0 {
        findings.push(format!("{} calls had no reply after {CALL_TIMEOUT:?}", report.unknown));
    }
    for (reason, count) in &report.refused {
        // A turn fails permanently after its host has died three times. No other permanent error is acceptable.
        if !reason.starts_with("TURN_CRASHED_HOST") {
            findings.push(format!("{count} calls failed permanently: {reason}"));
        }
    }
    let talk = &report.side_effects;
    for (what, count) in [
        ("effect", talk.effects),
        ("chain", talk.chains),
        ("broadcast", talk.broadcasts),
        ("firing", talk.firings),
        ("deleted schedule", talk.deleted),
    ] {
        if count == 0 {
            findings.push(format!("the run had no {what}, so that feature was not tested"));
        }
    }
    let missed: Vec<&str> = plan::possible(options.nodes, &options.kinds)
        .into_iter()
        .map(plan::Kind::name)
        .filter(|kind| !report.faults.contains_key(*kind))
        .collect();
    if !missed.is_empty() {
        findings.push(format!(
            "these faults never occurred, because the run was too short or unlucky: {}",
            missed.join(", ")
        ));
    }
}
