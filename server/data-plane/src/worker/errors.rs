//! The errors for calls that this node cannot serve at the moment.

use callboard_types::{CallError, ErrorKind, limits};

use crate::call::Call;

/// The node has no lease, so another node may have taken over its shards.
pub(crate) fn lease_lost() -> CallError {
    CallError::new(
        ErrorKind::LeaseLost,
        "the node lost its lease, and another node may have taken over; the call may have been \
         applied. Retry it with the same request id, at another node if possible",
    )
}

/// The node is draining.
pub(crate) fn shutting_down() -> CallError {
    CallError::new(
        ErrorKind::ShuttingDown,
        "the node is shutting down and accepts no new calls; the call was not run. Retry it, at another node if possible",
    )
}

/// Returns the error that makes a forwarding node look up the shard's owner again. This is normally `NotOwner`, which
/// guarantees that the call was not run. If the call may have run, it is `LeaseLost`.
pub(super) fn not_served(call: &Call) -> CallError {
    if call.begun {
        return lease_lost();
    }
    CallError::new(ErrorKind::NotOwner, "this node does not own the actor's shard. Retry the call")
}

/// Returns the error for a query or log read that finds the node's queue full.
pub(crate) fn too_many_reads() -> CallError {
    let text = "the node has reached its limit of pending queries and log reads. Retry later";
    CallError::new(ErrorKind::MailboxFull, text)
        .with("limit", limits::QUERIES_WAITING_MAX)
        .retry_after(100)
}
