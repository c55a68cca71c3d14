//! The errors that name an index to declare or to wait for.

use std::collections::BTreeSet;

use callboard_types::{CallError, ErrorKind, limits::INDEXES_MAX};

use super::{Plan, accesses, alternatives, covering::needed_slots, needs::Needs};
use crate::{
    bind::{Bound, KEY_SLOT},
    filter::Filter,
    index::{Index, layout::check_addition},
    table::Table,
};

/// The suggested delay before a query tries a building index again, in milliseconds.
const NOT_READY_RETRY_MS: u32 = 500;

/// A slot of an advised index. If its order matters, it has a direction, with true for descending.
type Advised = (usize, Option<bool>);

pub(super) fn not_ready(table: &Table, index: &Index) -> Option<CallError> {
    let build = index.build.as_ref()?;
    let message = format!(
        "index {:?} of type {:?} is still being built ({build}); retry later",
        index.name, table.name
    );
    let error = CallError::new(ErrorKind::IndexNotReady, message).retry_after(NOT_READY_RETRY_MS);
    Some(error.with("index", &index.name).with("done", build.done).with("total", build.total))
}

pub(super) fn index_required(table: &Table, needs: &Needs<'_>) -> CallError {
    let needs = &unindexed_search(table, needs).unwrap_or_else(|| needs.clone());
    let fields = declaration(needs, table.encrypted);
    let mut message = format!(
        "no index of type {:?} supports the query; {}",
        table.name,
        declare(table, &fields)
    );
    if fields != declaration(needs, false) {
        message.push_str(
            ". The store is encrypted, so ranges and ORDER BY need `plaintext`, \
                 which stores the field unencrypted",
        );
    }
    CallError::new(ErrorKind::IndexRequired, message).with("index", fields)
}

/// Returns the needs of the first alternative of an `OR` that lacks an index, if the query has a search only there. Such a
/// query is ordered by relevance, so no single index could support it.
fn unindexed_search<'a>(table: &Table, needs: &Needs<'a>) -> Option<Needs<'a>> {
    let bound = needs.bound;
    let any = bound
        .filter
        .conjuncts()
        .into_iter()
        .find(|it| matches!(it, Filter::Any(_)) && it.has_search());
    let any = any.filter(|_| needs.searches.is_empty() && needs.narrowing_fields().is_empty())?;
    let each = alternatives::of(any)?.into_iter().map(|it| Needs::of_filters(bound, &it));
    let mut unindexed = each.filter(|own| {
        !accesses(table, own).any(|it| it.is_narrowed_by(own))
            && alternatives::by_words(table, own, &|_| true).is_empty()
    });
    unindexed.find(|it| !it.searches.is_empty() || !it.narrowing_fields().is_empty())
}

/// Adds advice to the error of a query that exceeded its budget.
pub(crate) fn advise(table: &Table, bound: &Bound, plan: &Plan, mut error: CallError) -> CallError {
    let needs = Needs::of(bound, false);
    let best = accesses(table, &needs).max_by_key(|it| it.rank(table)).and_then(|it| it.index);
    if let Some(building) = best.and_then(|it| not_ready(table, it)) {
        return building;
    }
    let parts = plan.sources.iter().filter_map(|it| it.index.as_ref()).flat_map(|it| &it.parts);
    let mut narrowing = needs.narrowing_fields().into_iter().chain(needs.extreme);
    let lacks_field = narrowing.any(|slot| parts.clone().all(|it| it.field != bound.fields[slot]));
    let fields = match covering_declaration(&needs, table.encrypted) {
        Some(covering) if plan.covering.is_none() && needs.extreme.is_none() => covering,
        _ if plan.gives_order && !lacks_field => String::new(),
        _ => declaration(&needs, table.encrypted),
    };
    if fields.is_empty() || table.indexes.iter().any(|it| it.fields == fields) {
        error.message.push_str(
            "; narrow the WHERE clause, keep totals in a projection, \
                 or raise the scanBudget of an ad-hoc query",
        );
        return error;
    }
    error.message.push_str(&format!("; {}, or narrow the WHERE clause", declare(table, &fields)));
    error.with("index", fields)
}

