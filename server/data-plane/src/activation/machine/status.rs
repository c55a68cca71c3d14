//! Read-only accessors through which the worker and operators inspect an activation.

use callboard_types::{ErrorKind, Revision, SessionId, Tick, limits};

use super::{Activation, Env, Phase, QueuedCall, Work};
use crate::{activation::operate::AdminOperation, call::Call, priority::Priority};

/// An actor's current activity, or the reason why its next call is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The actor has no calls.
    Idle,
    /// A host is running a turn.
    Running,
    /// The actor's row or an outcome is being read from the store.
    Loading,
    /// Turns are being committed.
    Committing,
    /// No host has the next action.
    NoHost,
    /// Every host is at its concurrency limit, or the node is holding turns back.
    Queued,
    /// A call is waiting for its next attempt.
    Retrying,
    /// A caller is waiting for the result of a pipe or forward.
    PassedOn,
}

/// A view of a waiting or running call.
#[derive(Clone, Copy, Debug)]
pub struct CallView<'a> {
    /// The call.
    pub call: &'a Call,
    /// When the call reached the actor, or became due again after an attempt.
    pub arrived: Tick,
    /// When the call's turn started, or when the call arrived if it is still waiting.
    pub since: Tick,
    /// The number of times that the call has been sent to a host.
    pub attempts: u32,
}

impl QueuedCall {
    fn view(&self) -> CallView<'_> {
        CallView {
            call: &self.call,
            arrived: self.due,
            since: self.arrived,
            attempts: self.tried(),
        }
    }
}

