//! One call of a workflow function on a host. It exists only in memory.
//!
//! A new operation begins only after the code has requested every stored one. A renamed step would run twice otherwise.

use callboard_proto::host::v1::{
    WorkflowFinish, node_frame::Frame, workflow_finish, workflow_request::Request,
    workflow_response::Response,
};
use callboard_types::{Tick, limits};

use super::{
    compensation::{self, Compensation},
    deferred::{Asked, Deferred},
    ending::End,
    history::History,
    host::HostLink,
    lifecycle,
    request::{self, code_changed, describe, has_capacity, identify, is_journal_full},
    starter::Starter,
    tentative::Tentative,
};
use crate::{
    context::Context,
    journal::{Event, Kind, label},
    state::{Blocked, Pending, RunState, Stop},
    value::{Failure, Value},
};

/// The longest interval between two checks of an execution, in milliseconds.
const POLL_MS: u64 = 250;
/// How long an idle function may leave a stored operation unrequested, in milliseconds.
const STALL_MS: u64 = 500;

#[derive(Debug, Default)]
pub(super) struct Execution {
    pub(super) history: History,
    pub(super) host: HostLink,
    /// True if the execution only checks the code against the journal, and must start nothing.
    pub(super) is_dry_run: bool,
    /// True once the code has continued past the stored operations.
    pub(super) has_progressed: bool,
    starter: Starter,
    deferred: Deferred,
    tentative: Tentative,
    compensation: Compensation,
    /// The request that reports the end of the function or a restart, until the replay is complete.
    last_request: Option<Asked>,
    /// The first difference from the journal's order.
    first_mismatch: Option<Box<Blocked>>,
    /// The end that is due. Running steps finish first, because they would be repeated otherwise.
    end: Option<End>,
}

impl Execution {
    pub(super) fn new(history: History) -> Self {
        let mut execution = Self { history, ..Self::default() };
        execution.compensation.expect_refusals(0);
        execution
    }

    fn may_start(&self, cx: &Context<'_>) -> bool {
        self.history.is_replayed() && self.end.is_none() && !cx.is_draining && !self.is_dry_run
    }

    pub(super) fn is_eager(&self, cx: &Context<'_>, state: &RunState) -> bool {
        self.may_start(cx)
            && self.history.accepts_any_name()
            && self.tentative.is_empty()
            && has_capacity(state)
            && !is_journal_full(state)
    }

    /// Returns true if the function waits for an event outside its host, and has been found to match the journal.
    pub(super) fn is_parked(&self) -> bool {
        self.host.is_idle() && self.history.is_replayed()
    }

    fn is_waiting(&self) -> bool {
        let has_requests = self.history.has_waiters()
            || self.deferred.first().is_some()
            || self.last_request.is_some()
            || self.compensation.has_waiter();
        has_requests && self.starter.attempts.is_empty()
    }

    pub(super) fn next_wake(&self, now: Tick) -> Tick {
        let check_at = if self.is_waiting() { self.host.check_at() } else { Tick::NEVER };
        now.plus_millis(POLL_MS).min(check_at).min(self.starter.attempts.next_wake())
    }

