//! One field of an index, and the stored encoding of its values.

use callboard_types::limits::{INDEX_LIST_ELEMENTS_MAX, INDEX_WORDS_MAX};
use ring::hmac;

use crate::{
    document::Reader,
    field::Field,
    text::is_unspaced,
    value::{Value, sortable},
};

/// The stored length of a keyed hash.
const HASH_BYTES: usize = 16;
/// A hashed word begins with a short hash for each of these prefix lengths, so that words with the same prefix form a
/// range. A hash for every length would reveal the word letter by letter.
const PREFIX_LENGTHS: [usize; 5] = [2, 4, 6, 8, 12];
/// The stored length of the hash of a prefix. A search checks every row against its state, so a collision only costs a read.
const PREFIX_HASH_BYTES: usize = 3;
const WORD_HASH_BYTES: usize = 8;

#[derive(Debug)]
pub(crate) struct Part {
    pub field: Field,
    /// The direction in which the field is stored.
    pub descending: bool,
    hash_key: Option<hmac::Key>,
}

impl Part {
    pub(super) fn new(field: Field, descending: bool, hash_key: Option<hmac::Key>) -> Self {
        Self { field, descending, hash_key }
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.hash_key.is_none()
    }

    /// Returns a list's elements, or else exactly one value. Returns `None` if a list is too long to be indexed.
    pub(super) fn values(&self, reader: &Reader<'_>) -> Option<Vec<Value>> {
        let limit = if self.field.is_words() { INDEX_WORDS_MAX } else { INDEX_LIST_ELEMENTS_MAX };
        let mut values = reader.first_values(&self.field, limit + 1);
        if values.is_empty() && !self.field.is_list() {
            values.push(Value::Null);
        }
        Some(values).filter(|it| it.len() <= limit)
    }

    pub(crate) fn encode(&self, value: &Value) -> Vec<u8> {
        let encoded = sortable::encode(value, self.descending);
        match (&self.hash_key, value) {
            (None, _) => encoded,
            (Some(key), Value::Text(word)) if self.field.is_words() => {
                let whole = hmac::sign(key, &encoded);
                // The levels beyond the word's end are filled from its own hash, which hides its length.
                let mut out = hashed_prefix(key, word);
                let missing = 1 + PREFIX_LENGTHS.len() * PREFIX_HASH_BYTES - out.len();
                out.extend(&whole.as_ref()[..missing + WORD_HASH_BYTES]);
                out
            }
            (Some(key), _) => {
                [&[sortable::HASH], &hmac::sign(key, &encoded).as_ref()[..HASH_BYTES]].concat()
            }
        }
    }

    /// Returns the bytes that all words with this prefix start with, if the words are hashed.
    pub(crate) fn hashed_prefix(&self, prefix: &str) -> Option<Vec<u8>> {
        self.hash_key.as_ref().filter(|_| self.field.is_words()).map(|it| hashed_prefix(it, prefix))
    }

    /// Returns the length of the encoded value at the start of `bytes`, for a field that is not words.
    pub(crate) fn length(&self, bytes: &[u8]) -> Option<usize> {
        match self.hash_key {
            Some(_) => Some(1 + HASH_BYTES),
            None => sortable::first_length(bytes),
        }
    }
}

fn hashed_prefix(key: &hmac::Key, word: &str) -> Vec<u8> {
    let mut out = vec![sortable::HASH];
    let mut lengths = PREFIX_LENGTHS.iter().peekable();
    let mut length = 0;
    for (at, character) in word.char_indices() {
        // One such character is a whole search.
        length += if is_unspaced(character) { 2 } else { 1 };
        if lengths.next_if(|wanted| length >= **wanted).is_some() {
            // No encoded value starts with a zero byte, so a prefix never has the hash of a word.
            let prefix = [&[0], &word.as_bytes()[..at + character.len_utf8()]].concat();
            out.extend(&hmac::sign(key, &prefix).as_ref()[..PREFIX_HASH_BYTES]);
        }
    }
    out
}
