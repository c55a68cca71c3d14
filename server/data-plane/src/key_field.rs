//! Keeps the `actor_id` field of a request equal to the key of the actor that receives it.

use bytes::Bytes;
use callboard_schema::key_field::KeyField;
use callboard_types::{CallError, ErrorKind};

use crate::{
    call::Payload,
    catalog::TypeRuntime,
    transcode::{self, JSON, PROTOBUF},
};

/// An argument as the request message of an action that has a key field.
struct Request<'a> {
    name: &'a str,
    field: &'a KeyField,
    data: Bytes,
}

impl<'a> Request<'a> {
    /// Interprets an argument as the action's request message. Returns `None` if the action has no key field, or if the
    /// argument is of another type.
    ///
    /// A JSON argument, which can only come from another actor, is converted first. If the conversion fails, this
    /// returns `None` and leaves the argument for the host to handle.
    fn of(actor_type: &'a TypeRuntime, action: &str, argument: &Payload) -> Option<Self> {
        let (name, field) = actor_type.key_fields().get(action)?;
        let Payload { content_type, type_url, data } = argument;
        let data = if transcode::has_content_type(content_type, JSON) {
            transcode::to_argument(actor_type, action, argument).ok()?.data
        } else {
            let is_protobuf =
                content_type.is_empty() || transcode::has_content_type(content_type, PROTOBUF);
            (is_protobuf && (type_url.is_empty() || type_url == name)).then(|| data.clone())?
        };
        Some(Self { name, field, data })
    }
}

/// Checks that the argument's key field does not name a different actor than the one that is called.
///
/// # Errors
/// Returns `InvalidArgument` if the keys differ or the argument is malformed.
pub fn check(
    actor_type: &TypeRuntime,
    action: &str,
    argument: &Payload,
    key: &str,
) -> Result<(), CallError> {
    let Some(Request { name, field, data }) = Request::of(actor_type, action, argument) else {
        return Ok(());
    };
    // Reject a malformed message, because a host's parser might skip the bad record and read another key after it.
    let Some(other) = field.value(&data) else {
        let text = format!("the argument is not a valid {name}; the call was not run");
        return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", &field.name));
    };
    if other.is_empty() || other == key {
        return Ok(());
    }
    let other: String = other.chars().take(64).collect();
    let text = format!(
        "the field {} is {other:?}, but the call is for the actor {key:?}; the call was not run. The field is marked \
         actor_id, so it must either be empty or equal the actor's key",
        field.name
    );
    Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", &field.name))
}

/// Returns the argument for the host, with the actor's key filled into an empty key field.
#[must_use]
pub fn fill(actor_type: &TypeRuntime, action: &str, argument: &Payload, key: &str) -> Payload {
    let filled = Request::of(actor_type, action, argument).and_then(|request| {
        let data = request.field.filled(&request.data, key)?.into();
        Some(Payload { content_type: PROTOBUF.into(), type_url: request.name.to_owned(), data })
    });
    filled.unwrap_or_else(|| argument.clone())
}

/// Fills in the key, and encodes a protobuf argument deterministically. Returns `None` for any other argument. A run
/// compares the input of each start with the first, and clients encode the same message in different ways.
pub(crate) fn normalised(
    actor_type: &TypeRuntime,
    action: &str,
    argument: &Payload,
    key: &str,
) -> Option<Payload> {
    let descriptor = transcode::message(actor_type, actor_type.input_type(action)?).ok()?;
    let filled = fill(actor_type, action, argument, key);
    let converted = transcode::to_argument(actor_type, action, &filled).ok()?;
    Some(transcode::encoded(&transcode::decoded(descriptor, &converted).ok()?))
}

/// Checks that the new state of a projection in Spawn's style belongs to its actor. Spawn stores such a state as the row
/// that its key field names, so accepting another key would silently give different rows.
pub(crate) fn check_row(
    actor_type: &TypeRuntime,
    state: &[u8],
    key: &str,
) -> Result<(), CallError> {
    let Some(field) = &actor_type.key_fields().of_row else { return Ok(()) };
    let Some(other) = field.value(state).filter(|other| !other.is_empty() && *other != key) else {
        return Ok(());
    };
    let other: String = other.chars().take(64).collect();
    let text = format!(
        "the field {} of the projection's new state is {other:?}, but the actor's key is {key:?}; the turn was discarded. \
         To choose the actor, set `key` in the projection's source",
        field.name
    );
    Err(CallError::new(ErrorKind::InvalidHostAnswer, text).with("field", &field.name))
}
