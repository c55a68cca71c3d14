//! Checks a turn's reply, state and tags against the size limits.

use bytes::Bytes;
use callboard_statestore::StateBlob;
use callboard_types::{CallError, ErrorKind, limits};

use crate::call::Payload;

pub(super) fn check_sizes(
    outcome: &Result<Payload, CallError>,
    state: Option<&StateBlob>,
    tags: Option<&Bytes>,
) -> Result<(), CallError> {
    let size = match outcome {
        Ok(payload) => payload.data.len(),
        Err(error) => error.size(),
    };
    check_size(ErrorKind::PayloadTooLarge, "a reply", size, limits::PAYLOAD_BYTES_MAX)?;
    let size = state.map_or(0, |state| state.data.len());
    check_size(ErrorKind::StateTooLarge, "a state", size, limits::STATE_BYTES_MAX)?;
    let size = tags.map_or(0, Bytes::len);
    check_size(ErrorKind::StateTooLarge, "tags", size, limits::TAGS_BYTES_MAX)
}

pub(super) fn check_size(
    kind: ErrorKind,
    what: &str,
    size: usize,
    limit: usize,
) -> Result<(), CallError> {
    if size <= limit {
        return Ok(());
    }
    let remedy = match kind {
        ErrorKind::StateTooLarge => {
            "Store less data in the actor, or split its data over several actors"
        }
        _ => "Return less data per call, or use a streaming action",
    };
    let message = format!(
        "the action produced {what} of {size} bytes, over the limit of {limit}; the turn was \
         discarded and nothing was applied. {remedy}"
    );
    Err(CallError::new(kind, message).with("limit", limit).with("size", size))
}
