//! Reads the actors in a plan's ranges.
//!
//! A query without an order takes rows as the ranges return them. An ordered query keeps the best rows so far, and stops
//! when no unread row can sort before them. That one rule covers an index in the right order, merged ranges of one or
//! several indexes, cut values and a full sort. They differ only in how much a range's position reveals about its unread
//! rows.

use bytes::Bytes;

use super::{
    collector::{Collector, Ending, after_anchor},
    prepared::Prepared,
    read::{Read, Span},
    scanner::Scanner,
};
use crate::{
    cursor::{Position, SORT_KEY_BYTES_MAX},
    document::Document,
    error::Result,
    index::may_be_cut,
    plan::{Plan, Source, range::Range},
    row::Row,
    value::sortable::successor,
};

/// The most rows in one read: the largest page, and one row that shows whether more follow.
const READ_ROWS_MAX: usize = callboard_types::limits::QUERY_PAGE_ROWS_MAX + 1;
/// The index entries of one actor that count as one more actor. They are computed again for each entry that is read.
const BUDGET_ENTRIES: usize = 64;

#[derive(Debug)]
pub(super) struct ActorScan {
    scanner: Scanner,
    /// The key and the hash from [`Position::AfterRow`], until that row has been found.
    anchor: Option<(String, u128)>,
    /// The position after the last entry that was examined.
    examined: Option<Position>,
    is_over_budget: bool,
}

impl ActorScan {
    pub(super) fn new(prepared: &Prepared, plan: &Plan, collector: &Collector) -> Self {
        let is_grouped = prepared.bound.group_by.is_some();
        let expected_rows = match is_grouped {
            true if plan.reads_ends => 1,
            true => READ_ROWS_MAX,
            false => prepared.extent.rows.saturating_add(1),
        };
        let mut scanner = Scanner::new(plan, prepared.is_ordered(), expected_rows, READ_ROWS_MAX);
        let mut anchor = None;
        match prepared.position.as_ref().filter(|_| !is_grouped) {
            Some(Position::AfterEntry { value, key }) => {
                scanner.restrict(|it| it.skip_through(value, key.as_bytes()));
            }
            Some(Position::AtSortKey(_)) => scanner.restrict(|it| it.seek(&collector.top.floor)),
            Some(Position::AfterRow { key, hash }) => anchor = Some((key.clone(), *hash)),
            None => {}
        }
        Self { scanner, anchor, examined: None, is_over_budget: false }
    }

    pub(super) fn next_read(
        &self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &Collector,
    ) -> Option<Read> {
        if let Some((key, _)) = &self.anchor {
            let [from, to] = [key.clone().into_bytes(), successor(key.as_bytes())]
                .map(|it| (Bytes::new(), it.into()));
            return Some(Read::Actors(Span { index: None, from, to, descending: false, limit: 1 }));
        }
        if self.is_over_budget || self.is_complete(prepared, collector) {
            return None;
        }
        // One row beyond the budget shows whether the budget was too small.
        let rows_max = prepared.budget.saturating_sub(collector.scanned()) as usize + 1;
        self.scanner.next_span(plan, rows_max).map(Read::Actors)
    }

