//! The benchmark's actor types: volatile, durable, and durable with a channel subscription. The state of each is a
//! counter in 100 bytes.

use std::hash::{DefaultHasher, Hash, Hasher};

use callboard_host::{Context, Done};
use callboard_proto::{
    gateway::v1::{InvokeRequest, invoke_request::Argument},
    host::v1::{Effect, NextCall, Turn, Workflow, workflow::Next},
    types::v1::{
        ActorId, ActorTypeDefinition, CallError, ChannelSubscription, Deliver, Durability, Payload,
    },
};

use crate::{host::tally, payload};

/// The type whose state lasts only as long as its activation.
pub(crate) const VOLATILE: &str = "BenchVolatile";

/// The type that commits its state before every reply.
pub(crate) const DURABLE: &str = "BenchDurable";

/// A durable type whose actors all subscribe to [`CHANNEL`].
pub(crate) const SUBSCRIBER: &str = "BenchSubscriber";

/// The channel of [`SUBSCRIBER`].
pub(crate) const CHANNEL: &str = "bench";

/// The action that returns its argument without using state.
pub(crate) const ECHO: &str = "Echo";

/// The action that increments the counter and returns the state.
pub(crate) const ADD: &str = "Add";

/// The action that increments the counter and returns its argument, so that a JSON call has a JSON reply.
pub(crate) const ADD_ECHO: &str = "AddEcho";

/// The read-only action that returns the state.
pub(crate) const PEEK: &str = "Peek";

/// The action that increments the counter and the host's tally.
pub(crate) const COUNT: &str = "Count";

/// The action that returns the host's tally, regardless of which actor is called.
pub(crate) const TALLY: &str = "Tally";

/// The action that increments the counter and sends a one-way [`COUNT`] call to another durable actor.
pub(crate) const TELL: &str = "Tell";

/// The first of three pipe steps. Each step performs an [`ADD`] on a different durable actor, and the last step
/// replies.
pub(crate) const PIPE: &str = "Pipe";

/// The second pipe step.
pub(crate) const PIPE_ON: &str = "PipeOn";

/// The number of actors in each key range that one-way calls and pipe steps target.
const OTHERS: u64 = 1_000;

/// The first keys of two ranges of target actors. One-way calls and the second step of a pipe use the first range, and
/// the third step uses the second range. The ranges do not overlap, so that no call chain forms a cycle.
const OTHERS_START: [u64; 2] = [1_000_000, 2_000_000];

/// The mailbox limit of each actor. It is large because a generator may send all its in-flight calls to one key.
const MAILBOX_LIMIT: u32 = 8_192;

/// Returns the actor types that the host registers.
pub(crate) fn definitions(idle_timeout_ms: u64) -> Vec<ActorTypeDefinition> {
    let peek = format!("{PEEK}?");
    let tally = format!("{TALLY}?");
    let actions = [ECHO, ADD, ADD_ECHO, &peek, COUNT, &tally, TELL, PIPE, PIPE_ON];
    let definition = |name, durability| ActorTypeDefinition {
        idle_timeout_ms,
        mailbox_limit: MAILBOX_LIMIT,
        ..callboard_host::definition(name, durability, &actions)
    };
    let subscription = ChannelSubscription {
        channel: CHANNEL.into(),
        action: COUNT.into(),
        deliver: Deliver::Every as i32,
    };
    vec![
        definition(VOLATILE, Durability::Volatile),
        definition(DURABLE, Durability::Durable),
        ActorTypeDefinition {
            subscriptions: vec![subscription],
            ..definition(SUBSCRIBER, Durability::Durable)
        },
    ]
}

/// Returns the id of an actor in the default system.
pub(crate) fn id(actor_type: &str, key: u64) -> ActorId {
    ActorId { system: String::new(), r#type: actor_type.into(), key: payload::key(key) }
}

/// Returns a call with the standard payload and no request id.
pub(crate) fn call(actor_type: &str, key: u64, action: &str) -> InvokeRequest {
    InvokeRequest {
        actor: Some(id(actor_type, key)),
        action: action.into(),
        argument: Some(Argument::Payload(payload::counter(1))),
        ..InvokeRequest::default()
    }
}

/// Runs a turn.
pub(crate) fn act(turn: Turn, context: Context<'_>) -> Done {
    match turn.action.as_str() {
        ECHO => Done::reply(turn.payload.unwrap_or_default()),
        ADD | COUNT | TELL | PIPE | PIPE_ON => {
            let next = payload::counter(context.state.map_or(0, payload::read_counter) + 1);
            if turn.action == COUNT {
                tally::count();
            }
            let workflow = workflow(&turn, &next);
            Done { state: Some(next.clone()), workflow, ..Done::reply(next) }
        }
        ADD_ECHO => {
            let next = payload::counter(context.state.map_or(0, payload::read_counter) + 1);
            Done { state: Some(next), ..Done::reply(turn.payload.unwrap_or_default()) }
        }
        PEEK => Done::reply(context.state.cloned().unwrap_or_default()),
        TALLY => Done::reply(tally::reply()),
        other => Done::error(CallError {
            code: tonic::Code::NotFound as i32,
            reason: "UNKNOWN_ACTION".into(),
            message: format!("The bench has no action {other:?}."),
            ..Default::default()
        }),
    }
}

/// Returns the side effects of a turn.
fn workflow(turn: &Turn, reply: &Payload) -> Option<Workflow> {
    let pipe = |start, action: &str| Workflow {
        next: Some(Next::Pipe(NextCall {
            target: Some(other(turn, start)),
            action: action.into(),
        })),
        ..Default::default()
    };
    match turn.action.as_str() {
        TELL => {
            let effect = Effect {
                target: Some(other(turn, OTHERS_START[0])),
                action: COUNT.into(),
                payload: Some(reply.clone()),
                ..Default::default()
            };
            Some(Workflow { effects: vec![effect], ..Default::default() })
        }
        PIPE => Some(pipe(OTHERS_START[0], PIPE_ON)),
        PIPE_ON => Some(pipe(OTHERS_START[1], ADD)),
        _ => None,
    }
}

/// Picks another durable actor from the request id, so that a retried turn picks the same actor.
fn other(turn: &Turn, start: u64) -> ActorId {
    let mut hasher = DefaultHasher::new();
    turn.request_id.hash(&mut hasher);
    id(DURABLE, start + hasher.finish() % OTHERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_that_is_run_again_tells_the_same_actor() {
        let target_of = |turn_id| {
            let action = TELL.into();
            let request_id = "one".into();
            let tell = Turn { turn_id, action, request_id, ..Default::default() };
            let context = Context { actor: &ActorId::default(), epoch: 1, state: None };
            let workflow = act(tell, context).workflow.expect("it tells");
            workflow.effects[0].target.clone().expect("it has a target")
        };
        assert_eq!(target_of(1), target_of(2));
    }
}
