//! The stored form of message ids. Each entry has 12 bytes of the id's SHA-256, and a big-endian time in Unix seconds.

use bytes::Bytes;
use ring::digest;

/// The number of ids in a segment.
pub(crate) const SEGMENT_IDS: usize = 1_024;
pub(super) const ENTRY_BYTES: usize = 16;

/// A hashed id. Among 30 million ids, a new id collides with a probability below 10^-21.
pub(crate) type IdHash = [u8; 12];

pub(crate) fn hash(id: &str) -> IdHash {
    *digest::digest(&digest::SHA256, id.as_bytes())
        .as_ref()
        .first_chunk()
        .expect("SHA-256 has 32 bytes")
}

/// Returns each id with the time at which it was recorded.
pub(crate) fn entries(data: &[u8]) -> impl Iterator<Item = (IdHash, u32)> {
    let entries = data.as_chunks::<ENTRY_BYTES>().0.iter();
    entries.map(|&[id @ .., a, b, c, d]| (id, u32::from_be_bytes([a, b, c, d])))
}

/// The state of a segment actor. It never changes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Segment {
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) ids: Bytes,
}
