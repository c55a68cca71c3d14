//! Finds the plans that use the words of a search, or one index for each alternative of an `OR`.

use callboard_types::limits::QUERY_ALTERNATIVES_MAX;

use super::{
    Interest, Plan,
    access::Access,
    accesses,
    needs::{Needs, RANGES_MAX},
};
use crate::{filter::Filter, table::Table};

/// The most plans of which one query counts the entries.
const PLANS_MAX: usize = 12;

type IsUsable<'a> = &'a dyn Fn(&Access<'_>) -> bool;

/// Returns plans that are all narrow.
pub(super) fn find(table: &Table, needs: &Needs<'_>, is_usable: IsUsable<'_>) -> Vec<Plan> {
    let mut plans = by_words(table, needs, is_usable);
    for filter in needs.bound.filter.conjuncts() {
        if matches!(filter, Filter::Any(_)) {
            plans.extend(union(table, needs, filter, is_usable));
        }
    }
    plans.truncate(PLANS_MAX);
    plans
}

/// Appends the baseline, unless it is certainly worse than the other plans.
pub(super) fn shortlist(mut others: Vec<Plan>, baseline: Plan, is_ordered: bool) -> Vec<Plan> {
    if others.is_empty() || baseline.is_narrow || baseline.scales(is_ordered) {
        others.push(baseline);
    }
    others
}

/// Returns one plan for each word that a matching actor must have.
pub(super) fn by_words(table: &Table, needs: &Needs<'_>, is_usable: IsUsable<'_>) -> Vec<Plan> {
    let words = needs
        .searches
        .iter()
        .flat_map(|search| search.index_tests.iter().map(move |it| (*search, it)));
    let plans = words.filter_map(|word| {
        let needs = Needs { word: Some(word), ..needs.clone() };
        let usable = accesses(table, &needs).filter(|it| it.has_words() && is_usable(it));
        usable.max_by_key(|it| it.rank(table)).map(|it| it.plan())
    });
    plans.take(PLANS_MAX).collect()
}

/// Returns `None` unless an index narrows down each alternative.
fn union(table: &Table, needs: &Needs<'_>, any: &Filter, is_usable: IsUsable<'_>) -> Option<Plan> {
    let mut union = Plan {
        sources: Vec::new(),
        gives_order: true,
        reads_ends: false,
        is_narrow: true,
        covering: None,
        interest: Interest::default(),
    };
    for alternative in of(any)? {
        let own = Needs::of_filters(needs.bound, &alternative);
        let combined = needs.and(&own);
        let usable =
            accesses(table, &combined).filter(|it| it.is_narrowed_by(&own) && is_usable(it));
        let best = usable.max_by_key(|it| it.rank(table)).map(|it| it.plan());
        let by_word = || {
            let searching = Needs { searches: own.searches.clone(), ..combined.clone() };
            by_words(table, &searching, is_usable).into_iter().next()
        };
        let Plan { sources, gives_order, interest, .. } = by_word().or(best)?;
        union.sources.extend(sources);
        union.gives_order &= gives_order;
        union.interest.is_whole_type |= interest.is_whole_type;
        union.interest.keys.extend(interest.keys);
        union.interest.topics.extend(interest.topics);
    }
    let ranges: usize = union.sources.iter().map(|it| it.ranges.len()).sum();
    (ranges <= 2 * RANGES_MAX).then_some(union)
}

/// Rewrites a filter as alternatives, each of which is a list of conditions without `OR`. Returns `None` if there are too
/// many.
pub(super) fn of(filter: &Filter) -> Option<Vec<Vec<&Filter>>> {
    let found = match filter {
        Filter::Any(parts) => parts.iter().map(of).collect::<Option<Vec<_>>>()?.concat(),
        Filter::All(parts) => {
            let mut combined = vec![Vec::new()];
            for part in parts {
                // Leaving a condition out only reads more actors, so a large one does not prevent the plan.
                let fits = |it: &Vec<_>| it.len() * combined.len() <= QUERY_ALTERNATIVES_MAX;
                let Some(of_part) = of(part).filter(fits) else { continue };
                let pairs =
                    combined.iter().flat_map(|a| of_part.iter().map(move |b| [&a[..], b].concat()));
                combined = pairs.collect();
            }
            combined
        }
        single => vec![vec![single]],
    };
    Some(found).filter(|it| it.len() <= QUERY_ALTERNATIVES_MAX)
}
