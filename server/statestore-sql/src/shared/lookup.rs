//! The tuned reads of shared databases. Each [`Session`](super::dialect::Session) has its own SQL for them.

use callboard_migrations::entities::{actors, spill, spill_slot};

use crate::{
    columns::ACTOR,
    queries::ScanBy,
    reads::FENCE,
    rows::{Cell, stored},
};

/// A statement that finds many rows by key. Each result row starts with the position of its key, from 1, and continues with
/// [`columns`](Self::columns).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    Load,
    Revisions,
    /// Locks actor rows. Without `wait`, it skips rows that are in use.
    LockActors {
        wait: bool,
    },
    /// Gives locked actor rows a new row version without changing them. It returns nothing.
    RewriteActors,
    /// Takes shared locks on fence rows, so that no node can claim the shards until the transaction ends. A session with
    /// single-statement commits also returns each row's version.
    FencesShared,
    /// Like `FencesShared`, but the lock is exclusive and the rows are rewritten. They get a new version, and COMMIT waits
    /// for the same standbys as a normal commit.
    FencesExclusive,
    /// Keeps spill tables from being emptied until the transaction ends.
    SlotsShared,
    /// Takes the rows of [`crate::writes::pack_search`].
    FindPacks,
}

impl Lookup {
    /// Lists the columns to read from the stored row `r`.
    pub(crate) fn columns(self) -> String {
        match self {
            Self::Load => stored(ACTOR),
            Self::Revisions | Self::RewriteActors => stored([actors::Column::Revision]),
            Self::LockActors { .. } => stored([actors::Column::Revision, actors::Column::Deleted]),
            Self::FencesShared | Self::FencesExclusive => stored(FENCE),
            Self::SlotsShared => stored([spill_slot::Column::Slot, spill_slot::Column::HoldsUntil]),
            Self::FindPacks => stored([spill::Column::Data]),
        }
    }
}

/// A read of a range in a snapshot. The first two parameters are the limit, and the largest size of a row for which its
/// contents are returned.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RangeRead {
    /// Reads rows for [`crate::columns::scanned`]. Further parameters: system, type, from, to, and as far as the range has
    /// them, index id and value.
    Scan { by: ScanBy, descending: bool },
    /// Reads rows for [`crate::columns::index_entry`], with the parameters of `Scan`.
    Entries { by: ScanBy, descending: bool },
    /// Counts entries, with the parameters of `Scan`.
    Count { by: ScanBy },
    /// Reads rows for [`crate::columns::scanned`]. Further parameters: system, type, and each key in ascending order.
    Get,
    /// Reads rows for [`crate::columns::log_entry`]. Further parameters: system, type, key, after, before, earliest time.
    Log { descending: bool },
}

impl RangeRead {
    /// Splits the parameters into those that every such read has, and the keys of [`Get`](Self::Get).
    pub(crate) fn split<'c, 'a>(self, cells: &'c [Cell<'a>]) -> (&'c [Cell<'a>], &'c [Cell<'a>]) {
        const BEFORE_KEYS: usize = 4;
        cells.split_at(if matches!(self, Self::Get) { BEFORE_KEYS } else { cells.len() })
    }
}

/// Returns the end of [`RangeRead::Scan`], from the conditions of the range on. `a` is the actor and `e` the entry.
pub(crate) fn scan_range(by: ScanBy, descending: bool) -> String {
    let order = if descending { "DESC" } else { "ASC" };
    match by {
        ScanBy::Actors => format!("a.key >= $5 AND a.key < $6 ORDER BY a.key {order} LIMIT $1"),
        ScanBy::Values => format!(
            "e.index_id = $7 AND e.value >= $5 AND e.value < $6 ORDER BY e.value {order}, e.key {order} LIMIT $1"
        ),
        ScanBy::Keys => format!(
            "e.index_id = $7 AND e.value = $8 AND e.key >= $5 AND e.key < $6 ORDER BY e.key {order} LIMIT $1"
        ),
    }
}

/// Returns the statement of [`RangeRead::Entries`]. `table` is that of the entries, with the alias `e`.
pub(crate) fn entries(table: &str, by: ScanBy, descending: bool) -> String {
    format!("SELECT NULL, e.value, e.key FROM {table} WHERE {}", scan_range(by, descending))
}

/// Returns the statement of [`RangeRead::Count`].
pub(crate) fn count(table: &str, by: ScanBy) -> String {
    format!(
        "SELECT count(*) FROM (SELECT 1 FROM {table} WHERE {}) AS counted",
        scan_range(by, false)
    )
}

/// Returns the end of [`RangeRead::Log`], from its conditions on. `l` is the entry.
pub(crate) fn log_range(descending: bool) -> String {
    let order = if descending { "DESC" } else { "ASC" };
    format!(
        "l.system = $3 AND l.type = $4 AND l.key = $5 AND l.position > greatest($6, coalesce((SELECT max(t.end_position) \
         FROM log_trim t WHERE t.system = $3 AND t.type = $4 AND t.key = $5), 0) - 1) AND l.position < $7 AND \
         l.appended_at >= $8 ORDER BY l.position {order} LIMIT $1"
    )
}
