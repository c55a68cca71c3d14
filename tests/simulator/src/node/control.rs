//! A node's consensus, control state machine and leases, and its duties as leader.

use std::rc::Rc;

use callboard_control_plane::{
    lease::{Grant, Holder, LeaseTracker, MemberStatus, RenewalResult, Timings},
    machine::{
        COMMAND_VERSIONS, Command, Machine,
        command::{
            AllocateNode, HostedChanged, NodeStarted, NodeUp, NodesDown, PlanMoves, RaiseEpochs,
            Released, SetNodeState,
        },
        placement::planner::plan,
    },
};
use callboard_types::{Lease, NodeId, NodeState, Tick};

use super::{NodeInfo, SimContext, TICK, node_id, owner::Intents};
use crate::{
    bugs::Bug,
    coverage::Seen,
    message::{Message, Outgoing},
    net::Endpoint,
    raft::{Raft, RaftMessage, ReadTag},
};

/// If two ticks are more than this many microseconds apart, the leader assumes that its own process was paused. It then
/// does not count the missing lease renewals against the other nodes.
const STALL: u64 = 1_000_000;
/// How long a node can be without hosts before it stops being eligible for shards, in microseconds.
const GRACE: u64 = 300_000;

/// A node's control plane.
#[derive(Debug)]
pub(crate) struct Control {
    raft: Raft,
    machine: Machine,
    applied: usize,
    changed: bool,
    holder: Holder,
    lease_tracker: LeaseTracker,
    /// The term in which the node became leader, if it is the leader.
    leads_in: Option<u64>,
    lease: Lease,
    renew_at: u64,
    confirmed_at: u64,
    propose_at: u64,
    plan_at: u64,
    hosts_gone_since: Option<u64>,
    ticked_at: u64,
    /// True while the node is being drained.
    pub(crate) draining: bool,
}

/// Returns a node's first incarnation number.
#[must_use]
pub(crate) fn first_incarnation(node: usize) -> u64 {
    (node as u64 + 1) * 1_000
}

fn tracker_timings(bug: Option<Bug>) -> Timings {
    let sound = Timings::default();
    sound.check().expect("the defaults are sound");
    if bug == Some(Bug::NoTakeoverWait) {
        let lease = 2 * sound.renewal;
        let margin = std::time::Duration::ZERO;
        return Timings { lease, margin, ..sound };
    }
    sound
}

impl Control {
    pub(super) fn new(me: usize, raft: Raft, machine: Machine) -> Self {
        let applied = raft.committed();
        let pacing = raft.pacing;
        Self {
            raft,
            machine,
            applied,
            changed: true,
            holder: Holder::new(Timings::default()),
            lease_tracker: LeaseTracker::new(Timings::default()),
            leads_in: None,
            lease: Lease::lapsed(),
            renew_at: if pacing.server_traffic { me as u64 * TICK % pacing.renewal } else { 0 },
            confirmed_at: 0,
            propose_at: 0,
            plan_at: 0,
            hosts_gone_since: None,
            ticked_at: 0,
            draining: false,
        }
    }

    pub(super) fn crash(&mut self) {
        self.raft.crash(self.applied);
        // The state is restored from a snapshot.
        use callboard_control_plane::machine::stored::Stored;
        self.machine = Machine::from(Stored::from(&self.machine));
        self.changed = true;
        self.holder = Holder::new(Timings::default());
        self.lease_tracker.on_leadership_lost();
        self.leads_in = None;
        self.lease = Lease::lapsed();
        self.draining = false;
    }

    /// Returns the node's copy of the cluster metadata.
    #[must_use]
    pub(crate) fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns the last log index that the node has applied.
    #[must_use]
    pub(crate) fn applied(&self) -> u64 {
        self.applied as u64
    }

    /// Returns true if the node considers itself the leader.
    #[must_use]
    pub(crate) fn leads(&self) -> bool {
        self.raft.leads()
    }

    /// Returns the node's Raft term.
    #[must_use]
    pub(crate) fn term(&self) -> u64 {
        self.raft.term()
    }

