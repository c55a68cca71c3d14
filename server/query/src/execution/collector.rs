//! Collects the matching rows or groups into a page, and keeps track of the scan budget.

use callboard_types::{CallError, ErrorKind, queries::Incomplete};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    groups::Groups,
    lookups::Unfinished,
    prepared::Prepared,
    top_rows::{Candidate, Content, TopRows},
};
use crate::{
    clock::ClockUse,
    cursor::{Position, invalid_cursor},
    document::Document,
    error::{Result, invalid_query},
    page::Page,
    plan::Plan,
    reply::{ROWS_BYTES_MAX, encode_row},
    row::Row,
    value::sortable::successor,
};

/// The bytes of state that count as one more actor in the scan budget.
const BUDGET_STATE_BYTES: usize = 4 * 1024;
/// The number of entries without their actors that count as one actor.
pub(super) const ENTRIES_PER_ACTOR: u64 = 100;

#[derive(Debug)]
pub(super) struct Collector {
    pub top: TopRows,
    pub clock: ClockUse,
    pub ending: Ending,
    groups: Option<Groups>,
    actors: u64,
    entries: u64,
}

/// Why the scan has ended.
#[derive(Debug)]
pub(super) enum Ending {
    Complete,
    /// The budget ran out, and the next page starts here.
    Interrupted(Position),
    /// The budget ran out, and the page has the best matches among the actors that were read.
    RankedInPart,
}

/// Returns what reading an actor counts in the scan budget.
pub(super) fn cost(document: Document<'_>) -> u64 {
    1 + (document.state.len() / BUDGET_STATE_BYTES) as u64
}

impl Collector {
    pub(super) fn new(prepared: &Prepared) -> Self {
        let mut top = TopRows::new(prepared.extent.rows, prepared.extent.bytes_max);
        if let Some(Position::AtSortKey(sort_key)) = &prepared.position {
            top.floor.clone_from(sort_key);
        }
        // A cursor keeps the time of the first page.
        let follows_clock = prepared.is_live && prepared.position.is_none();
        let can_mark = prepared.query.output.as_ref().is_none_or(|it| it.has_partial());
        Self {
            top,
            clock: if follows_clock { prepared.bound.clock.clone() } else { ClockUse::default() },
            ending: Ending::Complete,
            groups: Groups::new(&prepared.bound, prepared.is_live && can_mark),
            actors: 0,
            entries: 0,
        }
    }

    /// Returns how much of the scan budget is used.
    pub(super) fn scanned(&self) -> u64 {
        self.actors + self.entries / ENTRIES_PER_ACTOR
    }

    pub(super) fn charge(&mut self, actors: u64) {
        self.actors += actors;
    }

    pub(super) fn charge_actor(&mut self, document: Document<'_>) {
        self.charge(cost(document));
    }

    pub(super) fn charge_entries(&mut self, entries: u64) {
        self.entries += entries;
    }

    /// Returns true if a row that the caller may see passes the filter now.
    pub(super) fn matches(&mut self, prepared: &Prepared, row: &Row<'_>) -> bool {
        self.clock.observe(row);
        prepared.bound.filter.matches(row)
    }

    /// Adds a matching actor that was found through the index entry `value`.
    pub(super) fn add(&mut self, prepared: &Prepared, row: &Row<'_>, value: &[u8]) -> Result<()> {
        if self.groups.is_some() {
            return self.add_to_groups(prepared, row, 1);
        }
        let Prepared { query, bound, .. } = prepared;
        let sort_key = match prepared.is_ordered() {
            true => prepared.sort_key(row),
            false => self.actors.to_be_bytes().to_vec(),
        };
        self.top.offer(sort_key, || {
            let columns = bound.columns.iter().map(|it| row.column(it.slot));
            let content = match bound.lookups.is_empty() {
                true => Content::Encoded(encode_row(query, columns, Some(&row.reader))),
                false => Content::Unfinished(Unfinished::new(bound, columns, |it| {
                    row.reader.values_with_gaps(&bound.fields[it])
                })),
            };
            let entry = (!prepared.is_ordered()).then(|| value.to_vec());
            Candidate { content, key: row.reader.document.key.to_owned(), entry }
        });
        Ok(())
    }

    /// Adds `count` matching actors that all have the values of `row`.
    pub(super) fn add_to_groups(
        &mut self,
        prepared: &Prepared,
        row: &Row<'_>,
        count: u64,
    ) -> Result<()> {
        self.groups.as_mut().map_or(Ok(()), |it| it.add(&prepared.bound, row, count))
    }

