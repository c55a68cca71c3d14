//! Connects a workflow's state machines to the mailbox and the output gate.
//!
//! The node runs a workflow's actions itself, even while a host executes the function. Each change is a settled turn. While
//! a run is active, it has one accepted call, whose turn is the execution. That call's inbox row wakes it after a crash.

use callboard_transport::status;
use callboard_types::{
    ActorId, CallError, ErrorKind, Millis,
    workflows::{EXECUTE, RUN, SIGNAL_PREFIX, SIGNAL_WITH_START, START},
};
use callboard_workflow::{Address, Changes, Context, Message, Now, Run};

use super::{
    Activation, Effect, Env, Phase, QueuedCall, Work, executions::is_execution, outputs::next_item,
    refuse,
};
use crate::{
    activation::{
        log::encode_json,
        named_timers::{ID_SUFFIX, Timer, is_timer_call},
        operate::AdminOperation,
        run::{self, Answer, LogResult, Role, WorkflowActor},
        workflow::NextCall,
    },
    call::{Call, Link, Outcome, Reply, generate_id},
    deliveries::{
        Item, OUTCOME_ACTION, Output,
        awaited::{self, payload_of},
    },
};

/// The name of the only timer of a run or limiter.
const TIMER: &str = "workflow";

/// Returns the work for a built-in action. The node runs even a one-way call at once, so the call needs no inbox row,
/// and its sender learns of an error.
pub(super) fn work_of(env: Env<'_>, call: &mut Call) -> Option<Work> {
    let mut mutates = run::is_deduplicated(env.definition, &call.action)?;
    let is_told = call.delivery && !call.is_awaited() && call.hops.is_none();
    if (std::mem::take(&mut call.asynchronous) || is_told) && call.action == RUN {
        call.action = START.into();
        mutates = true;
    }
    Some(Work::BuiltIn { mutates })
}

pub(super) fn context<'a>(env: Env<'a>, actor: &WorkflowActor) -> Context<'a> {
    let host = actor.host.as_deref();
    Context {
        actor: [env.system, &env.definition.name, env.key],
        now: Now {
            wall: env.advanced_wall().0,
            latest: env.latest.0,
            offset_ms: env.offset_ms,
            tick: env.now,
        },
        retention_ms: env.settings.retention_ms,
        cluster_id: env.cluster_id,
        is_draining: env.quiet || host.is_some_and(|host| host.is_draining()),
        is_leaving: env.quiet,
        is_cut_off: env.store_is_unusable || env.quiet,
        has_old_nodes: env.before_version_15,
        always_replays: env.settings.always_replays,
        signals: &env.settings.signals,
        builds: &env.settings.builds,
        build: host.map_or(0, |host| host.info.build),
        has_old_host: host.is_some_and(|host| host.info.before_version_15),
        is_proxied: host.is_some_and(|host| host.info.is_proxy()),
        is_crowded: host.is_some_and(|host| host.in_flight() * 4 >= host.credits() * 3),
        has_other_hosts: env.other_hosts,
        lacks_hosts: !env.hosted,
        served_since: env.served_since,
        changes: Changes::default(),
    }
}

impl Activation {
    /// Returns true if the actor is a run or a limiter of a workflow.
    #[must_use]
    pub fn is_workflow(&self) -> bool {
        self.built_in.workflow().is_some()
    }

    /// Passes on the result of an [`Effect::ReadLog`].
    pub fn on_log(&mut self, env: Env<'_>, log: LogResult, fx: &mut Vec<Effect>) {
        if let Some(stream) = self.built_in.stream_mut() {
            stream.on_log(log);
            self.settle_stream(env, fx);
            return self.release_if_idle(env, fx);
        }
        self.step_workflow(env, fx, |actor, cx| actor.on_log(cx, log));
    }

    /// Decodes the run or limiter from the actor's data.
    pub(super) fn load_workflow(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        let Some(actor) = self.built_in.workflow_mut() else { return };
        let log = self.state.log_positions();
        actor.load(env.key, self.state.blob(), log.end - log.start);
        let now = context(env, actor).now;
        let since =
            if std::mem::take(&mut actor.is_reloading) { env.now } else { env.served_since };
        actor.run_mut().into_iter().for_each(|run| run.await_hosts(since, now));
        self.step_workflow(env, fx, |_, _| ());
    }

