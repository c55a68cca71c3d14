//! Classifies the outcome of a delivery attempt as delivered, retryable or dead.

use callboard_types::{
    CallError, ErrorKind, Retry,
    error::{MARK_DEAD_LETTER, MARK_POLICY},
    host_settings::RetryPolicy,
};

use crate::call::Outcome;

/// How long a delivery to an unknown system, type or action is retried, in milliseconds. Retrying helps if the target
/// was just registered and is not in a node's cluster view yet.
pub const UNKNOWN_TARGET_TIMEOUT_MS: u64 = 10_000;

/// The effect of an attempt's outcome on its outbox row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryResult {
    /// The target has received the delivery, so the row is deleted.
    Delivered,
    /// The delivery is retried after a delay.
    Again,
    /// The delivery is retried for [`UNKNOWN_TARGET_TIMEOUT_MS`], and then becomes a dead letter.
    AgainUntilTimeout,
    /// The action failed and is retried according to its retry policy. Attempts that failed for other reasons do not
    /// count towards the policy's limit.
    ByPolicy(RetryPolicy),
    /// The delivery can never succeed and becomes a dead letter.
    Dead,
    /// The host has asked for a dead letter, without retries.
    Rejected,
}

/// Classifies the outcome of an attempt. An error that the action returned counts as delivered, because the target ran
/// the call and stored the outcome.
#[must_use]
pub fn classify(outcome: &Outcome) -> DeliveryResult {
    match outcome {
        Ok(_) => DeliveryResult::Delivered,
        Err(error) if is_rejected(error) => DeliveryResult::Rejected,
        Err(error) if error.from_actor.is_some() && (error.is_crash() || requests_retry(error)) => {
            DeliveryResult::ByPolicy(policy_of(error))
        }
        Err(error) if error.from_actor.is_some() => DeliveryResult::Delivered,
        Err(error) => classify_error(error),
    }
}

/// Returns true if the delivery is complete, so that the next one of its queue may run.
#[must_use]
pub fn is_delivered(outcome: &Outcome) -> bool {
    classify(outcome) == DeliveryResult::Delivered
}

/// Returns true if the host has asked for a dead letter.
#[must_use]
pub fn is_rejected(error: &CallError) -> bool {
    error.is_crash() && error.metadata.contains_key(MARK_DEAD_LETTER)
}

/// Returns true if the attempt did not run because the target's type has no host.
#[must_use]
pub fn lacks_host(outcome: &Outcome) -> bool {
    matches!(outcome, Err(error) if error.kind == ErrorKind::NoHost && error.from_actor.is_none())
}

fn requests_retry(error: &CallError) -> bool {
    error.retry() != Retry::Never
}

fn policy_of(error: &CallError) -> RetryPolicy {
    let policy = error.metadata.get(MARK_POLICY).and_then(|text| text.parse().ok());
    policy.unwrap_or_default()
}

fn classify_error(error: &CallError) -> DeliveryResult {
    match error.kind {
        ErrorKind::ActionError => DeliveryResult::Delivered,
        ErrorKind::UnknownType | ErrorKind::UnknownSystem | ErrorKind::UnknownAction => {
            DeliveryResult::AgainUntilTimeout
        }
        // A rollback or an upgrade may bring a host that can read the state.
        ErrorKind::StateUnreadable => DeliveryResult::Again,
        ErrorKind::InvalidArgumentPayload => DeliveryResult::ByPolicy(RetryPolicy::default()),
        // The attempt was too old; the next one carries a later time.
        ErrorKind::RequestExpired | ErrorKind::Cancelled | ErrorKind::DeadlineExceeded => {
            DeliveryResult::Again
        }
        kind => match kind.retry() {
            Retry::Never => DeliveryResult::Dead,
            Retry::Safe | Retry::SameId => DeliveryResult::Again,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Reply;

    #[test]
    fn only_permanent_errors_become_dead_letters() {
        let result = |kind| classify(&Err(CallError::new(kind, "no")));
        for kind in [
            ErrorKind::InvalidActorKey,
            ErrorKind::InvalidArgument,
            ErrorKind::PayloadTooLarge,
            ErrorKind::RequestIdReused,
            ErrorKind::TurnCrashedHost,
            ErrorKind::InvalidHostAnswer,
            ErrorKind::CallCycle,
        ] {
            assert_eq!(result(kind), DeliveryResult::Dead, "{kind:?}");
        }
        for kind in [
            ErrorKind::NoHost,
            ErrorKind::NotOwner,
            ErrorKind::LeaseLost,
            ErrorKind::MailboxFull,
            ErrorKind::StoreUnavailable,
            ErrorKind::OutcomeUnknown,
            ErrorKind::RequestExpired,
            ErrorKind::InitFailed,
            ErrorKind::ShuttingDown,
            ErrorKind::StateUnreadable,
        ] {
            assert_eq!(result(kind), DeliveryResult::Again, "{kind:?}");
        }
        assert_eq!(result(ErrorKind::UnknownType), DeliveryResult::AgainUntilTimeout);
        assert_eq!(result(ErrorKind::UnknownAction), DeliveryResult::AgainUntilTimeout);
        assert_eq!(classify(&Ok(Reply::default())), DeliveryResult::Delivered);
    }
}
