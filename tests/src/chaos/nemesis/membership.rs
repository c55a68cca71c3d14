//! Membership faults: draining a node temporarily, and replacing a node permanently.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use super::{Error, Known, Nemesis};
use crate::{
    chaos::{cluster, plan::PlannedFault},
    net::Port,
};

/// The timeout of a membership change while other faults are active.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);

/// Pause between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(300);

impl Nemesis<'_> {
    /// Drains a node, and undrains it after `lasts`.
    pub(super) async fn drain_node(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let port = self.any_member(random).await?;
        self.record_start(fault, format!("node {port} is drained"));
        let drained = self.request_change(port, cluster::Change::Drain).await;
        self.hold(lasts, Known::Nothing).await;
        // Always undrain the node here, because `heal` does not. A cluster of drained nodes would test little.
        let undrained = self.request_change(port, cluster::Change::Undrain).await;
        self.record_end(
            fault,
            format!(
                "drained: {}; undrained: {}",
                describe_result(&drained),
                describe_result(&undrained)
            ),
        );
        Ok(())
    }

    /// Adds a new node, and removes an old one.
    pub(super) async fn replace_node(
        &self,
        fault: &PlannedFault,
        lasts: Duration,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let _guard = self.node_fault_lock.lock().await;
        let members = self.members.read().await.clone();
        let spare: Vec<Port> =
            (1..=self.testbed.nodes.len() as Port).filter(|port| !members.contains(port)).collect();
        let (Some(old), Some(new)) =
            (members.choose(random).copied(), spare.choose(random).copied())
        else {
            return Err(Error::failed("no spare node is available"));
        };
        self.record_start(fault, format!("node {new} joins, and node {old} is removed"));
        {
            let mut node = self.testbed.node(new)?.lock().await;
            node.wipe_disk()?;
            node.joins();
            node.start()?;
        }
        if !self.wait_until_joined(new).await {
            // A node cannot join while the majority is unreachable. Kill the new node and remove it from the cluster.
            self.testbed.node(new)?.lock().await.process().kill().await?;
            let removed = self.request_change(new, cluster::Change::Remove).await;
            self.record_end(
                fault,
                format!(
                    "the new node did not join in time; removed: {}",
                    describe_result(&removed)
                ),
            );
            return Ok(());
        }
        self.members.write().await.push(new);
        self.shared.use_node(new, true);
        self.hold(lasts + Duration::from_millis(random.random_range(0..1_000)), Known::Nothing)
            .await;
        match self.request_change(old, cluster::Change::Remove).await {
            Ok(()) => {
                self.shared.use_node(old, false);
                self.members.write().await.retain(|port| *port != old);
                let mut node = self.testbed.node(old)?.lock().await;
                node.process().kill().await?;
                node.wipe_disk()?;
                self.record_end(fault, "done");
            }
            Err(error) => self.record_end(fault, format!("failed to remove the old node: {error}")),
        }
        Ok(())
    }

    /// Waits until the cluster reports a node as up. Returns false on timeout.
    async fn wait_until_joined(&self, new: Port) -> bool {
        let give_up = crate::chaos::now() + CHANGE_TIMEOUT;
        while crate::chaos::now() < give_up {
            let members = self.members.read().await.clone();
            let status = cluster::any_status(&members).await;
            if status.is_some_and(|status| cluster::is_up(&status, new)) {
                return true;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        false
    }

    /// Requests a membership change from the other members in turn, until one succeeds or the time is up.
    async fn request_change(&self, port: Port, change: cluster::Change) -> Result<(), Error> {
        let give_up = crate::chaos::now() + CHANGE_TIMEOUT;
        let mut last = Error::failed("no other member was available");
        while crate::chaos::now() < give_up {
            let members = self.members.read().await.clone();
            for asked in members.iter().filter(|asked| **asked != port) {
                match cluster::change(*asked, port, change).await {
                    Ok(()) => return Ok(()),
                    Err(error) => last = error,
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Err(last)
    }
}

fn describe_result(outcome: &Result<(), Error>) -> String {
    outcome.as_ref().err().map_or_else(|| "yes".to_owned(), ToString::to_string)
}
