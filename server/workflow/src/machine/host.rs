//! The conversation with an execution's host: sends responses, and finds out when the function only waits for the node.
//!
//! Silence does not prove that a function is idle, because a parallel branch may be about to make a request. Suspending
//! it then would stall that branch. The host must therefore confirm an idle check.
//!
//! A quick check only establishes that the function has *reacted* to every outcome so far.

use callboard_proto::host::v1::{
    ForeignWait, WorkflowEmpty, WorkflowIdleCheck, WorkflowResponse, node_frame::Frame,
    workflow_response::Response,
};
use callboard_types::Tick;

use crate::{
    context::Context,
    journal::{Entry, Kind},
    pending::Stop,
};

/// The silence after which an idle check is sent, in milliseconds. Most calls to actors end sooner.
const CHECK_AFTER_MS: u64 = 10;
/// The interval at which a check is repeated while it is unanswered or reports a foreign wait, in milliseconds.
const CHECK_AGAIN_MS: u64 = 1_000;
/// How long a stopped branch has to request its clean-up, in milliseconds.
const REACTION_WAIT_MS: u64 = 5_000;
/// A quick check that takes this long is slow, in milliseconds. Hosts of release 0.2.0 answer after a fixed pause.
const SLOW_CHECK_MS: u64 = 90;
/// The number of consecutive slow checks after which a replay no longer waits for each reaction.
const SLOW_CHECKS_MAX: u32 = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Check {
    #[default]
    NotSent,
    /// The answer to this check or to a later one counts.
    Sent(u32),
    Confirmed,
}

#[derive(Debug, Default)]
pub(super) struct HostLink {
    /// The execution's turn, once it has been dispatched.
    pub(super) turn_id: Option<u64>,
    /// The number that the host has received for the execution.
    pub(super) number: u32,
    /// True while the host may start a step without telling the node.
    pub(super) is_eager: bool,
    /// True from a wake-up that allows an eager step until the function has reacted to it.
    has_eager_wake: bool,
    /// True if one of the unsent responses wakes the function.
    has_new_wake: bool,
    /// The wait that the host has named instead of confirming the last idle check.
    pub(super) foreign_wait: Option<ForeignWait>,
    /// The time of the last request or response.
    active_at: Tick,
    idle: Check,
    quick: Check,
    /// True if a check of either kind has shown that the function has reacted.
    has_reacted: bool,
    checks: u32,
    slow_checks: u32,
    checked_at: Tick,
}

impl HostLink {
    pub(super) fn on_dispatched(&mut self, number: u32, is_eager: bool) {
        self.number = number;
        self.is_eager = is_eager;
        self.has_eager_wake = is_eager;
    }

    pub(super) fn on_activity(&mut self, now: Tick) {
        self.active_at = now;
        self.idle = Check::NotSent;
        self.foreign_wait = None;
    }

    /// Notes that the function is running. A check that is still unanswered covers this request.
    pub(super) fn on_operation(&mut self) {
        self.has_reacted = false;
        self.has_eager_wake = false;
        if self.quick == Check::Confirmed {
            self.quick = Check::NotSent;
        }
    }

    pub(super) fn on_idle(&mut self, number: u32, foreign_wait: Option<ForeignWait>, now: Tick) {
        let is_answered = |check: Check| matches!(check, Check::Sent(first) if number >= first);
        if is_answered(self.quick) {
            let is_slow = now.millis_after(self.checked_at) >= SLOW_CHECK_MS;
            self.slow_checks = if is_slow { self.slow_checks + 1 } else { 0 };
            self.quick = Check::Confirmed;
            self.has_reacted = true;
        }
        if is_answered(self.idle) {
            self.has_reacted = true;
            if foreign_wait.is_none() {
                self.idle = Check::Confirmed;
            }
            self.foreign_wait = foreign_wait;
        }
        self.has_eager_wake &= !self.has_reacted;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.idle == Check::Confirmed
    }

    pub(super) fn is_prompt(&self) -> bool {
        self.slow_checks < SLOW_CHECKS_MAX
    }

    pub(super) fn has_reacted(&self) -> bool {
        self.has_reacted
    }

    /// Returns how often the pending idle check has been repeated.
    pub(super) fn repeated_checks(&self) -> u32 {
        if let Check::Sent(first) = self.idle { self.checks.wrapping_sub(first) } else { 0 }
    }

    /// Returns true if the host has answered a quick check, and sends one otherwise. The other kind does not count,
    /// because a host may pause its unread waits only at a quick check.
    pub(super) fn await_reaction(&mut self, cx: &mut Context<'_>) -> bool {
        if self.quick == Check::NotSent {
            // The time for which the function has waited must not count as the time that it takes to answer.
            self.on_activity(cx.now.tick);
            self.quick = Check::Sent(self.send_check(cx, true));
        }
        self.quick == Check::Confirmed
    }

    /// Returns true until the function has reacted to the last outcome, or has had enough time for that.
    pub(super) fn may_react(&mut self, cx: &mut Context<'_>) -> bool {
        self.silent_ms(cx.now.tick) < REACTION_WAIT_MS && !self.await_reaction(cx)
    }

    /// Returns false while the request for an eager step may be on its way, unless the host is silent. The next execution
    /// would repeat that step.
    pub(super) fn has_sent_requests(&mut self, cx: &mut Context<'_>) -> bool {
        !self.has_eager_wake
            || self.await_reaction(cx)
            || self.silent_ms(cx.now.tick) >= REACTION_WAIT_MS
    }

