//! Keeps the rows with the lowest sort keys that fit into a page.

use std::collections::BTreeMap;

use callboard_types::limits::QUERY_MEMORY_BYTES_MAX;
use xxhash_rust::xxh3::xxh3_128;

use super::lookups::Unfinished;
use crate::{
    cursor::{Position, SORT_KEY_BYTES_MAX},
    error::Result,
    value::sortable::{after_prefix, successor},
};

#[derive(Debug)]
pub(super) struct Candidate {
    pub content: Content,
    pub key: String,
    /// The value of the row's index entry, if the query has no order.
    pub entry: Option<Vec<u8>>,
}

#[derive(Debug)]
pub(super) enum Content {
    /// An error counts only if the row is still on the page at the end.
    Encoded(Result<Vec<u8>>),
    /// The row waits for its lookups.
    Unfinished(Unfinished),
}

#[derive(Debug, Default)]
pub(super) struct TopRows {
    /// The lowest sort key of this page. Lower ones belong to earlier pages.
    pub floor: Vec<u8>,
    /// The lowest sort key of a row that did not fit.
    ceiling: Option<Vec<u8>>,
    rows: BTreeMap<Vec<u8>, Candidate>,
    rows_max: usize,
    bytes_max: usize,
    bytes: usize,
    sort_key_bytes: usize,
}

impl Candidate {
    fn size(&self) -> usize {
        match &self.content {
            Content::Encoded(row) => row.as_ref().map_or(0, Vec::len),
            Content::Unfinished(row) => row.size(),
        }
    }
}

impl TopRows {
    pub(super) fn new(rows_max: usize, bytes_max: usize) -> Self {
        Self { rows_max, bytes_max, ..Self::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= self.rows_max
    }

    pub(super) fn ceiling(&self) -> Option<&[u8]> {
        self.ceiling.as_deref()
    }

    pub(super) fn last_sort_key(&self) -> &[u8] {
        self.rows.last_key_value().map_or(&[], |it| it.0)
    }

    /// Adds a row if it belongs on the page. Offering a row again has no effect.
    pub(super) fn offer(&mut self, sort_key: Vec<u8>, candidate: impl FnOnce() -> Candidate) {
        if sort_key < self.floor
            || self.ceiling.as_ref().is_some_and(|it| sort_key >= *it)
            || self.rows.contains_key(&sort_key)
        {
            return;
        }
        if self.is_full() && &sort_key[..] > self.last_sort_key() {
            self.ceiling = Some(sort_key);
            return;
        }
        let candidate = candidate();
        self.bytes += candidate.size();
        self.sort_key_bytes += sort_key.len();
        self.rows.insert(sort_key, candidate);
        while self.is_overfull()
            && let Some((sort_key, evicted)) = self.rows.pop_last()
        {
            self.bytes -= evicted.size();
            self.sort_key_bytes -= sort_key.len();
            self.ceiling = Some(sort_key);
        }
    }

    fn is_overfull(&self) -> bool {
        let is_large = self.bytes > self.bytes_max
            || self.bytes + self.sort_key_bytes > QUERY_MEMORY_BYTES_MAX;
        self.len() > self.rows_max || (is_large && self.len() > 1)
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = &Unfinished> {
        self.rows.values().filter_map(|it| match &it.content {
            Content::Unfinished(row) => Some(row),
            Content::Encoded(_) => None,
        })
    }

    /// Encodes the unfinished rows, given with their keys. Returns true if that has made the last rows exceed the page.
    pub(super) fn finish_rows(
        &mut self,
        encode: impl Fn(Unfinished, &str) -> Result<Vec<u8>>,
    ) -> bool {
        let rows = std::mem::take(&mut self.rows);
        let count = rows.len();
        self.bytes = 0;
        self.sort_key_bytes = 0;
        for (sort_key, mut candidate) in rows {
            self.offer(sort_key, || {
                if let Content::Unfinished(row) = candidate.content {
                    candidate.content = Content::Encoded(encode(row, &candidate.key));
                }
                candidate
            });
        }
        self.len() < count
    }

    /// Ends the page before `sort_key`. Returns true if that removed rows.
    pub(super) fn truncate(&mut self, sort_key: &[u8]) -> bool {
        !self.rows.split_off(sort_key).is_empty()
    }

    /// Returns the position after the last row, if a further row is known.
    pub(super) fn next_position(&self) -> Option<Position> {
        let ((sort_key, last), ceiling) = self.rows.last_key_value().zip(self.ceiling())?;
        let key = last.key.clone();
        Some(match (&last.entry, sort_key.get(..SORT_KEY_BYTES_MAX)) {
            (Some(value), _) => Position::AfterEntry { value: value.clone(), key },
            (None, None) => Position::AtSortKey(successor(sort_key)),
            (None, Some(start)) if !ceiling.starts_with(start) => {
                Position::AtSortKey(after_prefix(start))
            }
            (None, Some(_)) => Position::AfterRow { key, hash: xxh3_128(sort_key) },
        })
    }

    pub(super) fn into_rows(self, skip: usize) -> Result<Vec<Vec<u8>>> {
        let encoded = self.rows.into_values().skip(skip).filter_map(|it| match it.content {
            Content::Encoded(row) => Some(row),
            Content::Unfinished(_) => None,
        });
        encoded.collect()
    }
}
