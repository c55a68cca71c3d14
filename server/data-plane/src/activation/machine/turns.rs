//! Sends runs of turns to hosts and processes their results.

use bytes::Bytes;
use callboard_proto::host::v1::WorkflowExecution;
use callboard_statestore::StateBlob;
use callboard_types::{CallError, ErrorKind, SessionId, Tick, limits, streams::FIRST_WRITE_INDEX};

use super::{
    Activation, Effect, Env, PendingWork, Phase, QueuedCall, RunningTurn, TurnCall, Work,
    is_last_attempt, retries::cancelled_by_operator,
};
use crate::{
    activation::{named_timers::is_timer_call, operate::AdminOperation, workflow::Workflow},
    call::{Call, Metadata, Payload, ReplyTo},
    deliveries::outcome_call,
    derived::RebuildStep,
};

/// The interval at which the outcomes of a running turn's calls are renewed, in milliseconds.
const RENEW_INTERVAL_MS: u64 = limits::OUTCOME_WINDOW_MS as u64 / 3;

/// The result of a turn as reported by its host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TurnCompletion {
    /// The action's reply or error, or `None` if the turn was cancelled.
    pub outcome: Option<Result<Payload, CallError>>,
    /// The state after the turn; `None` if it is unchanged.
    pub state: Option<StateBlob>,
    /// The encoded tags after the turn; `None` if they are unchanged.
    pub tags: Option<Bytes>,
    /// The turn's side effects, or the error if they are invalid. `None` if there are no side effects.
    pub workflow: Option<Result<Box<Workflow>, CallError>>,
    /// The reply metadata that the action attached, if any.
    pub metadata: Option<Box<Metadata>>,
    /// The stack trace of a failed action, for operators. Usually empty.
    pub stack_trace: String,
}

impl TurnCompletion {
    /// Creates the result of a failed turn.
    #[must_use]
    pub fn failed(error: CallError) -> Self {
        Self { outcome: Some(Err(error)), ..Self::default() }
    }
}

/// How the activation handled a turn result from a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultStatus {
    /// The result was accepted.
    Accepted,
    /// The result was dropped, because the turn is not assigned to this host any more.
    Stale,
    /// The result arrived before that of an earlier turn in the run, which is a protocol violation.
    OutOfOrder,
}

/// The data of one turn that the worker puts into a frame.
#[derive(Debug)]
pub struct TurnView<'a> {
    /// The id of this dispatch of the turn.
    pub turn_id: u64,
    /// The call.
    pub call: &'a Call,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The actor's revision if this turn commits.
    pub revision: u64,
    /// True if the turn must not change the state.
    pub read_only: bool,
    /// The latest deadline of any caller that waits for the turn.
    pub deadline: Tick,
    /// The initial flow-control window in bytes, or 0 if the turn has no stream reader.
    pub window_bytes: u32,
    /// True if the host must skip the turn unless the previous turn succeeds in time.
    pub is_conditional: bool,
    /// Set if the turn executes a workflow function.
    pub execution: Option<&'a WorkflowExecution>,
}

