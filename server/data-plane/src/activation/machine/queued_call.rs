//! A call inside an activation, and the callers that wait for it.

use callboard_types::Tick;

use super::Effect;
use crate::{
    activation::operate::AdminOperation,
    call::{Call, Outcome, Reply, ReplyTo},
};

/// The kind of work that a queued call requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    /// A turn on a host.
    Turn { read_only: bool, alone: bool },
    /// A read of the state from memory.
    Read,
    /// The actor's initialisation.
    Init,
    /// An operator's operation on the actor.
    Admin(AdminOperation),
    /// An action of a workflow, which the node runs itself.
    BuiltIn { mutates: bool },
}

impl Work {
    /// Returns true if the work may change stored data, and so must be applied at most once per request id.
    pub(super) fn mutates(self) -> bool {
        match self {
            Self::Turn { read_only, .. } => !read_only,
            Self::Admin(operation) => operation.mutates(),
            Self::BuiltIn { mutates } => mutates,
            Self::Read | Self::Init => false,
        }
    }
}

/// A call in the activation, with its waiters and its progress.
#[derive(Debug)]
pub(super) struct QueuedCall {
    /// The call. It is boxed because it moves through three queues, which are reallocated whenever an idle actor
    /// becomes busy.
    pub(super) call: Box<Call>,
    pub(super) work: Work,
    pub(super) id_hash: u64,
    pub(super) fingerprint: u64,
    /// Retries of the call that wait for the same outcome, each with its own deadline.
    pub(super) joined: Vec<(ReplyTo, Tick)>,
    /// Callers whose call was piped or forwarded to this one, and who wait for its outcome. Each has its own deadline.
    pub(super) link_waiters: Vec<(ReplyTo, Tick)>,
    /// Callers that wait for the call to be durably accepted, each with its own deadline.
    pub(super) acceptance: Vec<(ReplyTo, Tick)>,
    /// The index of the timer that fired, if this is a timer's turn and not a call.
    pub(super) timer: Option<u8>,
    /// The call's sequence number in the shard's inbox, if it has one.
    pub(super) sequence: Option<u64>,
    /// True while the inbox row must not be written yet, because the call may be a duplicate.
    pub(super) row_held_back: bool,
    /// True once the inbox row is known to be durable, whether or not a caller still waits for that.
    pub(super) row_durable: bool,
    /// True if the call moves to the backlog once its inbox row is durable. It must not run before it is replayed.
    pub(super) moves_to_backlog: bool,
    /// True while the store is being searched for an earlier outcome of the call.
    pub(super) checking: bool,
    /// True if the call is a follower whose predecessor has not been delivered. It is then not in the mailbox.
    pub(super) awaits_predecessor: bool,
    pub(super) attempts: u32,
    /// The number of times that the action failed and was scheduled for a retry.
    pub(super) failures: u32,
    /// The earliest time for the next retry.
    pub(super) not_before: Tick,
    /// True if a host did not understand the call, so it was sent to another host.
    pub(super) rerouted: bool,
    /// True if an operator cancelled the call while a host was running it.
    pub(super) stopped: bool,
    /// True if a purge of the actor arrived after the call, which is therefore cancelled instead of run.
    pub(super) is_purged: bool,
    pub(super) arrived: Tick,
    /// When the call began to wait for its next attempt. Earlier attempts and retry delays do not count as time in the
    /// mailbox.
    pub(super) due: Tick,
}

impl QueuedCall {
    /// Returns the projection's generation if this is a change from a source's outbox.
    pub(super) fn change_generation(&self) -> Option<u64> {
        crate::activation::changes::generation_of(&self.call).filter(|_| self.call.delivery)
    }

    /// Returns true if the call takes part in a rebuild: it is a change, or the projection's own actors have made it.
    pub(super) fn follows_changes(&self, projection: &str) -> bool {
        let caller = self.call.lineage.as_ref().and_then(|lineage| lineage.caller.as_ref());
        self.change_generation().is_some() || caller.is_some_and(|it| *it.actor_type == *projection)
    }

