//! The activation state machine: the mailbox, turns, speculation and output gate of one actor.
//!
//! Calls wait in the mailbox in arrival order. The worker sends them to a host in runs. Each result from the host
//! becomes a *settled* turn, whose outputs are released only when its commit and all earlier commits are durable.
//! Meanwhile, later turns may run speculatively on the settled state. The machine uses no clock and no I/O: the worker
//! passes in the time and executes the [`Effect`]s.

mod admission;
mod bulk;
mod commit;
mod completion;
mod fingerprints;
mod hand_back;
mod internal;
mod operate;
mod outputs;
mod reply_extras;
mod retries;
mod sizes;
mod status;
mod streams;
mod timeouts;
mod timers;
mod turns;

use std::collections::VecDeque;

use bytes::Bytes;
use callboard_statestore::{HistoryInsert, StateBlob};
use callboard_types::{
    ActorId, CallError, Durability, Epoch, Millis, Revision, SessionId, Tick, TypeDefinition,
    host_settings::HostSettings, limits,
};

use super::{
    named_timers, operate::Tool, order::CompletedCalls, outcome::Outcomes,
    outcome_cache::OutcomeCache,
};
use crate::{
    call::{Call, Link, Outcome, Reply, ReplyTo},
    deliveries::Output,
};

pub use admission::Admission;
use admission::{refuse, unknown_action};
pub use commit::CommitUnit;
pub use status::{CallView, Condition};
pub use streams::MessageRoute;
pub use timeouts::WakeResult;
pub(crate) use timeouts::cancelled as cancelled_by_caller;
pub use timers::TIMER_ENTRY;
pub use turns::{ResultStatus, TurnCompletion, TurnView};

/// The context that the worker passes to the state machine at each step.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The current time on the monotonic clock.
    pub now: Tick,
    /// The current cluster time.
    pub wall: Millis,
    /// An upper bound on the cluster time. Delays are measured from it, so that they never expire early.
    pub latest: Millis,
    /// The actor's type.
    pub definition: &'a TypeDefinition,
    /// The epoch in which this node owns the shard.
    pub epoch: Epoch,
    /// The low-water mark: calls created before this time are rejected.
    pub low_water: Millis,
    /// The runtime settings that the connected hosts declared for the type.
    pub settings: &'a HostSettings,
    /// True if any host of the type is connected.
    pub hosted: bool,
    /// True if more than one host of the type is connected.
    pub other_hosts: bool,
    /// True if the actor stays in memory even when idle, because it is NAMED or counts toward its pool's minimum size.
    pub keep_in_memory: bool,
    /// True if the actor must not start work on its own, because the node is draining, its lease has lapsed, or the
    /// shard is about to move.
    pub quiet: bool,
    /// The actor's system.
    pub system: &'a str,
    /// The actor's key.
    pub key: &'a str,
    /// True if the in-memory delivery queue is full. Durable types are not affected: their outputs wait in outbox rows.
    pub outbox_full: bool,
    /// The number of the actor's accepted calls that are in the store but not in memory.
    pub backlog_len: usize,
    /// True if newly accepted calls must wait in the store instead of the mailbox.
    pub use_backlog: bool,
    /// True if outcomes must have full fingerprints, because a node of an earlier release may read them next. See
    /// [`ClusterView`](callboard_types::ClusterView).
    pub full_fingerprints: bool,
    /// True if a node older than command version 12 may own the actor next. See
    /// [`ClusterView`](callboard_types::ClusterView).
    pub before_version_12: bool,
}

