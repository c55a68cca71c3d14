//! Events in the form that is common to all brokers.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The header in which a sink sends an event's id, and the metadata entry in which an action receives it.
pub(crate) const ID: &str = "event-id";
/// The header for the message key, on brokers that have no keys of their own. It is also the metadata entry.
pub(crate) const KEY: &str = "event-key";

/// An event that a broker has delivered.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Event {
    /// An id that is the same in every redelivery. Logs leave it unset, because the offset identifies the event.
    #[prost(string, optional, tag = "1")]
    pub(crate) id: Option<String>,
    /// The Kafka key, SQS message group, Pub/Sub ordering key, or the broker's nearest equivalent.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) key: Option<Bytes>,
    /// The NATS subject, the routing key, or the name of the topic or queue. Dots separate its tokens.
    #[prost(string, tag = "3")]
    pub(crate) subject: String,
    /// The headers or attributes, including `content-type`. A name may occur several times.
    #[prost(message, repeated, tag = "4")]
    pub(crate) headers: Vec<Header>,
    /// The payload, or `None` for a Kafka tombstone.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(crate) payload: Option<Bytes>,
    /// When the event was published, in Unix milliseconds.
    #[prost(int64, optional, tag = "6")]
    pub(crate) time_ms: Option<i64>,
}

/// One header of an event.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Header {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
}

impl Header {
    pub(crate) fn new(name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        Self { name: name.into(), value: value.into() }
    }
}

impl Event {
    /// Returns the last value of a header, ignoring the case of its name.
    pub(crate) fn header(&self, name: &str) -> Option<&Bytes> {
        let found = self.headers.iter().rfind(|header| header.name.eq_ignore_ascii_case(name));
        found.map(|header| &header.value)
    }
}

/// An event that an actor has emitted. Its key and headers are users' text, and may contain any character.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outgoing {
    /// The id, which is the same in every attempt.
    pub(crate) id: String,
    /// The message key. The default is the key of the emitting actor. It may be empty.
    pub(crate) key: String,
    /// The type of the emitting actor.
    pub(crate) actor_type: String,
    /// The call's metadata, without the id, the key and the content type.
    pub(crate) headers: BTreeMap<String, String>,
    /// The payload's media type. It is empty if the actor emitted no value.
    pub(crate) content_type: String,
    pub(crate) payload: Bytes,
}
