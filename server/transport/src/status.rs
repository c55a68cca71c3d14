//! Converts between our errors and their wire formats.
//!
//! An error has two wire formats, which carry the same information:
//!
//! * On a unary method, it is a `google.rpc.Status` with `ErrorInfo`, and with `RetryInfo` if a retry is allowed.
//! * On a stream, it is a `callboard.type.v1.CallError`, because a stream has many calls but only one status.
//!
//! This module converts to and from both. No other code in the server builds a [`Status`] for a failed call.

use std::collections::{BTreeMap, HashMap};

use callboard_proto::types::v1 as pb;
use callboard_types::{
    CallError, ErrorKind, Retry,
    error::{ActorFailure, MARK_CRASHED, MARK_REPLY, MARK_TRY_AGAIN, TRY_AGAIN_SAME_ID},
};
use prost::Message;
use prost_types::Any;
use tonic::{Code, Status};
use tonic_types::pb as rpc;

/// The domain of every `ErrorInfo` that Callboard writes.
pub const ERROR_DOMAIN: &str = "callboard.io";
/// The `ErrorInfo` metadata key for whether the call may be retried. Its value is the name of a
/// `callboard.type.v1.Retry`.
pub const METADATA_RETRY: &str = "retry";
/// The `ErrorInfo` metadata key that is "true" if the actor's own code returned the error.
pub const METADATA_FROM_ACTOR: &str = "from_actor";
/// The `ErrorInfo` metadata key that is "true" if the actor's code failed with an undeclared error.
pub const METADATA_CRASHED: &str = "crashed";
/// The `ErrorInfo` metadata key for the number of typed details that did not fit into the response's headers.
pub const METADATA_DETAILS_DROPPED: &str = "details_dropped";

/// The maximum size of the message in a status, in bytes. Streams carry the complete message.
///
/// A status is sent in HTTP/2 trailers, and common clients reject headers over 8 KiB. A 1 KiB message is at most 3 KiB
/// when percent-encoded, and 3 KiB of details are 4 KiB in base64, so the total stays below that.
pub const STATUS_MESSAGE_BYTES_MAX: usize = 1024;
/// The maximum size of the encoded details in a status, in bytes. Streams carry the complete details.
pub const STATUS_DETAILS_BYTES_MAX: usize = 3 * 1024;

const TYPE_URL_PREFIX: &str = "type.googleapis.com/";
const ERROR_INFO: &str = "google.rpc.ErrorInfo";
const RETRY_INFO: &str = "google.rpc.RetryInfo";

/// Converts an error to the status of a unary call.
#[must_use]
pub fn to_status(error: &CallError) -> Status {
    let message = cut(&error.message, STATUS_MESSAGE_BYTES_MAX);
    let mut details = vec![any(ERROR_INFO, &error_info(error, None))];
    if error.retry() != Retry::Never {
        let delay = prost_types::Duration {
            seconds: i64::from(error.retry_after_ms / 1_000),
            nanos: i32::try_from(error.retry_after_ms % 1_000).expect("below 1,000") * 1_000_000,
        };
        let info = rpc::RetryInfo { retry_delay: Some(delay) };
        details.push(any(RETRY_INFO, &info));
    }
    let platform_details = details.len();
    if let Some(failure) = &error.from_actor {
        details.extend(
            failure
                .details
                .iter()
                .map(|(type_url, value)| Any { type_url: type_url.clone(), value: value.clone() }),
        );
    }
    let mut status = rpc::Status { code: error.code(), message: message.clone(), details };
    if status.encoded_len() > STATUS_DETAILS_BYTES_MAX + message.len() {
        let dropped = status.details.len() - platform_details;
        status.details.truncate(platform_details);
        status.details[0] = any(ERROR_INFO, &error_info(error, Some(dropped)));
    }
    let details = status.encode_to_vec();
    Status::with_details(Code::from_i32(status.code), message, details.into())
}