    pub(super) fn feed(
        &mut self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &mut Collector,
        (rows, more): (&[(&[u8], Document<'_>)], bool),
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        // This read only fetched the cursor's row, to find the sort key at which the page starts.
        if let Some((_, hash)) = self.anchor.take() {
            let visible = rows.iter().filter(|it| is_visible(it.1.key));
            let sort_keys = visible.map(|it| prepared.sort_key(&prepared.row(it.1)));
            collector.top.floor = after_anchor(sort_keys, hash)?;
            self.scanner.restrict(|range| range.seek(&collector.top.floor));
            return Ok(());
        }
        let mut examined = 0;
        for &(value, document) in rows {
            self.is_over_budget = collector.scanned() >= prepared.budget;
            if self.is_over_budget || self.is_complete(prepared, collector) {
                break;
            }
            examined += 1;
            collector.charge_actor(document);
            let row = prepared.row(document);
            let matches = is_visible(document.key)
                && collector.matches(prepared, &row)
                && self.is_first_visit(prepared, plan, collector, value, &row);
            if matches {
                collector.add(prepared, &row, value)?;
            }
            if matches && plan.reads_ends && !may_be_cut(value) {
                self.scanner.finish_range();
                return Ok(());
            }
        }
        let last = rows[..examined].last();
        if let Some((value, document)) = last {
            self.examined =
                Some(Position::AfterEntry { value: value.to_vec(), key: document.key.to_owned() });
        }
        if rows.is_empty() || (examined == rows.len() && !more) {
            self.scanner.finish_range();
        } else if let Some((value, document)) = last {
            self.scanner.advance(value, document.key);
        }
        Ok(())
    }

    /// Returns true if `value` is the actor's first entry within the plan. Its other entries, and stale ones, do not count.
    fn is_first_visit(
        &self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &mut Collector,
        value: &[u8],
        row: &Row<'_>,
    ) -> bool {
        // An ordered query needs no such check: it places each actor by its state, whichever entry led to it.
        if prepared.is_ordered() {
            return true;
        }
        let key = row.reader.document.key.as_bytes();
        let current = self.scanner.source();
        let mut first_entry = |source: &Source| {
            let Some(index) = &source.index else {
                let is_planned = |it: &Range| it.contains(&[], key);
                return (plan.sources.len() == 1 || source.ranges.iter().any(is_planned))
                    .then(Bytes::new);
            };
            let entries = index.entries(&row.reader);
            collector.charge((entries.len() / BUDGET_ENTRIES) as u64);
            entries.into_iter().map(|it| it.value).find(|value| {
                let after = source.ranges.partition_point(|it| it.from.0[..] <= value[..]);
                source.ranges[..after].last().is_some_and(|it| it.contains(value, key))
            })
        };
        plan.sources[..current].iter().all(|it| first_entry(it).is_none())
            && first_entry(&plan.sources[current]).is_some_and(|it| it == value)
    }

    /// Returns true if unread rows can change neither the page nor whether another page follows.
    fn is_complete(&self, prepared: &Prepared, collector: &Collector) -> bool {
        let Some(frontier) = self.scanner.frontier() else { return true };
        let top = &collector.top;
        let reaches_limit = prepared.extent.is_last && top.is_full();
        let decisive = if reaches_limit { Some(top.last_sort_key()) } else { top.ceiling() };
        decisive.is_some_and(|sort_key| !prepared.is_ordered() || sort_key <= frontier)
    }

    /// Decides how the page ends, after the last read.
    pub(super) fn finish(
        &mut self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &mut Collector,
    ) -> Result<()> {
        let is_complete = self.is_complete(prepared, collector);
        if prepared.bound.group_by.is_some() {
            return collector.finish_groups(prepared, plan, is_complete);
        }
        collector.ending = match is_complete {
            true => Ending::Complete,
            false if prepared.bound.is_ranked() => Ending::RankedInPart,
            false => Ending::Interrupted(self.interrupt(prepared, plan, collector)?),
        };
        Ok(())
    }

    /// Ends the page where the budget ran out, and keeps only the rows whose place is certain.
    fn interrupt(
        &mut self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &mut Collector,
    ) -> Result<Position> {
        if let Some(position) = self.examined.take().filter(|_| !prepared.is_ordered()) {
            return Ok(position);
        }
        let top = &mut collector.top;
        let frontier = self.scanner.frontier().unwrap_or_default();
        let frontier = &frontier[..frontier.len().min(SORT_KEY_BYTES_MAX)];
        let lost_all_rows = top.truncate(frontier) && top.len() == 0;
        if frontier <= &top.floor[..] || (lost_all_rows && !plan.gives_order) {
            return Err(
                prepared.over_budget(plan, "sorting only some actors would give a wrong order")
            );
        }
        Ok(Position::AtSortKey(frontier.to_vec()))
    }
}
