//! Hides the text of uncaught exceptions from callers who may not view failures. That text can contain addresses, SQL
//! or secrets.

use callboard_types::{
    CallError, ErrorKind,
    error::{MARK_CRASHED, MARK_REPLY, MARK_TRY_AGAIN},
    limits,
};

/// Marks a call whose caller receives the request id instead of an exception's text.
#[derive(Clone, Debug)]
pub struct ErrorRedaction {
    /// The id that the caller can quote to an operator.
    pub request_id: String,
}

impl ErrorRedaction {
    /// Returns the error as the caller may see it. Any text that is removed is written to the log. An operator might
    /// not find it otherwise, because the node's list of failures holds only the newest entries.
    #[must_use]
    pub fn apply(this: Option<&Self>, mut error: CallError) -> CallError {
        let summary = match error.kind {
            _ if error.is_crash() => "the action failed with an unexpected error",
            ErrorKind::InitFailed => "the actor's init failed, and the call was not run",
            ErrorKind::StateUnreadable => {
                "the actor's state cannot be read, and the call was not run"
            }
            _ => return error,
        };
        let Some(Self { request_id }) = this else { return error };
        let text =
            &error.message[..error.message.floor_char_boundary(limits::ERROR_SHOWN_BYTES_MAX)];
        tracing::info!(
            request_id,
            reason = error.reason(),
            error = text,
            "call failed; the caller received the request id instead of the error details"
        );
        error.message =
            format!("{summary}. An operator can find the cause by the request id {request_id:?}");
        error.metadata.retain(|name, _| {
            [MARK_CRASHED, MARK_TRY_AGAIN].contains(&name.as_str()) || name.starts_with(MARK_REPLY)
        });
        if let Some(failure) = &mut error.from_actor {
            failure.details.clear();
        }
        error.with("request_id", request_id)
    }
}
