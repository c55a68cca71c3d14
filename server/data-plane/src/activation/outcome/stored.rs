//! The storage format of outcomes in actor rows and spill packs.

use std::borrow::Cow;

use bytes::Bytes;
use callboard_types::{ActorId, CallError, Millis, Revision};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    activation::delivery_markers::DeliveryMarker,
    call::{Link, Outcome, Payload, Reply, ReplyExtras, id_timestamp, size_of_metadata},
};

/// The stored outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredOutcome {
    /// The call's request id.
    pub request_id: String,
    /// The [`fingerprint`] of the action and its argument.
    pub fingerprint: u64,
    /// The call's creation time.
    pub created_at: Millis,
    /// The actor's revision after the call's turn.
    pub revision: u64,
    /// The reply, error or link.
    pub end: StoredResult,
    /// The reply's metadata and streaming flag, if any. The stored format cannot gain a field, so they are stored as a
    /// second outcome with a reserved request id. Earlier releases keep that entry and otherwise ignore it.
    #[serde(skip)]
    pub extras: Option<Box<ReplyExtras>>,
}

/// The prefix that turns an outcome's request id into the id of its extras entry.
const EXTRAS_PREFIX: char = '\0';

/// The stored result of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredResult {
    /// The reply as (content type, type, bytes).
    Reply(String, String, Bytes),
    /// The error.
    Error(Box<CallError>),
    /// A link to the actor that replies instead: its (system, type, key) and the request id of the call to it.
    Chained(Box<(String, String, String)>, String),
}

impl StoredOutcome {
    /// Converts the stored outcome into the outcome that a retry receives.
    pub fn to_outcome(&self) -> Outcome {
        match &self.end {
            StoredResult::Reply(content_type, type_url, data) => Ok(Reply {
                payload: Payload {
                    content_type: content_type.clone(),
                    type_url: type_url.clone(),
                    data: data.clone(),
                },
                revision: Revision(self.revision),
                durable: true,
                next: None,
                extras: self.extras.clone(),
            }),
            StoredResult::Error(error) => Err(error.as_ref().clone()),
            StoredResult::Chained(actor, request_id) => {
                let (system, actor_type, key) = actor.as_ref();
                let actor = ActorId {
                    system: system.as_str().into(),
                    actor_type: actor_type.as_str().into(),
                    key: key.as_str().into(),
                };
                let link = Link { actor, request_id: request_id.clone() };
                Ok(Reply {
                    payload: Payload::default(),
                    revision: Revision(self.revision),
                    durable: true,
                    next: Some(Box::new(link)),
                    extras: None,
                })
            }
        }
    }

    /// Returns true if the request id does not contain the call's creation time.
    #[must_use]
    pub fn is_chosen(&self) -> bool {
        id_timestamp(&self.request_id) != self.created_at
    }

    /// Returns true if the request id is a UUID with the call's creation time. An id that is derived from such a UUID
    /// does not count, because a node may retry its call with a later time.
    pub(super) fn has_generated_id(&self) -> bool {
        Millis::of_uuid_v7(&self.request_id) == Some(self.created_at)
    }

    /// Creates an empty successful outcome for a delivery of which only the marker remains.
    #[must_use]
    pub fn from_marker(request_id: &str, mark: DeliveryMarker) -> Self {
        Self {
            request_id: request_id.to_owned(),
            fingerprint: mark.fingerprint,
            created_at: mark.created_at,
            revision: 0,
            end: StoredResult::Reply(String::new(), String::new(), Bytes::new()),
            extras: None,
        }
    }

    /// Returns the approximate encoded size in bytes.
    pub(super) fn size(&self) -> usize {
        let end = match &self.end {
            StoredResult::Reply(content_type, type_url, data) => {
                content_type.len() + type_url.len() + data.len()
            }
            StoredResult::Error(error) => error.size() + 64,
            StoredResult::Chained(actor, request_id) => {
                actor.0.len() + actor.1.len() + actor.2.len() + request_id.len()
            }
        };
        let head = self.request_id.len() + 24;
        head + end
            + self.extras.as_ref().map_or(0, |extras| head + size_of_metadata(&extras.metadata))
    }

