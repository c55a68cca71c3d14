//! Chooses the pool instance that runs a call.
//!
//! Each instance is a hidden volatile actor with its own shard. Its actor key is the instance number. A pool therefore
//! runs as many concurrent turns in the cluster as it has instances.
//!
//! The node that receives a call chooses the instance. It prefers idle instances, then local ones, then those with low
//! numbers. Under low load, the instances with high numbers therefore stay idle and are deactivated, down to the pool's
//! minimum. A node counts only the calls that it sent and the calls to its own instances, so choosing needs no
//! communication.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use callboard_types::{ActorId, NodeId, ShardOwner};

/// This node's call counts for the instances of one pool. Shared by all versions of the type.
#[derive(Debug)]
pub struct Pool {
    /// Calls per instance.
    calls: Box<[AtomicU32]>,
    /// The round-robin position for asynchronous calls. The call counts alone cannot balance these calls, because their
    /// permits may be released before they have run.
    round_robin: AtomicU32,
}

/// A permit that counts a call against a pool instance until it is dropped.
#[derive(Debug)]
pub struct PoolPermit {
    pool: Arc<Pool>,
    number: u32,
    /// True if the call cannot move to another instance, because it has moved once or is a step of a pipe or forward.
    pub(crate) pinned: bool,
}

/// The criteria for choosing an instance.
#[derive(Clone, Copy, Debug)]
pub struct PoolRequest<'a> {
    /// The node that chooses.
    pub node: NodeId,
    /// True if the caller waits only for acceptance.
    pub asynchronous: bool,
    /// The actors that are waiting for the call, and therefore cannot run it.
    pub chain: &'a [ActorId],
}

impl Pool {
    pub(crate) fn new(instances: usize) -> Arc<Self> {
        let calls = (0..instances).map(|_| AtomicU32::new(0)).collect();
        Arc::new(Self { calls, round_robin: AtomicU32::new(0) })
    }

    /// Acquires a permit for an instance.
    pub(crate) fn acquire(self: &Arc<Self>, number: u32) -> PoolPermit {
        if let Some(calls) = self.calls.get(number as usize) {
            calls.fetch_add(1, Ordering::Relaxed);
        }
        PoolPermit { pool: Arc::clone(self), number, pinned: false }
    }

    /// Chooses an instance, skipping those for which `barred` returns true. The criteria, most important first, are:
    ///
    /// - The instance's shard has an owner and is not moving.
    /// - The instance has the fewest calls.
    /// - The instance is on this node.
    /// - The instance has the lowest number.
    pub(crate) fn choose(
        &self,
        owners: &[ShardOwner],
        request: PoolRequest<'_>,
        barred: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let count = u32::try_from(owners.len().min(self.calls.len())).ok()?;
        let start = match request.asynchronous {
            true => self.round_robin.fetch_add(1, Ordering::Relaxed) % count.max(1),
            false => 0,
        };
        let mut best = None;
        for number in (start..count).chain(0..start) {
            if barred(number) {
                continue;
            }
            let owner = owners[number as usize];
            let unserved = owner.node == NodeId::ZERO || owner.is_moving();
            let calls = self.calls[number as usize].load(Ordering::Relaxed);
            // Do not prefer local instances for asynchronous calls. Not every node counts these calls while they are
            // queued, so they are spread round-robin instead.
            let is_remote = !request.asynchronous && owner.node != request.node;
            let rank = (unserved, calls, is_remote);
            if best.is_none_or(|(least, _)| rank < least) {
                best = Some((rank, number));
                if rank == (false, 0, false) {
                    break;
                }
            }
        }
        best.map(|(_, number)| number)
    }
}

impl Drop for PoolPermit {
    fn drop(&mut self) {
        if let Some(calls) = self.pool.calls.get(self.number as usize) {
            calls.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl PoolPermit {
    /// Returns the instance's number, which is also its shard.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Returns the instance's key.
    #[must_use]
    pub fn key(&self) -> String {
        self.number.to_string()
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::Epoch;

    use super::*;

    const HERE: NodeId = NodeId(1);

    fn owners(nodes: &[u64]) -> Vec<ShardOwner> {
        nodes.iter().map(|node| ShardOwner::new(NodeId(*node), Epoch(1))).collect()
    }

    fn request(asynchronous: bool) -> PoolRequest<'static> {
        PoolRequest { node: HERE, asynchronous, chain: &[] }
    }

    /// Acquires and holds `count` permits, one at a time.
    fn fill(pool: &Arc<Pool>, owners: &[ShardOwner], count: usize) -> (Vec<u32>, Vec<PoolPermit>) {
        let mut permits = Vec::new();
        for _ in 0..count {
            let number = pool.choose(owners, request(false), |_| false).expect("there is one");
            permits.push(pool.acquire(number));
        }
        (permits.iter().map(PoolPermit::number).collect(), permits)
    }

    #[test]
    fn idle_instances_come_first_those_of_this_node_before_others_and_low_before_high() {
        let owners = owners(&[2, 1, 2, 1]);
        let pool = Pool::new(4);
        let (numbers, mut permits) = fill(&pool, &owners, 5);
        assert_eq!(numbers, [1, 3, 0, 2, 1]);
        permits.remove(2);
        assert_eq!(fill(&pool, &owners, 1).0, [0], "a permit is released when its call completes");
    }

    #[test]
    fn instance_without_an_owner_is_chosen_last() {
        let mut owners = owners(&[0, 1, 1]);
        owners[1].moving_to = NodeId(2);
        let pool = Pool::new(3);
        assert_eq!(fill(&pool, &owners, 3).0, [2, 2, 2]);
        assert_eq!(fill(&pool, &owners[..2], 2).0, [1, 0]);
    }

    #[test]
    fn asynchronous_calls_are_spread_round_robin() {
        let owners = owners(&[1, 2, 2]);
        let pool = Pool::new(3);
        let next = || pool.choose(&owners, request(true), |_| false);
        assert_eq!([next(), next(), next(), next()], [Some(0), Some(1), Some(2), Some(0)]);
        let _busy = pool.acquire(1);
        assert_eq!(pool.choose(&owners, request(true), |_| false), Some(2));
    }
}
