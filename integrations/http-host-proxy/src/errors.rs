//! Builds the errors of turns and calls that the proxy rejects itself.

use callboard::Code;
use callboard_proto::types::v1::{CallError, Retry};

// gRPC status codes, in the form that the protocol uses.
pub(crate) const INVALID_ARGUMENT: i32 = Code::InvalidArgument as i32;
pub(crate) const DEADLINE_EXCEEDED: i32 = Code::DeadlineExceeded as i32;
pub(crate) const NOT_FOUND: i32 = Code::NotFound as i32;
pub(crate) const FAILED_PRECONDITION: i32 = Code::FailedPrecondition as i32;
pub(crate) const INTERNAL: i32 = Code::Internal as i32;
pub(crate) const UNAVAILABLE: i32 = Code::Unavailable as i32;

/// Returns a final error that did not come from an actor's code.
pub(crate) fn rejection(code: i32, reason: &str, message: impl Into<String>) -> CallError {
    let reason = reason.to_owned();
    let message = message.into();
    CallError { code, reason, message, retry: Retry::Never.into(), ..CallError::default() }
}

pub(crate) fn invalid_request(message: impl Into<String>) -> CallError {
    rejection(INVALID_ARGUMENT, "INVALID_ARGUMENT", message)
}

pub(crate) fn unreadable_argument(cause: &str) -> CallError {
    rejection(INVALID_ARGUMENT, "INVALID_ARGUMENT_PAYLOAD", format!("the argument {cause}"))
}

pub(crate) fn unreadable_state(cause: &str) -> CallError {
    rejection(INTERNAL, "STATE_UNREADABLE", format!("the stored state {cause}"))
}

pub(crate) fn unknown_action(actor_type: &str, action: &str) -> CallError {
    let message = format!("this host has no action {action:?} for the type {actor_type:?}");
    rejection(NOT_FOUND, "UNKNOWN_ACTION", message)
}