    fn extras_as_outcome(&self) -> Option<Self> {
        let data = postcard::to_vec(self.extras.as_ref()?).expect("plain data always encodes");
        Some(Self {
            request_id: format!("{EXTRAS_PREFIX}{}", self.request_id),
            fingerprint: 0,
            created_at: self.created_at,
            revision: 0,
            end: StoredResult::Reply(String::new(), String::new(), data.into()),
            extras: None,
        })
    }
}

/// Computes the XXH3-64 hash of an action and its argument, which distinguishes two calls with the same request id.
#[must_use]
pub fn fingerprint(action: &str, argument: &Payload) -> u64 {
    let mut hash = Xxh3::new();
    hash.update(action.as_bytes());
    hash.update(&[0]);
    hash.update(argument.content_type.as_bytes());
    hash.update(&[0]);
    hash.update(&argument.data);
    hash.digest()
}

/// Decodes the outcomes of a row or a pack. An unreadable row indicates a bug or corruption, and is never treated as
/// empty.
///
/// # Errors
/// Returns the decoder's error message if the bytes are malformed.
pub fn decode(bytes: &[u8]) -> Result<Vec<StoredOutcome>, String> {
    decode_front(bytes).map(|(outcomes, _)| outcomes)
}

/// Like [`decode`], but also returns the bytes that follow the outcomes.
pub(super) fn decode_front(bytes: &[u8]) -> Result<(Vec<StoredOutcome>, &[u8]), String> {
    if bytes.is_empty() {
        return Ok((Vec::new(), bytes));
    }
    let (mut outcomes, rest): (Vec<StoredOutcome>, _) =
        postcard::take_from_bytes(bytes).map_err(|error| error.to_string())?;
    let extras: Vec<_> =
        outcomes.extract_if(.., |one| one.request_id.starts_with(EXTRAS_PREFIX)).collect();
    for StoredOutcome { request_id, end, .. } in extras {
        let id = &request_id[EXTRAS_PREFIX.len_utf8()..];
        let StoredResult::Reply(_, _, data) = end else { continue };
        for outcome in outcomes.iter_mut().filter(|one| one.request_id == id) {
            outcome.extras = Some(postcard::from_bytes(&data).map_err(|error| error.to_string())?);
        }
    }
    Ok((outcomes, rest))
}

/// Returns the creation time in the first of some encoded outcomes, without decoding them.
pub(super) fn first_created_at(encoded: &[u8]) -> Option<Millis> {
    let (_count, _request_id, _fingerprint, created_at): (usize, &[u8], u64, Millis) =
        postcard::from_bytes(encoded).ok()?;
    Some(created_at)
}

pub(super) fn encode<'a>(outcomes: impl ExactSizeIterator<Item = &'a StoredOutcome>) -> Bytes {
    if outcomes.len() == 0 {
        return Bytes::new();
    }
    encode_front(outcomes).into()
}

/// Encodes outcomes so that further data can be appended.
pub(super) fn encode_front<'a>(
    outcomes: impl ExactSizeIterator<Item = &'a StoredOutcome>,
) -> Vec<u8> {
    let mut entries = Vec::with_capacity(outcomes.len());
    for outcome in outcomes {
        entries.push(Cow::Borrowed(outcome));
        entries.extend(outcome.extras_as_outcome().map(Cow::Owned));
    }
    let buffer = Vec::with_capacity(entries.iter().map(|outcome| outcome.size() + 8).sum());
    postcard::serialize_with_flavor(&entries, buffer).expect("plain data always encodes")
}

/// Adds an outcome to the result of [`encode`]. That is the number of entries, followed by the entries.
pub(super) fn encode_appended(encoded: &[u8], outcome: &StoredOutcome) -> Vec<u8> {
    let (count, entries) = match encoded {
        [] => (0, encoded),
        _ => postcard::take_from_bytes::<usize>(encoded)
            .expect("the outcomes start with their number"),
    };
    let extras = outcome.extras_as_outcome();
    let count = count + 1 + usize::from(extras.is_some());
    let buffer = Vec::with_capacity(encoded.len() + outcome.size() + 16);
    let mut buffer =
        postcard::serialize_with_flavor(&count, buffer).expect("plain data always encodes");
    buffer.extend_from_slice(entries);
    for entry in std::iter::once(outcome).chain(&extras) {
        buffer = postcard::serialize_with_flavor(entry, buffer).expect("plain data always encodes");
    }
    buffer
}
