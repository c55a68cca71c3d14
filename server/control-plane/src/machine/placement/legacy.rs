//! The placement rule of the version 1 command `RegisterTypes`: a shard whose owner has no host moves to the node with
//! the fewest shards. The rule must not change, because replaying an old log must produce the same owners.

use std::collections::{BTreeMap, BTreeSet};

use callboard_types::{NodeId, ShardOwner};

/// Gives every shard an owner among the eligible nodes. A shard that already has an eligible owner stays, and only the
/// shards that move get a new epoch.
///
/// If no node is eligible, no shard moves, and calls wait for a host on the current owner. `seed` breaks ties, so that
/// single-shard types spread across the nodes.
#[must_use]
pub(crate) fn assign(
    current: &[ShardOwner],
    eligible: &BTreeSet<NodeId>,
    seed: u32,
) -> Vec<ShardOwner> {
    let mut placed = current.to_vec();
    if eligible.is_empty() {
        return placed;
    }
    let ranks = ranks(eligible, seed);
    let mut load: BTreeMap<NodeId, usize> = eligible.iter().map(|node| (*node, 0)).collect();
    for owner in current {
        if let Some(shards) = load.get_mut(&owner.node) {
            *shards += 1;
        }
    }
    let orphaned = current.iter().enumerate().filter(|(_, owner)| !eligible.contains(&owner.node));
    for (shard, _) in orphaned {
        let (_, _, node) = load
            .iter()
            .map(|(node, shards)| (*shards, ranks[node], *node))
            .min()
            .expect("at least one node is eligible");
        *load.get_mut(&node).expect("it is eligible") += 1;
        placed[shard] = ShardOwner::new(node, current[shard].epoch.next());
    }
    placed
}

/// Returns each node's rank for breaking ties: in id order, starting at the node that `seed` selects.
fn ranks(eligible: &BTreeSet<NodeId>, seed: u32) -> BTreeMap<NodeId, usize> {
    let count = eligible.len();
    let first = seed as usize % count;
    eligible.iter().enumerate().map(|(at, node)| (*node, (at + count - first) % count)).collect()
}

#[cfg(test)]
mod tests {
    use callboard_types::Epoch;
    use proptest::{
        collection::{btree_set, vec},
        prelude::*,
    };

    use super::*;

    fn node() -> impl Strategy<Value = NodeId> {
        (0_u64..9).prop_map(NodeId)
    }

    fn owners() -> impl Strategy<Value = Vec<ShardOwner>> {
        let owner =
            (node(), 0_u64..50).prop_map(|(node, epoch)| ShardOwner::new(node, Epoch(epoch)));
        vec(owner, 1..200)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1_000))]

        #[test]
        fn every_shard_ends_on_an_eligible_node_and_only_moved_shards_get_a_new_epoch(
            current in owners(), eligible in btree_set(node(), 1..6), seed: u32,
        ) {
            let placed = assign(&current, &eligible, seed);
            prop_assert_eq!(placed.len(), current.len());
            for (old, new) in current.iter().zip(&placed) {
                prop_assert!(eligible.contains(&new.node));
                let moved = old.node != new.node;
                let epoch = if moved { old.epoch.next() } else { old.epoch };
                prop_assert_eq!(new.epoch, epoch);
            }
            prop_assert_eq!(&placed, &assign(&current, &eligible, seed));
            prop_assert_eq!(&placed, &assign(&placed, &eligible, seed), "a second assignment changes nothing");
        }

        #[test]
        fn shards_with_an_eligible_owner_do_not_move(
            current in owners(), eligible in btree_set(node(), 1..6), seed: u32,
        ) {
            let placed = assign(&current, &eligible, seed);
            for (old, new) in current.iter().zip(&placed) {
                prop_assert!(!eligible.contains(&old.node) || old == new);
            }
        }
    }

    #[test]
    fn types_with_one_shard_spread_over_the_nodes() {
        let eligible = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]);
        let homes: Vec<u64> =
            (0..3).map(|id| assign(&[ShardOwner::default()], &eligible, id)[0].node.0).collect();
        assert_eq!(homes, [1, 2, 3]);
    }

    #[test]
    fn ownership_is_unchanged_without_eligible_nodes() {
        let current = [ShardOwner::new(NodeId(7), Epoch(3))];
        assert_eq!(assign(&current, &BTreeSet::new(), 0), current);
    }
}
