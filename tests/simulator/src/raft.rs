//! A minimal Raft: an ordered log of commands, with terms and elections, in which a minority cannot make progress.
//!
//! It replaces openraft, which is not under test, and matches its relevant behaviour. A deposed leader's entries may
//! survive or be lost, commands can reach nodes late, a deposed leader may still consider itself the leader, and reads
//! are confirmed by a quorum round. It does no I/O: it only consumes and produces messages.

use std::{collections::BTreeSet, rc::Rc};

use callboard_control_plane::machine::Command;

use crate::pacing::Pacing;

/// A log entry.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The term of the leader that created the entry.
    pub(crate) term: u64,
    /// The command, or `None` for the entry with which a new leader starts its term.
    pub(crate) command: Option<Rc<Command>>,
}

/// A Raft message between nodes.
#[derive(Clone, Debug)]
pub(crate) enum RaftMessage {
    /// Asks for a vote.
    Vote { term: u64, last_term: u64, last_index: usize },
    /// Answers a [`RaftMessage::Vote`].
    Voted { term: u64, granted: bool },
    /// Replicates the entries after `before`. Without entries, it is a heartbeat.
    Append {
        term: u64,
        before: usize,
        before_term: u64,
        entries: Vec<Entry>,
        commit: usize,
        round: u64,
    },
    /// Answers a [`RaftMessage::Append`].
    Appended { term: u64, matched: Option<usize>, length: usize, round: u64 },
}

/// Identifies a lease renewal that is waiting for a quorum round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadTag {
    /// The node that sent the renewal.
    pub(crate) node: usize,
    /// That node's incarnation.
    pub(crate) incarnation: u64,
    /// The renewal's number.
    pub(crate) number: u64,
}

#[derive(Clone, Debug)]
struct Leading {
    next: Vec<usize>,
    matched: Vec<usize>,
    acked: Vec<u64>,
    round: u64,
    reads: Vec<(u64, ReadTag)>,
    heartbeat_at: u64,
}

#[derive(Clone, Debug)]
enum Role {
    Follower,
    Candidate(BTreeSet<usize>),
    Leader(Leading),
}

/// One node's Raft state. The term, vote and log survive a crash.
#[derive(Clone, Debug)]
pub(crate) struct Raft {
    me: usize,
    voters: usize,
    nodes: usize,
    term: u64,
    voted_for: Option<usize>,
    log: Vec<Entry>,
    commit: usize,
    role: Role,
    leader: Option<usize>,
    leader_contact_at: u64,
    election_at: u64,
    /// The intervals of the node's control plane.
    pub(crate) pacing: Pacing,
    /// The outgoing messages, each with its recipient.
    pub(crate) out: Vec<(usize, RaftMessage)>,
}

const ELECTION_MIN: u64 = 300_000;
const ELECTION_SPAN: u64 = 300_000;

impl Raft {
    /// Creates a follower whose initial log is already committed on all nodes.
    #[must_use]
    pub(crate) fn new(
        me: usize,
        voters: usize,
        nodes: usize,
        log: Vec<Entry>,
        pacing: Pacing,
    ) -> Self {
        Self {
            me,
            voters,
            nodes,
            term: 1,
            voted_for: None,
            commit: log.len(),
            log,
            role: Role::Follower,
            leader: None,
            leader_contact_at: 0,
            election_at: 0,
            pacing,
            out: Vec::new(),
        }
    }

    /// Simulates a crash, which keeps only the persistent state. The state machine restarts at index `applied`.
    pub(crate) fn crash(&mut self, applied: usize) {
        self.role = Role::Follower;
        self.leader = None;
        self.commit = applied;
        self.election_at = 0;
        self.out.clear();
    }

    /// Returns true if the node considers itself the leader.
    #[must_use]
    pub(crate) fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns the node that this node considers the leader.
    #[must_use]
    pub(crate) fn leader(&self) -> Option<usize> {
        if self.leads() { Some(self.me) } else { self.leader }
    }

    /// Returns the current term.
    #[must_use]
    pub(crate) fn term(&self) -> u64 {
        self.term
    }

    /// Returns the commit index.
    #[must_use]
    pub(crate) fn committed(&self) -> usize {
        self.commit
    }

    /// Returns the entry at an index, counted from 1.
    #[must_use]
    pub(crate) fn entry(&self, index: usize) -> &Entry {
        &self.log[index - 1]
    }