/// An operation that the worker must execute for the state machine.
#[derive(Debug)]
pub enum Effect {
    /// Look up an outcome in the store and pass the result to [`Activation::on_looked_up`].
    LookUp {
        /// The call's request id.
        request_id: String,
        /// The call's creation time.
        created_at: Millis,
    },
    /// Write an accepted call to the inbox, and call [`Activation::on_accepted`] when it is durable.
    Accept {
        /// The call's sequence number in the shard's inbox.
        sequence: u64,
        /// The encoded call.
        call: Bytes,
    },
    /// Add an accepted call to the backlog. The call has left the mailbox and is replayed from the store later.
    Backlog {
        /// The call's sequence number in the shard's inbox.
        sequence: u64,
        /// The hash of the call's request id.
        id_hash: u64,
        /// The call's approximate size in bytes.
        bytes: u64,
    },
    /// Send an outcome to a waiting caller.
    Reply {
        /// The recipient.
        to: ReplyTo,
        /// The outcome of the call.
        outcome: Outcome,
    },
    /// Return a call to its sender for rerouting, because this node cannot serve it and has not replied to it.
    HandBack(Box<Call>),
    /// Report that a turn exceeded its timeout.
    TimedOut {
        /// The turn's action.
        action: String,
        /// The number of times that the turn was sent to a host.
        attempt: u32,
        /// The turn timeout in milliseconds.
        limit_ms: u64,
    },
    /// Ask a host session to cancel a turn whose result is not needed.
    CancelTurn {
        /// The session.
        session: SessionId,
        /// The turn.
        turn_id: u64,
    },
    /// Route a call that a turn makes to another actor.
    Route(Box<TurnCall>),
    /// Deliver the outputs of a turn whose commit is durable, or that needs no commit.
    Deliver(Box<TurnOutputs>),
    /// Follow a link: request the outcome from the linked actor on behalf of a waiting caller.
    Follow {
        /// The waiting caller.
        to: ReplyTo,
        /// The caller's deadline.
        deadline: Tick,
        /// The actor and request id that have the outcome.
        link: Box<Link>,
    },
    /// Delete one of the actor's outbox rows, unless its call may already be running.
    Withdraw {
        /// The row's sequence number in the shard's outbox.
        sequence: u64,
        /// The row's due time.
        due_at: Millis,
        /// The operator who requested the deletion.
        to: ReplyTo,
    },
    /// Delete the outbox row of a named timer that was replaced or cancelled.
    DropTimer(named_timers::Timer),
    /// Drop the activation, which has no pending work. Create a new one if the actor must stay in memory.
    Deactivate,
    /// Call [`Activation::on_timer`] no later than this time.
    Wake(Tick),
}

/// The outputs of one turn, ready for delivery.
#[derive(Debug)]
pub struct TurnOutputs {
    /// The outbox sequence number of the first output. The others are numbered consecutively. `None` if the outputs
    /// have no rows.
    pub first_sequence: Option<u64>,
    /// The outputs, in delivery order.
    pub outputs: Vec<Output>,
}

/// A call that a turn makes to another actor.
#[derive(Debug)]
pub struct TurnCall {
    /// The actor to call.
    pub target: ActorId,
    /// The call; its `reply_to` is the turn.
    pub call: Call,
}

/// The kind of work that a queued call requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    /// A turn on a host.
    Turn { read_only: bool, alone: bool },
    /// A read of the state from memory.
    Read,
    /// The actor's initialisation.
    Init,
    /// An operator's operation on the actor.
    Tool(Tool),
}

impl Work {
    /// Returns true if the work may change stored data, and so must be applied at most once per request id.
    fn mutates(self) -> bool {
        match self {
            Self::Turn { read_only, .. } => !read_only,
            Self::Tool(tool) => tool.mutates(),
            Self::Read | Self::Init => false,
        }
    }
}

/// A call in the activation, with its waiters and its progress.
#[derive(Debug)]
struct QueuedCall {
    /// The call. It is boxed because it moves through three queues, which are reallocated whenever an idle actor
    /// becomes busy.
    call: Box<Call>,
    work: Work,
    id_hash: u64,
    fingerprint: u64,
    /// Retries of the call that wait for the same outcome, each with its own deadline.
    joined: Vec<(ReplyTo, Tick)>,
    /// Callers that followed a link to this delivery and wait for its outcome, each with its own deadline.
    link_waiters: Vec<(ReplyTo, Tick)>,
    /// Callers that wait for the call to be durably accepted, each with its own deadline.
    acceptance: Vec<(ReplyTo, Tick)>,
    /// The index of the timer that fired, if this is a timer's turn and not a call.
    timer: Option<u8>,
    /// The call's sequence number in the shard's inbox, if it has one.
    sequence: Option<u64>,
    /// True while the inbox row must not be written yet, because the call may be a duplicate.
    row_held_back: bool,
    /// True once the inbox row is known to be durable, whether or not a caller still waits for that.
    row_durable: bool,
    /// True if the call moves to the backlog once its inbox row is durable. It must not run before it is replayed.
    moves_to_backlog: bool,
    /// True while the store is being searched for an earlier outcome of the call.
    checking: bool,
    attempts: u32,
    /// The number of times that the action failed and was scheduled for a retry.
    failures: u32,
    /// The earliest time for the next retry.
    not_before: Tick,
    /// True if a host did not understand the call, so it was sent to another host.
    passed_on: bool,
    /// True if an operator cancelled the call while a host was running it.
    stopped: bool,
    arrived: Tick,
    /// When the call began to wait for its next attempt. Earlier attempts and retry delays do not count as time in the
    /// mailbox.
    due: Tick,
}

