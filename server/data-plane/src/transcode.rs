//! Converts between JSON and an action's request and reply types, for callers that do not have the protos.
//!
//! If the action has a protobuf type, ProtoJSON rules apply. Otherwise the JSON text itself is the payload. Numbers
//! keep all their digits in JSON text. In a `google.protobuf.Value`, numbers that a double cannot represent become
//! strings.

use callboard_proto::json::Json;
use callboard_schema::{json, wire};
use callboard_types::{CallError, ErrorKind};
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage as _};
use prost_types::Value;

use crate::{call::Payload, catalog::TypeRuntime};

/// The content type of JSON text.
pub const JSON: &str = "application/json";
/// The content type of protobuf messages.
pub const PROTOBUF: &str = "application/protobuf";

/// Returns true if a content type is `kind`, ignoring its parameters. States carry their version in a parameter.
#[must_use]
pub fn has_content_type(content_type: &str, kind: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default();
    media_type.trim().eq_ignore_ascii_case(kind)
}

/// Converts a JSON value into an action's argument.
///
/// # Errors
/// Returns `InvalidArgument` if the JSON does not match the action's request message.
pub fn argument(actor_type: &TypeRuntime, action: &str, json: Value) -> Result<Payload, CallError> {
    let json = Json::from_value(json).map_err(invalid)?;
    match actor_type.input_type(action) {
        None => Ok(text_payload(json.to_string())),
        Some(input) => Ok(encoded(&message_from_json(&message(actor_type, input)?, json)?)),
    }
}

/// Converts JSON text into an action's argument. An action without protobuf types receives the text unchanged.
///
/// # Errors
/// Returns `InvalidArgument` if the text is not valid JSON or does not match the action's request message.
pub fn argument_text(
    actor_type: &TypeRuntime,
    action: &str,
    text: String,
) -> Result<Payload, CallError> {
    match actor_type.input_type(action) {
        None => checked_text(text),
        Some(input) => Ok(encoded(&message_from_text(&message(actor_type, input)?, &text)?)),
    }
}

/// Parses JSON text.
///
/// # Errors
/// Returns `InvalidArgument` with the position of the syntax error.
pub fn parsed(text: &str) -> Result<Json, CallError> {
    Json::parse(text).map_err(|error| invalid(format!("the text is not valid JSON: {error}")))
}

/// Validates JSON text and wraps it in a payload, unchanged.
///
/// # Errors
/// Returns `InvalidArgument` if the text is not valid JSON.
pub fn checked_text(text: String) -> Result<Payload, CallError> {
    parsed(&text)?;
    Ok(text_payload(text))
}

pub(crate) fn text_payload(text: String) -> Payload {
    Payload { content_type: JSON.into(), type_url: String::new(), data: text.into() }
}

/// Converts a reply or a state to JSON text. Returns `None` if it is neither JSON nor a protobuf message with
/// registered descriptors.
///
/// # Errors
/// Returns `Internal` if the bytes do not match their declared type.
pub fn text(actor_type: &TypeRuntime, payload: &Payload) -> Result<Option<String>, CallError> {
    let content_type = payload.content_type.as_str();
    if content_type.is_empty() {
        return Ok(Some("null".to_owned()));
    }
    let text = if has_content_type(content_type, JSON) {
        payload.data.to_vec()
    } else if has_content_type(content_type, PROTOBUF)
        && let Ok(descriptor) = message(actor_type, &payload.type_url)
    {
        message_text(&decoded(descriptor, payload)?)?
    } else {
        return Ok(None);
    };
    String::from_utf8(text).map(Some).map_err(|error| unreadable(&error))
}

/// Decodes the protobuf message in a reply or a state.
///
/// # Errors
/// Returns `Internal` if the bytes are not a valid message of that type.
pub fn decoded(
    descriptor: MessageDescriptor,
    payload: &Payload,
) -> Result<DynamicMessage, CallError> {
    DynamicMessage::decode(descriptor, payload.data.clone()).map_err(|error| unreadable(&error))
}

/// Serialises a message as ProtoJSON, including the fields that have their default value.
///
/// # Errors
/// Returns `Internal` if the message cannot be represented in JSON.
pub fn message_text(message: &DynamicMessage) -> Result<Vec<u8>, CallError> {
    json::write_message(message).map_err(|error| unreadable(&error))
}

/// Parses a message from ProtoJSON text.
///
/// # Errors
/// Returns `InvalidArgument` if the text is not valid JSON or does not match the message.
pub fn message_from_text(
    descriptor: &MessageDescriptor,
    text: &str,
) -> Result<DynamicMessage, CallError> {
    message_from_json(descriptor, parsed(text)?)
}

