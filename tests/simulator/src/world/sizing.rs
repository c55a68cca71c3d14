//! Measures the control plane of a cluster without calls: its steady traffic, a join, and two failures.

use callboard_control_plane::machine::{Machine, placement::planner::plan};
use callboard_types::{NodeId, NodeState};

use super::{EventKind, World, setup::HOSTS};
use crate::{
    ClusterSize, invariants,
    message::Message,
    net::Endpoint,
    node::{Node, node_id},
};

/// The duration of each steady period, in microseconds. It is a multiple of the heartbeat and renewal intervals.
const STEADY: u64 = 2_400_000;
/// The resolution of the measured times, in microseconds.
const STEP: u64 = 10_000;
/// The time limit for a join or a recovery, in microseconds.
const CHANGE_TIMEOUT: u64 = 120_000_000;

/// The load on the control plane of a cluster. Times include network delays and timers, but no CPU or disk time.
#[derive(Debug)]
pub struct Sizing {
    /// The number of shards of all types.
    pub shards: usize,
    /// The lease renewals that the leader receives per second.
    pub renewals_per_second: f64,
    /// The Raft messages that the leader sends and receives per second.
    pub raft_messages_per_second: f64,
    /// From the start of the last node until the shards are balanced.
    pub join: Reassignment,
    /// From the crash of a follower until the other nodes may serve all shards.
    pub follower_failure: Reassignment,
    /// From the crash of the leader until the other nodes may serve all shards.
    pub leader_failure: Reassignment,
    /// The approximate size of a snapshot, without descriptors, schedules or access rules.
    pub snapshot_bytes: usize,
}

/// The cluster's response to a change of its nodes.
#[derive(Debug)]
pub struct Reassignment {
    /// The number of times that a shard changed owner.
    pub shards: usize,
    /// The duration, in microseconds.
    pub micros: u64,
}

impl Sizing {
    /// Simulates a cluster of the given size.
    ///
    /// # Errors
    /// Describes a step that did not finish, or an invariant that was violated.
    pub fn measure(seed: u64, size: ClusterSize, trace: bool) -> Result<Self, String> {
        let mut world = World::without_load(seed, size, trace);
        let last = size.nodes - 1;
        world.nodes[last].crash();
        world.advance(STEADY, |_| {});
        let join = world.join(last)?;
        let (renewals_per_second, raft_messages_per_second) = world.leader_traffic();
        let shards = owners(world.metadata()).count();
        let snapshot_bytes = snapshot_bytes(world.metadata());
        let follower = usize::from(world.leader() == 0);
        let follower_failure = world.fail(follower)?;
        world.join(follower)?;
        let leader_failure = world.fail(world.leader())?;
        // Liveness is checked with calls, and this run has none.
        let violations = invariants::check_all(&world.history);
        if let Some((name, violation)) = violations.iter().find(|it| it.0 != "liveness") {
            return Err(format!("{name}: {violation}"));
        }
        Ok(Self {
            shards,
            renewals_per_second,
            raft_messages_per_second,
            join,
            follower_failure,
            leader_failure,
            snapshot_bytes,
        })
    }
}

impl World {
    fn metadata(&self) -> &Machine {
        self.committed.last().expect("the log begins with committed entries")
    }

    /// Runs the events of the next `micros` microseconds.
    fn advance(&mut self, micros: u64, mut observe: impl FnMut(&EventKind)) {
        let end = self.now + micros;
        while self.queue.peek().is_some_and(|event| event.at <= end)
            && let Some(event) = self.queue.pop()
        {
            self.now = event.at;
            observe(&event.what);
            self.handle_event(event.what);
        }
        self.now = end;
    }

    /// Returns the renewals and the Raft messages per second.
    fn leader_traffic(&mut self) -> (f64, f64) {
        let leader = Endpoint::Node(self.leader());
        let mut renewals = 0.0;
        let mut raft = 0.0;
        self.advance(STEADY, |event| {
            let EventKind::Arrives { from, to, message } = event else { return };
            match message {
                Message::Renew { .. } if *to == leader => renewals += 1.0,
                Message::Raft(_) if *to == leader || *from == leader => raft += 1.0,
                _ => {}
            }
        });
        let seconds = STEADY as f64 / 1e6;
        (renewals / seconds, raft / seconds)
    }

    fn join(&mut self, node: usize) -> Result<Reassignment, String> {
        self.nodes[node].start(HOSTS);
        self.until("the join", |machine| {
            machine.member(node_id(node)).is_some_and(|it| it.state() == NodeState::Up)
                && machine.eligibility().all(|(_, nodes)| nodes.contains(&node_id(node)))
                && machine.types().all(|view| view.shards.iter().all(|it| !it.is_moving()))
                && plan(machine, 1).is_empty()
        })
    }

    fn fail(&mut self, node: usize) -> Result<Reassignment, String> {
        self.nodes[node].crash();
        self.until("the recovery", |machine| {
            machine.member(node_id(node)).is_some_and(|it| it.state() == NodeState::Down)
                && owners(machine).all(|owner| owner != node_id(node) && owner != NodeId::ZERO)
        })
    }

    /// Runs until the metadata satisfies `done`, and every running node has applied that metadata and holds a lease.
    fn until(
        &mut self,
        step: &str,
        done: impl Fn(&Machine) -> bool,
    ) -> Result<Reassignment, String> {
        let begun = self.now;
        let changes = self.history.owners.len();
        let mut done_at = None;
        while self.now < begun + CHANGE_TIMEOUT {
            self.advance(STEP, |_| {});
            done_at =
                done_at.or_else(|| done(self.metadata()).then(|| self.committed.len() as u64 - 1));
            let serves = |node: &Node| {
                done_at.is_some_and(|index| node.control.applied() >= index)
                    && node.control.holds_lease(node.facts.clock.tick(self.now))
            };
            if self.nodes.iter().filter(|node| node.alive).all(serves) {
                let shards = self.history.owners.len() - changes;
                return Ok(Reassignment { shards, micros: self.now - begun });
            }
        }
        Err(format!("{step} did not finish within {} s", CHANGE_TIMEOUT / 1_000_000))
    }
}

fn owners(machine: &Machine) -> impl Iterator<Item = NodeId> {
    machine.types().flat_map(|view| view.shards.iter().map(|owner| owner.node))
}

/// Encodes the parts of a snapshot that grow with the cluster, in the snapshot's encoding.
fn snapshot_bytes(machine: &Machine) -> usize {
    /// A typical member: a UUID, two IPv4 addresses with ports, a random incarnation id and a few small numbers.
    const MEMBER_BYTES: usize = 90;
    let types: Vec<_> = machine.types().map(|it| (it.id, &it.definition, &*it.shards)).collect();
    let hosted: Vec<_> = machine.eligibility().collect();
    let bytes = postcard::serialized_size(&(types, hosted)).expect("plain data always encodes");
    bytes + machine.members().count() * MEMBER_BYTES
}
