//! The part of an execution that is fixed before the first read: parameters, plan, and the extent of the page.

use std::sync::Arc;

use callboard_types::{
    CallError, ErrorKind, Millis,
    access::Principal,
    limits::{PAGE_BYTES, QUERY_MEMORY_BYTES_MAX, QUERY_PAGE_ROWS_DEFAULT, QUERY_PAGE_ROWS_MAX},
};
use ring::digest;

use crate::{
    bind::{Binding, Bound},
    cursor::{Cursor, Position, invalid_cursor},
    document::{Document, Reader},
    error::{Result, invalid_argument, over_budget},
    page::Next,
    parameters::{NOW, Parameter, Parameters, is_from_caller},
    plan::{Plan, Plans, advise},
    query::Query,
    reply::ROWS_BYTES_MAX,
    request::Request,
    row::Row,
    table::Table,
    value::Value,
};

#[derive(Debug)]
pub(super) struct Prepared {
    pub table: Arc<Table>,
    /// The table of each join.
    pub joined: Vec<Arc<Table>>,
    pub query: Query,
    pub bound: Bound,
    pub plans: Plans,
    /// The position of the request's cursor.
    pub position: Option<Position>,
    pub extent: Extent,
    pub budget: u64,
    pub is_ad_hoc: bool,
    pub is_live: bool,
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
    /// True if the caller has set `listSize`, so that the size of the rows must not shorten the page.
    pub is_list: bool,
}

impl Prepared {
    pub(super) fn new(
        table: &Arc<Table>,
        request: &Request,
        caller: Option<&Principal>,
        now: Millis,
    ) -> Result<Self> {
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
        if request.joined.len() != query.joined_types().count() {
            return Err(CallError::new(
                ErrorKind::Internal,
                "a query lacks the tables of its joins",
            ));
        }
        let binding =
            Binding { is_check: false, is_strict: !query.is_checked, joined: &request.joined };
        let bound = Bound::new(table, &query.statement, &parameters, binding)?;
        if cursor.as_ref().is_some_and(|it| it.fields != bound.fields_hash()) {
            return Err(invalid_cursor("the type of a field has changed since the first page"));
        }
        let plans = Plans::new(table, &bound, request, cursor.as_ref())?;
        let extent = Extent::new(request, bound.limit, returned)?;
        let budget = request.scan_budget;
        let is_ad_hoc = request.is_ad_hoc;
        Ok(Self {
            table: table.clone(),
            query,
            bound,
            joined: request.joined.clone(),
            plans,
            position: cursor.map(|it| it.position),
            is_live: request.is_live,
            extent,
            budget,
            is_ad_hoc,
            scope,
            has_legacy_cursor: request.has_old_nodes,
            now,
            returned,
        })
    }

    pub(super) fn is_ordered(&self) -> bool {
        !self.plans.order.is_empty()
    }

    pub(super) fn row<'a>(&'a self, document: Document<'a>) -> Row<'a> {
        Row::new(Reader::new(document, &self.table.schema), &self.bound)
    }

    pub(super) fn sort_key(&self, row: &Row<'_>) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        for (slot, direction) in &self.plans.order {
            direction.append(&mut out, row.value(*slot));
        }
        out
    }

    /// Returns the cursor after a page that collected `rows` rows.
    pub(super) fn next(&self, position: Position, rows: usize) -> Next {
        let index = self.plans.index;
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

    pub(super) fn over_budget(&self, plan: &Plan, reason: &str) -> CallError {
        let message =
            format!("the query used up its scan budget of {} actors, and {reason}", self.budget);
        advise(&self.table, &self.bound, plan, over_budget(message).with("limit", self.budget))
    }
}

impl Extent {
    /// Computes the bounds of a page. `limit` is the LIMIT, and `returned` counts the rows of the earlier pages.
    fn new(request: &Request, limit: Option<u64>, returned: u64) -> Result<Self> {
        const SIZE_MAX: u64 = QUERY_PAGE_ROWS_MAX as u64;
        let remaining = limit.unwrap_or(u64::MAX).saturating_sub(returned);
        if request.list_size > 0 {
            return Self::of_list(request, remaining);
        }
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
        let rows = skip.saturating_add(size.min(SIZE_MAX)).min(remaining);
        Ok(Self {
            skip: skip.try_into().unwrap_or(usize::MAX),
            rows: rows.try_into().unwrap_or(usize::MAX),
            bytes_max: if may_be_short { PAGE_BYTES } else { QUERY_MEMORY_BYTES_MAX },
            is_last: rows == remaining,
            may_be_short,
            must_be_last,
            is_list: false,
        })
    }

    fn of_list(request: &Request, remaining: u64) -> Result<Self> {
        if request.page_size > 0 || request.page_number > 0 {
            let message = "listSize replaces pageSize and the page number; set only one of them";
            return Err(invalid_argument(message).with("field", "listSize"));
        }
        let rows = request.list_size.min(remaining);
        Ok(Self {
            skip: 0,
            rows: rows as usize,
            bytes_max: ROWS_BYTES_MAX,
            is_last: rows == remaining,
            may_be_short: request.query.has_cursor(),
            must_be_last: false,
            is_list: true,
        })
    }
}

fn scope(table: &Table, query: &Query, parameters: &Parameters) -> digest::Digest {
    let describe = |it: &Parameter| {
        (it.is_null, it.is_untyped, it.values.iter().map(Value::to_json).collect::<Vec<_>>())
    };
    let values: Vec<_> = parameters.values().map(describe).collect();
    let encoded =
        postcard::to_vec(&(&table.name, &query.statement.text, values)).unwrap_or_default();
    digest::digest(&digest::SHA256, &encoded)
}