    pub(super) fn new(call: Call, work: Work, now: Tick) -> Self {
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
            awaits_predecessor: false,
            attempts: 0,
            failures: 0,
            not_before: Tick::default(),
            rerouted: false,
            stopped: false,
            is_purged: false,
            arrived: now,
            due: now,
        }
    }

    /// Returns the number of times that the call was sent to a host.
    pub(super) fn tried(&self) -> u32 {
        self.attempts + self.failures + self.call.tries
    }

    /// Returns true if a host may have run the call.
    pub(super) fn is_begun(&self) -> bool {
        self.attempts > 0 || self.call.begun
    }

    /// Writes the inbox row of an accepted call, once the call is known not to be a duplicate.
    pub(super) fn write_row(&mut self, fx: &mut Vec<Effect>) {
        if let Some(sequence) = self.sequence.filter(|_| self.row_held_back) {
            self.row_held_back = false;
            let call = crate::activation::inbox_record::encode(&self.call);
            fx.push(Effect::Accept { sequence, call });
        }
    }

    /// Returns the earliest deadline of any waiter, or the next retry time if that is earlier.
    pub(super) fn next_deadline(&self) -> Tick {
        let waiters = self.joined.iter().chain(&self.link_waiters).chain(&self.acceptance);
        let waited = waiters.map(|(_, at)| *at).fold(self.call.deadline, Tick::min);
        if self.not_before == Tick::default() { waited } else { waited.min(self.not_before) }
    }

    /// Returns the latest deadline of any caller that waits for the outcome, or [`Tick::NEVER`] for an accepted call.
    pub(super) fn latest_deadline(&self) -> Tick {
        let waiters = self.joined.iter().chain(&self.link_waiters);
        waiters.map(|(_, at)| *at).fold(self.call.deadline, Tick::max)
    }

    /// Removes and returns the outcome waiters that match the predicate.
    pub(super) fn take_waiters(
        &mut self,
        predicate: impl Fn(&(ReplyTo, Tick)) -> bool,
    ) -> Vec<ReplyTo> {
        let joined = self.joined.extract_if(.., |waiter| predicate(waiter));
        let linked = self.link_waiters.extract_if(.., |waiter| predicate(waiter));
        joined.chain(linked).map(|(to, _)| to).collect()
    }

    /// Returns true if a caller waits for the call, or if the call was accepted and so must run.
    pub(super) fn is_wanted(&self) -> bool {
        let waited_for = !self.joined.is_empty() || !self.link_waiters.is_empty();
        waited_for || !matches!(self.call.reply_to, ReplyTo::Discard) || self.call.asynchronous
    }

    /// Returns true if the inbox row of an accepted call has been submitted but is not durable yet.
    pub(super) fn is_row_pending(&self) -> bool {
        self.sequence.is_some() && !self.row_held_back && !self.row_durable
    }

    /// Returns true if the sender retries the call from its own outbox row and no caller waits for the outcome.
    pub(super) fn is_retried_by_sender(&self) -> bool {
        let by_row =
            matches!(self.call.reply_to, ReplyTo::Delivery(_)) || self.call.reply_to.is_peer();
        self.call.delivery && by_row && self.call.hops.is_none() && self.link_waiters.is_empty()
    }
}

pub(super) fn accepted(durable: bool) -> Reply {
    Reply { durable, ..Reply::default() }
}

/// Sends an outcome to every waiter of a call.
pub(super) fn reply_to_all(item: QueuedCall, outcome: Outcome, fx: &mut Vec<Effect>) {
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
/// The outcome of a pipe or forward is a link to the actor that has the real reply. For a caller on this node,
/// [`Effect::Follow`] fetches that reply. Another node receives the link and follows it itself. A delivery or a
/// broadcast scan does not need the reply.
pub(super) fn send_outcome(to: ReplyTo, deadline: Tick, outcome: Outcome, fx: &mut Vec<Effect>) {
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
