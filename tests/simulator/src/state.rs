//! The state of a simulated actor: the numbers of the operations that were applied to it, in order.

use bytes::Bytes;
use callboard_data_plane::call::Payload;
use callboard_statestore::StateBlob;

/// The content type of every payload in the simulation.
pub(crate) const CONTENT_TYPE: &str = "application/octet-stream";

/// Returns the adds in a state.
#[must_use]
pub(crate) fn adds(state: Option<&StateBlob>) -> Vec<u32> {
    state.map_or_else(Vec::new, |state| decode(&state.data))
}

/// Decodes a list of adds.
#[must_use]
pub(crate) fn decode(data: &[u8]) -> Vec<u32> {
    data.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect()
}

/// Encodes a list of adds as a state.
#[must_use]
pub(crate) fn blob(adds: &[u32]) -> StateBlob {
    let data: Vec<u8> = adds.iter().flat_map(|add| add.to_le_bytes()).collect();
    StateBlob { content_type: CONTENT_TYPE.into(), type_url: String::new(), data: data.into() }
}

/// Encodes one number as a payload.
#[must_use]
pub(crate) fn number(number: u32) -> Payload {
    let data = Bytes::copy_from_slice(&number.to_le_bytes());
    Payload { content_type: CONTENT_TYPE.into(), type_url: String::new(), data }
}
