//! PostgreSQL's statements for indexes and logs. Entries are never updated, so deleting them by `ctid` is safe.

use std::borrow::Cow;

use crate::{
    queries::ScanBy,
    shared::sql::queries::{QueryStatement, log_range, scan_range},
};

pub(super) fn text(statement: QueryStatement, serializable: bool) -> Cow<'static, str> {
    Cow::Borrowed(match statement {
        QueryStatement::DeleteEntries if serializable => DELETE_ENTRIES_BY_KEY,
        QueryStatement::RewriteActors if serializable => REWRITE_ACTORS_BY_KEY,
        QueryStatement::TrimLog if serializable => TRIM_LOG_BY_KEY,
        QueryStatement::InsertEntries => INSERT_ENTRIES,
        QueryStatement::DeleteEntries => DELETE_ENTRIES,
        QueryStatement::LockEntries => LOCK_ENTRIES,
        QueryStatement::LockActors { wait } => return lock_actors(wait).into(),
        QueryStatement::RewriteActors => return rewrite_actors().into(),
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
INSERT INTO index_entry (index_id, value, key) SELECT * FROM unnest($1::int8[], $2::bytea[], $3::text[]) ON CONFLICT DO \
NOTHING";

const DELETE_ENTRIES: &str = "\
DELETE FROM index_entry WHERE ctid = ANY(ARRAY(SELECT (SELECT e.ctid FROM index_entry AS e WHERE e.index_id = w.i AND \
e.value = w.v AND e.key = w.k) FROM unnest($1::int8[], $2::bytea[], $3::text[]) AS w(i, v, k)))";

const DELETE_ENTRIES_BY_KEY: &str = "\
DELETE FROM index_entry AS e USING unnest($1::int8[], $2::bytea[], $3::text[]) AS w(i, v, k) WHERE e.index_id = w.i AND \
e.value = w.v AND e.key = w.k";

const LOCK_ENTRIES: &str = "\
SELECT value, key FROM index_entry WHERE index_id = $1 AND (value, key) > ($2, $3) ORDER BY value, key LIMIT $4 FOR \
UPDATE SKIP LOCKED";

const REWRITE_ACTORS_BY_KEY: &str = "\
UPDATE actors AS a SET revision = a.revision FROM unnest($1::text[], $2::text[], $3::text[]) AS w(s, t, k) WHERE \
a.system = w.s AND a.type = w.t AND a.key = w.k";

const APPEND_LOG: &str = "\
INSERT INTO log_entry (system, type, key, position, appended_at, data_bytes, data) SELECT * FROM unnest($1::text[], \
$2::text[], $3::text[], $4::int8[], $5::int8[], $6::int8[], $7::bytea[])";

const TRIM_LOG: &str = "\
DELETE FROM log_entry WHERE ctid = ANY(ARRAY(SELECT l.ctid FROM unnest($1::text[], $2::text[], $3::text[], $4::int8[], \
$5::int8[]) AS w(s, t, k, f, e), LATERAL (SELECT l.ctid FROM log_entry AS l WHERE l.system = w.s AND l.type = w.t AND \
l.key = w.k AND l.position >= w.f AND l.position < w.e OFFSET 0) AS l))";

const TRIM_LOG_BY_KEY: &str = "\
DELETE FROM log_entry AS l USING unnest($1::text[], $2::text[], $3::text[], $4::int8[], $5::int8[]) AS w(s, t, k, f, e) \
WHERE l.system = w.s AND l.type = w.t AND l.key = w.k AND l.position >= w.f AND l.position < w.e";

const DEFER_TRIMS: &str = "\
INSERT INTO log_trim (system, type, key, start_position, end_position) SELECT * FROM unnest($1::text[], $2::text[], \
$3::text[], $4::int8[], $5::int8[]) ON CONFLICT DO NOTHING";

const LOG_SIZES: &str = "\
SELECT l.data_bytes, l.position FROM log_entry l WHERE l.system = $1 AND l.type = $2 AND l.key = $3 AND l.position >= $4 \
AND l.position < $5 ORDER BY l.position LIMIT $6";

/// Here and below, the condition on `data_bytes` enables the partial index `log_entry_age`.
const LOCK_EXPIRED_LOG: &str = "\
SELECT l.data_bytes, l.position, l.key FROM log_entry l WHERE l.system = $1 AND l.type = $2 AND l.appended_at < $3 AND \
l.data_bytes >= 0 ORDER BY l.appended_at, l.position LIMIT $4 FOR UPDATE SKIP LOCKED";

const LOG_BYTES: &str = "\
SELECT coalesce(sum(data_bytes), 0)::int8 FROM log_entry WHERE system = $1 AND type = $2 AND data_bytes >= 0";

const READ_LOG: &str = "\
SELECT l.data_bytes, l.position, l.appended_at, CASE WHEN l.data_bytes <= $2 THEN l.data END FROM log_entry l";

/// Returns the end of a subquery that looks up one actor. It asks for an ordered range, which only the primary key provides.
/// With an equality, a plan that was made for an empty table could read all of `actors_shard` for each row.
fn one_actor(system: &str, actor_type: &str, key: &str) -> String {
    format!(
        "FROM actors a WHERE a.system = {system} AND a.type = {actor_type} AND a.key BETWEEN {key} AND {key} ORDER BY \
         a.key LIMIT 1"
    )
}

fn lock_actors(wait: bool) -> String {
    format!(
        "SELECT w.n, a.revision, a.deleted FROM unnest($1::text[], $2::text[], $3::text[]) WITH ORDINALITY AS w(s, t, k, \
         n), LATERAL (SELECT a.revision, a.deleted {} FOR UPDATE{}) AS a",
        one_actor("w.s", "w.t", "w.k"),
        if wait { "" } else { " SKIP LOCKED" }
    )
}

fn rewrite_actors() -> String {
    format!(
        "UPDATE actors SET revision = revision WHERE ctid = ANY(ARRAY(SELECT (SELECT a.ctid {}) FROM unnest($1::text[], \
         $2::text[], $3::text[]) AS w(s, t, k)))",
        one_actor("w.s", "w.t", "w.k")
    )
}

fn scan(by: ScanBy, descending: bool) -> String {
    const SIZE: &str = "(coalesce(octet_length(a.state), 0) + octet_length(a.tags))::int8";
    let source = match by {
        ScanBy::Actors => "''::bytea FROM actors a WHERE a.system = $3 AND a.type = $4 AND".into(),
        ScanBy::Values | ScanBy::Keys => format!(
            "e.value FROM index_entry e, LATERAL (SELECT * {}) AS a WHERE",
            one_actor("$3", "$4", "e.key")
        ),
    };
    format!(
        "SELECT {SIZE}, a.key, a.revision, a.content_type, a.type_url, CASE WHEN {SIZE} <= $2 THEN a.tags END, CASE WHEN \
         {SIZE} <= $2 THEN a.state END, {source} a.deleted <> a.revision + 1 AND {}",
        scan_range(by, descending)
    )
}
