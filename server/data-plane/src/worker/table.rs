//! Stores one worker's activations, indexed by type and key and by slot.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use callboard_types::shard::key_hash;
use hashbrown::HashTable;
use slab::Slab;

use crate::{
    activation::machine::Activation,
    call::Call,
    catalog::{TypeRuntime, TypeShard},
    priority::Priority,
    workers::{RoutedCall, Slot},
};

/// An activation and the identity of its actor.
#[derive(Debug)]
pub(super) struct Entry {
    /// The actor's type.
    pub type_id: u32,
    /// The number of the actor's shard.
    pub shard: u32,
    /// The actor's key.
    pub key: Box<str>,
    hash: u64,
    generation: u32,
    /// True while the slot is in the worker's list of touched slots.
    pub touched: bool,
    /// True while the slot is in the worker's list of busy slots.
    pub listed: bool,
    /// For each [`Priority`], true while the slot is in that dispatch queue.
    pub queued: [bool; 2],
    /// The number of running and waiting calls up to the last interactive one. They all inherit its priority.
    pub urgent_calls: u32,
    /// How often the activation has restarted from its row. The count wraps around.
    pub reloads: u16,
    /// The activation's state machine.
    pub activation: Activation,
}

// The allocator's next size class would add 128 bytes to every idle actor.
const _: () = assert!(size_of::<Entry>() <= 512);

impl Entry {
    pub(super) fn shard_key(&self) -> TypeShard {
        (self.type_id, self.shard)
    }

    /// Returns the priority of the actor's next run.
    pub(super) fn priority(&self) -> Priority {
        if self.urgent_calls > 0 { Priority::Interactive } else { self.activation.next_priority() }
    }

    /// Addresses a call to this actor.
    pub(super) fn routed(&self, actor_type: Arc<TypeRuntime>, call: Call) -> RoutedCall {
        let key = self.key.to_string();
        let key_hash = key_hash(&self.key);
        RoutedCall { actor_type, key, key_hash, shard: self.shard, call }
    }
}

/// Builds a turn id from a counter (32 bits), the activation's table index (24 bits) and the worker's number (8 bits). A
/// result can then be routed to its activation without a lookup table.
pub(super) fn turn_id(counter: u32, slot: Slot, worker: usize) -> u64 {
    u64::from(counter) << 32 | u64::from(slot.index) << 8 | worker as u64
}

/// All activations of a worker.
#[derive(Debug, Default)]
pub(super) struct Table {
    /// The activations, by table index. They are boxed, because a slab copies all of its entries when it grows, and
    /// never shrinks.
    entries: Slab<Box<Entry>>,
    index: HashTable<u32>,
    generations: u32,
}

fn mix(type_id: u32, key_hash: u64) -> u64 {
    // The hash table uses both the low and the high bits of a hash, so the type id must affect both.
    key_hash ^ u64::from(type_id).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Table {
    /// Returns the slot of an actor's activation, if there is one.
    #[must_use]
    pub(super) fn find(&self, type_id: u32, key: &str, key_hash: u64) -> Option<Slot> {
        let hash = mix(type_id, key_hash);
        let is_match = |at: &u32| {
            let entry = &self.entries[*at as usize];
            entry.hash == hash && entry.type_id == type_id && *entry.key == *key
        };
        self.index.find(hash, is_match).map(|at| self.slot_at(*at))
    }

    /// Inserts an activation. The actor must not be in the table already.
    pub(super) fn insert(
        &mut self,
        (type_id, shard): (u32, u32),
        key: &str,
        key_hash: u64,
        activation: Activation,
    ) -> Slot {
        let hash = mix(type_id, key_hash);
        self.generations = self.generations.wrapping_add(1);
        let at = self.entries.insert(Box::new(Entry {
            type_id,
            shard,
            key: key.into(),
            hash,
            generation: self.generations,
            touched: false,
            listed: false,
            queued: [false; 2],
            urgent_calls: 0,
            reloads: 0,
            activation,
        }));
        let at = u32::try_from(at).expect("fewer than 2^32 activations fit into memory");
        let entries = &self.entries;
        self.index.insert_unique(hash, at, |other| entries[*other as usize].hash);
        self.slot_at(at)
    }

    /// Removes an activation and returns its entry.
    pub(super) fn remove(&mut self, slot: Slot) -> Option<Entry> {
        self.get(slot)?;
        let entry = self.entries.remove(slot.index as usize);
        if let Ok(found) = self.index.find_entry(entry.hash, |at| *at == slot.index) {
            found.remove();
        }
        Some(*entry)
    }

    /// Returns the entry in a slot, or `None` if that activation has been removed.
    #[must_use]
    pub(super) fn get(&self, slot: Slot) -> Option<&Entry> {
        let entry = self.entries.get(slot.index as usize)?;
        (entry.generation == slot.generation).then_some(entry)
    }

    /// Returns the mutable entry in a slot, or `None` if that activation has been removed.
    pub(super) fn get_mut(&mut self, slot: Slot) -> Option<&mut Entry> {
        let entry = self.entries.get_mut(slot.index as usize)?;
        (entry.generation == slot.generation).then_some(entry)
    }

    /// Returns the activation at the table index that a turn id contains. Indexes are reused, so this may not be the
    /// activation that started the turn.
    pub(super) fn slot_of_turn(&self, turn_id: u64) -> Option<Slot> {
        self.at_index(u32::try_from(turn_id >> 8 & 0xff_ffff).expect("24 bits fit"))
    }

    /// Returns the activations of the given shards, in one pass over the table.
    pub(super) fn slots_by_shard(
        &self,
        shards: &BTreeSet<TypeShard>,
    ) -> HashMap<TypeShard, Vec<Slot>> {
        let mut slots: HashMap<TypeShard, Vec<Slot>> = HashMap::new();
        if shards.is_empty() {
            return slots;
        }
        for (slot, (_, entry)) in self.slots().zip(&self.entries) {
            if shards.contains(&entry.shard_key()) {
                slots.entry(entry.shard_key()).or_default().push(slot);
            }
        }
        slots
    }

    fn at_index(&self, index: u32) -> Option<Slot> {
        self.entries.contains(index as usize).then(|| self.slot_at(index))
    }

    /// Scans `count` table indexes, starting at `from`. Returns the occupied slots and the index at which to continue,
    /// which wraps to 0 at the end of the table.
    #[must_use]
    pub(super) fn slots_from(&self, from: usize, count: usize) -> (Vec<Slot>, usize) {
        let end = from.saturating_add(count).min(self.entries.capacity());
        let at = (from..end).filter_map(|at| u32::try_from(at).ok());
        let slots = at.filter_map(|at| self.at_index(at)).collect();
        (slots, if end < self.entries.capacity() { end } else { 0 })
    }

    /// Returns the number of activations.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the slots of all activations.
    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> + '_ {
        self.entries.iter().map(|(at, entry)| Slot {
            index: u32::try_from(at).expect("checked when it was inserted"),
            generation: entry.generation,
        })
    }

    fn slot_at(&self, index: u32) -> Slot {
        Slot { index, generation: self.entries[index as usize].generation }
    }
}
