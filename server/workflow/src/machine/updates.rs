//! Handles the updates that hosts send for their attempts. They arrive with or without an execution.

use callboard_proto::host::v1::{StepReport, StepUpdate, StepUpdateResult, step_report::Outcome};
use callboard_types::{ErrorKind, limits};

use super::{
    attempts::CANCEL_GRACE_MS,
    execution::Execution,
    execution_number, foreign, fresh_starts,
    late_reports::{self, LateReports},
    lifecycle, reports,
    unclaimed::Unclaimed,
};
use crate::{
    context::{Context, Now},
    journal::{Entry, Event},
    pending::Phase,
    state::{RunState, Status},
    value::{Failure, Value, shortened},
};

/// The updates that a run keeps only in memory. Their hosts repeat them until they are stored.
#[derive(Debug, Default)]
pub(super) struct Updates {
    /// The execution has these while there is one.
    pub(super) unclaimed: Unclaimed,
    pub(super) late: LateReports,
}

impl Updates {
    pub(super) fn on_update(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        mut execution: Option<&mut Execution>,
        mut update: StepUpdate,
    ) -> StepUpdateResult {
        let warnings = std::mem::take(&mut update.warnings);
        if update.token == state.token {
            for warning in warnings {
                let reason = shortened(warning.reason, limits::NAME_BYTES_MAX);
                lifecycle::warn(cx, state, &reason, warning.message);
            }
        }
        fresh_starts::check(cx, state, &update);
        if self.collect(cx, state, execution.as_deref_mut(), &mut update) {
            return result(false, false);
        }
        apply(cx, state, execution, &mut self.unclaimed, update)
    }

    /// Applies the late reports whose wait is over, in turn with the timers. Returns false if there are none.
    pub(super) fn apply_due(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        execution: Option<&mut Execution>,
    ) -> bool {
        let has_applied = self.apply_late(cx, state, execution, LateReports::take_due);
        if self.late.resume_timers(cx.now) || has_applied {
            lifecycle::end_due_waits(cx, state);
        }
        has_applied
    }

    /// Applies the late reports now, because a later event is about to enter the journal.
    pub(super) fn flush(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        execution: Option<&mut Execution>,
    ) {
        self.apply_late(cx, state, execution, LateReports::take_claimed);
    }

    fn apply_late(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        mut execution: Option<&mut Execution>,
        take: fn(&mut LateReports, &Unclaimed, Now) -> Option<StepUpdate>,
    ) -> bool {
        let mut has_applied = false;
        loop {
            let unclaimed = execution.as_ref().map_or(&self.unclaimed, |it| &it.starter.unclaimed);
            let Some(update) = take(&mut self.late, unclaimed, cx.now) else { return has_applied };
            apply(cx, state, execution.as_deref_mut(), &mut self.unclaimed, update);
            has_applied = true;
        }
    }

    /// Keeps a report that has to wait for others, and handles the rest of its update. Returns false for any other update.
    fn collect(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        execution: Option<&mut Execution>,
        update: &mut StepUpdate,
    ) -> bool {
        let Some(ended_at) = late_reports::ended_at(update, cx.now) else { return false };
        let detached =
            latest_attempt(state, update).filter(|_| !is_in_turn(execution.as_deref(), update));
        let may_wait = detached.is_some() || is_unclaimed(cx, state, execution.as_deref(), update);
        if !may_wait || !self.late.add(state, (ended_at, update), cx.now.tick) {
            return false;
        }
        let Some(at) = detached else {
            let running = StepUpdate { report: None, ..std::mem::take(update) };
            execution.map_or(&mut self.unclaimed, |it| &mut it.starter.unclaimed).add(running);
            return true;
        };
        if state.waiting.0[at].state == Phase::Running {
            state.waiting.0[at].delay.on_ended(ended_at);
        }
        if let Some(execution) = execution {
            execution.starter.attempts.on_update(&update.name, cx.now.tick);
        }
        // The result confirms the checkpoint. A refused one leaves a warning.
        let _ = store_checkpoint(cx, state, at, update);
        true
    }
}

fn result(stop: bool, done: bool) -> StepUpdateResult {
    StepUpdateResult { stop, done, ..StepUpdateResult::default() }
}

/// Returns the position of the update's step, unless a later attempt of it has started.
fn latest_attempt(state: &RunState, update: &StepUpdate) -> Option<usize> {
    state.waiting.position(&update.name).filter(|at| {
        let pending = &state.waiting.0[*at];
        is_current(state, update)
            && (pending.execution, pending.attempts) == (update.execution, update.attempt)
    })
}

fn is_current(state: &RunState, update: &StepUpdate) -> bool {
    update.token == state.token && !state.status.is_finished()
}