    pub(super) fn on_request(&mut self, cx: &mut Context<'_>, state: &mut RunState, asked: Asked) {
        let name = &asked.request.name;
        let index = asked.request.index;
        if let Some(Request::Idle(number)) = asked.request.request {
            return self.host.on_idle(number);
        }
        self.host.on_activity(cx.now.tick);
        let attempts = &mut self.starter.attempts;
        match asked.request.request {
            Some(Request::Watch(_)) => attempts.watch(cx, &mut self.host, name, index),
            Some(Request::Report(report)) if attempts.contains(name) => {
                self.history.wait(name, index);
                attempts.report(cx, &mut self.host, &mut state.waiting, name, report);
            }
            Some(Request::Abandon(_)) => {
                if let Some(deferred) = self.deferred.remove(|it| it.name == *name) {
                    self.refuse(cx, &deferred, Stop::Abandoned);
                }
                self.tentative.abandon(name, state, cx.now.tick);
                self.host.respond(cx, index, None);
            }
            Some(Request::Finish(WorkflowFinish {
                outcome: Some(workflow_finish::Outcome::Exception(error)),
                stack_trace,
            })) if state.error.is_none() => {
                self.block(Blocked::by_exception(Failure::from(error).with_trace(stack_trace)));
            }
            Some(Request::Finish(_) | Request::Restart(_)) => self.last_request = Some(asked),
            _ => self.on_operation(cx, state, asked),
        }
        if self.deferred.is_full() {
            self.deferred = Deferred::default();
            self.block(request::journal_full());
        }
    }

    fn block(&mut self, blocked: Box<Blocked>) {
        self.end.get_or_insert(End::Blocked(blocked));
    }

    fn refuse(&mut self, cx: &mut Context<'_>, asked: &Asked, stop: Stop) {
        let mut error = stop.error();
        error.metadata.insert("operation".into(), asked.request.name.clone());
        self.host.respond(cx, asked.request.index, Some(Response::Error(error.to_proto())));
    }

    fn on_operation(&mut self, cx: &mut Context<'_>, state: &mut RunState, asked: Asked) {
        let Asked { request, .. } = &asked;
        let Some((kind, target)) = identify(request) else {
            let text = "the host sent an unknown request, or reported a step that was not running";
            return self.block(Blocked::new("INVALID_OPERATION", text.into()));
        };
        if let Err(blocked) = request::validate(request, self.compensation.undoing()) {
            return self.block(blocked);
        }
        if self.tentative.covers(&request.name) {
            return self.deferred.push(asked);
        }
        if kind != Kind::Race {
            self.confirm(cx, state);
        }
        let known = self.history.get(&request.name);
        let refusal = self.history.refusal(&request.name, request.shielded);
        let has_started = matches!(&request.request, Some(Request::Step(step)) if step.started);
        if let Some(known) = known.filter(|known| !known.is_requested) {
            let may_differ = matches!(kind, Kind::Race | Kind::Limit);
            if known.kind == kind && (known.target == target || may_differ) {
                return self.attach(state, asked);
            }
            let recorded = (request.name.clone(), label(known.kind, &request.name, &known.target));
            self.block(code_changed(recorded, describe(request)));
        } else if kind == Kind::Race && known.is_none() && is_journal_full(state) {
            self.block(request::journal_full());
        } else if kind == Kind::Race && known.is_none_or(|known| known.kind == kind) {
            match self.history.winner(&request.name).map(|it| Response::Winner(it.to_owned())) {
                None => self.deferred.push(asked),
                winner => self.host.respond(cx, request.index, winner),
            }
        } else if let Some(is_new) =
            self.history.patch(&request.name).filter(|_| kind == Kind::Patch)
        {
            self.host.respond(cx, request.index, Some(Response::Patched(is_new)));
        } else if let Some(stop) = refusal.filter(|_| !has_started && kind != Kind::Patch) {
            self.on_refused(cx, state, asked, stop);
        } else if known.is_some() {
            self.block(request::repeated_name(&request.name));
        } else if kind == Kind::Limit && self.history.will_refuse(&request.name, request.shielded) {
            self.deferred.push(asked);
        } else if kind == Kind::Limit && self.is_dry_run {
            self.host.respond(cx, request.index, None);
        } else if matches!(kind, Kind::Limit | Kind::Patch)
            || has_capacity(state) && (has_started || self.may_start(cx))
        {
            self.begin(cx, state, asked, refusal);
        } else {
            self.deferred.push(asked);
        }
    }

