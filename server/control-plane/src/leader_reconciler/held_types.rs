//! Delays the shard moves of a type whose hosts are just connecting to the nodes or leaving them.
//!
//! A type's first host reaches the nodes one after another. Without a delay, all shards would move to the first node and
//! then back, which interrupts the turns that the host has just started. The last host causes the same when it leaves.

use std::collections::{BTreeMap, BTreeSet};

use callboard_types::{NodeId, Tick};

/// How long the other nodes have to follow the first one, in milliseconds.
const HOLD_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct HeldTypes(BTreeMap<u32, Eligibility>);

#[derive(Clone, Copy)]
enum Eligibility {
    /// This many nodes are eligible, which is all of them or none.
    Uniform(usize),
    /// Only some nodes are eligible. Moves wait until this time.
    Partial(Tick),
}

impl HeldTypes {
    /// Takes the eligible nodes of every type, and returns the types whose shards must not move yet.
    pub(super) fn update<'a>(
        &mut self,
        types: impl Iterator<Item = (u32, &'a BTreeSet<NodeId>)>,
        up: &BTreeSet<NodeId>,
        now: Tick,
    ) -> BTreeSet<u32> {
        let before = std::mem::take(&mut self.0);
        let mut held_types = BTreeSet::new();
        for (type_id, eligible) in types {
            if eligible.is_empty() || up.is_subset(eligible) {
                self.0.insert(type_id, Eligibility::Uniform(eligible.len()));
                continue;
            }
            let until = match before.get(&type_id) {
                Some(Eligibility::Partial(until)) => *until,
                Some(Eligibility::Uniform(nodes)) if *nodes != eligible.len() => {
                    now.plus_millis(HOLD_MS)
                }
                // The type is new, or a node has joined.
                Some(Eligibility::Uniform(_)) | None => now,
            };
            self.0.insert(type_id, Eligibility::Partial(until));
            held_types.extend((now < until).then_some(type_id));
        }
        held_types
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_wait_until_all_nodes_agree_or_the_delay_ends() {
        let nodes = |count: u64| (1..=count).map(NodeId).collect::<BTreeSet<_>>();
        let mut types = HeldTypes::default();
        for (at_ms, eligible, is_held) in [
            (0, 0, false),
            (10, 1, true),
            (20, 2, true),
            (30, 3, false),
            (40, 2, true),
            (40 + HOLD_MS, 1, false),
        ] {
            let now = Tick::default().plus_millis(at_ms);
            let held = types.update([(7, &nodes(eligible))].into_iter(), &nodes(3), now);
            assert_eq!(held.contains(&7), is_held, "at {at_ms} ms");
        }
    }
}
