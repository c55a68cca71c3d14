//! Rolling restarts under load. Every node and host shuts down gracefully and restarts, and no call may fail. Given an
//! older binary, the nodes start with it and restart with the new one, which tests a rolling upgrade.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::{
    Error, Options,
    client::Shared,
    history::{Event, Recorder},
    ledgers,
    nemesis::Nemesis,
    report,
    run::{Clients, HISTORY},
    testbed::{self, Testbed},
};

/// The delay before each restart.
const RESTART_DELAY: Duration = Duration::from_secs(2);

/// The results of a rolling restart.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of calls.
    pub calls: usize,
    /// The number of node and host restarts.
    pub restarts: usize,
    /// The highest call latency, from the first attempt to the reply.
    pub slowest: Duration,
    /// The 99th percentile of the call latency.
    pub p99: Duration,
    /// Descriptions of the violations.
    pub findings: Vec<String>,
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} calls over {} restarts: p99 {} ms, slowest {} ms; {} findings",
            self.calls,
            self.restarts,
            self.p99.as_millis(),
            self.slowest.as_millis(),
            self.findings.len()
        )?;
        for finding in self.findings.iter().take(20) {
            write!(f, "\n  {finding}")?;
        }
        Ok(())
    }
}

/// Restarts every node and host in turn. The nodes start with `old_bin`, if it is given.
///
/// # Errors
/// Fails if the run could not be completed.
pub async fn run(options: &Options, old_bin: Option<&Path>) -> Result<Summary, Error> {
    let recorder = Arc::new(Recorder::create(&options.folder.join(HISTORY))?);
    let mut begin = options.clone();
    begin.node_bin = old_bin.unwrap_or(&options.node_bin).into();
    let testbed = Testbed::start(&begin, Arc::clone(&recorder)).await?;
    let ports = testbed::node_ports(options.nodes);
    let shared = Arc::new(Shared::new(options, &ports, Arc::clone(&recorder))?);
    let nemesis = Nemesis::new(&testbed, &shared);
    nemesis.wait_until_serving().await?;
    let mut clients = Clients::start(options, &shared);
    let mut findings = Vec::new();
    let mut restarts = 0;
    for port in 1..=options.nodes {
        tokio::time::sleep(RESTART_DELAY).await;
        recorder.log(format!("stopping node {port}"));
        let mut node = testbed.node(port)?.lock().await;
        if !node.shut_down().await? {
            findings.push(format!("node {port} did not shut down gracefully"));
        }
        node.set_bin(&options.node_bin);
        node.start()?;
        drop(node);
        nemesis.wait_until_serving().await?;
        recorder.log(format!("node {port} is back"));
        restarts += 1;
    }
    for host in &testbed.hosts {
        tokio::time::sleep(RESTART_DELAY).await;
        let mut host = host.lock().await;
        recorder.log(format!("stopping host {}", host.name()));
        if !host.shut_down().await? {
            findings.push(format!("host {} did not shut down gracefully", host.name()));
        }
        host.start()?;
        restarts += 1;
    }
    tokio::time::sleep(RESTART_DELAY).await;
    shared.stopping.store(true, Ordering::Relaxed);
    clients.join().await?;
    let mut entries = recorder.finish()?;
    findings.extend(ledgers::read(&shared, &recorder, &entries).await);
    entries.extend(recorder.finish()?);
    let report = report::check_history(&entries);
    findings.extend(report.failures());
    let refused: usize = report.refused.values().sum();
    if refused + report.unknown > 0 {
        let reasons = report.refused.keys().cloned().collect::<Vec<_>>().join(", ");
        findings.push(format!(
            "{refused} calls were rejected ({reasons}) and {} had no reply; expected no failures",
            report.unknown
        ));
    }
    let times = latencies(&entries);
    Ok(Summary {
        calls: report.calls,
        restarts,
        slowest: times.last().copied().unwrap_or_default(),
        p99: times.get(times.len() * 99 / 100).copied().unwrap_or_default(),
        findings,
    })
}

/// Returns the sorted latencies of all calls, measured to each call's first reply.
fn latencies(entries: &[super::history::Entry]) -> Vec<Duration> {
    let mut made = std::collections::HashMap::new();
    let mut times = Vec::new();
    for entry in entries {
        match &entry.event {
            Event::Call { call, .. } => {
                made.insert(*call, entry.at_ns);
            }
            Event::Answer { call, .. } => {
                let begun = made.remove(call);
                times.extend(begun.map(|begun| Duration::from_nanos(entry.at_ns - begun)));
            }
            _ => {}
        }
    }
    times.sort_unstable();
    times
}