/// Returns true for a first attempt whose start was never stored.
fn is_unclaimed(
    cx: &Context<'_>,
    state: &RunState,
    execution: Option<&Execution>,
    update: &StepUpdate,
) -> bool {
    is_current(state, update)
        && state.active
        && state.waiting.position(&update.name).is_none()
        && update.attempt == 1
        && execution_number::is_of_this_cluster(cx, update.execution)
        && execution.is_none_or(|it| it.history.get(&update.name).is_none())
}

/// Only the report that follows in the turn counts for such an attempt.
fn is_in_turn(execution: Option<&Execution>, update: &StepUpdate) -> bool {
    execution.is_some_and(|it| it.starter.attempts.contains(&update.name))
}

fn apply(
    cx: &mut Context<'_>,
    state: &mut RunState,
    execution: Option<&mut Execution>,
    unclaimed: &mut Unclaimed,
    mut update: StepUpdate,
) -> StepUpdateResult {
    if update.missed {
        if is_current(state, &update) {
            foreign::on_missed(cx, state, &update);
        }
        return result(false, true);
    }
    if !update.unstarted.is_empty() {
        // Until the node notices the end of that turn, it may still start the attempt.
        let is_in_turn = execution.is_some_and(|it| it.starter.has_request(&update));
        let operation = state.waiting.position(&update.name).filter(|_| is_current(state, &update));
        if let Some(at) = operation.filter(|_| !is_in_turn) {
            on_unstarted(cx, state, at, &update.unstarted);
        }
        return result(false, !is_in_turn);
    }
    let has_ended = update.report.is_some();
    if has_ended {
        let ended_at = late_reports::ended_at(&update, cx.now).unwrap_or(cx.now.wall);
        lifecycle::end_waits_due_by(cx, state, ended_at);
    }
    let latest = latest_attempt(state, &update);
    let error = latest.and_then(|at| store_checkpoint(cx, state, at, &mut update).err());
    if let Some(at) = latest.filter(|_| !is_in_turn(execution.as_deref(), &update)) {
        update.report = update.report.map(|it| reports::after_abort(cx, state, at, it));
    }
    let answer = if state.stragglers.contains(&update) {
        on_straggler(cx, state, latest, update)
    } else if let Some(at) = latest.filter(|at| state.waiting.0[*at].state == Phase::Running) {
        match execution.and_then(|it| it.starter.attempts.on_update(&update.name, cx.now.tick)) {
            // The report follows in the turn.
            Some(is_stopped) => {
                state.waiting.0[at].delay.resume(cx.now.wall);
                result(is_stopped, false)
            }
            None => on_detached(cx, state, at, update),
        }
    } else if is_unclaimed(cx, state, execution.as_deref(), &update) {
        execution.map_or(unclaimed, |it| &mut it.starter.unclaimed).add(update);
        // The update is only in memory, so the host must repeat it until a request has taken it over.
        result(false, false)
    } else {
        result(true, has_ended)
    };
    let error = error.filter(|_| !answer.stop && !answer.done).map(|it| it.to_proto());
    StepUpdateResult { error, ..answer }
}

pub(super) fn store_checkpoint(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    update: &mut StepUpdate,
) -> Result<(), Failure> {
    let Some(checkpoint) = update.checkpoint.take().map(Value) else { return Ok(()) };
    let others = state.waiting.iter().filter(|it| it.name != update.name);
    let stored: u64 = others.filter_map(|it| it.checkpoint.as_ref()).map(Value::size).sum();
    if checkpoint.0.data.len() > limits::CHECKPOINT_BYTES_MAX
        || stored + checkpoint.size() > limits::RUN_CHECKPOINT_BYTES_MAX
    {
        let text = format!(
            "a checkpoint of the step {:?} was not stored: one may have {} bytes, and those of a run {} bytes in total",
            update.name,
            limits::CHECKPOINT_BYTES_MAX,
            limits::RUN_CHECKPOINT_BYTES_MAX
        );
        lifecycle::warn(cx, state, "CHECKPOINT_TOO_LARGE", text.clone());
        return Err(Failure::new(ErrorKind::PayloadTooLarge, text));
    }
    state.waiting.0[at].checkpoint = Some(checkpoint);
    state.waiting.0[at].checkpoint_at = Some(cx.now.wall);
    cx.changes.must_save = true;
    Ok(())
}

/// Takes back a single attempt that has never reached its host. The step keeps its permit.
fn on_unstarted(cx: &mut Context<'_>, state: &mut RunState, at: usize, nonce: &str) {
    let pending = &mut state.waiting.0[at];
    if pending.nonce != nonce || pending.state != Phase::Running || !pending.single_attempt {
        return;
    }
    pending.nonce.clear();
    pending.state = Phase::Ready;
    pending.attempts = pending.attempts.saturating_sub(1);
    if let Some(stop) = pending.stop {
        state.waiting.end_stopped(cx, at, stop);
    }
    lifecycle::wake(cx, state);
}

