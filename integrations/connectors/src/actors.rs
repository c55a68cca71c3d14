//! The durable actors in which connector processes keep all their state. Every process hosts them, and any process may
//! run any turn.

pub(crate) mod cursor;
pub(crate) mod dead_letter;
pub(crate) mod registry;
pub(crate) mod status;

use callboard::{
    Code, Error, HostOptions,
    raw::{TurnInput, TurnOutput},
};
use callboard_proto::types::v1::{ActionDefinition, ActorTypeDefinition, Kind, Payload};
use serde::{Serialize, de::DeserializeOwned};

use crate::event::JSON;

/// The maximum number of concurrent turns of one host.
const CREDITS: u32 = 4_096;

pub(crate) fn host_options(connection: callboard::Connection) -> HostOptions {
    HostOptions {
        connection,
        credits: CREDITS,
        sdk_name: "callboard-connect".into(),
        ..HostOptions::default()
    }
}

pub(crate) fn action(name: &str) -> ActionDefinition {
    ActionDefinition { name: name.into(), ..ActionDefinition::default() }
}

pub(crate) fn actor_type(
    name: &str,
    kind: Kind,
    actions: Vec<ActionDefinition>,
) -> ActorTypeDefinition {
    ActorTypeDefinition {
        name: name.into(),
        kind: kind.into(),
        actions,
        ..ActorTypeDefinition::default()
    }
}

pub(crate) fn json(value: &impl Serialize) -> Payload {
    let data = serde_json::to_vec(value).expect("plain data encodes").into();
    Payload { content_type: JSON.into(), type_url: String::new(), data }
}

pub(crate) fn binary(data: impl Into<bytes::Bytes>) -> Payload {
    Payload {
        content_type: "application/octet-stream".into(),
        type_url: String::new(),
        data: data.into(),
    }
}

fn argument(input: &TurnInput) -> bytes::Bytes {
    input.handle.turn().payload.as_ref().map(|payload| payload.data.clone()).unwrap_or_default()
}

fn json_argument<T: DeserializeOwned>(input: &TurnInput) -> callboard::Result<T> {
    serde_json::from_slice(&argument(input)).map_err(invalid_argument)
}

fn json_state<T: DeserializeOwned + Default>(input: &TurnInput) -> callboard::Result<T> {
    let state = input.state.as_ref().map(|state| serde_json::from_slice(&state.data));
    Ok(state.transpose().map_err(unreadable_state)?.unwrap_or_default())
}

fn invalid_argument(cause: impl std::fmt::Display) -> Error {
    Error::new(
        Code::InvalidArgument,
        "INVALID_ARGUMENT",
        format!("the argument is not valid: {cause}"),
    )
}

fn unreadable_state(cause: impl std::fmt::Display) -> Error {
    Error::platform(
        Code::Internal,
        "STATE_UNREADABLE",
        format!("the state cannot be read: {cause}"),
    )
}

fn no_reply() -> TurnOutput {
    TurnOutput::reply(Payload::default())
}
