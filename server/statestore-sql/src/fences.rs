//! An in-memory copy of fence rows, and the logic for claiming shards. A fence row holds a shard's current epoch. A new
//! owner claims the shard by writing its epoch there, after which the commits of earlier owners fail.
//!
//! With SQLite, only the process that has locked the data directory writes fence rows, so its copy is always current.
//! With a shared database, a copy is valid only during the transaction that locked the rows.

use std::{collections::HashMap, sync::Arc};

use callboard_statestore::{ClaimResult, CommitBatch, CommitResult, ShardClaim};
use callboard_types::{ActorId, Epoch, Millis, NodeId, ShardId};

/// One fence row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fence {
    pub(crate) epoch: Epoch,
    /// The shard's owner. It is stored for operators to inspect, and to detect two nodes that were given the same
    /// epoch.
    pub(crate) node: NodeId,
    pub(crate) low_water: Millis,
}

/// Fence rows by shard.
#[derive(Debug, Default)]
pub(crate) struct Fences(pub(crate) HashMap<ShardId, Fence>);

/// Rows to write to the database, and then to pass to [`Fences::apply`].
pub(crate) type Changes = HashMap<ShardId, Fence>;

impl Fences {
    /// Returns the result of each claim, and the rows that must be written.
    pub(crate) fn claim(&self, claims: &[ShardClaim]) -> (Vec<ClaimResult>, Changes) {
        let mut changes = Changes::new();
        let claim_shard = |claim: &ShardClaim| {
            let stored = changes.get(&claim.shard).or_else(|| self.0.get(&claim.shard));
            let stored = stored.copied();
            if let Some(row) = stored
                && row.epoch > claim.epoch
            {
                return ClaimResult::Lost { stored: row.epoch };
            }
            let low_water = stored.map_or(Millis(0), |row| row.low_water);
            let next = Fence { epoch: claim.epoch, node: claim.node, low_water };
            if stored != Some(next) {
                changes.insert(claim.shard.clone(), next);
            }
            ClaimResult::Held { low_water }
        };
        (claims.iter().map(claim_shard).collect(), changes)
    }

    /// Returns the changed rows that raise the shards' low-water marks to at least `to`. Shards whose claim no longer
    /// holds are skipped.
    pub(crate) fn raise(&self, claims: &[ShardClaim], to: Millis) -> Changes {
        let mut changes = Changes::new();
        for claim in claims {
            if let Some(row) = self.0.get(&claim.shard)
                && row.epoch == claim.epoch
                && row.low_water < to
            {
                let next = Fence { low_water: to, ..*row };
                changes.insert(claim.shard.clone(), next);
            }
        }
        changes
    }

    /// Updates the copy with rows that were written.
    pub(crate) fn apply(&mut self, changes: Changes) {
        self.0.extend(changes);
    }

    /// Returns true if the shard's fence row holds this epoch.
    pub(crate) fn holds(&self, shard: &ShardId, epoch: Epoch) -> bool {
        self.stored(shard) == epoch
    }

    /// Checks each item of a batch against the fences only, and returns the provisional results.
    pub(crate) fn check_batch(&self, batch: &CommitBatch) -> Vec<CommitResult> {
        let check = |(shard, epoch)| match self.stored(&shard) {
            stored if stored == epoch => CommitResult::Committed,
            stored => CommitResult::FenceLost { stored },
        };
        batch.fences().map(check).collect()
    }

    fn stored(&self, shard: &ShardId) -> Epoch {
        self.0.get(shard).map_or(Epoch::ZERO, |row| row.epoch)
    }

    /// Returns the lowest low-water mark of all shards, or the minimum time if there are no shards.
    pub(crate) fn low_water(&self) -> Millis {
        let lowest = self.0.values().map(|row| row.low_water).min();
        lowest.unwrap_or(Millis(i64::MIN))
    }
}

/// Builds the id of an actor's shard from the shard number.
pub(crate) fn shard_of(id: &ActorId, number: u32) -> ShardId {
    ShardId { system: Arc::clone(&id.system), actor_type: Arc::clone(&id.actor_type), number }
}
