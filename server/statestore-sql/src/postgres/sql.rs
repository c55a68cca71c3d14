//! The SQL statements for PostgreSQL. Each column is passed as an array and expanded with `unnest`, so a statement has
//! the same text for any number of rows, and is prepared once per connection.
//!
//! `single_statement.rs` embeds the statements of a commit. Each of them must have all its parameters in one `unnest` call.

use std::borrow::Cow;

use callboard_migrations::tables::spill_table;

use crate::shared::sql::Statement;

mod queries;

/// Returns the text of a statement. If `serializable` is set, it uses only the features that docs/databases.md lists
/// for CockroachDB and YugabyteDB.
pub(super) fn text(statement: Statement, serializable: bool) -> Cow<'static, str> {
    Cow::Borrowed(match statement {
        Statement::Standard(text) => text,
        Statement::Query(statement) => return queries::text(statement, serializable),
        Statement::FencesShared | Statement::FencesExclusive if serializable => FENCES_WRITTEN,
        Statement::DeleteInbox if serializable => DELETE_INBOX_BY_KEY,
        Statement::DeleteOutbox if serializable => DELETE_OUTBOX_BY_KEY,
        Statement::AdvanceBroadcast if serializable => ADVANCE_BROADCAST_BY_KEY,
        Statement::FinishBroadcast if serializable => FINISH_BROADCAST_BY_KEY,
        Statement::FencesShared => FENCES_SHARED,
        Statement::FencesExclusive => FENCES_EXCLUSIVE,
        Statement::FencesNew => FENCES_NEW,
        Statement::FencesSet => FENCES_SET,
        Statement::Revisions => REVISIONS,
        Statement::Load => LOAD,
        Statement::Tombstones => TOMBSTONES,
        Statement::InsertInbox => INSERT_INBOX,
        Statement::DeleteInbox => DELETE_INBOX,
        Statement::InsertOutbox => INSERT_OUTBOX,
        Statement::DeleteOutbox => DELETE_OUTBOX,
        Statement::Deliveries => DELIVERIES,
        Statement::DeliveriesOfActor => DELIVERIES_OF_ACTOR,
        Statement::InsertDeadLetters => INSERT_DEAD_LETTERS,
        Statement::DeadLetters => DEAD_LETTERS,
        Statement::DeadLettersOfType => DEAD_LETTERS_OF_TYPE,
        Statement::RecordBroadcast => RECORD_BROADCAST,
        Statement::AdvanceBroadcast => ADVANCE_BROADCAST,
        Statement::FinishBroadcast => {
            return format!("WITH gone AS ({DELETE_BROADCAST}) {INSERT_BROADCAST_DONE}").into();
        }
        Statement::Broadcasts => BROADCASTS,
        Statement::ExpireBroadcastIds => EXPIRE_BROADCAST_IDS,
        Statement::InsertHistory => INSERT_HISTORY,
        Statement::PruneHistoryByRevision => return prune_history("revision", serializable).into(),
        Statement::PruneHistoryByTime => return prune_history("settled_at", serializable).into(),
        Statement::SlotsShared => SLOTS_SHARED,
        Statement::SlotsExtend => SLOTS_EXTEND,
        Statement::ClusterRecord => CLUSTER_RECORD,
        Statement::MetaSet => META_SET,
        // Querying the sizes of individual tables would wait for their locks.
        Statement::Size => "SELECT pg_database_size(current_database())",
        Statement::InsertPacks(slot) => return spill(&spill_table(slot)).into(),
        Statement::FindPacks(slot) => return spilled(&spill_table(slot)).into(),
        Statement::EmptySpillTable(slot) => return empty(&spill_table(slot)).into(),
    })
}

/// Updates existing actor rows that have the expected revision. Takes the columns of [`crate::shared::rows::actors`],
/// the expected revision and a row number. Returns the numbers of the rows that were written.
pub(super) const UPDATE: &str = "\
UPDATE actors AS a SET shard = w.shard, revision = w.revision, updated_at = w.updated_at, spilled_until = \
w.spilled_until, outcomes = w.outcomes, tags = w.tags, content_type = w.content_type, type_url = w.type_url, state = \
w.state FROM unnest($1::text[], $2::text[], $3::text[], $4::int8[], $5::int8[], $6::int8[], $7::int8[], $8::bytea[], \
$9::bytea[], $10::bytea[], $11::bytea[], $12::bytea[], $13::int8[], $14::int8[]) AS w(s, t, k, shard, revision, \
updated_at, spilled_until, outcomes, tags, content_type, type_url, state, previous, n) WHERE a.system = w.s AND a.type = \
w.t AND a.key = w.k AND a.revision = w.previous RETURNING w.n";

