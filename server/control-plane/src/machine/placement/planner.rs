//! Plans shard moves between live nodes, as a pure function of the cluster metadata.
//!
//! The leader runs the planner repeatedly and proposes each result, so one plan only has to make progress. The goals
//! below are in priority order. Every move improves one goal without worsening an earlier one, so planning terminates
//! and no shard moves back and forth.
//!
//! 1. Shards leave nodes that are draining, or that have no host of the type while other nodes do.
//! 2. The shards of each type are balanced, to within one, across the nodes that have a host of the type.
//! 3. The shards of all types together are balanced across the nodes, so that single-shard types do not pile up on one
//!    node.

use std::collections::BTreeSet;

use callboard_types::{NodeId, NodeState, TypeView};

use crate::machine::{Machine, TypeRecord, command::Move};

/// Returns the next moves. At most `budget` shards move at a time, including the shards that are already moving.
#[must_use]
pub fn plan(machine: &Machine, budget: usize) -> Vec<Move> {
    let mut planner = Planner::new(machine, budget);
    planner.evacuate();
    planner.balance_types();
    planner.balance_nodes();
    planner.moves
}

struct Planner<'a> {
    /// All members, sorted by id. The rest of the planner refers to a node by its index in this list.
    nodes: Vec<NodeLoad>,
    /// The types that have shards, sorted by type id.
    types: Vec<Distribution<'a>>,
    /// The number of moves that may still be started.
    remaining_moves: usize,
    moves: Vec<Move>,
}

struct NodeLoad {
    id: NodeId,
    state: NodeState,
    draining: bool,
    /// The number of shards that the node owns or is about to receive.
    total: usize,
}

/// The distribution of one type's shards across the nodes, including pending moves. A cluster may have a million
/// shards, so only counts are stored.
struct Distribution<'a> {
    view: &'a TypeView,
    /// The nodes that should own this type's shards: they accept shards and have a host of the type.
    eligible: Vec<usize>,
    /// The number of shards that each node owns or is about to receive.
    load: Vec<usize>,
    /// The number of settled shards on each node. A shard is settled if it is neither moving nor part of this plan.
    settled: Vec<usize>,
    /// The shards that this plan moves.
    planned: BTreeSet<u32>,
}

// === impl Planner ===

impl<'a> Planner<'a> {
    fn new(machine: &'a Machine, budget: usize) -> Self {
        let members = machine.members().map(|(id, member)| {
            let state = member.state();
            let draining = member.is_draining();
            NodeLoad { id, state, draining, total: 0 }
        });
        let mut nodes: Vec<NodeLoad> = members.collect();
        let records = machine.systems.values().flat_map(|types| types.values());
        let records = records.filter(|record| !record.view.shards.is_empty());
        let mut types: Vec<Distribution<'_>> = Vec::new();
        let mut moving: usize = 0;
        for record in records {
            let spread = Distribution::of(record, &nodes, &mut moving);
            for (node, load) in nodes.iter_mut().zip(&spread.load) {
                node.total += load;
            }
            types.push(spread);
        }
        types.sort_by_key(|spread| spread.view.id);
        Self { nodes, types, remaining_moves: budget.saturating_sub(moving), moves: Vec::new() }
    }

    /// Plans one move of a settled shard.
    fn add_move(&mut self, at: usize, shard: u32, from: usize, to: usize) {
        let spread = &mut self.types[at];
        spread.planned.insert(shard);
        spread.settled[from] -= 1;
        spread.load[from] -= 1;
        spread.load[to] += 1;
        self.nodes[from].total -= 1;
        self.nodes[to].total += 1;
        let type_id = spread.view.id;
        let epoch = spread.view.shards[shard as usize].epoch;
        self.moves.push(Move { type_id, shard, epoch, to: self.nodes[to].id });
        self.remaining_moves -= 1;
    }

    /// Moves shards off nodes that are draining or have no host of the type.
    fn evacuate(&mut self) {
        let takers: Vec<usize> = self.available_nodes().collect();
        for at in 0..self.types.len() {
            for from in 0..self.nodes.len() {
                while self.remaining_moves > 0
                    && self.types[at].settled[from] > 0
                    && self.must_leave(&self.types[at], from)
                {
                    let spread = &self.types[at];
                    let targets =
                        if spread.eligible.is_empty() { &takers } else { &spread.eligible };
                    let Some(to) = self.least_loaded(spread, targets) else {
                        break;
                    };
                    let shard = spread.first_settled_shard(self.nodes[from].id);
                    self.add_move(at, shard, from, to);
                }
            }
        }
    }

