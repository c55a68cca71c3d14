//! The errors for calls that this node cannot serve at the moment.

use callboard_types::{CallError, ErrorKind};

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
