//! The state machine of a run: its stored state, and its execution if it has one.
//!
//! An unfinished run is always [`active`](RunState::active), has a [due time](RunState::next_due), or waits for a signal or
//! a message. The caller stores an inbox row for the first case and a timer for the second, in the same commit as the state.

mod asked;
mod attempts;
mod captured;
mod catch_up;
mod checkpoints;
mod clean_up_sleeps;
mod commands;
mod compensation;
mod conditional_notices;
pub(crate) mod custom_status;
mod decisions;
mod deferred;
mod delivery;
mod dropped_fields;
mod dropped_signals;
mod ending;
pub(crate) mod errors;
mod execution;
mod execution_number;
mod foreign;
mod fork;
mod fork_warnings;
pub(crate) mod fresh_starts;
mod held_limits;
mod history;
mod host;
mod idle;
mod idle_point;
mod known;
mod lag;
mod last_request;
mod late_outcomes;
mod late_reports;
mod left_branches;
mod lifecycle;
pub(crate) mod limiter;
mod loser_permits;
mod lost_clean_ups;
mod matching;
pub(crate) mod operations;
mod order;
mod own_permits;
mod pacing;
mod patches;
mod permits;
mod queued_children;
mod receiving;
mod reports;
mod request;
mod request_order;
mod retry;
pub(crate) mod returned_permits;
mod routing;
mod sending;
mod setbacks;
mod signal_pause;
mod signals;
mod starter;
pub(crate) mod stragglers;
mod stuck;
mod tentative;
mod turn_result;
pub(crate) mod unanswered;
mod unclaimed;
mod undo_limits;
mod undo_stack;
mod updates;
mod voided;
mod waits;

use callboard_proto::{
    host::v1::{StepUpdate, StepUpdateResult, WorkflowExecution, workflow_request::Request},
    types::v1 as pb,
};
use callboard_types::{CallError, Tick};

pub use self::{
    asked::Asked,
    errors::Repeats,
    fork::{ForkSource, fork},
    request::{check_signal_name, retry_policy},
    sending::{ENDS_STREAM_ENTRY, SEED_ENTRY, id_suffix},
};
use self::{
    ending::End, execution::Execution, history::History, idle_point::IdlePoint, setbacks::Setbacks,
    signal_pause::SignalPause, updates::Updates,
};
use crate::{
    context::{Context, Count, Now},
    delay,
    journal::{Entry, Event, Kind},
    message::{Message, RetryOptions, Waiter},
    state::{Blocked, RunState, Status},
    value::{Address, Metadata, Value, digest},
};

/// The request that creates a run.
#[derive(Debug)]
pub struct Start {
    /// The function's input.
    pub input: Value,
    /// The metadata of the call.
    pub metadata: Metadata,
    /// The run that starts this one as its child.
    pub parent: Option<Waiter>,
    /// A text that differs from that of every earlier run with this id.
    pub seed: String,
}

/// One run in memory.
#[derive(Debug)]
pub struct Run {
    state: RunState,
    execution: Option<Box<Execution>>,
    /// The entries that were appended since the caller began to read the journal.
    unread_entries: Option<Vec<Entry>>,
    setbacks: Setbacks,
    signal_pause: SignalPause,
    updates: Updates,
    /// True if no host has received the function. The state cannot show this, because a step's start is not always stored.
    has_not_begun: bool,
    /// The [`Context::build`] of the last execution.
    build: u32,
}

impl Run {
    /// Creates a run.
    pub fn start(cx: &mut Context<'_>, mut start: Start) -> Self {
        let delay_ms = start.metadata.remove(sending::DELAY_ENTRY);
        let delay_ms = delay_ms.and_then(|it| it.parse::<u32>().ok()).unwrap_or(0);
        let mut run = Self::load(new_state(cx, &start.input, &start.seed));
        run.state.parents.extend(start.parent);
        sending::inherit(&mut run.state, &mut start.metadata);
        run.begin_journal(cx, start.input, start.metadata, delay_ms.into());
        run.has_not_begun = true;
        run.advance(cx);
        run
    }

    /// Continues a stored run.
    #[must_use]
    pub fn load(state: RunState) -> Self {
        Self {
            state,
            execution: None,
            unread_entries: None,
            setbacks: Setbacks::default(),
            signal_pause: SignalPause::default(),
            updates: Updates::default(),
            has_not_begun: false,
            build: 0,
        }
    }

