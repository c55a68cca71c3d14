//! Proposes the data plane's shard reports: shards that it released, and shards whose epoch in the state store is
//! higher than in the cluster view.
//!
//! The data plane submits each report once and never waits. A report stays pending until the cluster view reflects it.
//! It is proposed again after every failure, which is safe because the commands are idempotent.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use callboard_types::{ClusterView, Epoch, NodeId, ShardId, ShardOwner};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    machine::{
        Command,
        command::{EpochRaise, RaiseEpochs, Release, Released},
    },
    propose::Proposer,
};

/// The pause after a failed proposal.
const ERROR_PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of shards in one command.
const BATCH: usize = 4_096;

/// The reports that are not committed yet, with at most one entry per shard and kind of report. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    waiting: Mutex<PendingReports>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct PendingReports {
    /// The released shards, with the epochs at which this node owned them.
    released: BTreeMap<ShardId, Epoch>,
    /// The shards whose epoch is too low, with the epochs found in the state store.
    too_low: BTreeMap<ShardId, Epoch>,
}

impl Reports {
    /// Reports that this node released the shards.
    pub(crate) fn released(&self, shards: Vec<(ShardId, Epoch)>) {
        self.0.waiting.lock().released.extend(shards);
        self.0.changed.notify_one();
    }

    /// Reports that the state store has higher epochs for the shards.
    pub(crate) fn too_low(&self, shards: Vec<(ShardId, Epoch)>) {
        let mut waiting = self.0.waiting.lock();
        for (shard, stored) in shards {
            let highest = waiting.too_low.entry(shard).or_insert(stored);
            *highest = stored.max(*highest);
        }
        drop(waiting);
        self.0.changed.notify_one();
    }

    /// Proposes pending reports until the future is dropped.
    pub(crate) async fn run(self, node: NodeId, proposer: Proposer) -> Result<(), Infallible> {
        loop {
            let commands = self.0.waiting.lock().commands(node, &proposer.publisher.current());
            if commands.is_empty() {
                self.0.changed.notified().await;
                continue;
            }
            for command in commands {
                if let Err(error) = proposer.propose(&command).await {
                    tracing::warn!(%error, command = command.name(), "failed to commit a shard report; retrying");
                    tokio::time::sleep(ERROR_PAUSE).await;
                }
            }
        }
    }
}

impl PendingReports {
    /// Drops the reports that the view already reflects, and returns commands for the rest.
    fn commands(&mut self, node: NodeId, view: &ClusterView) -> Vec<Command> {
        self.released.retain(|shard, epoch| {
            find(view, shard).is_some_and(|(_, owner)| owner.node == node && owner.epoch == *epoch)
        });
        // Drop the report if the shard has moved to another node. The higher stored epoch was then normally written by
        // the new owner.
        self.too_low.retain(|shard, stored| {
            find(view, shard).is_some_and(|(_, owner)| owner.node == node && owner.epoch <= *stored)
        });
        let released: Vec<Release> = self
            .released
            .iter()
            .filter_map(|(shard, epoch)| {
                let (type_id, _) = find(view, shard)?;
                Some(Release { type_id, shard: shard.number, epoch: *epoch })
            })
            .collect();
        let raised: Vec<EpochRaise> = self
            .too_low
            .iter()
            .filter_map(|(shard, stored)| {
                let (type_id, owner) = find(view, shard)?;
                // The stored epoch can equal this node's epoch if another owner wrote it. Add one in that case, because
                // the command raises only epochs that are lower than `above`.
                let above = if owner.epoch == *stored { stored.next() } else { *stored };
                Some(EpochRaise { type_id, shard: shard.number, above })
            })
            .collect();
        let released = released
            .chunks(BATCH)
            .map(|shards| Command::Released(Released { node, shards: shards.to_vec() }));
        let raised = raised
            .chunks(BATCH)
            .map(|shards| Command::RaiseEpochs(RaiseEpochs { shards: shards.to_vec() }));
        released.chain(raised).collect()
    }
}

/// Returns a shard's type id and owner.
fn find(view: &ClusterView, shard: &ShardId) -> Option<(u32, ShardOwner)> {
    let actor_type = view.type_of(&shard.system, &shard.actor_type)?;
    actor_type.shards.get(shard.number as usize).map(|owner| (actor_type.id, *owner))
}

#[cfg(test)]
mod tests {
    use callboard_types::{TypeDefinition, TypeView};

    use super::*;

    fn view(owners: &[(u64, u64)]) -> ClusterView {
        let shards =
            owners.iter().map(|(node, epoch)| ShardOwner::new(NodeId(*node), Epoch(*epoch)));
        let mut view = ClusterView::default();
        view.set_types(vec![Arc::new(TypeView {
            id: 7,
            system: "default".into(),
            name: "Counter".into(),
            definition: TypeDefinition::new("Counter"),
            descriptor_hash: "".into(),
            descriptor_set: Arc::new([]),
            shards: shards.collect(),
        })]);
        view
    }

    fn shard(number: u32) -> ShardId {
        ShardId { system: "default".into(), actor_type: "Counter".into(), number }
    }

    #[test]
    fn reports_are_repeated_until_the_view_reflects_them() {
        let reports = Reports::default();
        let node = NodeId(1);
        reports.released(vec![(shard(0), Epoch(3)), (shard(9), Epoch(1))]);
        reports.too_low(vec![(shard(1), Epoch(8)), (shard(1), Epoch(5))]);
        let release = Release { type_id: 7, shard: 0, epoch: Epoch(3) };
        let raised = EpochRaise { type_id: 7, shard: 1, above: Epoch(8) };
        let expected = [
            Command::Released(Released { node, shards: vec![release] }),
            Command::RaiseEpochs(RaiseEpochs { shards: vec![raised] }),
        ];
        let commands_for =
            |owners: &[(u64, u64)]| reports.0.waiting.lock().commands(node, &view(owners));
        assert_eq!(commands_for(&[(1, 3), (1, 2)]), expected);
        assert_eq!(
            commands_for(&[(1, 3), (1, 2)]),
            expected,
            "repeated, in case the proposal was lost"
        );
        assert_eq!(commands_for(&[(2, 4), (1, 9)]), [], "both are done");
        assert_eq!(commands_for(&[(1, 3), (1, 2)]), [], "completed reports are dropped");
    }

    #[test]
    fn a_new_owners_epoch_is_ignored_and_a_duplicate_of_the_own_epoch_is_exceeded() {
        let reports = Reports::default();
        let node = NodeId(1);
        let commands_for =
            |owners: &[(u64, u64)]| reports.0.waiting.lock().commands(node, &view(owners));
        reports.too_low(vec![(shard(1), Epoch(8))]);
        assert_eq!(commands_for(&[(1, 3), (2, 8)]), [], "the new owner wrote that epoch");
        reports.too_low(vec![(shard(1), Epoch(8))]);
        let raised = EpochRaise { type_id: 7, shard: 1, above: Epoch(9) };
        let expected = Command::RaiseEpochs(RaiseEpochs { shards: vec![raised] });
        assert_eq!(
            commands_for(&[(1, 3), (1, 8)]),
            [expected],
            "only epochs below `above` are raised"
        );
    }
}
