//! One call of a workflow function on a host. It exists only in memory.
//!
//! A new operation begins only after the code has requested every stored one. A renamed step would run twice otherwise.

use callboard_proto::host::v1::{WorkflowFinish, workflow_finish, workflow_request::Request};
use callboard_types::Tick;

use super::{
    asked::{Asked, Origin},
    catch_up, commands,
    compensation::{self, Compensation},
    custom_status::CustomStatus,
    deferred::Deferred,
    delivery::{Delivery, Progress, Scope},
    dropped_signals,
    ending::End,
    foreign,
    history::History,
    host::HostLink,
    idle::{self, Divergence},
    last_request::{LastRequest, check_refused},
    left_branches::LeftBranches,
    lifecycle, loser_permits, matching, own_permits,
    permits::{self, ExpectedReleases, HoldAndWait},
    reports,
    request::{self, has_capacity, identify, is_journal_full},
    request_order::RequestOrder,
    routing::{Route, route},
    starter::Starter,
    stuck::{self, KeptRequest},
    tentative::Tentative,
    unclaimed::Unclaimed,
    waits,
};
use crate::{
    context::Context,
    journal::{Event, Kind},
    pending::{Disconnect, Phase, Stop},
    state::{Blocked, RunState},
    value::Failure,
};

/// The longest interval between two checks of an execution, in milliseconds.
const POLL_MS: u64 = 250;

#[derive(Debug, Default)]
pub(super) struct Execution {
    pub(super) history: History,
    pub(super) host: HostLink,
    /// True if the execution only checks the code against the journal, and must start nothing.
    is_dry_run: bool,
    /// True once the code has continued past the stored operations.
    pub(super) has_progressed: bool,
    pub(super) starter: Starter,
    pub(super) status: CustomStatus,
    /// The number of operations that have ended during this execution.
    new_outcomes: u32,
    pub(super) delivery: Delivery,
    request_order: RequestOrder,
    deferred: Deferred,
    tentative: Tentative,
    compensation: Compensation,
    last_request: Option<LastRequest>,
    left_branches: LeftBranches,
    kept_request: KeptRequest,
    divergence: Divergence,
    hold_and_wait: HoldAndWait,
    expected_releases: ExpectedReleases,
    /// The end that is due. Running steps finish first, because they would be repeated otherwise.
    end: Option<End>,
}

impl Execution {
    pub(super) fn new(history: History, mut unclaimed: Unclaimed) -> Self {
        unclaimed.retain_new(&history);
        let mut execution = Self { history, ..Self::default() };
        execution.starter.unclaimed = unclaimed;
        execution.compensation.expect_refusals(0);
        execution.delivery.catch_up.on_loaded(&execution.history);
        if execution.history.patches.has_old_answer() {
            execution.delivery.pacing.expect_patches();
        }
        execution
    }

    /// Makes the execution only check the code against the journal. It has no second try.
    pub(super) fn make_dry_run(&mut self) {
        self.is_dry_run = true;
        self.delivery.pacing.expect_patches();
    }

    /// Returns the parts that outlive the execution.
    pub(super) fn close(mut self, disconnect: Option<Disconnect>) -> (History, Unclaimed) {
        self.history.resumed_at = self.delivery.lag.present(&self.history);
        let mut unclaimed = self.starter.unclaimed;
        if self.host.is_eager && self.host.number > 0 && disconnect == Some(Disconnect::Crashed) {
            unclaimed.eager_execution = Some(self.host.number);
        }
        (self.history, unclaimed)
    }

    /// Returns the time since the last request or response, unless the function only waits.
    pub(super) fn busy_ms(&self, now: Tick) -> Option<u64> {
        (!self.host.is_idle() || !self.is_waiting()).then(|| self.host.silent_ms(now))
    }

    fn is_past_journal(&self, state: &RunState) -> bool {
        self.history.is_replayed()
            || self.hold_and_wait.lets_branches_continue(state, &self.history)
    }