impl QueuedCall {
    fn new(call: Call, work: Work, now: Tick) -> Self {
        Self {
            call: Box::new(call),
            work,
            id_hash: 0,
            fingerprint: 0,
            joined: Vec::new(),
            link_waiters: Vec::new(),
            acceptance: Vec::new(),
            timer: None,
            sequence: None,
            row_held_back: false,
            row_durable: false,
            moves_to_backlog: false,
            checking: false,
            attempts: 0,
            failures: 0,
            not_before: Tick::default(),
            passed_on: false,
            stopped: false,
            arrived: now,
            due: now,
        }
    }

    /// Returns the number of times that the call was sent to a host.
    fn tried(&self) -> u32 {
        self.attempts + self.failures + self.call.tries
    }

    /// Returns true if a host may have run the call.
    fn is_begun(&self) -> bool {
        self.attempts > 0 || self.call.begun
    }

    /// Writes the inbox row of an accepted call, once the call is known not to be a duplicate.
    fn write_row(&mut self, fx: &mut Vec<Effect>) {
        if let Some(sequence) = self.sequence.filter(|_| self.row_held_back) {
            self.row_held_back = false;
            let call = crate::activation::inbox_record::encode(&self.call);
            fx.push(Effect::Accept { sequence, call });
        }
    }

    /// Returns the earliest deadline of any waiter, or the next retry time if that is earlier.
    fn next_deadline(&self) -> Tick {
        let waiters = self.joined.iter().chain(&self.link_waiters).chain(&self.acceptance);
        let waited = waiters.map(|(_, at)| *at).fold(self.call.deadline, Tick::min);
        if self.not_before == Tick::default() { waited } else { waited.min(self.not_before) }
    }

    /// Returns the latest deadline of any caller that waits for the outcome, or [`Tick::NEVER`] for an accepted call.
    fn latest_deadline(&self) -> Tick {
        let waiters = self.joined.iter().chain(&self.link_waiters);
        waiters.map(|(_, at)| *at).fold(self.call.deadline, Tick::max)
    }

    /// Removes and returns the outcome waiters that match the predicate.
    fn take_waiters(&mut self, predicate: impl Fn(&(ReplyTo, Tick)) -> bool) -> Vec<ReplyTo> {
        let joined = self.joined.extract_if(.., |waiter| predicate(waiter));
        let askers = self.link_waiters.extract_if(.., |waiter| predicate(waiter));
        joined.chain(askers).map(|(to, _)| to).collect()
    }

    /// Returns true if a caller waits for the call, or if the call was accepted and so must run.
    fn is_wanted(&self) -> bool {
        let waited_for = !self.joined.is_empty() || !self.link_waiters.is_empty();
        waited_for || !matches!(self.call.reply_to, ReplyTo::Discard) || self.call.asynchronous
    }
}

/// A turn that is running on a host.
#[derive(Debug)]
struct RunningTurn {
    turn_id: u64,
    item: QueuedCall,
    calls_made: u32,
    /// The actors that the turn called, with the request ids of those calls.
    called: Vec<(ActorId, String)>,
    cancelled: bool,
}

/// A turn that a host has completed and whose outputs wait at the output gate.
#[derive(Debug)]
struct SettledTurn {
    number: u64,
    item: QueuedCall,
    outcome: Outcome,
    /// True until a commit that contains the turn is durable. Reads and rejected calls have nothing to commit.
    undurable: bool,
    /// The turn's side effects.
    outputs: Vec<Output>,
    /// The outbox sequence number of the first output, or 0 until the commit is built.
    first_sequence: u64,
    at: Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The actor's row is being loaded.
    Loading,
    /// The actor is loaded and can run turns.
    Active,
}

