//! The error of calls, hosts and settings, and its conversions from the protocol.

use std::{error::Error as StdError, fmt, iter, time::Duration};

use callboard_proto::types::v1::CallError;
use prost::Message;
use tonic::Status;
use tonic_types::pb;

use crate::{Code, Metadata, Retry, time};

/// A result whose error defaults to [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

pub(crate) const CONNECTION_LOST: &str = "CONNECTION_LOST";

/// Parts of transport errors that already name their cause. A TLS mismatch shows up as one of several vague errors.
const CLEAR_CAUSES: [&str; 5] =
    ["tcp connect", "dns", "certificate", "timed out", "reading a body"];

/// The reasons with which a host reports that it could not start a turn.
const NOT_RUN: [&str; 3] = ["UNKNOWN_ACTION", "INVALID_ARGUMENT_PAYLOAD", "STATE_UNREADABLE"];

/// An error from an actor, a node or the SDK. Match on [`reason`](Self::reason) to handle it.
#[derive(Clone, PartialEq)]
pub struct Error {
    pub(crate) proto: Box<CallError>,
    pub(crate) request_id: Option<Box<str>>,
    /// The encoded value of [`with_data`](Self::with_data).
    pub(crate) class: Option<Box<str>>,
}

impl Error {
    /// Creates an error for an action to return. `reason` is an identifier in `UPPER_SNAKE_CASE`.
    pub fn new(code: Code, reason: impl Into<String>, message: impl Into<String>) -> Self {
        let mut error = Self::platform(code, reason, message);
        error.proto.from_actor = true;
        error
    }

    /// Creates an error that does not come from an actor's own code.
    pub fn platform(code: Code, reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self::from(CallError {
            code: code.into(),
            reason: reason.into(),
            message: message.into(),
            retry: Retry::Never.into(),
            ..CallError::default()
        })
    }

    /// Creates the `ACTION_ERROR` of an action that failed unexpectedly. The caller sees the first line of `cause`.
    pub fn crash(cause: impl fmt::Display) -> Self {
        let cause = cause.to_string();
        let line = cause.lines().next().unwrap_or_default();
        let mut error =
            Self::new(Code::Internal, "ACTION_ERROR", format!("{line}; the turn is discarded"));
        error.proto.crashed = true;
        error
    }

    /// Asks for the call to be retried.
    #[must_use]
    pub fn retryable(self) -> Self {
        self.with_retry(Retry::Safe)
    }

    /// Asks for the call to be retried after `delay`.
    #[must_use]
    pub fn retryable_after(mut self, delay: Duration) -> Self {
        self.proto.retry_after_ms = time::timeout_millis(delay);
        self.retryable()
    }

    /// Adds a structured fact for the caller.
    #[must_use]
    pub fn with_metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.proto.metadata.insert(name.into(), value.into());
        self
    }

    /// Adds a typed detail for the caller.
    #[must_use]
    pub fn with_detail(mut self, detail: prost_types::Any) -> Self {
        self.proto.details.push(detail);
        self
    }

    /// The gRPC status code.
    pub fn code(&self) -> Code {
        self.proto.code.into()
    }

    /// A stable identifier, such as `MAILBOX_FULL`.
    pub fn reason(&self) -> &str {
        &self.proto.reason
    }

    /// The description for people.
    pub fn message(&self) -> &str {
        &self.proto.message
    }

    /// Whether and how the call may be sent again.
    pub fn retry(&self) -> Retry {
        self.proto.retry().max(Retry::Never)
    }

    /// The recommended delay before a retry.
    pub fn retry_after(&self) -> Option<Duration> {
        let millis = self.proto.retry_after_ms;
        (millis > 0).then(|| Duration::from_millis(millis.into()))
    }

    /// True if the actor's own code failed, and false if Callboard refused or lost the call.
    pub fn is_from_actor(&self) -> bool {
        self.proto.from_actor
    }

    /// True if the action failed unexpectedly, for example with a panic.
    pub fn is_crash(&self) -> bool {
        self.proto.crashed
    }

    /// Structured facts, such as the limit that was exceeded.
    pub fn metadata(&self) -> &Metadata {
        &self.proto.metadata
    }

    /// The typed details that the action attached.
    pub fn details(&self) -> &[prost_types::Any] {
        &self.proto.details
    }

    /// The reply metadata that the action set before it failed.
    pub fn reply_metadata(&self) -> &Metadata {
        &self.proto.reply_metadata
    }

    /// The request id of a client's failed call. Pass it as the idempotency key to retry the call safely.
    pub fn request_id(&self) -> Option<&str> {
        self.request_id.as_deref()
    }

    /// Converts an error that an action did not handle into the error of its turn.
    ///
    /// If a nested call was rejected, the result must not look as if the turn's own call was rejected.
    pub fn into_turn_error(self) -> CallError {
        let invalid = self.code() == Code::InvalidArgument && self.reason() != "PAYLOAD_TOO_LARGE";
        if self.is_from_actor() || !(invalid || NOT_RUN.contains(&self.reason())) {
            return self.into();
        }
        if self.reason() == "INVALID_ARGUMENT_PAYLOAD" {
            return Self::crash(format!("a call made by the action was rejected ({self})")).into();
        }
        let code = if invalid { Code::Internal } else { self.code() }.into();
        let retry = Retry::Never.into();
        CallError { code, retry, from_actor: true, crashed: true, ..*self.proto }
    }

    pub(crate) fn with_retry(mut self, retry: Retry) -> Self {
        self.proto.set_retry(retry);
        self
    }

    /// True if Callboard, and not an actor, gave one of these reasons.
    pub(crate) fn is_platform(&self, reasons: &[&str]) -> bool {
        !self.is_from_actor() && reasons.contains(&self.reason())
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::platform(Code::InvalidArgument, "INVALID_ARGUMENT", message)
    }

    pub(crate) fn connection_lost(message: impl Into<String>) -> Self {
        Self::platform(Code::Unavailable, CONNECTION_LOST, message).with_retry(Retry::SameId)
    }

    pub(crate) fn deadline_exceeded(last: Option<&Self>) -> Self {
        let cause = last.map(|last| format!("; the last attempt failed: {last}"));
        let message = format!(
            "no reply within the timeout; the action may have run, retry only with the same idempotency key{}",
            cause.unwrap_or_default()
        );
        Self::platform(Code::DeadlineExceeded, "DEADLINE_EXCEEDED", message)
            .with_retry(Retry::SameId)
    }

    fn read_detail(&mut self, detail: prost_types::Any) {
        let proto = &mut *self.proto;
        match detail.type_url.rsplit('/').next() {
            Some("google.rpc.ErrorInfo") => {
                let Ok(mut info) = pb::ErrorInfo::decode(&*detail.value) else { return };
                if info.domain != "callboard.io" {
                    return proto.details.push(detail);
                }
                let mut take = |name| info.metadata.remove(name).unwrap_or_default();
                proto.from_actor = take("from_actor") == "true";
                proto.crashed = take("crashed") == "true";
                proto.set_retry(Retry::from_str_name(&take("retry")).unwrap_or(Retry::Never));
                (proto.reason, proto.metadata) = (info.reason, info.metadata);
            }
            Some("google.rpc.RetryInfo") => {
                let info = pb::RetryInfo::decode(&*detail.value).unwrap_or_default();
                let delay = info.retry_delay.and_then(|delay| Duration::try_from(delay).ok());
                proto.retry_after_ms =
                    delay.filter(|delay| !delay.is_zero()).map_or(0, time::timeout_millis);
            }
            _ => proto.details.push(detail),
        }
    }
}

