//! A channel message and its conversions for storage, for other nodes, and for subscribed actors and clients.

use std::sync::Arc;

use bytes::Bytes;
use callboard_proto::{
    gateway::v1::{ChannelMessage, channel_message::Body},
    peer::v1::BroadcastRequest,
    types::v1 as pb,
};
use callboard_types::{
    ActorId, CallError, ErrorKind, Millis, limits,
    settings::{Deliver, Subscription, check_channel},
};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    call::{Lineage, Metadata, Payload},
    catalog::TypeRuntime,
    convert, transcode,
};

/// The metadata key that gives an action the name of the channel.
pub const CHANNEL_KEY: &str = "callboard-channel";

/// A message that was published to a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// The message's id within its channel. Retries use the same id.
    pub id: String,
    /// The system.
    pub system: Arc<str>,
    /// The channel.
    pub channel: Arc<str>,
    /// The message.
    pub payload: Payload,
    /// The metadata that subscribers receive with the message.
    pub metadata: Metadata,
    /// The publishing actor, or `None` if a client published the message.
    pub source: Option<ActorId>,
    /// When the message was published.
    pub published_at: Millis,
}

/// The storage format of a message. The system is omitted because the shard implies it.
#[derive(Serialize, Deserialize)]
enum Record {
    V1 {
        id: String,
        channel: String,
        payload: (String, String, Bytes),
        metadata: Vec<(String, String)>,
        source: Option<(String, String, String)>,
        published_at: Millis,
    },
}

// === impl Publication ===

impl Publication {
    /// Validates the fields that the publisher supplied.
    ///
    /// # Errors
    /// Fails if the channel name, payload size, metadata size or id is invalid.
    pub fn check(&self) -> Result<(), CallError> {
        check_channel(&self.channel)?;
        convert::check_size(self.payload.data.len())?;
        convert::check_metadata(&self.metadata)?;
        if self.id.is_empty() || self.id.len() > limits::REQUEST_ID_BYTES_MAX {
            let text = "a message id must have 1 to 128 bytes; nothing was published";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        Ok(())
    }

    /// Returns the message's id within a shard, which is unique across channels.
    #[must_use]
    pub fn record_id(&self) -> String {
        self.hashed("")
    }

    /// Returns the request id for delivering the message to an action. An actor receives the message once per action.
    #[must_use]
    pub fn request_id(&self, action: &str) -> String {
        format!("said-{}", self.hashed(action))
    }

    fn hashed(&self, action: &str) -> String {
        let mut hash = Xxh3::new();
        for part in [&*self.channel, self.id.as_str(), action] {
            hash.update(part.as_bytes());
            hash.update(&[0]);
        }
        format!("{:032x}", hash.digest128())
    }

    /// Returns the approximate size in memory in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let metadata: usize =
            self.metadata.iter().map(|(name, value)| name.len() + value.len() + 64).sum();
        256 + self.id.len() + self.channel.len() + self.payload.data.len() + metadata
    }

    /// Returns the lineage of the calls to subscribed actors. If an actor published the message, it is their caller.
    #[must_use]
    pub fn lineage(&self) -> Option<Box<Lineage>> {
        let caller = self.source.clone()?;
        Some(Box::new(Lineage { caller: Some(caller), chain: Vec::new() }))
    }

    /// Returns the metadata for subscribed actors, which includes the channel name.
    #[must_use]
    pub fn metadata_for_actors(&self) -> Metadata {
        let mut metadata = self.metadata.clone();
        metadata.insert(CHANNEL_KEY.to_owned(), self.channel.to_string());
        metadata
    }

    // === rows ===