impl Activation {
    /// Returns true if the actor's row must be loaded before any turn can run.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.phase == Phase::Loading
    }

    /// Returns the number of waiting and running calls.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.busy.as_ref().map_or(0, |busy| busy.mailbox.len() + busy.run.len())
    }

    /// Returns the number of calls in the activation, including followers, settled turns and outcome requests.
    #[must_use]
    pub fn call_count(&self) -> usize {
        let busy = self.busy.as_ref();
        busy.map_or(0, |busy| {
            self.depth() + busy.followers.len() + busy.settled.len() + busy.waits.len()
        })
    }

    /// Returns true if calls wait for their turn, and nothing else is in progress.
    #[must_use]
    pub fn only_waits(&self) -> bool {
        self.busy.as_ref().is_some_and(|busy| {
            let is_working = busy.run.len() + busy.settled.len() + busy.waits.len() > 0;
            !is_working && !busy.mailbox.is_empty()
        })
    }

    /// Returns true if a host is running the `init` action.
    #[must_use]
    pub fn is_running_init(&self) -> bool {
        let head = self.busy.as_ref().and_then(|busy| busy.run.front());
        head.is_some_and(|running| running.item.work == Work::Init)
    }

    /// Returns the number of turns at a host, and the number at the output gate.
    #[must_use]
    pub fn turns_in_progress(&self) -> (usize, usize) {
        // The commits of a run or a stream are not turns that a backlog has caused.
        let at_gate = |settled: usize| if self.is_built_in() { 0 } else { settled };
        self.busy.as_ref().map_or((0, 0), |busy| (busy.run.len(), at_gate(busy.settled.len())))
    }

    /// Returns the priority of the first call in the mailbox. Interval timers cannot form a backlog, and are not delayed.
    #[must_use]
    pub fn next_priority(&self) -> Priority {
        let next = self.busy.as_ref().and_then(|busy| busy.mailbox.front());
        next.filter(|item| item.timer.is_none() && matches!(item.work, Work::Turn { .. }))
            .map_or(Priority::Interactive, |item| item.call.priority())
    }

    /// Returns true if calls are waiting and all of them can still be rejected, because none was durably accepted. A purge
    /// is never rejected, because it creates no actor.
    #[must_use]
    pub fn has_only_rejectable_calls(&self) -> bool {
        let mailbox = self.busy.as_ref().map(|busy| &busy.mailbox);
        let is_rejectable = |item: &QueuedCall| {
            !item.row_durable && item.work != Work::Admin(AdminOperation::Purge)
        };
        mailbox.is_some_and(|all| !all.is_empty() && all.iter().all(is_rejectable))
    }

    /// Returns true if the activation has calls or a save is in progress.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.call_count() > 0 || self.snapshot.is_saving()
    }

    /// Returns the number of calls at the front of the mailbox whose action satisfies `able`.
    #[must_use]
    pub fn runnable_prefix_len(&self, able: impl Fn(&str) -> bool) -> usize {
        let mailbox = self.busy.iter().flat_map(|busy| busy.mailbox.iter());
        mailbox.take_while(|item| able(&item.call.action)).count()
    }

    /// Returns the action at the front of the mailbox, or `None` if the initialisation must run first.
    #[must_use]
    pub fn next_action(&self) -> Option<&str> {
        if self.init.is_pending() {
            return None;
        }
        let busy = self.busy.as_ref()?;
        busy.mailbox.front().map(|item| item.call.action.as_str())
    }

    /// Returns the newest revision, committed or not.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.state.revision()
    }

    /// Returns the session, turn id and call of the running turn.
    #[must_use]
    pub fn running(&self) -> Option<(SessionId, u64, CallView<'_>)> {
        let busy = self.busy.as_ref()?;
        let head = busy.run.front()?;
        Some((busy.session, head.turn_id, CallView { since: busy.head_began, ..head.item.view() }))
    }

    /// Returns the call of the given turn, if that turn is running on the given session.
    #[must_use]
    pub fn running_as(&self, session: SessionId, turn_id: u64) -> Option<CallView<'_>> {
        let (runs, id, held) = self.running()?;
        ((runs, id) == (session, turn_id)).then_some(held)
    }

    /// Iterates over the calls queued behind the running turn, in order.
    pub fn waiting(&self) -> impl Iterator<Item = CallView<'_>> {
        self.busy.iter().flat_map(|busy| {
            let handed_out = busy.run.iter().skip(1).map(|running| &running.item);
            // Followers count as waiting at their sender.
            handed_out
                .filter(|item| !item.awaits_predecessor)
                .chain(&busy.mailbox)
                .map(QueuedCall::view)
        })
    }

    /// Returns true if the running turn has timed out, so that [`on_timer`](Self::on_timer) will take it from its host.
    #[must_use]
    pub fn is_turn_overdue(&self, env: Env<'_>) -> bool {
        self.armed <= env.now && self.turn_deadline(env) <= env.now
    }

    /// Returns the number of the turn that must be committed before the most recent turn's reply is sent, or `None` if
    /// no commit is pending.
    #[must_use]
    pub fn awaited_commit(&self) -> Option<u64> {
        let mut newest_first = self.busy.as_ref()?.settled.iter().rev();
        newest_first.find(|settled| settled.undurable).map(|settled| settled.number)
    }

    /// Iterates over the action and completion time of each turn that a commit up to number `up_to` makes durable.
    pub fn committed_by(&self, up_to: u64) -> impl Iterator<Item = (&str, Tick)> {
        let settled = self.busy.iter().flat_map(|busy| &busy.settled);
        let turns = settled.take_while(move |it| it.number <= up_to).filter(|it| it.undurable);
        turns.map(|it| (it.item.call.action.as_str(), it.at))
    }

    /// Returns true if the activation has calls but has completed none for [`STUCK_AFTER_MS`](limits::STUCK_AFTER_MS).
    #[must_use]
    pub fn is_stuck(&self, now: Tick) -> bool {
        let Some(busy) = self.busy.as_ref() else { return false };
        let fronts = [
            busy.settled.front().map(|settled| &settled.item),
            busy.run.front().map(|running| &running.item).filter(|_| !self.is_workflow()),
            busy.mailbox.front(),
        ];
        let oldest = fronts.into_iter().flatten().map(|item| item.arrived).min();
        oldest.is_some_and(|at| at.max(busy.ended_at).plus_millis(limits::STUCK_AFTER_MS) <= now)
    }

    /// Returns true if a call is running or needs a host now. Interval timers and `init` alone do not count, because
    /// they run only while a host is connected anyway. Neither does a call that waits for its next attempt.
    #[must_use]
    pub fn has_due_call(&self, now: Tick) -> bool {
        let Some(busy) = self.busy.as_ref() else { return false };
        let needs_host = |item: &QueuedCall| match item.work {
            Work::Turn { .. } => item.timer.is_none() && item.not_before <= now,
            Work::Read | Work::Admin(_) => self.init.is_pending() && self.phase == Phase::Active,
            Work::Init | Work::BuiltIn { .. } => false,
        };
        let pauses = busy.paused_until(now).is_some() || self.init.delayed_until(now).is_some();
        busy.run.iter().any(|running| needs_host(&running.item))
            || (!pauses && busy.mailbox.iter().any(needs_host))
    }

    /// Returns the actor's current activity.
    #[must_use]
    pub fn condition(&self, env: Env<'_>) -> Condition {
        if self.is_loading() {
            return Condition::Loading;
        }
        let Some(busy) = self.busy.as_ref() else { return Condition::Idle };
        let unserved = self.blocking_error().is_some_and(|error| error.kind == ErrorKind::NoHost);
        let pauses =
            busy.paused_until(env.now).is_some() || self.init.delayed_until(env.now).is_some();
        match busy.mailbox.front() {
            _ if !busy.run.is_empty() => Condition::Running,
            _ if !busy.settled.is_empty() => Condition::Committing,
            Some(next) if next.checking => Condition::Loading,
            Some(next) if next.moves_to_backlog => Condition::Committing,
            Some(_) if !env.hosted || unserved => Condition::NoHost,
            Some(next) if pauses || next.not_before > env.now => Condition::Retrying,
            Some(_) => Condition::Queued,
            None if !busy.waits.is_empty() && !self.is_built_in() => Condition::PassedOn,
            None => Condition::Idle,
        }
    }
}
