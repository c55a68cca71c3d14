//! Chooses the indexes for a query.
//!
//! The *baseline* is the best plan that reads one index, or the actors by key. A cursor records its index. A search, an `OR`
//! or an aggregate can have further plans, which give the same rows in the same order. Each page may use another one.

mod access;
mod advice;
mod alternatives;
pub(crate) mod covering;
mod limits;
mod needs;
pub(crate) mod range;

use std::sync::Arc;

use crate::{
    bind::{Bound, Direction},
    cursor::{Cursor, Position, invalid_cursor},
    error::Result,
    filter::Filter,
    index::Index,
    request::Request,
    table::Table,
};
use access::Access;
pub(crate) use advice::advise;
use advice::{index_required, not_ready};
use covering::Covering;
use needs::Needs;
use range::Range;

/// The commits that can change the result of a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interest {
    /// True for every commit of the type.
    pub is_whole_type: bool,
    /// The commits of these actors.
    pub keys: Vec<String>,
    /// The commits of actors that have one of these topics, before or after the commit.
    pub topics: Vec<u64>,
}

/// When a query may read all actors although an index could narrow them down or order them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scan {
    Refused,
    /// For a declared query, whose optional parameters can remove the conditions that its index serves.
    UnlessBuilding,
    Allowed,
}

/// The ways to compute a page.
#[derive(Debug)]
pub(crate) struct Plans {
    /// The baseline's index.
    pub index: Option<u64>,
    /// The slots that form a row's sort key. Empty if the order does not matter.
    pub order: Vec<(usize, Direction)>,
    /// At least one plan. If there are several, the numbers of their entries decide.
    pub candidates: Vec<Plan>,
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// Every matching actor is in at least one source.
    pub sources: Vec<Source>,
    pub gives_order: bool,
    /// True if only the first matching row of each range is needed.
    pub reads_ends: bool,
    /// True if the conditions restrict what is read.
    pub is_narrow: bool,
    /// Set if the index entries have all that the query needs.
    pub covering: Option<Covering>,
    pub interest: Interest,
}

/// Ranges of one index, or of the actors by key.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub index: Option<Arc<Index>>,
    /// The ranges in ascending order.
    pub ranges: Vec<Range>,
    /// The number of leading fields whose values are the same within a range.
    pub equal_fields: usize,
    /// The encoded values of these fields, if the query depends on the clock, including those whose range is still empty.
    pub prefixes: Vec<Vec<u8>>,
}

impl Plans {
    pub(crate) fn new(
        table: &Table,
        bound: &Bound,
        request: &Request,
        cursor: Option<&Cursor>,
    ) -> Result<Self> {
        let needs = Needs::of(bound, request.has_old_nodes);
        let baseline = match cursor {
            Some(cursor) => Some(resume(table, &needs, cursor.index)?),
            None => {
                accesses(table, &needs).filter(Access::is_ready).max_by_key(|it| it.rank(table))
            }
        };
        let index = baseline.as_ref().and_then(|it| it.index).map(|it| it.id);
        let is_by_key = baseline.as_ref().is_some_and(Access::has_keys);
        let is_unordered = needs.order.is_empty() && bound.group_by.is_none();
        // Rows without an order come in the baseline's order. Other plans can reproduce that only for the order of the keys.
        let position = cursor.map(|it| &it.position);
        let must_keep_baseline = is_by_key
            || is_unordered && index.is_some()
            || is_unordered && position.is_none() && request.has_old_nodes
            || matches!(position, Some(Position::AfterEntry { .. }));
        let by_key = needs.ordered_by_key();
        let ordered = if is_unordered && !must_keep_baseline { &by_key } else { &needs };
        let others = match must_keep_baseline {
            true => Vec::new(),
            false => alternatives::find(table, ordered, &|it| it.is_ready()),
        };
        if baseline.is_none() && others.is_empty() {
            check_scan(table, &needs, request.scan)?;
        }
        let needs = if others.is_empty() && position.is_none() { &needs } else { ordered };
        let baseline =
            baseline.filter(|it| it.index.is_some()).unwrap_or_else(|| Access::by_key(needs));
        let covering = covering::find(table, needs, &baseline, request);
        let baseline = covering.unwrap_or_else(|| baseline.plan());
        let candidates = alternatives::shortlist(others, baseline, !needs.order.is_empty());
        Ok(Self { index, order: needs.order.clone(), candidates })
    }