    /// Delays the next execution of a run that was loaded by a node which has owned it since `owned_since`.
    pub fn await_hosts(&mut self, owned_since: Tick, now: Now) {
        if self.state.active {
            self.state.waiting.on_loaded(now);
            self.state.fresh_starts.on_loaded();
            let until = self.setbacks.await_hosts(owned_since);
            self.updates.late.await_hosts(&self.state, until, now);
        }
    }

    /// Returns the state to store.
    #[must_use]
    pub fn state(&self) -> &RunState {
        &self.state
    }

    /// Returns the time at which the run needs its stored timer.
    #[must_use]
    pub fn next_due(&self) -> Option<i64> {
        self.state.next_due().map(|due| self.updates.late.postpone(due))
    }

    fn begin_journal(
        &mut self,
        cx: &mut Context<'_>,
        input: Value,
        metadata: Metadata,
        delay_ms: i64,
    ) {
        cx.record(Entry { value: Some(input), metadata, delay_ms, ..Entry::new(Event::Started) });
        self.execution = Some(Box::default());
    }

    // === requests of callers and other actors ===

    /// Checks a repeated start.
    ///
    /// # Errors
    /// Returns `RunConflict` if the run was started with another input.
    pub fn check_input(&self, cx: &Context<'_>, input: &Value) -> Result<(), CallError> {
        lifecycle::check_input(cx, &self.state, input)
    }

    /// Handles a further start, which another run has sent without waiting for a reply.
    pub fn on_told_to_start(&self, cx: &mut Context<'_>, sender: &Address, input: &Value) {
        receiving::warn_of_ignored_start(cx, &self.state, sender, input);
    }

    /// Ends the waits that are due. Call it before [`pauses_signals_until`](Self::pauses_signals_until).
    pub fn end_due_waits(&mut self, cx: &mut Context<'_>) {
        self.updates.flush(cx, &mut self.state, self.execution.as_deref_mut());
        lifecycle::end_due_waits(cx, &mut self.state);
    }

    /// Returns the time until which a new signal must wait, because the function may be about to return.
    #[must_use]
    pub fn pauses_signals_until(&self, now: Tick) -> Option<Tick> {
        self.signal_pause.until(now)
    }

    /// Stores a signal from the principal `by`.
    ///
    /// # Errors
    /// Fails if the run has finished or has too many unread signals.
    pub fn signal(
        &mut self,
        cx: &mut Context<'_>,
        name: &str,
        value: Value,
        by: &str,
    ) -> Result<(), CallError> {
        self.updates.flush(cx, &mut self.state, self.execution.as_deref_mut());
        let entry = Entry { value: Some(value), ..Entry::new(Event::Signal) };
        lifecycle::signal(cx, &mut self.state, Entry { name: name.into(), by: by.into(), ..entry })
    }

    /// Cancels the run.
    ///
    /// # Errors
    /// Fails if the run has completed or failed.
    pub fn cancel(
        &mut self,
        cx: &mut Context<'_>,
        reason: &str,
        by: &str,
    ) -> Result<(), CallError> {
        if matches!(self.state.status, Status::Cancelled | Status::Terminated) {
            return Ok(());
        }
        self.state.check_unfinished()?;
        self.updates.flush(cx, &mut self.state, self.execution.as_deref_mut());
        let has_no_events = self.has_not_begun && self.state.unread_signals == 0;
        let needs_no_host = has_no_events || self.state.blocked.is_some() && !self.state.has_undo;
        if needs_no_host && self.state.operations > 0 {
            lost_clean_ups::warn_of_blocked(cx, &mut self.state);
        }
        lifecycle::cancel(cx, &mut self.state, lifecycle::cancellation("cancelled", reason, by));
        if needs_no_host {
            self.end(cx, End::Failed);
        }
        Ok(())
    }

    /// Ends the run without compensation.
    ///
    /// # Errors
    /// Fails if the run has finished in another way.
    pub fn terminate(
        &mut self,
        cx: &mut Context<'_>,
        reason: &str,
        by: &str,
    ) -> Result<(), CallError> {
        if self.state.status == Status::Terminated {
            return Ok(());
        }
        self.state.check_unfinished()?;
        self.execution = None;
        lifecycle::terminate(cx, &mut self.state, reason, by);
        Ok(())
    }

