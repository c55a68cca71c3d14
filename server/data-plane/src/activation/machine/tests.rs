//! Tests of the activation state machine, and their shared fixture.

mod acceptance;
mod attempts;
mod calls;
mod flow;
mod followers;
mod hand_back;
mod operate;
mod retries;
mod simulation;
mod timers;

use bytes::Bytes;
use callboard_statestore::{ActorRecord, StateBlob};
use callboard_types::{
    Action, ActorId, Epoch, ErrorKind, Kind, Millis, Retry, Revision, TypeDefinition,
    host_settings::HostSettings, limits,
};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::*;
use crate::{
    activation::outcome::{StoreLookup, StoredOutcome, fingerprint},
    call::{Call, Metadata, Outcome, Payload, ReplyTo},
};

const SESSION: SessionId = SessionId(7);

/// A test fixture: an activation with a manual clock and the effects that it has produced.
struct Fixture {
    definition: TypeDefinition,
    activation: Activation,
    now: Tick,
    fx: Vec<Effect>,
    turn_ids: u64,
    /// True if accepted calls must go to the backlog because memory is full.
    use_backlog: bool,
}

/// A caller that waits for an outcome.
struct Waiter(oneshot::Receiver<Outcome>);

impl Waiter {
    fn answer(&mut self) -> Option<Outcome> {
        match self.0.try_recv() {
            Ok(outcome) => Some(outcome),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Closed) => panic!("the call was dropped without a reply"),
        }
    }

    fn error(&mut self) -> ErrorKind {
        self.answer().expect("answered").expect_err("an error").kind
    }
}

fn definition(durability: Durability) -> TypeDefinition {
    let mut definition = TypeDefinition::new("Counter");
    definition.durability = durability;
    definition.actions.insert("add".into(), Action::default());
    definition.actions.insert("read".into(), Action { read_only: true, ..Action::default() });
    let alone = Action { speculation_off: true, ..Action::default() };
    definition.actions.insert("careful".into(), alone);
    definition
}

impl Fixture {
    fn new(definition: TypeDefinition) -> Self {
        let now = Tick(1_000_000_000);
        let env = env(&definition, now);
        let activation = Activation::new(env);
        let mut stage =
            Self { definition, activation, now, fx: Vec::new(), turn_ids: 0, use_backlog: false };
        if stage.activation.is_loading() {
            stage.load(None);
        }
        stage
    }

    fn durable() -> Self {
        Self::new(definition(Durability::Durable))
    }

    fn with<R>(&mut self, step: impl FnOnce(&mut Activation, Env<'_>, &mut Vec<Effect>) -> R) -> R {
        let env = Env { use_backlog: self.use_backlog, ..env(&self.definition, self.now) };
        let mut fx = Vec::new();
        let result = step(&mut self.activation, env, &mut fx);
        for effect in fx {
            match effect {
                Effect::Reply { to: ReplyTo::Unary(waiter), outcome } => {
                    drop(waiter.send(outcome));
                }
                effect => self.fx.push(effect),
            }
        }
        result
    }

    fn load(&mut self, record: Option<ActorRecord>) {
        self.with(|a, env, fx| a.on_loaded(env, record, fx)).expect("a readable row");
    }

    fn call(&mut self, id: &str, action: &str) -> Waiter {
        self.call_with(id, action, |_| ())
    }

    fn call_with(&mut self, id: &str, action: &str, change: impl FnOnce(&mut Call)) -> Waiter {
        let (to, waiter) = oneshot::channel();
        let mut call = Call {
            request_id: id.to_owned(),
            created_at: WALL,
            deadline: self.now.plus_millis(10_000),
            reply_to: ReplyTo::Unary(to),
            ..Call::of(action)
        };
        change(&mut call);
        self.with(|a, env, fx| a.on_call(env, call, 40, false, fx));
        Waiter(waiter)
    }

    /// Starts a run with the ready turns and returns their ids.
    fn run(&mut self) -> Vec<u64> {
        let mut next = self.turn_ids;
        self.with(|a, env, fx| {
            let draw = || {
                next += 1;
                next
            };
            a.take_run(env, SESSION, 64, draw, fx)
        });
        self.turn_ids = next;
        self.activation.run().map(|turn| turn.turn_id).collect()
    }

    fn result(&mut self, turn_id: u64, end: TurnCompletion) -> ResultStatus {
        self.with(|a, env, fx| a.on_result(env, SESSION, turn_id, end, fx))
    }

    fn reply(&mut self, turn_id: u64, state: &str) -> ResultStatus {
        self.result(turn_id, ok("done", Some(state)))
    }

    fn commit(&mut self) -> Option<CommitUnit> {
        self.with(|a, env, _| a.take_commit(env, actor, 0, &mut 1))
    }

    fn committed(&mut self, unit: &CommitUnit) {
        let up_to = unit.up_to;
        self.with(|a, env, fx| a.on_committed(env, up_to, fx));
    }

    fn lost(&mut self) {
        self.with(|a, env, fx| a.on_run_lost(env, SESSION, fx));
    }

    fn advance(&mut self, millis: u64) -> WakeResult {
        self.now = self.now.plus_millis(millis);
        self.with(|a, env, fx| a.on_timer(env, fx))
    }

    fn state(&self) -> String {
        let state = self.activation.state().0;
        state.map(|s| String::from_utf8_lossy(&s.data).into_owned()).unwrap_or_default()
    }

    fn cancelled_turns(&self) -> Vec<u64> {
        let select = |effect: &Effect| match effect {
            Effect::CancelTurn { turn_id, .. } => Some(*turn_id),
            _ => None,
        };
        self.fx.iter().filter_map(select).collect()
    }
}

const WALL: Millis = Millis(1_700_000_000_000);

fn env(definition: &TypeDefinition, now: Tick) -> Env<'_> {
    Env {
        offset_ms: 0,
        now,
        wall: WALL,
        latest: WALL,
        definition,
        epoch: Epoch(3),
        low_water: Millis(0),
        settings: HostSettings::NONE,
        hosted: true,
        other_hosts: false,
        keep_in_memory: definition.kind == Kind::Named,
        quiet: false,
        system: "default",
        key: "a",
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
        derivations: crate::derived::Derivations::NONE,
    }
}

fn with_init(durability: Durability) -> TypeDefinition {
    let mut definition = definition(durability);
    definition.actions.insert("init".into(), Action::default());
    definition
}

fn actor() -> ActorId {
    ActorId::parse("default", "Counter", "a").expect("a valid name")
}

fn blob(text: &str) -> StateBlob {
    StateBlob { content_type: "text".into(), type_url: String::new(), data: text.to_owned().into() }
}

fn ok(reply: &str, state: Option<&str>) -> TurnCompletion {
    let payload = Payload {
        content_type: "text".into(),
        data: reply.to_owned().into(),
        ..Payload::default()
    };
    TurnCompletion {
        outcome: Some(Ok(payload)),
        state: state.map(blob),
        tags: None,
        ..TurnCompletion::default()
    }
}

fn refused(reason: &str) -> TurnCompletion {
    let error = CallError::new(ErrorKind::ActionError, reason);
    TurnCompletion {
        outcome: Some(Err(error)),
        state: Some(blob("must not count")),
        tags: None,
        ..TurnCompletion::default()
    }
}
