//! Claims shards by locking, comparing and raising their fence rows in a separate transaction.
//!
//! The exclusive lock waits for commits that hold the row. It also blocks later commits until the claim commits, and
//! they then see the new epoch. After a successful claim, no commit of an earlier epoch is still in progress. The lock
//! also invalidates single-statement commits that have not reached the server yet (`fence_versions.rs`).

use std::collections::BTreeSet;

use callboard_statestore::{ClaimResult, Error, ShardClaim};
use callboard_types::{Epoch, Millis, NodeId, ShardId};

use super::{
    dialect::Failure,
    fence_versions::FenceVersion,
    reconnect::ReconnectingSession,
    rows::{Parameters, Row},
    sql::{self, Statement},
    writer::Writer,
    writes,
};
use crate::{
    columns::Columns,
    counter::{bits, id, signed, unsigned},
    fences::{Changes, Fence, Fences},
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
        let mut fences = lock(&mut self.link, Statement::FencesExclusive, &shards).await?;
        let absent: BTreeSet<&ShardId> =
            shards.iter().copied().filter(|shard| !fences.0.contains_key(shard)).collect();
        if !absent.is_empty() {
            self.link.rows(Statement::FencesNew, names(&absent)).await?;
            // Another node may have inserted the row first, so read it again before comparing.
            fences.0.extend(lock(&mut self.link, Statement::FencesExclusive, &absent).await?.0);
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
        let fences = lock(&mut self.link, Statement::FencesExclusive, &shards).await?;
        self.write_fences(&fences.raise(claims, to)).await
    }

    pub(super) async fn forget_shards(
        &mut self,
        system: &str,
        actor_type: &str,
    ) -> Result<(), Failure> {
        let work = async {
            self.link.begin().await?;
            let parameters = Parameters::default().and(system).and(actor_type);
            self.link.rows(sql::FENCES_FORGET, parameters).await.map(|_| ())
        };
        let work = work.await;
        self.finish(work).await
    }

    async fn write_fences(&mut self, changes: &Changes) -> Result<(), Failure> {
        if changes.is_empty() {
            return Ok(());
        }
        let shards: Vec<&ShardId> = changes.keys().collect();
        let number = |of: fn(&Fence) -> i64| -> Vec<i64> { changes.values().map(of).collect() };
        let parameters = names(&shards)
            .and(number(|row| signed(row.epoch.0)))
            .and(number(|row| bits(row.node.0)))
            .and(number(|row| row.low_water.0));
        self.link.rows(Statement::FencesSet, parameters).await.map(|_| ())
    }
}

/// Locks the existing fence rows of the given shards, in key order, and caches their versions.
pub(super) async fn lock(
    link: &mut ReconnectingSession,
    how: Statement,
    shards: &BTreeSet<&ShardId>,
) -> Result<Fences, Failure> {
    let mut fences = Fences::default();
    let asked: Vec<&ShardId> = shards.iter().copied().collect();
    for row in link.rows(how, names(shards)).await? {
        // Row numbers start at 1.
        if let Some(shard) = asked.get(row.position(0)?.wrapping_sub(1)) {
            let fence = fence(&row)?;
            if link.has_single_statement_commit() {
                let read = FenceVersion { epoch: fence.epoch, version: row.number(4)? };
                link.server.fence_versions().record(shard, read);
            }
            fences.0.insert((*shard).clone(), fence);
        }
    }
    Ok(fences)
}

fn fence(row: &Row) -> Result<Fence, Error> {
    Ok(Fence {
        epoch: Epoch(unsigned(row.number(1)?)),
        node: NodeId(id(row.number(2)?)),
        low_water: Millis(row.number(3)?),
    })
}

/// Builds the three parameter columns that identify shards.
fn names<'a>(shards: impl IntoIterator<Item = &'a &'a ShardId>) -> Parameters<'a> {
    writes::shards(&Vec::from_iter(shards), |shard| *shard)
}
