//! The schemas that Confluent's serializers refer to. They write a zero byte and a schema id in front of the data.

use std::sync::Arc;

use super::AvroSchema;

const PREFIX_BYTES: usize = 5;

/// What a schema registry has for an id.
#[derive(Clone, Debug)]
pub(crate) enum Schema {
    Avro(Arc<AvroSchema>),
    Json,
    Protobuf,
    /// The schema does not exist or is not valid, as the text says.
    Unusable(Arc<str>),
}

/// The schemas of one event.
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    pub(crate) key: Option<Schema>,
    pub(crate) payload: Option<Schema>,
}

/// Returns the data after the id. Neither JSON nor protobuf can start with zero.
pub(super) fn without_id(data: &[u8]) -> Option<&[u8]> {
    data.get(PREFIX_BYTES..).filter(|_| data[0] == 0)
}

pub(super) fn id(data: &[u8]) -> Option<u32> {
    without_id(data)?;
    data[1..].first_chunk().copied().map(u32::from_be_bytes)
}