/// Inserts the rows of new actors. Returns the keys of the rows that were written.
pub(super) const INSERT: &str = "\
INSERT INTO actors AS a (system, type, key, shard, revision, updated_at, spilled_until, outcomes, tags, content_type, \
type_url, state) SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::int8[], $5::int8[], $6::int8[], \
$7::int8[], $8::bytea[], $9::bytea[], $10::bytea[], $11::bytea[], $12::bytea[]) ON CONFLICT (system, type, key) DO \
UPDATE SET shard = excluded.shard, revision = excluded.revision, updated_at = excluded.updated_at, spilled_until = \
excluded.spilled_until, outcomes = excluded.outcomes, tags = excluded.tags, content_type = excluded.content_type, \
type_url = excluded.type_url, state = excluded.state WHERE a.revision = 0 RETURNING system, type, key";

const FENCES_SHARED: &str = "\
SELECT w.n, f.epoch, f.node, f.low_water, f.xmin::text::int8 FROM unnest($1::text[], $2::text[], $3::int8[]) WITH \
ORDINALITY AS w(s, t, h, n) JOIN shard_fence f ON f.system = w.s AND f.type = w.t AND f.shard = w.h ORDER BY f.system, \
f.type, f.shard FOR SHARE OF f";

/// Locks the rows before it rewrites them, because UPDATE alone would lock them in no particular order.
const FENCES_EXCLUSIVE: &str = "\
WITH locked AS MATERIALIZED (SELECT w.* FROM unnest($1::text[], $2::text[], $3::int8[]) WITH ORDINALITY AS w(s, t, h, n) \
JOIN shard_fence f ON f.system = w.s AND f.type = w.t AND f.shard = w.h ORDER BY f.system, f.type, f.shard FOR UPDATE OF \
f) UPDATE shard_fence AS f SET epoch = f.epoch FROM locked AS w WHERE f.system = w.s AND f.type = w.t AND f.shard = w.h \
RETURNING w.n, f.epoch, f.node, f.low_water, f.xmin::text::int8";

/// Locks fence rows by updating them. This is needed at the SERIALIZABLE isolation level: a transaction that waited for
/// a plain lock would continue with its old snapshot, and miss the lock holder's writes. An update causes a
/// serialization conflict instead.
const FENCES_WRITTEN: &str = "\
UPDATE shard_fence AS f SET epoch = f.epoch FROM unnest($1::text[], $2::text[], $3::int8[]) WITH ORDINALITY AS w(s, t, \
h, n) WHERE f.system = w.s AND f.type = w.t AND f.shard = w.h RETURNING w.n, f.epoch, f.node, f.low_water";

const FENCES_NEW: &str = "\
INSERT INTO shard_fence (system, type, shard, epoch, node, low_water) SELECT s, t, h, 0, 0, 0 FROM unnest($1::text[], \
$2::text[], $3::int8[]) AS w(s, t, h) ORDER BY s COLLATE \"C\", t COLLATE \"C\", h ON CONFLICT (system, type, shard) DO \
NOTHING";

const FENCES_SET: &str = "\
UPDATE shard_fence AS f SET epoch = w.e, node = w.o, low_water = w.l FROM unnest($1::text[], $2::text[], $3::int8[], \
$4::int8[], $5::int8[], $6::int8[]) AS w(s, t, h, e, o, l) WHERE f.system = w.s AND f.type = w.t AND f.shard = w.h AND \
f.epoch <= w.e";

const REVISIONS: &str = "\
SELECT w.n, a.revision FROM unnest($1::text[], $2::text[], $3::text[]) WITH ORDINALITY AS w(s, t, k, n) JOIN actors a ON \
a.system = w.s AND a.type = w.t AND a.key = w.k";

const LOAD: &str = "\
SELECT w.n, a.revision, a.updated_at, a.spilled_until, a.content_type, a.type_url, a.tags, a.outcomes, a.state, \
a.deleted FROM unnest($1::text[], $2::text[], $3::text[]) WITH ORDINALITY AS w(s, t, k, n) JOIN actors a ON a.system = \
w.s AND a.type = w.t AND a.key = w.k";