impl Activation {
    /// Returns the number of turns that can be sent to a host, at most [`limits::RUN_TURNS_MAX`]. First executes the
    /// calls that need no host.
    pub fn turns_ready(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> usize {
        if self.phase != Phase::Active {
            return 0;
        }
        self.init.skip_if_removed(env);
        self.settle_in_memory(env, fx);
        if self.phase != Phase::Active {
            return 0;
        }
        if self.is_built_in() {
            if self.busy.is_some() {
                self.release_if_idle(env, fx);
            }
            return usize::from(self.is_execution_ready(env));
        }
        self.start_timers(env, fx);
        if self.busy.as_ref().is_some_and(|busy| !busy.run.is_empty()) {
            return 0;
        }
        if let Some(busy) = self.busy.as_mut().filter(|busy| !busy.followers.is_empty()) {
            busy.followers.reject_overdue(env, fx);
            busy.followers.reject_orphans(&busy.mailbox, fx);
            self.release_if_idle(env, fx);
        }
        let generation = self.generation_of_next_run(env);
        let next_state = |generation| self.state.generations()?.next(generation);
        if generation.is_some_and(|generation| next_state(generation).is_none()) {
            self.init.require_again(env);
        }
        if self.init.is_pending() {
            return usize::from(self.wants_init(env));
        }
        let busy = self.busy.as_ref().filter(|busy| busy.paused_until(env.now).is_none());
        busy.map_or(0, |busy| count_ready(env, busy, self.unswitched_generation(env)))
    }

    /// Returns the generation that a rebuild is filling, unless this actor has switched to it.
    fn unswitched_generation(&self, env: Env<'_>) -> Option<u64> {
        let step = env.derivations.rebuild?;
        let generation = env.derivations.generation;
        (step != RebuildStep::Clearing && !self.state.has_switched_to(generation))
            .then_some(generation)
    }

    /// Returns the generation on whose next state the first call in the mailbox must run.
    fn generation_of_next_run(&self, env: Env<'_>) -> Option<u64> {
        let generation = self.unswitched_generation(env)?;
        let first = self.busy.as_ref()?.mailbox.front()?;
        first.follows_changes(&env.definition.name).then_some(generation)
    }

    fn wants_init(&self, env: Env<'_>) -> bool {
        // Do not initialise an actor only to deactivate it.
        let stays = |item: &QueuedCall| item.work != Work::Admin(AdminOperation::Deactivate);
        let waiting = self.busy.as_ref().is_some_and(|busy| busy.mailbox.iter().any(stays));
        (waiting || env.keep_in_memory) && self.init.delayed_until(env.now).is_none()
    }

    /// Assigns up to `max` turns to a session and returns their number. `turn_id` generates an id for each turn. Read
    /// the turns with [`run`](Self::run).
    pub fn take_run(
        &mut self,
        env: Env<'_>,
        session: SessionId,
        max: usize,
        mut turn_id: impl FnMut() -> u64,
        fx: &mut Vec<Effect>,
    ) -> usize {
        let ready = self.turns_ready(env, fx).min(max);
        if ready == 0 {
            return 0;
        }
        let init = self.init.next_attempt(env, self.state.revision());
        let generation = self.generation_of_next_run(env);
        let busy = self.busy.get_or_insert_with(Box::default);
        busy.run_generation = generation;
        busy.session = session;
        (busy.head_began, busy.head_since) = (env.now, env.now);
        busy.renew_at = env.now.plus_millis(RENEW_INTERVAL_MS);
        if let Some(item) = init {
            busy.run.push_back(RunningTurn::new(turn_id(), item));
        } else {
            for mut item in busy.mailbox.drain(..ready) {
                item.attempts += 1;
                busy.run.push_back(RunningTurn::new(turn_id(), item));
            }
        }
        busy.open_window(env);
        let turns = busy.run.len();
        self.arm(self.turn_deadline(env), fx);
        turns
    }

    /// Returns how many followers may join the run that was just taken. They may not overtake the mailbox.
    #[must_use]
    pub fn followers_ready(&self) -> usize {
        let busy = self.busy.as_ref().filter(|busy| busy.mailbox.is_empty());
        busy.map_or(0, |busy| busy.followers.ready().min(limits::RUN_TURNS_MAX - busy.run.len()))
    }

    /// Adds up to `max` followers to the run that was just taken, as conditional turns. Returns their number.
    pub fn add_followers(
        &mut self,
        env: Env<'_>,
        max: usize,
        turn_id: impl FnMut() -> u64,
    ) -> usize {
        let PendingWork { followers, run, .. } = self.busy_mut();
        let before = run.len();
        followers.extend_run(env, run, max, turn_id);
        run.len() - before
    }

    /// Returns true if this result of the running turn counts for nothing, because the turn is a follower that its host
    /// has skipped or should have skipped.
    #[must_use]
    pub fn is_skipped(&self, end: &TurnCompletion) -> bool {
        self.busy.as_ref().and_then(|busy| busy.run.front()).is_some_and(|head| {
            head.item.awaits_predecessor
                || (head.is_conditional && !head.cancelled && end.outcome.is_none())
        })
    }

    /// Iterates over the turns of the current run, in order.
    pub fn run(&self) -> impl Iterator<Item = TurnView<'_>> {
        let run = self.busy.iter().flat_map(|busy| busy.run.iter());
        let is_read = self.busy.as_ref().is_some_and(|busy| busy.window.is_some());
        run.zip(self.state.revision().0 + 1..).map(move |(running, revision)| TurnView {
            turn_id: running.turn_id,
            call: &running.item.call,
            attempt: running.item.tried(),
            revision,
            read_only: matches!(running.item.work, Work::Turn { read_only: true, .. }),
            deadline: running.item.latest_deadline(),
            window_bytes: if is_read { limits::TURN_WINDOW_BYTES } else { 0 },
            is_conditional: running.is_conditional,
            execution: self.built_in.workflow().and_then(|actor| actor.execution.as_ref()),
        })
    }