/// The activation's pending work. It is freed while the actor is idle, to save memory.
#[derive(Debug, Default)]
struct PendingWork {
    mailbox: VecDeque<QueuedCall>,
    /// The host session that is executing the current run.
    session: SessionId,
    run: VecDeque<RunningTurn>,
    /// The flow-control window, if the run is a single streaming turn that has a reader.
    window: Option<streams::Window>,
    /// The node's estimate of when the first turn of the run started.
    head_began: Tick,
    /// When the first turn's timeout started: at the start of the turn, or at the host's last heartbeat.
    head_since: Tick,
    /// When a call last completed.
    ended_at: Tick,
    /// When to next request the outcomes of the running turn's calls, which keeps them from expiring before the turn
    /// completes.
    keep_at: Tick,
    /// The earliest time for the final attempt of the call at the front of the mailbox.
    last_attempt_at: Tick,
    /// True if calls in the mailbox are waiting for a retry delay.
    postponed: bool,
    settled: VecDeque<SettledTurn>,
    /// Calls made by a turn that are held until earlier commits are durable.
    parked: Vec<TurnCall>,
    /// Requests that wait for the outcome at the end of a chain.
    waits: Vec<internal::OutcomeRequest>,
}

impl PendingWork {
    /// Returns the time until which the final attempt of the first call in the mailbox is delayed, or `None` if it is
    /// not delayed.
    fn paused_until(&self, now: Tick) -> Option<Tick> {
        let last = self.mailbox.front().is_some_and(|item| is_last_attempt(item.attempts));
        (last && self.last_attempt_at > now).then_some(self.last_attempt_at)
    }

    /// Iterates over all settled, running and waiting calls, oldest first.
    fn items_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut QueuedCall> {
        (self.settled.iter_mut().map(|settled| &mut settled.item))
            .chain(self.run.iter_mut().map(|running| &mut running.item))
            .chain(self.mailbox.iter_mut())
    }
}

/// Returns true if a turn that has had `attempts` attempts has exactly one left.
const fn is_last_attempt(attempts: u32) -> bool {
    attempts + 1 == limits::TURN_ATTEMPTS_MAX
}

/// One actor in memory.
#[derive(Debug)]
pub struct Activation {
    phase: Phase,
    /// The newest revision, committed or not.
    revision: Revision,
    /// The revision of the last commit that was submitted to the writer.
    submitted: Revision,
    state: Option<StateBlob>,
    tags: Bytes,
    outcomes: Outcomes,
    /// True until the initialisation has succeeded in this activation.
    init_due: bool,
    /// Do not try the initialisation again before this time.
    init_not_before: Tick,
    /// The number of consecutive initialisation attempts that ended with the loss of the host.
    init_attempts: u32,
    /// For snapshot types, when the state must be saved, or [`Tick::NEVER`] if there are no unsaved changes.
    save_at: Tick,
    /// For snapshot types, true while a save is in progress.
    saving: bool,
    last_used: Tick,
    /// The earliest pending wake-up.
    armed: Tick,
    settled_count: u64,
    submitted_count: u64,
    /// The inbox rows of calls that turned out to be duplicates. The next commit deletes them.
    stale_rows: Vec<u64>,
    /// The revision of the last deletion; zero if there was none.
    deleted_at: Revision,
    /// Past states that the next commit adds to the history.
    past: Vec<HistoryInsert>,
    /// The next commit deletes past states below this revision. Zero if there are none to delete.
    forget_below: Revision,
    /// The type's timers, once they have started.
    timers: Box<[timers::IntervalTimer]>,
    /// The delivery outcomes that are cached in memory because no commit stores them.
    outcome_cache: Option<Box<OutcomeCache>>,
    /// Recently completed calls, which later calls may name as their predecessor.
    completed: CompletedCalls,
    /// The error that keeps the actor from making progress.
    blocking_error: Option<Box<CallError>>,
    /// The session whose host did not understand a call, or zero if there is none.
    avoided_session: SessionId,
    busy: Option<Box<PendingWork>>,
}

