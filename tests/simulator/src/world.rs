//! One simulation. It runs the nodes, network, store, callers and faults as events in true-time order.

mod inject;
mod setup;
pub(crate) mod sizing;

use std::{cmp::Ordering, collections::BinaryHeap};

use callboard_control_plane::machine::Machine;

use crate::{
    bugs::Bug,
    callers::{ACTORS, Callers},
    coverage::{Coverage, Seen},
    faults::Fault,
    history::History,
    message::{CallResult, Message, Outgoing},
    net::{Endpoint, LAG, LATE, Net},
    node::{Node, SimContext, TICK},
    raft::RaftMessage,
    rng::Rng,
    store::{Request as Asked, Store},
};

/// The period in which faults can occur, in microseconds.
const FAULTS: (u64, u64) = (1_000_000, 10_000_000);
/// The time at which liveness probes are sent. The cluster must have recovered by then.
const PROBES_AT: u64 = 14_000_000;
/// The deadline for the probes. It allows two attempts on slow hosts, and a third after a delay.
const END: u64 = 22_500_000;
/// The number of callers, excluding the probes.
const CALLERS: usize = 4;

/// The kind of an event.
#[derive(Debug)]
enum EventKind {
    /// A message arrives.
    Arrives { from: Endpoint, to: Endpoint, message: Message },
    /// A node runs its periodic work.
    Tick(usize),
    /// Callers send the attempts that are due.
    Callers,
    /// A caller makes its next call.
    Next(usize),
    /// A fault begins.
    FaultStart(usize),
    /// A fault ends.
    FaultEnd(usize),
    /// Probes are sent.
    Probe,
}

#[derive(Debug)]
struct Event {
    at: u64,
    order: u64,
    what: EventKind,
}

/// A running simulation.
#[derive(Debug)]
pub(crate) struct World {
    now: u64,
    order: u64,
    /// How many events happened.
    pub(crate) events: u64,
    queue: BinaryHeap<Event>,
    rng: Rng,
    bug: Option<Bug>,
    trace: bool,
    net: Net,
    store: Store,
    nodes: Vec<Node>,
    /// For each node: the end of its pause, and the events that are waiting for it.
    paused: Vec<(u64, Vec<EventKind>)>,
    callers: Callers,
    faults: Vec<Fault>,
    committed: Vec<Machine>,
    /// The history that the invariants check.
    pub(crate) history: History,
    /// The coverage counters.
    pub(crate) coverage: Coverage,
    out: Vec<Outgoing>,
}

impl PartialEq for Event {
    fn eq(&self, other: &Self) -> bool {
        self.order == other.order
    }
}

impl Eq for Event {}

impl PartialOrd for Event {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Event {
    /// Reverses the order, so that the max-heap returns the earliest event first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

impl World {
    /// Runs the simulation to its end.
    pub(crate) fn run(&mut self) {
        while let Some(Event { at, what, .. }) = self.queue.pop() {
            if at > END || self.is_done(at) {
                break;
            }
            self.now = at;
            self.events += 1;
            self.handle_event(what);
        }
    }

    /// Returns the true time, in microseconds.
    #[must_use]
    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    fn is_done(&self, at: u64) -> bool {
        at > PROBES_AT && self.callers.pending.is_empty()
    }

    fn schedule(&mut self, at: u64, what: EventKind) {
        self.order += 1;
        self.queue.push(Event { at, order: self.order, what });
    }

    fn handle_event(&mut self, what: EventKind) {
        if self.trace {
            self.print(&what);
        }
        match what {
            EventKind::Arrives { from, to: Endpoint::Store, message } => {
                self.at_store(from, message);
            }
            EventKind::Arrives { from, to: Endpoint::Node(node), message } => {
                if self.is_paused(node) {
                    let what = EventKind::Arrives { from, to: Endpoint::Node(node), message };
                    self.paused[node].1.push(what);
                } else if self.nodes[node].alive {
                    self.on_node(node, |node, stage| node.receive(from, message, stage));
                }
            }
            EventKind::Tick(node) => {
                if self.is_paused(node) {
                    return self.paused[node].1.push(EventKind::Tick(node));
                }
                self.schedule(self.now + TICK, EventKind::Tick(node));
                if self.nodes[node].alive {
                    self.on_node(node, Node::tick);
                }
            }
            EventKind::Callers => self.on_callers(),
            EventKind::Next(caller) => self.next_call(caller),
            EventKind::FaultStart(fault) => self.start_fault(fault),
            EventKind::FaultEnd(fault) => self.end_fault(fault),
            EventKind::Probe => {
                for actor in ACTORS {
                    for reads in [false, true] {
                        self.begin(CALLERS, (actor, reads), true);
                    }
                }
                self.on_callers_once();
            }
        }
    }

    fn is_paused(&self, node: usize) -> bool {
        self.now < self.paused[node].0
    }

