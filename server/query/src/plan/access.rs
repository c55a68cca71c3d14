//! Matches a query with one index, and computes the ranges to read.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Interest, Plan, Source,
    limits::{AFTER_KEYS, Limits, intersect, key_limits, of_prefix, part_limits},
    needs::{Needs, RANGES_MAX},
    range::Range,
};
use crate::{
    bind::{Direction, KEY_SLOT},
    cursor::SORT_KEY_BYTES_MAX,
    field::Field,
    filter::{Filter, Test},
    index::{Index, OVERFLOW, Part, cut, may_be_cut},
    syntax::Function,
    table::Table,
    value::{
        Value,
        sortable::{after_prefix, successor},
    },
};

/// A way to read the actors of a query.
pub(super) struct Access<'a> {
    pub needs: &'a Needs<'a>,
    /// `None` for the actors' own order, which is like an index without fields.
    pub index: Option<&'a Arc<Index>>,
    pub parts: &'a [Part],
    /// The values that each of the leading fields may have.
    pub equal: Vec<&'a BTreeSet<Value>>,
    /// True if the query restricts the field or the key that follows.
    pub has_range: bool,
    /// The leading ORDER BY terms that are constant within a range, as positions in `equal` with their directions.
    constant_terms: Vec<(usize, Direction)>,
    sorted_fields: usize,
    /// Set if the first sorted field's nulls belong at the other end, so that they need ranges of their own.
    moved_nulls: Option<Direction>,
    sorts_by_key: bool,
    descending: bool,
    /// True if the minimum and the maximum are at the ends of each range.
    pub reads_ends: bool,
}

impl<'a> Access<'a> {
    /// Returns `None` if the index may lack entries for matching actors.
    pub(super) fn by_index(needs: &'a Needs<'a>, index: &'a Arc<Index>) -> Option<Self> {
        let access = Self::new(needs, Some(index));
        index.list_position().is_none_or(|it| it < access.restricted_fields()).then_some(access)
    }

    pub(super) fn by_key(needs: &'a Needs<'a>) -> Self {
        Self::new(needs, None)
    }

    /// Unlike [`by_index`](Self::by_index), this accepts an index whose list the query does not restrict.
    pub(super) fn new(needs: &'a Needs<'a>, index: Option<&'a Arc<Index>>) -> Self {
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
        let next_words = parts.get(equal.len()).map(|it| &it.field).filter(|it| it.is_words());
        let is_extreme =
            needs.extreme.is_some_and(|slot| next_ordered_field == Some(&needs.bound.fields[slot]));
        let mut access = Self {
            needs,
            index,
            parts,
            equal,
            has_range: next_ordered_field.or(next_words).is_some_and(|it| needs.has_range(it)),
            constant_terms: Vec::new(),
            sorted_fields: 0,
            moved_nulls: None,
            sorts_by_key: false,
            descending: index.is_some_and(|it| it.is_reversed),
            reads_ends: is_extreme && index.is_none_or(|it| it.list_position().is_none()),
        };
        access.match_order();
        access
    }