    /// Prepares the run's deletion, so that its parents, children and limiters do not wait for it.
    pub fn discard(&mut self, cx: &mut Context<'_>) {
        let _has_finished = self.terminate(cx, "it was deleted", "");
        self.state.stragglers.clear(cx);
        self.state.unanswered.clear();
        lifecycle::send_withheld_reply(cx, &mut self.state);
    }

    /// Continues a failed run, or ends the delays of an unfinished one.
    ///
    /// # Errors
    /// Fails if the run has finished without a failure, or has compensated, or if `options` do not fit the run.
    pub fn retry(
        &mut self,
        cx: &mut Context<'_>,
        options: &RetryOptions,
        by: &str,
    ) -> Result<Repeats, CallError> {
        let repeats = retry::retry(cx, &mut self.state, options, by)?;
        if options.skip_signal.is_some() {
            // A periodic try of the blocked run may have received the signal again.
            self.end(cx, End::Yielded);
        }
        Ok(repeats)
    }

    /// Handles a message.
    ///
    /// # Errors
    /// Fails if the sender cannot become a parent of the run.
    pub fn on_message(&mut self, cx: &mut Context<'_>, message: Message) -> Result<(), CallError> {
        match message {
            Message::Wake if self.updates.late.delays_timers(cx.now) => return Ok(()),
            Message::Wake | Message::Reply(..) | Message::Grant(_) => {
                self.updates.flush(cx, &mut self.state, self.execution.as_deref_mut());
            }
            _ => {}
        }
        let state = &mut self.state;
        let Message::CancelChild(ticket) = message else {
            return receiving::on_message(cx, state, message);
        };
        // A child that has finished has already sent its outcome.
        if state.status.is_finished() || state.parents.iter().all(|it| it.ticket != ticket) {
            return Ok(());
        }
        if state.error.is_none() {
            state.cancelled_by_parent = Some(state.entries);
        }
        self.cancel(cx, "its parent no longer waits for it", "")
    }

    /// Handles the update of an attempt.
    pub fn on_update(&mut self, cx: &mut Context<'_>, update: StepUpdate) -> StepUpdateResult {
        self.updates.on_update(cx, &mut self.state, self.execution.as_deref_mut(), update)
    }

    /// Records that the run has been imported.
    pub fn on_imported(&mut self, cx: &mut Context<'_>, replaces_run: bool) {
        lifecycle::on_imported(cx, &mut self.state, replaces_run);
    }

    // === the execution ===

    /// Returns true if the caller must now read the whole journal, and pass it to [`on_journal`](Self::on_journal). Call
    /// this only when all entries are committed.
    pub fn begin_read(&mut self) -> bool {
        let is_due = self.state.active && self.execution.is_none() && self.unread_entries.is_none();
        if is_due {
            self.unread_entries = Some(Vec::new());
        }
        is_due
    }

    /// Prepares an execution from the journal.
    pub fn on_journal(&mut self, cx: &mut Context<'_>, journal: Result<Vec<Entry>, String>) {
        let Some(later) = self.unread_entries.take().filter(|_| self.state.active) else { return };
        let journal = journal.and_then(|mut entries| {
            entries.extend(later);
            let has_start = entries.first().is_some_and(|first| first.event == Event::Started);
            match has_start && entries.len() as u64 >= self.state.entries {
                true => Ok(entries),
                false => Err(format!("it has {} of {} entries", entries.len(), self.state.entries)),
            }
        });
        match journal {
            Ok(entries) => {
                let mut history = History::load(entries);
                // `callboard types check` reads the journal after the state, so an operation may have ended since.
                self.state.waiting.0.retain(|pending| history.add_pending(pending));
                let begun = self.state.waiting.iter().map(|it| it.since);
                history.acted_at = begun.fold(history.acted_at, i64::max);
                history.idle_point = IdlePoint::of(&self.state);
                self.state.waiting.interrupt(cx, 0, None);
                self.setbacks.on_prepared(cx, &self.state);
                let unclaimed = std::mem::take(&mut self.updates.unclaimed);
                self.execution = Some(Box::new(Execution::new(history, unclaimed)));
            }
            Err(problem) => {
                let text = format!("the journal cannot be read: {problem}");
                lifecycle::block(cx, &mut self.state, Blocked::new("JOURNAL_UNREADABLE", text));
            }
        }
    }

