//! The changes of a run's stored state that need no execution.

use callboard_types::{CallError, ErrorKind, limits};

use super::{
    errors::has_effect, lag, operations::Outcome, permits, queued_children::CHILD_NEEDS_PERMIT,
    request::check_signal_name, retry, returned_permits::ReturnedPermit, setbacks::has_deployed,
    signal_pause, signals::count_unread,
};
use crate::{
    context::{Context, Count},
    journal::{Entry, Event, Kind, MAY_HAVE_EFFECT, ON_RETRY, REPEATS_STEP, REPLACES_CHILD},
    message::{Message, Waiter},
    pending::{Pending, Phase, Stop},
    state::{Blocked, Recorded, RunState, Status, Warning},
    value::{Failure, Value, digest, encode, shortened},
};

/// The shortest and the longest delay before a blocked run is tried again, in milliseconds.
const BLOCKED_PAUSE_MS: (u64, u64) = (1_000, 5 * 60 * 1_000);
/// Operations that are in progress when the journal becomes full may extend it by this many bytes.
const OVERFLOW_BYTES_MAX: u64 = limits::JOURNAL_BYTES_MAX / 4;
/// A result up to this size is stored even then, in bytes.
const SMALL_RESULT_BYTES: u64 = 4_096;
/// The number of received signals among which an operator can skip one.
const SKIPPABLE_MAX: usize = 16;
/// The maximum number of a run's warnings.
const WARNINGS_MAX: usize = 8;
/// The reason of a warning that ends when the run no longer waits for a child.
const CHILD_BLOCKED: &str = "CHILD_BLOCKED";
/// The maximum length of a warning, or of a host's reason to block a run, in bytes.
pub(super) const NOTICE_BYTES_MAX: usize = 1_024;

/// Encodes the recorded entries into the log, and returns them.
pub(super) fn append(cx: &mut Context<'_>, state: &mut RunState) -> Vec<Entry> {
    note_entries(cx, state);
    let is_copy = cx.changes.entries.last().is_some_and(|it| it.event == Event::Forked);
    for entry in &mut cx.changes.entries {
        let is_result = entry.event == Event::Ended && entry.kind != Some(Kind::Signal);
        let overflows = is_result && state.bytes > limits::JOURNAL_BYTES_MAX + OVERFLOW_BYTES_MAX;
        if entry.value.take_if(|value| overflows && value.size() > SMALL_RESULT_BYTES).is_some() {
            let text =
                format!("the result of {:?} cannot be stored: the journal is full", entry.name);
            entry.error = Some(Box::new(Failure::new(ErrorKind::InvalidStepResult, text)));
        }
        if entry.undo && !is_copy && entry.kind == Some(Kind::Step) {
            entry.key = digest(&[&state.token, &entry.name]);
        }
        if entry.event == Event::Ended && entry.error.is_none() {
            state.crashes = 0;
        } else if let Some(repair) = &mut state.repair
            && entry.event == Event::Ended
            && has_effect(entry)
        {
            repair.stopped.add(&entry.name);
        }
        cx.changes.ends_with_timer = signal_pause::is_timer(entry).or(cx.changes.ends_with_timer);
        let encoded = encode(entry);
        state.entries += 1;
        state.bytes += encoded.len() as u64;
        cx.changes.log.push(encoded);
    }
    std::mem::take(&mut cx.changes.entries)
}

/// Copies the facts that a retry or a parent needs from the new entries to the state.
fn note_entries(cx: &Context<'_>, state: &mut RunState) {
    for (entry, number) in cx.changes.entries.iter().zip(state.entries..) {
        let recorded = || Recorded { name: entry.name.clone(), entry: number };
        let is_rejected = entry.error.is_some() && !entry.is_uncertain;
        state.has_effects |= entry.event == Event::Ended && has_effect(entry) && !is_rejected;
        state.has_uncertain_effect |= entry.is_uncertain;
        if entry.is_unrepeatable || entry.effect_of_retry().is_some() {
            state.unrepeatable = Some(recorded());
        } else if entry.has_received_signal() {
            state.skippable.insert(0, recorded());
            state.skippable.truncate(SKIPPABLE_MAX);
        } else if entry.event == Event::Forked {
            state.skippable.clear();
        }
    }
}