    /// Encodes the message for a row.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Payload { content_type, type_url, data } = self.payload.clone();
        let source = self.source.as_ref();
        let record = Record::V1 {
            id: self.id.clone(),
            channel: self.channel.to_string(),
            payload: (content_type, type_url, data),
            metadata: self.metadata.clone().into_iter().collect(),
            source: source
                .map(|id| (id.system.to_string(), id.actor_type.to_string(), id.key.to_string())),
            published_at: self.published_at,
        };
        postcard::to_vec(&record).expect("plain data always encodes").into()
    }

    /// Decodes a message from a row of a shard in this system.
    ///
    /// # Errors
    /// Returns the decoder's error message if the row is malformed.
    pub fn decode(system: &Arc<str>, row: &[u8]) -> Result<Self, String> {
        let Record::V1 { id, channel, payload, metadata, source, published_at } =
            postcard::from_bytes(row).map_err(|error| error.to_string())?;
        let (content_type, type_url, data) = payload;
        Ok(Self {
            id,
            system: Arc::clone(system),
            channel: channel.into(),
            payload: Payload { content_type, type_url, data },
            metadata: metadata.into_iter().collect(),
            source: source.map(|(system, actor_type, key)| ActorId {
                system: system.into(),
                actor_type: actor_type.into(),
                key: key.into(),
            }),
            published_at,
        })
    }

    // === wire formats ===

    /// Builds the request that sends the message to another node. The list of shards is left empty.
    #[must_use]
    pub fn to_request(&self) -> BroadcastRequest {
        BroadcastRequest {
            id: self.id.clone(),
            system: self.system.to_string(),
            channel: self.channel.to_string(),
            payload: convert::payload_to_proto(self.payload.clone()),
            metadata: self.metadata.clone(),
            source: self.source.as_ref().map(convert::actor_id_to_proto),
            published_at_ms: self.published_at.0,
            shards: Vec::new(),
            view_version: 0,
        }
    }

    /// Takes the message from another node's request.
    ///
    /// # Errors
    /// Fails if the source actor or the message is invalid.
    pub fn from_request(request: &mut BroadcastRequest) -> Result<Self, CallError> {
        let source = request.source.take();
        let source = source.map(|id: pb::ActorId| ActorId::parse(&id.system, &id.r#type, &id.key));
        let publication = Self {
            id: std::mem::take(&mut request.id),
            system: request.system.as_str().into(),
            channel: request.channel.as_str().into(),
            payload: convert::payload_from_proto(request.payload.take()),
            metadata: std::mem::take(&mut request.metadata),
            source: source.transpose()?,
            published_at: Millis(request.published_at_ms),
        };
        publication.check()?;
        Ok(publication)
    }

    /// Converts the message for a subscribed client. A JSON payload is sent as text if `as_text` is true, and as a
    /// value otherwise.
    #[must_use]
    pub fn to_client_message(&self, resume_token: String, as_text: bool) -> ChannelMessage {
        let json = if as_text {
            transcode::valid_text(&self.payload).map(Body::JsonText)
        } else {
            transcode::json_value(&self.payload).map(Body::Json)
        };
        let payload = || convert::payload_to_proto(self.payload.clone()).map(Body::Payload);
        let body = json.or_else(payload);
        ChannelMessage {
            channel: self.channel.to_string(),
            id: self.id.clone(),
            body,
            metadata: self.metadata.clone(),
            source: self.source.as_ref().map(convert::actor_id_to_proto),
            published_at_ms: self.published_at.0,
            resume_token,
        }
    }
}

/// Iterates over a type's subscriptions to a channel that have the given delivery mode.
pub fn subscriptions<'a>(
    actor_type: &'a TypeRuntime,
    channel: &'a str,
    deliver: Deliver,
) -> impl Iterator<Item = &'a Subscription> {
    let subscriptions = actor_type.definition.settings.subscriptions.iter();
    subscriptions.filter(move |one| one.deliver == deliver && one.channel == channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn publication(channel: &str, id: &str) -> Publication {
        Publication {
            id: id.to_owned(),
            system: "default".into(),
            channel: channel.into(),
            payload: Payload {
                content_type: "text/plain".into(),
                type_url: String::new(),
                data: Bytes::from_static(b"hello"),
            },
            metadata: Metadata::from([("a".to_owned(), "b".to_owned())]),
            source: Some(ActorId::parse("default", "Room", "r1").expect("a name")),
            published_at: Millis(7),
        }
    }

    #[test]
    fn a_message_survives_its_row_and_its_way_to_another_node() {
        let message = publication("news", "1");
        assert_eq!(Publication::decode(&message.system, &message.encode()), Ok(message.clone()));
        let mut request = message.to_request();
        assert_eq!(Publication::from_request(&mut request), Ok(message));
    }

    #[test]
    fn the_same_id_on_another_channel_is_another_message() {
        let news = publication("news", "1");
        let sports = publication("sports", "1");
        assert_ne!(news.record_id(), sports.record_id());
        assert_ne!(news.request_id("hear"), sports.request_id("hear"));
        assert_ne!(news.request_id("hear"), news.request_id("note"));
        assert_ne!(publication("a", "b").record_id(), publication("ab", "").record_id());
    }

    #[test]
    fn an_id_of_the_greatest_length_still_makes_a_request_id() {
        let long = publication(&"c".repeat(128), &"i".repeat(128));
        assert!(long.request_id(&"a".repeat(128)).len() <= limits::REQUEST_ID_BYTES_MAX);
    }
}