    /// Returns the most selective of the candidates' interests. Each of them includes all matching actors.
    pub(crate) fn interest(&self) -> Interest {
        let interests = self.candidates.iter().map(|it| &it.interest);
        interests.min_by_key(|it| it.is_whole_type).cloned().unwrap_or_default()
    }
}

impl Plan {
    /// Returns true if the plan costs little even when many actors match.
    pub(crate) fn scales(&self, is_ordered: bool) -> bool {
        (is_ordered && self.gives_order) || self.reads_ends || self.covering.is_some()
    }
}

/// Checks that an index, ready or not, supports the query.
pub(crate) fn check(table: &Table, bound: &Bound) -> Result<()> {
    let needs = Needs::of(bound, false);
    let is_supported = accesses(table, &needs).next().is_some()
        || reads_all_anyway(table, &needs)
        || !alternatives::find(table, &needs, &|_| true).is_empty();
    if is_supported { Ok(()) } else { Err(index_required(table, &needs)) }
}

/// Checks that a query for which no index is ready may read all actors.
fn check_scan(table: &Table, needs: &Needs<'_>, scan: Scan) -> Result<()> {
    if scan == Scan::Allowed || reads_all_anyway(table, needs) {
        return Ok(());
    }
    let others = alternatives::find(table, needs, &|_| true);
    let of_others = others.iter().flat_map(|it| &it.sources).filter_map(|it| it.index.as_ref());
    let mut indexes = accesses(table, needs).filter_map(|it| it.index).chain(of_others);
    if let Some(error) = indexes.find_map(|it| not_ready(table, it)) {
        return Err(error);
    }
    if scan == Scan::Refused {
        let mut error = index_required(table, needs);
        error.message.push_str(". To read every actor instead, set allowScan");
        return Err(error);
    }
    Ok(())
}

/// Returns the baseline of the first page.
fn resume<'a>(table: &'a Table, needs: &'a Needs<'a>, index: Option<u64>) -> Result<Access<'a>> {
    let Some(id) = index else { return Ok(Access::by_key(needs)) };
    let removed = || invalid_cursor("the cursor uses an index that was removed");
    let index = table.indexes.iter().find(|it| it.id == id).ok_or_else(removed)?;
    let access = Access::by_index(needs, index).ok_or_else(removed)?;
    not_ready(table, index).map_or(Ok(access), Err)
}

/// Returns the ways to read one index that are better than reading all actors.
fn accesses<'a>(table: &'a Table, needs: &'a Needs<'a>) -> impl Iterator<Item = Access<'a>> {
    let indexes = table.indexes.iter().filter_map(|index| Access::by_index(needs, index));
    indexes
        .chain([Access::by_key(needs)])
        .filter(|it| it.is_useful() && it.index.is_none_or(|index| table.is_current(index)))
}

/// Returns true if no index could do better than the order of the keys. A filter such as `status != 'sold'` must still
/// use an indexed field, so that only fields that the type has declared searchable cause scans.
fn reads_all_anyway(table: &Table, needs: &Needs<'_>) -> bool {
    let bound = needs.bound;
    let filtered = needs.filtered_fields().into_iter().map(|slot| &bound.fields[slot].location);
    let filtered: Vec<_> =
        filtered.chain(bound.searches.iter().flat_map(|it| &it.locations)).collect();
    let is_indexed = table.indexes.iter().any(|index| filtered.iter().any(|it| index.has(it)));
    matches!(bound.filter, Filter::Constant(false))
        || (needs.order.len() <= 1
            && needs.narrowing_fields().is_empty()
            && needs.searches.is_empty()
            && (filtered.is_empty() || is_indexed))
}