    fn on_refused(&mut self, cx: &mut Context<'_>, state: &mut RunState, asked: Asked, stop: Stop) {
        // A branch that ignores these errors would keep the host and the node busy, so it gets no response.
        if !self.compensation.count_refusal() {
            self.refuse(cx, &asked, stop);
        } else if !self.may_start(cx) {
            self.deferred.push(asked);
        } else if stop == Stop::Cancelled {
            compensation::begin(cx, state, &self.history, None);
            self.compensation.wait(asked.request.index, false);
        }
    }

    /// Lets a request wait for a known operation.
    fn attach(&mut self, state: &RunState, Asked { request, rejection }: Asked) {
        self.history.wait(&request.name, request.index);
        if let Some(details) = request.request
            && state.waiting.position(&request.name).is_some()
        {
            self.starter.add(request.name, details, rejection);
        }
    }

    fn begin(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        asked: Asked,
        stop: Option<Stop>,
    ) {
        let pending = match request::admit(cx, state, &asked.request, stop) {
            Ok(pending) => pending,
            Err(blocked) => return self.block(blocked),
        };
        self.has_progressed |= self.history.is_replayed();
        self.history.add_pending(&pending);
        let at = state.waiting.0.len();
        state.waiting.0.push(pending);
        self.attach(state, asked);
        self.starter.start(cx, (state, at), &mut self.history, &mut self.host);
        self.sync(cx, state);
    }

    /// Stores the tentative decisions. Returns true if there were any.
    fn confirm(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> bool {
        if self.tentative.is_empty() || !self.history.is_replayed() || self.end.is_some() {
            return false;
        }
        let races = self.tentative.confirm(cx, state);
        self.sync(cx, state);
        races.iter().for_each(|race| self.history.mark_delivered(race));
        true
    }

    fn on_last_request(&mut self, cx: &mut Context<'_>, state: &mut RunState, asked: Asked) {
        let index = asked.request.index;
        self.confirm(cx, state);
        let has_ended = matches!(asked.request.request, Some(Request::Finish(_)));
        let failure = match asked.request.request {
            Some(Request::Finish(WorkflowFinish {
                outcome: Some(workflow_finish::Outcome::Failure(error)),
                stack_trace,
            })) => Some(Failure::from(error).with_trace(stack_trace)),
            _ if state.error.is_some() => None,
            Some(Request::Restart(input)) => {
                state.waiting.stop(cx, Stop::Abandoned, |it| it.kind != Kind::Child);
                return self.end = Some(End::restart(Value(input)));
            }
            _ => return self.host.respond(cx, index, None),
        };
        compensation::begin(cx, state, &self.history, failure);
        self.compensation.wait(index, has_ended);
    }

    /// Appends the new entries to the journal and to the history.
    pub(super) fn sync(&mut self, cx: &mut Context<'_>, state: &mut RunState) {
        for entry in lifecycle::append(cx, state) {
            if entry.event == Event::Ended {
                self.starter.remove(&entry.name);
            }
            self.history.apply(entry);
        }
        (state.unread_signals, state.unread_bytes) = self.history.signals.count_and_bytes();
    }

    /// Does everything that has become possible. Returns the end of the execution, if that is due.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> Option<End> {
        self.sync(cx, state);
        self.host.turn_id?;
        while self.advance_once(cx, state) {
            self.sync(cx, state);
        }
        if !self.starter.attempts.enforce(cx, &mut self.host, &mut state.waiting) {
            return Some(End::Yielded);
        }
        if self.starter.attempts.is_empty() && self.end.is_none() {
            self.end = self.check_idle(cx, state);
        }
        let is_eager = self.is_eager(cx, state);
        for frame in &mut cx.changes.frames {
            if let Frame::WorkflowResponse(response) = frame {
                response.eager = is_eager;
            }
        }
        self.end.take_if(|_| self.starter.attempts.is_empty())
    }

