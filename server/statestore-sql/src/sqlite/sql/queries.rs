//! The statements for indexes and logs. They are plain text, because they rely on SQLite's planner hints.

use crate::queries::ScanBy;

/// Parameters: index id, value, key.
pub(crate) const INSERT_INDEX_ENTRY: &str =
    "INSERT OR IGNORE INTO index_entry (index_id, value, key) VALUES (?, ?, ?)";

/// Parameters: index id, value, key.
pub(crate) const DELETE_INDEX_ENTRY: &str =
    "DELETE FROM index_entry WHERE index_id = ? AND value = ? AND key = ?";

/// Parameters: index id, limit.
pub(crate) const FIRST_INDEX_ENTRIES: &str =
    "SELECT value, key FROM index_entry WHERE index_id = ? LIMIT ?";

/// Parameters: system, type, key, revision.
pub(crate) const HAS_REVISION: &str = "\
SELECT 1 FROM actors WHERE system = ? AND type = ? AND key = ? AND revision = ? AND deleted <> revision + 1";

/// Parameters: system, type.
pub(crate) const COUNT_ACTORS: &str =
    "SELECT count(*) FROM actors WHERE system = ? AND type = ? AND deleted <> revision + 1";

/// Changes no row if the position is occupied. Parameters: system, type, key, position, time, size, data.
pub(crate) const APPEND_LOG: &str = "\
INSERT OR IGNORE INTO log_entry (system, type, key, position, appended_at, data_bytes, data) VALUES (?, ?, ?, ?, ?, ?, ?)";

/// Parameters: system, type, key, start, end. The next four statements have the same parameters.
pub(crate) const TRIM_LOG: &str = "\
DELETE FROM log_entry WHERE system = ? AND type = ? AND key = ? AND position >= ? AND position < ?";

pub(crate) const LOG_SIZES: &str = "\
SELECT data_bytes, position FROM log_entry WHERE system = ? AND type = ? AND key = ? AND position >= ? AND position < ? \
ORDER BY position";

pub(crate) const DEFER_TRIM: &str = "\
INSERT OR IGNORE INTO log_trim (system, type, key, start_position, end_position) VALUES (?, ?, ?, ?, ?)";

pub(crate) const ADVANCE_TRIM: &str = "\
UPDATE log_trim SET start_position = ?4 WHERE system = ?1 AND type = ?2 AND key = ?3 AND end_position = ?5";

pub(crate) const FINISH_TRIM: &str =
    "DELETE FROM log_trim WHERE system = ?1 AND type = ?2 AND key = ?3 AND end_position = ?5";

/// Parameter: limit.
pub(crate) const DEFERRED_TRIMS: &str =
    "SELECT system, type, key, start_position, end_position FROM log_trim LIMIT ?";

/// Parameters: system, type, time.
pub(crate) const EXPIRED_LOG: &str = "\
SELECT data_bytes, rowid FROM log_entry INDEXED BY log_entry_age WHERE system = ? AND type = ? AND appended_at < ? AND \
data_bytes >= 0 ORDER BY appended_at, position";

/// Parameter: row id.
pub(crate) const DELETE_LOG_ENTRY: &str = "DELETE FROM log_entry WHERE rowid = ?";

/// Parameters: system, type.
pub(crate) const LOG_BYTES: &str = "\
SELECT coalesce(sum(data_bytes), 0) FROM log_entry INDEXED BY log_entry_age WHERE system = ? AND type = ? AND \
data_bytes >= 0";

/// Parameters: system, type, from, to, and as far as the range has them, index id and value. CROSS JOIN fixes the order.
pub(super) fn scan(by: ScanBy, descending: bool) -> String {
    const JOIN: &str = "e.value FROM index_entry e CROSS JOIN actors a ON a.key = e.key";
    let order = if descending { "DESC" } else { "ASC" };
    let (source, range) = match by {
        ScanBy::Actors => {
            ("x'' FROM actors a", format!("a.key >= ?3 AND a.key < ?4 ORDER BY a.key {order}"))
        }
        ScanBy::Values => (
            JOIN,
            format!(
                "e.index_id = ?5 AND e.value >= ?3 AND e.value < ?4 ORDER BY e.value {order}, e.key {order}"
            ),
        ),
        ScanBy::Keys => (
            JOIN,
            format!(
                "e.index_id = ?5 AND e.value = ?6 AND e.key >= ?3 AND e.key < ?4 ORDER BY e.key {order}"
            ),
        ),
    };
    format!(
        "SELECT coalesce(octet_length(a.state), 0) + octet_length(a.tags), a.key, a.revision, a.content_type, a.type_url, \
         a.tags, a.state, {source} WHERE a.system = ?1 AND a.type = ?2 AND a.deleted <> a.revision + 1 AND {range}"
    )
}

/// Parameters: system, type, key, after, before, earliest time.
pub(super) fn read_log(descending: bool) -> String {
    let order = if descending { "DESC" } else { "ASC" };
    format!(
        "SELECT data_bytes, position, appended_at, data FROM log_entry WHERE system = ?1 AND type = ?2 AND key = ?3 AND \
         position > max(?4, (SELECT coalesce(max(end_position), 0) - 1 FROM log_trim WHERE system = ?1 AND type = ?2 AND \
         key = ?3)) AND position < ?5 AND appended_at >= ?6 ORDER BY position {order}"
    )
}
