//! Stops a node gracefully: moves its shards, sends its clients away, finishes its calls and stops its components.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use callboard_control_plane::Handle as ControlHandle;

use super::{Node, isolation::Isolation};

/// How long a stopping node keeps trying to move its shards after its lease has expired. It then checks whether it is
/// isolated from the cluster, and gives up if so.
const SHARDS_GRACE: Duration = Duration::from_millis(100);
/// How long a stopping node that is isolated from the cluster waits before it cancels its calls, counted from the
/// expiry of its lease. The node waits because some calls can complete without other nodes.
const CALLS_GRACE: Duration = Duration::from_millis(300);
/// How long a stopping node tries to leave its cluster, in addition to the drain timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

impl Node {
    /// Shuts the node down gracefully. It moves its shards to other nodes while still accepting calls, then rejects new
    /// calls, waits for running calls, saves all state and stops its components. Returns true if every call completed
    /// in time.
    pub async fn stop(self) -> bool {
        let timeout = self.drain;
        Box::pin(self.stop_within(timeout)).await
    }

    /// Like [`stop`](Self::stop), but waits at most `timeout` in total for shard moves and running calls.
    #[boxed]
    pub async fn stop_within(self, timeout: Duration) -> bool {
        let started = tokio::time::Instant::now();
        self.leaving.cancel();
        self.clients.disable_keep_alive();
        let _ = self.readiness_monitor.await;
        self.storage.mover.shut_down().await;
        self.data.start_draining();
        let control = &self.control_handle;
        // A removed node has no lease, but other nodes still reply to the calls that it has forwarded.
        let is_connected =
            move || async move { control.can_renew_lease().await || control.is_removed() };
        let mut isolation = Isolation::new(control.lease(), is_connected);
        // Spend at most half of the time on moving shards. The rest is for finishing calls on the shards that remain.
        let moving = Box::pin(self.control_handle.drain_self(timeout / 2));
        match isolation.run_unless_isolated(SHARDS_GRACE, moving).await {
            Some(true) => {}
            Some(false) => {
                tracing::info!(
                    "some shards could not be moved; other nodes will take them over later"
                );
            }
            None => {
                tracing::warn!(
                    "cannot reach a majority of the cluster; shutting down without moving shards"
                );
            }
        }
        // Send callers to other nodes, or a busy gateway would never become idle.
        if self.peer_address.is_some() {
            let limit = timeout.saturating_sub(started.elapsed()) / 2;
            let closing = Box::pin(self.clients.close(&self.closing, limit));
            isolation.run_unless_isolated(CALLS_GRACE, closing).await;
        }
        self.closing.cancel();
        let ending = Box::pin(self.data.drain(timeout.saturating_sub(started.elapsed())));
        let drained = match isolation.run_unless_isolated(CALLS_GRACE, ending).await {
            Some(drained) => drained,
            // Disconnect hosts and callers immediately.
            None => self.data.drain(Duration::ZERO).await,
        };
        // Leave last, because a removed node loses its lease and can no longer authenticate callers.
        if self.leave_on_stop {
            let leaving_since = tokio::time::Instant::now();
            leave(control).await;
            // If all nodes stop together, the last member must outlast the others' votes. Otherwise it has no majority
            // when it starts again.
            let remaining = LEAVE_TIMEOUT.saturating_sub(leaving_since.elapsed());
            control.until_voters_are_members(remaining).await;
        }
        self.store_checks.abort();
        let _rolled_back = self.store_monitor.mark_writes().await;
        if let Some(backup) = &self.storage.backups.automatic {
            backup.finish().await;
        }
        drop(self.data);
        self.observers.close().await;
        self.control.shutdown().await;
        self.stop.cancel();
        self.store.current().close().await;
        drop(self.background);
        let threads = self.threads;
        let joined = tokio::task::spawn_blocking(move || {
            for thread in threads {
                let _ = thread.join();
            }
        });
        let _ = joined.await;
        drained
    }
}

/// Removes this node from its cluster, unless it is the last node.
async fn leave(control: &ControlHandle) {
    let node = control.node();
    if control.is_removed() || control.view().borrow().nodes.len() < 2 {
        return;
    }
    let removal = tokio::time::timeout(LEAVE_TIMEOUT, control.remove_node(node, LEAVE_TIMEOUT));
    let why = match removal.await {
        Ok(Ok(())) => return tracing::info!(%node, "this node has left the cluster"),
        Ok(Err(error)) => error.message,
        Err(_) => format!("timed out after {} s", LEAVE_TIMEOUT.as_secs()),
    };
    tracing::warn!(
        why,
        "failed to leave the cluster; start this node again, or run `callboard cluster remove {node}`"
    );
}
