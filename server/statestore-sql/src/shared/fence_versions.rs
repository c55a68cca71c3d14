//! Caches the versions of fence rows, on which single-statement commits are conditional.
//!
//! Such a statement commits by itself, even if it reaches the server long after the node has given up on it. Claims and
//! status lookups therefore rewrite their fence rows. That changes the versions, so a late statement writes nothing.
//!
//! The database compares both the epoch and the version, so a stale entry only makes one commit run stepwise.

use std::collections::{BTreeSet, HashMap};

use callboard_statestore::CommitBatch;
use callboard_types::{Epoch, ShardId};

/// The maximum number of entries. A full cache is cleared, which removes the entries of deleted types.
const SHARDS_MAX: usize = 256 * 1_024;

/// A fence row as this node last read or wrote it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FenceVersion {
    pub(crate) epoch: Epoch,
    /// The id of the transaction that last wrote the row.
    pub(crate) version: i64,
}

#[derive(Debug, Default)]
pub(super) struct FenceVersions(HashMap<ShardId, FenceVersion>);

impl FenceVersions {
    pub(super) fn record(&mut self, shard: &ShardId, fence: FenceVersion) {
        if self.0.len() >= SHARDS_MAX {
            self.0.clear();
        }
        self.0.insert(shard.clone(), fence);
    }

    /// Records the new epoch of a row. Its version stays, because the same transaction rewrote the row to lock it.
    pub(super) fn set_epoch(&mut self, shard: &ShardId, epoch: Epoch) {
        if let Some(fence) = self.0.get_mut(shard) {
            fence.epoch = epoch;
        }
    }

    /// Makes the next commit to each of a batch's shards run stepwise.
    pub(super) fn forget(&mut self, batch: &CommitBatch) {
        for (shard, _) in batch.fences() {
            self.0.remove(&shard);
        }
    }

    /// Returns a batch's fence rows in key order, or `None` unless every item is expected to pass the fence check.
    pub(super) fn of(&self, batch: &CommitBatch) -> Option<Vec<(ShardId, FenceVersion)>> {
        let mut required = BTreeSet::new();
        required.extend(batch.fences());
        let find_version = |(shard, epoch): (ShardId, Epoch)| {
            let fence = *self.0.get(&shard)?;
            (fence.epoch == epoch).then_some((shard, fence))
        };
        required.into_iter().map(find_version).collect()
    }
}