/// Updates the parts of the state that depend on the operations.
pub(super) fn summarise(cx: &mut Context<'_>, state: &mut RunState) {
    state.failing = state.waiting.iter().any(Pending::is_failing);
    if state.waiting.iter().all(|it| it.kind != Kind::Child) {
        state.warnings.retain(|it| it.reason != CHILD_BLOCKED && it.reason != CHILD_NEEDS_PERMIT);
    }
    lag::update_parents(cx, state);
    note_unanswered(state);
    let operations = (state.token.as_str(), &state.waiting);
    state.returned_permits.release_unused(cx, operations, &state.stragglers, &mut state.unanswered);
    send_withheld_reply(cx, state);
    if !state.has_permits() {
        state.unanswered.clear();
    }
    let operations = (state.token.as_str(), &state.waiting);
    state.stragglers.prune(cx.now.wall, operations, !state.returned_permits.is_empty());
    let has_compensated = state.compensated && state.failed_from.is_some();
    if let Some(name) = state.stragglers.overtaken(cx.now.wall, has_compensated) {
        warn(cx, state, "ATTEMPT_LOST", lost_attempt_message(name));
    }
}

/// Lets the run's permits wait for its stopped calls and children, even after their operations have ended.
pub(super) fn note_unanswered(state: &mut RunState) {
    if state.has_permits() {
        state.unanswered.add(&state.token, state.waiting.iter().filter(|it| it.stop.is_some()));
    }
}

pub(super) fn lost_attempt_message(name: &str) -> String {
    format!(
        "no host has reported the end of an attempt of the step {name:?}. If that attempt kept running, it may take effect \
         after the step's next attempt or its undo, so check that effect"
    )
}

/// Adds a warning, unless the run has one with this reason.
pub(super) fn warn(cx: &mut Context<'_>, state: &mut RunState, reason: &str, message: String) {
    if state.warnings.len() < WARNINGS_MAX && state.warnings.iter().all(|it| it.reason != reason) {
        let message = shortened(message, NOTICE_BYTES_MAX);
        cx.changes.warnings.push(format!("{reason}: {message}"));
        cx.changes.must_save = true;
        state.warnings.push(Warning { reason: reason.to_owned(), message });
    }
}

/// Any other caller expects plain JSON, so a run without a parent needs no warning.
pub(super) fn warn_parents_of_result(cx: &mut Context<'_>, state: &RunState, text: String) {
    warn_parents(cx, state, "FIELD_NOT_STORED", text);
}

fn warn_parents(cx: &mut Context<'_>, state: &RunState, reason: &str, text: String) {
    let message = Message::Warning(reason.into(), shortened(text, NOTICE_BYTES_MAX));
    for parent in &state.parents {
        cx.notify(&parent.actor, &message);
    }
}

/// Adds a warning that also concerns the parents.
pub(super) fn warn_with_parents(
    cx: &mut Context<'_>,
    state: &mut RunState,
    reason: &str,
    text: String,
) {
    if state.warnings.iter().all(|it| it.reason != reason) {
        let [_, workflow, id] = cx.actor;
        warn_parents(cx, state, reason, format!("in the child {workflow}/{id}, {text}"));
    }
    warn(cx, state, reason, text);
}

/// Reports work that may overlap the next holder of a permit, also to the parents under whose permit the run began.
fn warn_of_overlap(cx: &mut Context<'_>, state: &mut RunState, text: String) {
    if state.is_under_permit {
        let [_, workflow, id] = cx.actor;
        warn_parents(cx, state, "PERMIT_MISSING", format!("in the child {workflow}/{id}, {text}"));
    }
    warn(cx, state, "PERMIT_MISSING", text);
}

/// Requests an execution, because an operation has advanced. A blocked run waits for its next try instead.
pub(super) fn wake(cx: &mut Context<'_>, state: &mut RunState) {
    state.active |= state.blocked.is_none() && !state.status.is_finished();
    cx.changes.must_save = true;
}

pub(super) fn on_timer(cx: &mut Context<'_>, state: &mut RunState) {
    let is_expired = |state: &RunState| state.expires_at.is_some_and(|at| at <= cx.now.wall);
    // A deploy may have extended the retention since the run ended.
    if is_expired(state) {
        let extended = state.finished_at.map(|at| at.saturating_add_unsigned(cx.retention_ms));
        state.expires_at = state.expires_at.max(extended);
        cx.changes.must_save = true;
    }
    cx.changes.delete |= is_expired(state);
    if cx.changes.delete {
        state.stragglers.clear(cx);
        state.unanswered.clear();
    }
    if let Some(name) = state.unanswered.on_due(cx) {
        let text = format!(
            "the operation {name:?} has not ended within {} s, so the run's permit no longer waits for it. It may overlap \
             the next holder",
            limits::CLEAN_UP_PERMIT_WAIT_MAX_MS / 1_000
        );
        warn_of_overlap(cx, state, text);
    }
    if let Some(blocked) = &mut state.blocked
        && blocked.retry_at.take_if(|at| *at <= cx.now.wall).is_some()
    {
        match &blocked.builds {
            Some(builds) if !has_deployed(cx, builds) => schedule_try(cx, blocked),
            Some(_) => {
                state.crashes = 0;
                state.active = true;
            }
            None => state.active = true,
        }
    }
    if let Some(name) = state.stragglers.overdue(cx.now.wall).filter(|_| state.has_permits()) {
        let text = format!(
            "the step {name:?} has long ignored its abort, so the run's permits no longer wait for it. It may overlap the \
             next holder"
        );
        warn_of_overlap(cx, state, text);
    }
    if state.stragglers.on_due(cx) {
        wake(cx, state);
    }
    end_due_waits(cx, state);
}