    fn match_order(&mut self) {
        let (constant, free) = self.parts.split_at(self.equal.len());
        for &(slot, direction) in &self.needs.order {
            let field = &self.needs.bound.fields[slot];
            let is_first = self.sorted_fields == 0;
            if is_first && let Some(position) = constant.iter().position(|it| it.field == *field) {
                self.constant_terms.push((position, direction));
                continue;
            }
            let part = free.get(self.sorted_fields);
            let backward = direction.descending != part.is_some_and(|it| it.descending);
            let is_next = part.map_or(slot == KEY_SLOT, |it| it.field == *field && it.is_ordered());
            if !is_next || (!is_first && (backward != self.descending || direction.moves_nulls)) {
                return;
            }
            self.moved_nulls = self.moved_nulls.or(direction.moves_nulls.then_some(direction));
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

    pub(super) fn has_keys(&self) -> bool {
        self.keys().is_some()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.index.is_none_or(|it| it.build.is_none())
    }

    /// Returns the number of leading fields that the query restricts. It includes the key, if that follows them.
    fn restricted_fields(&self) -> usize {
        self.equal.len() + usize::from(self.has_range)
    }

    /// Returns true if the index is asked for a word of a search.
    pub(super) fn has_words(&self) -> bool {
        self.parts.iter().any(|it| it.field.is_words())
    }

    /// Returns true if these conditions restrict what is read.
    pub(super) fn is_narrowed_by(&self, conditions: &Needs<'_>) -> bool {
        let key = Field::KEY;
        let fields = self.parts.iter().map(|it| &it.field).chain([&key]);
        let mut restricted = fields.take(self.restricted_fields() + usize::from(self.has_keys()));
        restricted.any(|field| conditions.tests_of(field).next().is_some())
    }

    /// A higher value probably means fewer entries.
    pub(super) fn narrowness(&self) -> (usize, bool) {
        (self.equal.len(), self.has_range)
    }

    /// Returns true if this is better than reading all actors.
    pub(super) fn is_useful(&self) -> bool {
        self.has_keys() || self.restricted_fields() > 0 || self.sorted_fields > 0 || self.reads_ends
    }

    pub(super) fn plan(&self) -> Plan {
        let is_empty = matches!(self.needs.bound.filter, Filter::Constant(false));
        let uses_clock = !is_empty && !self.needs.bound.clock.bounds.is_empty();
        let prefixes = if uses_clock { self.combinations(self.equal.len()) } else { Vec::new() };
        let source = Source {
            index: self.index.cloned(),
            ranges: if is_empty { Vec::new() } else { self.ranges() },
            equal_fields: self.equal.len(),
            prefixes: prefixes.into_iter().map(|it| it.0).collect(),
        };
        Plan {
            sources: vec![source],
            gives_order: self.gives_order(),
            reads_ends: self.reads_ends,
            is_narrow: self.has_keys() || (self.index.is_some() && self.restricted_fields() > 0),
            covering: None,
            interest: if is_empty { Interest::default() } else { self.interest() },
        }
    }

    /// Returns true if the entries of each range are in the order of the result.
    fn gives_order(&self) -> bool {
        self.constant_terms.len() + self.sorted_fields + usize::from(self.sorts_by_key)
            == self.needs.order.len()
    }

    /// Higher is better. The order counts more than a range, because a sort fails when it exceeds the budget.
    pub(super) fn rank(&self, table: &Table) -> impl Ord + use<> {
        (
            self.has_keys(),
            table.encrypted && self.index.is_none_or(|it| it.is_protected),
            self.equal.len(),
            self.gives_order(),
            self.sorted_fields,
            self.has_range,
            self.reads_ends,
            std::cmp::Reverse(self.parts.len()),
        )
    }

    fn interest(&self) -> Interest {
        if let Some(keys) = self.keys() {
            return Interest { keys: keys.cloned().collect(), ..Interest::default() };
        }
        let reported = self.index.map_or(0, |it| it.topic_parts().len());
        let count =
            self.equal.len().min(if self.needs.has_old_nodes { reported.min(1) } else { reported });
        let Some(index) = self.index.filter(|_| count > 0) else {
            return Interest { is_whole_type: true, ..Interest::default() };
        };
        let topics = self.combinations(count).into_iter().map(|it| index.topic(&it.0));
        let of_long_lists = index.list_position().map(|_| index.topic(OVERFLOW));
        Interest { topics: topics.chain(of_long_lists).collect(), ..Interest::default() }
    }

    /// Returns the ranges in ascending order. They are disjoint, unless the rows are sorted or only ends are read.
    fn ranges(&self) -> Vec<Range> {
        let mut ranges = Vec::new();
        for (limits, is_null) in self.limits() {
            for mut range in self.prefixes() {
                self.set_bounds(&mut range, &limits);
                if let Some(direction) = self.moved_nulls.filter(|_| range.sorted_fields > 0) {
                    direction.append_null_flag(&mut range.sort_prefix, is_null);
                }
                ranges.push(range);
            }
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
            let after_overflow = (after_prefix(OVERFLOW), Vec::new());
            ranges
                .iter_mut()
                .filter(|it| it.from < after_overflow)
                .for_each(|it| it.from.clone_from(&after_overflow));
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

    /// Returns each combination of the values of the first `count` fields, with its encoding.
    fn combinations(&self, count: usize) -> Vec<(Vec<u8>, Vec<&'a Value>)> {
        let mut combinations = vec![(Vec::new(), Vec::new())];
        for (part, values) in self.parts.iter().zip(&self.equal).take(count) {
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
        combinations
    }

    /// Returns a range without bounds for each combination of the leading fields' values.
    fn prefixes(&self) -> Vec<Range> {
        let range = |(prefix, chosen): (Vec<u8>, Vec<&Value>)| {
            let mut range = Range { prefix, descending: self.descending, ..Range::default() };
            for &(position, direction) in &self.constant_terms {
                // Only the start of a long value is kept, and each value can be in a thousand ranges.
                let start = match chosen[position] {
                    Value::Text(it) => Value::Text(it.chars().take(SORT_KEY_BYTES_MAX).collect()),
                    other => other.clone(),
                };
                direction.append(&mut range.sort_prefix, &start);
            }
            if range.sort_prefix.len() > SORT_KEY_BYTES_MAX {
                return Range {
                    sort_prefix: range.sort_prefix[..SORT_KEY_BYTES_MAX].to_vec(),
                    ..range
                };
            }
            Range { sorted_fields: self.sorted_fields, sorts_by_key: self.sorts_by_key, ..range }
        };
        self.combinations(self.equal.len()).into_iter().map(range).collect()
    }

    /// Returns the limits of the field, or the key, after the prefix. Those that hold only moved nulls come with true.
    fn limits(&self) -> Vec<(Limits, bool)> {
        let next = self.parts.get(self.equal.len());
        let limits_per_test: Vec<Vec<Limits>> = match next {
            None => {
                self.needs.tests_of(&Field::KEY).filter_map(key_limits).map(|it| vec![it]).collect()
            }
            Some(part) => {
                // Different elements of a list may pass different tests, so their ranges cannot be intersected.
                let usable_tests = if part.field.is_list() { 1 } else { usize::MAX };
                let tests = self.needs.tests_of(&part.field);
                let tests = tests.chain(self.reads_ends.then_some(&Test::NotNull));
                tests.filter_map(|it| part_limits(part, it)).take(usable_tests).collect()
            }
        };
        let unbounded = vec![(Vec::new(), AFTER_KEYS.to_vec())];
        let mut others = limits_per_test.iter().fold(unbounded, |a, b| intersect(&a, b));
        let mut nulls = Vec::new();
        if let Some(part) = next.filter(|_| self.moved_nulls.is_some()) {
            nulls = intersect(&others, &[of_prefix(part.encode(&Value::Null))]);
            others = intersect(&others, &part_limits(part, &Test::NotNull).unwrap_or_default());
        }
        if others.is_empty() {
            others.push(Limits::default());
        }
        let cut_like_entries = |(start, end): Limits| {
            (cut(&start).to_vec(), if may_be_cut(&end) { after_prefix(cut(&end)) } else { end })
        };
        let others = others.into_iter().map(|it| (cut_like_entries(it), false));
        others.chain(nulls.into_iter().map(|it| (it, true))).collect()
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
