//! One data plane activation, and the calls that are waiting for its replies.

use callboard_data_plane::{
    activation::machine::{Activation, Effect, Env, TurnCompletion, WakeResult},
    call::{Call, Outcome, ReplyTo},
};
use callboard_types::{
    ActorId, Epoch, ErrorKind, Millis, SessionId, Tick, host_settings::HostSettings,
};
use tokio::sync::oneshot;

use super::{NodeInfo, SimContext};
use crate::{
    bugs::Bug,
    history::{Actor as ActorName, Shard},
    message::{Attempt, CallResult},
    state,
    store::Request,
};

/// The maximum number of turns in one run.
const RUN_TURNS: usize = 4;

/// The node, shard and time in which an activation runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActorContext<'a> {
    pub(super) facts: &'a NodeInfo,
    pub(super) shard: Shard,
    pub(super) epoch: Epoch,
    pub(super) now: u64,
}

/// An activation.
#[derive(Debug)]
pub(super) struct Actor {
    activation: Activation,
    key: u32,
    waiters: Vec<(Attempt, oneshot::Receiver<Outcome>)>,
    /// The session that is running the actor's turns.
    session: Option<SessionId>,
    wake: Tick,
    /// The outstanding store requests, each with the time at which it was sent.
    pub(super) store_requests: Vec<(Request, u64)>,
}

/// A run of turns for a host.
pub(super) struct Run {
    pub(super) session: SessionId,
    pub(super) ends: Vec<(u64, TurnCompletion)>,
}

impl ActorContext<'_> {
    fn env(&self) -> Env<'_> {
        Env {
            now: self.facts.clock.tick(self.now),
            wall: self.facts.clock.wall(self.now),
            latest: self.facts.clock.wall(self.now),
            offset_ms: 0,
            definition: &self.facts.types[self.shard.0 as usize],
            epoch: self.epoch,
            low_water: Millis(0),
            settings: HostSettings::NONE,
            hosted: !self.facts.hosts.is_empty(),
            other_hosts: self.facts.hosts.len() > 1,
            keep_in_memory: false,
            quiet: false,
            system: "default",
            key: "",
            outbox_full: false,
            backlog_len: 0,
            use_backlog: false,
            full_fingerprints: false,
            before_version_12: false,
            before_version_14: false,
            before_version_15: false,
            cluster_id: "",
            served_since: Default::default(),
            store_is_unusable: false,
            derivations: callboard_data_plane::derived::Derivations::NONE,
        }
    }
}

impl Actor {
    pub(super) fn new(home: ActorContext<'_>, key: u32) -> Self {
        let activation = Activation::new(home.env());
        let store_requests =
            if activation.is_loading() { vec![(Request::Load { key }, 0)] } else { Vec::new() };
        let waiters = Vec::new();
        Self { activation, key, waiters, session: None, wake: Tick::NEVER, store_requests }
    }

    fn name(&self, shard: Shard) -> ActorName {
        (shard.0, self.key)
    }

