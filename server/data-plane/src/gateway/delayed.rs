//! Turns delayed calls into schedules that fire once.

use callboard_types::{CallError, DueCursor, ErrorKind, Millis, Occurrence, Tick};

use super::{CheckedCall, Gateway};
use crate::{
    call::{Call, Reply},
    router::not_synced,
};

/// The due time of a delayed call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Due {
    at: Millis,
    /// The delay that the caller requested in milliseconds, or 0 if it specified a time.
    delay_ms: u64,
}

/// Returns when a call is due, or `None` if it is not delayed. `latest` is an upper bound on the cluster time, so that
/// no delay expires early.
///
/// # Errors
/// Returns `InvalidArgument` if both a delay and a time are set, or `LeaseLost` if this node does not have the cluster
/// time yet.
pub(super) fn due_at(
    delay_ms: u64,
    due_at_ms: i64,
    latest: Millis,
) -> Result<Option<Due>, CallError> {
    match (delay_ms, due_at_ms) {
        (0, 0) => Ok(None),
        // This node does not have the cluster time yet, so it has no lease either.
        (_, 0) if latest == Millis(0) => Err(not_synced()),
        (delay_ms, 0) => {
            let at = latest.plus(i64::try_from(delay_ms).unwrap_or(i64::MAX));
            Ok(Some(Due { at, delay_ms }))
        }
        (0, due) => Ok(Some(Due { at: Millis(due), delay_ms })),
        _ => Err(CallError::new(
            ErrorKind::InvalidArgument,
            "only one of delay_ms and due_at_ms may be set; the call was not accepted",
        )),
    }
}

impl Gateway {
    /// Durably schedules a delayed call. Returns the schedule's name and the reply for the caller.
    pub(crate) async fn schedule_delayed(
        &self,
        checked: CheckedCall,
        due: Due,
    ) -> Result<(String, Reply), CallError> {
        let routed = checked.routed;
        let view = &routed.actor_type.view;
        // The pool instance is chosen when the schedule fires.
        let target = match routed.call.pool_permit {
            Some(_) => view.actor_id(&view.name),
            None => view.actor_id(&routed.key),
        };
        let Call { action, argument, request_id, metadata, deadline, .. } = routed.call;
        let occurrence = Occurrence {
            at: DueCursor { due: due.at, schedule: 0 },
            generation: 0,
            number: 0,
            name: "".into(),
            target,
            action: action.into(),
            argument: (argument.content_type, argument.type_url, argument.data),
            metadata: metadata.into_iter().collect(),
            accept_only: false,
            last: true,
        };
        let timeout = deadline.duration_after(Tick::now());
        let creation = self.schedules.once(request_id, occurrence, due.delay_ms);
        let name = tokio::time::timeout(timeout, creation).await.unwrap_or_else(|_| Err(late()))?;
        Ok((name, Reply { durable: true, ..Reply::default() }))
    }
}

fn late() -> CallError {
    CallError::new(
        ErrorKind::DeadlineExceeded,
        "the deadline passed before the cluster committed the delayed call; the call may still be made when it is \
         due. A retry with the same request id is safe",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_made_after_a_delay_or_at_a_time_but_not_both() {
        let at = |delay, due| due_at(delay, due, Millis(1_000));
        assert_eq!(at(0, 0), Ok(None));
        let due = |at, delay_ms| Ok(Some(Due { at: Millis(at), delay_ms }));
        assert_eq!(at(500, 0), due(1_500, 500));
        assert_eq!(at(0, 7), due(7, 0));
        assert_eq!(at(u64::MAX, 0), due(i64::MAX, u64::MAX));
        assert_eq!(at(1, 1).expect_err("refused").kind, ErrorKind::InvalidArgument);
    }
}
