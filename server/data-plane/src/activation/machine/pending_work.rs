//! The three queues that a call passes through: the mailbox, the run on a host, and the output gate.

use std::collections::VecDeque;

use callboard_types::{ActorId, SessionId, Tick, limits};

use super::{
    Effect, QueuedCall, TurnCall,
    followers::{self, Followers},
    internal::OutcomeRequest,
    streams::Window,
};
use crate::{call::Outcome, deliveries::Output};

/// A turn that is running on a host.
#[derive(Debug)]
pub(super) struct RunningTurn {
    pub(super) turn_id: u64,
    pub(super) item: QueuedCall,
    pub(super) calls_made: u32,
    /// The actors that the turn called, with the request ids of those calls.
    pub(super) called: Vec<(ActorId, String)>,
    pub(super) cancelled: bool,
    /// True if the turn was sent as a follower, which the host skips unless the previous turn succeeds in time.
    pub(super) is_conditional: bool,
}

impl RunningTurn {
    pub(super) fn new(turn_id: u64, item: QueuedCall) -> Self {
        Self {
            turn_id,
            item,
            calls_made: 0,
            called: Vec::new(),
            cancelled: false,
            is_conditional: false,
        }
    }
}

/// A turn that a host has completed and whose outputs wait at the output gate.
#[derive(Debug)]
pub(super) struct SettledTurn {
    pub(super) number: u64,
    pub(super) item: QueuedCall,
    pub(super) outcome: Outcome,
    /// True until a commit that contains the turn is durable. Reads and rejected calls have nothing to commit.
    pub(super) undurable: bool,
    /// The turn's side effects.
    pub(super) outputs: Vec<Output>,
    /// The outbox sequence number of the first output, or 0 until the commit is built.
    pub(super) first_sequence: u64,
    pub(super) at: Tick,
}

/// The activation's pending work. It is freed while the actor is idle, to save memory.
#[derive(Debug, Default)]
pub(super) struct PendingWork {
    pub(super) mailbox: VecDeque<QueuedCall>,
    pub(super) followers: Followers,
    /// The host session that is executing the current run.
    pub(super) session: SessionId,
    pub(super) run: VecDeque<RunningTurn>,
    /// The generation on whose next state the current run executes, or `None` if it executes on the actor's state.
    pub(super) run_generation: Option<u64>,
    /// The flow-control window, if the run is a single streaming turn that has a reader.
    pub(super) window: Option<Window>,
    /// The node's estimate of when the first turn of the run started.
    pub(super) head_began: Tick,
    /// When the first turn's timeout started: at the start of the turn, or at the host's last heartbeat.
    pub(super) head_since: Tick,
    /// When a call last completed.
    pub(super) ended_at: Tick,
    /// When to next renew the outcomes of the calls that the running turn has made, so that they do not expire.
    pub(super) renew_at: Tick,
    /// The earliest time for the final attempt of the call at the front of the mailbox.
    pub(super) last_attempt_at: Tick,
    /// True if calls in the mailbox are waiting for a retry delay.
    pub(super) postponed: bool,
    pub(super) settled: VecDeque<SettledTurn>,
    /// Calls made by a turn that are held until earlier commits are durable.
    pub(super) parked: Vec<TurnCall>,
    /// Requests that wait for the outcome at the end of a chain of pipes and forwards.
    pub(super) waits: Vec<OutcomeRequest>,
}

impl PendingWork {
    /// Returns the time until which the final attempt of the first call in the mailbox is delayed, or `None` if it is
    /// not delayed.
    pub(super) fn paused_until(&self, now: Tick) -> Option<Tick> {
        let last = self.mailbox.front().is_some_and(|item| is_last_attempt(item.attempts));
        (last && self.last_attempt_at > now).then_some(self.last_attempt_at)
    }

    /// Cancels the running turns at their host. Returns all calls, oldest first, and the outcome requests.
    pub(super) fn cancel_all(
        mut self,
        fx: &mut Vec<Effect>,
    ) -> (impl Iterator<Item = QueuedCall> + use<>, Vec<OutcomeRequest>) {
        self.followers.reject_all(fx);
        let session = self.session;
        fx.extend(
            self.run.iter().map(|turn| Effect::CancelTurn { session, turn_id: turn.turn_id }),
        );
        let calls = (self.settled.into_iter().map(|settled| settled.item))
            .chain(self.run.into_iter().map(|running| running.item))
            .chain(self.mailbox);
        (calls, self.waits)
    }

    /// Lets the follower of a call run, because that call has been delivered.
    pub(super) fn release_follower(&mut self, predecessor: u64, now: Tick) {
        if let Some(next) = self.run.front_mut().filter(|it| it.item.call.after == predecessor) {
            next.item.awaits_predecessor = false;
        } else if let Some(item) = self.followers.release(predecessor) {
            self.mailbox.push_back(QueuedCall { awaits_predecessor: false, due: now, ..item });
        }
    }

    /// Rejects all followers, even those in the mailbox, because their predecessors may have to run again.
    pub(super) fn reject_followers(&mut self, fx: &mut Vec<Effect>) {
        self.followers.reject_all(fx);
        for item in std::mem::take(&mut self.mailbox) {
            if item.call.is_follower() {
                followers::reject(item, fx);
            } else {
                self.mailbox.push_back(item);
            }
        }
    }

    /// Returns a turn of a run that has ended early to the front of the mailbox, or to the followers.
    pub(super) fn requeue(&mut self, item: QueuedCall, fx: &mut Vec<Effect>) {
        if item.awaits_predecessor {
            self.followers.take_back(item, fx);
        } else {
            self.mailbox.push_front(item);
        }
    }

    /// Returns the number of turns in the run that do not count against the mailbox limit yet.
    pub(super) fn followers_in_run(&self) -> usize {
        self.run.iter().filter(|turn| turn.item.awaits_predecessor).count()
    }

    /// Iterates over all calls, including the followers, in any order.
    pub(super) fn all_mut(&mut self) -> impl Iterator<Item = &mut QueuedCall> {
        (self.followers.iter_mut().chain(&mut self.mailbox))
            .chain(self.run.iter_mut().map(|running| &mut running.item))
            .chain(self.settled.iter_mut().map(|settled| &mut settled.item))
    }

    /// Returns true if a firing of the interval timer is waiting or running.
    pub(super) fn has_firing(&self, timer: u8) -> bool {
        let running = self.run.iter().map(|running| &running.item);
        running.chain(&self.mailbox).any(|item| item.timer == Some(timer))
    }

    /// Iterates over all settled, running and waiting calls, oldest first.
    pub(super) fn items_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut QueuedCall> {
        (self.settled.iter_mut().map(|settled| &mut settled.item))
            .chain(self.run.iter_mut().map(|running| &mut running.item))
            .chain(self.mailbox.iter_mut())
    }
}

/// Returns true if a turn that has had `attempts` attempts has exactly one left.
pub(super) const fn is_last_attempt(attempts: u32) -> bool {
    attempts + 1 == limits::TURN_ATTEMPTS_MAX
}