    fn last(&self) -> (u64, usize) {
        (self.log.last().map_or(0, |entry| entry.term), self.log.len())
    }

    fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    /// Runs the heartbeat and election timers. `random` determines the next election timeout.
    pub(crate) fn tick(&mut self, now: u64, random: u64) {
        if let Role::Leader(leading) = &mut self.role {
            if now >= leading.heartbeat_at {
                leading.heartbeat_at = now + self.pacing.heartbeat;
                self.broadcast();
            }
            return;
        }
        if self.election_at == 0 {
            self.election_at = now + ELECTION_MIN + random % ELECTION_SPAN;
        }
        if self.me < self.voters && now >= self.election_at {
            self.election_at = now + ELECTION_MIN + random % ELECTION_SPAN;
            self.term += 1;
            self.voted_for = Some(self.me);
            self.leader = None;
            self.role = Role::Candidate(BTreeSet::from([self.me]));
            let (last_term, last_index) = self.last();
            let term = self.term;
            for to in (0..self.voters).filter(|to| *to != self.me) {
                self.out.push((to, RaftMessage::Vote { term, last_term, last_index }));
            }
            self.win_if_elected(now);
        }
    }

    /// Appends a command to the log. Returns false if this node is not the leader.
    pub(crate) fn propose(&mut self, command: Rc<Command>) -> bool {
        if !self.leads() {
            return false;
        }
        self.log.push(Entry { term: self.term, command: Some(command) });
        self.broadcast();
        self.advance();
        true
    }

    /// Starts a quorum round to confirm that this node is still the leader. [`Raft::confirmed`] returns the result.
    pub(crate) fn read(&mut self, tag: ReadTag) {
        if let Role::Leader(leading) = &mut self.role {
            leading.reads.push((leading.round + 1, tag));
            self.start_round();
        }
    }

    /// Starts a quorum round for the waiting reads. The server first lets the current round finish.
    fn start_round(&mut self) {
        let Role::Leader(leading) = &mut self.role else { return };
        let next =
            if self.pacing.server_traffic { leading.reads.first() } else { leading.reads.last() };
        if next.is_some_and(|(round, _)| *round > leading.round) {
            leading.round += 1;
            self.broadcast();
        }
    }

    /// Returns the reads that a quorum has confirmed. [`Raft::committed`] is a valid read index for each.
    pub(crate) fn confirmed(&mut self) -> Vec<ReadTag> {
        let majority = self.majority();
        let me = self.me;
        let voters = self.voters;
        let own_term =
            self.commit > 0 && self.log.get(self.commit - 1).is_some_and(|it| it.term == self.term);
        let Role::Leader(leading) = &mut self.role else {
            return Vec::new();
        };
        if !own_term {
            return Vec::new();
        }
        let acked = &leading.acked;
        let agreed = |round: u64| {
            (0..voters).filter(|node| *node == me || acked[*node] >= round).count() >= majority
        };
        let done = leading.reads.iter().take_while(|(round, _)| agreed(*round)).count();
        let confirmed = leading.reads.drain(..done).map(|(_, tag)| tag).collect();
        self.start_round();
        confirmed
    }

    /// Sends new entries, or a heartbeat, to all other nodes.
    fn broadcast(&mut self) {
        let Role::Leader(leading) = &mut self.role else {
            return;
        };
        for to in (0..self.nodes).filter(|to| *to != self.me) {
            let before = leading.next[to];
            let message = RaftMessage::Append {
                term: self.term,
                before,
                before_term: if before == 0 { 0 } else { self.log[before - 1].term },
                entries: self.log[before..].to_vec(),
                commit: self.commit,
                round: leading.round,
            };
            leading.next[to] = self.log.len();
            self.out.push((to, message));
        }
    }

    fn win_if_elected(&mut self, now: u64) {
        let Role::Candidate(votes) = &self.role else {
            return;
        };
        if votes.len() < self.majority() {
            return;
        }
        self.role = Role::Leader(Leading {
            next: vec![self.log.len(); self.nodes],
            matched: vec![0; self.nodes],
            acked: vec![0; self.nodes],
            round: 0,
            reads: Vec::new(),
            heartbeat_at: now + self.pacing.heartbeat,
        });
        self.leader = Some(self.me);
        self.log.push(Entry { term: self.term, command: None });
        self.broadcast();
        self.advance();
    }