    /// Returns how long the first call of the current run waited in the mailbox, in microseconds.
    #[must_use]
    pub fn head_wait_micros(&self) -> u64 {
        let busy = self.busy.as_ref();
        let head = busy.and_then(|busy| Some((busy.head_since, busy.run.front()?)));
        head.map_or(0, |(since, running)| since.micros_since(running.item.arrived))
    }

    /// Returns how long the current turn has been running in microseconds, or 0 if no turn is running.
    #[must_use]
    pub fn head_micros(&self, now: Tick) -> u64 {
        let busy = self.busy.as_ref().filter(|busy| !busy.run.is_empty());
        busy.map_or(0, |busy| now.micros_since(busy.head_since))
    }

    /// Returns the state and encoded tags that the current run starts from. They differ from the actor's own during a
    /// rebuild.
    #[must_use]
    pub fn run_state(&self) -> (Option<&StateBlob>, &Bytes) {
        static NO_TAGS: Bytes = Bytes::new();
        if self.is_workflow() {
            return (None, &NO_TAGS);
        }
        let Some(generation) = self.busy.as_ref().and_then(|busy| busy.run_generation) else {
            return self.state();
        };
        let next = self.state.generations().and_then(|it| it.next(generation));
        next.map_or((None, &NO_TAGS), |next| (next.blob.as_ref(), &next.tags))
    }

    /// Returns the size of the actor's state, and of the other data that the activation holds.
    #[must_use]
    pub fn state_bytes(&self) -> usize {
        let next = self.state.generations().map_or(0, |it| it.next_bytes());
        let next = next + self.built_in.stream().map_or(0, |stream| stream.cached_bytes());
        self.state.blob().map_or(0, |state| state.data.len()) + self.state.inline_bytes() + next
    }

    /// Returns the actor's state and encoded tags after its most recent turn.
    #[must_use]
    pub fn state(&self) -> (Option<&StateBlob>, &Bytes) {
        (self.state.blob(), self.state.tags())
    }

    /// Handles a host's result for a turn.
    pub fn on_result(
        &mut self,
        env: Env<'_>,
        session: SessionId,
        turn_id: u64,
        end: TurnCompletion,
        fx: &mut Vec<Effect>,
    ) -> ResultStatus {
        let is_skipped = self.is_skipped(&end);
        let Some(busy) = self.busy.as_mut().filter(|busy| busy.session == session) else {
            return ResultStatus::Stale;
        };
        match busy.run.iter().position(|running| running.turn_id == turn_id) {
            None => return ResultStatus::Stale,
            Some(0) => {}
            Some(_) => return ResultStatus::OutOfOrder,
        }
        if self.built_in.workflow().is_some() {
            self.end_execution(env, Some(end), true, fx);
            return ResultStatus::Accepted;
        }
        busy.close_window(&end);
        let running = busy.run.pop_front().expect("the position is 0");
        (busy.head_began, busy.head_since) = (env.now, env.now);
        busy.renew_at = env.now.plus_millis(RENEW_INTERVAL_MS);
        // Drop the turn's calls that were parked and never sent.
        busy.parked.clear();
        if running.item.timer.is_none() {
            self.last_used = env.now;
        }
        if is_skipped {
            busy.mailbox.extend(busy.followers.take_back(running.item, fx));
            if end.outcome.is_some() {
                self.abandon_run(fx);
            }
        } else if running.item.stopped {
            self.end_turn(env, running.item, TurnCompletion::failed(cancelled_by_operator()), fx);
            // Abandon the later turns of the run, because they were computed on the discarded state.
            self.abandon_run(fx);
        } else {
            self.end_turn(env, running.item, end, fx);
        }
        self.settle_in_memory(env, fx);
        self.release_if_idle(env, fx);
        ResultStatus::Accepted
    }

