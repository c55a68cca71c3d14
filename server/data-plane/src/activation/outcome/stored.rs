//! Outcomes as rows and packs hold them.

use std::borrow::Cow;

use bytes::Bytes;
use callboard_types::{ActorId, CallError, Millis, Revision};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::{
    activation::marks::Mark,
    call::{Link, Outcome, Payload, Reply, ReplyExtras, drawn_at, size_of_metadata},
};

/// How a call ended, as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredOutcome {
    /// The call's request id.
    pub request_id: String,
    /// [`fingerprint`] of the action and its argument.
    pub fingerprint: u64,
    /// The call's creation time.
    pub created_at: Millis,
    /// The revision after its turn.
    pub revision: u64,
    /// How it ended.
    pub end: StoredEnd,
    /// What few replies have. The encoding of an outcome is frozen, so it is stored as an outcome of its own behind this
    /// one, under an id that no call can have: earlier releases carry that along, and never find it.
    #[serde(skip)]
    pub extras: Option<Box<ReplyExtras>>,
}

/// Stands before the request id of an outcome in that of its extras.
const EXTRAS_PREFIX: char = '\0';

/// A reply or what the action's code returned instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredEnd {
    /// The reply as (content type, type, bytes).
    Reply(String, String, Bytes),
    /// The error.
    Error(Box<CallError>),
    /// Another actor answers: its (system, type, key) and the request id of the call to it.
    Chained(Box<(String, String, String)>, String),
}

impl StoredOutcome {
    /// The outcome as a repeated call gets it.
    pub fn to_outcome(&self) -> Outcome {
        match &self.end {
            StoredEnd::Reply(content_type, type_url, data) => Ok(Reply {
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
            StoredEnd::Error(error) => Err(error.as_ref().clone()),
            StoredEnd::Chained(actor, request_id) => {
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

    /// True if the call's id does not hold its creation time.
    #[must_use]
    pub fn is_chosen(&self) -> bool {
        drawn_at(&self.request_id) != self.created_at
    }

    /// What is known of a delivery of which only its mark is left: that it ran.
    #[must_use]
    pub fn of_mark(request_id: &str, mark: Mark) -> Self {
        Self {
            request_id: request_id.to_owned(),
            fingerprint: mark.fingerprint,
            created_at: mark.created_at,
            revision: 0,
            end: StoredEnd::Reply(String::new(), String::new(), Bytes::new()),
            extras: None,
        }
    }

    /// About how many bytes the outcome takes when encoded.
    pub(super) fn size(&self) -> usize {
        let end = match &self.end {
            StoredEnd::Reply(content_type, type_url, data) => {
                content_type.len() + type_url.len() + data.len()
            }
            StoredEnd::Error(error) => error.size() + 64,
            StoredEnd::Chained(actor, request_id) => {
                actor.0.len() + actor.1.len() + actor.2.len() + request_id.len()
            }
        };
        let head = self.request_id.len() + 24;
        head + end
            + self.extras.as_ref().map_or(0, |extras| head + size_of_metadata(&extras.metadata))
    }

    fn extras_as_outcome(&self) -> Option<Self> {
        let data = postcard::to_stdvec(self.extras.as_ref()?).expect("plain data always encodes");
        Some(Self {
            request_id: format!("{EXTRAS_PREFIX}{}", self.request_id),
            fingerprint: 0,
            created_at: self.created_at,
            revision: 0,
            end: StoredEnd::Reply(String::new(), String::new(), data.into()),
            extras: None,
        })
    }
}

/// Tells two calls with one request id apart: XXH3-64 over action and argument.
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

/// Hashes a request id for comparisons that a full comparison confirms.
#[must_use]
pub fn id_hash(request_id: &str) -> u64 {
    xxh3_64(request_id.as_bytes())
}

/// Decodes outcomes as a row or a pack holds them. An unreadable row is a defect or damage, never "no outcomes".
///
/// # Errors
/// The decoder's words.
pub fn decode(bytes: &[u8]) -> Result<Vec<StoredOutcome>, String> {
    decode_front(bytes).map(|(outcomes, _)| outcomes)
}

/// The same, with what stands behind them.
pub(super) fn decode_front(bytes: &[u8]) -> Result<(Vec<StoredOutcome>, &[u8]), String> {
    if bytes.is_empty() {
        return Ok((Vec::new(), bytes));
    }
    let (mut outcomes, rest): (Vec<StoredOutcome>, _) =
        postcard::take_from_bytes(bytes).map_err(|error| error.to_string())?;
    let apart: Vec<_> =
        outcomes.extract_if(.., |one| one.request_id.starts_with(EXTRAS_PREFIX)).collect();
    for StoredOutcome { request_id, end, .. } in apart {
        let id = &request_id[EXTRAS_PREFIX.len_utf8()..];
        let StoredEnd::Reply(_, _, data) = end else { continue };
        for outcome in outcomes.iter_mut().filter(|one| one.request_id == id) {
            outcome.extras = Some(postcard::from_bytes(&data).map_err(|error| error.to_string())?);
        }
    }
    Ok((outcomes, rest))
}

pub(super) fn encode<'a>(outcomes: impl ExactSizeIterator<Item = &'a StoredOutcome>) -> Bytes {
    if outcomes.len() == 0 {
        return Bytes::new();
    }
    encode_front(outcomes).into()
}

/// Encodes outcomes so that more can stand behind them.
pub(super) fn encode_front<'a>(
    outcomes: impl ExactSizeIterator<Item = &'a StoredOutcome>,
) -> Vec<u8> {
    let mut all = Vec::with_capacity(outcomes.len());
    for outcome in outcomes {
        all.push(Cow::Borrowed(outcome));
        all.extend(outcome.extras_as_outcome().map(Cow::Owned));
    }
    let room = Vec::with_capacity(all.iter().map(|outcome| outcome.size() + 8).sum());
    postcard::to_io(&all, room).expect("plain data always encodes")
}

/// What the store has to say about an id.
#[derive(Clone, Debug, Default)]
pub struct LookedUp {
    /// The outcome under it.
    pub found: Option<StoredOutcome>,
    /// Hashes and creation times of all chosen ids, if everything was looked through.
    pub chosen: Option<Vec<(u64, Millis)>>,
}

impl LookedUp {
    /// Looks for an id in packs that were read for a creation time, or for all if it is 0.
    ///
    /// # Errors
    /// The decoder's words if a pack cannot be read.
    pub fn in_packs(packs: &[Bytes], request_id: &str, created_at: Millis) -> Result<Self, String> {
        let mut looked = Self { found: None, chosen: (created_at.0 == 0).then(Vec::new) };
        for pack in packs {
            for outcome in decode(pack)? {
                if let Some(chosen) = looked.chosen.as_mut().filter(|_| outcome.is_chosen()) {
                    chosen.push((id_hash(&outcome.request_id), outcome.created_at));
                }
                if outcome.request_id == request_id {
                    looked.found = Some(outcome);
                }
            }
            if looked.found.is_some() && looked.chosen.is_none() {
                break;
            }
        }
        Ok(looked)
    }
}
