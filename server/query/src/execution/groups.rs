//! Computes groups and their aggregates.

use std::{collections::BTreeMap, num::NonZeroU64};

use bigdecimal::{BigDecimal, RoundingMode};
use callboard_types::limits::{QUERY_GROUPS_MAX, QUERY_MEMORY_BYTES_MAX};

use crate::{
    bind::{Bound, Term},
    document::Row,
    error::{Result, invalid_query, over_budget},
    syntax::Function,
    value::{Number, Type, Value, sortable},
};

/// The significant digits of an average, unless its sum has more. Every SDK reads this many into a plain double.
const AVERAGE_DIGITS_MIN: u64 = 15;

#[derive(Debug)]
pub(super) struct Groups {
    slots: Vec<usize>,
    /// The distinct aggregates in the columns and in the order.
    aggregates: Vec<Term>,
    groups: BTreeMap<Vec<Value>, Vec<Accumulator>>,
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Accumulator {
    count: u64,
    /// The sum, the minimum or the maximum so far.
    value: Value,
}

/// One finished group.
pub(super) struct Group<'a> {
    groups: &'a Groups,
    key: &'a [Value],
    accumulators: &'a [Accumulator],
}

impl Groups {
    /// Returns `None` if the query's rows are actors.
    pub(super) fn new(bound: &Bound) -> Option<Self> {
        let slots = bound.group_by.clone()?;
        let mut aggregates = Vec::new();
        for term in bound.columns.iter().chain(bound.order_by.iter().map(|it| &it.0)) {
            if term.function.is_some() && !aggregates.contains(term) {
                aggregates.push(*term);
            }
        }
        // Without GROUP BY, there is one row even if no actor matches.
        let single_group =
            slots.is_empty().then(|| (Vec::new(), vec![Accumulator::EMPTY; aggregates.len()]));
        Some(Self { slots, aggregates, groups: BTreeMap::from_iter(single_group), bytes: 0 })
    }

    pub(super) fn add(&mut self, row: &Row<'_>, bound: &Bound) -> Result<()> {
        let key = self.slots.iter().map(|slot| row.value(*slot).clone()).collect();
        let accumulators = self.groups.entry(key).or_insert_with_key(|key| {
            self.bytes += key.iter().map(Value::size).sum::<usize>()
                + self.aggregates.len() * size_of::<Accumulator>();
            vec![Accumulator::EMPTY; self.aggregates.len()]
        });
        for (term, accumulator) in self.aggregates.iter().zip(accumulators) {
            let size = accumulator.value.size();
            row.values(term.slot).iter().try_for_each(|it| accumulator.add(term.function, it)).ok_or_else(|| {
                invalid_query(format!(
                    "SUM and AVG need finite numbers, but {} of actor {:?} is not one; correct the state, or exclude \
                     the actor with WHERE",
                    bound.fields[term.slot].path(),
                    row.reader.document.key
                ))
            })?;
            self.bytes = self.bytes + accumulator.value.size() - size;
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
        self.groups.iter().map(|(key, accumulators)| Group { groups: self, key, accumulators })
    }
}

impl Group<'_> {
    pub(super) fn value(&self, term: Term) -> Value {
        if let Some(position) = self.groups.aggregates.iter().position(|it| *it == term) {
            return self.accumulators[position].result(term.function);
        }
        self.groups
            .slots
            .iter()
            .position(|it| *it == term.slot)
            .map_or(Value::Null, |it| self.key[it].clone())
    }

    /// Ties are broken by the grouped fields, in ascending order.
    pub(super) fn sort_key(&self, bound: &Bound) -> Vec<u8> {
        let mut out = Vec::new();
        for (term, descending) in &bound.order_by {
            sortable::append(&mut out, &self.value(*term), *descending);
        }
        self.key.iter().for_each(|value| sortable::append(&mut out, value, false));
        out
    }
}

impl Accumulator {
    const EMPTY: Self = Self { count: 0, value: Value::Null };

    /// Returns `None` if the value cannot be added to a sum.
    fn add(&mut self, function: Option<Function>, value: &Value) -> Option<()> {
        match function? {
            Function::Min if self.count == 0 || *value < self.value => self.value = value.clone(),
            Function::Max if *value > self.value => self.value = value.clone(),
            Function::Sum | Function::Avg => {
                match (&mut self.value, Type::Number.convert(value.clone())?) {
                    (Value::Number(Number::Finite(sum)), Value::Number(Number::Finite(number))) => {
                        *sum += number;
                    }
                    (sum, first @ Value::Number(Number::Finite(_))) => *sum = first,
                    _ => return None,
                }
            }
            _ => {}
        }
        self.count += 1;
        Some(())
    }

    fn result(&self, function: Option<Function>) -> Value {
        match (function, &self.value) {
            (Some(Function::Count), _) => Value::integer(self.count),
            (Some(Function::Avg), Value::Number(Number::Finite(sum))) => {
                let digits = NonZeroU64::new(sum.normalized().digits().max(AVERAGE_DIGITS_MIN))
                    .unwrap_or(NonZeroU64::MIN);
                let average = sum / BigDecimal::from(self.count);
                Value::Number(Number::Finite(
                    average.with_precision_round(digits, RoundingMode::HalfEven),
                ))
            }
            (_, value) => value.clone(),
        }
    }
}
