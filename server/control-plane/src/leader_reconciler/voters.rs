//! Chooses the next change of the Raft membership, by comparing it with the committed cluster members. Performs no I/O.
//!
//! Changes happen one at a time, in this order of priority:
//!
//! 1. Remove nodes that left the cluster.
//! 2. Update changed addresses, and add new nodes as learners.
//! 3. Replace absent voters with learners that have caught up.
//! 4. Promote more learners, keeping the number of voters odd.
//!
//! A voter is absent if it has been down for a long time. If no learner can replace it, it stays a voter: it may
//! return, and removing it would not make the quorum smaller.
//!
//! A voter that loses its data directory also loses its record of votes and acknowledgements. It must therefore return
//! as a new node, which gets a new id and starts as a learner. One membership change then replaces the old id with the
//! new id among the voters.

use std::collections::{BTreeMap, BTreeSet};

/// The current Raft membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    /// The addresses of all voters and learners, by node id.
    pub(crate) addresses: BTreeMap<u64, String>,
    /// The ids of the voters.
    pub(crate) voters: BTreeSet<u64>,
}

/// The desired state of one node, from the cluster metadata and the leader's observations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DesiredNode {
    /// The node's peer address. Empty for a node that has only ever run as a single node.
    pub(crate) address: String,
    /// True if the node can become a voter: it is up, is not draining, and has nearly the whole log.
    pub(crate) ready: bool,
    /// True if the node has been down for so long that another node should replace it as a voter.
    pub(crate) absent: bool,
}

/// A change of the Raft membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Demotes voters that are no longer cluster members. If the leader is one of them, it transfers leadership first.
    Demote(BTreeSet<u64>),
    /// Removes learners that are no longer cluster members.
    Remove(BTreeSet<u64>),
    /// Updates a node's address.
    Move(u64, String),
    /// Adds a node as a learner.
    Learn(u64, String),
    /// Promotes learners to voters.
    Promote(BTreeSet<u64>),
    /// Replaces the set of voters with a set of the same size. Voters that are not in the new set become learners.
    Elect(BTreeSet<u64>),
}

/// Returns the next membership change, or `None` if none is needed.
pub(crate) fn next(
    group: &Group,
    wanted: &BTreeMap<u64, DesiredNode>,
    voters_max: usize,
) -> Option<Change> {
    let departed: BTreeSet<u64> =
        group.addresses.keys().filter(|node| !wanted.contains_key(node)).copied().collect();
    // If every node of the Raft group seems to have left, the list of cluster members has not been committed yet.
    // Remove no node in that case.
    if !departed.is_empty() && departed.len() < group.addresses.len() {
        let voters: BTreeSet<u64> = departed.intersection(&group.voters).copied().collect();
        if voters.is_empty() {
            return Some(Change::Remove(departed));
        }
        if voters.len() < group.voters.len() {
            return Some(Change::Demote(voters));
        }
    }
    for (node, wanted) in wanted {
        match group.addresses.get(node) {
            Some(address) if *address != wanted.address => {
                return Some(Change::Move(*node, wanted.address.clone()));
            }
            None if !wanted.address.is_empty() => {
                return Some(Change::Learn(*node, wanted.address.clone()));
            }
            _ => {}
        }
    }
    let ready: Vec<u64> = wanted
        .iter()
        .filter(|(node, wanted)| wanted.ready && !group.voters.contains(node))
        .filter(|(node, _)| group.addresses.contains_key(node))
        .map(|(node, _)| *node)
        .collect();
    // Every voter has left. A learner must vote before the leader can transfer the leadership to it.
    if group.voters.iter().all(|voter| !wanted.contains_key(voter)) {
        return ready.first().map(|successor| Change::Promote([*successor].into()));
    }
    let substitutes = substitution(group, wanted, &ready).map(Change::Elect);
    substitutes.or_else(|| promotion(group, ready, voters_max).map(Change::Promote))
}

/// Returns the voters after each absent voter is replaced with a ready learner, or `None` if no voter is replaced.
fn substitution(
    group: &Group,
    wanted: &BTreeMap<u64, DesiredNode>,
    ready: &[u64],
) -> Option<BTreeSet<u64>> {
    let is_absent = |node: &&u64| wanted.get(node).is_some_and(|wanted| wanted.absent);
    let mut voters = group.voters.clone();
    for (absent, substitute) in group.voters.iter().filter(is_absent).zip(ready) {
        voters.remove(absent);
        voters.insert(*substitute);
    }
    (voters != group.voters).then_some(voters)
}