    /// Returns true if the node's lease is valid at the given time of its own clock.
    #[must_use]
    pub(crate) fn holds_lease(&self, now: Tick) -> bool {
        self.lease.is_valid_at(now)
    }

    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Returns the node's membership status according to its own state machine.
    pub(super) fn membership(&self, facts: &NodeInfo) -> MemberStatus {
        let member = self.machine.member(facts.id());
        let is_in = member.is_some_and(|it| {
            it.incarnation() == facts.incarnation && it.state() != NodeState::Down
        });
        if is_in { MemberStatus::Member } else { MemberStatus::Inactive }
    }

    /// Returns true if the lease currently allows a reply that is not backed by a commit.
    pub(super) fn may_answer(&self, facts: &NodeInfo, stage: &SimContext<'_>) -> bool {
        self.holds_lease(lease_tick(facts, stage))
    }

    pub(super) fn tick(&mut self, facts: &NodeInfo, intents: &Intents, stage: &mut SimContext<'_>) {
        let random = stage.rng.next();
        if stage.now > self.ticked_at + STALL && self.leads() {
            self.lease_tracker.on_pause(facts.clock.tick(stage.now));
        }
        self.ticked_at = stage.now;
        self.raft.tick(stage.now, random);
        self.after_raft(facts, stage);
        if stage.now >= self.renew_at {
            self.renew_at = stage.now + self.raft.pacing.renewal;
            if self.confirmed_at + 1_000_000 < stage.now {
                stage.coverage.record(Seen::Unconfirmed);
            }
            let number = self.holder.record_sent(lease_tick(facts, stage));
            if let Some(leader) = self.raft.leader() {
                let message = Message::Renew { incarnation: facts.incarnation, number };
                stage.out.push(Outgoing::Send { to: Endpoint::Node(leader), message });
            }
        }
        if stage.now >= self.propose_at {
            self.propose_at = stage.now + self.raft.pacing.propose;
            for command in self.wanted(facts, intents, stage) {
                self.propose(command, stage);
            }
        }
        if self.raft.leads() {
            self.reconcile(facts, stage);
        }
    }

    /// Sends a command to the leader. A lost command is proposed again in a later round.
    fn propose(&mut self, command: Command, stage: &mut SimContext<'_>) {
        if let Some(leader) = self.raft.leader() {
            let message = Message::Propose(Rc::new(command));
            stage.out.push(Outgoing::Send { to: Endpoint::Node(leader), message });
        }
    }

    /// Returns the commands that the node needs and that are not committed yet.
    fn wanted(
        &mut self,
        facts: &NodeInfo,
        intents: &Intents,
        stage: &SimContext<'_>,
    ) -> Vec<Command> {
        let node = facts.id();
        let mut commands = Vec::new();
        let Some(member) = self.machine.member(node) else {
            return vec![joins(facts.me)];
        };
        if member.incarnation() != facts.incarnation {
            return vec![started(node, facts.incarnation, member.incarnation())];
        }
        if member.is_draining() != self.draining {
            let command = SetNodeState { node, draining: self.draining };
            commands.push(Command::SetNodeState(command));
        }
        if !intents.released.is_empty() {
            let shards = intents.released.clone();
            commands.push(Command::Released(Released { node, shards }));
        }
        // `raised` lists only shards that this node still owns, so these requests cannot disturb a newer owner.
        let raised: Vec<_> = intents.raised.clone();
        if !raised.is_empty() {
            commands.push(Command::RaiseEpochs(RaiseEpochs { shards: raised }));
        }
        commands.extend(self.hosts_changed(facts, stage.now));
        commands
    }

    fn hosts_changed(&mut self, facts: &NodeInfo, now: u64) -> Option<Command> {
        let has_hosts = !facts.hosts.is_empty();
        let since = *self.hosts_gone_since.get_or_insert(now);
        if has_hosts {
            self.hosts_gone_since = None;
        } else if now < since + GRACE {
            return None;
        }
        let id = facts.id();
        let eligible = self.machine.eligibility();
        let wrong = eligible.filter(|(_, nodes)| nodes.contains(&id) != has_hosts);
        let types: Vec<_> = wrong
            .filter_map(|(type_id, _)| self.machine.type_by_id(type_id))
            .map(|view| (view.system.to_string(), view.name.to_string(), has_hosts))
            .collect();
        let command = HostedChanged { node: id, types };
        (!command.types.is_empty()).then_some(Command::HostedChanged(command))
    }

