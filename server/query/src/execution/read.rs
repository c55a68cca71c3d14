//! The reads that an execution asks for, and their answers.

use bytes::Bytes;
use callboard_types::{CallError, ErrorKind};

use crate::{document::Document, plan::range::Range};

/// A request to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// The entries of a span, with their actors. The answer is [`Answer::Actors`].
    Actors(Span),
    /// The entries of a span of an index. The answer is [`Answer::Entries`].
    Entries(Span),
    /// The number of entries in a span of an index, up to its limit. The answer is [`Answer::Count`].
    Count(Span),
    /// The actors that exist among these keys, which are in ascending order. The answer is [`Answer::Actors`].
    Keys {
        /// The position of the join whose type the actors have, or `None` for the queried type.
        join: Option<usize>,
        /// The keys.
        keys: Vec<String>,
    },
}

/// The entries with `from <= (value, actor key) < to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The index, or `None` for the actors by key. The values are then empty.
    pub index: Option<u64>,
    /// The inclusive lower bound.
    pub from: (Bytes, Bytes),
    /// The exclusive upper bound.
    pub to: (Bytes, Bytes),
    /// True to start at the upper bound.
    pub descending: bool,
    /// The most entries to return or to count.
    pub limit: usize,
}

/// The result of a [`Read`]. A list comes with true if more items may follow its last one.
#[derive(Clone, Copy, Debug)]
pub enum Answer<'a> {
    /// The value of each entry, and its actor.
    Actors(&'a [(&'a [u8], Document<'a>)], bool),
    /// The value and the key of each entry.
    Entries(&'a [(&'a [u8], &'a str)], bool),
    /// A number of entries.
    Count(u64),
}

impl Span {
    pub(super) fn new(index: Option<u64>, range: &Range, limit: usize) -> Self {
        let [from, to] =
            [&range.from, &range.to].map(|it| (it.0.clone().into(), it.1.clone().into()));
        Self { index, from, to, descending: range.descending, limit }
    }
}

/// The most keys in one read.
pub(super) const READ_KEYS_MAX: usize = 512;

/// Returns true if an answer to [`Read::Keys`] settles whether the actor with this key exists.
pub(super) fn is_answered(key: &str, (found, more): (&[Document<'_>], bool)) -> bool {
    !more || found.last().is_some_and(|last| key <= last.key)
}

pub(super) fn unexpected_answer() -> CallError {
    CallError::new(ErrorKind::Internal, "a query received the result of another kind of read")
}
