//! Matches a query with one index, and computes the ranges to read.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Interest,
    needs::{Needs, RANGES_MAX},
    range::Range,
};
use crate::{
    bind::KEY_SLOT,
    cursor::SORT_KEY_BYTES_MAX,
    field::Field,
    filter::Test,
    index::{Index, OVERFLOW, Part, cut, may_be_cut},
    syntax::Function,
    value::{
        Value,
        sortable::{self, after_prefix, successor},
    },
};

/// Sorts after every actor key, because UTF-8 has no such byte.
const AFTER_KEYS: &[u8] = &[0xff];

/// An inclusive start and an exclusive end.
type Limits = (Vec<u8>, Vec<u8>);

/// A way to read the actors of a query.
pub(super) struct Access<'a> {
    needs: &'a Needs<'a>,
    /// `None` for the actors' own order, which is like an index without fields.
    pub index: Option<&'a Arc<Index>>,
    parts: &'a [Part],
    /// The values that each of the leading fields may have.
    equal: Vec<&'a BTreeSet<Value>>,
    /// True if the query restricts the field or the key that follows.
    has_range: bool,
    /// The leading ORDER BY terms that are constant within a range, as positions in `equal` with their directions.
    constant_terms: Vec<(usize, bool)>,
    sorted_fields: usize,
    sorts_by_key: bool,
    descending: bool,
    /// True if the minimum and the maximum are at the ends of each range.
    pub reads_ends: bool,
}

impl<'a> Access<'a> {
    /// Returns `None` if the index may lack entries for matching actors.
    pub(super) fn by_index(needs: &'a Needs<'a>, index: &'a Arc<Index>) -> Option<Self> {
        let access = Self::new(needs, Some(index));
        let restricted = access.equal.len() + usize::from(access.has_range);
        index.list_position().is_none_or(|it| it < restricted).then_some(access)
    }

    pub(super) fn by_key(needs: &'a Needs<'a>) -> Self {
        Self::new(needs, None)
    }

    fn new(needs: &'a Needs<'a>, index: Option<&'a Arc<Index>>) -> Self {
        let parts = index.map_or(&[][..], |it| &it.parts);
        // Each combination of the leading fields' values needs a range, so use only as many fields as fit the limit.
        let mut range_count = 1;
        let equal = parts.iter().map_while(|part| needs.values(&part.field)).take_while(|values| {
            range_count *= values.len();
            range_count <= RANGES_MAX
        });
        let equal: Vec<_> = equal.collect();
        let key = Field::KEY;
        let next_ordered_field =
            parts.get(equal.len()).map_or(Some(&key), |it| it.is_ordered().then_some(&it.field));
        let is_extreme =
            needs.extreme.is_some_and(|slot| next_ordered_field == Some(&needs.bound.fields[slot]));
        let mut access = Self {
            needs,
            index,
            parts,
            equal,
            has_range: next_ordered_field.is_some_and(|it| needs.has_range(it)),
            constant_terms: Vec::new(),
            sorted_fields: 0,
            sorts_by_key: false,
            descending: index.is_some_and(|it| it.is_reversed),
            reads_ends: is_extreme && index.is_none_or(|it| it.list_position().is_none()),
        };
        access.match_order();
        access
    }

    fn match_order(&mut self) {
        let (constant, free) = self.parts.split_at(self.equal.len());
        for &(slot, descending) in &self.needs.order {
            let field = &self.needs.bound.fields[slot];
            let is_first = self.sorted_fields == 0;
            if is_first && let Some(position) = constant.iter().position(|it| it.field == *field) {
                self.constant_terms.push((position, descending));
                continue;
            }
            let part = free.get(self.sorted_fields);
            let backward = descending != part.is_some_and(|it| it.descending);
            let is_next = part.map_or(slot == KEY_SLOT, |it| it.field == *field && it.is_ordered());
            if !is_next || (!is_first && backward != self.descending) {
                return;
            }
            self.descending = backward;
            self.sorted_fields += usize::from(part.is_some());
            self.sorts_by_key = part.is_none();
        }
    }