    /// Turns the groups into the rows of the page.
    pub(super) fn finish_groups(
        &mut self,
        prepared: &Prepared,
        plan: &Plan,
        is_complete: bool,
    ) -> Result<()> {
        let Prepared { query, bound, .. } = prepared;
        if !is_complete {
            return Err(
                prepared.over_budget(plan, "an aggregate of only some actors would be wrong")
            );
        }
        let Some(groups) = &self.groups else { return Ok(()) };
        if let Some(Position::AfterRow { hash, .. }) = prepared.position {
            self.top.floor = after_anchor(groups.iter().map(|it| it.sort_key(bound)), hash)?;
        }
        for group in groups.iter().filter(|it| it.passes_having(bound)) {
            self.top.offer(group.sort_key(bound), || {
                let columns = bound.columns.iter().map(|it| group.column(bound, *it));
                let content = match bound.lookups.is_empty() {
                    true => Content::Encoded(encode_row(query, columns, None)),
                    false => Content::Unfinished(Unfinished::new(bound, columns, |it| {
                        vec![group.field(it)]
                    })),
                };
                Candidate { content, key: String::new(), entry: None }
            });
        }
        Ok(())
    }

    pub(super) fn into_page(self, prepared: &Prepared, plan: &Plan) -> Result<Page> {
        let scanned = self.scanned();
        let Self { top, ending, groups, .. } = self;
        let extent = prepared.extent;
        let reply = prepared.query.output.as_ref();
        let is_full = top.is_full();
        let (position, partial) = match ending {
            Ending::Complete => (top.next_position(), false),
            Ending::RankedInPart => (top.next_position(), true),
            Ending::Interrupted(position) => (Some(position), !is_full),
        };
        let may_be_partial = extent.may_be_short || prepared.bound.is_ranked();
        if partial && !(may_be_partial && reply.is_none_or(|it| it.has_partial())) {
            let reason = "a partial page needs the fields page_token, next_page_token and partial, and no page number";
            return Err(prepared.over_budget(plan, reason));
        }
        let next = position
            .filter(|_| !(is_full && extent.is_last))
            .map(|it| prepared.next(it, top.len()));
        let is_cut_by_size = next.is_some() && !is_full && top.ceiling().is_some();
        let rows = top.into_rows(extent.skip)?;
        let is_too_large = rows.iter().map(Vec::len).sum::<usize>() > ROWS_BYTES_MAX;
        if extent.is_list && is_cut_by_size && !partial {
            let message = format!(
                "a list may have {ROWS_BYTES_MAX} bytes, and only its first {} rows fit; select fewer columns, or \
                 start another list at the last cursor",
                rows.len()
            );
            return Err(
                CallError::new(ErrorKind::PayloadTooLarge, message).with("limit", ROWS_BYTES_MAX)
            );
        }
        let loses_rows =
            next.is_some() && (extent.must_be_last || (!is_full && !extent.may_be_short));
        if loses_rows || is_too_large {
            let message = "the rows do not fit into one reply; set a smaller page size or a LIMIT, \
                 or page with page_token and next_page_token";
            return Err(CallError::new(ErrorKind::PayloadTooLarge, message));
        }
        if rows.len() > 1 && reply.is_some_and(|it| it.rows_field().is_none()) {
            return Err(invalid_query(
                "the query found several rows, but its reply has no repeated field for them",
            ));
        }
        let mut indexes = plan.sources.iter().filter_map(|it| it.index.as_ref());
        let page = Page {
            query: prepared.query.clone(),
            rows,
            next,
            partial,
            incomplete: None,
            is_ad_hoc: prepared.is_ad_hoc,
            index_name: indexes.next().map(|it| it.name.clone()),
            scanned,
        };
        Ok(page.marked(groups.filter(|it| it.has_skipped_value).map(|_| Incomplete::NotANumber)))
    }
}

/// Returns the lowest sort key after the one with this hash.
pub(super) fn after_anchor(
    mut sort_keys: impl Iterator<Item = Vec<u8>>,
    hash: u128,
) -> Result<Vec<u8>> {
    let start = sort_keys.find(|it| xxh3_128(it) == hash).map(|it| successor(&it));
    start.ok_or_else(|| {
        invalid_cursor(
            "the last row of the previous page has changed, \
                 and its values were too long for the cursor",
        )
    })
}