    fn may_start(&self, cx: &Context<'_>, state: &RunState) -> bool {
        self.is_past_journal(state) && self.end.is_none() && !cx.is_draining && !self.is_dry_run
    }

    pub(super) fn is_eager(&self, cx: &Context<'_>, state: &RunState) -> bool {
        self.may_start(cx, state)
            && self.history.accepts_any_name()
            && !self.left_branches.are_stopped()
            && self.tentative.is_empty()
            && !self.delivery.catch_up.is_active()
            && self.starter.unclaimed.is_empty()
            && self.history.signals.is_empty()
            && !cx.always_replays
            && state.crashes == 0
            && !state.fresh_starts.awaits_first()
            && state.stragglers.awaited().next().is_none()
            && has_capacity(state)
            && !is_journal_full(state)
    }

    /// Returns true if the function waits for an event outside its host, and has been found to match the journal.
    pub(super) fn is_parked(&self) -> bool {
        let may_be_idle = self.host.is_idle() || self.host.foreign_wait.is_some();
        may_be_idle
            && self.is_waiting()
            && self.history.is_replayed()
            && !self.starter.attempts.has_detached()
    }

    fn is_waiting(&self) -> bool {
        let has_requests = self.history.waiters() > 0
            || self.deferred.first().is_some()
            || self.last_request.is_some()
            || self.compensation.has_waiter();
        has_requests && !self.starter.attempts.has_own()
    }

    pub(super) fn next_wake(&self, now: Tick) -> Tick {
        let check_at = if self.is_waiting() && self.end.is_none() {
            self.host.check_at(true)
        } else {
            Tick::NEVER
        };
        now.plus_millis(POLL_MS).min(check_at).min(self.starter.attempts.next_wake())
    }

    pub(super) fn on_request(&mut self, cx: &mut Context<'_>, state: &mut RunState, asked: Asked) {
        let name = &asked.request.name;
        let index = asked.request.index;
        self.host.is_eager = false;
        if let Some(Request::Idle(number)) = asked.request.request {
            return self.host.on_idle(number, asked.request.foreign_wait, cx.now.tick);
        }
        self.host.on_activity(cx.now.tick);
        if self.left_branches.on_request(cx, state, &mut self.host, &asked.request) {
            return;
        }
        self.expected_releases.on_request(&asked.request, state, &self.history);
        self.delivery.limits.on_request(cx, state, &self.history, &asked.request);
        let attempts = &mut self.starter.attempts;
        match asked.request.request {
            Some(Request::Watch(_)) => attempts.watch(cx, &mut self.host, name, index),
            Some(Request::Report(report)) if attempts.contains(name) => {
                self.history.wait(name, index);
                attempts.report(cx, &mut self.host, state, name, report);
            }
            Some(Request::Abandon(_)) => {
                let parts = (&mut self.deferred, &mut self.tentative, &mut self.host);
                commands::abandon(cx, state, &self.history, &asked.request, parts);
            }
            Some(Request::Release(_)) if self.deferred.release_unbegun_limit(name) => {
                self.host.respond(cx, index, None);
            }
            Some(
                Request::Release(_)
                | Request::Pause(_)
                | Request::CustomStatus(_)
                | Request::Notice(_),
            ) => {
                let parts = (&self.history, &mut self.tentative, &mut self.status);
                match commands::apply(cx, state, asked, parts) {
                    Ok(()) => self.host.respond(cx, index, None),
                    Err(blocked) => self.block(blocked),
                }
            }
            Some(Request::Finish(WorkflowFinish {
                outcome: Some(workflow_finish::Outcome::Exception(error)),
                stack_trace,
                ..
            })) if state.error.is_none() => {
                self.block(Blocked::by_exception(Failure::from(error).with_trace(stack_trace)));
            }
            Some(Request::Finish(_) | Request::Restart(_)) => {
                self.delivery.has_returned = true;
                self.delivery.lag.on_request(cx, state, &self.history, &asked.request);
                self.last_request =
                    Some(LastRequest::new(asked.request, &self.history, cx.now.tick));
            }
            _ if self.kept_request.has_name(name) => self.compensation.wait(index, false),
            _ => {
                self.host.on_operation();
                self.delivery.clean_ups.on_request(cx, state, &self.history, &asked.request);
                self.delivery.catch_up.on_request(cx, state, &self.history, &asked.request);
                self.delivery.lag.on_request(cx, state, &self.history, &asked.request);
                let follows =
                    self.request_order.on_request(cx, state, &self.history, &asked.request);
                let origin = Origin::new(&self.history, follows);
                self.on_operation(cx, state, Asked { origin, ..asked });
            }
        }
        if self.deferred.is_full() {
            self.deferred = Deferred::default();
            self.block(request::journal_full());
        }
    }

