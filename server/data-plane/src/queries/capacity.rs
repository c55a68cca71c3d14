//! Limits the reads that a node runs and holds, and shares these limits fairly among systems.
//!
//! A running query cannot be interrupted, and may take minutes. If the cluster has several systems, no single system
//! therefore gets all permits.

mod machine;

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicUsize, Ordering},
};

use callboard_types::{CallError, limits};
use tokio::sync::oneshot;

use self::machine::{FairQueue, Limits};
use crate::{catalog::Catalog, worker::too_many_reads};

/// The most pending reads of one system, if the cluster has several systems.
const SYSTEM_PENDING_MAX: usize = limits::QUERIES_WAITING_MAX / 4 * 3;

/// A kind of permit. Each kind has its own queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Every query needs this permit while it reads the store.
    Running,
    /// Refreshes of live queries take this permit first, so that thousands of them cannot queue up in front of other reads.
    Refreshing,
    /// The same for followed logs.
    Following,
    /// The same for ad-hoc queries, which may run for minutes.
    AdHoc,
    /// A client's read holds this permit from its admission to its end.
    PendingOfClient,
    /// The same for a turn's read. Turns have a limit of their own, because a refused read would fail their calls for good.
    PendingOfTurn,
}

type Queue = Arc<Mutex<FairQueue<oneshot::Sender<()>>>>;

/// The permits of one node.
#[derive(Debug)]
pub(super) struct Capacity {
    running_max: AtomicUsize,
    /// The queue of each stage.
    queues: [Queue; 6],
}

/// A permit, or a place in its queue. Dropping it gives up either.
#[derive(Debug)]
pub(super) struct ReadPermit {
    queue: Queue,
    system: Arc<str>,
    ticket: u64,
}

impl Stage {
    fn limits(self, running_max: usize, is_shared: bool) -> Limits {
        let all_but = |count: usize| running_max.saturating_sub(count).max(1);
        let (total, per_system) = match self {
            Self::Running => (running_max, all_but(is_shared.into())),
            Self::Refreshing | Self::Following => (all_but(1), all_but(1)),
            Self::AdHoc => (all_but(1), all_but(2)),
            Self::PendingOfClient | Self::PendingOfTurn => {
                let total = limits::QUERIES_WAITING_MAX;
                (total, if is_shared { SYSTEM_PENDING_MAX } else { total })
            }
        };
        Limits { total, per_system }
    }
}

impl Default for Capacity {
    fn default() -> Self {
        Self { running_max: limits::QUERIES_RUNNING_MAX.into(), queues: Default::default() }
    }
}

impl Capacity {
    /// Sets the number of queries that run concurrently. It is at least 1.
    pub(super) fn set_running_max(&self, count: usize) {
        self.running_max.store(count.max(1), Ordering::Relaxed);
    }

    /// Waits for a permit. `is_shared` is true if the cluster has several systems.
    pub(super) async fn acquire(
        &self,
        stage: Stage,
        system: &Arc<str>,
        is_shared: bool,
    ) -> ReadPermit {
        let (permit, granted) = self.join(stage, system, is_shared);
        // The queue keeps the sender until it grants the permit.
        let _ = granted.await;
        permit
    }

    /// Takes a permit without waiting.
    pub(super) fn try_acquire(
        &self,
        stage: Stage,
        system: &Arc<str>,
        is_shared: bool,
    ) -> Result<ReadPermit, CallError> {
        let (permit, mut granted) = self.join(stage, system, is_shared);
        granted.try_recv().map(|()| permit).map_err(|_| {
            too_many_reads().with("system_limit", self.limits(stage, is_shared).per_system)
        })
    }

    fn limits(&self, stage: Stage, is_shared: bool) -> Limits {
        stage.limits(self.running_max.load(Ordering::Relaxed), is_shared)
    }

    fn join(
        &self,
        stage: Stage,
        system: &Arc<str>,
        is_shared: bool,
    ) -> (ReadPermit, oneshot::Receiver<()>) {
        let (grant, granted) = oneshot::channel();
        let queue = Arc::clone(&self.queues[stage as usize]);
        let limits = self.limits(stage, is_shared);
        let ticket = update(&queue, |queue| queue.join(system, limits, grant));
        (ReadPermit { queue, system: Arc::clone(system), ticket }, granted)
    }
}