/// A detached attempt times out only here, because it may have ended in time while the run had no owner.
fn on_detached(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    update: StepUpdate,
) -> StepUpdateResult {
    let pending = &mut state.waiting.0[at];
    let had_disconnected = pending.disconnect.take().is_some();
    cx.changes.must_save |= had_disconnected;
    let ended_at = late_reports::ended_at(&update, cx.now);
    if let Some(ended_at) = ended_at {
        pending.delay.on_ended(ended_at);
        pending.delay.resume(cx.now.wall);
    } else if update.report.as_ref().is_none_or(|it| had_disconnected && it.outcome.is_some()) {
        // Any other report without an age may have waited for the whole outage.
        pending.delay.on_update();
    }
    if pending.stop.is_some() {
        // The host learns of the stop from this update, so the grace period begins now.
        pending.timeout_at = pending.timeout_at.min(cx.now.real() + i64::from(CANCEL_GRACE_MS));
    }
    let is_overdue = pending.timeout_at <= cx.now.real();
    let is_stopped = pending.stop.is_some() || is_overdue;
    let has_ended = update.report.is_some();
    match update.report {
        None if !is_overdue => return result(is_stopped, false),
        None => {
            state.stragglers.add_running(cx, &state.token, pending);
            reports::apply(
                cx,
                &mut state.waiting,
                at,
                StepReport::default(),
                update.retry.as_ref(),
            );
        }
        // The host has aborted the body itself, because it is shutting down.
        Some(StepReport { outcome: None, .. }) if !is_stopped => {
            state.waiting.lose_attempt(cx, at, false);
        }
        Some(report) => {
            let report = if pending.stop.is_some() { reports::after_stop(report) } else { report };
            let timeout_at = pending.timeout_at.saturating_add_unsigned(cx.now.offset_ms);
            if ended_at.is_some_and(|it| it > timeout_at) {
                reports::warn_of_missed_timeout(cx, state, at, &report);
            }
            reports::apply(cx, &mut state.waiting, at, report, update.retry.as_ref());
        }
    }
    lifecycle::wake(cx, state);
    result(is_stopped, has_ended)
}

/// `operation` is the position of the step, if no later attempt of it has started.
fn on_straggler(
    cx: &mut Context<'_>,
    state: &mut RunState,
    operation: Option<usize>,
    update: StepUpdate,
) -> StepUpdateResult {
    let has_lost_permit = state.stragglers.has_lost_permit(&update);
    if has_lost_permit {
        let text = format!(
            "an attempt of the step {:?} has lost its permit, because its host was silent or it has long ignored an abort. \
             It may have overlapped the next holder, so check its effect",
            update.name
        );
        lifecycle::warn(cx, state, "PERMIT_MISSING", text);
    }
    let Some((straggler, report)) = state.stragglers.on_update(cx, &update).zip(update.report)
    else {
        let is_wanted = operation.is_some_and(|at| state.waiting.0[at].timeout_at > cx.now.real());
        return result(!is_wanted || has_lost_permit, false);
    };
    let has_result = matches!(report.outcome, Some(Outcome::Value(_) | Outcome::InvalidResult(_)));
    if has_result && straggler.is_repeated {
        let text = format!(
            "an attempt of the step {:?} has returned after the next one had begun, because its host was silent or it has \
             long ignored an abort. The step may have taken effect twice, so check that effect",
            update.name
        );
        lifecycle::warn(cx, state, "STEP_REPEATED", text);
    }
    let may_compensate =
        straggler.undo && !matches!(state.status, Status::Completed | Status::Terminated);
    let is_undecided =
        |at: &usize| report.outcome.is_some() && state.waiting.0[*at].state == Phase::Interrupted;
    if let Some(at) = operation.filter(|at| has_result || is_undecided(at)) {
        if state.waiting.0[at].last_error.starts_with(ErrorKind::StepTimedOut.reason()) {
            reports::warn_of_overdue_result(cx, state, at, &report);
        }
        reports::apply(cx, &mut state.waiting, at, report, update.retry.as_ref());
    } else if (may_compensate || has_result) && update.token == state.token {
        let value = match report.outcome {
            Some(Outcome::Value(value)) => Some(Value(value)).filter(|it| it.check_size().is_ok()),
            _ => None,
        };
        let undo = may_compensate
            && state.compensated
            && state.failed_from.is_some()
            && straggler.undo_at.is_none();
        if undo {
            // The repeated compensation makes this warning obsolete.
            let obsolete = lifecycle::lost_attempt_message(&update.name);
            state.warnings.retain(|it| it.message != obsolete);
        }
        let entry =
            Entry { name: update.name, attempts: update.attempt, ..Entry::new(Event::EndedLate) };
        cx.record(Entry { value, undo, ..entry });
        if undo && state.status.is_finished() {
            state.finished_at = None;
            state.expires_at = None;
            state.unblock();
        }
    }
    lifecycle::wake(cx, state);
    result(true, true)
}
