//! Runs the execution of a workflow function as the turn of an accepted call.

use std::sync::Arc;

use bytes::Bytes;
use callboard_proto::host::v1::{node_frame::Frame, workflow_request::Request};
use callboard_types::{SessionId, Tick, workflows::EXECUTE};
use callboard_workflow::{Asked, Changes, Failure, Run};

use super::{Activation, CallView, Effect, Env, QueuedCall, TurnCompletion, Work, runs::context};
use crate::{
    activation::inbox_record,
    call::Call,
    convert,
    deliveries::awaited::{payload_of, value_of},
    session::SessionLink,
};

const EXECUTION: Work = Work::Turn { read_only: false, alone: true };

/// An execution that the node has ended, for the statistics and traces. Its host's result is ignored.
#[derive(Debug)]
pub struct EndedExecution {
    pub(crate) session: SessionId,
    pub(crate) problem: Option<Box<Failure>>,
    call: Call,
    arrived: Tick,
    since: Tick,
    attempts: u32,
}

impl EndedExecution {
    pub(crate) fn view(&self) -> CallView<'_> {
        let Self { ref call, arrived, since, attempts, .. } = *self;
        CallView { call, arrived, since, attempts }
    }
}

/// Returns true for the only call of a run that needs a host.
pub(super) fn is_execution(item: &QueuedCall) -> bool {
    item.work == EXECUTION
}

impl Activation {
    pub(super) fn workflow_run(&self) -> Option<&Run> {
        self.built_in.workflow()?.run()
    }

    /// Returns true while a host runs a step that the actor's next owner could not repeat.
    #[must_use]
    pub fn runs_single_attempt(&self) -> bool {
        self.workflow_run().is_some_and(|run| run.state().waiting.runs_single_attempt())
    }

    /// Returns true if the actor is a run that was cancelled itself, and not only one of its children.
    #[must_use]
    pub fn is_cancelled_run(&self) -> bool {
        self.workflow_run().is_some_and(|run| run.state().cancelled)
    }

    /// Returns the build of the host that has started the actor as a child, or 0.
    #[must_use]
    pub fn parent_build(&self) -> u32 {
        self.workflow_run().map_or(0, |run| run.state().parent_build)
    }

    fn execution_mut(&mut self) -> Option<&mut QueuedCall> {
        let busy = self.busy.as_mut()?;
        let running = busy.run.iter_mut().map(|running| &mut running.item);
        running.chain(busy.mailbox.iter_mut().rev()).find(|item| is_execution(item))
    }

    pub(super) fn has_execution(&mut self) -> bool {
        self.execution_mut().is_some()
    }

    /// Queues the execution. The next commit numbers and writes its row.
    fn queue_execution(&mut self, env: Env<'_>) {
        let call = Call { asynchronous: true, created_at: env.wall, ..Call::of(EXECUTE) };
        self.busy_mut().mailbox.push_back(QueuedCall {
            sequence: Some(0),
            ..QueuedCall::new(call, EXECUTION, env.now)
        });
    }

    /// Removes the execution from the mailbox. The next commit deletes its row.
    pub(super) fn drop_execution(&mut self) {
        let Some(busy) = self.busy.as_mut() else { return };
        let rows = busy.mailbox.iter().filter(|item| is_execution(item) && item.row_durable);
        self.stale_rows.extend(rows.filter_map(|item| item.sequence));
        busy.mailbox.retain(|item| item.call.action != EXECUTE);
    }

    /// Handles a run's inbox row that was read from the store. An active run replaces it with a new row, because a commit
    /// in progress may delete this one.
    pub(super) fn on_execution_row(&mut self, env: Env<'_>, row: u64, fx: &mut Vec<Effect>) {
        if !self.execution_mut().is_some_and(|it| it.sequence == Some(row) && it.row_durable) {
            self.stale_rows.push(row);
        }
        self.step_workflow(env, fx, |_, _| ());
    }

    /// Returns the inbox row that must be written in the same transaction as the commit that was just taken, if any.
    /// The row then has the number `sequence`.
    pub fn take_execution_row(&mut self, sequence: u64) -> Option<Bytes> {
        self.built_in.workflow()?;
        let item = self.execution_mut().filter(|item| !item.row_durable)?;
        item.sequence = Some(sequence);
        item.row_durable = true;
        Some(inbox_record::encode(&Call::of(EXECUTE)))
    }

    /// Makes the mailbox and the running turn match the run. Returns true if a commit must change the inbox.
    pub(super) fn follow_execution(
        &mut self,
        env: Env<'_>,
        changes: &Changes,
        fx: &mut Vec<Effect>,
    ) -> bool {
        let Some(actor) = self.built_in.workflow_mut() else { return false };
        if let Some(host) = actor.host.as_ref().filter(|_| changes.avoid_host) {
            self.avoided_session = host.id;
        } else if changes.has_restarted {
            self.avoided_session = SessionId::default();
        }
        let is_active = actor.run().is_some_and(|run| run.state().active);
        let wake_at = actor.run().map_or(Tick::NEVER, |run| run.next_wake(env.now));
        if actor.run().is_none_or(|run| run.turn_id().is_none()) {
            if actor.run().is_none_or(|run| run.ready().is_none() && !run.is_delayed()) {
                actor.memory.clear();
            }
            actor.frames.clear();
            if let Some((session, _, turn)) = self.running() {
                let Call { request_id, metadata, .. } = turn.call;
                let call = Call {
                    request_id: request_id.clone(),
                    metadata: metadata.clone(),
                    asynchronous: true,
                    ..Call::of(EXECUTE)
                };
                let CallView { arrived, since, attempts, .. } = turn;
                let problem = changes.problem.clone();
                let ended = EndedExecution { session, call, arrived, since, attempts, problem };
                fx.push(Effect::ExecutionEnded(Box::new(ended)));
                self.execution_mut().into_iter().for_each(|item| item.due = env.now);
            }
            self.abandon_run(fx);
        }
        self.arm(wake_at, fx);
        let needs_row = is_active && !self.has_execution();
        if needs_row {
            self.queue_execution(env);
        } else if !is_active {
            self.drop_execution();
        }
        needs_row || !self.stale_rows.is_empty()
    }

