//! Conversions between protocol messages and the data plane's types, and validation of request fields.

use std::collections::HashMap;

use bytes::Bytes;
use callboard_proto::types::v1 as pb;
use callboard_statestore::StateBlob;
use callboard_transport::status;
use callboard_types::{ActorId, CallError, ErrorKind, Target, limits, queries::RUN_AS_ENTRY};

use crate::call::{Metadata, Payload, size_of_metadata};

/// The system that is used when the name is empty.
pub const DEFAULT_SYSTEM: &str = "default";

/// Rejects the names of Callboard's internal actions.
///
/// # Errors
/// Returns `InvalidArgument` if the name begins with `$`.
pub fn check_not_internal(action: &str) -> Result<(), CallError> {
    if action.starts_with('$') {
        let text =
            "action names that begin with `$` are reserved for Callboard; the call was not run";
        return Err(CallError::new(ErrorKind::InvalidArgument, text));
    }
    Ok(())
}

/// Returns `name`, or the default system if it is empty.
#[must_use]
pub fn system_or_default(name: &str) -> &str {
    if name.is_empty() { DEFAULT_SYSTEM } else { name }
}

/// Converts the actor in a request into a target for access rules.
#[must_use]
pub fn target_of(actor: &pb::ActorId) -> Target<'_> {
    Target::actor(system_or_default(&actor.system), &actor.r#type, &actor.key)
}

/// Converts a payload to its protocol form, or to `None` if it has no value.
#[must_use]
pub fn payload_to_proto(payload: Payload) -> Option<pb::Payload> {
    (!payload.content_type.is_empty()).then_some(pb::Payload {
        content_type: payload.content_type,
        type_url: payload.type_url,
        data: payload.data,
    })
}

/// Converts a payload from its protocol form.
#[must_use]
pub fn payload_from_proto(payload: Option<pb::Payload>) -> Payload {
    payload.map_or_else(Payload::default, |payload| Payload {
        content_type: payload.content_type,
        type_url: payload.type_url,
        data: payload.data,
    })
}

/// Converts a state to its protocol form.
#[must_use]
pub fn state_to_proto(state: &StateBlob) -> pb::Payload {
    pb::Payload {
        content_type: state.content_type.clone(),
        type_url: state.type_url.clone(),
        data: state.data.clone(),
    }
}

/// Converts an actor id to its protocol form.
#[must_use]
pub fn actor_id_to_proto(id: &ActorId) -> pb::ActorId {
    pb::ActorId {
        system: id.system.to_string(),
        r#type: id.actor_type.to_string(),
        key: id.key.to_string(),
    }
}

/// Converts an error to its protocol form.
#[must_use]
pub fn error_to_proto(error: &CallError) -> pb::CallError {
    status::to_proto(error)
}

/// Decodes the tags stored in a row.
#[must_use]
pub fn tags_to_proto(tags: &Bytes) -> HashMap<String, String> {
    if tags.is_empty() {
        return HashMap::new();
    }
    let pairs: Vec<(String, String)> = postcard::from_bytes(tags).unwrap_or_default();
    pairs.into_iter().collect()
}

/// Returns true if a row's tags include all of the wanted tags.
#[must_use]
pub(crate) fn has_tags(tags: &Bytes, wanted: &HashMap<String, String>) -> bool {
    wanted.is_empty() || {
        let tags = tags_to_proto(tags);
        wanted.iter().all(|(name, value)| tags.get(name) == Some(value))
    }
}

/// Checks the size of an argument.
///
/// # Errors
/// `PayloadTooLarge`.
pub fn check_size(bytes: usize) -> Result<(), CallError> {
    if bytes <= limits::PAYLOAD_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the argument has {bytes} bytes, over the limit of {}; the call was not run",
        limits::PAYLOAD_BYTES_MAX
    );
    Err(CallError::new(ErrorKind::PayloadTooLarge, message)
        .with("limit", limits::PAYLOAD_BYTES_MAX))
}

/// Validates a request id that a caller chose.
///
/// # Errors
/// Returns `InvalidArgument` if the id is empty, is too long or contains a NUL.
pub fn check_request_id(id: &str) -> Result<(), CallError> {
    if (1..=limits::REQUEST_ID_BYTES_MAX).contains(&id.len()) && !id.contains('\0') {
        return Ok(());
    }
    let message = "a request id must have 1 to 128 bytes and no NUL; the call was not run";
    Err(CallError::new(ErrorKind::InvalidArgument, message)
        .with("limit", limits::REQUEST_ID_BYTES_MAX))
}

/// Refuses to ignore a request to act as another principal, which only a query supports.
pub(crate) fn check_not_run_as(principal: Option<&str>) -> Result<(), CallError> {
    if principal.is_none() {
        return Ok(());
    }
    let message = format!("only a query accepts {RUN_AS_ENTRY}; the call was not run");
    Err(CallError::new(ErrorKind::InvalidArgument, message))
}

/// Checks the size of metadata.
///
/// # Errors
/// `MetadataTooLarge`.
pub fn check_metadata(metadata: &Metadata) -> Result<(), CallError> {
    if metadata.is_empty() {
        return Ok(());
    }
    let bytes = size_of_metadata(metadata);
    if metadata.len() <= limits::METADATA_ENTRIES_MAX && bytes <= limits::METADATA_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the metadata has {} entries and {bytes} bytes, but the limits are {} entries and {} bytes; the call was not \
         run",
        metadata.len(),
        limits::METADATA_ENTRIES_MAX,
        limits::METADATA_BYTES_MAX
    );
    Err(CallError::new(ErrorKind::MetadataTooLarge, message))
}