    /// Runs the leader's duties: declares nodes down and plans shard moves.
    fn reconcile(&mut self, facts: &NodeInfo, stage: &mut SimContext<'_>) {
        let nodes = self.lease_tracker.expired(facts.clock.tick(stage.now));
        if !nodes.is_empty() {
            self.on_propose(Rc::new(Command::NodesDown(NodesDown { nodes })), stage);
        }
        if stage.now >= self.plan_at {
            self.plan_at = stage.now + self.raft.pacing.plan;
            let moves = plan(&self.machine, self.raft.pacing.moves);
            if !moves.is_empty() {
                self.on_propose(Rc::new(Command::PlanMoves(PlanMoves { moves })), stage);
            }
        }
    }

    /// Appends a command to the log, if this node is the leader and the command would change the state.
    pub(super) fn on_propose(&mut self, command: Rc<Command>, stage: &mut SimContext<'_>) {
        let admitted = self.machine.admits(&command);
        if admitted && self.machine.clone().apply(Command::clone(&command)).changed {
            self.raft.propose(command);
            self.send_raft(stage);
        }
    }

    pub(super) fn on_renew(
        &mut self,
        facts: &NodeInfo,
        from: usize,
        incarnation: u64,
        number: u64,
        stage: &mut SimContext<'_>,
    ) {
        if !self.raft.leads() {
            return;
        }
        let node = node_id(from);
        match self.lease_tracker.on_renewal(node, incarnation, facts.clock.tick(stage.now)) {
            RenewalResult::Accepted if stage.bug == Some(Bug::RenewalWithoutQuorum) => {
                let message = Message::Renewed { incarnation, number, index: self.applied() };
                stage.out.push(Outgoing::Send { to: Endpoint::Node(from), message });
            }
            RenewalResult::Accepted => {
                self.raft.read(ReadTag { node: from, incarnation, number });
                self.send_raft(stage);
            }
            RenewalResult::TooLate => {}
            RenewalResult::Untracked => {
                let member = self.machine.member(node);
                if member.is_some_and(|it| {
                    it.incarnation() == incarnation && it.state() == NodeState::Down
                }) {
                    self.on_propose(Rc::new(Command::NodeUp(NodeUp { node, incarnation })), stage);
                }
            }
        }
    }

    pub(super) fn on_renewed(&mut self, number: u64, index: u64, stage: &SimContext<'_>) {
        let early = stage.bug == Some(Bug::LeaseBeforeApplied);
        let grant = self.holder.on_confirmed(number, if early { 0 } else { index });
        self.confirmed_at = stage.now;
        self.carry_out(grant);
    }

    fn carry_out(&self, grant: Grant) {
        match grant {
            Grant::Unchanged => {}
            Grant::Extend(end) => self.lease.extend_to(end),
            Grant::Revoke => self.lease.revoke(),
        }
    }

    pub(super) fn on_raft(
        &mut self,
        facts: &NodeInfo,
        from: usize,
        message: RaftMessage,
        stage: &mut SimContext<'_>,
    ) {
        let random = stage.rng.next();
        self.raft.receive(from, message, stage.now, random);
        self.after_raft(facts, stage);
    }

    fn send_raft(&mut self, stage: &mut SimContext<'_>) {
        for (to, message) in self.raft.out.drain(..) {
            let message = Message::Raft(message);
            stage.out.push(Outgoing::Send { to: Endpoint::Node(to), message });
        }
    }

