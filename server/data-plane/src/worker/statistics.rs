//! Records each completed turn: its durations, its failure, and its details if a trace wants them.

mod counts;
pub(super) mod query;
mod tells;
mod traces;
mod turn_record;

use std::sync::Arc;

use callboard_proto::types::v1 as pb;
use callboard_transport::status;
use callboard_types::{CallError, ErrorKind, SessionId, Tick, limits};

use super::{context::Context, table::Entry};
use crate::{
    activation::machine::{CallView, EndedExecution, TurnCompletion},
    call::Call,
    deliveries::result::is_rejected,
    insight::{LiveTrace, Sampler, SpanIds, TRACEPARENT},
    session::SessionLink,
    workers::Slot,
};
use counts::{Counts, Failures};
use traces::Traces;
use turn_record::{TurnRecord, error_summary};

/// The most slow turns that one check logs. When a host hangs, all of its turns are slow.
const SLOW_TURN_LINES_MAX: usize = 3;

/// A worker's turn statistics, recent failures and traces.
#[derive(Debug, Default)]
pub(super) struct Statistics {
    /// The turn statistics of each type, indexed by type id.
    counts: Vec<Counts>,
    /// The number of actions that are counted separately, over all types.
    counted_actions: usize,
    failures: Failures,
    traces: Traces,
    last_slow_check: Tick,
}

impl Statistics {
    pub(super) fn add_live_trace(&mut self, trace: Arc<LiveTrace>) {
        self.traces.add_live(trace);
    }

    pub(super) fn set_sampler(&mut self, sampler: Sampler) {
        self.traces.set_sampler(sampler);
    }

    /// Decides whether an incoming call is traced.
    pub(super) fn sample(&mut self, call: &mut Call) {
        self.traces.sample(call);
    }

    /// Returns the span ids of one attempt of a call, if this node exports its spans.
    pub(super) fn span_ids(&self, call: &Call, attempt: u32, actor: [&str; 2]) -> Option<SpanIds> {
        self.traces.span_ids(call, attempt, actor)
    }

    pub(super) fn remove_type(&mut self, type_id: u32) {
        if let Some(counts) = self.counts.get_mut(type_id as usize) {
            self.counted_actions -= std::mem::take(counts).len();
        }
    }

    /// Records a host's result. Call it before the activation handles the result, and
    /// [`after_result`](Self::after_result) afterwards.
    pub(super) fn on_result(
        &mut self,
        cx: &Context,
        entry: &Entry,
        host: &SessionLink,
        turn_id: u64,
        end: &mut TurnCompletion,
    ) {
        let Some(turn) = entry.activation.running_as(host.id, turn_id) else { return };
        let error = match (&end.outcome, &end.workflow) {
            // A cancellation is a regular end of a run.
            (Some(Err(error)), _)
                if entry.activation.is_cancelled_run()
                    && error.reason() == ErrorKind::RunCancelled.reason() =>
            {
                None
            }
            (Some(Err(error)), _) | (Some(Ok(_)), Some(Err(error))) => Some(error_summary(error)),
            (Some(Ok(_)), _) => None,
            (None, _) => Some(error_summary(&CallError::new(
                ErrorKind::Cancelled,
                "the turn was cancelled by its caller or by an operator",
            ))),
        };
        host.count_turn(matches!(&end.outcome, Some(Err(error)) if is_host_fault(error)));
        let ids = self.record(cx, (entry, turn), Some(host), error.as_ref(), end);
        // Side effects continue the turn's trace.
        if let (Some(ids), Some(Ok(flow))) = (ids, &mut end.workflow) {
            let effects = flow.effects.iter_mut().map(|effect| &mut effect.metadata);
            for metadata in effects.chain(flow.broadcasts.iter_mut().map(|it| &mut it.metadata)) {
                metadata.entry(TRACEPARENT.to_owned()).or_insert_with(|| ids.for_host());
            }
        }
    }

    /// Records an execution that was suspended or blocked. A canary's failure rate must show that it cannot continue runs.
    pub(super) fn on_execution_ended(
        &mut self,
        cx: &Context,
        (slot, entry): (Slot, &Entry),
        ended: &EndedExecution,
    ) {
        let host = cx.shards.actor_type(entry.type_id).and_then(|it| it.session(ended.session));
        let error =
            ended.problem.as_ref().map(|it| error_summary(&status::from_proto(it.to_proto())));
        let stack_trace =
            ended.problem.as_ref().map(|it| it.stack_trace.clone()).unwrap_or_default();
        let end = TurnCompletion { stack_trace, ..TurnCompletion::default() };
        if let Some(host) = host {
            host.count_turn(error.is_some());
        }
        self.record(cx, (entry, ended.view()), host.map(Arc::as_ref), error.as_ref(), &end);
        self.after_result(cx.round.now, slot, Some(entry));
    }

    /// Sends the traces of the turn that has just completed, or holds them until its commit is durable.
    pub(super) fn after_result(&mut self, now: Tick, slot: Slot, entry: Option<&Entry>) {
        self.traces.send_or_hold(now, slot, || entry?.activation.awaited_commit());
    }