/// The size limits of the protocol.
#[derive(Clone, Copy)]
pub(crate) enum SizeLimit {
    Payload,
    State,
    Metadata,
}

impl SizeLimit {
    /// Fails if `size` exceeds `limit`. A limit of 0 means that the node announced none.
    pub(crate) fn check(self, what: &str, size: usize, limit: u32) -> Result<()> {
        if limit == 0 || size <= limit as usize {
            return Ok(());
        }
        let (code, reason, advice) = match self {
            Self::Payload => (Code::InvalidArgument, "PAYLOAD_TOO_LARGE", "send it in parts"),
            Self::State => (Code::FailedPrecondition, "STATE_TOO_LARGE", "split it over actors"),
            Self::Metadata => (Code::InvalidArgument, "METADATA_TOO_LARGE", "put it in the reply"),
        };
        let message = format!(
            "the {what} has {size} bytes, the limit is {limit}; a retry cannot help: {advice}, or store it elsewhere"
        );
        Err(Error::platform(code, reason, message)
            .with_metadata("limit", limit.to_string())
            .with_metadata("size", size.to_string()))
    }
}

/// Joins the messages of an error and its causes.
pub(crate) fn with_causes(error: &(dyn StdError + 'static)) -> String {
    let chain = iter::successors(Some(error), |&error| error.source());
    let mut messages: Vec<_> = chain.map(ToString::to_string).collect();
    messages.dedup();
    messages.join(": ")
}

impl From<CallError> for Error {
    fn from(proto: CallError) -> Self {
        Self { proto: Box::new(proto), request_id: None, class: None }
    }
}

impl From<Error> for CallError {
    fn from(error: Error) -> Self {
        *error.proto
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        // Only a status that tonic created from a transport error has a source.
        if let Some(source) = status.source() {
            let cause = with_causes(source);
            let advice = match CLEAR_CAUSES.iter().all(|clear| !cause.contains(clear)) {
                true => "; if this persists, use https:// for a node with TLS, or else http://",
                false => "",
            };
            return Self::connection_lost(format!("the connection failed: {cause}{advice}"));
        }
        let mut error = match status.code() {
            Code::Unavailable => Self::connection_lost(status.message()),
            code => Self::platform(code, code_name(code), status.message()),
        };
        for detail in pb::Status::decode(status.details()).unwrap_or_default().details {
            error.read_detail(detail);
        }
        error
    }
}

/// Returns the name of a code in `UPPER_SNAKE_CASE`.
fn code_name(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason(), self.message())
    }
}

// `main` and `unwrap` print this form, so it is as readable as `Display`. It also escapes line breaks, for logs.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_string().chars().try_for_each(|letter| match letter {
            '"' | '\'' => write!(f, "{letter}"),
            _ => write!(f, "{}", letter.escape_debug()),
        })
    }
}

impl StdError for Error {}
