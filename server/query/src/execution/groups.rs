//! Computes groups and their aggregates.

use std::collections::BTreeMap;

use callboard_types::{
    CallError,
    limits::{QUERY_GROUPS_MAX, QUERY_MEMORY_BYTES_MAX},
};

use super::aggregate::Aggregate;
use crate::{
    bind::{Bound, Term},
    error::{Result, invalid_query, over_budget},
    field::Field,
    filter::Tested,
    row::Row,
    syntax::Function,
    value::{Value, sortable},
};

/// The most values that one actor adds to an aggregate, over all the groups of its list.
const COPIES_MAX: usize = 1 << 22;

#[derive(Debug)]
pub(super) struct Groups {
    slots: Vec<usize>,
    /// The slot among `slots` that is a list.
    list: Option<usize>,
    /// The distinct aggregates of the query, each with the number of lists that its path shares with `list`.
    aggregates: Vec<(Term, usize)>,
    groups: BTreeMap<Vec<Value>, Vec<Aggregate>>,
    /// The aggregates of a group without actors.
    empty: Vec<Aggregate>,
    bytes: usize,
    /// True to leave out a value that cannot be summed, instead of failing.
    may_skip_values: bool,
    pub has_skipped_value: bool,
}

/// One finished group.
pub(super) struct Group<'a> {
    groups: &'a Groups,
    key: &'a [Value],
    aggregates: &'a [Aggregate],
}

/// The values of a group that HAVING tests.
struct HavingValues(Vec<Vec<Value>>);

impl Groups {
    /// Returns `None` if the query's rows are actors.
    pub(super) fn new(bound: &Bound, may_skip_values: bool) -> Option<Self> {
        let slots = bound.group_by.clone()?;
        let list = slots.iter().copied().find(|it| bound.fields[*it].is_list());
        let mut aggregates: Vec<(Term, usize)> = Vec::new();
        let mut empty = Vec::new();
        for term in bound.terms() {
            if let Some(function) =
                term.function.filter(|_| aggregates.iter().all(|it| it.0 != term))
            {
                let shared =
                    list.map(|it| shared_lists(&bound.fields[it], &bound.fields[term.slot]));
                aggregates.push((term, shared.unwrap_or(0)));
                empty.push(Aggregate::new(function));
            }
        }
        // Without GROUP BY, there is one row even if no actor matches.
        let groups = BTreeMap::from_iter(slots.is_empty().then(|| (Vec::new(), empty.clone())));
        Some(Self {
            slots,
            list,
            aggregates,
            groups,
            empty,
            bytes: 0,
            may_skip_values,
            has_skipped_value: false,
        })
    }

    /// Adds `count` actors that all have the values of `row`.
    pub(super) fn add(&mut self, bound: &Bound, row: &Row<'_>, count: u64) -> Result<()> {
        let Some(list) = self.list else { return self.add_to(bound, row, count, None, &[]) };
        let mut elements: Vec<_> = row.values(list).iter().collect();
        elements.sort_unstable();
        elements.dedup();
        let mut shared = Vec::new();
        for &(term, depth) in &self.aggregates {
            let copies = if depth == 0 { elements.len() * row.values(term.slot).len() } else { 0 };
            if copies > COPIES_MAX {
                return Err(too_many_copies(row));
            }
            shared.push((depth > 0).then(|| by_element(row, list, term.slot, depth)).transpose()?);
        }
        elements.into_iter().try_for_each(|it| self.add_to(bound, row, count, Some(it), &shared))
    }