    /// Applies an input that is not a call.
    pub(super) fn step_workflow(
        &mut self,
        env: Env<'_>,
        fx: &mut Vec<Effect>,
        input: impl FnOnce(&mut WorkflowActor, &mut Context<'_>),
    ) {
        let Some(actor) = self.built_in.workflow_mut().filter(|_| self.phase == Phase::Active)
        else {
            return;
        };
        let mut cx = context(env, actor);
        input(actor, &mut cx);
        self.apply_changes(env, cx, None, fx);
    }

    /// Runs the calls in the mailbox, replies to the callers that wait for the run, and prepares its next execution.
    pub(super) fn settle_workflow(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        let pauses_signals = self.pauses_signals(env, fx);
        while self.phase == Phase::Active
            && let Some(busy) = self.busy.as_mut()
            && let Some(at) = busy.mailbox.iter().position(|item| !is_execution(item))
        {
            if pauses_signals && is_signal(&busy.mailbox[at]) {
                // Only the call at the front is sent to a host.
                let execution = busy.mailbox.iter().position(is_execution).unwrap_or(0);
                busy.mailbox.make_contiguous()[..=execution].rotate_right(1);
                break;
            }
            busy.mailbox.rotate_left(at);
            let has_run = match busy.mailbox[0].work {
                _ if busy.mailbox[0].checking => false,
                Work::Admin(operation) => self.administer_workflow(env, operation, fx),
                _ => self.run_workflow_action(env, fx),
            };
            if !has_run {
                break;
            }
        }
        let Some((actor, busy)) = self.built_in.workflow_mut().zip(self.busy.as_mut()) else {
            return;
        };
        if self.phase != Phase::Active || !busy.settled.is_empty() {
            return;
        }
        let may_read = env.hosted && !env.quiet && !actor.is_reading();
        if may_read && actor.run_mut().is_some_and(|run| run.begin_read()) {
            fx.push(Effect::ReadLog(actor.begin_read(env.key.into(), self.state.log_positions())));
        }
        if busy.waits.is_empty() {
            return;
        }
        let outcome = match actor.run().map(|run| run.state().outcome()) {
            None => Err(run::unknown_run([env.system, &env.definition.name, env.key])),
            Some(None) => return,
            Some(Some(Err(failure))) => Err(status::from_proto(failure.to_proto())),
            Some(Some(Ok(result))) => {
                let revision = self.state.revision();
                Ok(Reply {
                    payload: payload_of(result),
                    revision,
                    durable: true,
                    ..Reply::default()
                })
            }
        };
        let waits = busy.waits.extract_if(.., |wait| wait.call.action != OUTCOME_ACTION);
        fx.extend(waits.map(|it| Effect::Reply { to: it.call.reply_to, outcome: outcome.clone() }));
    }

    /// Returns true if the mailbox has a signal that must wait until the function has reacted to a timer.
    fn pauses_signals(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> bool {
        let has_signal = self.busy.as_ref().is_some_and(|busy| busy.mailbox.iter().any(is_signal));
        if !has_signal || !env.hosted || env.quiet {
            return false;
        }
        let due = self.workflow_run().and_then(Run::next_due);
        if due.is_some_and(|due| Millis(due) <= env.advanced_wall()) {
            self.step_workflow(env, fx, |actor, cx| {
                actor.run_mut().into_iter().for_each(|run| run.end_due_waits(cx));
            });
        }
        let until = self.workflow_run().and_then(|run| run.pauses_signals_until(env.now));
        until.inspect(|until| self.arm(*until, fx)).is_some()
    }

    /// Runs the operator's command at the front of the mailbox. Returns false if it has to wait.
    fn administer_workflow(
        &mut self,
        env: Env<'_>,
        operation: AdminOperation,
        fx: &mut Vec<Effect>,
    ) -> bool {
        let is_needed = self.has_execution() || !self.busy_mut().waits.is_empty();
        let operation = match operation {
            AdminOperation::Deactivate if is_needed => AdminOperation::Checkpoint,
            AdminOperation::Delete | AdminOperation::Purge => {
                self.step_workflow(env, fx, |actor, cx| {
                    actor.run_mut().into_iter().for_each(|run| run.discard(cx));
                });
                operation
            }
            _ => operation,
        };
        self.encode_workflow(env);
        let before = self.state.revision();
        let had_run = self.built_in.workflow_mut().is_some_and(|actor| actor.run().is_some());
        let has_run = self.run_admin_operation(env, operation, fx);
        if self.state.revision() != before && operation != AdminOperation::Project {
            self.load_workflow(env, fx);
            if matches!(operation, AdminOperation::Import { .. } | AdminOperation::ImportLog) {
                self.step_workflow(env, fx, |actor, cx| {
                    actor.on_imported(cx, had_run && operation != AdminOperation::ImportLog);
                });
            }
        }
        has_run
    }

    /// Runs the call at the front of the mailbox. Returns false if it has to wait.
    fn run_workflow_action(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> bool {
        let Some((actor, busy)) = self.built_in.workflow_mut().zip(self.busy.as_mut()) else {
            return false;
        };
        let own_log = self.state.log_positions();
        if let Some((key, positions)) = actor.log_needed_by(&busy.mailbox[0].call, env.key, own_log)
        {
            if busy.settled.is_empty() && !actor.is_reading() {
                fx.push(Effect::ReadLog(actor.begin_read(key, positions)));
            }
            return false;
        }
        let item = busy.mailbox.pop_front().expect("the mailbox is not empty");
        let mut cx = context(env, actor);
        let answer = match item.work {
            Work::Read => Ok(Answer::Reply(Default::default())),
            _ => run::handle(
                actor,
                &mut cx,
                &item.call,
                &format!("{} {}", env.wall.0, self.state.revision()),
            ),
        };
        if is_timer_call(&item.call) && self.outcomes.timers.is_current(&item.call.request_id) {
            self.outcomes.timers.fired(&item.call.request_id);
            cx.changes.must_save = true;
        }
        let mut outputs = Vec::new();
        let outcome = match answer {
            Ok(Answer::Wait) => {
                self.wait_for_run(env, item, fx);
                self.apply_changes(env, cx, None, fx);
                return true;
            }
            Ok(Answer::Reply(value)) => {
                Ok(Reply { payload: payload_of(value), ..Reply::default() })
            }
            Ok(Answer::Start(id)) => forward_start(env, &item.call, id, &mut outputs),
            Err(error) => Err(error),
        };
        self.apply_changes(env, cx, Some((item, outcome, outputs)), fx);
        true
    }

    fn wait_for_run(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let limit = env.definition.mailbox_limit;
        self.completed.add(item.id_hash);
        if self.busy_mut().waits.len() < limit as usize {
            return self.keep_waiting(Call { begun: true, ..*item.call }, false, fx);
        }
        let text = "too many callers are waiting for the result of this run; retry later";
        let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(1_000);
        refuse(item.call.reply_to, error.with("limit", limit), fx);
    }

    /// Settles the changes of one input as a turn, together with the call that caused them.
    fn apply_changes(
        &mut self,
        env: Env<'_>,
        mut cx: Context<'_>,
        call: Option<(QueuedCall, Outcome, Vec<Output>)>,
        fx: &mut Vec<Effect>,
    ) {
        let Some(actor) = self.built_in.workflow_mut() else { return };
        actor.run_mut().into_iter().for_each(|run| run.advance(&mut cx));
        let mut changes = cx.changes;
        if changes.delete {
            actor.load(env.key, None, 0);
        }
        let exists = !matches!(actor.role, Role::Absent);
        let due = actor.next_due(cx.now.wall).map(Millis);
        let changes_inbox = self.follow_execution(env, &changes, fx);
        let has_other_timer = self.outcomes.timers.due_at(TIMER) != due;
        let stores_outcome = call.as_ref().is_some_and(|it| it.0.work.mutates() && it.1.is_ok());
        if changes.needs_commit() || changes_inbox || has_other_timer || stores_outcome {
            let (item, mut outcome, mut outputs) = call.unwrap_or_else(|| {
                let item =
                    QueuedCall::new(Call::of(EXECUTE), Work::BuiltIn { mutates: false }, env.now);
                (item, Ok(Reply::default()), Vec::new())
            });
            self.store_changes(env, &mut changes, exists);
            let calls = changes.calls.drain(..);
            outputs.extend(calls.map(|call| awaited::output(cx.actor, call, env.wall)));
            if has_other_timer {
                self.set_workflow_timer(env, due, &mut outputs);
            }
            if let Ok(reply) = &mut outcome {
                reply.revision = self.state.revision();
                reply.durable = true;
                if stores_outcome {
                    let payload = Ok(reply.payload.clone());
                    self.record_outcome(env, &item, &payload, reply.next.as_deref(), None);
                }
            }
            self.settle(env, item, outcome, (true, outputs), fx);
        } else if let Some((item, outcome, outputs)) = call {
            self.settle(env, item, outcome, (false, outputs), fx);
        }
        fx.extend(changes.counts.into_iter().map(Effect::CountWorkflow));
        fx.extend(changes.warnings.into_iter().map(Effect::WarnWorkflow));
        self.queue_frames(changes.frames, fx);
    }

    fn store_changes(&mut self, env: Env<'_>, changes: &mut Changes, exists: bool) {
        self.state.advance(env, exists || changes.delete);
        self.state.append_log(env, changes.log.drain(..).map(encode_json).collect());
        if changes.trim > 0 {
            let up_to = self.state.log_positions().start - 1 + changes.trim;
            self.state.log_mut().trim(up_to);
        }
        if changes.delete {
            self.reset_to_deleted(env);
            self.outcomes.clear_row(env.wall.plus(-env.definition.outcomes_ms()));
        }
        self.last_used = env.now;
        self.built_in.workflow_mut().into_iter().for_each(|actor| actor.is_state_stale = true);
        if !env.derivations.feeds.is_empty() {
            self.encode_workflow(env);
        }
    }

    pub(super) fn encode_workflow(&mut self, env: Env<'_>) {
        if let Some(state) = self.built_in.workflow_mut().and_then(|actor| actor.take_state()) {
            self.state.update(env, Some(state), None);
        }
    }

    fn set_workflow_timer(&mut self, env: Env<'_>, due: Option<Millis>, outputs: &mut Vec<Output>) {
        let timer = due.map(|due_at| {
            let [system, r#type, key] =
                [env.system, &env.definition.name, env.key].map(String::from);
            let request_id = generate_id(env.wall) + ID_SUFFIX;
            let timer = Timer::new(&request_id, due_at);
            let item = awaited::item(Message::Wake.to(Address { system, r#type, key }), request_id);
            let due_at = if due_at > env.advanced_wall() { due_at } else { Millis(0) };
            outputs.push(Output { due_at, item });
            timer
        });
        self.outcomes.timers.apply(vec![(TIMER.into(), timer)], env.advanced_wall());
    }
}

fn is_signal(item: &QueuedCall) -> bool {
    item.call.action.starts_with(SIGNAL_PREFIX) || item.call.action == SIGNAL_WITH_START
}

/// Forwards a call to the action `start` of another run.
fn forward_start(env: Env<'_>, call: &Call, id: String, outputs: &mut Vec<Output>) -> Outcome {
    let actor_type = env.definition.name.as_str().into();
    let target = ActorId { system: env.system.into(), actor_type, key: id.into() };
    let request_id = generate_id(env.wall);
    let next = NextCall { target, action: START.into(), forwards: true, request_id };
    let item = next_item(env, call, &call.argument, next)?;
    let link = Link { actor: item.target.clone(), request_id: item.request_id.clone() };
    outputs.push(Output { due_at: Millis(0), item: Item::Call(Box::new(item)) });
    Ok(Reply { next: Some(Box::new(link)), ..Reply::default() })
}