/// Advises an index, in a way that the type's next registration accepts.
fn declare(table: &Table, fields: &str) -> String {
    let names: BTreeSet<_> = table.indexes.iter().map(|it| &it.name).collect();
    match names.len() < INDEXES_MAX {
        true => format!("declare an index with the fields \"{fields}\""),
        false => format!(
            "the type has reached its limit of {INDEXES_MAX} indexes, so replace one with the fields \"{fields}\""
        ),
    }
}

/// Returns the declaration of the best index. It is empty if no index would help.
fn declaration(needs: &Needs<'_>, encrypted: bool) -> String {
    let search = needs.searches.first().copied();
    let mut slots = best_slots(needs);
    if slots.is_empty() && search.is_none() {
        slots.extend(needs.filtered_fields().first().map(|slot| (*slot, None)));
    }
    match search.or(needs.bound.searches.first().filter(|_| slots.is_empty())) {
        Some(search) => {
            Vec::from_iter(search.locations.iter().map(|it| format!("{} words", it.path())))
                .join(", ")
        }
        None => describe(needs.bound, &slots, encrypted).join(", "),
    }
}

/// Returns the declaration of an index with all fields of an aggregate query, if there can be one.
fn covering_declaration(needs: &Needs<'_>, encrypted: bool) -> Option<String> {
    let bound = needs.bound;
    let mut slots = best_slots(needs);
    let mut others = needed_slots(bound);
    others.retain(|slot| *slot != KEY_SLOT && slots.iter().all(|it| it.0 != *slot));
    slots.extend(others.into_iter().map(|slot| (slot, None)));
    if slots.is_empty() {
        slots.push((KEY_SLOT, None));
    }
    let has_list = slots.iter().any(|it| bound.fields[it.0].is_list());
    let fields = describe(bound, &slots, encrypted);
    let is_possible = bound.group_by.is_some() && bound.searches.is_empty() && !has_list;
    (is_possible && fields.len() == slots.len()).then(|| fields.join(", "))
}

/// Returns the fields that the query compares for equality, followed by those of its order or its range.
fn best_slots(needs: &Needs<'_>) -> Vec<Advised> {
    let fields = &needs.bound.fields;
    let (equal, ranged): (Vec<_>, Vec<_>) =
        needs.narrowing_fields().into_iter().partition(|it| needs.values(&fields[*it]).is_some());
    let order = needs.order.iter().take_while(|it| fields[it.0].derived.is_none());
    let order: Vec<_> =
        order.map(|(slot, direction)| (*slot, Some(direction.descending))).collect();
    let sorted = match &order[..] {
        // Entries already end with the key, in the direction of their last field.
        [.., (_, last), (KEY_SLOT, of_key)] if last == of_key => order[..order.len() - 1].to_vec(),
        [(KEY_SLOT, _)] if !equal.is_empty() => Vec::new(),
        [] | [(KEY_SLOT, _)] => {
            let extreme = needs.extreme.filter(|it| *it != KEY_SLOT);
            Vec::from_iter(ranged.first().copied().or(extreme).map(|slot| (slot, Some(false))))
        }
        _ => order,
    };
    equal.into_iter().map(|slot| (slot, None)).chain(sorted).collect()
}

/// Returns the declaration of each field that fits into one index with those before it.
fn describe(bound: &Bound, slots: &[Advised], encrypted: bool) -> Vec<String> {
    let mut added = Vec::new();
    let mut texts = Vec::new();
    for &(slot, descending) in slots {
        let field = &bound.fields[slot];
        if check_addition(&added, field).is_err() {
            continue;
        }
        let path = field.path().to_string();
        let same = bound.fields.iter().filter(|it| it.location == field.location);
        let words = [
            Some(path.as_str()),
            same.filter_map(|it| it.cast).map(|it| it.keyword()).next(),
            (descending == Some(true)).then_some("desc"),
            (encrypted && descending.is_some() && slot != KEY_SLOT).then_some("plaintext"),
        ];
        texts.push(words.into_iter().flatten().collect::<Vec<_>>().join(" "));
        added.push(field.clone());
    }
    texts
}
