//! Hands a function its next event: an outcome, a signal or the run's cancellation.

use super::{
    asked::Asked,
    catch_up::CatchUp,
    deferred::Deferred,
    held_limits::HeldLimits,
    history::History,
    host::HostLink,
    lag::Lag,
    lost_clean_ups::{self, LostCleanUps},
    pacing::Pacing,
    request::has_capacity,
    tentative::Tentative,
    waits::{self, Receiver},
};
use crate::{context::Context, pending::Stop, state::RunState};

/// What may reach the function next.
#[derive(Clone, Copy, Debug)]
pub(super) struct Next {
    receiver: Option<Receiver>,
    /// True if the next outcome must wait until the function has reacted to the last one.
    pub(super) is_held: bool,
    /// True if it must also wait until the decision that stops it is stored, because that can replace it.
    awaits_decision: bool,
}

/// The events that an execution may add to the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// None, because it only replays.
    Replay,
    All,
    /// None, because a later execution receives them.
    Ending,
}

/// The next step of a catch-up.
#[derive(Debug)]
pub(super) enum Progress {
    None,
    Begin(Box<Asked>),
    /// All other requests may begin.
    Ended,
}

#[derive(Debug, Default)]
pub(super) struct Delivery {
    pub(super) pacing: Pacing,
    pub(super) catch_up: CatchUp,
    pub(super) lag: Lag,
    pub(super) limits: HeldLimits,
    pub(super) clean_ups: LostCleanUps,
    /// True once the function has ended, so that it receives no more signals.
    pub(super) has_returned: bool,
}

impl Delivery {
    /// `requests` counts those that have not begun.
    pub(super) fn next(
        &mut self,
        state: &mut RunState,
        history: &History,
        host: &HostLink,
        (tentative, requests): (&Tentative, usize),
    ) -> Next {
        let receiver = waits::next_receiver(&mut state.waiting, &history.signals);
        let receiver = receiver.filter(|_| !self.has_returned);
        let pacing = &self.pacing;
        let woken = usize::from(pacing.has_woken_rival(history));
        self.catch_up.observe(state, history, requests + woken);
        let awaits_decision = history.peek().is_some_and(|(_, it)| tentative.stops(&it.name));
        let is_held = awaits_decision
            || !self.has_returned
                && pacing.may_signal_precede(history, receiver.map(|it| it.arrival))
            || pacing.may_race_precede(history)
            || host.is_prompt()
                && (pacing.may_patch_precede(history)
                    || Pacing::may_request_precede(history)
                    || self.clean_ups.holds_next(history)
                    || self.catch_up.is_active() && Pacing::may_due_operation_precede(history));
        Next { receiver, is_held, awaits_decision }
    }

    /// Picks the waits that may receive a missed event first, and then the operations that are due before the next event.
    pub(super) fn catch_up(
        &mut self,
        cx: &mut Context<'_>,
        state: &RunState,
        (history, host): (&History, &mut HostLink),
        (deferred, tentative): (&mut Deferred, &Tentative),
    ) -> Progress {
        let catch_up = &mut self.catch_up;
        let has_room = has_capacity(state);
        let may_begin = |it: &_| has_room && !catch_up.holds(cx, history, it);
        if let Some(wait) = deferred.take_wait(tentative, may_begin) {
            return Progress::Begin(Box::new(wait));
        }
        let has_ended = if self.has_returned {
            catch_up.try_end_after_return(history)
        } else if host.may_react(cx) {
            false
        } else if has_room
            && let Some(name) = catch_up.admit(cx, state, history, deferred.open(tentative))
            && let Some(due) = deferred.remove(|it| it.name == name)
        {
            return Progress::Begin(Box::new(due));
        } else {
            catch_up.try_end(state, history)
        };
        if has_ended { Progress::Ended } else { Progress::None }
    }

    /// Sends the next outcome to the function. Returns false if there is none.
    pub(super) fn release(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        (history, host): (&mut History, &mut HostLink),
    ) -> bool {
        let Some((_, outcome)) = history.peek() else { return false };
        self.catch_up.on_woken(history, outcome);
        self.lag.on_woken(cx, state, history, outcome);
        self.limits.on_woken(outcome);
        self.clean_ups.on_woken(history, outcome);
        lost_clean_ups::check_outcome(cx, state, history, outcome);
        self.pacing.release(cx, history, host)
    }

    /// Delivers an event that depends on which operations the function has requested or cancelled so far. Returns false if
    /// there is none, or if the function has yet to react to the last one.
    pub(super) fn deliver_after_reaction(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        (history, host): (&mut History, &mut HostLink),
        (next, scope): (Next, Scope),
    ) -> bool {
        let is_open = scope == Scope::All && history.order.is_open();
        let receiver = next.receiver.filter(|it| is_open && it.arrival < history.position());
        if history.decisions.has_reached_cancellation(&history.order) && receiver.is_none() {
            if scope == Scope::Ending || host.may_react(cx) {
                return false;
            }
            history.decisions.deliver_cancellation(&mut history.order);
            state.waiting.stop(cx, Stop::Cancelled, |it| !it.shielded);
            return true;
        }
        let skippable = history.order.skippable();
        if !(next.is_held || receiver.is_some() || skippable.is_some()) || !host.await_reaction(cx)
        {
            return false;
        }
        match (receiver, skippable) {
            (_, Some(rank)) => history.pass(rank),
            (Some(receiver), _) => receiver.receive(cx, state, history),
            (None, None) => {
                return !next.awaits_decision && self.release(cx, state, (history, host));
            }
        }
        true
    }
}