impl Env<'_> {
    /// Returns the turn timeout for an action, in milliseconds.
    #[must_use]
    pub fn turn_timeout_ms(&self, action: &str) -> u64 {
        let own = self.settings.actions.get(action).map_or(0, |action| action.turn_timeout_ms);
        if own == 0 { self.definition.turn_timeout_ms } else { own }
    }
}

impl Activation {
    /// Creates an activation. It is active immediately if the type has no stored state. Otherwise it waits for
    /// [`Activation::on_loaded`].
    #[must_use]
    pub fn new(env: Env<'_>) -> Self {
        let phase = match env.definition.durability {
            Durability::Volatile => Phase::Active,
            Durability::Durable | Durability::Snapshot => Phase::Loading,
        };
        Self {
            phase,
            revision: Revision::ZERO,
            submitted: Revision::ZERO,
            state: None,
            tags: Bytes::new(),
            outcomes: Outcomes::default(),
            init_due: env.definition.init_action().is_some(),
            init_not_before: Tick::default(),
            init_attempts: 0,
            save_at: Tick::NEVER,
            saving: false,
            last_used: env.now,
            armed: Tick::NEVER,
            settled_count: 0,
            submitted_count: 0,
            stale_rows: Vec::new(),
            deleted_at: Revision::ZERO,
            past: Vec::new(),
            forget_below: Revision::ZERO,
            timers: Box::default(),
            outcome_cache: None,
            completed: CompletedCalls::default(),
            blocking_error: None,
            avoided_session: SessionId::default(),
            busy: None,
        }
    }

    /// Fails every waiting, running and settled call. The activation must be dropped afterwards.
    pub fn fail_all(&mut self, error: &CallError, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.take() else { return };
        let session = busy.session;
        for running in &busy.run {
            fx.push(Effect::CancelTurn { session, turn_id: running.turn_id });
        }
        let items = (busy.settled.into_iter().map(|settled| settled.item))
            .chain(busy.run.into_iter().map(|running| running.item))
            .chain(busy.mailbox);
        for item in items {
            reply_to_all(item, Err(error.clone()), fx);
        }
        for wait in busy.waits {
            refuse(wait.call.reply_to, error.clone(), fx);
        }
    }

    fn busy_mut(&mut self) -> &mut PendingWork {
        self.busy.get_or_insert_with(Box::default)
    }

    /// Requests a wake-up at `at`, unless an earlier one is already pending.
    fn arm(&mut self, at: Tick, fx: &mut Vec<Effect>) {
        if at < self.armed {
            self.armed = at;
            fx.push(Effect::Wake(at));
        }
    }
}

fn accepted(durable: bool) -> Reply {
    Reply { durable, ..Reply::default() }
}

/// Sends an outcome to every waiter of a call.
fn reply_to_all(item: QueuedCall, outcome: Outcome, fx: &mut Vec<Effect>) {
    for (to, deadline) in item.joined.into_iter().chain(item.link_waiters) {
        send_outcome(to, deadline, outcome.clone(), fx);
    }
    for (to, _) in item.acceptance {
        let outcome = outcome.clone().map(|_| accepted(true));
        fx.push(Effect::Reply { to, outcome });
    }
    if !matches!(item.call.reply_to, ReplyTo::Discard) {
        send_outcome(item.call.reply_to, item.call.deadline, outcome, fx);
    }
}

/// Sends an outcome to one waiter.
///
/// If the outcome is a link, the node that replies to the caller follows it: a peer does so itself, and this node uses
/// [`Effect::Follow`]. The link is not followed for a delivery or a broadcast scan, whose sender only needs to know
/// that the call arrived.
fn send_outcome(to: ReplyTo, deadline: Tick, outcome: Outcome, fx: &mut Vec<Effect>) {
    match outcome {
        Ok(Reply { next: Some(link), .. })
            if !to.is_peer()
                && !matches!(to, ReplyTo::Delivery(_) | ReplyTo::Scan(_) | ReplyTo::Discard) =>
        {
            fx.push(Effect::Follow { to, deadline, link });
        }
        outcome => fx.push(Effect::Reply { to, outcome }),
    }
}

#[cfg(test)]
mod tests;