    fn block(&mut self, blocked: Box<Blocked>) {
        self.end.get_or_insert(End::Blocked(blocked));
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
        let expects_updates = self.host.number > 0 && !self.is_dry_run;
        if expects_updates && let Err(blocked) = matching::check_sdk(&self.history, request) {
            return self.block(blocked);
        }
        if self.tentative.covers(&request.name) {
            return self.deferred.push(asked);
        }
        if kind != Kind::Race {
            self.confirm(cx, state);
        }
        let known = (&self.history, &self.starter.unclaimed);
        let is_held = self.delivery.catch_up.holds(cx, &self.history, request);
        match route(state, known, request, kind, self.may_start(cx, state) && !is_held) {
            Route::Replay { was_refused } => {
                if was_refused {
                    self.compensation.count_refusal();
                }
                match matching::check(cx, state, &mut self.history, request, (kind, &target)) {
                    Ok(()) => self.attach(state, asked),
                    Err(blocked) => self.block(blocked),
                }
            }
            Route::Answer(response) => self.host.wake(cx, request.index, Some(response)),
            Route::Refuse(stop) => self.on_refused(cx, state, asked, stop),
            Route::Defer => self.deferred.push(asked),
            Route::Begin(_) if kind == Kind::Limit && self.is_dry_run => {
                self.host.wake(cx, request.index, None);
            }
            Route::Begin(stop) => self.begin(cx, state, asked, stop),
            Route::Block(blocked) => self.block(blocked),
        }
    }

    fn on_refused(&mut self, cx: &mut Context<'_>, state: &mut RunState, asked: Asked, stop: Stop) {
        check_refused(cx, state, &self.history, &asked.request);
        // A branch that ignores these errors would keep the host and the node busy, so it gets no response.
        if !self.compensation.count_refusal() {
            let Asked { request, .. } = &asked;
            // Format 1 has no entries for refusals, so a replay can meet new ones.
            if !self.history.is_replayed()
                || self.history.get(&request.name).is_some()
                || is_journal_full(state)
            {
                return self.host.refuse(cx, request.index, &request.name, stop);
            }
            cx.record(request::refusal(request, stop));
            catch_up::place_stops(cx, &self.history);
            self.sync(cx, state);
            self.history.wait(&request.name, request.index);
        } else if !self.may_start(cx, state) {
            self.deferred.push(asked);
        } else if stop == Stop::Cancelled {
            compensation::begin(cx, state, &self.history, None);
            self.compensation.wait(asked.request.index, false);
        }
    }