    /// Returns the input and the metadata of an execution that is ready for a host.
    #[must_use]
    pub fn ready(&self) -> Option<(&Value, &Metadata)> {
        let execution = self.execution.as_ref().filter(|it| it.host.turn_id.is_none())?;
        (!self.is_delayed()).then_some((&execution.history.input, &execution.history.metadata))
    }

    /// Returns true if the next execution waits for [`next_wake`](Self::next_wake).
    #[must_use]
    pub fn is_delayed(&self) -> bool {
        self.setbacks.delayed_until.is_some()
    }

    /// Returns the turn of the execution that is on a host. The caller must cancel any other turn.
    #[must_use]
    pub fn turn_id(&self) -> Option<u64> {
        self.execution.as_ref()?.host.turn_id
    }

    /// Returns true if the function is on a host, but only waits.
    #[must_use]
    pub fn is_parked(&self) -> bool {
        self.execution.as_ref().is_some_and(|execution| execution.is_parked())
    }

    /// Returns the latest time at which [`advance`](Self::advance) must be called.
    #[must_use]
    pub fn next_wake(&self, now: Tick) -> Tick {
        let running = self.execution.as_ref().filter(|it| it.host.turn_id.is_some());
        let wake_at = running.map(|it| it.next_wake(now)).or(self.setbacks.delayed_until);
        wake_at.unwrap_or(Tick::NEVER).min(self.updates.late.next_wake(now))
    }

    /// Records that the ready execution is sent to a host.
    pub fn on_dispatched(&mut self, cx: &Context<'_>, turn_id: u64) -> Option<WorkflowExecution> {
        let execution = self.execution.as_mut()?;
        self.has_not_begun = false;
        execution.host.turn_id = Some(turn_id);
        execution.host.on_activity(cx.now.tick);
        execution.delivery.lag.woken_at = cx.now.wall;
        self.build = cx.build;
        if self.state.input_build == 0 {
            self.state.input_build = cx.build;
        }
        self.state.retention_ms = cx.retention_ms;
        self.state.executions = self.state.executions.saturating_add(1);
        let eager = execution.is_eager(cx, &self.state);
        let number = if cx.has_old_nodes { 0 } else { execution_number::latest(cx, &self.state) };
        execution.host.on_dispatched(number, eager);
        let token = self.state.token.clone();
        Some(WorkflowExecution { token, eager, number, always_replays: cx.always_replays })
    }

    /// Records that the execution is still in its host's queue.
    pub fn on_heartbeat(&mut self, now: Tick) {
        self.execution.iter_mut().for_each(|execution| execution.host.on_activity(now));
    }

    /// Handles a request of the execution.
    pub fn on_request(&mut self, cx: &mut Context<'_>, asked: Asked) {
        if matches!(asked.request.request, Some(Request::Report(_))) {
            self.end_due_waits(cx);
        }
        if let Some(execution) = &mut self.execution {
            execution.on_request(cx, &mut self.state, asked);
        }
    }

    /// Requests an execution, because the last one was suspended while a request was on its way.
    pub fn wake(&mut self, cx: &mut Context<'_>) {
        lifecycle::wake(cx, &mut self.state);
    }

    /// Handles a turn that has ended without a result. `is_lost` is true if its host has failed.
    pub fn on_interrupted(&mut self, cx: &mut Context<'_>, is_lost: bool) {
        let execution = self.execution.as_ref().filter(|_| is_lost);
        let end = execution.map_or(End::Yielded, |it| End::Crashed(it.busy_ms(cx.now.tick)));
        self.end(cx, end);
    }

    /// Handles the result of the execution's turn.
    pub fn on_result(
        &mut self,
        cx: &mut Context<'_>,
        result: Result<Value, pb::CallError>,
        stack_trace: String,
    ) {
        let Some(execution) = &mut self.execution else { return };
        let wait_ms = result.as_ref().err().map_or(0, |it| it.retry_after_ms);
        let end = turn_result::end_of(cx, &mut self.state, execution, result, stack_trace);
        if matches!(end, End::Lost(_)) {
            self.setbacks.on_busy_host(cx, wait_ms.into());
        }
        self.end(cx, end);
    }