/// Converts a status to an error. The status may come from a peer or from any gRPC proxy in front of it.
#[must_use]
pub fn from_status(status: &Status) -> CallError {
    let decoded = rpc::Status::decode(status.details()).unwrap_or_default();
    let info = decoded
        .details
        .iter()
        .filter_map(|any| find::<rpc::ErrorInfo>(any, ERROR_INFO))
        .find(|info| info.domain == ERROR_DOMAIN);
    let Some(info) = info else {
        return CallError::new(kind_of_code(status.code()), status.message());
    };
    let retry_after_ms = decoded
        .details
        .iter()
        .find_map(|any| find::<rpc::RetryInfo>(any, RETRY_INFO))
        .and_then(|info| info.retry_delay)
        .map_or(0, |delay| millis(&delay));
    let mut metadata: BTreeMap<String, String> = info.metadata.into_iter().collect();
    let from_actor = metadata.remove(METADATA_FROM_ACTOR).is_some_and(|value| value == "true");
    let retry = metadata.remove(METADATA_RETRY);
    let crashed = from_actor && metadata.remove(METADATA_CRASHED).is_some();
    let details = decoded
        .details
        .into_iter()
        .filter(|detail| ![ERROR_INFO, RETRY_INFO].contains(&name_of(detail)))
        .map(|detail| (detail.type_url, detail.value))
        .collect();
    assemble(ErrorFields {
        code: status.code() as i32,
        reason: info.reason,
        message: status.message().to_owned(),
        metadata,
        retry_after_ms,
        from_actor,
        crashed,
        retry: retry.and_then(|name| pb::Retry::from_str_name(&name)).unwrap_or_default(),
        details,
    })
}

/// Converts an error to the message that reports it on a stream.
#[must_use]
pub fn to_proto(error: &CallError) -> pb::CallError {
    let details = error.from_actor.as_ref().map(|failure| {
        failure
            .details
            .iter()
            .map(|(type_url, value)| Any { type_url: type_url.clone(), value: value.clone() })
            .collect()
    });
    pb::CallError {
        code: error.code(),
        reason: error.reason().to_owned(),
        message: error.message.clone(),
        retry: retry_to_proto(error.retry()).into(),
        retry_after_ms: error.retry_after_ms,
        from_actor: error.from_actor.is_some(),
        metadata: public_metadata(error).map(|(k, v)| (k.clone(), v.clone())).collect(),
        details: details.unwrap_or_default(),
        crashed: error.is_crash(),
        reply_metadata: error.reply_metadata().map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
    }
}

/// Returns an error's metadata without the internal markers, which are sent as separate fields.
fn public_metadata(error: &CallError) -> impl Iterator<Item = (&String, &String)> {
    error
        .metadata
        .iter()
        .filter(|(name, _)| !matches!(name.as_str(), MARK_CRASHED | MARK_TRY_AGAIN))
        .filter(|(name, _)| !name.starts_with(MARK_REPLY))
}

/// Converts a stream's error message to an error.
#[must_use]
pub fn from_proto(error: pb::CallError) -> CallError {
    assemble(ErrorFields {
        code: error.code,
        reason: error.reason,
        message: error.message,
        metadata: error.metadata.into_iter().collect(),
        retry_after_ms: error.retry_after_ms,
        from_actor: error.from_actor,
        crashed: error.crashed,
        retry: pb::Retry::try_from(error.retry).unwrap_or_default(),
        details: error.details.into_iter().map(|detail| (detail.type_url, detail.value)).collect(),
    })
    .with_reply_metadata(error.reply_metadata)
}

/// The fields that both wire formats have.
struct ErrorFields {
    code: i32,
    reason: String,
    message: String,
    metadata: BTreeMap<String, String>,
    retry_after_ms: u32,
    from_actor: bool,
    crashed: bool,
    retry: pb::Retry,
    details: Vec<(String, Vec<u8>)>,
}