    fn advance_once(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> bool {
        let is_idle = self.host.is_idle();
        if let Some((index, entry)) = self.history.release() {
            self.host.respond_with(cx, index, *entry);
        } else if self.history.take_decisions() {
            let branches =
                self.history.waiters_peak() + state.waiting.0.len() + self.deferred.len();
            self.compensation.expect_refusals(branches);
            self.deferred.take_all().for_each(|asked| self.on_operation(cx, state, asked));
        } else if !self.may_start(cx) {
            return false;
        } else if (is_idle || self.tentative.is_overdue(cx.now.tick)) && self.confirm(cx, state) {
            self.has_progressed = true;
        } else if let Some((request, winner)) =
            self.deferred.take_winner(&self.history, &self.tentative, is_idle)
        {
            self.host.respond(cx, request.index, Some(Response::Winner(winner.clone())));
            self.tentative.add_winner(request.name, winner, cx.now.tick);
        } else if let Some(asked) = self.last_request.take() {
            self.on_last_request(cx, state, asked);
        } else if let Some(at) = self.starter.next(state, &self.history) {
            self.has_progressed = true;
            self.starter.start(cx, (state, at), &mut self.history, &mut self.host);
        } else if has_capacity(state)
            && let Some(asked) = self.deferred.remove(|it| !self.tentative.covers(&it.name))
        {
            self.on_operation(cx, state, asked);
        } else {
            let is_done = self.compensation.advance(cx, state, &self.history, &mut self.host);
            self.end = is_done.then_some(End::Failed);
            return false;
        }
        true
    }

    /// Decides about an execution that runs no step.
    fn check_idle(&mut self, cx: &mut Context<'_>, state: &RunState) -> Option<End> {
        let silent_ms = self.host.silent_ms(cx.now.tick);
        if cx.is_draining {
            return Some(End::Yielded);
        }
        if !self.host.is_idle() {
            if self.is_waiting() {
                self.host.check_if_due(cx);
            }
            return (silent_ms >= limits::TURN_TIMEOUT_DEFAULT_MS).then(End::unresponsive);
        }
        let is_limited = |it: &Pending| {
            it.kind == Kind::Limit && self.history.get(&it.name).is_some_and(|it| it.is_requested)
        };
        let mismatch = self.mismatch().filter(|_| !state.waiting.iter().any(is_limited));
        let Some(problem) = mismatch.or_else(|| self.compensation.problem(state, &self.history))
        else {
            let end = End::of_idle(cx, state, silent_ms);
            // A timer in the host may raise the same exception again while the function waits.
            let may_recur = state.blocked.as_ref().is_some_and(|it| it.exception.is_some());
            self.has_progressed |= end.is_some() || !may_recur;
            return end;
        };
        if silent_ms < STALL_MS {
            return None;
        }
        // New code has added this limit to a part of the run that needs no permit any more.
        if let Some(limit) =
            self.deferred.remove(|it| matches!(it.request, Some(Request::Permit(_))))
        {
            self.host.respond(cx, limit.request.index, None);
            return None;
        }
        // The code may only have reordered its operations.
        if self.history.ignore_order() {
            self.first_mismatch = Some(problem);
            self.host.on_activity(cx.now.tick);
            return None;
        }
        Some(End::Blocked(problem))
    }

    /// Describes the first stored operation that the code has not requested.
    pub(super) fn mismatch(&self) -> Option<Box<Blocked>> {
        if self.history.is_replayed() {
            return None;
        }
        let recorded = self.history.first_unrequested()?;
        let first = self.first_mismatch.clone().filter(|first| first.recorded == recorded.0);
        let new = self.deferred.first().or(self.last_request.as_ref().map(|it| &it.request));
        let requested = (new.map(describe).or_else(|| self.history.first_awaited()))
            .unwrap_or_else(|| (String::new(), request::END_LABEL.to_owned()));
        first.or_else(|| Some(code_changed(recorded, requested)))
    }

    pub(super) fn take_end(&mut self) -> Option<End> {
        self.end.take()
    }
}