    /// Returns the keys, if the actors are looked up one by one.
    fn keys(&self) -> Option<impl Iterator<Item = &'a String>> {
        let values = self.needs.values(&Field::KEY).filter(|_| self.index.is_none())?;
        Some(values.iter().filter_map(|value| match value {
            Value::Text(key) => Some(key),
            _ => None,
        }))
    }

    /// Returns true if this is better than reading all actors.
    pub(super) fn is_useful(&self) -> bool {
        self.keys().is_some()
            || !self.equal.is_empty()
            || self.has_range
            || self.sorted_fields > 0
            || self.reads_ends
    }

    /// Returns true if the entries of each range are in the order of the result.
    pub(super) fn gives_order(&self) -> bool {
        self.constant_terms.len() + self.sorted_fields + usize::from(self.sorts_by_key)
            == self.needs.order.len()
    }

    /// Higher is better. The order counts more than a range, because a sort fails when it exceeds the budget.
    pub(super) fn rank(&self, encrypted: bool) -> impl Ord + use<> {
        (
            self.keys().is_some(),
            encrypted && self.index.is_none_or(|it| it.is_protected),
            self.equal.len(),
            self.gives_order(),
            self.sorted_fields,
            self.has_range,
            self.reads_ends,
            std::cmp::Reverse(self.parts.len()),
        )
    }

    pub(super) fn interest(&self) -> Interest {
        if let Some(keys) = self.keys() {
            return Interest::Keys(keys.cloned().collect());
        }
        let (Some(index), Some(values)) = (self.index, self.equal.first()) else {
            return Interest::Type;
        };
        let topics = values.iter().map(|value| index.topic(&self.parts[0].encode(value)));
        Interest::Topics(
            topics.chain(index.list_position().map(|_| index.topic(OVERFLOW))).collect(),
        )
    }

    /// Returns the ranges in ascending order. They are disjoint, unless the rows are sorted or only ends are read.
    pub(super) fn ranges(&self) -> Vec<Range> {
        let mut ranges = Vec::new();
        for limits in self.limits() {
            let mut bounded = self.prefixes();
            bounded.iter_mut().for_each(|range| self.set_bounds(range, &limits));
            ranges.extend(bounded);
        }
        if let Some(keys) = self.keys() {
            let only = |key: &[u8]| Range {
                from: (Vec::new(), key.to_vec()),
                to: (Vec::new(), successor(key)),
                ..ranges[0].clone()
            };
            ranges = keys.map(|key| only(cut(key.as_bytes()))).collect();
        }
        // An actor whose list is too long to index has only an overflow entry, so it is always a candidate.
        if self.index.is_some_and(|it| it.list_position().is_some()) {
            let from = (OVERFLOW.to_vec(), Vec::new());
            let to = (OVERFLOW.to_vec(), AFTER_KEYS.to_vec());
            ranges.push(Range { from, to, descending: self.descending, ..Range::default() });
        }
        ranges.retain(|it| !it.is_empty());
        ranges.sort_by(|a, b| a.from.cmp(&b.from));
        // Values that differ only after the cut have the same entries.
        ranges.dedup_by(|a, b| a.from == b.from && a.sort_prefix == b.sort_prefix);
        if !self.reads_ends {
            return ranges;
        }
        // For MIN and MAX, read each range once from each end that the query needs.
        let stored_descending = self.parts.get(self.equal.len()).is_some_and(|it| it.descending);
        let columns = self.needs.bound.columns.iter();
        let directions: BTreeSet<_> =
            columns.map(|it| (it.function == Some(Function::Max)) != stored_descending).collect();
        ranges
            .iter()
            .flat_map(|range| {
                directions.iter().map(|&descending| Range { descending, ..range.clone() })
            })
            .collect()
    }

    /// Returns a range without bounds for each combination of the leading fields' values.
    fn prefixes(&self) -> Vec<Range> {
        let mut combinations = vec![(Vec::new(), Vec::new())];
        for (part, values) in self.parts.iter().zip(&self.equal) {
            let earlier = std::mem::take(&mut combinations);
            for value in *values {
                let encoded = part.encode(value);
                combinations.extend(earlier.iter().map(
                    |(prefix, chosen): &(Vec<u8>, Vec<&Value>)| {
                        ([prefix, cut(&encoded)].concat(), [&chosen[..], &[value]].concat())
                    },
                ));
            }
        }
        let range = |(prefix, chosen): (Vec<u8>, Vec<&Value>)| {
            let mut range = Range { prefix, descending: self.descending, ..Range::default() };
            for &(position, descending) in &self.constant_terms {
                // Only the start of a long value is kept, and each value can be in a thousand ranges.
                let start = match chosen[position] {
                    Value::Text(it) => Value::Text(it.chars().take(SORT_KEY_BYTES_MAX).collect()),
                    other => other.clone(),
                };
                sortable::append(&mut range.sort_prefix, &start, descending);
            }
            if range.sort_prefix.len() > SORT_KEY_BYTES_MAX {
                return Range {
                    sort_prefix: range.sort_prefix[..SORT_KEY_BYTES_MAX].to_vec(),
                    ..range
                };
            }
            Range { sorted_fields: self.sorted_fields, sorts_by_key: self.sorts_by_key, ..range }
        };
        combinations.into_iter().map(range).collect()
    }

    /// Returns the limits of the field, or the key, after the prefix. There are two if a bound has two readings.
    fn limits(&self) -> Vec<Limits> {
        let limits_per_test: Vec<Vec<Limits>> = match self.parts.get(self.equal.len()) {
            None => {
                self.needs.tests_of(&Field::KEY).filter_map(key_limits).map(|it| vec![it]).collect()
            }
            Some(part) if part.is_ordered() => {
                // Different elements of a list may pass different tests, so their ranges cannot be intersected.
                let usable_tests = if part.field.is_list() { 1 } else { usize::MAX };
                let tests = self
                    .needs
                    .tests_of(&part.field)
                    .chain(self.reads_ends.then_some(&Test::NotNull));
                let limits = |test: &Test| match test {
                    Test::EitherRange(both) => {
                        both.iter().map(|it| field_limits(it, part.descending)).collect()
                    }
                    _ => field_limits(test, part.descending).map(|it| vec![it]),
                };
                tests.filter_map(limits).take(usable_tests).collect()
            }
            Some(_) => Vec::new(),
        };
        let unbounded = vec![(Vec::new(), AFTER_KEYS.to_vec())];
        let mut limits = limits_per_test.iter().fold(unbounded, |a, b| intersect(&a, b));
        if limits.is_empty() {
            limits.push(Limits::default());
        }
        let cut_like_entries = |(start, end): Limits| {
            (cut(&start).to_vec(), if may_be_cut(&end) { after_prefix(cut(&end)) } else { end })
        };
        limits.into_iter().map(cut_like_entries).collect()
    }

    fn set_bounds(&self, range: &mut Range, (start, end): &Limits) {
        let prefix = cut(&range.prefix);
        if self.equal.len() == self.parts.len() {
            (range.from, range.to) =
                ((prefix.to_vec(), start.clone()), (prefix.to_vec(), end.clone()));
            return;
        }
        let start = [prefix, start].concat();
        let end = [prefix, end].concat();
        range.from = (cut(&start).to_vec(), Vec::new());
        range.to =
            (cut(&end).to_vec(), if may_be_cut(&end) { AFTER_KEYS.to_vec() } else { Vec::new() });
    }
}

