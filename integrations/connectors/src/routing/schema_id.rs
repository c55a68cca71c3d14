//! The prefix that Confluent's serializers write in front of the data: a zero byte and a schema id.

const PREFIX_BYTES: usize = 5;

/// Returns the data after the id. Neither JSON nor protobuf can start with zero.
pub(super) fn strip(data: &[u8]) -> Option<&[u8]> {
    data.get(PREFIX_BYTES..).filter(|_| data[0] == 0)
}

pub(super) fn parse(data: &[u8]) -> Option<u32> {
    strip(data)?;
    data[1..].first_chunk().copied().map(u32::from_be_bytes)
}