    /// Records the running turn as lost if it ran on the session that has closed.
    pub(super) fn on_session_closed(
        &mut self,
        cx: &Context,
        slot: Slot,
        entry: &Entry,
        session: SessionId,
    ) {
        if entry.activation.running().is_some_and(|(runs_on, ..)| runs_on == session) {
            let cause = "the host disconnected while it was running the turn";
            self.record_lost(cx, (slot, entry), "HOST_LOST", cause);
        }
    }

    /// Records the running turn as lost if it has exceeded its timeout.
    pub(super) fn on_timer(&mut self, cx: &Context, slot: Slot, entry: &Entry) {
        let Some(actor_type) = cx.shards.actor_type(entry.type_id) else { return };
        if entry.activation.is_turn_overdue(actor_type.env(cx, entry.shard, &entry.key)) {
            if let Some(host) = running_host(cx, entry) {
                host.count_turn(true);
            }
            let cause = "the host did not reply within the turn timeout";
            self.record_lost(cx, (slot, entry), "TURN_TIMED_OUT", cause);
        }
    }

    /// Records the commit of the turns up to `up_to`. Call it before the activation handles the commit.
    pub(super) fn on_committed(&mut self, now: Tick, slot: Slot, entry: &Entry, up_to: u64) {
        // Admin operations, whose names start with `$`, and built-in actions are not turns of a host.
        let is_turn = |action: &str| !action.starts_with('$') && !entry.activation.is_built_in();
        let turns = entry.activation.committed_by(up_to).filter(|it| is_turn(it.0));
        for (action, ended) in turns {
            self.counts_of(entry.type_id, action).commit.record(now.micros_since(ended));
        }
        self.traces.send_committed(now, slot, up_to);
    }

    /// Drops the traces of an activation's uncommitted turns. Those turns run again or not at all.
    pub(super) fn discard_uncommitted(&mut self, slot: Slot) {
        self.traces.discard(slot);
    }

    /// Drops expired live traces, and logs each slow turn once.
    pub(super) fn on_tick<'a>(&mut self, cx: &Context, busy: impl Iterator<Item = &'a Entry>) {
        let now = cx.round.now;
        let last_check = self.last_slow_check;
        self.traces.drop_expired(now);
        if now < last_check.plus_millis(limits::STUCK_AFTER_MS) {
            return;
        }
        self.last_slow_check = now;
        let newly_slow = busy.filter_map(|entry| {
            let (.., turn) =
                entry.activation.running().filter(|_| !entry.activation.is_workflow())?;
            let slow_at = turn.since.plus_millis(limits::STUCK_AFTER_MS);
            (last_check < slow_at && slow_at <= now).then_some((cx.shards.actor_id(entry)?, turn))
        });
        for (actor, turn) in newly_slow.take(SLOW_TURN_LINES_MAX) {
            tracing::info!(
                actor = ?actor.to_string(), action = turn.call.action, for_ms = now.micros_since(turn.since) / 1_000,
                "slow turn; `callboard actors list --stuck` lists all slow turns"
            );
        }
    }

    fn counts_of(&mut self, type_id: u32, action: &str) -> &mut counts::ActionCounts {
        let at = type_id as usize;
        if self.counts.len() <= at {
            self.counts.resize_with(at + 1, Counts::default);
        }
        self.counts[at].for_action(action, &mut self.counted_actions)
    }

    fn record_lost(
        &mut self,
        cx: &Context,
        (slot, entry): (Slot, &Entry),
        reason: &str,
        cause: &str,
    ) {
        let Some((.., turn)) = entry.activation.running() else { return };
        let text = format!("{cause}; the turn is retried unless this was the last attempt");
        let error = CallError::new(ErrorKind::TurnCrashedHost, text);
        let error = pb::CallError { reason: reason.to_owned(), ..error_summary(&error) };
        self.record(
            cx,
            (entry, turn),
            running_host(cx, entry),
            Some(&error),
            &TurnCompletion::default(),
        );
        self.after_result(cx.round.now, slot, Some(entry));
    }

    /// Records a turn as completed. Returns its span ids if it is sampled.
    fn record(
        &mut self,
        cx: &Context,
        (entry, turn): (&Entry, CallView<'_>),
        host: Option<&SessionLink>,
        error: Option<&pb::CallError>,
        end: &TurnCompletion,
    ) -> Option<SpanIds> {
        let actor_type = &cx.shards.actor_type(entry.type_id)?.runtime;
        let counts = self.counts_of(entry.type_id, &turn.call.action);
        counts.wait.record(turn.since.micros_since(turn.arrived));
        counts.host.record(cx.round.now.micros_since(turn.since));
        let record = TurnRecord { cx, actor_type, entry, turn, host, error, end };
        if let Some(error) = error {
            counts.record_failure(&error.reason);
            self.failures.add(record.to_proto());
        }
        self.traces.capture(&record)
    }
}

/// Returns true if the error points to a bug in the host's code, and is neither deliberate nor the caller's fault.
fn is_host_fault(error: &CallError) -> bool {
    (error.is_crash() && !is_rejected(error))
        || (error.is_host_mismatch() && error.kind == ErrorKind::StateUnreadable)
}

/// Returns the session that is running the activation's turn.
fn running_host<'a>(cx: &'a Context, entry: &Entry) -> Option<&'a SessionLink> {
    let (session, ..) = entry.activation.running()?;
    cx.shards.actor_type(entry.type_id)?.session(session).map(Arc::as_ref)
}
