//! Hosts the actors that make a source exactly once. They live in the source's system.
//!
//! One turn of a *cursor* records a batch of events as seen, and tells their targets. The node commits both together.
//! A *segment* holds older message ids of a queue's cursor.

pub(crate) mod ids;
mod machine;

use std::sync::Arc;

use callboard::{
    Code, Error,
    raw::{BoxFuture, CHECK_ACTION, Handler, Registration, TurnInput, TurnOutput},
};
use callboard_proto::{
    host::v1::{Effect, TurnCall, Workflow},
    types::v1::{ActionDefinition, ActorId, ActorTypeDefinition, Kind},
};
use prost::Message;

use self::ids::Segment;
pub(crate) use self::machine::{Batch, Committed, Cursor, Item, Offset};
use super::{
    action, actor_type, argument, binary, dead_letter, invalid_argument, no_reply, unreadable_state,
};
use crate::{
    directory::Directory,
    routing::{IDS_MAX, Output},
};

// Nodes let only connector processes call and host types with this prefix.
pub(crate) const CURSOR: &str = "callboard.connect.Cursor";
const SEGMENT: &str = "callboard.connect.Segment";
/// The number of segment keys per cursor. Keys are reused, because a deleted actor leaves a row in the store.
const SEGMENT_KEYS: u64 = 32_768;
const _: () = assert!(IDS_MAX < (SEGMENT_KEYS - 2) * ids::SEGMENT_IDS as u64);

pub(crate) fn registration(system: &str) -> Registration {
    let internal = |name| ActionDefinition { internal: true, ..action(name) };
    let cursor =
        actor_type(CURSOR, Kind::Unnamed, vec![action("commit"), internal(dead_letter::ACTION)]);
    let segment = actor_type(SEGMENT, Kind::Unnamed, vec![internal("store"), internal("expire")]);
    let types = vec![cursor, ActorTypeDefinition { shards: 8, ..segment }];
    Registration { system: system.into(), types, ..Registration::default() }
}

pub(crate) fn id(system: &str, key: String) -> ActorId {
    ActorId { system: system.into(), r#type: CURSOR.into(), key }
}

pub(crate) fn segment_of(cursor: &ActorId, number: u64) -> ActorId {
    let key = format!("{}/{}", cursor.key, number % SEGMENT_KEYS);
    ActorId { system: cursor.system.clone(), r#type: SEGMENT.into(), key }
}

pub(crate) struct Cursors(pub(crate) Arc<Directory>);

impl Handler for Cursors {
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
        Box::pin(async move { self.turn(&input).await.unwrap_or_else(TurnOutput::error) })
    }
}

impl Cursors {
    async fn turn(&self, input: &TurnInput) -> callboard::Result<TurnOutput> {
        let turn = input.handle.turn();
        let actor = input.handle.actor();
        // Access rules do not apply to calls from other actors of the system.
        let from_cursor =
            turn.caller.as_ref().is_some_and(|it| it.r#type == CURSOR && it.system == actor.system);
        match turn.action.as_str() {
            "commit" if turn.caller.is_none() => commit(input).await,
            dead_letter::ACTION if from_cursor => {
                let output = dead_letter::route_again(&self.0, actor, turn).await?;
                Ok(TurnOutput { workflow: Some(workflow(output)), ..no_reply() })
            }
            "store" if from_cursor => Ok(TurnOutput { state: turn.payload.clone(), ..no_reply() }),
            "expire" if from_cursor => {
                let number = u64::decode(argument(input)).map_err(invalid_argument)?;
                let delete = state::<Segment>(input)?.number == number;
                Ok(TurnOutput {
                    workflow: Some(Workflow { delete, ..Workflow::default() }),
                    ..no_reply()
                })
            }
            CHECK_ACTION => Ok(no_reply()),
            _ => Err(Error::new(
                Code::PermissionDenied,
                "PERMISSION_DENIED",
                "only connectors may call this actor",
            )),
        }
    }
}

fn state<T: Message + Default>(input: &TurnInput) -> callboard::Result<T> {
    T::decode(input.state.clone().unwrap_or_default().data).map_err(unreadable_state)
}

fn workflow(outputs: impl IntoIterator<Item = Output>) -> Workflow {
    let mut workflow = Workflow::default();
    for output in outputs {
        match output {
            Output::Call(call) => workflow.effects.push(call),
            Output::Publish(message) => workflow.broadcasts.push(message),
        }
    }
    workflow
}

async fn commit(input: &TurnInput) -> callboard::Result<TurnOutput> {
    let mut cursor: Cursor = state(input)?;
    let step = cursor.commit(Batch::decode(argument(input)).map_err(invalid_argument)?);
    let actor = input.handle.actor();
    // The segment must be durable before the cursor drops its ids.
    if let Some(segment) = step.sealed {
        let target = Some(segment_of(actor, segment.number));
        let payload = Some(binary(segment.encode_to_vec()));
        // A repeated turn may find another segment to seal, so it must not receive the first attempt's outcome.
        let request_id = callboard::raw::request_id();
        let call =
            TurnCall { target, action: "store".into(), payload, request_id, ..TurnCall::default() };
        input.handle.call(call).await.map_err(|error| {
            Error::new(
                Code::Unavailable,
                "IDS_NOT_STORED",
                format!("cannot store message ids: {}", error.message),
            )
        })?;
    }
    let mut workflow = workflow(step.outputs);
    workflow.effects.extend(step.expired.map(|number| Effect {
        target: Some(segment_of(actor, number)),
        action: "expire".into(),
        payload: Some(binary(number.encode_to_vec())),
        ..Effect::default()
    }));
    Ok(TurnOutput {
        state: step.reply.accepted.then(|| binary(cursor.encode_to_vec())),
        workflow: Some(workflow),
        ..TurnOutput::reply(binary(step.reply.encode_to_vec()))
    })
}