/// Ends the waits that are due. A signal or an outcome must not overtake a timer that is only late.
pub(super) fn end_due_waits(cx: &mut Context<'_>, state: &mut RunState) {
    end_waits_due_by(cx, state, cx.now.wall);
}

pub(super) fn end_waits_due_by(cx: &mut Context<'_>, state: &mut RunState, time: i64) {
    if state.waiting.on_due(cx, time) {
        wake(cx, state);
    }
}

pub(super) fn signal(
    cx: &mut Context<'_>,
    state: &mut RunState,
    entry: Entry,
) -> Result<(), CallError> {
    state.check_unfinished()?;
    check_signal_name(&entry.name).map_err(|it| CallError::new(ErrorKind::InvalidArgument, it))?;
    let value = entry.value.clone().unwrap_or_default();
    end_due_waits(cx, state);
    let awaits = |it: &Pending| it.kind == Kind::Signal && it.target == entry.name && !it.is_paused;
    let is_needed = state.waiting.iter().any(|it| awaits(it) && !it.has_signal);
    let is_full = state.unread_signals >= limits::RUN_SIGNALS_MAX
        || state.unread_bytes + value.size() > limits::RUN_SIGNAL_BYTES_MAX;
    if is_full && !is_needed {
        let text = format!(
            "the run has reached the limit of {} unread signals, or of {} bytes in them; the signal was not stored. \
             Send it again when the run has received the others",
            limits::RUN_SIGNALS_MAX,
            limits::RUN_SIGNAL_BYTES_MAX
        );
        let error = CallError::new(ErrorKind::QuotaExceeded, text);
        return Err(error.with("limit", limits::RUN_SIGNALS_MAX));
    }
    // An old node assumes that no wait is pending while its signal is unread.
    let wait = state.waiting.iter().position(|it| cx.has_old_nodes && awaits(it) && !it.has_signal);
    if let Some(at) = wait {
        let outcome = Outcome::Signal(value, entry.by.clone(), None);
        cx.record(entry);
        state.waiting.end(cx, at, outcome);
        wake(cx, state);
        return Ok(());
    }
    // Only an execution gives the signal to a wait, because the function may cancel that wait first.
    state.waiting.0.iter_mut().filter(|it| awaits(it)).for_each(|it| it.has_signal = true);
    state.unread_signals += 1;
    state.unread_bytes += value.size();
    count_unread(&mut state.unread, &entry.name);
    // New code may wait for this signal. Not every host reveals a deploy.
    let is_first_unread = state.unread.get(&entry.name) == Some(&1);
    cx.record(entry);
    if is_needed || is_first_unread {
        wake(cx, state);
    }
    Ok(())
}

pub(super) fn check_input(
    cx: &Context<'_>,
    state: &RunState,
    input: &Value,
) -> Result<(), CallError> {
    if input.fingerprint() == state.input_hash {
        return Ok(());
    }
    let text = format!(
        "the run {:?} was started with another input; nothing was changed. Use a new id for a new run",
        cx.actor[2]
    );
    Err(CallError::new(ErrorKind::RunConflict, text))
}

/// Replies to the parents of a finished run. Under a parent's permit, that waits for the stopped operations, because the
/// parent releases its permit after the reply.
pub(super) fn send_withheld_reply(cx: &mut Context<'_>, state: &mut RunState) {
    if !state.withholds_reply || !state.status.is_finished() {
        return;
    }
    if state.is_under_permit {
        state.unanswered.begin_waits(cx, |_| true);
        if state.stragglers.running().chain(state.unanswered.running()).next().is_some() {
            return;
        }
    }
    state.withholds_reply = false;
    state.parents.iter().for_each(|parent| reply_to_parent(cx, state, parent));
    cx.changes.must_save = true;
}

