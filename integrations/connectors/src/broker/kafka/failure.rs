//! Explains the client's errors.

use std::io::ErrorKind;

use krafka::{KrafkaError, error::ErrorCode};

use crate::error::Error;

/// `action` completes the phrase "cannot ...".
pub(super) fn explain(action: &str, error: &KrafkaError) -> Error {
    let cause = match error {
        KrafkaError::Broker { code, .. } => format!("{} ({code:?})", meaning(*code)),
        KrafkaError::Auth { message, .. } => {
            format!("{message}; check the credentials in `sasl` and `tls`")
        }
        KrafkaError::Network(cause) if cause.kind() == ErrorKind::ConnectionRefused => {
            format!("{cause}; check that the broker is running")
        }
        // A listener that expects another protocol closes the connection without an explanation.
        KrafkaError::Network(_) | KrafkaError::Protocol { .. } => format!(
            "{error}; check that the broker is running, and whether it expects other `tls` or `sasl` credentials"
        ),
        _ => error.to_string(),
    };
    Error::Broker(format!("cannot {action}: {cause}"))
}

fn meaning(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => "the topic does not exist; create it",
        ErrorCode::UnknownTopicId => "the topic was deleted or recreated",
        ErrorCode::OffsetOutOfRange => "the offset has expired, or the partition was truncated",
        ErrorCode::ClusterAuthorizationFailed => {
            "the credentials lack a permission; a sink needs Write on the topic, and on Amazon MSK also WriteDataIdempotently"
        }
        ErrorCode::TopicAuthorizationFailed => {
            "the credentials lack the permission; a source needs Read on the topic, and a sink needs Write"
        }
        ErrorCode::GroupAuthorizationFailed => {
            "the credentials lack the permission Read on the group; grant it, or for a lag group set `lag_group: false`"
        }
        ErrorCode::UnknownMemberId => "other consumers use the group; choose another `lag_group`",
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "too few replicas are in sync; check the brokers and min.insync.replicas"
        }
        ErrorCode::LeaderNotAvailable => "a partition has no leader; check its replicas",
        ErrorCode::MessageTooLarge => "the event exceeds the topic's max.message.bytes",
        ErrorCode::RecordListTooLarge => "the event exceeds the topic's segment.bytes",
        ErrorCode::InvalidRecord => "a record is not valid; a compacted topic needs a key",
        _ => "the broker returned an error",
    }
}

pub(super) fn omitted() -> KrafkaError {
    KrafkaError::illegal_state("the response omits a partition")
}
