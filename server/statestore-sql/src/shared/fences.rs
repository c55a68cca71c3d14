//! Claims shards by locking, comparing and raising their fence rows in a separate transaction.
//!
//! The exclusive lock waits for commits that hold the row. It also blocks later commits until the claim commits, and
//! they then see the new epoch. After a successful claim, no commit of an earlier epoch is still in progress. The lock
//! also invalidates single-statement commits that have not reached the server yet (`fence_versions.rs`).

use std::collections::BTreeSet;

use callboard_migrations::entities::shard_fence;
use callboard_statestore::{ClaimResult, ShardClaim};
use callboard_types::{Epoch, Millis, NodeId, ShardId};

use super::{
    dialect::Failure, fence_versions::FenceVersion, lookup::Lookup, reconnect::ReconnectingSession,
    writer::Writer,
};
use crate::{
    fences::{Changes, Fence, Fences},
    maintenance::Executor as _,
    reads::decode_fence,
    rows::{Action, Rows},
    writes,
};

impl Writer {
    pub(super) async fn claim(
        &mut self,
        claims: &[ShardClaim],
    ) -> Result<Vec<ClaimResult>, Failure> {
        let work = self.claim_locked(claims).await;
        self.finish(work).await
    }

    async fn claim_locked(&mut self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Failure> {
        let shards: BTreeSet<&ShardId> = claims.iter().map(|claim| &claim.shard).collect();
        self.link.begin().await?;
        let mut fences = lock(&mut self.link, Lookup::FencesExclusive, &shards).await?;
        let absent: BTreeSet<&ShardId> =
            shards.iter().copied().filter(|shard| !fences.0.contains_key(shard)).collect();
        if !absent.is_empty() {
            let unclaimed = Fence { epoch: Epoch::ZERO, node: NodeId::ZERO, low_water: Millis(0) };
            let rows = Vec::from_iter(absent.iter().map(|shard| (*shard, &unclaimed)));
            self.link.write(&writes::fences(Action::InsertMissing, &rows)).await?;
            // Another node may have inserted the row first, so read it again before comparing.
            fences.0.extend(lock(&mut self.link, Lookup::FencesExclusive, &absent).await?.0);
        }
        let (mut answers, mut changes) = fences.claim(claims);
        // Reject a claim if another node already holds the same epoch, because the fence could not tell their commits
        // apart. The control plane then assigns a higher epoch.
        for (claim, answer) in claims.iter().zip(&mut answers) {
            let stored = fences.0.get(&claim.shard).copied();
            if let Some(Fence { epoch, node, .. }) = stored
                && epoch == claim.epoch
                && epoch != Epoch::ZERO
                && node != claim.node
                && matches!(answer, ClaimResult::Held { .. })
            {
                *answer = ClaimResult::Lost { stored: epoch };
                changes.remove(&claim.shard);
            }
        }
        self.write_fences(&changes).await?;
        for (shard, fence) in &changes {
            self.link.server.fence_versions().set_epoch(shard, fence.epoch);
        }
        Ok(answers)
    }

    pub(super) async fn raise_low_water(
        &mut self,
        claims: &[ShardClaim],
        to: Millis,
    ) -> Result<(), Failure> {
        let work = self.raise_locked(claims, to).await;
        self.finish(work).await
    }

    async fn raise_locked(&mut self, claims: &[ShardClaim], to: Millis) -> Result<(), Failure> {
        let shards: BTreeSet<&ShardId> = claims.iter().map(|claim| &claim.shard).collect();
        self.link.begin().await?;
        let fences = lock(&mut self.link, Lookup::FencesExclusive, &shards).await?;
        self.write_fences(&fences.raise(claims, to)).await
    }

    async fn write_fences(&mut self, changes: &Changes) -> Result<(), Failure> {
        self.link.write(&writes::fences(Action::Update, &Vec::from_iter(changes))).await
    }
}

/// Locks the existing fence rows of the given shards, in key order, and caches their versions.
pub(super) async fn lock(
    link: &mut ReconnectingSession,
    how: Lookup,
    shards: &BTreeSet<&ShardId>,
) -> Result<Fences, Failure> {
    let mut fences = Fences::default();
    let shard_ids: Vec<&ShardId> = shards.iter().copied().collect();
    let keys = Rows::of(shard_fence::Entity, &shard_ids).shard(|shard| shard).rows;
    for (at, row) in link.look_up(how, &keys).await? {
        let fence = decode_fence(&*row)?;
        if link.has_single_statement_commit() {
            let version = FenceVersion { epoch: fence.epoch, version: row.number(4)? };
            link.server.fence_versions().record(shard_ids[at], version);
        }
        fences.0.insert(shard_ids[at].clone(), fence);
    }
    Ok(fences)
}