    /// Moves the current run back into the mailbox and cancels its turns at the host. Later results for them are
    /// ignored.
    pub(super) fn abandon_run(&mut self, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut() else {
            return;
        };
        let session = busy.session;
        busy.parked.clear();
        busy.window = None;
        while let Some(running) = busy.run.pop_back() {
            fx.push(Effect::CancelTurn { session, turn_id: running.turn_id });
            if running.item.work != Work::Init {
                busy.requeue(running.item, fx);
            }
        }
    }

    /// Handles a run whose host died or timed out. Only the first turn is charged an attempt. All turns run again,
    /// unless the first has used up its attempts. A turn's last attempt is delayed.
    pub fn on_run_lost(&mut self, env: Env<'_>, session: SessionId, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut().filter(|busy| busy.session == session) else {
            return;
        };
        let Some(head) = busy.run.front_mut() else { return };
        if self.built_in.workflow().is_some() {
            return self.end_execution(env, None, true, fx);
        }
        let is_stopped = head.item.stopped;
        let gives_up = is_stopped || head.item.attempts >= limits::TURN_ATTEMPTS_MAX;
        let delays_retry = !gives_up && is_last_attempt(head.item.attempts);
        let is_init = head.item.work == Work::Init;
        let pause = if delays_retry { limits::TURN_LAST_ATTEMPT_PAUSE_MS } else { 0 };
        head.item.due = env.now.plus_millis(pause);
        // Only the first turn was running, so the others are not charged an attempt.
        busy.run.iter_mut().skip(1).for_each(|running| running.item.attempts -= 1);
        busy.followers.on_run_lost(busy.run.len());
        if gives_up {
            let running = busy.run.pop_front().expect("the run is not empty");
            fx.push(Effect::CancelTurn { session, turn_id: running.turn_id });
            self.abandon_run(fx);
            let error = if is_stopped { cancelled_by_operator() } else { crashed_host(env) };
            self.end_turn(env, running.item, TurnCompletion::failed(error.clone()), fx);
            if !is_stopped {
                self.blocking_error = Some(Box::new(error));
            }
        } else {
            self.abandon_run(fx);
        }
        if delays_retry {
            let at = env.now.plus_millis(pause);
            match is_init {
                true => self.init.delay_until(at),
                false => self.busy_mut().last_attempt_at = at,
            }
            self.arm(at, fx);
        }
        // Calls that were cancelled while running have no waiters, so they do not run again.
        if let Some(busy) = self.busy.as_mut() {
            busy.mailbox.retain(|item| item.is_wanted());
        }
        self.settle_in_memory(env, fx);
        self.release_if_idle(env, fx);
    }

    /// Returns a run that its host did not start to the mailbox. No turn is charged an attempt, or is delayed.
    pub fn on_run_declined(
        &mut self,
        env: Env<'_>,
        session: SessionId,
        turn_id: u64,
        fx: &mut Vec<Effect>,
    ) {
        let Some(busy) = self.busy.as_mut().filter(|busy| busy.session == session) else { return };
        let Some(head) = busy.run.front().filter(|head| head.turn_id == turn_id) else { return };
        if self.built_in.workflow().is_some() {
            return self.end_execution(env, None, false, fx);
        }
        if head.item.stopped {
            return self.on_run_lost(env, session, fx);
        }
        busy.window = None;
        while let Some(RunningTurn { mut item, .. }) = busy.run.pop_back() {
            item.attempts = item.attempts.saturating_sub(1);
            if item.work == Work::Init {
                self.init.on_declined();
            } else if item.is_wanted() {
                busy.requeue(item, fx);
            }
        }
        self.settle_in_memory(env, fx);
        self.release_if_idle(env, fx);
    }

    /// Restarts the turn timeout after a heartbeat. A host sends heartbeats for a turn that is queued there, has just
    /// started, or is running.
    pub fn on_heartbeat(&mut self, env: Env<'_>, session: SessionId, turn_id: u64) {
        let busy = self.busy.as_mut().filter(|busy| busy.session == session);
        if let Some(busy) = busy
            && busy.run.iter().any(|running| running.turn_id == turn_id)
        {
            busy.head_since = env.now;
            if let Some(run) = self.built_in.workflow_mut().and_then(|actor| actor.run_mut()) {
                run.on_heartbeat(env.now);
            }
        }
    }

    /// Renews the outcomes of the calls that the running turn has made. A turn may run for hours, and if it runs again
    /// after its host died, its calls must still be deduplicated.
    pub(super) fn renew_outcomes(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut().filter(|busy| busy.renew_at <= env.now) else { return };
        busy.renew_at = env.now.plus_millis(RENEW_INTERVAL_MS);
        let until = env.now.plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS);
        for (target, request_id) in busy.run.front().iter().flat_map(|head| &head.called) {
            let call = outcome_call(ReplyTo::Discard, until, request_id.clone());
            fx.push(Effect::Route(Box::new(TurnCall { target: target.clone(), call })));
        }
    }

    /// Handles a call that a turn makes to another actor. The call is held until every earlier commit of this actor is
    /// durable.
    ///
    /// # Errors
    /// Returns `Some` with the error for the calling turn, or `None` if the turn is not running on this session.
    pub fn on_turn_call(
        &mut self,
        session: SessionId,
        turn_id: u64,
        call: TurnCall,
        fx: &mut Vec<Effect>,
    ) -> Result<(), Option<CallError>> {
        let busy = self.busy.as_mut().filter(|busy| busy.session == session).ok_or(None)?;
        let head = busy.run.front_mut().filter(|head| head.turn_id == turn_id).ok_or(None)?;
        // The size of a resumable stream limits its writes.
        let is_write = matches!(call.call.reply_to, ReplyTo::Turn { call_index, .. } if call_index >= FIRST_WRITE_INDEX);
        head.calls_made += u32::from(!is_write);
        // Queries and log reads have no request id. Neither they nor writes have an outcome to renew.
        if !is_write && !call.call.request_id.is_empty() {
            head.called.push((call.target.clone(), call.call.request_id.clone()));
        }
        if head.calls_made > limits::TURN_CALLS_MAX {
            let error = CallError::new(
                ErrorKind::InvalidArgument,
                "the turn makes too many calls to other actors; \
                this call was not made. Split the work over several turns",
            );
            return Err(Some(error.with("limit", limits::TURN_CALLS_MAX)));
        }
        if busy.settled.iter().any(|settled| settled.undurable) {
            busy.parked.push(call);
        } else {
            fx.push(Effect::Route(Box::new(call)));
        }
        Ok(())
    }
}

