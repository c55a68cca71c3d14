//! Reassigns shards whose owner is unavailable or has released them.
//!
//! A shard with a live owner moves only through a planned move (see `planner`), in which the owner releases it first.
//! This module changes owners immediately, so it handles only shards that no node can be serving: the owner is down,
//! was removed, or has released the shard. Every change of owner and every release increments the epoch.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use callboard_types::{NodeId, ShardOwner, TypeView};

use crate::machine::{
    CloneView, Machine, TypeRecord,
    member::{Members, is_live, takes_shards},
};

/// A working copy of one type's shards, which a command modifies.
pub(crate) struct ShardEditor<'a> {
    pub(crate) shards: Vec<ShardOwner>,
    pub(crate) members: &'a Members,
    eligible: &'a BTreeSet<NodeId>,
    seed: u32,
}

// === impl ShardEditor ===

impl ShardEditor<'_> {
    /// Reassigns every shard whose owner is not alive, and cancels moves to nodes that are not alive. Returns true if
    /// anything changed.
    fn reassign_orphans(&mut self) -> bool {
        let mut changed = false;
        let mut orphaned = Vec::new();
        for (number, shard) in self.shards.iter_mut().enumerate() {
            let to = shard.moving_to;
            if is_live(self.members, shard.node) {
                if shard.is_moving() && !is_live(self.members, to) {
                    shard.moving_to = NodeId::ZERO;
                    changed = true;
                }
            } else if takes_shards(self.members, to) {
                *shard = ShardOwner::new(to, shard.epoch.next());
                changed = true;
            } else {
                changed |= shard.is_moving();
                shard.moving_to = NodeId::ZERO;
                orphaned.push(number);
            }
        }
        let mut load = self.load(&orphaned);
        for number in orphaned {
            if let Some(node) = self.least_loaded(&mut load) {
                self.shards[number] = ShardOwner::new(node, self.shards[number].epoch.next());
                changed = true;
            }
        }
        changed
    }

    /// Assigns a released shard to the target of its move, or else to the node with the fewest shards. Returns false if
    /// no node can take it.
    pub(crate) fn release(&mut self, number: usize) -> bool {
        let shard = self.shards[number];
        let mut load = self.load(&[number]);
        let node = if takes_shards(self.members, shard.moving_to) {
            Some(shard.moving_to)
        } else {
            self.least_loaded(&mut load)
        };
        if let Some(node) = node {
            self.shards[number] = ShardOwner::new(node, shard.epoch.next());
        }
        node.is_some()
    }

    /// Returns the candidate nodes, each with the number of this type's shards that it owns or is about to receive. The
    /// shards listed in `without` are not counted.
    fn load(&self, without: &[usize]) -> BTreeMap<NodeId, usize> {
        let mut load: BTreeMap<NodeId, usize> =
            self.candidates().into_iter().map(|node| (node, 0)).collect();
        let mut excluded = without.iter().peekable();
        for (number, shard) in self.shards.iter().enumerate() {
            if excluded.next_if(|skipped| **skipped == number).is_some() {
                continue;
            }
            let place = if shard.is_moving() { shard.moving_to } else { shard.node };
            if let Some(shards) = load.get_mut(&place) {
                *shards += 1;
            }
        }
        load
    }

    /// Returns the nodes that may receive a shard. The result is the first of these groups that is not empty:
    ///
    /// * live nodes that have a host of the type and are not draining;
    /// * live nodes that have a host of the type;
    /// * live nodes that are not draining;
    /// * all live nodes.
    fn candidates(&self) -> Vec<NodeId> {
        let hosted = || self.eligible.iter().copied();
        let list_nodes = || self.members.keys().copied();
        let tiers: [Vec<NodeId>; 4] = [
            hosted().filter(|node| takes_shards(self.members, *node)).collect(),
            hosted().filter(|node| is_live(self.members, *node)).collect(),
            list_nodes().filter(|node| takes_shards(self.members, *node)).collect(),
            list_nodes().filter(|node| is_live(self.members, *node)).collect(),
        ];
        tiers.into_iter().find(|tier| !tier.is_empty()).unwrap_or_default()
    }

    /// Returns the node with the fewest shards and increments its count in `load`. The seed breaks ties, so that
    /// single-shard types spread across the nodes.
    fn least_loaded(&self, load: &mut BTreeMap<NodeId, usize>) -> Option<NodeId> {
        let count = load.len();
        let first = self.seed as usize % count.max(1);
        let (_, _, node) = load
            .iter()
            .enumerate()
            .map(|(at, (node, shards))| (*shards, (at + count - first) % count, *node))
            .min()?;
        *load.get_mut(&node)? += 1;
        Some(node)
    }
}

// === impl TypeRecord ===

impl TypeRecord {
    /// Runs `change` on a copy of the shards, and keeps the copy if `change` returns true. Returns the result of
    /// `change`.
    pub(crate) fn edit(
        &mut self,
        members: &Members,
        change: impl FnOnce(&mut ShardEditor<'_>) -> bool,
    ) -> bool {
        let shards = self.view.shards.to_vec();
        let seed = self.view.id;
        let mut editor = ShardEditor { shards, members, eligible: &self.eligible, seed };
        let changed = change(&mut editor);
        if changed {
            let mut view = TypeView::clone_of(&self.view);
            view.shards = editor.shards.into();
            self.view = Arc::new(view);
        }
        changed
    }

    /// Reassigns this type's shards that have no live owner, and cancels moves to nodes that are not alive. Returns
    /// true if anything changed.
    pub(crate) fn reassign_orphans(&mut self, members: &Members) -> bool {
        let lost = |shard: &ShardOwner| {
            !is_live(members, shard.node) || shard.is_moving() && !is_live(members, shard.moving_to)
        };
        self.view.shards.iter().any(lost) && self.edit(members, |editor| editor.reassign_orphans())
    }
}

// === impl Machine ===

impl Machine {
    /// Reassigns every shard that has no live owner, across all types. Returns true if anything changed.
    pub(crate) fn reassign_all_orphans(&mut self) -> bool {
        let mut changed = false;
        for record in self.systems.values_mut().flat_map(BTreeMap::values_mut) {
            changed |= record.reassign_orphans(&self.members);
        }
        changed
    }

    /// Applies `edit` to each shard in `edits`, given as (type id, shard, argument). Unknown types and shards are
    /// skipped. Returns true if any shard changed.
    pub(crate) fn edit_shards<T>(
        &mut self,
        edits: impl IntoIterator<Item = (u32, u32, T)>,
        mut edit: impl FnMut(&mut ShardEditor<'_>, usize, T) -> bool,
    ) -> bool {
        let mut by_type: BTreeMap<u32, Vec<(u32, T)>> = BTreeMap::new();
        for (type_id, shard, what) in edits {
            by_type.entry(type_id).or_default().push((shard, what));
        }
        let mut changed = false;
        for record in self.systems.values_mut().flat_map(BTreeMap::values_mut) {
            let Some(edits) = by_type.remove(&record.view.id) else {
                continue;
            };
            changed |= record.edit(&self.members, |editor| {
                let mut changed = false;
                for (shard, what) in edits {
                    let number = shard as usize;
                    if number < editor.shards.len() {
                        changed |= edit(editor, number, what);
                    }
                }
                changed
            });
        }
        changed
    }
}
