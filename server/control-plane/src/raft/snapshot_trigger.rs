//! Decides when to write a snapshot.
//!
//! A snapshot contains the whole state, so its cost grows with the size of the state, not with the amount of change. A
//! snapshot is due when the log written since the last snapshot has as many bytes as that snapshot. Snapshots therefore
//! never cost more than the log itself. A lagging peer also has time to fetch a snapshot before the next one replaces
//! it.
//!
//! The number of entries between two snapshots has a minimum, because frequent small snapshots gain nothing. It also
//! has a maximum, because a restart replays all of these entries.

use std::{convert::Infallible, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::types::Raft;

/// The maximum number of entries between two snapshots, as a multiple of the minimum.
const ENTRIES_MAX_FACTOR: u64 = 100;

/// Tracks the log growth since the last snapshot and triggers the next one. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotTrigger(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    entries_min: u64,
    since_snapshot: Mutex<SinceSnapshot>,
    due: Notify,
}

#[derive(Clone, Copy, Debug, Default)]
struct SinceSnapshot {
    entries: u64,
    /// The total size of the commands in these entries.
    bytes: usize,
    /// The size of the last snapshot, in bytes.
    snapshot: usize,
}

impl SnapshotTrigger {
    /// Creates a tracker that leaves at least `entries_min` entries between two snapshots.
    pub(crate) fn new(entries_min: u64) -> Self {
        let since_snapshot = Mutex::default();
        let due = Notify::new();
        Self(Arc::new(Shared { entries_min, since_snapshot, due }))
    }

    /// Records applied entries, and wakes [`run`](Self::run) if a snapshot is due.
    pub(super) fn record_applied(&self, entries: u64, bytes: usize) {
        let mut since_snapshot = self.0.since_snapshot.lock();
        since_snapshot.entries += entries;
        since_snapshot.bytes += bytes;
        if since_snapshot.is_due(self.0.entries_min) {
            self.0.due.notify_one();
        }
    }

    /// Resets the counters when a snapshot of all applied entries starts.
    pub(super) fn record_snapshot_start(&self) {
        let mut since_snapshot = self.0.since_snapshot.lock();
        (since_snapshot.entries, since_snapshot.bytes) = (0, 0);
    }

    /// Records the size of the latest snapshot.
    pub(super) fn record_snapshot_size(&self, bytes: usize) {
        self.0.since_snapshot.lock().snapshot = bytes;
    }

    /// Triggers a snapshot whenever one is due, until Raft stops.
    pub(crate) async fn run(self, raft: Raft) -> Result<(), Infallible> {
        loop {
            self.0.due.notified().await;
            // openraft ignores the trigger while it is already writing a snapshot.
            if raft.trigger().snapshot().await.is_err() {
                return Ok(());
            }
        }
    }
}

impl SinceSnapshot {
    fn is_due(&self, entries_min: u64) -> bool {
        let entries_max = entries_min.saturating_mul(ENTRIES_MAX_FACTOR);
        self.entries >= entries_min && (self.bytes >= self.snapshot || self.entries >= entries_max)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Simulates a log with entries of `bytes` bytes each and snapshots of `snapshot` bytes. Returns the number of
    /// snapshots taken.
    fn snapshots(entries: u64, bytes: usize, snapshot: usize) -> u64 {
        let snapshot_trigger = SnapshotTrigger::new(1_000);
        snapshot_trigger.record_snapshot_size(snapshot);
        let mut count = 0;
        for _ in 0..entries {
            snapshot_trigger.record_applied(1, bytes);
            if snapshot_trigger.0.since_snapshot.lock().is_due(1_000) {
                snapshot_trigger.record_snapshot_start();
                snapshot_trigger.record_snapshot_size(snapshot);
                count += 1;
            }
        }
        count
    }

    #[test]
    fn snapshots_come_with_entries_when_small_and_with_bytes_when_large() {
        assert_eq!(snapshots(100_000, 100, 50_000), 100, "a small state: every 1,000 entries");
        assert_eq!(
            snapshots(100_000, 100_000, 200_000_000),
            50,
            "a large state: whenever the log reaches the snapshot's size"
        );
        assert_eq!(snapshots(100_000, 10, 200_000_000), 1, "the entry limit keeps restarts short");
    }

    #[test]
    fn the_snapshot_task_is_woken_when_a_snapshot_is_due() {
        let snapshot_trigger = SnapshotTrigger::new(2);
        let woken = || snapshot_trigger.0.due.notified().now_or_never().is_some();
        snapshot_trigger.record_applied(1, 0);
        assert!(!woken());
        snapshot_trigger.record_applied(1, 0);
        assert!(woken());
    }
}
