//! The statements for indexes and logs.

use super::Statement::{self, Standard};
use crate::queries::ScanBy;

/// A statement for indexes or logs whose text depends on the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueryStatement {
    /// Inserts index entries, skipping existing ones. Columns: index id, value, key.
    InsertEntries,
    /// Removes index entries. Columns: index id, value, key.
    DeleteEntries,
    /// Locks the next index entries that are not in use. Parameters: index id, the value and key to start after, limit.
    /// Returns value and key.
    LockEntries,
    /// Locks actor rows. Without `wait`, it skips rows that are in use. Columns: system, type, key. Returns row number,
    /// revision and deletion marker.
    LockActors { wait: bool },
    /// Gives locked actor rows a new row version without changing them. Columns: system, type, key.
    RewriteActors,
    /// Reads a range for [`crate::columns::scanned`]. Parameters: limit, the largest size for which contents are returned,
    /// system, type, from, to, and as far as the range has them, index id and value.
    Scan { by: ScanBy, descending: bool },
    /// Inserts log entries. Columns: system, type, key, position, time, size, data.
    AppendLog,
    /// Removes ranges of logs. Columns: system, type, key, start, end.
    TrimLog,
    /// Records trims for later. Columns: system, type, key, start, end.
    DeferTrims,
    /// Reads the size and position of log entries. Parameters: system, type, key, start, end, limit.
    LogSizes,
    /// Locks the oldest log entries that are not in use. Parameters: system, type, the time to end before, limit. Returns
    /// size, position and key.
    LockExpiredLog,
    /// Reads entries for [`crate::columns::log_entry`]. Parameters: limit, the largest size for which contents are returned,
    /// system, type, key, after, before, earliest time.
    ReadLog { descending: bool },
    /// Sums the sizes of a type's log entries. Parameters: system, type.
    LogBytes,
}

impl From<QueryStatement> for Statement {
    fn from(statement: QueryStatement) -> Self {
        Self::Query(statement)
    }
}

/// Counts the actors of a type. Parameters: system, type.
pub(crate) const COUNT_ACTORS: Statement = Standard(
    "SELECT count(*) FROM actors a WHERE a.system = $1 AND a.type = $2 AND a.deleted <> a.revision + 1",
);

/// Locks deferred trims that no other node is working on. Parameter: limit.
pub(crate) const LOCK_TRIMS: Statement = Standard(
    "SELECT t.system, t.type, t.key, t.start_position, t.end_position FROM log_trim t ORDER BY t.system, t.type, t.key, \
     t.end_position LIMIT $1 FOR UPDATE SKIP LOCKED",
);

/// Records the progress of a trim. Parameters: system, type, key, end, the new start.
pub(crate) const ADVANCE_TRIM: Statement = Standard(
    "UPDATE log_trim SET start_position = $5 WHERE log_trim.system = $1 AND type = $2 AND log_trim.key = $3 AND \
     end_position = $4",
);

/// Removes a completed trim. Parameters: system, type, key, end.
pub(crate) const FINISH_TRIM: Statement = Standard(
    "DELETE FROM log_trim WHERE log_trim.system = $1 AND type = $2 AND log_trim.key = $3 AND end_position = $4",
);

/// Returns the end of [`QueryStatement::Scan`], from the conditions of the range on. `a` is the actor and `e` the entry.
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

/// Returns the end of [`QueryStatement::ReadLog`], from its conditions on. `l` is the entry.
pub(crate) fn log_range(descending: bool) -> String {
    let order = if descending { "DESC" } else { "ASC" };
    format!(
        "l.system = $3 AND l.type = $4 AND l.key = $5 AND l.position > greatest($6, coalesce((SELECT max(t.end_position) \
         FROM log_trim t WHERE t.system = $3 AND t.type = $4 AND t.key = $5), 0) - 1) AND l.position < $7 AND \
         l.appended_at >= $8 ORDER BY l.position {order} LIMIT $1"
    )
}
