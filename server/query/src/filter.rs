//! A WHERE clause with resolved fields and bound parameters. It alone decides which rows match; indexes only narrow
//! down the rows that it sees.

use std::{cmp::Ordering, collections::BTreeSet, mem::discriminant};

use crate::{like::Pattern, value::Value};

/// An actor or a group, as a filter sees it.
pub(crate) trait Tested {
    /// Returns the values in a slot, without nulls.
    fn values(&self, slot: usize) -> &[Value];
    /// Returns true if the slot is a list in which some element has no value.
    fn has_null_element(&self, slot: usize) -> bool;
    /// Returns true if the search at this position matches.
    fn is_found_by(&self, search: usize) -> bool;
}

#[derive(Debug)]
pub(crate) enum Filter {
    Constant(bool),
    All(Vec<Filter>),
    Any(Vec<Filter>),
    Not(Box<Filter>),
    /// A test of the field in this slot.
    Field(usize, Test),
    /// The search at this position among the query's searches.
    Search(usize),
}

#[derive(Debug)]
pub(crate) enum Test {
    /// The set contains null only for `IS NULL`.
    In(BTreeSet<Value>),
    /// The negation of `IS NULL`. A list passes if it has elements and none of them is null.
    NotNull,
    /// The lower and the upper bound, with true for inclusive ones.
    Range(Option<(Value, bool)>, Option<(Value, bool)>),
    /// The ranges for the two readings of a numeric string: as text, and as a number.
    EitherRange(Box<[Test; 2]>),
    Like(Pattern),
}

impl Filter {
    pub(crate) fn matches(&self, row: &impl Tested) -> bool {
        match self {
            Self::Constant(result) => *result,
            Self::All(filters) => filters.iter().all(|it| it.matches(row)),
            Self::Any(filters) => filters.iter().any(|it| it.matches(row)),
            Self::Not(filter) => !filter.matches(row),
            Self::Field(slot, Test::NotNull) if row.has_null_element(*slot) => false,
            Self::Field(slot, Test::In(set))
                if set.first() == Some(&Value::Null) && row.has_null_element(*slot) =>
            {
                true
            }
            Self::Field(slot, test) => test.matches(row.values(*slot)),
            Self::Search(search) => row.is_found_by(*search),
        }
    }

    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Constant(false), _) | (_, Self::Constant(false)) => Self::Constant(false),
            (Self::Constant(true), only) | (only, Self::Constant(true)) => only,
            (Self::All(mut filters), other) => {
                filters.push(other);
                Self::All(filters)
            }
            (a, b) => Self::All(vec![a, b]),
        }
    }

    pub(crate) fn or(self, other: Self) -> Self {
        match (self, other) {
            (Self::Constant(true), _) | (_, Self::Constant(true)) => Self::Constant(true),
            (Self::Constant(false), only) | (only, Self::Constant(false)) => only,
            (Self::Field(slot, Test::In(mut values)), Self::Field(same, Test::In(more)))
                if slot == same =>
            {
                values.extend(more);
                Self::Field(slot, Test::In(values))
            }
            (Self::Any(mut filters), other) => {
                filters.push(other);
                Self::Any(filters)
            }
            (a, b) => Self::Any(vec![a, b]),
        }
    }

    pub(crate) fn negate(self) -> Self {
        match self {
            Self::Constant(result) => Self::Constant(!result),
            Self::Not(inner) => *inner,
            Self::Field(slot, Test::In(values)) if values.last() == Some(&Value::Null) => {
                Self::Field(slot, Test::NotNull)
            }
            other => Self::Not(Box::new(other)),
        }
    }

    /// Returns the filters that AND combines into this one.
    pub(crate) fn conjuncts(&self) -> Vec<&Self> {
        match self {
            Self::All(filters) => filters.iter().flat_map(Self::conjuncts).collect(),
            Self::Constant(true) => Vec::new(),
            other => vec![other],
        }
    }

    /// Returns the tests that every matching row passes.
    pub(crate) fn required_tests(&self) -> Vec<(usize, &Test)> {
        let tests = self.conjuncts().into_iter().filter_map(|filter| match filter {
            Self::Field(slot, test) => Some((*slot, test)),
            _ => None,
        });
        tests.collect()
    }

    /// Returns true if the filter has a search that is not negated.
    pub(crate) fn has_search(&self) -> bool {
        match self {
            Self::All(filters) | Self::Any(filters) => filters.iter().any(Self::has_search),
            other => matches!(other, Self::Search(_)),
        }
    }

    /// Returns the slots of all tested fields.
    pub(crate) fn slots(&self) -> Vec<usize> {
        match self {
            Self::Constant(_) | Self::Search(_) => Vec::new(),
            Self::All(filters) | Self::Any(filters) => {
                filters.iter().flat_map(Self::slots).collect()
            }
            Self::Not(filter) => filter.slots(),
            Self::Field(slot, _) => vec![*slot],
        }
    }
}

impl Test {
    /// Returns true if any value passes. An empty slice stands for null.
    pub(crate) fn matches(&self, values: &[Value]) -> bool {
        match self {
            Self::In(set) if values.is_empty() => set.contains(&Value::Null),
            Self::In(set) => values.iter().any(|it| set.contains(it)),
            Self::NotNull => !values.is_empty(),
            Self::Range(low, high) => values.iter().any(|it| {
                is_within(it, low.as_ref(), Ordering::Greater)
                    && is_within(it, high.as_ref(), Ordering::Less)
            }),
            Self::EitherRange(ranges) => ranges.iter().any(|it| it.matches(values)),
            Self::Like(pattern) => {
                values.iter().any(|it| matches!(it, Value::Text(text) if pattern.matches(text)))
            }
        }
    }
}

fn is_within(value: &Value, bound: Option<&(Value, bool)>, side: Ordering) -> bool {
    bound.is_none_or(|(bound, inclusive)| {
        let order = value.cmp(bound);
        discriminant(value) == discriminant(bound)
            && (order == side || (*inclusive && order.is_eq()))
    })
}