    /// Adds the actors to one group. `by_element` has the values of those aggregates that read the grouped list.
    fn add_to(
        &mut self,
        bound: &Bound,
        row: &Row<'_>,
        count: u64,
        element: Option<&Value>,
        by_element: &[Option<BTreeMap<Value, Vec<Value>>>],
    ) -> Result<()> {
        let value = |slot: &usize| {
            element.filter(|_| self.list == Some(*slot)).unwrap_or_else(|| row.value(*slot))
        };
        let key = self.slots.iter().map(|slot| value(slot).clone()).collect();
        let aggregates = self.groups.entry(key).or_insert_with_key(|key| {
            self.bytes += key
                .iter()
                .map(Value::size)
                .chain(self.empty.iter().map(Aggregate::size))
                .sum::<usize>();
            self.empty.clone()
        });
        for (position, ((term, _), aggregate)) in self.aggregates.iter().zip(aggregates).enumerate()
        {
            let values = match by_element.get(position).and_then(Option::as_ref).zip(element) {
                Some((values, element)) => values.get(element).map_or(&[][..], |it| it),
                None => row.values(term.slot),
            };
            let size = aggregate.size();
            let skipped = values.iter().filter(|it| !aggregate.add(it, count)).count();
            self.bytes = self.bytes + aggregate.size() - size;
            self.has_skipped_value |= skipped > 0;
            if skipped > 0 && !self.may_skip_values {
                return Err(invalid_query(format!(
                    "SUM and AVG need finite numbers, but {} of actor {:?} is not one; correct the state, or exclude \
                     the actor with WHERE",
                    bound.fields[term.slot].path(),
                    row.reader.document.key
                )));
            }
        }
        if self.groups.len() > QUERY_GROUPS_MAX || self.bytes > QUERY_MEMORY_BYTES_MAX {
            return Err(over_budget(format!(
                "the query needs more than {QUERY_GROUPS_MAX} groups or {QUERY_MEMORY_BYTES_MAX} bytes for them; narrow \
                 the WHERE clause, or keep totals in a projection"
            )));
        }
        Ok(())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Group<'_>> {
        self.groups.iter().map(|(key, aggregates)| Group { groups: self, key, aggregates })
    }
}

/// Returns the number of lists that both paths lead through.
fn shared_lists(a: &Field, b: &Field) -> usize {
    let steps = a.location.steps().iter().zip(b.location.steps());
    steps.take_while(|(a, b)| a == b).filter(|it| it.0.each).count()
}

/// Returns the values of `slot`, by the value that `list` has in the same element.
fn by_element(
    row: &Row<'_>,
    list: usize,
    slot: usize,
    depth: usize,
) -> Result<BTreeMap<Value, Vec<Value>>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    let mut bytes = 0;
    let elements = row.values_per_element(list, depth).into_iter();
    for (mut keys, values) in elements.zip(row.values_per_element(slot, depth)) {
        keys.sort_unstable();
        keys.dedup();
        bytes += keys.len().saturating_sub(1) * values.iter().map(Value::size).sum::<usize>();
        if bytes > QUERY_MEMORY_BYTES_MAX {
            return Err(too_many_copies(row));
        }
        for key in keys {
            found.entry(key).or_default().extend_from_slice(&values);
        }
    }
    Ok(found)
}

fn too_many_copies(row: &Row<'_>) -> CallError {
    over_budget(format!(
        "actor {:?} is in many groups, and has too many values to aggregate in each of them; group by a shorter list",
        row.reader.document.key
    ))
}

impl Group<'_> {
    fn value(&self, term: Term) -> Value {
        match self.groups.aggregates.iter().position(|it| it.0 == term) {
            Some(position) => self.aggregates[position].result(),
            None => self.field(term.slot),
        }
    }

    /// Returns the value of a grouped field.
    pub(super) fn field(&self, slot: usize) -> Value {
        let position = self.groups.slots.iter().position(|it| *it == slot);
        position.map_or(Value::Null, |it| self.key[it].clone())
    }

    /// Returns a column as JSON. A looked-up field is left empty.
    pub(super) fn column(&self, bound: &Bound, term: Term) -> String {
        let field = &bound.fields[term.slot];
        match term.function {
            None if field.join().is_some() => String::new(),
            None | Some(Function::Min | Function::Max) => field.present(self.value(term)).to_json(),
            Some(_) => bound.column_type(term).present(self.value(term)).to_json(),
        }
    }

    pub(super) fn passes_having(&self, bound: &Bound) -> bool {
        let values = bound
            .having_terms
            .iter()
            .map(|it| Some(self.value(*it)).filter(|it| *it != Value::Null));
        bound.having.matches(&HavingValues(values.map(Vec::from_iter).collect()))
    }

    /// Ties are broken by the grouped fields, in ascending order.
    pub(super) fn sort_key(&self, bound: &Bound) -> Vec<u8> {
        let mut out = Vec::new();
        for (term, direction) in &bound.order_by {
            direction.append(&mut out, &self.value(*term));
        }
        self.key.iter().for_each(|value| sortable::append(&mut out, value, false));
        out
    }
}

impl Tested for HavingValues {
    fn values(&self, slot: usize) -> &[Value] {
        &self.0[slot]
    }

    fn has_null_element(&self, _: usize) -> bool {
        false
    }

    fn is_found_by(&self, _: usize) -> bool {
        false
    }
}