impl Drop for ReadPermit {
    fn drop(&mut self) {
        update(&self.queue, |queue| queue.leave(&self.system, self.ticket));
    }
}

/// Changes a queue, and wakes the waiters that get a permit.
fn update<T>(queue: &Queue, change: impl FnOnce(&mut FairQueue<oneshot::Sender<()>>) -> T) -> T {
    let mut queue = queue.lock().expect("no code panics while it holds a queue of reads");
    let result = change(&mut queue);
    while let Some(waiter) = queue.grant() {
        // A waiter that is being cancelled releases the permit when it is dropped.
        let _ = waiter.send(());
    }
    result
}

/// Returns true if the cluster has actor types in several systems. The types are ordered by system.
pub(super) fn is_shared(catalog: &Catalog) -> bool {
    let types = catalog.types();
    types.first().zip(types.last()).is_some_and(|(a, b)| a.view.system != b.view.system)
}

#[cfg(test)]
mod tests {
    use callboard_types::ErrorKind;
    use futures::FutureExt as _;

    use super::*;

    /// Takes permits until one would have to wait.
    fn take_all(
        capacity: &Capacity,
        stage: Stage,
        system: &str,
        is_shared: bool,
    ) -> Vec<ReadPermit> {
        let system = system.into();
        std::iter::from_fn(|| capacity.acquire(stage, &system, is_shared).now_or_never()).collect()
    }

    #[test]
    fn one_system_gets_all_permits_only_if_it_is_alone() {
        let capacity = Capacity::default();
        assert_eq!(take_all(&capacity, Stage::Running, "a", false).len(), 4);
        let held = take_all(&capacity, Stage::Running, "a", true);
        assert_eq!((held.len(), take_all(&capacity, Stage::Running, "b", true).len()), (3, 1));
    }

    #[test]
    fn ad_hoc_queries_leave_room_for_another_system_and_for_declared_queries() {
        let capacity = Capacity::default();
        let held = ["a", "b", "c"].map(|system| take_all(&capacity, Stage::AdHoc, system, true));
        assert_eq!(held.map(|permits| permits.len()), [2, 1, 0]);
    }

    #[test]
    fn every_kind_of_read_runs_at_any_capacity() {
        let capacity = Capacity::default();
        for (count, expected) in [(0, [1, 1, 1, 1]), (2, [1, 1, 1, 1]), (9, [8, 8, 8, 7])] {
            capacity.set_running_max(count);
            let stages = [Stage::Running, Stage::Refreshing, Stage::Following, Stage::AdHoc];
            assert_eq!(stages.map(|stage| take_all(&capacity, stage, "a", true).len()), expected);
        }
    }

    #[test]
    fn a_query_that_is_cancelled_just_after_its_grant_passes_the_permit_on() {
        let capacity = Capacity::default();
        capacity.set_running_max(1);
        let system = "a".into();
        let held = take_all(&capacity, Stage::Running, "a", false);
        let mut cancelled = Box::pin(capacity.acquire(Stage::Running, &system, false));
        let mut next = Box::pin(capacity.acquire(Stage::Running, &system, false));
        assert!((&mut cancelled).now_or_never().is_none());
        drop(held);
        assert!((&mut next).now_or_never().is_none());
        drop(cancelled);
        assert!(next.now_or_never().is_some());
    }

    #[test]
    fn a_system_that_floods_the_node_is_refused_before_the_others() {
        let capacity = Capacity::default();
        let admit =
            |system: &str| capacity.try_acquire(Stage::PendingOfClient, &system.into(), true);
        let held: Vec<_> = std::iter::from_fn(|| admit("a").ok()).collect();
        assert_eq!(held.len(), SYSTEM_PENDING_MAX);
        assert_eq!(admit("a").unwrap_err().kind, ErrorKind::MailboxFull);
        assert!(admit("b").is_ok());
    }
}