    pub(super) fn silent_ms(&self, now: Tick) -> u64 {
        now.millis_after(self.active_at)
    }

    /// Returns the time of the next check. `is_waiting` is true if the function has pending requests.
    pub(super) fn check_at(&self, is_waiting: bool) -> Tick {
        match (self.idle, self.quick) {
            (Check::Sent(_), _) | (_, Check::Sent(_)) => {
                self.checked_at.plus_millis(CHECK_AGAIN_MS)
            }
            (Check::NotSent, _) if is_waiting => self.active_at.plus_millis(CHECK_AFTER_MS),
            (Check::NotSent, _) => self.active_at.plus_millis(CHECK_AGAIN_MS),
            (Check::Confirmed, _) => Tick::NEVER,
        }
    }

    /// Repeats an unanswered quick check. The proxy of release 0.2.0 can drop one.
    pub(super) fn repeat_quick_check(&mut self, cx: &mut Context<'_>) {
        if matches!(self.quick, Check::Sent(_)) && self.check_at(true) <= cx.now.tick {
            self.send_check(cx, true);
        }
    }

    pub(super) fn check_if_due(&mut self, cx: &mut Context<'_>, is_waiting: bool) {
        if self.check_at(is_waiting) <= cx.now.tick {
            let number = self.send_check(cx, false);
            if self.idle == Check::NotSent {
                self.idle = Check::Sent(number);
            }
        }
    }

    fn send_check(&mut self, cx: &mut Context<'_>, quick: bool) -> u32 {
        self.checks = self.checks.wrapping_add(1);
        self.checked_at = cx.now.tick;
        let turn_id = self.turn_id.unwrap_or_default();
        cx.changes.frames.push(Frame::IdleCheck(WorkflowIdleCheck {
            turn_id,
            number: self.checks,
            quick,
        }));
        self.checks
    }

    /// Sends a response that wakes no branch.
    pub(super) fn respond(&mut self, cx: &mut Context<'_>, index: u32, response: Option<Response>) {
        self.send(cx, WorkflowResponse { index, response, ..WorkflowResponse::default() });
    }

    /// Sends an outcome that has no entry.
    pub(super) fn wake(&mut self, cx: &mut Context<'_>, index: u32, response: Option<Response>) {
        self.expect_reaction();
        self.respond(cx, index, response);
    }

    /// Sends the winner of a race before that decision has an entry.
    pub(super) fn answer_race(&mut self, cx: &mut Context<'_>, index: u32, winner: &str) {
        self.wake(cx, index, Some(Response::Winner(winner.to_owned())));
    }

    /// Fails an operation that has no entry.
    pub(super) fn refuse(&mut self, cx: &mut Context<'_>, index: u32, name: &str, stop: Stop) {
        let error = stop.error_of(name).to_proto();
        self.wake(cx, index, Some(Response::Error(error)));
    }

    /// Sets the field `eager` of the unsent responses. `is_sequential` is true if no operation is in progress.
    pub(super) fn set_eager(&mut self, cx: &mut Context<'_>, is_eager: bool, is_sequential: bool) {
        self.has_eager_wake |= std::mem::take(&mut self.has_new_wake) && is_eager;
        for frame in &mut cx.changes.frames {
            if let Frame::WorkflowResponse(response) = frame {
                response.eager = is_eager;
                self.is_eager = is_eager && is_sequential;
            }
        }
    }

    /// Responds with the outcome of an operation.
    pub(super) fn respond_with(&mut self, cx: &mut Context<'_>, index: u32, entry: Entry) {
        self.expect_reaction();
        let error_class = entry.error.as_ref().map(|it| it.class.clone()).unwrap_or_default();
        // The first execution can receive these outcomes before they have an entry.
        let has_no_time = entry.kind == Some(Kind::Race) || entry.abandoned || entry.refused;
        let ended_at_ms = if has_no_time { 0 } else { entry.at };
        let response = match (entry.kind.unwrap_or_default(), entry.error, entry.value) {
            (_, Some(error), _) => Some(Response::Error(error.to_proto())),
            _ if entry.abandoned => Some(Response::Error(Stop::Abandoned.error().to_proto())),
            (Kind::Race, ..) => Some(Response::Winner(entry.target)),
            (Kind::Patch, _, Some(value)) => Some(Response::Patched(value.0.data == "true")),
            (_, _, Some(value)) => Some(Response::Value(value.0)),
            (Kind::Signal, ..) => Some(Response::TimedOut(WorkflowEmpty {})),
            _ => None,
        };
        let outcome = WorkflowResponse { index, response, error_class, ..Default::default() };
        self.send(cx, WorkflowResponse { ended_at_ms, sender: entry.by, ..outcome });
    }

    fn expect_reaction(&mut self) {
        self.quick = Check::NotSent;
        self.has_reacted = false;
        self.has_new_wake = true;
    }

    fn send(&mut self, cx: &mut Context<'_>, response: WorkflowResponse) {
        self.on_activity(cx.now.tick);
        let turn_id = self.turn_id.unwrap_or_default();
        cx.changes.frames.push(Frame::WorkflowResponse(WorkflowResponse { turn_id, ..response }));
    }
}