    fn after_raft(&mut self, facts: &NodeInfo, stage: &mut SimContext<'_>) {
        let leads_in = self.raft.leads().then(|| self.raft.term());
        let elected = leads_in.is_some() && leads_in != self.leads_in;
        if elected {
            self.ticked_at = stage.now;
            if self.raft.term() > 2 {
                stage.coverage.record(Seen::LeaderChange);
            }
            self.lease_tracker = LeaseTracker::new(tracker_timings(stage.bug));
            self.lease_tracker.elected(facts.clock.tick(stage.now));
        } else if leads_in.is_none() {
            self.lease_tracker.on_leadership_lost();
        }
        self.leads_in = leads_in;
        let before = self.applied;
        while self.applied < self.raft.committed() {
            self.apply_next(facts, stage);
        }
        if before < self.applied {
            let grant = self.holder.applied(self.applied(), self.membership(facts));
            self.carry_out(grant);
        }
        if leads_in.is_some() && (elected || before < self.applied) {
            self.lease_tracker.set_members(facts.clock.tick(stage.now), up(&self.machine));
        }
        for ReadTag { node, incarnation, number } in self.raft.confirmed() {
            let index = self.raft.committed() as u64;
            let message = Message::Renewed { incarnation, number, index };
            stage.out.push(Outgoing::Send { to: Endpoint::Node(node), message });
        }
        self.send_raft(stage);
    }

    fn apply_next(&mut self, facts: &NodeInfo, stage: &mut SimContext<'_>) {
        self.applied += 1;
        if let Some(command) = &self.raft.entry(self.applied).command {
            self.changed |= self.machine.apply(Command::clone(command)).changed;
        }
        let index = self.applied;
        if let Some(committed) = stage.committed.get(index) {
            if *committed != self.machine && stage.history.diverged.is_none() {
                stage.history.diverged = Some((index, facts.me));
            }
            return;
        }
        assert_eq!(stage.committed.len(), index, "log entries are applied in order");
        let command = self.raft.entry(index).command.as_deref();
        record_change(stage, &self.machine, command);
        stage.committed.push(self.machine.clone());
    }
}

/// Records an entry's ownership changes in the history. Called only by the first node that applies the entry.
fn record_change(stage: &mut SimContext<'_>, after: &Machine, command: Option<&Command>) {
    let before = stage.committed.last().expect("the log begins with committed entries");
    let pairs = before.types().zip(after.types());
    let mut given_away = false;
    for (old, new) in pairs.filter(|(old, new)| old.shards != new.shards) {
        for (number, (old, owner)) in (0..).zip(old.shards.iter().zip(&*new.shards)) {
            if (old.node, old.epoch) != (owner.node, owner.epoch) {
                given_away |= old.node != owner.node;
                stage.history.owners.push(((new.id, number), owner.node, owner.epoch));
            }
        }
    }
    match command {
        Some(Command::NodesDown(_)) if given_away => stage.coverage.record(Seen::Takeover),
        Some(Command::Released(_)) if given_away => stage.coverage.record(Seen::Moved),
        Some(Command::NodeUp(_)) => stage.coverage.record(Seen::CameBack),
        Some(Command::AllocateNode(_)) => stage.coverage.record(Seen::Joined),
        _ => {}
    }
}

fn up(machine: &Machine) -> impl Iterator<Item = (NodeId, u64)> {
    let up = machine.members().filter(|(_, member)| member.state() != NodeState::Down);
    up.map(|(node, member)| (node, member.incarnation()))
}

/// Returns the command that adds a node to the cluster.
pub(crate) fn joins(node: usize) -> Command {
    let (commands_min, commands_max) = COMMAND_VERSIONS;
    Command::AllocateNode(AllocateNode {
        data_dir_id: format!("folder {node}"),
        address: format!("gateway {node}"),
        peer_address: format!("peer {node}"),
        commands_min,
        commands_max,
    })
}

/// Returns the command that registers a node's new incarnation.
pub(crate) fn started(node: NodeId, incarnation: u64, previous_incarnation: u64) -> Command {
    let (commands_min, commands_max) = COMMAND_VERSIONS;
    Command::NodeStarted(NodeStarted {
        node,
        incarnation,
        previous_incarnation,
        address: format!("gateway {node}"),
        peer_address: format!("peer {node}"),
        commands_min,
        commands_max,
    })
}

fn lease_tick(facts: &NodeInfo, stage: &SimContext<'_>) -> Tick {
    if stage.bug == Some(Bug::WallClockLease) {
        return facts.clock.stepping_tick(stage.now);
    }
    facts.clock.tick(stage.now)
}
