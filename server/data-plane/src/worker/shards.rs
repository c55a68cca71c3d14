//! The actor types and shards that a worker knows, kept in step with the catalog.

use std::{collections::BTreeSet, sync::Arc};

use callboard_types::{ActorId, Epoch, NodeId, ShardId};

use super::{
    actor_type::{ShardState, ShardStatus, TypeState},
    table::Entry,
};
use crate::{
    catalog::{Catalog, TypeShard},
    workers::Workers,
};

/// A change of a shard's ownership.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShardChange {
    pub(super) shard: TypeShard,
    /// The epoch in which this node owns the shard, or zero if it does not.
    pub(super) epoch: Epoch,
    /// Whether the shard is to move to another node.
    pub(super) moving: bool,
}

/// The worker's index of types and shards.
#[derive(Debug)]
pub(super) struct Shards {
    /// This worker's number.
    pub(super) worker: usize,
    pub(super) node: NodeId,
    pub(super) workers: Workers,
    catalog: Arc<Catalog>,
    /// The state of each type, indexed by type id. The entry is `None` for a type that was removed.
    types: Vec<Option<TypeState>>,
    claim_count: u64,
}

impl Shards {
    pub(super) fn new(worker: usize, node: NodeId, workers: Workers) -> Self {
        Self { worker, node, workers, catalog: Arc::default(), types: Vec::new(), claim_count: 0 }
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the version of the cluster view that the worker has applied.
    pub(super) fn view_version(&self) -> u64 {
        self.catalog.view.version
    }

    /// Switches to a new catalog. Returns the ownership changes that the caller must apply.
    pub(super) fn update(&mut self, catalog: Arc<Catalog>) -> Vec<ShardChange> {
        let mut changes = Vec::new();
        for runtime in catalog.types() {
            let at = runtime.view.id as usize;
            if self.types.len() <= at {
                self.types.resize_with(at + 1, || None);
            }
            if self.types[at].as_ref().is_some_and(|known| Arc::ptr_eq(&known.runtime, runtime)) {
                continue;
            }
            let state = self.types[at].get_or_insert_with(|| TypeState::new(Arc::clone(runtime)));
            state.runtime = Arc::clone(runtime);
            state.compare_offers();
            self.compare_owners(runtime.view.id, &mut changes);
        }
        self.catalog = catalog;
        changes
    }

    fn compare_owners(&self, type_id: u32, changes: &mut Vec<ShardChange>) {
        let Some(actor_type) = self.actor_type(type_id) else { return };
        let shards = actor_type.shards.iter().zip(actor_type.runtime.view.shards.iter());
        for ((known, owner), number) in shards.zip(0_u32..) {
            let epoch = if owner.node == self.node { owner.epoch } else { Epoch::ZERO };
            let moving = epoch != Epoch::ZERO && owner.is_moving();
            let shard = (type_id, number);
            if (known.epoch != epoch || known.moving != moving) && self.is_assigned(shard) {
                changes.push(ShardChange { shard, epoch, moving });
            }
        }
    }

    /// Returns the types that the catalog has dropped, each with the changes that give up its shards.
    pub(super) fn removed_types(&self) -> Vec<(u32, Vec<ShardChange>)> {
        if self.types().count() == self.catalog.types().len() {
            return Vec::new();
        }
        let current_ids: BTreeSet<u32> = self.catalog.types().iter().map(|it| it.view.id).collect();
        let give_up = |actor_type: &TypeState| {
            let type_id = actor_type.runtime.view.id;
            let shards = actor_type.shards.iter().zip(0_u32..);
            let changes = shards.filter(|(state, _)| state.epoch != Epoch::ZERO).map(|(_, at)| {
                ShardChange { shard: (type_id, at), epoch: Epoch::ZERO, moving: false }
            });
            (type_id, changes.collect())
        };
        self.types().filter(|it| !current_ids.contains(&it.runtime.view.id)).map(give_up).collect()
    }

    pub(super) fn remove_type(&mut self, type_id: u32) {
        self.types[type_id as usize] = None;
    }

    /// Returns an upper bound of the type ids.
    pub(super) fn type_ids(&self) -> u32 {
        u32::try_from(self.types.len()).unwrap_or(u32::MAX)
    }

    pub(super) fn types(&self) -> impl Iterator<Item = &TypeState> {
        self.types.iter().flatten()
    }

    pub(super) fn types_mut(&mut self) -> impl Iterator<Item = &mut TypeState> {
        self.types.iter_mut().flatten()
    }

    pub(super) fn actor_type(&self, type_id: u32) -> Option<&TypeState> {
        self.types.get(type_id as usize)?.as_ref()
    }

    pub(super) fn actor_type_mut(&mut self, type_id: u32) -> Option<&mut TypeState> {
        self.types.get_mut(type_id as usize)?.as_mut()
    }

    /// Returns true if a host of the type is connected.
    pub(super) fn has_host(&self, type_id: u32) -> bool {
        self.actor_type(type_id).is_some_and(|actor_type| !actor_type.offers.is_empty())
    }

    pub(super) fn get(&self, (type_id, number): TypeShard) -> Option<&ShardState> {
        self.actor_type(type_id)?.shards.get(number as usize)
    }

    pub(super) fn get_mut(&mut self, (type_id, number): TypeShard) -> Option<&mut ShardState> {
        self.actor_type_mut(type_id)?.shards.get_mut(number as usize)
    }

    pub(super) fn id(&self, (type_id, number): TypeShard) -> Option<ShardId> {
        Some(self.actor_type(type_id)?.runtime.view.shard_id(number))
    }

    pub(super) fn epoch(&self, shard: TypeShard) -> Epoch {
        self.get(shard).map_or(Epoch::ZERO, |state| state.epoch)
    }

    pub(super) fn status(&self, (type_id, number): TypeShard) -> ShardStatus {
        self.actor_type(type_id).map_or(ShardStatus::NotOwned, |it| it.status(number))
    }

    /// Returns true if this worker is responsible for the shard whenever this node owns it.
    pub(super) fn is_assigned(&self, (type_id, number): TypeShard) -> bool {
        self.workers.of(type_id, number) == self.worker
    }

    /// Returns true if this worker can run calls of the shard now.
    pub(super) fn serves(&self, shard: TypeShard) -> bool {
        self.is_assigned(shard) && self.status(shard) == ShardStatus::Serving
    }

    pub(super) fn actor_id(&self, entry: &Entry) -> Option<ActorId> {
        Some(self.actor_type(entry.type_id)?.runtime.view.actor_id(&entry.key))
    }

    /// Returns a number that identifies a new claim.
    pub(super) fn next_claim(&mut self) -> u64 {
        self.claim_count += 1;
        self.claim_count
    }
}