    /// Returns true if the execution can be sent to a host.
    pub(super) fn is_execution_ready(&self, env: Env<'_>) -> bool {
        let is_next = self.busy.as_ref().is_some_and(|busy| {
            busy.settled.is_empty() && busy.mailbox.front().is_some_and(is_execution)
        });
        // Without a host, the journal is not read. The dispatcher must still queue the run until a host connects.
        let is_prepared = !env.hosted || self.workflow_run().is_some_and(|it| it.ready().is_some());
        is_next && is_prepared && !env.quiet
    }

    /// Completes the turn that [`take_run`](Self::take_run) has assigned to a session, if it executes a workflow function.
    pub fn start_execution(&mut self, env: Env<'_>, host: &Arc<SessionLink>, fx: &mut Vec<Effect>) {
        let Some(actor) = self.built_in.workflow_mut() else { return };
        let Some(turn) = self.busy.as_mut().and_then(|busy| busy.run.front_mut()) else { return };
        actor.host = Some(Arc::clone(host));
        actor.last_turn = turn.turn_id;
        let cx = context(env, actor);
        let Some(run) = actor.run_mut() else { return };
        let Some((input, metadata)) = run.ready() else { return };
        turn.item.attempts = run.state().executions.saturating_add(1).min(u32::MAX / 2);
        turn.item.call.argument = payload_of(input.clone());
        turn.item.call.metadata = metadata.clone().into_iter().collect();
        turn.item.call.request_id = format!("execution-{}-{}", env.epoch, turn.turn_id);
        let execution = run.on_dispatched(&cx, turn.turn_id);
        let wake_at = run.next_wake(env.now);
        actor.execution = execution;
        self.blocking_error = None;
        self.arm(wake_at, fx);
    }

    /// Handles a request of a workflow function.
    pub fn on_workflow_request(
        &mut self,
        env: Env<'_>,
        session: SessionId,
        asked: Asked,
        fx: &mut Vec<Effect>,
    ) {
        let is_running = self.running_as(session, asked.request().turn_id).is_some();
        self.step_workflow(env, fx, |actor, cx| {
            let is_late = actor.last_turn == asked.request().turn_id
                && actor.host.as_ref().is_some_and(|host| host.id == session)
                && !matches!(asked.request().request, Some(Request::Idle(_) | Request::Abandon(_)));
            match actor.run_mut() {
                Some(run) if is_running => run.on_request(cx, asked),
                Some(run) if is_late && !run.state().active => run.wake(cx),
                _ => {}
            }
        });
    }

    /// Handles the end of the execution's turn. `result` is `None` if the host has not run it to an end.
    pub(super) fn end_execution(
        &mut self,
        env: Env<'_>,
        result: Option<TurnCompletion>,
        is_lost: bool,
        fx: &mut Vec<Effect>,
    ) {
        let busy = self.busy_mut();
        busy.mailbox.extend(busy.run.drain(..).map(|running| running.item));
        self.step_workflow(env, fx, |actor, cx| {
            let Some(run) = actor.run_mut().filter(|run| run.turn_id().is_some()) else { return };
            let Some(TurnCompletion { outcome: Some(outcome), stack_trace, .. }) = result else {
                return run.on_interrupted(cx, is_lost);
            };
            let outcome = outcome.map(value_of).map_err(|error| convert::error_to_proto(&error));
            run.on_result(cx, outcome, stack_trace);
        });
    }

    /// Lets the run check its timeouts, and notice a turn that was taken from its host.
    pub(super) fn poll_execution(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        match self.workflow_run().and_then(Run::turn_id) {
            Some(_) if self.running().is_some() => self.step_workflow(env, fx, |_, _| ()),
            Some(_) => self.end_execution(env, None, false, fx),
            None if self.workflow_run().is_some_and(|it| it.next_wake(env.now) < Tick::NEVER) => {
                self.step_workflow(env, fx, |_, _| ());
            }
            None => {}
        }
    }

    /// Sends frames to the host once everything before them is durable.
    pub(super) fn queue_frames(&mut self, frames: Vec<Frame>, fx: &mut Vec<Effect>) {
        let awaited = self.awaited_commit().unwrap_or(0);
        if let Some(actor) = self.built_in.workflow_mut() {
            actor.frames.extend(frames.into_iter().map(|frame| (awaited, frame)));
        }
        self.release_frames(0, fx);
    }

    pub(super) fn release_frames(&mut self, durable: u64, fx: &mut Vec<Effect>) {
        let Some(actor) = self.built_in.workflow_mut() else { return };
        let Some(session) = actor.host.as_ref().map(|host| host.id) else { return };
        while let Some((_, frame)) = actor.frames.pop_front_if(|(awaited, _)| *awaited <= durable) {
            fx.push(Effect::Frame { session, frame: Box::new(frame) });
        }
    }
}