const TOMBSTONES: &str = "\
UPDATE actors AS a SET deleted = (a.revision + 1) * w.d FROM unnest($1::text[], $2::text[], $3::text[], $4::int8[]) AS \
w(s, t, k, d) WHERE a.system = w.s AND a.type = w.t AND a.key = w.k";

const INSERT_INBOX: &str = "\
INSERT INTO inbox (system, type, shard, sequence, key, call) SELECT * FROM unnest($1::text[], $2::text[], $3::int8[], \
$4::int8[], $5::text[], $6::bytea[])";

/// Deletes completed inbox rows, with a separate index lookup for each row. The table is often empty, so for a join the
/// planner would assume that it is tiny and compare every stored row with every requested row. Using `ctid` is safe
/// because only the shard's owner modifies these rows.
const DELETE_INBOX: &str = "\
DELETE FROM inbox WHERE ctid = ANY(ARRAY(SELECT (SELECT i.ctid FROM inbox AS i WHERE i.system = w.s AND i.type = w.t AND \
i.shard = w.h AND i.sequence = w.q) FROM unnest($1::text[], $2::text[], $3::int8[], $4::int8[]) AS w(s, t, h, q)))";

const DELETE_INBOX_BY_KEY: &str = "\
DELETE FROM inbox AS r USING unnest($1::text[], $2::text[], $3::int8[], $4::int8[]) AS w(s, t, h, q) WHERE r.system = \
w.s AND r.type = w.t AND r.shard = w.h AND r.sequence = w.q";

const INSERT_OUTBOX: &str = "\
INSERT INTO outbox (system, type, shard, sequence, due_at, key, item) SELECT * FROM unnest($1::text[], $2::text[], \
$3::int8[], $4::int8[], $5::int8[], $6::text[], $7::bytea[])";

const DELETE_OUTBOX: &str = "\
DELETE FROM outbox WHERE ctid = ANY(ARRAY(SELECT (SELECT o.ctid FROM outbox AS o WHERE o.system = w.s AND o.type = w.t \
AND o.shard = w.h AND o.sequence = w.q) FROM unnest($1::text[], $2::text[], $3::int8[], $4::int8[]) AS w(s, t, h, q)))";

const DELETE_OUTBOX_BY_KEY: &str = "\
DELETE FROM outbox AS r USING unnest($1::text[], $2::text[], $3::int8[], $4::int8[]) AS w(s, t, h, q) WHERE r.system = \
w.s AND r.type = w.t AND r.shard = w.h AND r.sequence = w.q";

/// Reads a page of outbox rows. Immediate rows are found by the primary key, and delayed rows by their own index.
const DELIVERIES: &str = "\
SELECT key, sequence, due_at, item FROM (SELECT *, sum(octet_length(item)) OVER (ORDER BY due_at, sequence) - \
octet_length(item) AS before FROM ((SELECT key, sequence, due_at, item FROM outbox WHERE system = $1 AND type = $2 AND \
shard = $3 AND due_at <= 0 AND due_at <= $6 AND sequence > $5 AND $4::int8 <= 0 ORDER BY sequence LIMIT $7) UNION ALL \
(SELECT key, sequence, due_at, item FROM outbox WHERE system = $1 AND type = $2 AND shard = $3 AND due_at > 0 AND \
(due_at, sequence) > ($4, $5) AND due_at <= $6 ORDER BY due_at, sequence LIMIT $7)) AS r ORDER BY due_at, sequence LIMIT \
$7) AS p WHERE before < $8 ORDER BY due_at, sequence";

const DELIVERIES_OF_ACTOR: &str = "\
SELECT key, sequence, due_at, item FROM (SELECT *, sum(octet_length(item)) OVER (ORDER BY due_at, sequence) - \
octet_length(item) AS before FROM (SELECT key, sequence, due_at, item FROM outbox WHERE system = $1 AND type = $2 AND \
shard = $3 AND key = $4 ORDER BY due_at, sequence LIMIT $5) AS r) AS p WHERE before < $6 ORDER BY due_at, sequence";

const INSERT_DEAD_LETTERS: &str = "\
INSERT INTO dead_letter (id, system, type, key, died_at, letter) SELECT * FROM unnest($1::text[], $2::text[], \
$3::text[], $4::text[], $5::int8[], $6::bytea[]) ON CONFLICT DO NOTHING";

