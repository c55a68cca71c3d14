//! The parts of a query that an index can serve.

use std::collections::BTreeSet;

use crate::{
    bind::{Bound, Direction, KEY_SLOT},
    field::{Field, Location},
    filter::{Filter, Test},
    syntax::Function,
    text::search::Search,
    value::Value,
};

/// The most ranges that a query reads. It fits a full IN list of untyped text, where each value has two readings.
pub(super) const RANGES_MAX: usize = 2_048;

#[derive(Clone)]
pub(super) struct Needs<'a> {
    pub bound: &'a Bound,
    /// The tests that every matching row passes and that correspond to ranges of an index.
    pub tests: Vec<(usize, &'a Test)>,
    /// The searches that every matching row passes.
    pub searches: Vec<&'a Search>,
    /// The one word of a search that an index of words is asked for.
    pub word: Option<(&'a Search, &'a Test)>,
    /// The total order of the actors, which ends with the key. Empty if their order does not matter.
    pub order: Vec<(usize, Direction)>,
    /// The field, if the query only asks for its minimum or maximum.
    pub extreme: Option<usize>,
    /// True if commits report only the topic of an index's first field.
    pub has_old_nodes: bool,
}

impl<'a> Needs<'a> {
    pub(super) fn of(bound: &'a Bound, has_old_nodes: bool) -> Self {
        let mut needs =
            Self { has_old_nodes, ..Self::of_filters(bound, &bound.filter.conjuncts()) };
        match (&bound.group_by, bound.order_by.last()) {
            (None, Some(&(_, last))) => {
                let terms = bound.order_by.iter().map(|(term, direction)| (term.slot, *direction));
                // The key is unique, so it ends the order. Terms whose field can have only one value do not affect it.
                let key = terms.clone().find(|it| it.0 == KEY_SLOT);
                let key = key.unwrap_or((KEY_SLOT, Direction { moves_nulls: false, ..last }));
                let varies =
                    |slot: usize| needs.values(&bound.fields[slot]).is_none_or(|it| it.len() > 1);
                needs.order = terms
                    .take_while(|it| it.0 != KEY_SLOT)
                    .filter(|it| varies(it.0))
                    .chain([key])
                    .collect();
            }
            (Some(groups), _) if groups.is_empty() && bound.having_terms.is_empty() => {
                needs.extreme = bound.columns.first().map(|it| it.slot).filter(|slot| {
                    let mut columns = bound.columns.iter();
                    !bound.fields[*slot].is_list()
                        && columns.all(|it| {
                            it.slot == *slot
                                && matches!(it.function, Some(Function::Min | Function::Max))
                        })
                });
            }
            _ => {}
        }
        needs
    }

    /// Returns the needs of some conditions that all hold, without an order.
    pub(super) fn of_filters(bound: &'a Bound, filters: &[&'a Filter]) -> Self {
        let mut tests = Vec::new();
        let mut searches = Vec::new();
        for filter in filters {
            match filter {
                Filter::Field(slot, test) if has_ranges(&bound.fields[*slot], test) => {
                    tests.push((*slot, test));
                }
                Filter::Search(position) => searches.push(&bound.searches[*position]),
                _ => {}
            }
        }
        let order = Vec::new();
        Self { bound, tests, searches, word: None, order, extreme: None, has_old_nodes: false }
    }

    /// Returns the needs of one alternative of an `OR`, whose own conditions are `other`.
    pub(super) fn and(&self, other: &Self) -> Self {
        Self { tests: [&other.tests[..], &self.tests].concat(), extreme: None, ..self.clone() }
    }

    pub(super) fn ordered_by_key(&self) -> Self {
        Self { order: vec![(KEY_SLOT, Direction::default())], ..self.clone() }
    }

    pub(super) fn tests_of(&self, field: &Field) -> impl Iterator<Item = &'a Test> {
        let word = self.word.filter(|(search, _)| match &field.location {
            Location::Words(indexed) => search.locations.iter().all(|it| indexed.contains(it)),
            _ => false,
        });
        let tests = self.tests.iter().filter(move |it| self.bound.fields[it.0] == *field);
        tests.map(|it| it.1).chain(word.map(|it| it.1))
    }

    /// Returns the smallest set of values to which the query restricts a field.
    pub(super) fn values(&self, field: &Field) -> Option<&'a BTreeSet<Value>> {
        let sets = self.tests_of(field).filter_map(|test| match test {
            Test::In(values) => Some(values),
            _ => None,
        });
        sets.min_by_key(|it| it.len())
    }

    pub(super) fn has_range(&self, field: &Field) -> bool {
        self.tests_of(field).any(|it| !matches!(it, Test::In(_)))
    }

    /// Returns the fields in the WHERE clause that an index could contain.
    pub(super) fn filtered_fields(&self) -> Vec<usize> {
        let mut slots = self.bound.filter.slots();
        slots.retain(|slot| {
            *slot != KEY_SLOT && self.bound.fields[*slot].require_comparable().is_ok()
        });
        slots
    }

    /// Returns the tested fields that an index could narrow down.
    pub(super) fn narrowing_fields(&self) -> Vec<usize> {
        let mut slots = self.filtered_fields();
        slots.retain(|slot| self.tests.iter().any(|it| it.0 == *slot));
        slots
    }
}

fn has_ranges(field: &Field, test: &Test) -> bool {
    match test {
        // A null element has no entry, and neither has an empty list.
        Test::In(values) => {
            values.len() <= RANGES_MAX && !(field.is_list() && values.contains(&Value::Null))
        }
        Test::Like(pattern) => !pattern.prefix().is_empty(),
        Test::NotNull | Test::Range(..) | Test::EitherRange(_) => true,
    }
}
