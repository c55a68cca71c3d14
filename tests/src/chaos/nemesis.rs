//! The nemesis, or fault injector: executes the planned faults and picks their targets.
//!
//! Network faults overlap freely. At most one node process is faulty at a time, and the same applies to the database.
//! With more faults, the cluster would serve no calls and the run would test nothing.

mod membership;
mod network;
mod processes;

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tokio::sync::{Mutex, RwLock};

use super::{
    Error, RECOVERY_MAX,
    actors::{self, REGISTER},
    client::Shared,
    health::{self, Known},
    history::Event,
    node::Node,
    plan::{Kind, PlannedFault, Round},
    testbed::Testbed,
};
use crate::net::Port;

/// The number of calls that a single node must complete between two faults. The range is wide, so that faults hit both
/// a node that has just started and a node that has warmed up.
const BETWEEN_FAULTS: std::ops::Range<u64> = 5..120;

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The timeout of a probe call, in milliseconds.
const PROBE_MS: u32 = 2_000;

/// The fault injector.
pub struct Nemesis<'a> {
    testbed: &'a Testbed,
    shared: &'a Shared,
    /// Ports of the cluster's nodes.
    members: RwLock<Vec<Port>>,
    /// Held during a fault of a node's process.
    node_fault_lock: Mutex<()>,
    /// Held while a node's clock is wrong. Cluster time follows the majority of clocks, so only one may be wrong.
    clock_fault_lock: Mutex<()>,
    /// The ports of nodes that are allowed to exit on their own because their disk was full.
    may_exit: Mutex<Vec<Port>>,
    /// Descriptions of the violations found so far.
    findings: Mutex<Vec<String>>,
    /// The time that the cluster needed to serve again after each round.
    recoveries: Mutex<Vec<Duration>>,
    /// True once a node has been paused inside a transaction.
    stopped_in_commit: AtomicBool,
    /// True if each fault lasts until the nodes' health reports have been compared with what works.
    compares_health: AtomicBool,
}

impl<'a> Nemesis<'a> {
    /// Creates a nemesis, and marks the started nodes as usable for clients.
    #[must_use]
    pub fn new(testbed: &'a Testbed, shared: &'a Shared) -> Self {
        let members: Vec<Port> = (1..=testbed.started).collect();
        for port in &members {
            shared.use_node(*port, true);
        }
        Self {
            testbed,
            shared,
            members: RwLock::new(members),
            node_fault_lock: Mutex::new(()),
            clock_fault_lock: Mutex::new(()),
            may_exit: Mutex::new(Vec::new()),
            findings: Mutex::new(Vec::new()),
            recoveries: Mutex::new(Vec::new()),
            stopped_in_commit: AtomicBool::new(false),
            compares_health: AtomicBool::new(false),
        }
    }

    /// Runs a round: injects its faults, heals them, and checks that all nodes serve again.
    ///
    /// # Errors
    /// Fails if a fault cannot be injected or healed, or if the cluster does not recover in time.
    pub async fn round(&self, round: &Round) -> Result<(), Error> {
        let [first, second] = &round.tracks;
        tokio::try_join!(self.run_track(first), self.run_track(second))?;
        self.heal().await?;
        self.wait_for_recovery("healing").await?;
        self.hold(Duration::ZERO, Known::Healed).await;
        Ok(())
    }

    /// Makes each later fault last until the nodes' health reports have been compared with what works.
    pub fn compare_health_during_faults(&self) {
        self.compares_health.store(true, Ordering::Relaxed);
    }

    /// Leaves the cluster as it is for `lasts`, and then for the comparison of the health reports, if that is enabled.
    async fn hold(&self, lasts: Duration, known: Known) {
        tokio::time::sleep(lasts).await;
        if !self.compares_health.load(Ordering::Relaxed) {
            return;
        }
        let members = self.members.read().await.clone();
        match Box::pin(health::compare(&members, known)).await {
            Ok(reports) => self.testbed.recorder.log(format!("health: {reports}")),
            Err(wrong) => self.finding(wrong).await,
        }
    }