/// Converts parsed ProtoJSON into a message.
///
/// # Errors
/// Returns `InvalidArgument` with the field that does not match.
pub fn message_from_json(
    descriptor: &MessageDescriptor,
    json: Json,
) -> Result<DynamicMessage, CallError> {
    json::read_message(descriptor, json).map_err(|error| {
        invalid(format!("the argument is not a {}: {error}", descriptor.full_name()))
    })
}

/// Encodes a message as an argument. The encoding is deterministic, so that a retry has the same fingerprint.
#[must_use]
pub fn encoded(message: &DynamicMessage) -> Payload {
    let descriptor = message.descriptor();
    let mut data = message.encode_to_vec();
    wire::sort_maps(&descriptor, &mut data);
    Payload {
        content_type: PROTOBUF.into(),
        type_url: descriptor.full_name().to_owned(),
        data: data.into(),
    }
}

/// Converts a JSON value into a JSON text payload, independently of any action.
///
/// # Errors
/// Returns `InvalidArgument` if the value is not valid JSON or is nested too deeply.
pub fn json_text(json: Value) -> Result<Payload, CallError> {
    let json = Json::from_value(json).map_err(invalid)?;
    Ok(text_payload(json.to_string()))
}

/// Returns a payload as a JSON value, or `None` if it is not valid JSON.
#[must_use]
pub fn json_value(payload: &Payload) -> Option<Value> {
    read(payload).map(|(_, json)| json.into_value())
}

/// Returns a payload's JSON text unchanged, or `None` if it is not valid JSON.
#[must_use]
pub fn valid_text(payload: &Payload) -> Option<String> {
    read(payload).map(|(text, _)| text.to_owned())
}

fn read(payload: &Payload) -> Option<(&str, Json)> {
    let text = has_content_type(&payload.content_type, JSON)
        .then(|| std::str::from_utf8(&payload.data).ok())??;
    Some((text, Json::parse(text).ok()?))
}

/// Converts a payload, such as a channel message, into an action's argument. JSON becomes the action's request message.
///
/// # Errors
/// Returns `InvalidArgument` if the payload does not match the action.
pub fn to_argument(
    actor_type: &TypeRuntime,
    action: &str,
    payload: &Payload,
) -> Result<Payload, CallError> {
    match actor_type.input_type(action) {
        Some(input) if has_content_type(&payload.content_type, JSON) => {
            let text =
                std::str::from_utf8(&payload.data).map_err(|error| invalid(error.to_string()))?;
            Ok(encoded(&message_from_text(&message(actor_type, input)?, text)?))
        }
        _ => {
            check(actor_type, action, payload)?;
            Ok(payload.clone())
        }
    }
}

/// Converts a reply or a state to a JSON value. Returns `None` if it is neither JSON nor a protobuf message with
/// registered descriptors.
///
/// # Errors
/// Returns `Internal` if the bytes do not match their declared type.
pub fn value(actor_type: &TypeRuntime, payload: &Payload) -> Result<Option<Value>, CallError> {
    let Some(text) = text(actor_type, payload)? else {
        return Ok(None);
    };
    Json::parse(&text).map(|json| Some(json.into_value())).map_err(|error| unreadable(&error))
}

fn unreadable(error: &impl std::fmt::Display) -> CallError {
    let text = format!("the value cannot be shown as JSON, but it is intact: {error}");
    CallError::new(ErrorKind::Internal, text)
}

/// Checks that an argument has the type that the action takes.
///
/// # Errors
/// Returns `InvalidArgument` if a protobuf action gets another message type or another encoding.
pub fn check(actor_type: &TypeRuntime, action: &str, payload: &Payload) -> Result<(), CallError> {
    let Some(input) = actor_type.input_type(action).filter(|_| !payload.content_type.is_empty())
    else {
        return Ok(());
    };
    if !has_content_type(&payload.content_type, PROTOBUF) {
        return Err(invalid(format!(
            "the action takes {PROTOBUF} ({input}), not {}; encode the argument as protobuf, or send it in the \
             request's `json` field",
            payload.content_type.escape_debug()
        )));
    }
    if !payload.type_url.is_empty() && payload.type_url != input {
        return Err(invalid(format!(
            "the action takes a {input}, not a {}",
            payload.type_url.escape_debug()
        )));
    }
    Ok(())
}

pub(crate) fn message(
    actor_type: &TypeRuntime,
    name: &str,
) -> Result<MessageDescriptor, CallError> {
    actor_type.descriptors()?.get_message_by_name(name).ok_or_else(|| {
        invalid(format!("the hosts of the type did not register a descriptor for {name}"))
    })
}

fn invalid(message: String) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, message)
}
