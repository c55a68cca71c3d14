//! Decides when a commit is retried, and when the store counts as down.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use callboard_statestore::StateStore;

use super::{Shared, causes::Causes, machine_batching::PartitionSet};
use crate::metrics;

/// The initial and maximum delay before a failed batch is retried, in milliseconds.
const RETRY_MS: (u64, u64) = (10, 500);
/// The number of consecutive failures after which new calls wait for the store instead of running.
pub(super) const FAILURES_UNTIL_DOWN: u32 = 3;
/// How long a commit may go without a response before the store counts as down and new calls wait.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(5);
/// How often the store is asked why a commit is still pending.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) const UNCONFIRMED: &str = "the database has not confirmed a commit";

/// The consecutive failures of one transaction, and the delay before its next retry.
pub(super) struct Failures<'a> {
    shared: &'a Shared,
    partitions: PartitionSet,
    pub(super) count: u32,
    pause: u64,
    /// True if this commit is counted in [`Shared::failing`].
    failing: bool,
}

impl<'a> Failures<'a> {
    pub(super) fn none(shared: &'a Shared, partitions: PartitionSet) -> Self {
        Self { shared, partitions, count: 0, pause: RETRY_MS.0, failing: false }
    }

    pub(super) async fn record_and_back_off(&mut self, why: &str) {
        self.add_cause(why);
        self.count += 1;
        if self.count >= FAILURES_UNTIL_DOWN {
            self.shared.set_down(self.partitions, true);
        }
        metrics::commit_failed();
        tokio::time::sleep(Duration::from_millis(self.pause)).await;
        self.pause = (self.pause * 2).min(RETRY_MS.1);
    }

    /// Waits for a commit, and marks the store as down if that takes too long. Counting failures is not enough: if the
    /// database's response is lost, the commit stays pending while the store looks up its status.
    pub(super) async fn watch<T>(
        &mut self,
        store: &dyn StateStore,
        mut commit: impl Future<Output = T> + Unpin,
    ) -> T {
        let mut waited = Duration::ZERO;
        let mut reported = None;
        loop {
            if let Ok(answer) = tokio::time::timeout(STALL_CHECK_INTERVAL, &mut commit).await {
                return answer;
            }
            waited += STALL_CHECK_INTERVAL;
            let stall = store.stall_cause().inspect(|_| metrics::commit_failed());
            let Some(why) =
                stall.or_else(|| (waited >= UNRESPONSIVE_AFTER).then(|| UNCONFIRMED.to_owned()))
            else {
                continue;
            };
            self.shared.set_down(self.partitions, true);
            if reported.as_ref() != Some(&why) {
                tracing::warn!(%why, "{UNCONFIRMED}; calls are waiting for it");
                self.add_cause(&why);
                reported = Some(why);
            }
        }
    }

    pub(super) fn finish(self) {
        self.shared.set_down(self.partitions, false);
        if self.failing {
            self.shared.failing.fetch_sub(1, Ordering::Relaxed);
        }
    }

    pub(super) fn add_cause(&mut self, why: &str) {
        let begins_outage = !std::mem::replace(&mut self.failing, true)
            && self.shared.failing.fetch_add(1, Ordering::Relaxed) == 0;
        let mut causes = if begins_outage {
            Causes::default()
        } else {
            Causes::clone(&self.shared.causes.load())
        };
        causes.add(why);
        self.shared.causes.store(Arc::new(causes));
    }
}
