//! Computes the entries of an index. Their bytes are a stored format.

pub(crate) mod layout;
pub(crate) mod part;
pub(crate) mod unchanged;

use bytes::Bytes;
use callboard_types::{
    CallError, ErrorKind,
    limits::INDEX_VALUE_BYTES_MAX,
    queries::{self, Build, Secret},
};
use ring::hmac;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    document::Reader,
    error::Result,
    field::{Field, Location, StateSchema},
    value::Value,
};
use layout::{Layout, Protection};
pub(crate) use part::Part;
use unchanged::IndexedParts;

/// The only entry of an actor whose list has too many elements. It sorts before all other entries.
pub(crate) const OVERFLOW: &[u8] = &[0];
/// The number of leading fields by which live queries tell commits apart.
const TOPIC_FIELDS_MAX: usize = 4;

/// One index entry of an actor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The index's id.
    pub index: u64,
    /// The encoded fields.
    pub value: Bytes,
}

#[derive(Debug)]
pub(crate) struct Index {
    pub id: u64,
    pub name: String,
    /// The declaration.
    pub fields: String,
    pub build: Option<Build>,
    pub parts: Vec<Part>,
    pub indexed_parts: IndexedParts,
    /// True if the entries are stored in the reverse of the declared order. The last field is always stored ascending,
    /// like the keys, so that every scan breaks ties in the direction of that field.
    pub is_reversed: bool,
    /// True if the index was declared on an encrypted store.
    pub is_protected: bool,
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
        let parts = fields.into_iter().enumerate().map(|(position, it)| {
            let hash_key = (it.protection == Protection::Hashed)
                .then(|| derive_key(secret, &format!("index {id} {position}")));
            let field = Field::restore(it.location, it.cast, schema);
            Part::new(field, it.descending != is_reversed, hash_key)
        });
        let parts: Vec<_> = parts.collect();
        let mut indexed_parts = IndexedParts::default();
        parts.iter().for_each(|part| indexed_parts.add(&part.field.location));
        Ok(Self {
            id,
            name: stored.name.clone(),
            build: stored.build.clone(),
            fields: stored.fields.clone(),
            parts,
            indexed_parts,
            is_reversed,
            is_protected,
        })
    }

    pub(crate) fn list_position(&self) -> Option<usize> {
        self.parts.iter().position(|it| it.field.is_list())
    }

    /// Returns true if the index has the field or its words.
    pub(crate) fn has(&self, location: &Location) -> bool {
        self.parts.iter().any(|it| it.field.location.sources().contains(location))
    }

    /// Returns a stable hash of the index's id and the encoded values of its leading fields, for live queries.
    pub(crate) fn topic(&self, leading_fields: &[u8]) -> u64 {
        xxh3_64_with_seed(cut(leading_fields), self.id)
    }

    /// Returns the leading fields that have topics. Words would be too many, and times are rarely compared with `=`.
    pub(crate) fn topic_parts(&self) -> &[Part] {
        let has_topics = |part: &&Part| {
            !matches!(
                part.field.location,
                Location::Words(_) | Location::Created | Location::Updated
            )
        };
        &self.parts[..self.parts.iter().take(TOPIC_FIELDS_MAX).take_while(has_topics).count()]
    }

    /// Adds the topics of a document: one for the first field, one for the first two fields, and so on.
    pub(crate) fn add_topics(&self, reader: &Reader<'_>, topics: &mut Vec<u64>) {
        let mut prefixes = vec![Vec::new()];
        for part in self.topic_parts() {
            let Some(values) = part.values(reader) else {
                return topics.push(self.topic(OVERFLOW));
            };
            let encoded: Vec<_> = values.iter().map(|it| part.encode(it)).collect();
            let extend =
                |prefix: Vec<u8>| encoded.iter().map(move |it| [&prefix, cut(it)].concat());
            prefixes = prefixes.into_iter().flat_map(extend).collect();
            topics.extend(prefixes.iter().map(|it| self.topic(it)));
        }
    }

    /// Returns the entries of a document, sorted and distinct.
    pub(crate) fn entries(&self, reader: &Reader<'_>) -> Vec<Entry> {
        self.entries_without(reader, &|_| false)
    }

    /// Returns the entries that the document would have if the fields at some positions were missing.
    pub(crate) fn entries_without(
        &self,
        reader: &Reader<'_>,
        is_missing: &dyn Fn(usize) -> bool,
    ) -> Vec<Entry> {
        // The fields before the list's elements, or all fields if there is no list, and the fields after them.
        let mut head = Vec::new();
        let mut elements = None;
        let mut tail = Vec::new();
        for (position, part) in self.parts.iter().enumerate() {
            let values = match is_missing(position) {
                true => Some(Vec::from_iter((!part.field.is_list()).then_some(Value::Null))),
                false => part.values(reader),
            };
            let Some(values) = values else {
                return vec![Entry { index: self.id, value: OVERFLOW.into() }];
            };
            if part.field.is_list() {
                elements = Some(values.iter().map(|it| part.encode(it)).collect::<Vec<_>>());
            } else if elements.is_some() {
                tail.extend(cut(&part.encode(&values[0])));
            } else {
                head.extend(cut(&part.encode(&values[0])));
            }
        }
        let entry = |element: &[u8]| {
            let mut value = [&head, cut(element), &tail].concat();
            value.truncate(INDEX_VALUE_BYTES_MAX);
            Entry { index: self.id, value: value.into_boxed_slice().into() }
        };
        let Some(elements) = elements else { return vec![entry(&[])] };
        let mut entries: Vec<_> = elements.iter().map(|it| entry(it)).collect();
        entries.sort_unstable();
        entries.dedup();
        entries
    }
}
