//! Finds an index that has every field of an aggregate query, so that no actor has to be read.

use std::mem::discriminant;

use super::{Plan, access::Access, needs::Needs};
use crate::{
    bind::{Bound, KEY_SLOT},
    field::Field,
    filter::{Filter, Test},
    index::may_be_cut,
    request::Request,
    syntax::Function,
    table::Table,
};

/// Where an index entry has the values of a query.
#[derive(Clone, Debug)]
pub(crate) struct Covering {
    /// Each slot that the query needs, with the position of its field in the index.
    pub slots: Vec<(usize, usize)>,
    pub needs_key: bool,
    /// True if the result is simply the number of entries in the ranges.
    pub is_count: bool,
}

/// Returns a plan that reads only an index, if there is one that reads no more entries than the baseline.
pub(super) fn find(
    table: &Table,
    needs: &Needs<'_>,
    baseline: &Access<'_>,
    request: &Request,
) -> Option<Plan> {
    let bound = needs.bound;
    let can_be_covered = bound.group_by.is_some() && bound.searches.is_empty();
    if !can_be_covered || request.needs_states || baseline.reads_ends || baseline.has_keys() {
        return None;
    }
    let needed = needed_slots(bound);
    let usable = table.indexes.iter().filter(|it| it.build.is_none() && table.is_current(it));
    let covering = usable.filter_map(|index| {
        let access = Access::new(needs, Some(index));
        let position = |slot: &usize| {
            let field = &bound.fields[*slot];
            Some((*slot, index.parts.iter().position(|it| field.is_read_from(&it.field))?))
        };
        let slots = needed
            .iter()
            .filter(|it| **it != KEY_SLOT)
            .map(position)
            .collect::<Option<Vec<_>>>()?;
        let is_usable = access.narrowness() >= baseline.narrowness()
            && !access.reads_ends
            && has_one_entry_per_row(bound, &access, &slots);
        is_usable.then_some((access, slots))
    });
    let (access, slots) = covering.max_by_key(|it| it.0.rank(table))?;
    let plan = access.plan();
    let mut ranges = plan.sources.iter().flat_map(|it| &it.ranges);
    let is_count = request.sees_all
        && counts_only(bound)
        && bound.filter.conjuncts().into_iter().all(|it| is_implied(&access, it))
        && ranges.all(|it| !may_be_cut(&it.from.0) && !may_be_cut(&it.to.0));
    let covering = Covering { slots, needs_key: needed.contains(&KEY_SLOT), is_count };
    Some(Plan { covering: Some(covering), ..plan })
}

/// Returns the slots whose values affect the result of an aggregate query.
pub(super) fn needed_slots(bound: &Bound) -> Vec<usize> {
    let aggregated = bound.terms().filter(|it| match it.function {
        Some(Function::Count) => it.slot != KEY_SLOT,
        other => other.is_some(),
    });
    let mut slots = bound.filter.slots();
    slots.extend(bound.group_by.iter().flatten().copied().chain(aggregated.map(|it| it.slot)));
    let mut distinct = Vec::new();
    for slot in slots {
        if !distinct.contains(&slot) {
            distinct.push(slot);
        }
    }
    distinct
}

/// An index with a list has an entry for each element. That fits a query which groups by the elements, or selects one.
fn has_one_entry_per_row(bound: &Bound, access: &Access<'_>, slots: &[(usize, usize)]) -> bool {
    let Some(list) = access.index.and_then(|it| it.list_position()) else { return true };
    let [(slot, _)] = slots.iter().filter(|it| it.1 == list).collect::<Vec<_>>()[..] else {
        return false;
    };
    let tests = bound.filter.slots().into_iter().filter(|it| it == slot).count();
    let is_grouped = bound.group_by.iter().flatten().any(|it| it == slot);
    let is_aggregated = bound.terms().any(|it| it.slot == *slot && it.function.is_some());
    match (is_aggregated, is_grouped) {
        (true, _) => false,
        // Different elements can be in the same time bucket.
        (_, true) => tests == 0 && bound.fields[*slot].derived.is_none(),
        (_, false) => tests == 1 && access.equal.get(list).is_some_and(|it| it.len() == 1),
    }
}

fn counts_only(bound: &Bound) -> bool {
    bound.group_by.as_ref().is_some_and(Vec::is_empty)
        && bound.terms().all(|it| it.function == Some(Function::Count) && it.slot == KEY_SLOT)
}

/// Returns true if every entry in the ranges passes the filter.
fn is_implied(access: &Access<'_>, filter: &Filter) -> bool {
    let Filter::Field(slot, test) = filter else { return false };
    let field: &Field = &access.needs.bound.fields[*slot];
    let Some(position) = access.parts.iter().position(|it| it.field == *field) else {
        return false;
    };
    match test {
        Test::In(values) => access.equal.get(position) == Some(&values),
        _ => {
            position == access.equal.len() && access.has_range && !field.is_list() && is_range(test)
        }
    }
}

/// Returns true if the values that pass a test are exactly those of its ranges in an index.
fn is_range(test: &Test) -> bool {
    match test {
        Test::In(_) => false,
        Test::Range(Some((low, _)), Some((high, _))) => discriminant(low) == discriminant(high),
        Test::NotNull | Test::Range(..) => true,
        Test::EitherRange(both) => both.iter().all(is_range),
        Test::Like(pattern) => pattern.is_prefix() && !pattern.prefix().is_empty(),
    }
}
