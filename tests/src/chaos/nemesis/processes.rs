//! Process faults: kills, pauses, restarts, clock jumps and disk failures.

use std::{sync::atomic::Ordering, time::Duration};

use callboard_types::Millis;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use super::{Error, Known, Nemesis};
use crate::{
    chaos::{plan::PlannedFault, process::FreezeMode, testbed::DATABASE},
    net::Port,
};

/// The number of attempts to pause a node while it has an open transaction.
const COMMIT_TRIES: u32 = 60;

/// How far a clock jumps, in seconds.
const JUMP: i64 = 3_600;

impl Nemesis<'_> {
    pub(super) async fn kill_node(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let _guard = self.node_fault_lock.lock().await;
        let port = self.any_member(random).await?;
        self.record_start(fault, format!("node {port} is killed"));
        let node = self.testbed.node(port)?;
        self.check_unexpected_exit(port).await?;
        node.lock().await.process().kill().await?;
        self.hold(lasts, Known::Stopped(port)).await;
        self.restart_node(port, fault, random).await
    }

    /// Cuts the power of a node's disk, kills the node, and restarts it on the surviving data.
    ///
    /// The node is paused during the cut, to avoid a false report of data loss. If ext4 shuts down during an fdatasync,
    /// the call can report success for data that is then lost. (A minimal write-and-sync program saw this in 33 of 346
    /// cuts, always within 0.6 ms of the shutdown.) A running node would acknowledge that write. In a real power cut it
    /// could not, because the whole machine stops.
    ///
    /// There are therefore two kinds of cuts:
    ///
    /// - Disk I/O may be in flight, and the process never resumes.
    /// - No I/O is in flight, and the node resumes without a disk. Every sync then fails, and the node must not
    ///   acknowledge any more writes.
    pub(super) async fn cut_power(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let _guard = self.node_fault_lock.lock().await;
        let port = self.any_member(random).await?;
        self.check_unexpected_exit(port).await?;
        let mut node = self.testbed.node(port)?.lock().await;
        if random.random_bool(0.5) {
            self.record_start(fault, format!("the power of node {port} is cut"));
            node.process().freeze(FreezeMode::InFlight).await?;
            node.disk().cut_power()?;
        } else {
            self.record_start(fault, format!("the power of the disk of node {port} is cut"));
            node.process().freeze(FreezeMode::Idle).await?;
            node.disk().cut_power()?;
            node.process().resume()?;
            self.hold(lasts, Known::Nothing).await;
        }
        node.process().kill().await?;
        self.hold(Duration::ZERO, Known::Stopped(port)).await;
        node.disk().power_on().await?;
        drop(node);
        self.restart_node(port, fault, random).await
    }

    pub(super) async fn pause_node(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let _guard = self.node_fault_lock.lock().await;
        let port = self.any_member(random).await?;
        self.record_start(fault, format!("node {port} is paused"));
        let node = self.testbed.node(port)?;
        node.lock().await.process().pause()?;
        self.hold(lasts, Known::Stopped(port)).await;
        node.lock().await.process().resume()?;
        self.record_end(fault, "resumed");
        Ok(())
    }

    /// Pauses a node while it has an open transaction, for longer than its lease.
    pub(super) async fn stop_in_commit(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let Some(database) = &self.testbed.database else {
            return Ok(());
        };
        let _guard = self.node_fault_lock.lock().await;
        for _ in 0..COMMIT_TRIES {
            let port = self.any_member(random).await?;
            let node = self.testbed.node(port)?;
            node.lock().await.process().pause()?;
            let paused_at = Millis::now();
            // If the database is down, this finds no open transactions.
            let open = database.lock().await.transactions_of(port, paused_at).await;
            if open > 0 {
                let what = format!("node {port} is paused with {open} open transactions");
                self.record_start(fault, what);
                self.stopped_in_commit.store(true, Ordering::Relaxed);
                self.hold(lasts, Known::Stopped(port)).await;
                node.lock().await.process().resume()?;
                self.record_end(fault, "resumed");
                return Ok(());
            }
            node.lock().await.process().resume()?;
            tokio::time::sleep(Duration::from_millis(random.random_range(5..40))).await;
        }
        self.testbed.recorder.log("no node was caught with a transaction open");
        Ok(())
    }

    pub(super) async fn jump_clock(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let _guard = self.clock_fault_lock.lock().await;
        let port = self.any_member(random).await?;
        let seconds = if random.random_bool(0.5) { JUMP } else { -JUMP };
        self.record_start(fault, format!("the clock of node {port} jumps by {seconds} s"));
        self.testbed.node(port)?.lock().await.clock().set(seconds)?;
        self.hold(lasts, Known::Nothing).await;
        self.testbed.node(port)?.lock().await.clock().set(0)?;
        self.record_end(fault, "the clock is reset");
        Ok(())
    }

    pub(super) async fn fill_disk(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let _guard = self.node_fault_lock.lock().await;
        let port = self.any_member(random).await?;
        self.record_start(fault, format!("the disk of node {port} is full"));
        self.check_unexpected_exit(port).await?;
        self.may_exit.lock().await.push(port);
        self.testbed.node(port)?.lock().await.disk().fill()?;
        self.hold(lasts, Known::Nothing).await;
        let mut node = self.testbed.node(port)?.lock().await;
        node.disk().empty()?;
        let ended = node.process().exit_status()?;
        // A node may exit when its disk is full. Restart it, as a supervisor would.
        node.start()?;
        let became = ended
            .map_or("the node kept running".into(), |status| format!("the node exited: {status}"));
        self.record_end(fault, became);
        Ok(())
    }

    pub(super) async fn roll_nodes(
        &self,
        fault: &PlannedFault,
        pause: Duration,
    ) -> Result<(), Error> {
        let _guard = self.node_fault_lock.lock().await;
        self.record_start(fault, "rolling restart of all nodes");
        let members = self.members.read().await.clone();
        for port in members {
            self.check_unexpected_exit(port).await?;
            let graceful = self.testbed.node(port)?.lock().await.shut_down().await?;
            if !graceful {
                self.testbed.recorder.log(format!("node {port} did not shut down gracefully"));
            }
            self.hold(pause, Known::Stopped(port)).await;
            self.testbed.node(port)?.lock().await.start()?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.record_end(fault, "all nodes restarted");
        Ok(())
    }

    /// Checks for an unexpected exit of a node, which the next kill would otherwise hide.
    async fn check_unexpected_exit(&self, port: Port) -> Result<(), Error> {
        let mut node = self.testbed.node(port)?.lock().await;
        self.revive(port, &mut node).await
    }

    pub(super) async fn kill_host(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let all = random.random_ratio(1, 4);
        let one = self.testbed.hosts.choose(random);
        let hosts: Vec<_> = match all {
            true => self.testbed.hosts.iter().collect(),
            false => one.into_iter().collect(),
        };
        let mut names = Vec::new();
        for host in &hosts {
            let mut host = host.lock().await;
            host.kill().await?;
            names.push(host.name().to_owned());
        }
        self.record_start(fault, format!("hosts are killed: {}", names.join(", ")));
        self.hold(lasts, Known::Nothing).await;
        for host in hosts {
            host.lock().await.start()?;
        }
        self.record_end(fault, "restarted");
        Ok(())
    }

    pub(super) async fn roll_hosts(
        &self,
        fault: &PlannedFault,
        pause: Duration,
    ) -> Result<(), Error> {
        self.record_start(fault, "rolling restart of all hosts");
        for host in &self.testbed.hosts {
            let mut host = host.lock().await;
            if !host.shut_down().await? {
                let text = format!("host {} did not shut down gracefully", host.name());
                self.testbed.recorder.log(text);
            }
            self.hold(pause, Known::Nothing).await;
            host.start()?;
        }
        self.record_end(fault, "all hosts restarted");
        Ok(())
    }

    /// Stops the database gracefully or kills it, and then restarts it.
    pub(super) async fn restart_database(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        graceful: bool,
    ) -> Result<(), Error> {
        let Some(database) = &self.testbed.database else {
            return Ok(());
        };
        let mut database = database.lock().await;
        if graceful {
            self.record_start(fault, "the database is restarted");
            database.stop().await?;
        } else {
            self.record_start(fault, "the database is killed");
            database.kill(DATABASE).await?;
        }
        self.hold(lasts, Known::Nothing).await;
        database.start().await?;
        self.record_end(fault, "restarted");
        Ok(())
    }
}