    /// Waits until all nodes serve, and records the recovery time.
    async fn wait_for_recovery(&self, after: &str) -> Result<(), Error> {
        let took = self.wait_until_serving().await?;
        self.recoveries.lock().await.push(took);
        self.testbed
            .recorder
            .log(format!("all nodes served {} ms after {after}", took.as_millis()));
        Ok(())
    }

    /// Restarts a node after a fault. In a single-node run, also waits until the node has completed some calls.
    async fn restart_node(
        &self,
        port: Port,
        fault: &PlannedFault,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        self.testbed.node(port)?.lock().await.start()?;
        self.record_end(fault, "restarted");
        if self.testbed.started > 1 {
            return Ok(());
        }
        self.wait_for_recovery("the restart").await?;
        let begun = super::now();
        let answered = || self.shared.answered.load(Ordering::Relaxed);
        let enough = answered() + random.random_range(BETWEEN_FAULTS);
        while answered() < enough {
            if begun.elapsed() > RECOVERY_MAX {
                let logs = self.logs().await;
                return Err(Error::failed(format!(
                    "the node completed too few calls after its restart\n{logs}"
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// In a single-node run, kills and restarts the node, so that all later reads come from its disk.
    ///
    /// # Errors
    /// Fails if the node does not recover in time.
    pub async fn restart_single_node(&self) -> Result<(), Error> {
        let [node] = self.testbed.nodes.as_slice() else { return Ok(()) };
        let mut node = node.lock().await;
        node.process().kill().await?;
        node.start()?;
        drop(node);
        self.wait_for_recovery("the last kill").await
    }

    /// Returns true once a node has been paused inside a transaction. An attempt can find no open transaction.
    #[must_use]
    pub fn has_stopped_in_commit(&self) -> bool {
        self.stopped_in_commit.load(Ordering::Relaxed)
    }

    /// Takes the findings and the recovery times.
    pub async fn report(&self) -> (Vec<String>, Vec<Duration>) {
        let findings = std::mem::take(&mut *self.findings.lock().await);
        (findings, std::mem::take(&mut *self.recoveries.lock().await))
    }

    async fn run_track(&self, faults: &[PlannedFault]) -> Result<(), Error> {
        for fault in faults {
            tokio::time::sleep(Duration::from_millis(fault.after_ms)).await;
            self.fault(fault).await?;
        }
        Ok(())
    }

    async fn fault(&self, fault: &PlannedFault) -> Result<(), Error> {
        let mut random = StdRng::seed_from_u64(fault.seed);
        let lasts = Duration::from_millis(fault.lasts_ms);
        match fault.kind {
            Kind::PairPartition
            | Kind::OneWayPartition
            | Kind::Minority
            | Kind::IsolateLeader
            | Kind::IsolateOwner
            | Kind::IsolateDatabase
            | Kind::Reset
            | Kind::Loss
            | Kind::Delay => self.inject_network_fault(fault, &mut random).await,
            Kind::KillNode => self.kill_node(fault, lasts, &mut random).await,
            Kind::PowerCut => self.cut_power(fault, lasts, &mut random).await,
            Kind::PauseNode => self.pause_node(fault, lasts, &mut random).await,
            Kind::StopInCommit => self.stop_in_commit(fault, lasts, &mut random).await,
            Kind::ClockJump => self.jump_clock(fault, lasts, &mut random).await,
            Kind::DiskFull => self.fill_disk(fault, lasts, &mut random).await,
            Kind::RollingNodes => self.roll_nodes(fault, lasts).await,
            Kind::KillHost => self.kill_host(fault, lasts, &mut random).await,
            Kind::RollingHosts => self.roll_hosts(fault, lasts).await,
            Kind::DrainNode => self.drain_node(fault, lasts, &mut random).await,
            Kind::ReplaceNode => self.replace_node(fault, lasts, &mut random).await,
            Kind::KillDatabase => self.restart_database(fault, lasts, false).await,
            Kind::RestartDatabase => self.restart_database(fault, lasts, true).await,
        }
    }

    fn record_start(&self, fault: &PlannedFault, what: impl Into<String>) {
        self.testbed.recorder.record(Event::Fault {
            fault: fault.number,
            kind: fault.kind.name().into(),
            what: what.into(),
        });
    }

    fn record_end(&self, fault: &PlannedFault, what: impl Into<String>) {
        self.testbed.recorder.record(Event::Healed { fault: fault.number, what: what.into() });
    }

    async fn finding(&self, text: String) {
        self.testbed.recorder.log(format!("FINDING: {text}"));
        self.findings.lock().await.push(text);
    }

    async fn any_member(&self, random: &mut StdRng) -> Result<Port, Error> {
        let members = self.members.read().await;
        members.choose(random).copied().ok_or_else(|| Error::failed("the cluster has no nodes"))
    }

    async fn two_members(&self, random: &mut StdRng) -> Result<(Port, Port), Error> {
        let members = self.members.read().await;
        let two: Vec<Port> = members.sample(random, 2).copied().collect();
        match two.as_slice() {
            [one, other] if random.random_bool(0.5) => Ok((*one, *other)),
            [one, other] => Ok((*other, *one)),
            _ => Err(Error::failed("the cluster has fewer than two nodes")),
        }
    }

    /// Ends all faults, and starts every process that is down.
    ///
    /// # Errors
    /// Fails if a process cannot be started.
    pub async fn heal(&self) -> Result<(), Error> {
        self.testbed.switch.rules().heal();
        if let Some(database) = &self.testbed.database {
            database.lock().await.start().await?;
        }
        for port in self.members.read().await.iter().copied() {
            let mut node = self.testbed.node(port)?.lock().await;
            node.process().resume()?;
            node.clock().set(0)?;
            node.disk().empty()?;
            self.revive(port, &mut node).await?;
        }
        for host in &self.testbed.hosts {
            host.lock().await.start()?;
        }
        self.may_exit.lock().await.clear();
        Ok(())
    }

    /// Starts a node if it is down. Records a finding if the node exited unexpectedly.
    async fn revive(&self, port: Port, node: &mut Node) -> Result<(), Error> {
        if let Some(status) = node.process().exit_status()? {
            if self.may_exit.lock().await.contains(&port) {
                let text = format!("node {port} exited ({status}) because its disk was full");
                self.testbed.recorder.log(text);
            } else {
                let tail = node.process().log_tail();
                self.finding(format!("node {port} exited unexpectedly: {status}\n{tail}")).await;
            }
        }
        node.start()
    }

    /// Waits until a call succeeds through every node, and returns how long that took.
    ///
    /// # Errors
    /// Fails on timeout. The error includes the end of each node's log.
    pub async fn wait_until_serving(&self) -> Result<Duration, Error> {
        let begun = super::now();
        for port in self.members.read().await.iter().copied() {
            let mut probe = 0;
            loop {
                probe += 1;
                let Err(error) = self.probe(port, probe).await else {
                    break;
                };
                if begun.elapsed() > RECOVERY_MAX {
                    let logs = self.logs().await;
                    return Err(Error::failed(format!(
                        "node {port} still does not serve {RECOVERY_MAX:?} after all faults were healed: \
                             {error}\n{logs}"
                    )));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(begun.elapsed())
    }

    async fn probe(&self, port: Port, number: u32) -> Result<(), Error> {
        let connection = self
            .shared
            .connection(port)
            .ok_or_else(|| Error::failed(format!("no connection to node {port}")))?;
        let call = callboard_proto::gateway::v1::InvokeRequest {
            actor: Some(actors::id(REGISTER, &format!("probe-{port}-{}", number % 64))),
            action: "read".into(),
            timeout_ms: PROBE_MS,
            ..Default::default()
        };
        match connection.unary(call).await {
            Ok(_) => Ok(()),
            Err(error) => Err(Error::failed(error.to_string())),
        }
    }

    async fn logs(&self) -> String {
        let mut logs = String::new();
        for port in self.members.read().await.iter().copied() {
            if let Ok(node) = self.testbed.node(port) {
                let tail = node.lock().await.process().log_tail();
                logs.push_str(&format!("the end of the log of node {port}:\n{tail}\n"));
            }
        }
        logs
    }
}