    /// Lets a request wait for a known operation.
    fn attach(&mut self, state: &RunState, asked: Asked) {
        let Asked { request, rejection, .. } = asked;
        if let Some(limits) = self.delivery.limits.of_undo(&self.history, &request) {
            self.starter.undo_limits = limits;
        }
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
        let prepared = own_permits::prepare_step(cx, state, &self.history, &asked.request);
        let mut pending =
            match prepared.and_then(|()| request::admit(cx, state, &asked.request, stop)) {
                Ok(pending) => pending,
                Err(blocked) => return self.block(blocked),
            };
        self.delivery.catch_up.on_begun(cx, &self.history, &pending);
        self.delivery.lag.on_begun(cx, state, &self.history, &asked.request, &mut pending);
        asked.warn_if_added(cx, state);
        asked.origin.record(&self.history, &mut pending);
        // Before a forced retry, the function may have removed the step's partial work.
        pending.checkpoint = self.history.checkpoints.of(&pending).filter(|_| !state.forced);
        pending.in_replay = pending.kind == Kind::Limit
            && (!self.history.is_replayed() || self.history.order.is_reserved(&pending.name));
        let is_old_patch =
            pending.kind == Kind::Patch && !self.history.is_past_earlier_executions();
        if is_old_patch && !self.delivery.pacing.expect_patches() {
            self.end.get_or_insert(End::Yielded);
        }
        if self.history.is_replayed() && !is_old_patch {
            pending.ordered = matches!(pending.kind, Kind::Limit | Kind::Patch);
            self.status.store(cx, state);
            self.has_progressed = true;
        }
        self.history.add_pending(&pending);
        let at = state.waiting.0.len();
        state.waiting.0.push(pending);
        self.attach(state, asked);
        self.starter.start(cx, (state, at), &mut self.history, &mut self.host);
        self.sync(cx, state);
    }

    /// Stores the tentative decisions. Returns true if there were any.
    fn confirm(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> bool {
        if self.tentative.is_empty() || !self.is_past_journal(state) || self.end.is_some() {
            return false;
        }
        self.delivery.lag.on_stop(cx, state, &self.history, |name| self.tentative.stops(name));
        let answered = self.tentative.confirm(cx, state, &self.history);
        catch_up::place_stops(cx, &self.history);
        self.sync(cx, state);
        answered.iter().for_each(|name| self.history.mark_delivered(name));
        own_permits::release_late(cx, state, &self.history);
        true
    }

    /// Appends the new entries to the journal and to the history.
    pub(super) fn sync(&mut self, cx: &mut Context<'_>, state: &mut RunState) {
        self.delivery.catch_up.place(&mut cx.changes.entries);
        for entry in lifecycle::append(cx, state) {
            if entry.event == Event::Ended {
                self.starter.remove(&entry.name);
                self.new_outcomes += u32::from(!entry.refused);
            }
            self.history.apply(entry);
        }
        self.history.signals.count_into(state);
    }

    /// Does everything that has become possible. Returns the end of the execution, if that is due.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> Option<End> {
        self.sync(cx, state);
        self.host.turn_id?;
        if let Some(blocked) = reports::invalid_result(&state.waiting).filter(|_| !self.is_dry_run)
        {
            self.block(blocked);
        }
        while !self.left_branches.are_stopped() && self.advance_once(cx, state)
            || !self.is_dry_run && self.starter.attempts.check_detached(cx, state)
        {
            self.sync(cx, state);
        }
        if self.left_branches.are_reacting(cx, &mut self.host) {
            return None;
        }
        let delays_result = self.last_request.is_some() && !state.cancelled;
        if !self.starter.attempts.enforce(cx, &mut self.host, state, delays_result) {
            return Some(End::Yielded);
        }
        self.divergence.report(cx, state, &self.history);
        if self.end.is_none() && self.deferred.first().is_none() && self.tentative.is_empty() {
            self.expected_releases.check(cx, state, &self.history, &mut self.host);
        }
        let link = (&mut self.host, &self.delivery.pacing);
        loser_permits::check(cx, state, (&self.history, &self.deferred), link);
        self.host.repeat_quick_check(cx);
        if !self.starter.attempts.has_own() && self.end.is_none() {
            self.end = self.check_idle(cx, state);
        }
        let is_eager = self.is_eager(cx, state);
        self.host.set_eager(cx, is_eager, state.waiting.0.is_empty());
        match self.starter.attempts.has_own() {
            true => self.must_detach(cx, state).then_some(End::Yielded),
            false => self.end.take(),
        }
    }