    /// Returns the nodes that can be assigned shards.
    fn available_nodes(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].state == NodeState::Up)
    }

    fn must_leave(&self, spread: &Distribution<'_>, owner: usize) -> bool {
        if spread.eligible.is_empty() {
            return self.nodes[owner].draining;
        }
        !spread.eligible.contains(&owner)
    }

    /// Balances the shards of each type separately.
    fn balance_types(&mut self) {
        for at in 0..self.types.len() {
            while self.remaining_moves > 0 {
                let spread = &self.types[at];
                let Some((from, to)) = self.extremes(spread) else {
                    break;
                };
                if spread.load[from] <= spread.load[to] + 1 {
                    break;
                }
                let shard = spread.first_settled_shard(self.nodes[from].id);
                self.add_move(at, shard, from, to);
            }
        }
    }

    /// Balances the nodes' total shard counts. A shard moves only from a node that has more shards of that type than
    /// the target has, so each type stays balanced.
    fn balance_nodes(&mut self) {
        loop {
            let before = self.remaining_moves;
            for at in 0..self.types.len() {
                let spread = &self.types[at];
                let Some((from, to)) = self.extremes(spread) else {
                    continue;
                };
                let uneven = spread.load[from] > spread.load[to];
                if self.remaining_moves > 0
                    && uneven
                    && self.nodes[from].total > self.nodes[to].total + 1
                {
                    let shard = spread.first_settled_shard(self.nodes[from].id);
                    self.add_move(at, shard, from, to);
                }
            }
            if self.remaining_moves == before {
                return;
            }
        }
    }

    /// Returns the eligible nodes with the most and the fewest shards of a type. The nodes' total shard counts break
    /// ties.
    fn extremes(&self, spread: &Distribution<'_>) -> Option<(usize, usize)> {
        let homes = spread.eligible.iter().copied().filter(|node| spread.settled[*node] > 0);
        let from = homes.max_by_key(|node| (spread.load[*node], self.nodes[*node].total, *node))?;
        Some((from, self.least_loaded(spread, &spread.eligible)?))
    }

    fn least_loaded(&self, spread: &Distribution<'_>, nodes: &[usize]) -> Option<usize> {
        let nodes = nodes.iter().copied();
        nodes.min_by_key(|node| (spread.load[*node], self.nodes[*node].total, *node))
    }
}

// === impl Distribution ===

impl<'a> Distribution<'a> {
    fn of(record: &'a TypeRecord, nodes: &[NodeLoad], moving: &mut usize) -> Self {
        let mut load = vec![0; nodes.len()];
        let mut settled = vec![0; nodes.len()];
        let place_of = |id: NodeId| nodes.binary_search_by_key(&id, |place| place.id);
        for shard in &*record.view.shards {
            let place = if shard.is_moving() { shard.moving_to } else { shard.node };
            *moving += usize::from(shard.is_moving());
            if let Ok(node) = place_of(place) {
                load[node] += 1;
                let stays = !shard.is_moving() && nodes[node].state != NodeState::Down;
                settled[node] += usize::from(stays);
            }
        }
        let homes = (0..nodes.len()).filter(|node| {
            nodes[*node].state == NodeState::Up && record.eligible.contains(&nodes[*node].id)
        });
        let homes = homes.collect();
        let planned = BTreeSet::new();
        Self { view: &record.view, eligible: homes, load, settled, planned }
    }

    /// Returns the node's first shard that is neither moving nor already in this plan.
    fn first_settled_shard(&self, node: NodeId) -> u32 {
        let shards = (0_u32..).zip(&*self.view.shards);
        let mut settled = shards.filter(|(_, shard)| shard.node == node && !shard.is_moving());
        let free = settled.find(|(number, _)| !self.planned.contains(number));
        free.expect("the caller checked that the node has a settled shard").0
    }
}

#[cfg(test)]
mod tests;
