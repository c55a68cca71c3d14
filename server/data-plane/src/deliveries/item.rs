//! The contents of outbox rows. An item omits the source and the due time, which are columns of the row.

use bytes::Bytes;
use callboard_types::{ActorId, CallError, Millis, Retry};
use callboard_workflow::MESSAGE_ACTION;
use serde::{Deserialize, Serialize};

use crate::call::{AWAITED_ID_SUFFIX, Call, Hop, Lineage, Metadata, Payload, ReplyTo};

/// A side effect of a turn, with its due time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// When the output is due, or 0 for immediately.
    pub due_at: Millis,
    /// The call or message to deliver.
    pub item: Item,
}

/// A call or channel message to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// An effect, or the next call of a chain.
    Call(Box<CallItem>),
    /// A message to a channel of the source's system.
    Broadcast(Box<BroadcastItem>),
}

/// A call to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallItem {
    /// The actor to call.
    pub target: ActorId,
    /// The action.
    pub action: String,
    /// The action's argument.
    pub argument: Payload,
    /// The call's request id.
    pub request_id: String,
    /// When the turn that produced the call settled.
    pub created_at: Millis,
    /// The call's metadata.
    pub metadata: Metadata,
    /// The earlier steps of the chain. Empty for effects.
    pub hops: Vec<Hop>,
    /// The actors whose turns wait for the result of the chain. Empty for effects.
    pub chain: Vec<ActorId>,
}

/// A channel message to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BroadcastItem {
    /// The channel.
    pub channel: String,
    /// The message.
    pub payload: Payload,
    /// The message's id.
    pub id: String,
    /// When the turn that published the message settled.
    pub created_at: Millis,
    /// The message's metadata.
    pub metadata: Metadata,
}

/// An actor as (system, type, key).
type Name = (String, String, String);
/// A payload as (content type, type, bytes).
type Parts = (String, String, Bytes);

/// The storage format. Add new fields in new variants, so that old rows stay readable.
#[derive(Deserialize)]
#[cfg_attr(test, derive(Serialize))]
enum ItemRecord {
    CallV1 {
        target: Name,
        action: String,
        argument: Parts,
        request_id: String,
        created_at: Millis,
        metadata: Vec<(String, String)>,
        hops: Vec<(Name, String)>,
        chain: Vec<Name>,
    },
    BroadcastV1 {
        channel: String,
        payload: Parts,
        id: String,
        created_at: Millis,
        metadata: Vec<(String, String)>,
    },
}

/// A borrowed form of [`ItemRecord`] with the same encoding, for writing a row without copying its fields. Only writing
/// is optimised, because every side effect is written but few are read back.
#[derive(Serialize)]
enum ItemRecordRef<'a> {
    CallV1 {
        target: NameOf<'a>,
        action: &'a str,
        argument: PartsOf<'a>,
        request_id: &'a str,
        created_at: Millis,
        metadata: Vec<(&'a str, &'a str)>,
        hops: Vec<(NameOf<'a>, &'a str)>,
        chain: Vec<NameOf<'a>>,
    },
    BroadcastV1 {
        channel: &'a str,
        payload: PartsOf<'a>,
        id: &'a str,
        created_at: Millis,
        metadata: Vec<(&'a str, &'a str)>,
    },
}

type NameOf<'a> = (&'a str, &'a str, &'a str);
type PartsOf<'a> = (&'a str, &'a str, &'a Bytes);

impl Item {
    /// Encodes the item for a row.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let written = match self {
            Self::Call(call) => ItemRecordRef::CallV1 {
                target: name(&call.target),
                action: &call.action,
                argument: parts(&call.argument),
                request_id: &call.request_id,
                created_at: call.created_at,
                metadata: pairs(&call.metadata),
                hops: call.hops.iter().map(|hop| (name(&hop.actor), &*hop.action)).collect(),
                chain: call.chain.iter().map(name).collect(),
            },
            Self::Broadcast(broadcast) => ItemRecordRef::BroadcastV1 {
                channel: &broadcast.channel,
                payload: parts(&broadcast.payload),
                id: &broadcast.id,
                created_at: broadcast.created_at,
                metadata: pairs(&broadcast.metadata),
            },
        };
        let row = Vec::with_capacity(self.size());
        postcard::serialize_with_flavor(&written, row).expect("plain data always encodes").into()
    }

    /// Decodes the item of a row.
    ///
    /// # Errors
    /// Returns the decoder's error message if the row is corrupt or was written by a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let stored = postcard::from_bytes(bytes).map_err(|error| error.to_string())?;
        Ok(match stored {
            ItemRecord::CallV1 {
                target,
                action,
                argument,
                request_id,
                created_at,
                metadata,
                hops,
                chain,
            } => Self::Call(Box::new(CallItem {
                target: actor(target),
                action,
                argument: payload(argument),
                request_id,
                created_at,
                metadata: metadata.into_iter().collect(),
                hops: hops
                    .into_iter()
                    .map(|(id, action)| Hop { actor: actor(id), action })
                    .collect(),
                chain: chain.into_iter().map(actor).collect(),
            })),
            ItemRecord::BroadcastV1 { channel, payload: broadcast, id, created_at, metadata } => {
                Self::Broadcast(Box::new(BroadcastItem {
                    channel,
                    payload: payload(broadcast),
                    id,
                    created_at,
                    metadata: metadata.into_iter().collect(),
                }))
            }
        })
    }

    /// Returns the approximate size in memory in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let content_bytes = |payload: &Payload, metadata: &Metadata| {
            let metadata: usize = metadata.iter().map(|(k, v)| k.len() + v.len() + 64).sum();
            payload.data.len() + metadata
        };
        match self {
            Self::Call(call) => {
                400 + content_bytes(&call.argument, &call.metadata)
                    + 400 * (call.hops.len() + call.chain.len())
            }
            Self::Broadcast(broadcast) => {
                300 + content_bytes(&broadcast.payload, &broadcast.metadata)
            }
        }
    }

    /// Returns the request id of a call or the id of a message.
    #[must_use]
    pub fn id(&self) -> &str {
        match self {
            Self::Call(call) => &call.request_id,
            Self::Broadcast(broadcast) => &broadcast.id,
        }
    }

    /// Returns true if the item is a change for a projection. The node marks the request ids of changes after their UUID.
    #[must_use]
    pub fn is_change(&self) -> bool {
        let suffix = self.id().get(uuid::fmt::Hyphenated::LENGTH..);
        suffix.is_some_and(|suffix| suffix.starts_with("/change-"))
    }

    /// Returns true if a workflow waits for the item's outcome.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.id().ends_with(AWAITED_ID_SUFFIX)
    }

    /// Returns true if the item becomes a dead letter when it is too old. A run that depends on an item would then hang.
    #[must_use]
    pub fn can_expire(&self) -> bool {
        let is_message = matches!(self, Self::Call(call) if call.action == MESSAGE_ACTION);
        !is_message && !self.is_awaited()
    }

    /// Returns when the turn that produced the item settled.
    #[must_use]
    pub fn created_at(&self) -> Millis {
        match self {
            Self::Call(call) => call.created_at,
            Self::Broadcast(broadcast) => broadcast.created_at,
        }
    }
}

