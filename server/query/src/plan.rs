//! Chooses the index for a query.

mod access;
mod needs;
pub(crate) mod range;

use std::{collections::BTreeSet, sync::Arc};

use callboard_types::{CallError, ErrorKind, limits::INDEXES_MAX};

use crate::{
    bind::Bound, cursor::invalid_cursor, error::Result, filter::Filter, index::Index, table::Table,
};
use access::Access;
use needs::Needs;
use range::Range;

/// The suggested delay before a query tries a building index again, in milliseconds.
const NOT_READY_RETRY_MS: u32 = 500;

/// The commits that can change the result of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interest {
    /// Every commit of the type.
    Type,
    /// The commits of these actors.
    Keys(Vec<String>),
    /// The commits of actors that have an entry with one of these topics, before or after the commit.
    Topics(Vec<u64>),
}

/// When a query may read all actors although an index could narrow them down or order them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scan {
    Refused,
    /// For a declared query, whose optional parameters can remove the conditions that its index serves.
    UnlessBuilding,
    Allowed,
}

#[derive(Debug)]
pub(crate) struct Plan {
    pub index: Option<Arc<Index>>,
    /// The ranges in ascending order.
    pub ranges: Vec<Range>,
    /// The slots that form a row's sort key, with true for descending ones. Empty if the order does not matter.
    pub order: Vec<(usize, bool)>,
    pub gives_order: bool,
    /// True if only the first matching row of each range is needed.
    pub reads_ends: bool,
    pub interest: Interest,
}

impl Plan {
    pub(crate) fn choose(table: &Table, bound: &Bound, scan: Scan) -> Result<Self> {
        let needs = Needs::of(bound);
        let (building, ready): (Vec<_>, Vec<_>) = candidates(table, &needs)
            .partition(|it| it.index.is_some_and(|index| index.build.is_some()));
        if let Some(best) = ready.iter().max_by_key(|it| it.rank(table.encrypted)) {
            return Ok(Self::new(&needs, best));
        }
        if scan != Scan::Allowed && !reads_all_anyway(table, &needs) {
            if let Some(error) = building.iter().find_map(|it| not_ready(table, it)) {
                return Err(error);
            }
            if scan == Scan::Refused {
                let mut error = index_required(table, &needs);
                error.message.push_str(". To read every actor instead, set allowScan");
                return Err(error);
            }
        }
        Ok(Self::new(&needs, &Access::by_key(&needs)))
    }

    /// Plans a later page with the index of the first page.
    pub(crate) fn resume(table: &Table, bound: &Bound, index: Option<u64>) -> Result<Self> {
        let needs = Needs::of(bound);
        let Some(id) = index else { return Ok(Self::new(&needs, &Access::by_key(&needs))) };
        let index = table.indexes.iter().find(|it| it.id == id);
        let access = index.and_then(|it| Access::by_index(&needs, it));
        let access =
            access.ok_or_else(|| invalid_cursor("the cursor uses an index that was removed"))?;
        not_ready(table, &access).map_or_else(|| Ok(Self::new(&needs, &access)), Err)
    }

    /// Checks that an index, ready or not, supports the query.
    pub(crate) fn check(table: &Table, bound: &Bound) -> Result<()> {
        let needs = Needs::of(bound);
        let is_supported =
            candidates(table, &needs).next().is_some() || reads_all_anyway(table, &needs);
        if is_supported { Ok(()) } else { Err(index_required(table, &needs)) }
    }

    fn new(needs: &Needs<'_>, access: &Access<'_>) -> Self {
        let is_empty = matches!(needs.bound.filter, Filter::Constant(false));
        Self {
            index: access.index.cloned(),
            ranges: if is_empty { Vec::new() } else { access.ranges() },
            order: needs.order.clone(),
            gives_order: access.gives_order(),
            reads_ends: access.reads_ends,
            interest: access.interest(),
        }
    }

    /// Adds advice to the error of a query that exceeded its budget.
    pub(crate) fn advise(&self, table: &Table, bound: &Bound, mut error: CallError) -> CallError {
        let needs = Needs::of(bound);
        let best = candidates(table, &needs).max_by_key(|it| it.rank(table.encrypted));
        if let Some(building) = best.and_then(|it| not_ready(table, &it)) {
            return building;
        }
        let parts = self.index.as_ref().map_or(&[][..], |it| &it.parts);
        let mut needed_slots = needs.narrowing_fields().into_iter().chain(needs.extreme);
        let lacks_field =
            needed_slots.any(|slot| parts.iter().all(|it| it.field != bound.fields[slot]));
        let fields = needs.declaration(table.encrypted);
        if (self.gives_order && !lacks_field) || fields.is_empty() {
            error.message.push_str(
                "; narrow the WHERE clause, keep totals in a projection, \
                 or raise the scanBudget of an ad-hoc query",
            );
            return error;
        }
        error
            .message
            .push_str(&format!("; {}, or narrow the WHERE clause", declare(table, &fields)));
        error.with("index", fields)
    }
}

fn candidates<'a>(table: &'a Table, needs: &'a Needs<'a>) -> impl Iterator<Item = Access<'a>> {
    let indexes = table.indexes.iter().filter_map(|index| Access::by_index(needs, index));
    indexes
        .chain([Access::by_key(needs)])
        .filter(|it| it.is_useful() && it.index.is_none_or(|index| table.is_current(index)))
}

/// Returns true if no index could do better than the order of the keys. A filter such as `status != 'sold'` must still
/// use an indexed field, so that only fields that the type has declared searchable cause scans.
fn reads_all_anyway(table: &Table, needs: &Needs<'_>) -> bool {
    let filtered = needs.filtered_fields();
    let mut parts = table.indexes.iter().flat_map(|it| &it.parts);
    let is_indexed = parts.any(|part| {
        filtered.iter().any(|slot| needs.bound.fields[*slot].location == part.field.location)
    });
    matches!(needs.bound.filter, Filter::Constant(false))
        || (needs.order.len() <= 1
            && needs.narrowing_fields().is_empty()
            && (filtered.is_empty() || is_indexed))
}

fn not_ready(table: &Table, access: &Access<'_>) -> Option<CallError> {
    let index = access.index?;
    let build = index.build.as_ref()?;
    let message = format!(
        "index {:?} of type {:?} is still being built ({build}); retry later",
        index.name, table.name
    );
    let error = CallError::new(ErrorKind::IndexNotReady, message).retry_after(NOT_READY_RETRY_MS);
    Some(error.with("index", &index.name).with("done", build.done).with("total", build.total))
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

fn index_required(table: &Table, needs: &Needs<'_>) -> CallError {
    let fields = needs.declaration(table.encrypted);
    let mut message = format!(
        "no index of type {:?} supports the query; {}",
        table.name,
        declare(table, &fields)
    );
    if fields != needs.declaration(false) {
        message.push_str(
            ". The store is encrypted, so ranges and ORDER BY need `plaintext`, \
                 which stores the field unencrypted",
        );
    }
    CallError::new(ErrorKind::IndexRequired, message).with("index", fields)
}
