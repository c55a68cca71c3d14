//! The part of an execution that is fixed before the first read: parameters, plan, and the extent of the page.

use std::sync::Arc;

use callboard_types::{
    CallError, Millis,
    access::Principal,
    limits::{PAGE_BYTES, QUERY_MEMORY_BYTES_MAX, QUERY_PAGE_ROWS_DEFAULT, QUERY_PAGE_ROWS_MAX},
};
use ring::digest;

use crate::{
    bind::Bound,
    cursor::{Cursor, Position, invalid_cursor},
    document::{Document, Reader, Row},
    error::{Result, invalid_argument, over_budget},
    page::Next,
    parameters::{NOW, Parameter, Parameters, is_from_caller},
    plan::Plan,
    query::Query,
    request::Request,
    table::Table,
    value::{Value, sortable},
};

#[derive(Debug)]
pub(super) struct Prepared {
    table: Arc<Table>,
    pub query: Query,
    pub bound: Bound,
    pub plan: Plan,
    pub extent: Extent,
    pub budget: u64,
    pub is_ad_hoc: bool,
    /// Identifies the query and its parameters, to which cursors are bound.
    scope: digest::Digest,
    has_legacy_cursor: bool,
    now: i64,
    returned: u64,
}

/// The rows that belong to the page, counted from the cursor.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// The number of rows before a numbered page.
    pub skip: usize,
    /// The number of rows to collect, including the skipped ones.
    pub rows: usize,
    pub bytes_max: usize,
    /// True if a full page reaches the LIMIT.
    pub is_last: bool,
    /// True if the caller continues with a cursor, so that a short page loses no rows.
    pub may_be_short: bool,
    /// True if neither the query nor the call mentions paging, so that the caller takes the page for the whole result.
    pub must_be_last: bool,
}

impl Prepared {
    /// Also returns the position of the request's cursor.
    pub(super) fn new(
        table: &Arc<Table>,
        request: &Request,
        caller: Option<&Principal>,
        now: Millis,
    ) -> Result<(Self, Option<Position>)> {
        let query = request.query.clone();
        let mut parameters = request.parameters.clone();
        for name in query.statement.parameters.keys().filter(|it| is_from_caller(it)) {
            parameters.insert(name.clone(), Parameter::from_caller(name, caller)?);
        }
        let scope = scope(table, &query, &parameters);
        let cursor = (!request.cursor.is_empty())
            .then(|| table.cursor_keys.open(&scope, &request.cursor))
            .transpose()?;
        let first_page = (if query.uses_time() { now.0 } else { 0 }, 0);
        let (now, returned) = cursor.as_ref().map_or(first_page, |it| (it.now, it.returned));
        parameters.insert(NOW.to_owned(), Parameter::time(now));
        let bound = Bound::new(table, &query.statement, &parameters, false)?;
        let plan = match &cursor {
            None => Plan::choose(table, &bound, request.scan)?,
            Some(cursor) if cursor.fields == bound.fields_hash() => {
                Plan::resume(table, &bound, cursor.index)?
            }
            Some(_) => {
                return Err(invalid_cursor("the type of a field has changed since the first page"));
            }
        };
        let extent = Extent::new(request, bound.limit, returned)?;
        let budget = request.scan_budget;
        let is_ad_hoc = request.is_ad_hoc;
        let prepared = Self {
            table: table.clone(),
            query,
            bound,
            plan,
            extent,
            budget,
            is_ad_hoc,
            scope,
            has_legacy_cursor: request.has_legacy_cursor,
            now,
            returned,
        };
        Ok((prepared, cursor.map(|it| it.position)))
    }

    pub(super) fn index(&self) -> Option<u64> {
        self.plan.index.as_ref().map(|it| it.id)
    }

    pub(super) fn row<'a>(&'a self, document: Document<'a>) -> Row<'a> {
        Row::new(Reader::new(document, &self.table.schema), &self.bound.fields)
    }

    pub(super) fn sort_key(&self, row: &Row<'_>) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        for (slot, descending) in &self.plan.order {
            sortable::append(&mut out, row.value(*slot), *descending);
        }
        out
    }

    /// Returns the cursor after a page that collected `rows` rows.
    pub(super) fn next(&self, position: Position, rows: usize) -> Next {
        let index = self.index();
        let fields = self.bound.fields_hash();
        let cursor = Cursor {
            index,
            fields,
            now: self.now,
            returned: self.returned + rows as u64,
            position,
        };
        Next {
            cursor: self.table.cursor_keys.seal(&self.scope, &cursor, self.has_legacy_cursor),
            identity: (index, fields, cursor.position),
        }
    }

    pub(super) fn over_budget(&self, reason: &str) -> CallError {
        let message =
            format!("the query used up its scan budget of {} actors, and {reason}", self.budget);
        self.plan.advise(&self.table, &self.bound, over_budget(message).with("limit", self.budget))
    }
}

impl Extent {
    /// Computes the bounds of a page. `limit` is the LIMIT, and `returned` counts the rows of the earlier pages.
    fn new(request: &Request, limit: Option<u64>, returned: u64) -> Result<Self> {
        const SIZE_MAX: u64 = QUERY_PAGE_ROWS_MAX as u64;
        let sizes = [request.page_size, request.query.page_size.into(), limit.unwrap_or(0)];
        let size = sizes.into_iter().find(|it| *it > 0);
        let may_be_short = request.page_number == 0 && request.query.has_cursor();
        let must_be_last = size.is_none() && request.page_number == 0 && !may_be_short;
        let size =
            size.unwrap_or(if must_be_last { SIZE_MAX } else { QUERY_PAGE_ROWS_DEFAULT as u64 });
        if size > SIZE_MAX && !may_be_short {
            return Err(invalid_argument(format!(
                "a page may have at most {SIZE_MAX} rows, not {size}; lower the page size or the LIMIT"
            )));
        }
        let skip = request.page_number.saturating_sub(1).saturating_mul(size);
        let remaining = limit.unwrap_or(u64::MAX).saturating_sub(returned);
        let rows = skip.saturating_add(size.min(SIZE_MAX)).min(remaining);
        Ok(Self {
            skip: skip.try_into().unwrap_or(usize::MAX),
            rows: rows.try_into().unwrap_or(usize::MAX),
            bytes_max: if may_be_short { PAGE_BYTES } else { QUERY_MEMORY_BYTES_MAX },
            is_last: rows == remaining,
            may_be_short,
            must_be_last,
        })
    }
}

fn scope(table: &Table, query: &Query, parameters: &Parameters) -> digest::Digest {
    let describe = |it: &Parameter| {
        (it.is_null, it.is_untyped, it.values.iter().map(Value::to_json).collect::<Vec<_>>())
    };
    let values: Vec<_> = parameters.values().map(describe).collect();
    let encoded =
        postcard::to_stdvec(&(&table.name, &query.statement.text, values)).unwrap_or_default();
    digest::digest(&digest::SHA256, &encoded)
}