fn intersect(a: &[Limits], b: &[Limits]) -> Vec<Limits> {
    let pairs = a.iter().flat_map(|a| b.iter().map(move |b| ((&a.0).max(&b.0), (&a.1).min(&b.1))));
    pairs
        .filter(|(start, end)| start < end)
        .map(|(start, end)| (start.clone(), end.clone()))
        .collect()
}

fn key_limits(test: &Test) -> Option<Limits> {
    let limit = |bound: &Option<(Value, bool)>, is_end: bool| match bound {
        Some((Value::Text(key), inclusive)) if *inclusive == is_end => {
            Some(successor(key.as_bytes()))
        }
        Some((Value::Text(key), _)) => Some(key.as_bytes().to_vec()),
        _ => None,
    };
    match test {
        Test::Range(low, high) => Some((
            limit(low, false).unwrap_or_default(),
            limit(high, true).unwrap_or_else(|| AFTER_KEYS.to_vec()),
        )),
        Test::Like(pattern) => {
            Some((pattern.prefix().into(), after_prefix(pattern.prefix().as_bytes())))
        }
        Test::In(_) | Test::NotNull | Test::EitherRange(_) => None,
    }
}

fn field_limits(test: &Test, descending: bool) -> Option<Limits> {
    // Each bound is a prefix of encodings, with true if the encodings that have this prefix are included.
    let mut bounds = match test {
        Test::In(_) | Test::EitherRange(_) => return None,
        Test::NotNull => [sortable::NOT_NULL.0, sortable::NOT_NULL.1].map(|tag| (vec![tag], true)),
        Test::Like(pattern) => [pattern.prefix(); 2].map(|it| (sortable::text_prefix(it), true)),
        Test::Range(low, high) => {
            let (first, last) = sortable::kind_bounds(&low.as_ref().or(high.as_ref())?.0);
            [(low, first), (high, last)].map(|(bound, tag)| match bound {
                Some((value, inclusive)) => (sortable::encode(value, false), *inclusive),
                None => (vec![tag], true),
            })
        }
    };
    if descending {
        bounds.reverse();
        bounds.iter_mut().for_each(|it| sortable::invert_if(true, &mut it.0));
    }
    let [(start, includes_start), (end, includes_end)] = bounds;
    Some((
        if includes_start { start } else { after_prefix(&start) },
        if includes_end { after_prefix(&end) } else { end },
    ))
}
