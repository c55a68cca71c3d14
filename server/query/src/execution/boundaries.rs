//! Reads the index entries that a bound with `:now` will pass next. The query has not examined their actors, so only these
//! entries tell when its result changes.

use std::sync::Arc;

use super::{
    prepared::Prepared,
    read::{Read, Span},
};
use crate::{
    clock::{ClockUse, MovingBound},
    index::{Index, may_be_cut},
    plan::{Plan, Source, range::Range},
    value::{
        Value,
        sortable::{self, after_prefix},
    },
};

/// The most entries that are read. A query with more ranges simply runs again at the shortest interval.
const READS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Boundaries {
    /// The last one is read next.
    pending: Vec<Boundary>,
}

#[derive(Debug)]
struct Boundary {
    index: Arc<Index>,
    /// The entries from the bound on, in ascending order of its field.
    range: Range,
    bound: MovingBound,
}

impl Boundaries {
    pub(super) fn new(prepared: &Prepared, plan: &Plan, clock: &mut ClockUse) -> Self {
        // Rows leave at a lower bound. They have been examined, unless the store has counted them.
        let is_count = plan.covering.as_ref().is_some_and(|it| it.is_count);
        let mut pending = Vec::new();
        for bound in clock.bounds.iter().filter(|it| it.is_upper || is_count) {
            pending.extend(plan.sources.iter().flat_map(|it| of_source(prepared, it, *bound)));
        }
        if pending.len() > READS_MAX || pending.iter().any(|it| may_be_cut(&it.range.from.0)) {
            pending.clear();
            clock.limit(0);
        }
        Self { pending }
    }

    pub(super) fn next_read(&self) -> Option<Read> {
        let Boundary { index, range, .. } = self.pending.last()?;
        Some(Read::Entries(Span::new(Some(index.id), range, 1)))
    }

    pub(super) fn feed(&mut self, entry: Option<&[u8]>, clock: &mut ClockUse) {
        let Some((Boundary { range, bound, .. }, entry)) = self.pending.pop().zip(entry) else {
            return;
        };
        let rest = entry.get(range.prefix.len()..).unwrap_or_default();
        match sortable::decode(sortable::split_values(rest, 1).0).filter(|_| !may_be_cut(entry)) {
            Some(value) => clock.observe_value(bound, &value),
            None => clock.limit(0),
        }
    }
}

/// Returns nothing unless the bound limits the source's ranges.
fn of_source(prepared: &Prepared, source: &Source, bound: MovingBound) -> Vec<Boundary> {
    let field = &prepared.bound.fields[bound.slot];
    let Some(index) = &source.index else { return Vec::new() };
    let part =
        index.parts.get(source.equal_fields).filter(|it| it.field == *field && it.is_ordered());
    let Some((part, value)) = part.zip(field.value_type().convert(Value::Time(bound.time))) else {
        return Vec::new();
    };
    let encoded = part.encode(&value);
    let mut highest = [sortable::kind_bounds(&value).1];
    sortable::invert_if(part.descending, &mut highest);
    let (start, end) = match part.descending {
        false => (encoded, after_prefix(&highest)),
        true => (highest.to_vec(), after_prefix(&encoded)),
    };
    let boundary = |prefix: &Vec<u8>| {
        let [from, to] = [&start, &end].map(|it| ([&prefix[..], it].concat(), Vec::new()));
        let prefix = prefix.clone();
        let range = Range { from, to, prefix, descending: part.descending, ..Range::default() };
        Boundary { index: Arc::clone(index), range, bound }
    };
    source.prefixes.iter().map(boundary).collect()
}