    /// Returns true if the function must continue elsewhere, while its attempts stay on this host.
    fn must_detach(&mut self, cx: &mut Context<'_>, state: &RunState) -> bool {
        let is_held_up = || {
            self.deferred.first().is_some()
                || self.last_request.is_some()
                || !self.tentative.is_empty()
                || self.history.decisions.is_cancelling()
                || self.starter.next(state).is_some()
                || state.waiting.iter().any(|it| it.has_signal)
        };
        let needs_other_host = cx.is_draining && self.end.is_none() && is_held_up();
        (cx.is_leaving || needs_other_host)
            && self.starter.attempts.are_detachable()
            && self.host.has_sent_requests(cx)
    }

    fn advance_once(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> bool {
        if let Err(blocked) = matching::check_next_outcome(&self.history) {
            self.block(blocked);
            return false;
        }
        self.kept_request.keep_if_due(state, &mut self.history, &mut self.compensation);
        let undecided = (&self.tentative, self.deferred.len());
        let next = self.delivery.next(state, &self.history, &self.host, undecided);
        if self.end.is_none() && self.tentative.has_releases() && self.host.await_reaction(cx) {
            self.tentative.confirm_releases(cx, state, &self.history);
        }
        if !next.is_held && self.delivery.release(cx, state, (&mut self.history, &mut self.host)) {
            return true;
        }
        if self.history.decisions.take_reached(&self.history.order) {
            let branches =
                self.history.waiters_peak() + state.waiting.0.len() + self.deferred.len();
            self.compensation.expect_refusals(branches);
            self.retry_deferred(cx, state);
            return true;
        }
        if !self.history.is_replayed()
            && self.deferred.first().is_some()
            && permits::has_room(state)
            && let Some(limit) = self.deferred.take_limit(&self.history, &self.tentative)
        {
            self.on_operation(cx, state, limit);
            return true;
        }
        if self.may_start(cx, state) && self.start_next(cx, state) {
            return true;
        }
        let scope = match self.may_start(cx, state) {
            true => Scope::All,
            false if self.is_dry_run || !self.is_past_journal(state) => Scope::Replay,
            false => Scope::Ending,
        };
        let parts = (&mut self.history, &mut self.host);
        self.delivery.deliver_after_reaction(cx, state, parts, (next, scope))
    }

    /// Takes one step beyond the journal. Returns false if none is due.
    fn start_next(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> bool {
        let has_continued = self.host.has_reacted()
            || self.last_request.is_some()
            || self.tentative.is_urgent() && self.host.await_reaction(cx)
            || self.tentative.is_overdue(cx.now.tick);
        if self.history.order.is_open()
            && let Some((at, has_rival)) = self.deferred.next_winner(&self.history, &self.tentative)
            && (!has_rival || self.host.await_reaction(cx))
        {
            let (request, winner) = self.deferred.take_winner(at);
            self.host.answer_race(cx, request.index, &winner);
            self.tentative.add_winner(request, winner, self.history.position(), cx.now.tick);
        } else if has_continued && self.confirm(cx, state) {
            self.has_progressed = true;
        } else if self.delivery.catch_up.is_active() {
            return self.catch_up(cx, state);
        } else if let Some(last) = &self.last_request
            && last.end_overdue_loser(cx, state, &self.history)
        {
            self.has_progressed = true;
        } else if let Some(last) = self.last_request.take_if(|last| {
            !last.awaits_clean_up(cx, state, (&self.history, &mut self.host, &self.delivery.pacing))
        }) {
            self.on_settled(cx, state);
            let next = (&mut self.compensation, &mut self.left_branches);
            self.end = last.apply(cx, state, (&mut self.history, &mut self.host), next);
        } else if let Some(at) = self.starter.next(state) {
            self.starter.start(cx, (state, at), &mut self.history, &mut self.host);
            // Each try of a blocked run can request its permits again.
            self.has_progressed |=
                state.waiting.0.get(at).is_none_or(|it| it.state != Phase::Queued);
        } else if !has_capacity(state) {
            return waits::stop_paused(cx, &mut state.waiting);
        } else if let Some(asked) = self.deferred.take_next(state, &self.tentative) {
            self.on_operation(cx, state, asked);
        } else {
            let is_done = self.compensation.advance(cx, state, &self.history, &mut self.host);
            self.end = is_done.then_some(End::Failed);
            return false;
        }
        true
    }

    /// Takes one step of the catch-up. Returns false if none is due.
    fn catch_up(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> bool {
        let requests = (&mut self.deferred, &self.tentative);
        match self.delivery.catch_up(cx, state, (&self.history, &mut self.host), requests) {
            Progress::Begin(asked) => self.on_operation(cx, state, *asked),
            Progress::Ended => self.retry_deferred(cx, state),
            Progress::None => return false,
        }
        true
    }

    fn retry_deferred(&mut self, cx: &mut Context<'_>, state: &mut RunState) {
        self.deferred.take_all().for_each(|asked| self.on_operation(cx, state, asked));
    }

    /// Decides about an execution that runs no step.
    fn check_idle(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> Option<End> {
        let silent_ms = self.host.silent_ms(cx.now.tick);
        let has_detached = self.starter.attempts.has_detached();
        let may_replay = self.tentative.is_empty() && !has_detached;
        if cx.is_draining {
            return self.host.has_sent_requests(cx).then_some(End::Yielded);
        }
        if may_replay && idle::is_replay_due(cx, state, self.new_outcomes) {
            return Some(End::Yielded);
        }
        let is_waiting = self.is_waiting();
        if has_detached && self.history.is_replayed() {
            self.host.check_if_due(cx, is_waiting);
            return None;
        }
        match foreign::confirm(cx, state, &mut self.host, is_waiting) {
            Ok(true) => {}
            other => return other.err().map(|end| stuck::review(cx, state, &self.history, end)),
        }
        if !self.is_dry_run && self.hold_and_wait.check(cx, state, &mut self.history) {
            return None;
        }
        if !self.is_dry_run && own_permits::reuse(cx, state, &self.history) {
            self.sync(cx, state);
            return None;
        }
        let awaits_permit = permits::awaited_in_replay(state, &self.history).is_some();
        let mismatch = self.mismatch().filter(|_| !awaits_permit);
        if let Some(problem) = mismatch.or_else(|| self.compensation.problem(state, &self.history))
        {
            let parts = (&mut self.history, &mut self.host, &mut self.deferred);
            return self.divergence.on_stall(cx, state, problem, parts);
        }
        if self.history.is_replayed() {
            self.on_settled(cx, state);
            if self.is_dry_run {
                self.deferred.iter().for_each(|asked| asked.warn_if_added(cx, state));
            }
            if self.history.is_consumed() && self.deferred.first().is_none() {
                state.idle_at = state.entries;
            }
        }
        let is_ending = self.last_request.as_ref().is_some_and(|it| it.is_recent(cx.now.tick));
        let end = End::of_idle(cx, state, silent_ms).filter(|_| !has_detached && !is_ending);
        let end =
            end.map(|end| if self.is_dry_run { end } else { idle::unless_stalled(state, end) });
        self.has_progressed |= matches!(end, Some(End::Suspended)) || !idle::may_block_again(state);
        end
    }

    /// Handles a function that has passed its journal, and is idle or has ended.
    fn on_settled(&mut self, cx: &mut Context<'_>, state: &mut RunState) {
        self.status.store(cx, state);
        matching::check_patches(cx, state, &self.history);
        dropped_signals::check_unread(cx, state);
    }

    pub(super) fn mismatch(&self) -> Option<Box<Blocked>> {
        let new = self.deferred.first().or(self.last_request.as_ref().map(|it| &it.request));
        self.divergence.mismatch(&self.history, new)
    }

    pub(super) fn take_end(&mut self) -> Option<End> {
        // A step has ended late, after the host was told that nothing is left to compensate.
        let has_late_undo = self.compensation.is_done && self.history.undo.next().is_some();
        self.end.take().or(has_late_undo.then_some(End::Yielded))
    }
}
