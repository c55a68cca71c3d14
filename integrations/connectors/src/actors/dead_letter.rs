//! Turns rejected events into the node's ordinary dead letters.
//!
//! The cursor tells itself [`ACTION`] in the commit that passes the event. That action fails, so the node stores the call
//! as a dead letter. A retry runs the action again, and succeeds if the source's definition now accepts the event.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard::{Code, Error};
use callboard_proto::{
    host::v1::{Effect, Turn},
    types::v1::{ActorId, CallError},
};
use prost::Message as _;
use serde::de::IgnoredAny;

use super::binary;
use crate::{
    directory::Directory,
    event::{Event, JSON},
    routing::{self, Output, PAYLOAD_BYTES_MAX, Rejection, Router, Schemas},
};

pub(crate) const ACTION: &str = "route";

// These limits keep the metadata below the node's 8 KiB.
const ENTRY_BYTES_MAX: usize = 600;
const ENVELOPE_BYTES_MAX: usize = 3_600;
/// How much of an oversized payload is kept if the broker still has all of it.
const SAMPLE_BYTES: usize = 4 << 10;

const REASON: &str = "reason";
const MESSAGE: &str = "message";
const GENERATION: &str = "generation";
/// The encoded event without its payload. A dead letter without this entry cannot be routed again.
const ENVELOPE: &str = "envelope";

/// Returns an error that makes a one-way call a dead letter without retries.
pub(crate) fn error(reason: &str, message: impl Into<String>) -> Error {
    let error = Error::new(Code::FailedPrecondition, reason, message)
        .with_metadata("callboard-dead-letter", "");
    CallError { crashed: true, ..error.into() }.into()
}

pub(crate) fn describe(source: &str, event: &Event, rejection: &Rejection) -> String {
    match &event.id {
        Some(id) => format!("source {source}, event {id:.300}: {}", rejection.cause),
        None => format!("source {source}, event from {:.300}: {}", event.subject, rejection.cause),
    }
}

/// Returns a call that becomes a dead letter, and that a retry cannot deliver.
pub(crate) fn notice(
    cursor: &ActorId,
    source: &str,
    event: &Event,
    rejection: &Rejection,
) -> Effect {
    let mut metadata = routing::origin(source, event);
    metadata.insert(REASON.into(), rejection.reason.into());
    metadata.insert(MESSAGE.into(), describe(source, event, rejection));
    for value in metadata.values_mut() {
        value.truncate(value.floor_char_boundary(ENTRY_BYTES_MAX));
    }
    Effect { target: Some(cursor.clone()), action: ACTION.into(), metadata, ..Effect::default() }
}

/// Returns the calls for a rejected event. A queue deletes its message, so an oversized payload is kept in several parts.
pub(crate) fn calls(
    cursor: &ActorId,
    router: &Router,
    mut event: Event,
    rejection: &Rejection,
    is_log: bool,
) -> Vec<Effect> {
    let mut call = notice(cursor, &router.source, &event, rejection);
    match event.payload.take() {
        Some(data) if data.len() > PAYLOAD_BYTES_MAX && is_log => {
            call.payload = Some(binary(data.slice(..SAMPLE_BYTES)));
        }
        Some(data) if data.len() > PAYLOAD_BYTES_MAX => {
            let count = data.len().div_ceil(PAYLOAD_BYTES_MAX);
            let parts = (1..).zip(data.chunks(PAYLOAD_BYTES_MAX)).map(|(number, part)| {
                let mut call =
                    Effect { payload: Some(binary(data.slice_ref(part))), ..call.clone() };
                call.metadata.insert("event-part".into(), format!("{number}/{count}"));
                call
            });
            return parts.collect();
        }
        data => {
            call.payload = data.map(binary);
            if let Some(json) = call.payload.as_mut().filter(|it| is_json(&it.data)) {
                json.content_type = JSON.into();
            }
            if event.encoded_len() <= ENVELOPE_BYTES_MAX {
                call.metadata.insert(GENERATION.into(), router.generation.to_string());
                call.metadata
                    .insert(ENVELOPE.into(), BASE64_STANDARD.encode(event.encode_to_vec()));
            }
        }
    }
    vec![call]
}

pub(crate) fn can_route_again(call: &Effect) -> bool {
    call.metadata.contains_key(ENVELOPE)
}

fn is_json(data: &[u8]) -> bool {
    str::from_utf8(data).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

/// Runs [`ACTION`]: routes a dead letter's event again, with the source's current definition.
pub(super) async fn route_again(
    directory: &Directory,
    cursor: &ActorId,
    turn: &Turn,
) -> Result<Option<Output>, Error> {
    let entry = |name| turn.metadata.get(name).map_or("", String::as_str);
    // The source may have been renamed, and this process may not have seen the definition that rejected the event yet.
    let is_current = |it: &Router| {
        it.system == cursor.system
            && cursor.key.split('/').next() == Some(&it.stored_as)
            && entry(GENERATION).parse().is_ok_and(|generation| it.generation >= generation)
    };
    let source = directory.all().into_values().find_map(|handle| {
        let router = handle.router.borrow().clone().filter(|it| is_current(it))?;
        Some((router, handle.schemas.borrow().clone()))
    });
    let event =
        BASE64_STANDARD.decode(entry(ENVELOPE)).ok().and_then(|data| Event::decode(&*data).ok());
    let Some(((router, registry), mut event)) = source.zip(event) else {
        return Err(error(entry(REASON), entry(MESSAGE)));
    };
    event.payload = turn.payload.clone().filter(|it| !it.content_type.is_empty()).map(|it| it.data);
    let schemas = match registry {
        Some(registry) => registry.schemas(&router, &event).await,
        None => Ok(Schemas::default()),
    };
    let schemas = schemas.map_err(|cause| error(entry(REASON), cause.to_string()))?;
    router
        .route(&mut event, &schemas)
        .map_err(|it| error(it.reason, describe(&router.source, &event, &it)))
}
