//! The command that records that an owner has released shards.

use callboard_types::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// One shard that its owner has released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Release {
    /// The type's id.
    pub type_id: u32,
    /// The shard.
    pub shard: u32,
    /// The epoch at which the node owned the shard.
    pub epoch: Epoch,
}

/// A node's promise that it will not commit or reply to any more calls on these shards at these epochs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Released {
    /// The owner.
    pub node: NodeId,
    /// The released shards. A shard that the node does not own at the given epoch is skipped.
    pub shards: Vec<Release>,
}

impl Released {
    /// Assigns each shard to the target of its move. If the target no longer accepts shards, the shard goes to the node
    /// with the fewest shards, which may be the releasing node. The epoch is always incremented, so a repeated release
    /// has no effect.
    pub(super) fn run(self, machine: &mut Machine) -> bool {
        let node = self.node;
        let shards = self.shards.into_iter().map(|one| (one.type_id, one.shard, one.epoch));
        machine.edit_shards(shards, |editor, number, epoch| {
            let shard = editor.shards[number];
            shard.node == node && shard.epoch == epoch && editor.release(number)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command,
        fixtures::{cluster, counter, down, epochs, hosted_changed, moves, offer, owners, release},
    };

    #[test]
    fn a_release_changes_owner_and_epoch_and_is_idempotent() {
        let mut machine = cluster(2);
        machine.apply(offer(1, vec![counter(2)]));
        machine.apply(moves(&machine, &[(1, 2)]));
        let released = release(&machine, 1, &[1]);
        assert!(machine.apply(released.clone()).changed);
        assert_eq!((owners(&machine), epochs(&machine)), (vec![1, 2], vec![1, 2]));
        assert!(!machine.apply(released).changed);
        assert!(!machine.apply(release(&machine, 1, &[1])).changed, "node 1 is not the owner");
    }

    #[test]
    fn a_shard_released_for_a_down_node_is_reassigned_at_a_new_epoch() {
        let mut machine = cluster(3);
        machine.apply(offer(1, vec![counter(1)]));
        machine.apply(moves(&machine, &[(0, 2)]));
        let released = release(&machine, 1, &[0]);
        machine.apply(down(&[(2, 2)]));
        assert!(machine.apply(released).changed);
        assert_eq!((owners(&machine), epochs(&machine)), (vec![1], vec![2]), "the only host");

        machine.apply(hosted_changed(3, true));
        machine.apply(hosted_changed(1, false));
        assert!(machine.apply(release(&machine, 1, &[0])).changed);
        assert_eq!((owners(&machine), epochs(&machine)), (vec![3], vec![3]));
    }

    #[test]
    fn unknown_shards_are_skipped() {
        let mut machine = cluster(1);
        machine.apply(offer(1, vec![counter(1)]));
        let nowhere = [(99, 0), (0, 99)];
        let shards = nowhere.map(|(type_id, shard)| Release { type_id, shard, epoch: Epoch(1) });
        let command = Released { node: NodeId(1), shards: shards.to_vec() };
        assert!(!machine.apply(Command::Released(command)).changed);
    }
}
