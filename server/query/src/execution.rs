//! Runs one page of a query as a state machine: the caller performs the reads and feeds their rows back.
//!
//! A query without an order takes rows as the ranges return them. An ordered query keeps the best rows so far, and stops
//! when no unread row can sort before them. That one rule covers an index in the right order, merged ranges, cut values
//! and a full sort. They differ only in how much a range's position reveals about its unread rows.

mod groups;
mod prepared;
mod scanner;
mod top_rows;

use std::sync::Arc;

use bytes::Bytes;
use callboard_types::{CallError, ErrorKind, Millis, access::Principal};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    cursor::{Position, SORT_KEY_BYTES_MAX, invalid_cursor},
    document::Document,
    error::{Result, invalid_query},
    index::{Entry, may_be_cut},
    page::Page,
    plan::{Interest, Plan},
    reply::{ROWS_BYTES_MAX, encode_row},
    request::Request,
    table::Table,
    value::sortable::successor,
};
use groups::Groups;
use prepared::Prepared;
pub use scanner::Read;
use scanner::{READ_ROWS_MAX, Scanner};
use top_rows::{Candidate, TopRows};

/// The bytes of state that count as one more actor in the scan budget.
const BUDGET_STATE_BYTES: usize = 4 * 1024;
/// The index entries of one actor that count as one more actor. They are computed again for each entry that is read.
const BUDGET_ENTRIES: usize = 64;

/// The computation of one page.
#[derive(Debug)]
pub struct Execution {
    prepared: Prepared,
    scanner: Scanner,
    top: TopRows,
    groups: Option<Groups>,
    /// The key and the hash from [`Position::AfterRow`], until that row has been found.
    anchor: Option<(String, u128)>,
    /// The position after the last entry that was examined.
    examined: Option<Position>,
    scanned: u64,
    is_over_budget: bool,
}

impl Execution {
    /// Binds the parameters and chooses an index.
    ///
    /// # Errors
    /// Fails if the query, a parameter or the cursor does not fit the table, or if no ready index supports the query.
    pub fn new(
        table: &Arc<Table>,
        request: &Request,
        caller: Option<&Principal>,
        now: Millis,
    ) -> Result<Self> {
        let (prepared, position) = Prepared::new(table, request, caller, now)?;
        let groups = Groups::new(&prepared.bound);
        let expected_rows = match &groups {
            Some(_) if prepared.plan.reads_ends => 1,
            Some(_) => READ_ROWS_MAX,
            None => prepared.extent.rows.saturating_add(1),
        };
        let mut execution = Self {
            scanner: Scanner::new(&prepared.plan, expected_rows),
            top: TopRows::new(prepared.extent.rows, prepared.extent.bytes_max),
            prepared,
            groups,
            anchor: None,
            examined: None,
            scanned: 0,
            is_over_budget: false,
        };
        match position {
            Some(Position::AfterEntry { value, key }) => {
                execution.scanner.restrict(|it| it.skip_through(&value, key.as_bytes()));
            }
            Some(Position::AtSortKey(sort_key)) => execution.start_at(sort_key),
            Some(Position::AfterRow { key, hash }) => execution.anchor = Some((key, hash)),
            None => {}
        }
        Ok(execution)
    }

    /// Returns the id of the chosen index.
    #[must_use]
    pub fn index(&self) -> Option<u64> {
        self.prepared.index()
    }

    /// Returns the commits that can change the result.
    #[must_use]
    pub fn interest(&self) -> Interest {
        self.prepared.plan.interest.clone()
    }

    /// Returns the read to perform next, or `None` if the page can be finished. All reads must use one snapshot.
    #[must_use]
    pub fn next_read(&self) -> Option<Read> {
        if let (Some((key, _)), None) = (&self.anchor, &self.groups) {
            let [from, to] = [key.clone().into_bytes(), successor(key.as_bytes())]
                .map(|it| (Bytes::new(), it.into()));
            return Some(Read { index: None, from, to, descending: false, limit: 1 });
        }
        if self.is_over_budget || self.is_complete() {
            return None;
        }
        // One row beyond the budget shows whether the budget was too small.
        self.scanner
            .next_read(self.index(), self.prepared.budget.saturating_sub(self.scanned) as usize + 1)
    }