    fn follow(&mut self, term: u64) {
        if term > self.term {
            self.term = term;
            self.voted_for = None;
            self.role = Role::Follower;
            self.leader = None;
        }
    }

    /// Handles a message from another node.
    pub(crate) fn receive(&mut self, from: usize, message: RaftMessage, now: u64, random: u64) {
        match message {
            RaftMessage::Vote { term, last_term, last_index } => {
                // A node with a live leader ignores vote requests.
                let content = self.leads() || now < self.leader_contact_at + ELECTION_MIN;
                if content && self.leader.is_some() {
                    return;
                }
                self.follow(term);
                let fits = (last_term, last_index) >= self.last();
                let free = self.voted_for.is_none_or(|other| other == from);
                let granted = term == self.term && fits && free;
                if granted {
                    self.voted_for = Some(from);
                    self.election_at = now + ELECTION_MIN + random % ELECTION_SPAN;
                }
                self.out.push((from, RaftMessage::Voted { term: self.term, granted }));
            }
            RaftMessage::Voted { term, granted } => {
                self.follow(term);
                if let Role::Candidate(votes) = &mut self.role
                    && granted
                    && term == self.term
                {
                    votes.insert(from);
                    self.win_if_elected(now);
                }
            }
            RaftMessage::Append { term, before, before_term, entries, commit, round } => {
                self.follow(term);
                // Reply to a stale leader with the current term only. The reply must not count towards that leader's
                // quorum.
                let mut matched = None;
                let mut acked = 0;
                if term == self.term {
                    acked = round;
                    self.role = Role::Follower;
                    self.leader = Some(from);
                    self.leader_contact_at = now;
                    self.election_at = now + ELECTION_MIN + random % ELECTION_SPAN;
                    matched = self.append(before, before_term, entries, commit);
                }
                // On a mismatch, the leader can resend from the commit index, because committed entries always match.
                let length = if matched.is_some() { self.log.len() } else { self.commit };
                let term = self.term;
                let answer = RaftMessage::Appended { term, matched, length, round: acked };
                self.out.push((from, answer));
            }
            RaftMessage::Appended { term, matched, length, round } => {
                self.follow(term);
                self.on_appended(from, term, matched, length, round);
            }
        }
    }

    fn append(
        &mut self,
        before: usize,
        before_term: u64,
        entries: Vec<Entry>,
        commit: usize,
    ) -> Option<usize> {
        let fits = before == 0 || self.log.get(before - 1).is_some_and(|it| it.term == before_term);
        if !fits {
            return None;
        }
        let end = before + entries.len();
        for (at, entry) in (before..).zip(entries) {
            if self.log.get(at).is_some_and(|known| known.term != entry.term) {
                assert!(at >= self.commit, "a committed entry is never replaced");
                self.log.truncate(at);
            }
            if at == self.log.len() {
                self.log.push(entry);
            }
        }
        self.commit = self.commit.max(commit.min(end));
        Some(end)
    }

    fn on_appended(
        &mut self,
        from: usize,
        term: u64,
        matched: Option<usize>,
        length: usize,
        round: u64,
    ) {
        let current = term == self.term;
        let Role::Leader(leading) = &mut self.role else {
            return;
        };
        if !current {
            return;
        }
        leading.acked[from] = leading.acked[from].max(round);
        match matched {
            Some(matched) => {
                leading.matched[from] = leading.matched[from].max(matched);
                // Lost entries are resent with the next heartbeat.
                if matched < leading.next[from] && length <= matched {
                    leading.next[from] = matched;
                }
            }
            None => leading.next[from] = length,
        }
        self.advance();
    }

    fn advance(&mut self) {
        let Role::Leader(leading) = &self.role else {
            return;
        };
        let mut matched: Vec<usize> = (0..self.voters)
            .map(|node| if node == self.me { self.log.len() } else { leading.matched[node] })
            .collect();
        matched.sort_unstable_by(|a, b| b.cmp(a));
        let agreed = matched[self.majority() - 1];
        if agreed > self.commit && self.log[agreed - 1].term == self.term {
            self.commit = agreed;
            if self.pacing.server_traffic {
                self.broadcast();
            }
        }
    }
}