const DEAD_LETTERS: &str = "\
SELECT id, system, type, key, died_at, letter FROM (SELECT *, sum(octet_length(letter)) OVER (ORDER BY id) - \
octet_length(letter) AS before FROM (SELECT id, system, type, key, died_at, letter FROM dead_letter WHERE system = $1 \
AND id > $2 ORDER BY id LIMIT $3) AS r) AS p WHERE before < $4 ORDER BY id";

const DEAD_LETTERS_OF_TYPE: &str = "\
SELECT id, system, type, key, died_at, letter FROM (SELECT *, sum(octet_length(letter)) OVER (ORDER BY id) - \
octet_length(letter) AS before FROM (SELECT id, system, type, key, died_at, letter FROM dead_letter WHERE system = $1 \
AND id > $2 AND type = $5 ORDER BY id LIMIT $3) AS r) AS p WHERE before < $4 ORDER BY id";

/// Here and below, `OFFSET 0` keeps the planner from turning a subquery into a join. See [`DELETE_INBOX`] for the reason.
const RECORD_BROADCAST: &str = "\
INSERT INTO broadcast (system, type, shard, id, sequence, came_at, cursor, item) SELECT s, t, h, i, q, c, '', m FROM \
unnest($1::text[], $2::text[], $3::int8[], $4::text[], $5::int8[], $6::int8[], $7::bytea[]) AS w(s, t, h, i, q, c, m) \
WHERE NOT EXISTS (SELECT 1 FROM broadcast_done d WHERE d.system = w.s AND d.type = w.t AND d.shard = w.h AND d.id = w.i \
OFFSET 0) ON CONFLICT DO NOTHING";

const ADVANCE_BROADCAST: &str = "\
UPDATE broadcast AS b SET cursor = w.c FROM unnest($1::text[], $2::text[], $3::int8[], $4::text[], $5::text[]) AS w(s, \
t, h, i, c), LATERAL (SELECT r.ctid FROM broadcast AS r WHERE r.system = w.s AND r.type = w.t AND r.shard = w.h AND r.id \
= w.i OFFSET 0) AS r WHERE b.ctid = r.ctid";

const ADVANCE_BROADCAST_BY_KEY: &str = "\
UPDATE broadcast AS b SET cursor = w.c FROM unnest($1::text[], $2::text[], $3::int8[], $4::text[], $5::text[]) AS w(s, \
t, h, i, c) WHERE b.system = w.s AND b.type = w.t AND b.shard = w.h AND b.id = w.i";

/// The first half of [`Statement::FinishBroadcast`]. The second half reads its result under the name `gone`.
pub(super) const DELETE_BROADCAST: &str = "\
DELETE FROM broadcast WHERE ctid = ANY(ARRAY(SELECT (SELECT b.ctid FROM broadcast AS b WHERE b.system = w.s AND b.type = \
w.t AND b.shard = w.h AND b.id = w.i) FROM unnest($1::text[], $2::text[], $3::int8[], $4::text[]) AS w(s, t, h, i))) \
RETURNING system, type, shard, id, came_at";

pub(super) const INSERT_BROADCAST_DONE: &str = "\
INSERT INTO broadcast_done (system, type, shard, id, came_at) SELECT * FROM gone ON CONFLICT DO NOTHING";

const FINISH_BROADCAST_BY_KEY: &str = "\
WITH gone AS (DELETE FROM broadcast AS r USING unnest($1::text[], $2::text[], $3::int8[], $4::text[]) AS w(s, t, h, q) \
WHERE r.system = w.s AND r.type = w.t AND r.shard = w.h AND r.id = w.q RETURNING r.system, r.type, r.shard, r.id, \
r.came_at) INSERT INTO broadcast_done (system, type, shard, id, came_at) SELECT * FROM gone ON CONFLICT DO NOTHING";

const BROADCASTS: &str = "\
SELECT id, sequence, cursor, item FROM (SELECT *, sum(octet_length(item)) OVER (ORDER BY sequence) - octet_length(item) \
AS before FROM (SELECT id, sequence, cursor, item FROM broadcast WHERE system = $1 AND type = $2 AND shard = $3 AND \
sequence > $4 ORDER BY sequence LIMIT $5) AS r) AS p WHERE before < $6 ORDER BY sequence";