pub(super) fn reply_to_parent(cx: &mut Context<'_>, state: &RunState, parent: &Waiter) {
    if let Some(mut outcome) = state.outcome() {
        if let Err(error) = &mut outcome {
            let effect = match state.retry_from() {
                None => Some(REPLACES_CHILD),
                Some(from) => retry::check_safe(state, from).err().map(|_| REPEATS_STEP),
            };
            error.metadata.remove(ON_RETRY);
            error.metadata.extend(effect.map(|effect| (ON_RETRY.into(), effect.into())));
            if state.may_have_left_effect() && !cx.has_old_nodes {
                error.metadata.insert(MAY_HAVE_EFFECT.into(), "true".into());
            }
        }
        cx.send(parent.actor.clone(), &Message::Reply(parent.ticket.clone(), outcome));
    }
}

/// Returns the entry that records a cancellation or a termination.
pub(super) fn cancellation(verb: &str, reason: &str, by: &str) -> Entry {
    let text = match reason {
        "" => format!("the run was {verb}"),
        reason => format!("the run was {verb}: {reason}"),
    };
    let entry = Entry { by: by.to_owned(), ..Entry::new(Event::Cancelled) };
    entry.with_error(Failure::new(ErrorKind::RunCancelled, text))
}

/// The journal tells a termination from a cancellation only by its text.
pub(super) fn is_termination(entry: &Entry) -> bool {
    entry.event == Event::Cancelled
        && entry.error.as_ref().is_some_and(|it| it.message.starts_with("the run was terminated"))
}

/// Cancels an unfinished run. A run that is already compensating keeps its error.
pub(super) fn cancel(cx: &mut Context<'_>, state: &mut RunState, entry: Entry) {
    if state.error.is_none() {
        end_due_waits(cx, state);
        lag::on_cancel(cx, state);
        state.cancelled = true;
        state.error.clone_from(&entry.error);
        cx.record(entry);
        // The next execution gives a wait its signal, or stops it.
        let keeps_waits = !cx.has_old_nodes;
        state
            .waiting
            .stop(cx, Stop::Cancelled, |it| !(it.shielded || it.has_signal && keeps_waits));
    }
    state.unblock();
    wake(cx, state);
}

/// Ends an unfinished run without compensation.
pub(super) fn terminate(cx: &mut Context<'_>, state: &mut RunState, reason: &str, by: &str) {
    let entry = cancellation("terminated", reason, by);
    state.error.clone_from(&entry.error);
    // The timeline and a fork must show that these steps may have had an effect.
    for step in state.waiting.iter().filter(|it| it.kind == Kind::Step && it.attempts > 0) {
        cx.record(Entry { error: entry.error.clone(), ..step.entry(Event::AttemptFailed) });
    }
    cx.record(entry);
    finish(cx, state, Status::Terminated);
}

/// Warns of an operation of these kinds that the end of the function stops, although the function has not cancelled it.
pub(super) fn check_awaited(cx: &mut Context<'_>, state: &mut RunState, kinds: &[Kind]) {
    let unfinished = state.waiting.iter().find(|it| kinds.contains(&it.kind) && it.stop.is_none());
    let Some(Pending { kind, name, .. }) = unfinished else { return };
    let text = format!(
        "the function has ended before the {kind} {name:?}, which was therefore stopped, with or without its effect. Wait \
         for it, or stop it with the workflow's `race`"
    );
    warn(cx, state, "STEP_NOT_AWAITED", text);
}

pub(super) fn block(cx: &mut Context<'_>, state: &mut RunState, mut blocked: Box<Blocked>) {
    if blocked.reason == "EXCEPTION" && !state.skippable.is_empty() {
        blocked.message +=
            ". If a signal was invalid, use `callboard workflows retry --skip-signal NAME`";
    }
    // Without an execution, only a straggler's timer would return the permit of an attempt whose host dies.
    let runs_with_permit = |state: &RunState, it: &Pending| {
        it.state == Phase::Running && (it.peer.is_some() || state.returned_permits.may_await(it))
    };
    while let Some(at) = state.waiting.0.iter().position(|it| runs_with_permit(state, it)) {
        state.stragglers.add_running(cx, &state.token, &mut state.waiting.0[at]);
        state.waiting.lose_attempt(cx, at, true);
    }
    permits::decline_unused(cx, state);
    state.returned_permits.iter_mut().for_each(|it| it.end_clean_up(cx));
    blocked.since = state.blocked.as_ref().map_or(cx.now.wall, |before| before.since);
    schedule_try(cx, &mut blocked);
    if state.blocked.is_none() {
        cx.record(Entry::new(Event::Blocked).with_error(blocked.to_failure()));
        cx.changes.counts.push(Count::Run(Status::Blocked));
        let [_, workflow, id] = cx.actor;
        let text = format!(
            "the child {workflow}/{id} has been blocked with {}, and this run waits until that child is repaired",
            blocked.reason
        );
        warn_parents(cx, state, CHILD_BLOCKED, text);
    }
    state.blocked = Some(blocked);
    state.status = Status::Blocked;
    state.active = false;
    cx.changes.must_save = true;
}

