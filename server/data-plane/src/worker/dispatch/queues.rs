//! The activations of one priority that are waiting to be dispatched.
//!
//! Each type has its own queue, because types may have different hosts. The types are served round-robin, so that a
//! type with many waiting actors cannot use all credit of a host that also serves others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::workers::Slot;

#[derive(Debug, Default)]
pub(super) struct DispatchQueues {
    /// The queues by type id. There may be very many types, so only types with waiting activations have an entry.
    types: BTreeMap<u32, TypeQueue>,
    /// The queues with activations to try, as ([`TypeQueue::served`], type id).
    due: BTreeSet<(u64, u32)>,
    /// The number of runs that were dispatched from the queues.
    served: u64,
}

#[derive(Debug, Default)]
struct TypeQueue {
    slots: VecDeque<Slot>,
    /// The number of activations to try, from the front.
    due: usize,
    /// The value of [`DispatchQueues::served`] when this type was last served.
    served: u64,
}

impl DispatchQueues {
    pub(super) fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Adds an activation. Unless it `is_due`, it waits for the next [`retry`](Self::retry).
    pub(super) fn push(&mut self, type_id: u32, slot: Slot, is_due: bool) {
        let queue = self
            .types
            .entry(type_id)
            .or_insert_with(|| TypeQueue { served: self.served, ..TypeQueue::default() });
        queue.slots.insert(if is_due { queue.due } else { queue.slots.len() }, slot);
        if is_due {
            queue.due += 1;
            self.due.insert((queue.served, type_id));
        }
    }

    /// Makes all activations of the matching types due.
    pub(super) fn retry(&mut self, matches: impl Fn(u32) -> bool) {
        self.types.retain(|type_id, queue| {
            if !queue.slots.is_empty() && matches(*type_id) {
                queue.due = queue.slots.len();
                self.due.insert((queue.served, *type_id));
            }
            !queue.slots.is_empty()
        });
    }

    /// Takes a due activation of the matching type that has waited longest. Always follow it with [`tried`](Self::tried).
    pub(super) fn pop(&mut self, matches: impl Fn(u32) -> bool) -> Option<(u32, Slot)> {
        let (_, type_id) = *self.due.iter().find(|(_, type_id)| matches(*type_id))?;
        let queue = self.types.get_mut(&type_id)?;
        queue.due -= 1;
        Some((type_id, queue.slots.pop_front()?))
    }

    /// Records an attempt. A type that `is_blocked` keeps its place, and waits for the next [`retry`](Self::retry).
    pub(super) fn tried(&mut self, type_id: u32, is_blocked: bool) {
        let Some(queue) = self.types.get_mut(&type_id) else { return };
        self.due.remove(&(queue.served, type_id));
        if is_blocked {
            queue.due = 0;
            return;
        }
        self.served += 1;
        queue.served = self.served;
        if queue.due > 0 {
            self.due.insert((queue.served, type_id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_alternate_when_credit_returns_one_at_a_time() {
        let mut queues = DispatchQueues::default();
        for index in 0..100 {
            queues.push(u32::from(index >= 98), Slot { index, generation: 1 }, false);
        }
        let mut served = Vec::new();
        for credits in 1..=5 {
            queues.retry(|_| true);
            while let Some((type_id, slot)) = queues.pop(|_| true) {
                let is_blocked = served.len() == credits;
                if is_blocked {
                    queues.push(type_id, slot, false);
                } else {
                    served.push(type_id);
                }
                queues.tried(type_id, is_blocked);
            }
        }
        assert_eq!(served, [0, 1, 0, 1, 0]);
    }
}