    /// Runs `act` on a node, and processes the node's outputs.
    fn on_node(&mut self, node: usize, act: impl FnOnce(&mut Node, &mut SimContext<'_>)) {
        let mut out = std::mem::take(&mut self.out);
        let mut stage = SimContext {
            now: self.now,
            rng: &mut self.rng,
            bug: self.bug,
            history: &mut self.history,
            coverage: &mut self.coverage,
            committed: &mut self.committed,
            out: &mut out,
        };
        act(&mut self.nodes[node], &mut stage);
        for outgoing in out.drain(..) {
            match outgoing {
                Outgoing::Send { to, message } => self.send(Endpoint::Node(node), to, message),
                Outgoing::Later { after, message } => {
                    let from = Endpoint::Node(node);
                    let to = Endpoint::Node(node);
                    self.schedule(self.now + after, EventKind::Arrives { from, to, message });
                }
                Outgoing::Respond { operation, end } => {
                    let is_first = self.callers.pending.contains_key(&operation);
                    if !is_first && matches!(end, CallResult::Replied(_)) {
                        self.coverage.record(Seen::Repeated);
                    }
                    let idle_caller = self.callers.on_result(
                        self.now,
                        operation,
                        end,
                        &mut self.rng,
                        &mut self.history,
                    );
                    self.free(idle_caller);
                }
            }
        }
        self.out = out;
    }

    fn send(&mut self, from: Endpoint, to: Endpoint, message: Message) {
        let Some(mut takes) = self.net.travel(from, to, &mut self.rng) else { return };
        if let (Endpoint::Node(node), Message::StoreRequest(envelope)) = (from, &message) {
            let is_commit = matches!(envelope.request, Asked::Commit { .. });
            if is_commit && self.net.late.contains(&node) {
                takes = self.rng.between(takes, LATE);
            }
            let is_claim = matches!(envelope.request, Asked::Claim { .. });
            if is_claim && self.bug == Some(Bug::ServeBeforeFence) {
                takes += 1_000_000;
            }
        }
        if let (Endpoint::Node(node), Message::Raft(RaftMessage::Append { .. })) = (to, &message)
            && self.net.lagging.get(&node).is_some_and(|until| self.now < *until)
        {
            takes = self.rng.between(takes, LAG);
        }
        self.schedule(self.now + takes, EventKind::Arrives { from, to, message });
    }

    fn at_store(&mut self, from: Endpoint, message: Message) {
        let Message::StoreRequest(envelope) = message else { return };
        let incarnation = envelope.incarnation;
        let shard = envelope.shard;
        let observed = (&mut self.history, &mut self.coverage);
        if let Some(answer) = self.store.handle(self.now, *envelope, self.bug, observed) {
            let answer = Box::new(answer);
            self.send(Endpoint::Store, from, Message::StoreResponse { incarnation, shard, answer });
        }
    }

    fn on_callers(&mut self) {
        self.schedule(self.now + TICK, EventKind::Callers);
        self.on_callers_once();
    }

    fn on_callers_once(&mut self) {
        let (due, free) = self.callers.due(self.now, &mut self.history);
        for request in due {
            let twice = self.rng.chance(60);
            for _ in 0..1 + usize::from(twice) {
                let node = self.rng.below(self.nodes.len());
                let message = Message::Call { request: request.clone() };
                let takes = self.rng.between(200, 2_000);
                // Network faults do not affect callers, because the test is about how the nodes behave.
                let from = Endpoint::Node(node);
                let to = Endpoint::Node(node);
                self.schedule(self.now + takes, EventKind::Arrives { from, to, message });
            }
        }
        free.into_iter().for_each(|caller| self.free(Some(caller)));
    }

    fn begin(&mut self, caller: usize, what: ((u32, u32, u32), bool), probe: bool) -> u32 {
        let wall = 1_800_000_000_000 + i64::try_from(self.now / 1_000).expect("seconds");
        self.callers.begin((self.now, wall), caller, what, probe, &mut self.history)
    }

    /// Schedules an idle caller's next call after a random delay.
    fn free(&mut self, caller: Option<usize>) {
        if let Some(caller) = caller.filter(|caller| *caller < CALLERS) {
            let pause = self.rng.between(1_000, 120_000);
            self.schedule(self.now + pause, EventKind::Next(caller));
        }
    }

    fn next_call(&mut self, caller: usize) {
        if self.now < FAULTS.1 + 1_000_000 {
            let actor = ACTORS[self.rng.below(ACTORS.len())];
            let reads = self.rng.chance(400);
            self.begin(caller, (actor, reads), false);
            self.on_callers_once();
        }
    }

    fn leader(&self) -> usize {
        let leads = |node: &usize| self.nodes[*node].alive && self.nodes[*node].control.leads();
        let leaders = (0..self.nodes.len()).filter(leads);
        leaders.max_by_key(|node| self.nodes[*node].control.term()).unwrap_or(0)
    }

    #[expect(clippy::print_stdout, reason = "the user asked for a trace")]
    fn print(&self, what: &EventKind) {
        let quiet = matches!(
            what,
            EventKind::Tick(_)
                | EventKind::Callers
                | EventKind::Arrives { message: Message::Raft(_) | Message::Renew { .. }, .. }
        );
        if !quiet {
            println!("{:>10.3} ms  {what:?}", self.now as f64 / 1_000.0);
        }
    }
}
