//! The record of a simulation that the invariants check. It uses true time, which the simulated nodes cannot observe.

use callboard_types::{Epoch, NodeId};

use crate::callers::VOLATILE;

/// (type id, shard)
pub(crate) type Shard = (u32, u32);
/// (type id, key)
pub(crate) type Actor = (u32, u32);

/// The result of an operation, as its caller saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperationResult {
    /// An `add` call was acknowledged. The value is its position in the actor's list of adds, counted from 1.
    Added(usize),
    /// A read returned these adds, in order.
    Read(Vec<u32>),
    /// The caller received a permanent failure: the operation was not applied and never will be.
    Failed,
    /// The caller timed out without a result.
    Unknown,
}

/// One operation of a caller, including all of its attempts.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    /// The target actor.
    pub(crate) actor: Actor,
    /// True for a read.
    pub(crate) reads: bool,
    /// True for a liveness probe, which is sent after the last fault has ended.
    pub(crate) probe: bool,
    /// When it was first sent.
    pub(crate) invoked: u64,
    /// The completion time and result.
    pub(crate) ended: Option<(u64, OperationResult)>,
}

/// A commit that the store accepted.
#[derive(Clone, Debug)]
pub(crate) struct Commit {
    /// When it became visible.
    pub(crate) at: u64,
    /// The epoch of the commit.
    pub(crate) epoch: Epoch,
    /// The shard.
    pub(crate) shard: Shard,
    /// The actor.
    pub(crate) actor: Actor,
    /// The adds in the row after this commit, in order.
    pub(crate) adds: Vec<u32>,
}

/// A reply that is not backed by a commit, so that only the lease protects it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UncommittedReply {
    /// When it was sent.
    pub(crate) at: u64,
    /// The node that sent the reply.
    pub(crate) node: NodeId,
    /// The shard that the node was serving.
    pub(crate) shard: Shard,
    /// The epoch under which the node owned the shard.
    pub(crate) epoch: Epoch,
}

/// All data that the invariants check.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// The operations, indexed by number. An add appends its operation number to the actor's state.
    pub(crate) operations: Vec<Operation>,
    /// The commits, in the order in which they became visible.
    pub(crate) commits: Vec<Commit>,
    /// The replies without a commit, in true-time order.
    pub(crate) uncovered: Vec<UncommittedReply>,
    /// Each change of an owner or epoch, in the order of the log: (shard, owner, epoch).
    pub(crate) owners: Vec<(Shard, NodeId, Epoch)>,
    /// The number of redirects of each completed attempt.
    pub(crate) redirects: Vec<u32>,
    /// The first replica that was found to differ, as (log index, node).
    pub(crate) diverged: Option<(usize, usize)>,
}

impl History {
    /// Returns an actor's stored adds, in order.
    #[must_use]
    pub(crate) fn stored(&self, actor: Actor) -> &[u32] {
        let last = self.commits.iter().rev().find(|commit| commit.actor == actor);
        last.map_or(&[], |commit| &commit.adds)
    }

    /// Returns the durable actors that received at least one operation.
    #[must_use]
    pub(crate) fn durable_actors(&self) -> std::collections::BTreeSet<Actor> {
        let actors = self.operations.iter().map(|operation| operation.actor);
        actors.filter(|(type_id, _)| *type_id != VOLATILE).collect()
    }
}