/// Returns the learners to promote: as many ready ones as possible, while the number of voters stays odd and within
/// `voters_max`.
fn promotion(group: &Group, ready: Vec<u64>, voters_max: usize) -> Option<BTreeSet<u64>> {
    let limit = (group.voters.len() + ready.len()).min(voters_max);
    let count = if limit.is_multiple_of(2) { limit.saturating_sub(1) } else { limit };
    let vacancies = count.checked_sub(group.voters.len()).filter(|more| *more > 0)?;
    Some(ready.into_iter().take(vacancies).collect())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::btree_map, prelude::*};

    use super::*;

    fn group(voters: &[u64], learners: &[u64]) -> Group {
        let all = voters.iter().chain(learners);
        let addresses = all.map(|node| (*node, format!("n{node}:1"))).collect();
        Group { addresses, voters: voters.iter().copied().collect() }
    }

    fn wanted(ready: &[u64], others: &[u64]) -> BTreeMap<u64, DesiredNode> {
        let one = |node: &u64, ready| {
            (*node, DesiredNode { address: format!("n{node}:1"), ready, absent: false })
        };
        let ready = ready.iter().map(|node| one(node, true));
        ready.chain(others.iter().map(|node| one(node, false))).collect()
    }

    #[test]
    fn learners_vote_in_numbers_that_keep_the_count_odd_up_to_five() {
        let promote = |ready: &[u64]| {
            let learners: Vec<u64> = ready.iter().copied().filter(|node| *node > 1).collect();
            next(&group(&[1], &learners), &wanted(ready, &[]), 5)
        };
        assert_eq!(promote(&[1]), None);
        assert_eq!(promote(&[1, 2]), None, "two voters tolerate no more failures than one");
        assert_eq!(promote(&[1, 2, 3]), Some(Change::Promote([2, 3].into())));
        assert_eq!(promote(&[1, 2, 3, 4]), Some(Change::Promote([2, 3].into())));
        assert_eq!(promote(&[1, 2, 3, 4, 5, 6, 7]), Some(Change::Promote([2, 3, 4, 5].into())));
    }

    #[test]
    fn a_voter_that_was_removed_is_replaced_and_one_that_is_down_is_not() {
        let four = wanted(&[1, 3, 4], &[2]);
        assert_eq!(next(&group(&[1, 2, 3], &[4]), &four, 5), None, "2 may come back");
        let without = wanted(&[1, 3, 4], &[]);
        let leave = next(&group(&[1, 2, 3], &[4]), &without, 5);
        assert_eq!(leave, Some(Change::Demote([2].into())));
        let leave = next(&group(&[1, 3], &[2, 4]), &without, 5);
        assert_eq!(leave, Some(Change::Remove([2].into())));
        let replace = next(&group(&[1, 3], &[4]), &without, 5);
        assert_eq!(replace, Some(Change::Promote([4].into())));
    }

    #[test]
    fn a_ready_learner_replaces_an_absent_voter() {
        let mut all = wanted(&[1, 2, 4], &[3]);
        assert_eq!(next(&group(&[1, 2, 3], &[4]), &all, 5), None, "3 may only be restarting");
        all.get_mut(&3).expect("there").absent = true;
        let elect = next(&group(&[1, 2, 3], &[4]), &all, 5);
        assert_eq!(elect, Some(Change::Elect([1, 2, 4].into())));
        assert_eq!(next(&group(&[1, 2, 4], &[3]), &all, 5), None, "3 remains a learner");
        assert_eq!(next(&group(&[1, 2, 3], &[]), &all, 5), Some(learn(4)));
        all.get_mut(&4).expect("there").ready = false;
        assert_eq!(next(&group(&[1, 2, 3], &[4]), &all, 5), None, "4 has not caught up");
    }

    #[test]
    fn a_learner_succeeds_the_only_voter() {
        let rest = wanted(&[2], &[]);
        assert_eq!(next(&group(&[1], &[2]), &rest, 1), Some(Change::Promote([2].into())));
        assert_eq!(next(&group(&[1, 2], &[]), &rest, 1), Some(Change::Demote([1].into())));
    }

    fn learn(node: u64) -> Change {
        Change::Learn(node, format!("n{node}:1"))
    }

    #[test]
    fn an_address_is_updated_before_any_learner_is_promoted() {
        let mut all = wanted(&[1, 2, 3], &[]);
        all.get_mut(&2).expect("there").address = "elsewhere:1".into();
        let change = next(&group(&[1], &[2, 3]), &all, 5);
        assert_eq!(change, Some(Change::Move(2, "elsewhere:1".into())));
    }

    /// Applies a change to the group.
    fn apply(group: &mut Group, change: Change) {
        match change {
            Change::Demote(gone) => group.voters.retain(|node| !gone.contains(node)),
            Change::Remove(gone) => group.addresses.retain(|node, _| !gone.contains(node)),
            Change::Move(node, address) | Change::Learn(node, address) => {
                group.addresses.insert(node, address);
            }
            Change::Promote(nodes) => group.voters.extend(nodes),
            Change::Elect(voters) => group.voters = voters,
        }
    }

    proptest! {
        #[test]
        fn changes_converge_with_all_members_and_no_more_voters_than_allowed(
            members in btree_map(1_u64..9, (1_u8..3, 0_u8..3), 1..8),
            before in btree_map(1_u64..9, any::<bool>(), 1..8), max in 1_usize..6,
        ) {
            let wanted: BTreeMap<u64, DesiredNode> = members
                .into_iter()
                .map(|(node, (at, how))| {
                    let ready = how == 0;
                    let absent = how == 1;
                    (node, DesiredNode { address: format!("n{at}:1"), ready, absent })
                })
                .collect();
            prop_assume!(before.iter().any(|(node, votes)| *votes && wanted.contains_key(node)));
            let voters: Vec<u64> = before.iter().filter(|(_, v)| **v).map(|(n, _)| *n).collect();
            let learners: Vec<u64> = before.iter().filter(|(_, v)| !**v).map(|(n, _)| *n).collect();
            let mut group = group(&voters, &learners);
            let at_first = group.voters.len();
            for _ in 0..30 {
                let Some(change) = next(&group, &wanted, max) else { break };
                apply(&mut group, change);
            }
            prop_assert_eq!(next(&group, &wanted, max), None, "it settles");
            prop_assert!(group.addresses.keys().eq(wanted.keys()));
            prop_assert!(group.voters.len() <= max.max(at_first));
        }
    }
}