    /// Completes the handling of an input. Call it after each of the other methods that take a mutable context.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        self.advance_execution(cx);
        let is_parked = self.is_parked();
        self.signal_pause.update(cx, &self.state, is_parked);
    }

    fn advance_execution(&mut self, cx: &mut Context<'_>) {
        self.setbacks.delayed_until.take_if(|until| *until <= cx.now.tick);
        self.updates.apply_due(cx, &mut self.state, self.execution.as_deref_mut());
        while let Some(execution) = &mut self.execution {
            let end = execution.advance(cx, &mut self.state);
            if std::mem::take(&mut execution.has_progressed) {
                self.setbacks = Setbacks::default();
                cx.changes.must_save |= self.state.blocked.is_some();
                self.state.unblock();
            }
            if let Some(end) = end {
                self.end(cx, end);
            } else if !self.updates.apply_due(cx, &mut self.state, Some(execution)) {
                return lifecycle::summarise(cx, &mut self.state);
            }
        }
        lifecycle::summarise(cx, &mut self.state);
        let appended = lifecycle::append(cx, &mut self.state);
        if let Some(unread) = &mut self.unread_entries {
            unread.extend(appended);
        }
    }

    fn end(&mut self, cx: &mut Context<'_>, end: End) {
        let state = &mut self.state;
        let disconnect = end.disconnect(cx);
        let (history, unclaimed) = self.execution.take().map(|it| it.close(disconnect)).unzip();
        if let Some(unclaimed) = unclaimed.filter(|_| end.keeps_journal()) {
            self.updates.unclaimed = unclaimed;
        }
        cx.changes.frames.clear();
        let number = execution_number::latest(cx, state);
        state.waiting.interrupt(cx, number, disconnect);
        let blocked = match self.setbacks.review(cx, state, end) {
            End::Suspended => {
                queued_children::report(cx, state);
                cx.changes.must_save = true;
                return state.active = false;
            }
            End::Returned(value) => {
                state.result = Some(value);
                lifecycle::check_awaited(cx, state, &[Kind::Step, Kind::Child]);
                dropped_signals::check_completed(cx, state);
                return lifecycle::finish(cx, state, Status::Completed);
            }
            End::Failed if state.cancelled => {
                return lifecycle::finish(cx, state, Status::Cancelled);
            }
            End::Failed => return lifecycle::finish(cx, state, Status::Failed),
            End::Restarted(input) if state.failed_from.is_none() => {
                return self.restart(cx, input, history.unwrap_or_default());
            }
            End::Yielded | End::Lost(_) | End::Crashed(_) | End::Restarted(_) => {
                return state.fresh_starts.on_interrupted();
            }
            // No code has ever accepted this input, so the caller is more likely at fault than the deploy.
            End::Undecodable(error) if state.operations == 0 && state.restarts == 0 => {
                compensation::begin(cx, state, &history.unwrap_or_default(), Some(error));
                return self.end(cx, End::Failed);
            }
            End::Undecodable(error) => Blocked::by_exception(error),
            End::Blocked(blocked) => blocked,
        };
        lifecycle::block(cx, state, blocked);
    }

    fn restart(&mut self, cx: &mut Context<'_>, input: Value, history: History) {
        let state = &mut self.state;
        let is_idle = state.cancelled && !history.signals.has_delivered();
        state.cancelled_restarts = if is_idle { state.cancelled_restarts + 1 } else { 0 };
        lifecycle::forget_journal(cx, state);
        cx.changes.has_restarted = true;
        dropped_fields::check(cx, state, self.build, [&history.input, &input]);
        let delay_ms = delay::between(history.resumed_at, cx.now.wall);
        self.begin_journal(cx, input, history.metadata, delay_ms);
        let mut events = history.signals.into_unread();
        events.extend(history.decisions.into_cancellation());
        cx.changes.entries.extend(events.into_values());
    }

    pub(crate) fn make_dry_run(&mut self) {
        self.execution.iter_mut().for_each(|execution| execution.make_dry_run());
    }
}

fn new_state(cx: &mut Context<'_>, input: &Value, seed: &str) -> RunState {
    let [system, workflow, id] = cx.actor;
    cx.changes.counts.push(Count::Run(Status::Running));
    RunState {
        started_at: cx.now.wall,
        active: true,
        token: digest(&[system, workflow, id, seed]),
        input_hash: input.fingerprint(),
        retention_ms: cx.retention_ms,
        ..RunState::default()
    }
}
