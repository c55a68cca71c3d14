//! Translates gRPC codes and error reasons into exit codes, names and advice.

use tonic::Code;

use super::Exit;

/// Maps a gRPC code to an exit code. An error from the actor's own code always maps to [`Exit::Actor`].
pub(super) fn exit_of(code: Code, from_actor: bool) -> Exit {
    if from_actor {
        return Exit::Actor;
    }
    match code {
        Code::NotFound => Exit::NotFound,
        Code::Unavailable | Code::ResourceExhausted => Exit::Unavailable,
        Code::DeadlineExceeded => Exit::Deadline,
        Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists => Exit::Conflict,
        Code::Unauthenticated | Code::PermissionDenied => Exit::Denied,
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::InvalidArgument
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss => Exit::Other,
    }
}

/// Returns the canonical gRPC name of a code.
pub(super) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

/// Returns CLI-specific advice for an error reason, to supplement the server's message.
pub(super) fn advice_for(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "UNKNOWN_SYSTEM" => "list the systems with `callboard systems list`",
        "UNKNOWN_TYPE" => {
            "list the registered types with `callboard types list`, or start a host for this type"
        }
        "UNKNOWN_SCHEDULE" => "list the schedules with `callboard schedule list`",
        "UNKNOWN_ACCESS" => {
            "list API keys with `callboard keys list` and access rules with `callboard access rules`"
        }
        "SYSTEM_OVER_QUOTA" => "wait and retry; `callboard quotas list` shows the current usage",
        "UNKNOWN_QUOTA" => "list the quotas with `callboard quotas list`",
        "UNKNOWN_ACTION" => "list the type's actions with `callboard types describe TYPE`",
        "NO_HOST" => "start a host for the type; `callboard hosts list` shows the connected hosts",
        "MAILBOX_FULL" => "wait and retry, or call this actor less often",
        "REQUEST_ID_REUSED" => {
            "use a different request id (--key), or repeat the original call exactly"
        }
        "REQUEST_EXPIRED" => {
            "read the actor's state to check whether the call ran, then use a new request id (--key)"
        }
        "DEADLINE_EXCEEDED" => "increase --timeout",
        "INDEX_NOT_READY" => {
            "wait with `callboard indexes list --wait` or `callboard projections list --wait`"
        }
        "INVALID_CURSOR" => "run the query again without --cursor",
        "INIT_FAILED" => "the actor's init action failed; check the host's log",
        "TURN_CRASHED_HOST" => {
            "the host has crashed, stopped or been blocked while it ran this code; check the host's log"
        }
        _ => return None,
    })
}