/// Returns how many calls at the front of the mailbox can be sent to a host as one run.
fn count_ready(env: Env<'_>, busy: &PendingWork, unswitched: Option<u64>) -> usize {
    let undurable = busy.settled.iter().filter(|settled| settled.undurable).count();
    if undurable >= limits::SPECULATION_DEPTH_MAX {
        return 0;
    }
    let mut ready = 0;
    let mut bytes = 0;
    let uses_next_state =
        |item: &QueuedCall| unswitched.is_some() && item.follows_changes(&env.definition.name);
    let first_uses_next_state = busy.mailbox.front().is_some_and(uses_next_state);
    for item in busy.mailbox.iter().take(limits::RUN_TURNS_MAX) {
        bytes += item.call.argument.data.len();
        if ready > 0 && bytes > limits::PAYLOAD_BYTES_MAX {
            break;
        }
        match item.work {
            _ if item.checking || item.moves_to_backlog || item.not_before != Tick::default() => {
                break;
            }
            // All turns of a run share one state.
            _ if uses_next_state(item) != first_uses_next_state => break,
            _ if item.is_purged => break,
            // A timer's call must start a new run, because an earlier turn of this run could cancel the timer.
            _ if ready > 0 && is_timer_call(&item.call) => break,
            Work::Turn { alone, .. } if alone || env.streams(&item.call.action) => {
                // The turn must run alone, and only when no earlier turn can still be discarded.
                return if ready == 0 { usize::from(undurable == 0) } else { ready };
            }
            Work::Turn { .. } => ready += 1,
            Work::Read | Work::Init | Work::Admin(_) | Work::BuiltIn { .. } => break,
        }
    }
    ready
}

pub(super) fn crashed_host(env: Env<'_>) -> CallError {
    CallError::new(
        ErrorKind::TurnCrashedHost,
        "every host that ran this turn died or exceeded the type's turn timeout; the turn was abandoned and \
             changed nothing. Side effects of the action outside Callboard may have happened",
    )
    .with("attempts", limits::TURN_ATTEMPTS_MAX)
    .with("turn_timeout_ms", env.definition.turn_timeout_ms)
}