    /// Takes the result of [`next_read`](Self::next_read): each entry's value and actor, and whether more may follow.
    /// Actors whose key `is_visible` rejects are ignored.
    ///
    /// # Errors
    /// Fails if an aggregate cannot be computed, or if the cursor turns out to be stale.
    pub fn feed(
        &mut self,
        rows: &[(&[u8], Document<'_>)],
        more: bool,
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        // This read only fetched the cursor's row, to find the sort key at which the page starts.
        if let Some((_, hash)) = self.anchor.take_if(|_| self.groups.is_none()) {
            let visible = rows.iter().filter(|it| is_visible(it.1.key));
            let floor = after_anchor(
                visible.map(|it| self.prepared.sort_key(&self.prepared.row(it.1))),
                hash,
            )?;
            self.start_at(floor);
            return Ok(());
        }
        let mut examined = 0;
        for &(value, document) in rows {
            self.is_over_budget = self.scanned >= self.prepared.budget;
            if self.is_over_budget || self.is_complete() {
                break;
            }
            examined += 1;
            self.scanned += 1 + (document.state.len() / BUDGET_STATE_BYTES) as u64;
            let matches = is_visible(document.key) && self.examine(value, document)?;
            if matches && self.prepared.plan.reads_ends && !may_be_cut(value) {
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

    /// Returns the page.
    ///
    /// # Errors
    /// Fails if the budget was too small for a correct page, or if a row does not fit the reply.
    pub fn finish(mut self) -> Result<Page> {
        let is_complete = self.is_complete();
        let extent = self.prepared.extent;
        if let Some(groups) = self.groups.take() {
            if !is_complete {
                return Err(self
                    .prepared
                    .over_budget("an aggregate of only some actors would be wrong"));
            }
            self.offer_groups(&groups)?;
        }
        let position = if is_complete { self.top.next_position() } else { Some(self.interrupt()?) };
        let Self { prepared, top, scanned, .. } = self;
        let reply = prepared.query.output.as_ref();
        let is_full = top.is_full();
        let partial = !is_complete && !is_full;
        if partial && !(extent.may_be_short && reply.is_none_or(|it| it.has_partial())) {
            return Err(prepared.over_budget(
                "a partial page needs the fields page_token, \
                 next_page_token and partial, and no page number",
            ));
        }
        let next = position
            .filter(|_| !(is_full && extent.is_last))
            .map(|it| prepared.next(it, top.len()));
        let rows = top.into_rows(extent.skip)?;
        let loses_rows =
            next.is_some() && (extent.must_be_last || (!is_full && !extent.may_be_short));
        if loses_rows || rows.iter().map(Vec::len).sum::<usize>() > ROWS_BYTES_MAX {
            let message = "the rows do not fit into one reply; set a smaller page size or a LIMIT, \
                 or page with page_token and next_page_token";
            return Err(CallError::new(ErrorKind::PayloadTooLarge, message));
        }
        if rows.len() > 1 && reply.is_some_and(|it| it.rows_field().is_none()) {
            return Err(invalid_query(
                "the query found several rows, but its reply has no repeated field for them",
            ));
        }
        let index_name = prepared.plan.index.map(|it| it.name.clone());
        Ok(Page {
            query: prepared.query,
            rows,
            next,
            partial,
            incomplete: None,
            is_ad_hoc: prepared.is_ad_hoc,
            index_name,
            scanned,
        })
    }

    fn start_at(&mut self, sort_key: Vec<u8>) {
        if self.groups.is_none() {
            self.scanner.restrict(|range| range.seek(&sort_key));
        }
        self.top.floor = sort_key;
    }

    /// Returns true if unread rows can change neither the page nor whether another page follows.
    fn is_complete(&self) -> bool {
        let Some(frontier) = self.scanner.frontier() else { return true };
        let reaches_limit = self.prepared.extent.is_last && self.top.is_full();
        let decisive =
            if reaches_limit { Some(self.top.last_sort_key()) } else { self.top.ceiling() };
        decisive.is_some_and(|sort_key| self.prepared.plan.order.is_empty() || sort_key <= frontier)
    }

    /// Adds an actor to the result if it matches. Returns true if it does.
    fn examine(&mut self, value: &[u8], document: Document<'_>) -> Result<bool> {
        let Prepared { query, bound, plan, .. } = &self.prepared;
        let row = self.prepared.row(document);
        if !bound.filter.matches(&row) {
            return Ok(false);
        }
        // An ordered query needs no such check: it places each actor by its state, whichever entry led to it.
        let is_ordered = !plan.order.is_empty();
        if let Some(index) = plan.index.as_ref().filter(|_| !is_ordered) {
            let entries = index.entries(&row.reader);
            self.scanned += (entries.len() / BUDGET_ENTRIES) as u64;
            if !is_first_entry(plan, &entries, value, document.key) {
                return Ok(false);
            }
        }
        if let Some(groups) = &mut self.groups {
            return groups.add(&row, bound).map(|()| true);
        }
        let sort_key = if is_ordered {
            self.prepared.sort_key(&row)
        } else {
            self.scanned.to_be_bytes().to_vec()
        };
        let columns = bound.columns.iter().map(|it| row.reader.column(&bound.fields[it.slot]));
        self.top.offer(sort_key, || Candidate {
            encoded: encode_row(query, columns, Some(&row.reader)),
            key: document.key.to_owned(),
            entry: (!is_ordered).then(|| value.to_vec()),
        });
        Ok(true)
    }

    fn offer_groups(&mut self, groups: &Groups) -> Result<()> {
        let Prepared { query, bound, .. } = &self.prepared;
        if let Some((_, hash)) = self.anchor {
            self.top.floor = after_anchor(groups.iter().map(|it| it.sort_key(bound)), hash)?;
        }
        for group in groups.iter() {
            let columns = bound
                .columns
                .iter()
                .map(|it| bound.column_type(*it).present(group.value(*it)).to_json());
            let candidate = || Candidate {
                encoded: encode_row(query, columns, None),
                key: String::new(),
                entry: None,
            };
            self.top.offer(group.sort_key(bound), candidate);
        }
        Ok(())
    }

    /// Ends the page where the budget ran out, and keeps only the rows whose place is certain.
    fn interrupt(&mut self) -> Result<Position> {
        let plan = &self.prepared.plan;
        if let Some(position) = self.examined.take().filter(|_| plan.order.is_empty()) {
            return Ok(position);
        }
        let frontier = self.scanner.frontier().unwrap_or_default();
        let frontier = &frontier[..frontier.len().min(SORT_KEY_BYTES_MAX)];
        let lost_all_rows = self.top.truncate(frontier) && self.top.len() == 0;
        if frontier <= &self.top.floor[..] || (lost_all_rows && !plan.gives_order) {
            return Err(self
                .prepared
                .over_budget("sorting only some actors would give a wrong order"));
        }
        Ok(Position::AtSortKey(frontier.to_vec()))
    }
}

/// Returns true if `value` is the actor's first entry within the plan. Its other entries, and stale ones, do not count.
fn is_first_entry(plan: &Plan, entries: &[Entry], value: &[u8], key: &str) -> bool {
    let is_planned = |entry: &&Entry| {
        let after = plan.ranges.partition_point(|it| it.from.0[..] <= entry.value[..]);
        plan.ranges[..after].last().is_some_and(|it| it.contains(&entry.value, key.as_bytes()))
    };
    entries.iter().find(is_planned).is_some_and(|it| it.value == value)
}

/// Returns the lowest sort key after the one with this hash.
fn after_anchor(mut sort_keys: impl Iterator<Item = Vec<u8>>, hash: u128) -> Result<Vec<u8>> {
    let start = sort_keys.find(|it| xxh3_128(it) == hash).map(|it| successor(&it));
    start.ok_or_else(|| {
        invalid_cursor(
            "the last row of the previous page has changed, \
                 and its values were too long for the cursor",
        )
    })
}