impl CallItem {
    /// Returns true if the call is part of a pipe or forward and its action crashed permanently. The target has stored
    /// that error for the caller, so a retry with the same request id would only receive it again.
    #[must_use]
    pub fn is_final_error(&self, error: &CallError) -> bool {
        !self.hops.is_empty() && error.is_crash() && error.retry() == Retry::Never
    }

    /// Builds the call for one delivery attempt. For an old item, `created_at` is later than the item's own creation
    /// time. The target would reject the original time, because it does not keep outcomes for that long.
    #[must_use]
    pub fn attempt(&self, source: &ActorId, created_at: Millis, reply_to: ReplyTo) -> Call {
        let lineage = Lineage { caller: Some(source.clone()), chain: self.chain.clone() };
        Call {
            argument: self.argument.clone(),
            request_id: self.request_id.clone(),
            created_at,
            metadata: self.metadata.clone(),
            lineage: Some(Box::new(lineage)),
            delivery: true,
            hops: (!self.hops.is_empty()).then(|| Box::new(self.hops.clone())),
            reply_to,
            ..Call::of(self.action.as_str())
        }
    }
}

fn name(id: &ActorId) -> NameOf<'_> {
    (&id.system, &id.actor_type, &id.key)
}

fn actor((system, actor_type, key): Name) -> ActorId {
    ActorId { system: system.into(), actor_type: actor_type.into(), key: key.into() }
}

fn parts(payload: &Payload) -> PartsOf<'_> {
    (&payload.content_type, &payload.type_url, &payload.data)
}

fn payload((content_type, type_url, data): Parts) -> Payload {
    Payload { content_type, type_url, data }
}

fn pairs(metadata: &Metadata) -> Vec<(&str, &str)> {
    metadata.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_round_trip_through_their_encoding() {
        let id = |key: &str| ActorId::parse("default", "Counter", key).expect("a valid name");
        let argument = Payload {
            content_type: "application/json".into(),
            type_url: "t".into(),
            data: "5".into(),
        };
        let call = Item::Call(Box::new(CallItem {
            target: id("a"),
            action: "add".into(),
            argument: argument.clone(),
            request_id: "r".into(),
            created_at: Millis(7),
            metadata: [("k".to_owned(), "v".to_owned())].into(),
            hops: vec![Hop { actor: id("b"), action: "pass".into() }],
            chain: vec![id("c")],
        }));
        let broadcast = Item::Broadcast(Box::new(BroadcastItem {
            channel: "news".into(),
            payload: argument,
            id: "m".into(),
            created_at: Millis(8),
            metadata: Metadata::new(),
        }));
        for item in [call, broadcast] {
            assert_eq!(Item::decode(&item.encode()).expect("readable"), item);
        }
        assert!(Item::decode(b"\x63junk").is_err(), "corrupt data is not decoded as an item");
    }

    #[test]
    fn rows_are_encoded_as_earlier_releases_encoded_them() {
        let text = |text: &str| text.to_owned();
        let bytes: Vec<u8> = (0..=255).collect();
        let parts = || (text("application/json"), text("t"), Bytes::from(bytes.clone()));
        let name = |key: &str| (text("default"), text("Counter"), text(key));
        let metadata = || vec![(text("k"), text("v"))];
        let call = ItemRecord::CallV1 {
            target: name("a"),
            action: text("add"),
            argument: parts(),
            request_id: text("r"),
            created_at: Millis(7),
            metadata: metadata(),
            hops: vec![(name("b"), text("pass"))],
            chain: vec![name("c")],
        };
        let broadcast = ItemRecord::BroadcastV1 {
            channel: text("news"),
            payload: parts(),
            id: text("m"),
            created_at: Millis(8),
            metadata: metadata(),
        };
        // Earlier releases encoded the bytes one by one.
        assert_eq!(postcard::to_vec(&bytes), postcard::to_vec(&parts().2));
        for earlier in [call, broadcast] {
            let row = postcard::to_vec(&earlier).expect("plain data always encodes");
            let item = Item::decode(&row).expect("readable");
            assert_eq!(item.encode(), row);
        }
    }
}
