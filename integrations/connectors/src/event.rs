//! Events in the form that is common to all brokers.

use std::{borrow::Cow, collections::BTreeMap};

use bytes::Bytes;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, utf8_percent_encode};

/// The header in which a sink sends an event's id, and the metadata entry in which an action receives it.
pub(crate) const ID: &str = "event-id";
/// The header for the message key, on brokers that have no keys of their own. It is also the metadata entry.
pub(crate) const KEY: &str = "event-key";
/// The header that says that [`KEY`] is percent-encoded, and its value.
pub(crate) const KEY_ENCODING: &str = "event-key-encoding";
pub(crate) const JSON: &str = "application/json";
/// The header in which a sink names the message type of a protobuf payload.
pub(crate) const PROTOBUF_TYPE: &str = "protobuf-type";
/// The header and metadata entry that marks a message that has crossed a bridge.
pub(crate) const BRIDGE: &str = "event-bridge";
/// The metadata entries that do not become headers, because the sink sets them itself.
pub(crate) const RESERVED_METADATA: [&str; 5] =
    [ID, KEY, KEY_ENCODING, "content-type", PROTOBUF_TYPE];
const PERCENT: &str = "percent";
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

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
        let last_match = self.headers.iter().rfind(|header| header.name.eq_ignore_ascii_case(name));
        last_match.map(|header| &header.value)
    }

    /// Restores a key that [`Outgoing::key_headers`] has encoded.
    pub(crate) fn decode_key_header(&mut self) {
        if self.header(KEY_ENCODING).is_none_or(|it| it != PERCENT) {
            return;
        }
        self.headers.retain(|it| !it.name.eq_ignore_ascii_case(KEY_ENCODING));
        for header in self.headers.iter_mut().filter(|it| it.name.eq_ignore_ascii_case(KEY)) {
            header.value = percent_decode(&header.value).collect();
        }
    }
}

/// Distinguishes an entry of a log from another one that gets its offset after a truncation.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Mark {
    /// The Kafka leader epoch in which the entry was written.
    #[prost(int32, optional, tag = "1")]
    pub(crate) epoch: Option<i32>,
    /// A value that the adapter derives from the entry. It is stored, so the derivation must never change.
    #[prost(fixed64, optional, tag = "2")]
    pub(crate) digest: Option<u64>,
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

impl Outgoing {
    /// Returns the values of the headers [`KEY`] and [`KEY_ENCODING`]. An empty one is not sent.
    ///
    /// An actor cannot choose its key, so a key that a header cannot carry is encoded instead of rejected.
    pub(crate) fn key_headers(&self, is_valid: fn(&str) -> bool) -> (Cow<'_, str>, &'static str) {
        if is_valid(&self.key) {
            return (Cow::Borrowed(&self.key), "");
        }
        (utf8_percent_encode(&self.key, ESCAPED).into(), PERCENT)
    }
}

pub(crate) fn without_bom(data: &[u8]) -> &[u8] {
    data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data)
}
