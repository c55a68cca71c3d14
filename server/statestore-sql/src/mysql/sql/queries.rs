//! The templates for indexes and logs.
//!
//! Reads fetch contents with a conditional subquery. InnoDB reads every blob that the outer query names, even if the row's
//! result does not use it.

use std::borrow::Cow;

use crate::{
    queries::ScanBy,
    shared::sql::queries::{QueryStatement, log_range, scan_range},
};

pub(super) fn template(statement: QueryStatement) -> Cow<'static, str> {
    Cow::Borrowed(match statement {
        QueryStatement::InsertEntries => INSERT_ENTRIES,
        QueryStatement::DeleteEntries => DELETE_ENTRIES,
        QueryStatement::LockEntries => LOCK_ENTRIES,
        QueryStatement::LockActors { wait: true } => LOCK_ACTORS,
        QueryStatement::LockActors { wait: false } => {
            return format!("{LOCK_ACTORS} SKIP LOCKED").into();
        }
        // InnoDB's writes always see the newest rows, so the lock is enough.
        QueryStatement::RewriteActors => "DO 0",
        QueryStatement::Scan { by, descending } => return scan(by, descending).into(),
        QueryStatement::AppendLog => APPEND_LOG,
        QueryStatement::TrimLog => TRIM_LOG,
        QueryStatement::DeferTrims => DEFER_TRIMS,
        QueryStatement::LogSizes => LOG_SIZES,
        QueryStatement::LockExpiredLog => LOCK_EXPIRED_LOG,
        QueryStatement::ReadLog { descending } => {
            return format!("{READ_LOG} WHERE {}", log_range(descending)).into();
        }
        QueryStatement::LogBytes => LOG_BYTES,
    })
}

const INSERT_ENTRIES: &str = "\
INSERT INTO index_entry (index_id, value, `key`) VALUES @values ON DUPLICATE KEY UPDATE index_id = index_id";

const DELETE_ENTRIES: &str = "\
DELETE r FROM @rows STRAIGHT_JOIN index_entry r FORCE INDEX (PRIMARY) ON r.index_id = w.c1 AND r.value = w.c2 AND r.key \
= w.c3";

const LOCK_ENTRIES: &str = "\
SELECT r.value, r.key FROM index_entry r FORCE INDEX (PRIMARY) WHERE r.index_id = $1 AND (r.value > $2 OR r.value = $2 \
AND r.key > $3) ORDER BY r.value, r.key LIMIT $4 FOR UPDATE SKIP LOCKED";

const LOCK_ACTORS: &str = "\
SELECT w.n, r.revision, r.deleted FROM @rows STRAIGHT_JOIN actors r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type \
= w.c2 AND r.key = w.c3 FOR UPDATE";

const APPEND_LOG: &str = "\
INSERT INTO log_entry (`system`, type, `key`, position, appended_at, data_bytes, data) VALUES @values";

const TRIM_LOG: &str = "\
DELETE r FROM log_entry r FORCE INDEX (PRIMARY) WHERE @any(r.system = $1 AND r.type = $2 AND r.key = $3 AND r.position \
BETWEEN $4 AND $5 - 1)";

const DEFER_TRIMS: &str = "\
INSERT INTO log_trim (`system`, type, `key`, start_position, end_position) VALUES @values ON DUPLICATE KEY UPDATE \
end_position = end_position";

const LOG_SIZES: &str = "\
SELECT l.data_bytes, l.position FROM log_entry l FORCE INDEX (PRIMARY) WHERE l.system = $1 AND l.type = $2 AND l.key = \
$3 AND l.position >= $4 AND l.position < $5 ORDER BY l.position LIMIT $6";

const LOCK_EXPIRED_LOG: &str = "\
SELECT l.data_bytes, l.position, l.key FROM log_entry l FORCE INDEX (log_entry_age) WHERE l.system = $1 AND l.type = $2 \
AND l.appended_at < $3 ORDER BY l.appended_at, l.position LIMIT $4 FOR UPDATE SKIP LOCKED";

const LOG_BYTES: &str = "\
SELECT CAST(coalesce(sum(l.data_bytes), 0) AS SIGNED) FROM log_entry l FORCE INDEX (log_entry_age) WHERE l.system = $1 \
AND l.type = $2";

const READ_LOG: &str = "\
SELECT l.data_bytes, l.position, l.appended_at, CASE WHEN l.data_bytes <= $2 THEN (SELECT r.data FROM log_entry r FORCE \
INDEX (PRIMARY) WHERE r.system = l.system AND r.type = l.type AND r.key = l.key AND r.position = l.position) END FROM \
log_entry l FORCE INDEX (PRIMARY)";

fn scan(by: ScanBy, descending: bool) -> String {
    const SIZE: &str = "coalesce(a.state_bytes, 0) + length(a.tags)";
    let source = match by {
        ScanBy::Actors => "x'' FROM actors a FORCE INDEX (PRIMARY)",
        ScanBy::Values | ScanBy::Keys => {
            "e.value FROM index_entry e FORCE INDEX (PRIMARY) STRAIGHT_JOIN actors a FORCE INDEX (PRIMARY) ON a.key = e.key"
        }
    };
    format!(
        "SELECT {SIZE}, a.key, a.revision, a.content_type, a.type_url, CASE WHEN {SIZE} <= $2 THEN a.tags END, CASE WHEN \
         {SIZE} <= $2 THEN (SELECT r.state FROM actors r FORCE INDEX (PRIMARY) WHERE r.system = a.system AND r.type = \
         a.type AND r.key = a.key) END, {source} WHERE a.system = $3 AND a.type = $4 AND a.deleted <> a.revision + 1 AND {}",
        scan_range(by, descending)
    )
}
