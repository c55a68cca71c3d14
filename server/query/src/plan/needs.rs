//! The parts of a query that an index can serve, and the index that serves them best.

use std::collections::BTreeSet;

use crate::{
    bind::{Bound, KEY_SLOT},
    field::Field,
    filter::Test,
    index::layout::check_addition,
    syntax::Function,
    value::Value,
};

/// The most ranges that a query reads. It fits a full IN list of untyped text, where each value has two readings.
pub(super) const RANGES_MAX: usize = 2_048;

pub(super) struct Needs<'a> {
    pub bound: &'a Bound,
    /// The tests that every matching row passes and that correspond to ranges of an index.
    pub tests: Vec<(usize, &'a Test)>,
    /// The total order of the actors, which ends with the key. Empty if their order does not matter.
    pub order: Vec<(usize, bool)>,
    /// The field, if the query only asks for its minimum or maximum.
    pub extreme: Option<usize>,
}

impl<'a> Needs<'a> {
    pub(super) fn of(bound: &'a Bound) -> Self {
        let mut tests = bound.filter.required_tests();
        tests.retain(|(slot, test)| match test {
            // A null element has no entry, and neither has an empty list.
            Test::In(values) => {
                values.len() <= RANGES_MAX
                    && !(bound.fields[*slot].is_list() && values.contains(&Value::Null))
            }
            Test::Like(pattern) => !pattern.prefix().is_empty(),
            Test::NotNull | Test::Range(..) | Test::EitherRange(_) => true,
        });
        let mut needs = Self { bound, tests, order: Vec::new(), extreme: None };
        match (&bound.group_by, bound.order_by.last()) {
            (None, Some(&(_, last_descending))) => {
                let terms =
                    bound.order_by.iter().map(|(term, descending)| (term.slot, *descending));
                // The key is unique, so it ends the order. Terms whose field can have only one value do not affect it.
                let key = terms
                    .clone()
                    .find(|it| it.0 == KEY_SLOT)
                    .unwrap_or((KEY_SLOT, last_descending));
                let varies =
                    |slot: usize| needs.values(&bound.fields[slot]).is_none_or(|it| it.len() > 1);
                needs.order = terms
                    .take_while(|it| it.0 != KEY_SLOT)
                    .filter(|it| varies(it.0))
                    .chain([key])
                    .collect();
            }
            (Some(groups), _) if groups.is_empty() => {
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

    pub(super) fn tests_of(&self, field: &Field) -> impl Iterator<Item = &'a Test> {
        self.tests.iter().filter(move |it| self.bound.fields[it.0] == *field).map(|it| it.1)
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

    /// Returns the declaration of the best index. It is empty if no index would help.
    pub(super) fn declaration(&self, encrypted: bool) -> String {
        let fields = &self.bound.fields;
        let (mut equal, ranged): (Vec<_>, Vec<_>) =
            self.narrowing_fields().into_iter().partition(|it| self.values(&fields[*it]).is_some());
        // The index lists the `equal` fields and then the `sorted` ones, which are pairs of a slot and "descending".
        let sorted = match &self.order[..] {
            // Entries already end with the key, in the direction of their last field.
            [.., (_, last_descending), (_, key_descending)]
                if last_descending == key_descending =>
            {
                self.order[..self.order.len() - 1].to_vec()
            }
            [_, _, ..] => self.order.clone(),
            [_] if !equal.is_empty() => Vec::new(),
            _ => {
                let extreme = self.extreme.filter(|it| *it != KEY_SLOT);
                Vec::from_iter(ranged.first().copied().or(extreme).map(|slot| (slot, false)))
            }
        };
        if equal.is_empty() && sorted.is_empty() {
            equal.extend(self.filtered_fields().first());
        }
        let equal = equal.into_iter().map(|slot| (slot, None));
        let mut added = Vec::new();
        let mut texts = Vec::new();
        for (slot, descending) in equal.chain(sorted.into_iter().map(|it| (it.0, Some(it.1)))) {
            let field = &fields[slot];
            if check_addition(&added, field).is_err() {
                continue;
            }
            let path = field.path().to_string();
            let cast =
                fields.iter().filter(|it| it.location == field.location).find_map(|it| it.cast);
            let words = [
                Some(path.as_str()),
                cast.map(|it| it.keyword()),
                (descending == Some(true)).then_some("desc"),
                (encrypted && descending.is_some() && slot != KEY_SLOT).then_some("plaintext"),
            ];
            texts.push(words.into_iter().flatten().collect::<Vec<_>>().join(" "));
            added.push(field.clone());
        }
        texts.join(", ")
    }
}
