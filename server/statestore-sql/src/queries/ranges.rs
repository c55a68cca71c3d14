//! Splits a scan into ranges over a single column.
//!
//! Row comparisons such as `(value, key) < (?, ?)` would be slow when many entries have the same value. MySQL does not use
//! them for index ranges, and PostgreSQL ends an index scan by their first column only.

use callboard_statestore::Scan;
use callboard_types::limits::{INDEX_VALUE_BYTES_MAX, KEY_BYTES_MAX};

use crate::counter::bits;

/// A range that includes `from` and excludes `to`.
#[derive(Debug)]
pub(crate) enum ScanRange<'a> {
    /// The actors with a key in the range.
    Actors { from: String, to: String },
    /// The entries with a value in the range.
    Values { index: i64, from: Vec<u8>, to: &'a [u8] },
    /// The entries with one value and a key in the range.
    Keys { index: i64, value: &'a [u8], from: String, to: String },
}

/// The kind of a [`ScanRange`], which determines its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ScanBy {
    Actors,
    Values,
    Keys,
}

/// Returns up to three ranges that together cover a scan, in the scan's order.
pub(crate) fn ranges(scan: &Scan) -> Vec<ScanRange<'_>> {
    let from = key_bound(&scan.from.1);
    let to = key_bound(&scan.to.1);
    let Some(index) = scan.index.map(bits) else { return vec![ScanRange::Actors { from, to }] };
    let low = shortened(&scan.from.0, INDEX_VALUE_BYTES_MAX);
    let high = shortened(&scan.to.0, INDEX_VALUE_BYTES_MAX);
    if low >= high {
        return Vec::from_iter((low == high).then_some(ScanRange::Keys {
            index,
            value: low,
            from,
            to,
        }));
    }
    let mut ranges = Vec::new();
    let mut first_whole = low.to_vec();
    if !from.is_empty() {
        ranges.push(ScanRange::Keys { index, value: low, from, to: above_keys_with("") });
        // Appending a zero byte gives the next larger value.
        first_whole.push(0);
    }
    if *first_whole < *high {
        ranges.push(ScanRange::Values { index, from: first_whole, to: high });
    }
    if !to.is_empty() {
        ranges.push(ScanRange::Keys { index, value: high, from: String::new(), to });
    }
    if scan.descending {
        ranges.reverse();
    }
    ranges
}

/// Removes the bytes that cannot affect a comparison with stored values of at most `longest` bytes.
fn shortened(bound: &[u8], longest: usize) -> &[u8] {
    &bound[..bound.len().min(longest + 1)]
}

/// Returns text that has exactly the same actor keys below it as `bound`. PostgreSQL rejects invalid UTF-8 and NUL in text.
fn key_bound(bound: &[u8]) -> String {
    let bound = shortened(bound, KEY_BYTES_MAX);
    let text = bound.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let prefix = text.split('\0').next().unwrap_or_default();
    match &bound[prefix.len()..] {
        [] => prefix.to_owned(),
        rest => first_char_above(rest)
            .map_or_else(|| above_keys_with(prefix), |next| format!("{prefix}{next}")),
    }
}

/// Finds the lowest character whose encoding is greater than `bytes`, by binary search. UTF-8 preserves the order.
fn first_char_above(bytes: &[u8]) -> Option<char> {
    let nth = |n: usize| ('\0'..=char::MAX).nth(n);
    let mut low = 0;
    let mut high = char::MAX as usize;
    while low < high {
        let middle = low.midpoint(high);
        match nth(middle).is_none_or(|found| found.encode_utf8(&mut [0; 4]).as_bytes() > bytes) {
            true => high = middle,
            false => low = middle + 1,
        }
    }
    nth(low)
}

/// Returns text that follows all keys with the prefix, and precedes all later keys.
fn above_keys_with(prefix: &str) -> String {
    let mut bound = prefix.to_owned();
    while bound.len() <= KEY_BYTES_MAX {
        bound.push(char::MAX);
    }
    bound
}
