//! The schemas that Confluent's serializers refer to.

use std::sync::Arc;

use super::avro::AvroSchema;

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
