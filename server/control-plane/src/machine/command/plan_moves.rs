//! The command that asks shard owners to release shards to other nodes.

use callboard_types::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

use crate::machine::{
    Machine,
    member::{is_live, takes_shards},
    placement::reassign::ShardEditor,
};

/// One planned move of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Move {
    /// The type's id.
    pub type_id: u32,
    /// The shard.
    pub shard: u32,
    /// The shard's epoch when the move was planned. If the epoch has changed, the move is stale and is skipped.
    pub epoch: Epoch,
    /// The target node. Naming the current owner cancels a pending move.
    pub to: NodeId,
}

/// Starts planned moves. Each owner stops starting turns on the shard and then releases it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanMoves {
    /// The moves. A move to a node that does not accept shards is skipped.
    pub moves: Vec<Move>,
}

impl PlanMoves {
    pub(super) fn run(self, machine: &mut Machine) -> bool {
        let moves = self.moves.into_iter().map(|planned| (planned.type_id, planned.shard, planned));
        machine.edit_shards(moves, |editor, number, planned| begin_move(editor, number, &planned))
    }
}

fn begin_move(editor: &mut ShardEditor<'_>, number: usize, planned: &Move) -> bool {
    let shard = editor.shards[number];
    if shard.epoch != planned.epoch || !is_live(editor.members, shard.node) {
        return false;
    }
    let to = if planned.to == shard.node {
        NodeId::ZERO
    } else if takes_shards(editor.members, planned.to) {
        planned.to
    } else {
        return false;
    };
    editor.shards[number].moving_to = to;
    shard.moving_to != to
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command,
        fixtures::{cluster, counter, epochs, moves, offer, owners, view},
    };

    #[test]
    fn a_planned_shard_keeps_owner_and_epoch_until_it_is_released() {
        let mut machine = cluster(2);
        machine.apply(offer(1, vec![counter(2)]));
        let plan = moves(&machine, &[(1, 2), (0, 9), (7, 2)]);
        assert!(machine.apply(plan.clone()).changed);
        assert!(!machine.apply(plan).changed, "the move is already pending");
        assert_eq!((owners(&machine), epochs(&machine)), (vec![1, 1], vec![1, 1]));
        let targets: Vec<u64> =
            view(&machine, "Counter").shards.iter().map(|shard| shard.moving_to.0).collect();
        assert_eq!(targets, [0, 2], "node 9 does not exist");

        assert!(machine.apply(moves(&machine, &[(1, 1)])).changed, "the move is cancelled");
        assert!(!view(&machine, "Counter").shards[1].is_moving());
    }

    #[test]
    fn a_plan_for_another_epoch_is_out_of_date() {
        let mut machine = cluster(2);
        machine.apply(offer(1, vec![counter(1)]));
        let type_id = view(&machine, "Counter").id;
        let planned = Move { type_id, shard: 0, epoch: Epoch(9), to: NodeId(2) };
        assert!(!machine.apply(Command::PlanMoves(PlanMoves { moves: vec![planned] })).changed);
    }
}
