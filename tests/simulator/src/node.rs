//! A simulated node. It combines the state machines under test as the server does, with messages instead of I/O.
//!
//! * `control`: consensus, the control state machine, lease renewals and the leader's duties.
//! * `owner`: claims, activations, commits and releases of the node's shards.
//! * `gateway`: the forwarding queue, which holds requests until an owner replies.

mod actor;
mod control;
mod gateway;
mod owner;

use std::rc::Rc;

use callboard_control_plane::machine::Machine;
use callboard_types::{NodeId, SessionId, TypeDefinition};

use crate::{
    bugs::Bug,
    clock::Clock,
    coverage::Coverage,
    history::History,
    message::{Attempt, CallResult, Message, Outgoing},
    net::Endpoint,
    raft::Raft,
    rng::Rng,
};
use control::Control;
use gateway::Gateway;
use owner::Owner;

pub(crate) use control::first_incarnation;
pub(crate) use control::{joins, started};

/// The interval of a node's periodic work, in microseconds.
pub(crate) const TICK: u64 = 50_000;

/// The shared simulation state that a node can use while it handles an event.
#[derive(Debug)]
pub(crate) struct SimContext<'a> {
    /// True time, in microseconds.
    pub(crate) now: u64,
    /// The random number generator.
    pub(crate) rng: &'a mut Rng,
    /// The planted bug, if any.
    pub(crate) bug: Option<Bug>,
    /// The history that the invariants check.
    pub(crate) history: &'a mut History,
    /// The coverage counters.
    pub(crate) coverage: &'a mut Coverage,
    /// The state machine after each log index, as computed by the first node that applied the index.
    pub(crate) committed: &'a mut Vec<Machine>,
    /// The node's pending outputs.
    pub(crate) out: &'a mut Vec<Outgoing>,
}

/// The state that a node's components share.
#[derive(Debug)]
pub(crate) struct NodeInfo {
    /// The node's index, counted from 0.
    pub(crate) me: usize,
    /// The node's incarnation.
    pub(crate) incarnation: u64,
    /// The node's clocks.
    pub(crate) clock: Clock,
    /// The sessions of the node's hosts.
    pub(crate) hosts: Vec<SessionId>,
    /// The types, by id.
    pub(crate) types: Rc<[TypeDefinition]>,
}

/// A node.
#[derive(Debug)]
pub(crate) struct Node {
    /// The state that the node's components share.
    pub(crate) facts: NodeInfo,
    /// False while its process is dead.
    pub(crate) alive: bool,
    /// The node's control plane.
    pub(crate) control: Control,
    owner: Owner,
    gateway: Gateway,
    next_session: u64,
}

impl NodeInfo {
    /// Returns the node's id in the cluster.
    #[must_use]
    pub(crate) fn id(&self) -> NodeId {
        node_id(self.me)
    }
}

/// Converts a node index to its id in the cluster.
#[must_use]
pub(crate) fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

impl Node {
    /// Creates a node that starts with the same committed log as all other nodes.
    #[must_use]
    pub(crate) fn new(facts: NodeInfo, raft: Raft, machine: Machine) -> Self {
        Self {
            alive: true,
            control: Control::new(facts.me, raft, machine),
            owner: Owner::default(),
            gateway: Gateway::new(facts.incarnation),
            next_session: 1,
            facts,
        }
    }

    /// Kills the process, which loses its in-memory state.
    pub(crate) fn crash(&mut self) {
        self.alive = false;
        self.control.crash();
        self.owner = Owner::default();
    }

    /// Restarts the process as a new incarnation.
    pub(crate) fn start(&mut self, hosts: usize) {
        self.alive = true;
        self.facts.incarnation += 1;
        self.gateway = Gateway::new(self.facts.incarnation);
        self.facts.hosts.clear();
        self.connect_hosts(hosts);
    }

    /// Opens sessions for `hosts` new hosts.
    pub(crate) fn connect_hosts(&mut self, hosts: usize) {
        for _ in 0..hosts {
            self.facts.hosts.push(SessionId(self.next_session));
            self.next_session += 1;
        }
    }

    /// Disconnects one host. Its turns are run again, but its results may still arrive.
    pub(crate) fn lose_host(&mut self, stage: &mut SimContext<'_>) {
        if let Some(session) = self.facts.hosts.pop() {
            self.owner.session_lost(&self.facts, session, stage);
            self.settle(stage);
        }
    }

    /// Runs the node's periodic work.
    pub(crate) fn tick(&mut self, stage: &mut SimContext<'_>) {
        self.control.tick(&self.facts, &self.owner.intents(), stage);
        self.owner.tick(&self.facts, stage);
        self.settle(stage);
    }

    /// Handles a message.
    pub(crate) fn receive(&mut self, from: Endpoint, message: Message, stage: &mut SimContext<'_>) {
        let incarnation = self.facts.incarnation;
        match message {
            Message::Raft(message) => {
                let Endpoint::Node(from) = from else { return };
                self.control.on_raft(&self.facts, from, message, stage);
            }
            Message::Propose(command) => self.control.on_propose(command, stage),
            Message::Renew { incarnation, number } => {
                let Endpoint::Node(from) = from else { return };
                self.control.on_renew(&self.facts, from, incarnation, number, stage);
            }
            Message::Renewed { incarnation: of, number, index } if of == incarnation => {
                self.control.on_renewed(number, index, stage);
            }
            Message::Call { request } => self.gateway.take(request),
            Message::Forward(attempt) => self.owner.take(*attempt),
            Message::Forwarded { incarnation: of, call_id, number, end } if of == incarnation => {
                self.gateway.on_end(call_id, number, end, stage);
            }
            Message::StoreResponse { incarnation: of, shard, answer } if of == incarnation => {
                self.owner.on_stored(&self.facts, shard, *answer, stage);
            }
            Message::Results { incarnation: of, shard, key, session, ends }
                if of == incarnation =>
            {
                self.owner.on_results(&self.facts, shard, key, session, ends, stage);
            }
            _ => {}
        }
        self.settle(stage);
    }

    /// Passes work between the node's components until none remains.
    fn settle(&mut self, stage: &mut SimContext<'_>) {
        if self.control.take_changed() {
            self.owner.follow(&self.facts, &self.control, stage);
        }
        self.owner.settle(&self.facts, &self.control, stage);
        loop {
            let sent = self.gateway.route(&self.facts, &self.control, stage);
            for (to, attempt) in sent {
                self.forward(to, attempt, stage);
            }
            self.owner.settle(&self.facts, &self.control, stage);
            let ended = self.owner.take_ended();
            if ended.is_empty() {
                return;
            }
            for (attempt, end) in ended {
                self.answer(&attempt, end, stage);
            }
        }
    }

    fn forward(&mut self, to: usize, attempt: Attempt, stage: &mut SimContext<'_>) {
        if to == self.facts.me {
            self.owner.take(attempt);
        } else {
            let message = Message::Forward(Box::new(attempt));
            stage.out.push(Outgoing::Send { to: Endpoint::Node(to), message });
        }
    }

    fn answer(&mut self, attempt: &Attempt, end: CallResult, stage: &mut SimContext<'_>) {
        let Attempt { call_id, number, gateway, incarnation, .. } = *attempt;
        if gateway != self.facts.me {
            let message = Message::Forwarded { incarnation, call_id, number, end };
            stage.out.push(Outgoing::Send { to: Endpoint::Node(gateway), message });
        } else if incarnation == self.facts.incarnation {
            self.gateway.on_end(call_id, number, end, stage);
        }
    }
}