/// Builds an error from decoded fields. Its crash and retry marks come from the fields, never from the given metadata.
fn assemble(mut fields: ErrorFields) -> CallError {
    let try_again = match fields.retry {
        pb::Retry::Safe => Some(""),
        pb::Retry::SameId => Some(TRY_AGAIN_SAME_ID),
        pb::Retry::Never | pb::Retry::Unspecified => None,
    };
    for (mark, value) in [(MARK_CRASHED, fields.crashed.then_some("")), (MARK_TRY_AGAIN, try_again)]
    {
        fields.metadata.remove(mark);
        if let Some(value) = value.filter(|_| fields.from_actor) {
            fields.metadata.insert(mark.to_owned(), value.to_owned());
        }
    }
    let from_actor = fields.from_actor.then(|| {
        // An actor can return any number as its error code. Replace one that is not a gRPC error code, because callers
        // could take it for a success.
        let code = if (1..=16).contains(&fields.code) { fields.code } else { Code::Unknown as i32 };
        let reason = if fields.reason.is_empty() {
            ErrorKind::ActionError.reason().to_owned()
        } else {
            fields.reason.clone()
        };
        Box::new(ActorFailure { code, reason, details: fields.details })
    });
    let kind = if from_actor.is_some() {
        ErrorKind::ActionError
    } else {
        ErrorKind::ALL
            .iter()
            .copied()
            .find(|kind| kind.reason() == fields.reason)
            .unwrap_or_else(|| kind_of_code(Code::from_i32(fields.code)))
    };
    CallError {
        kind,
        message: fields.message,
        metadata: fields.metadata,
        retry_after_ms: fields.retry_after_ms,
        from_actor,
    }
}

/// Returns the error kind for a bare gRPC code, such as one from a proxy, the transport or a newer release.
fn kind_of_code(code: Code) -> ErrorKind {
    match code {
        Code::Cancelled => ErrorKind::Cancelled,
        Code::DeadlineExceeded => ErrorKind::DeadlineExceeded,
        Code::InvalidArgument | Code::OutOfRange => ErrorKind::InvalidArgument,
        Code::NotFound => ErrorKind::UnknownType,
        Code::ResourceExhausted => ErrorKind::MailboxFull,
        // The sender of this code cannot know whether the call ran.
        Code::Unavailable => ErrorKind::OutcomeUnknown,
        Code::Ok
        | Code::Unknown
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss
        | Code::Unauthenticated => ErrorKind::Internal,
    }
}

fn error_info(error: &CallError, dropped: Option<usize>) -> rpc::ErrorInfo {
    let mut metadata: HashMap<String, String> = HashMap::new();
    if let Some(count) = dropped {
        metadata.insert(METADATA_DETAILS_DROPPED.into(), count.to_string());
    }
    let mut remaining = STATUS_DETAILS_BYTES_MAX / 2;
    for (name, value) in public_metadata(error) {
        let size = name.len() + value.len() + 8;
        if size <= remaining {
            remaining -= size;
            metadata.insert(name.clone(), value.clone());
        }
    }
    metadata.insert(METADATA_RETRY.into(), retry_to_proto(error.retry()).as_str_name().to_owned());
    if error.from_actor.is_some() {
        metadata.insert(METADATA_FROM_ACTOR.into(), "true".into());
    }
    if error.is_crash() {
        metadata.insert(METADATA_CRASHED.into(), "true".into());
    }
    rpc::ErrorInfo { reason: cut(error.reason(), 256), domain: ERROR_DOMAIN.into(), metadata }
}

fn retry_to_proto(retry: Retry) -> pb::Retry {
    match retry {
        Retry::Never => pb::Retry::Never,
        Retry::Safe => pb::Retry::Safe,
        Retry::SameId => pb::Retry::SameId,
    }
}

/// Truncates text at a character boundary and appends an ellipsis.
fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let mark = "…";
    format!("{}{mark}", &text[..text.floor_char_boundary(bytes_max - mark.len())])
}

fn any(name: &str, message: &impl Message) -> Any {
    Any { type_url: format!("{TYPE_URL_PREFIX}{name}"), value: message.encode_to_vec() }
}

fn find<M: Message + Default>(any: &Any, name: &str) -> Option<M> {
    (name_of(any) == name).then(|| M::decode(any.value.as_slice()).ok()).flatten()
}

/// Returns the full name of the message in an `Any`.
fn name_of(any: &Any) -> &str {
    any.type_url.rsplit('/').next().unwrap_or_default()
}

fn millis(delay: &prost_types::Duration) -> u32 {
    let millis = delay.seconds.saturating_mul(1_000) + i64::from(delay.nanos / 1_000_000);
    u32::try_from(millis.max(0)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
