//! Computes the entries of an index. Their bytes are a stored format.

pub(crate) mod layout;
pub(crate) mod unchanged;

use bytes::Bytes;
use callboard_types::{
    CallError, ErrorKind,
    limits::{INDEX_LIST_ELEMENTS_MAX, INDEX_VALUE_BYTES_MAX},
    queries::{self, Build, Secret},
};
use ring::hmac;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    document::Reader,
    error::Result,
    field::{Field, StateSchema},
    value::{Value, sortable},
};
use layout::{Layout, Protection};

/// The only entry of an actor whose list has too many elements. It sorts before all other entries.
pub(crate) const OVERFLOW: &[u8] = &[0];
/// The stored length of a keyed hash. Queries check every row against its state, so a collision only costs a read.
const HASH_BYTES: usize = 16;

/// One index entry of an actor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The index's id.
    pub index: u64,
    /// The encoded fields.
    pub value: Bytes,
    /// A stable hash of the index's id and the first field's value, for live queries.
    pub topic: u64,
}

#[derive(Debug)]
pub(crate) struct Index {
    pub id: u64,
    pub name: String,
    pub build: Option<Build>,
    pub parts: Vec<Part>,
    /// True if the entries are stored in the reverse of the declared order. The last field is always stored ascending,
    /// like the keys, so that every scan breaks ties in the direction of that field.
    pub is_reversed: bool,
    /// True if the index was declared on an encrypted store.
    pub is_protected: bool,
}

/// One field of an index.
#[derive(Debug)]
pub(crate) struct Part {
    pub field: Field,
    /// The direction in which the field is stored.
    pub descending: bool,
    hash_key: Option<hmac::Key>,
}

/// Derives an independent key for one purpose from a type's secret.
pub(crate) fn derive_key(secret: &Secret, purpose: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &derive_bytes(secret, purpose))
}

pub(crate) fn derive_bytes(secret: &Secret, purpose: &str) -> [u8; 32] {
    let root = hmac::Key::new(hmac::HMAC_SHA256, &secret.0);
    hmac::sign(&root, purpose.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Returns the part of a value that is stored.
pub(crate) fn cut(value: &[u8]) -> &[u8] {
    &value[..value.len().min(INDEX_VALUE_BYTES_MAX)]
}

pub(crate) fn may_be_cut(value: &[u8]) -> bool {
    value.len() >= INDEX_VALUE_BYTES_MAX
}

impl Index {
    pub(crate) fn new(
        stored: &queries::Index,
        secret: &Secret,
        schema: &StateSchema,
    ) -> Result<Self> {
        let Layout::V1(fields) = postcard::from_bytes(&stored.layout).map_err(|_| {
            let message = format!(
                "index {:?} has a layout that this version cannot read; upgrade the node",
                stored.name
            );
            CallError::new(ErrorKind::Internal, message)
        })?;
        let id = stored.id;
        let is_reversed = fields.last().is_some_and(|it| it.descending);
        let is_protected = fields.iter().all(|it| it.protection != Protection::Unencrypted);
        let parts = fields.into_iter().enumerate().map(|(position, it)| Part {
            field: Field::restore(it.location, it.cast, schema),
            descending: it.descending != is_reversed,
            hash_key: (it.protection == Protection::Hashed)
                .then(|| derive_key(secret, &format!("index {id} {position}"))),
        });
        Ok(Self {
            id,
            name: stored.name.clone(),
            build: stored.build.clone(),
            parts: parts.collect(),
            is_reversed,
            is_protected,
        })
    }

    pub(crate) fn list_position(&self) -> Option<usize> {
        self.parts.iter().position(|it| it.field.is_list())
    }

    pub(crate) fn topic(&self, first_field: &[u8]) -> u64 {
        xxh3_64_with_seed(cut(first_field), self.id)
    }

    /// Returns the entries of a document, sorted and distinct.
    pub(crate) fn entries(&self, reader: &Reader<'_>) -> Vec<Entry> {
        // The fields before the list's elements, or all fields if there is no list, and the fields after them.
        let mut head = Vec::new();
        let mut elements = None;
        let mut tail = Vec::new();
        let mut topic = None;
        for part in &self.parts {
            let values = reader.first_values(&part.field, INDEX_LIST_ELEMENTS_MAX + 1);
            if values.len() > INDEX_LIST_ELEMENTS_MAX {
                return vec![Entry {
                    index: self.id,
                    value: OVERFLOW.into(),
                    topic: self.topic(OVERFLOW),
                }];
            }
            let value = values.first().unwrap_or(&Value::Null);
            if part.field.is_list() {
                elements = Some(values.iter().map(|it| part.encode(it)).collect::<Vec<_>>());
            } else if elements.is_some() {
                tail.extend(cut(&part.encode(value)));
            } else {
                head.extend(cut(&part.encode(value)));
                topic.get_or_insert_with(|| self.topic(&head));
            }
        }
        let entry = |element: &[u8]| {
            let mut value = [&head, cut(element), &tail].concat();
            value.truncate(INDEX_VALUE_BYTES_MAX);
            Entry {
                index: self.id,
                value: value.into_boxed_slice().into(),
                topic: topic.unwrap_or_else(|| self.topic(element)),
            }
        };
        let Some(elements) = elements else { return vec![entry(&[])] };
        let mut entries: Vec<_> = elements.iter().map(|it| entry(it)).collect();
        entries.sort_unstable();
        entries.dedup();
        entries
    }
}

impl Part {
    pub(crate) fn is_ordered(&self) -> bool {
        self.hash_key.is_none()
    }

    pub(crate) fn encode(&self, value: &Value) -> Vec<u8> {
        let encoded = sortable::encode(value, self.descending);
        match &self.hash_key {
            Some(key) => {
                [&[sortable::HASH], &hmac::sign(key, &encoded).as_ref()[..HASH_BYTES]].concat()
            }
            None => encoded,
        }
    }
}