fn schedule_try(cx: &Context<'_>, blocked: &mut Blocked) {
    let pause_ms = cx.now.wall.abs_diff(blocked.since) / 4;
    // A test that skips weeks must not stop for a try every few minutes.
    let longest_ms = BLOCKED_PAUSE_MS.1.max(cx.now.offset_ms);
    blocked.retry_at = Some(cx.now.after(pause_ms.clamp(BLOCKED_PAUSE_MS.0, longest_ms)));
}

/// An imported run must not act on the runs and limits of the system from which it was copied, or of any other.
pub(super) fn on_imported(cx: &mut Context<'_>, state: &mut RunState, replaces_run: bool) {
    if replaces_run && !state.status.is_finished() {
        let text = "an import or a restore has replaced this run with a copy. It repeats the steps and calls that it had made \
                    since, and its limits may have granted its permits to other runs";
        warn(cx, state, "RUN_REPLACED", text.into());
    }
    let peers = state.waiting.0.iter_mut().filter_map(|it| it.peer.as_mut());
    let permits = state.permits.iter_mut().chain(state.stragglers.permits_mut());
    let permits = permits.chain(state.returned_permits.iter_mut().map(|it| &mut it.permit));
    let links = state.parents.iter_mut().chain(permits).map(|it| &mut it.actor);
    for address in peers.chain(links).filter(|it| it.system != cx.actor[0]) {
        cx.actor[0].clone_into(&mut address.system);
        cx.changes.must_save = true;
    }
    state.waiting.on_imported(cx);
}

/// Prepares the state for a restart.
pub(super) fn forget_journal(cx: &mut Context<'_>, state: &mut RunState) {
    clear_operations(cx, state, false);
    state.unblock();
    cx.changes.entries.clear();
    cx.changes.trim = std::mem::take(&mut state.entries);
    state.token = digest(&[&state.token]);
    state.restarts += 1;
    state.operations = 0;
    state.idle_at = 0;
    state.parent_build = 0;
    state.expected_notices.clear();
    state.bytes = 0;
    state.has_undo = false;
    state.stored_status.count = 0;
    state.crashes = 0;
    state.skippable.clear();
    state.unrepeatable = None;
}

/// Forgets the operations and returns the permits. A running attempt, a call or a stopped child keeps them until it ends.
fn clear_operations(cx: &mut Context<'_>, state: &mut RunState, cancels_children: bool) {
    let has_permits = state.has_permits();
    let is_detached =
        |it: &Pending| it.kind == Kind::Child && !cancels_children && it.stop.is_none();
    let stopped = state.waiting.iter().filter(|it| has_permits && !is_detached(it));
    state.unanswered.add(&state.token, stopped);
    let running = state.waiting.0.iter_mut().filter(|it| it.state == Phase::Running);
    for pending in running.filter(|it| has_permits || it.peer.is_some()) {
        state.stragglers.add_running(cx, &state.token, pending);
    }
    state.waiting.clear(cx, cancels_children);
    state.permit_tickets.clear();
    state.returned_permits.iter_mut().for_each(|it| it.end_clean_up(cx));
    for permit in std::mem::take(&mut state.permits) {
        let returned = ReturnedPermit::new(permit, &state.token, "", 0..=cx.now.wall);
        state.returned_permits.add(cx, returned);
    }
}

pub(super) fn finish(cx: &mut Context<'_>, state: &mut RunState, status: Status) {
    // The reply to a parent depends on the entries that are not appended yet.
    note_entries(cx, state);
    state.status = status;
    state.skippable.clear();
    state.blocked = None;
    state.active = false;
    state.finished_at = Some(cx.now.wall);
    let retention_ms = [cx.retention_ms, state.retention_ms].into_iter().find(|it| *it > 0);
    state.expires_at = Some(cx.now.after(retention_ms.unwrap_or(limits::RUN_RETENTION_DEFAULT_MS)));
    clear_operations(cx, state, true);
    state.withholds_reply = true;
    send_withheld_reply(cx, state);
    cx.changes.must_save = true;
    cx.changes.counts.push(Count::Run(status));
}
