//! A range of index entries, and the mapping between its positions and the sort keys of rows.
//!
//! A sort key is the sortable encoding of a row's ORDER BY fields and its key. An index may provide all of it, only a
//! prefix, or nothing. A value that was cut also provides only a prefix.

use crate::{
    index::{cut, may_be_cut},
    value::{
        Value,
        sortable::{self, after_prefix, invert_if, successor},
    },
};

/// An index value and an actor key.
pub(crate) type Point = (Vec<u8>, Vec<u8>);

/// The entries from `from` up to, but excluding, `to`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Range {
    pub from: Point,
    pub to: Point,
    pub descending: bool,
    /// The encoded fields that all entries share.
    pub prefix: Vec<u8>,
    /// The start of the sort key that all rows share.
    pub sort_prefix: Vec<u8>,
    /// The number of index fields after `prefix` that continue the sort key.
    pub sorted_fields: usize,
    /// True if the actor key follows these fields, both in the entries and in the sort key.
    pub sorts_by_key: bool,
}

impl Range {
    pub(crate) fn is_empty(&self) -> bool {
        self.from >= self.to
    }

    pub(crate) fn is_one_key(&self) -> bool {
        self.from.0 == self.to.0 && successor(&self.from.1) == self.to.1
    }

    pub(crate) fn contains(&self, value: &[u8], key: &[u8]) -> bool {
        (&self.from.0[..], &self.from.1[..]) <= (value, key)
            && (value, key) < (&self.to.0[..], &self.to.1[..])
    }

    /// Removes all entries up to and including this one, in the direction of the scan.
    pub(crate) fn skip_through(&mut self, value: &[u8], key: &[u8]) {
        let key = if self.descending { key.to_vec() } else { successor(key) };
        self.start_at((value.to_vec(), key));
    }

    fn start_at(&mut self, point: Point) {
        if self.descending && point < self.to {
            self.to = point;
        } else if !self.descending && point > self.from {
            self.from = point;
        }
    }

    /// Removes entries whose rows certainly sort before `sort_key`.
    pub(crate) fn seek(&mut self, sort_key: &[u8]) {
        let Some(rest) = sort_key.strip_prefix(&self.sort_prefix[..]) else {
            if sort_key > &self.sort_prefix[..] {
                self.to = Point::default();
            }
            return;
        };
        let mut rest = rest.to_vec();
        invert_if(self.descending, &mut rest);
        let (fields, rest) = sortable::split_values(&rest, self.sorted_fields);
        let value = [&self.prefix, fields].concat();
        match sortable::decode_text(rest) {
            Some((key, [_, ..])) if self.sorts_by_key && !may_be_cut(&value) => {
                self.skip_through(&value, &key);
            }
            _ if self.descending => self.start_at((after_prefix(cut(&value)), Vec::new())),
            _ => self.start_at((cut(&value).to_vec(), Vec::new())),
        }
    }

    /// Returns a lower bound for the sort keys of all rows after this entry.
    pub(crate) fn sort_key_after(&self, value: &[u8], key: &str) -> Vec<u8> {
        let rest = value.get(self.prefix.len()..).unwrap_or_default();
        let mut bound =
            [&self.sort_prefix, sortable::split_values(rest, self.sorted_fields).0].concat();
        invert_if(self.descending, &mut bound[self.sort_prefix.len()..]);
        if self.sorts_by_key && !may_be_cut(value) {
            sortable::append(&mut bound, &Value::Text(key.to_owned()), self.descending);
            bound.push(0);
        }
        bound
    }
}