/// Deletes the ids of old broadcasts, skipping rows that another node is deleting.
const EXPIRE_BROADCAST_IDS: &str = "\
WITH old AS (SELECT system, type, shard, id FROM broadcast_done WHERE came_at < $1 ORDER BY came_at LIMIT $2 FOR UPDATE \
SKIP LOCKED), gone AS (DELETE FROM broadcast_done AS d USING old WHERE d.system = old.system AND d.type = old.type AND \
d.shard = old.shard AND d.id = old.id RETURNING 1) SELECT count(*) FROM gone";

const INSERT_HISTORY: &str = "\
INSERT INTO history (system, type, key, revision, settled_at, tags, content_type, type_url, state) SELECT * FROM \
unnest($1::text[], $2::text[], $3::text[], $4::int8[], $5::int8[], $6::bytea[], $7::bytea[], $8::bytea[], $9::bytea[]) \
ON CONFLICT DO NOTHING";

const SLOTS_SHARED: &str = "\
SELECT slot, holds_until FROM spill_slot WHERE slot = ANY($1::int8[]) ORDER BY slot FOR KEY SHARE";

const SLOTS_EXTEND: &str = "\
INSERT INTO spill_slot AS o (slot, holds_until) SELECT s, e FROM unnest($1::int8[], $2::int8[]) AS w(s, e) ORDER BY s ON \
CONFLICT (slot) DO UPDATE SET holds_until = greatest(o.holds_until, excluded.holds_until)";

const META_SET: &str = "\
INSERT INTO store_meta (name, value) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET value = $2";

const CLUSTER_RECORD: &str = "\
INSERT INTO store_meta (name, value) VALUES ('cluster_id', $1) ON CONFLICT (name) DO NOTHING";

fn prune_history(column: &str, serializable: bool) -> String {
    let rows = "unnest($1::text[], $2::text[], $3::text[], $4::int8[]) AS w(s, t, k, b)";
    let is_old = format!("p.system = w.s AND p.type = w.t AND p.key = w.k AND p.{column} < w.b");
    if serializable {
        return format!("DELETE FROM history AS p USING {rows} WHERE {is_old}");
    }
    format!(
        "DELETE FROM history WHERE ctid = ANY(ARRAY(SELECT p.ctid FROM {rows}, LATERAL (SELECT p.ctid FROM history AS p \
         WHERE {is_old} OFFSET 0) AS p))"
    )
}

fn spill(table: &str) -> String {
    format!(
        "INSERT INTO {table} (key_hash, wide, until_ms, from_ms, system, type, key, data) SELECT * FROM \
         unnest($1::int8[], $2::int8[], $3::int8[], $4::int8[], $5::text[], $6::text[], $7::text[], $8::bytea[])"
    )
}

fn spilled(table: &str) -> String {
    // Search the two kinds of pack separately (see `ring.rs`). Narrow packs need only a short index range. For wide
    // packs, scan all that end at or after the call's creation time; an actor has few of them.
    let part = |range: &str| {
        format!(
            "SELECT w.n, s.data FROM w JOIN {table} s ON s.key_hash = w.hash AND {range} AND s.from_ms <= w.latest \
             AND s.system = w.s AND s.type = w.t AND s.key = w.k"
        )
    };
    let narrow = part("s.wide = 0 AND s.until_ms BETWEEN w.created AND w.narrow_end");
    let wide = part("s.wide = 1 AND s.until_ms >= w.created");
    format!(
        "WITH w AS (SELECT * FROM unnest($1::int8[], $2::int8[], $3::int8[], $4::int8[], $5::text[], $6::text[], \
         $7::text[]) WITH ORDINALITY AS w(hash, created, narrow_end, latest, s, t, k, n)) {narrow} UNION ALL {wide}"
    )
}

fn empty(table: &str) -> String {
    format!(
        "WITH gone AS (DELETE FROM {table} WHERE (key_hash, wide, until_ms) IN (SELECT key_hash, wide, until_ms \
         FROM {table} WHERE until_ms < $1 LIMIT $2) RETURNING 1) SELECT count(*) FROM gone"
    )
}

/// Returns SQL that truncates a spill table. The lock timeout is short, so that a long reader such as a backup does not
/// cause all other statements to queue behind the TRUNCATE.
pub(super) fn truncate(slot: usize) -> String {
    format!("SET LOCAL lock_timeout = '50ms'; TRUNCATE {}", spill_table(slot))
}