    /// Passes an input to the activation and carries out the resulting effects.
    fn step<R>(
        &mut self,
        home: ActorContext<'_>,
        feed: impl FnOnce(&mut Activation, Env<'_>, &mut Vec<Effect>) -> R,
    ) -> R {
        let mut effects = Vec::new();
        let result = feed(&mut self.activation, home.env(), &mut effects);
        for effect in effects {
            match effect {
                Effect::Reply { to: ReplyTo::Unary(waiter), outcome } => {
                    drop(waiter.send(outcome));
                }
                Effect::LookUp { request_id, created_at } => {
                    let created_at = created_at.0;
                    let request = Request::LookUp { key: self.key, request_id, created_at };
                    self.store_requests.push((request, 0));
                }
                Effect::Wake(at) => self.wake = self.wake.min(at),
                // The simulation has no accepted calls, turn cancellations or calls between actors.
                _ => {}
            }
        }
        result
    }

    /// Handles a call.
    pub(super) fn call(
        &mut self,
        home: ActorContext<'_>,
        attempt: Attempt,
        stage: &SimContext<'_>,
    ) {
        let (to, waiter) = oneshot::channel();
        let tick = home.facts.clock.tick(home.now);
        let request = &attempt.request;
        let left = request.deadline.saturating_sub(home.now) / 1_000;
        let mut call = Call::activation(ReplyTo::Unary(to), tick);
        call.activates_only = false;
        call.action = if request.reads { "get" } else { "Add" }.into();
        call.argument = state::number(request.operation);
        call.request_id = request.id.clone();
        call.created_at = Millis(request.created_at);
        call.deadline = tick.plus_millis(left);
        let at_once = request.reads && stage.bug == Some(Bug::ReadUncommitted);
        if at_once && !self.activation.is_loading() {
            let (state, _) = self.activation.state();
            let payload = state.map(|state| bytes::Bytes::clone(&state.data)).unwrap_or_default();
            let reply = callboard_data_plane::call::Reply {
                payload: callboard_data_plane::call::Payload {
                    data: payload,
                    ..Default::default()
                },
                ..Default::default()
            };
            if let ReplyTo::Unary(to) = call.reply_to {
                drop(to.send(Ok(reply)));
            }
        } else {
            self.step(home, |activation, env, fx| activation.on_call(env, call, 0, false, fx));
        }
        self.waiters.push((attempt, waiter));
    }

    /// Handles the loaded row.
    pub(super) fn loaded(
        &mut self,
        home: ActorContext<'_>,
        record: Option<callboard_statestore::ActorRecord>,
    ) {
        let waited = self.store_requests.len();
        self.store_requests.retain(|(request, _)| !matches!(request, Request::Load { .. }));
        if self.store_requests.len() < waited && self.activation.is_loading() {
            let loaded =
                self.step(home, |activation, env, fx| activation.on_loaded(env, record, fx));
            loaded.expect("rows are written by activations");
        }
    }

    /// Handles the result of an outcome lookup.
    pub(super) fn looked_up(
        &mut self,
        home: ActorContext<'_>,
        request_id: &str,
        looked: callboard_data_plane::activation::outcome::StoreLookup,
    ) {
        let is_it = |request: &Request| matches!(request, Request::LookUp { request_id: id, .. } if id == request_id);
        self.store_requests.retain(|(request, _)| !is_it(request));
        self.step(home, |activation, env, fx| {
            activation.on_looked_up(env, request_id, Ok(looked), fx);
        });
    }

    /// Sends turns to a host. The results are computed immediately and delivered later.
    pub(super) fn take_run(
        &mut self,
        home: ActorContext<'_>,
        session: SessionId,
        next_turn: &mut u64,
    ) -> Option<Run> {
        let taken = self.step(home, |activation, env, fx| {
            let draw = || {
                *next_turn += 1;
                *next_turn
            };
            activation.take_run(env, session, RUN_TURNS, draw, fx)
        });
        if taken == 0 {
            return None;
        }
        self.session = Some(session);
        let mut adds = state::adds(self.activation.state().0);
        let turns = self.activation.run();
        let ends = turns.map(|turn| {
            let number = state::decode(&turn.call.argument.data)[0];
            adds.push(number);
            let count = u32::try_from(adds.len()).expect("few");
            let end = TurnCompletion {
                outcome: Some(Ok(state::number(count))),
                state: Some(state::blob(&adds)),
                tags: None,
                ..TurnCompletion::default()
            };
            (turn.turn_id, end)
        });
        Some(Run { session, ends: ends.collect() })
    }

    /// Handles a host's result. Returns true if the result is stale.
    pub(super) fn result(
        &mut self,
        home: ActorContext<'_>,
        (mut session, mut turn_id): (SessionId, u64),
        end: TurnCompletion,
        bug: Option<Bug>,
    ) -> bool {
        use callboard_data_plane::activation::machine::ResultStatus;
        if bug == Some(Bug::StaleAttempt)
            && let (Some(current), Some(head)) = (self.session, self.activation.run().next())
        {
            (session, turn_id) = (current, head.turn_id);
        }
        let answered = self
            .step(home, |activation, env, fx| activation.on_result(env, session, turn_id, end, fx));
        answered == ResultStatus::Stale
    }

    /// Handles the loss of a host session.
    pub(super) fn session_lost(&mut self, home: ActorContext<'_>, session: SessionId) {
        if self.session == Some(session) {
            self.step(home, |activation, env, fx| activation.on_run_lost(env, session, fx));
        }
    }

    /// Builds a commit from all turns that were settled since the last commit.
    pub(super) fn take_commit(
        &mut self,
        home: ActorContext<'_>,
    ) -> Option<(u64, Box<callboard_statestore::ActorCommit>)> {
        let id = || ActorId {
            system: "default".into(),
            actor_type: home.facts.types[home.shard.0 as usize].name.as_str().into(),
            key: self.key.to_string().into(),
        };
        let unit = self.activation.take_commit(home.env(), id, home.shard.1, &mut 1)?;
        Some((unit.up_to, Box::new(unit.commit)))
    }

    pub(super) fn committed(&mut self, home: ActorContext<'_>, up_to: u64) {
        self.step(home, |activation, env, fx| activation.on_committed(env, up_to, fx));
    }

    /// Discards the in-memory state and reloads it from the store.
    pub(super) fn restart(&mut self, home: ActorContext<'_>) {
        self.step(home, |activation, env, fx| activation.restart(env, fx));
        self.session = None;
        self.store_requests = vec![(Request::Load { key: self.key }, 0)];
    }

    /// Fails every pending call.
    pub(super) fn fail(&mut self, home: ActorContext<'_>, kind: ErrorKind) {
        let error = callboard_types::CallError::new(kind, "ended");
        self.step(home, |activation, _, fx| activation.fail_all(&error, fx));
        self.session = None;
    }

    /// Fires the activation's timer if it is due. Returns true if the activation can be evicted.
    pub(super) fn wake(&mut self, home: ActorContext<'_>) -> bool {
        if self.wake > home.facts.clock.tick(home.now) {
            return false;
        }
        self.wake = Tick::NEVER;
        self.step(home, |activation, env, fx| activation.on_timer(env, fx)) == WakeResult::Evict
    }

    /// Returns true while a host is running the actor's turns.
    pub(super) fn is_running(&self) -> bool {
        self.activation.run().next().is_some()
    }

    /// Removes and returns the completed attempts with their outcomes.
    pub(super) fn take_answers(&mut self) -> Vec<(Attempt, Outcome)> {
        let mut answers = Vec::new();
        let mut at = 0;
        while at < self.waiters.len() {
            match self.waiters[at].1.try_recv() {
                Ok(outcome) => answers.push((self.waiters.swap_remove(at).0, outcome)),
                Err(oneshot::error::TryRecvError::Empty) => at += 1,
                Err(oneshot::error::TryRecvError::Closed) => {
                    panic!("{:?} dropped a call without an answer", self.name((0, 0)));
                }
            }
        }
        answers
    }
}

/// Converts an outcome to the result for the gateway.
pub(super) fn ended(outcome: Outcome, view: u64) -> CallResult {
    match outcome {
        Ok(reply) => CallResult::Replied(reply.payload.data),
        Err(error) if error.kind == ErrorKind::NotOwner => CallResult::Redirected { view },
        Err(error) => CallResult::Failed(error.kind),
    }
}
