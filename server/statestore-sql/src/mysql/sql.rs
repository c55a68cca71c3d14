//! The SQL statements for MariaDB and MySQL, as templates for `template.rs`.
//!
//! Every join forces its order and its index. InnoDB locks each row that it scans, so a full scan of a small table
//! would wait for other nodes' commits.

use std::borrow::Cow;

use callboard_migrations::tables::spill_table;

use crate::shared::sql::Statement;

mod queries;

/// Returns the template of a statement.
pub(super) fn template(statement: Statement, is_galera: bool) -> Cow<'static, str> {
    Cow::Borrowed(match statement {
        Statement::Standard(text) => return with_stored_size(text),
        Statement::Query(statement) => return queries::template(statement),
        Statement::FencesShared if is_galera => FENCES_EXCLUSIVE,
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
        Statement::FinishBroadcast => FINISH_BROADCAST,
        Statement::Broadcasts => BROADCASTS,
        Statement::ExpireBroadcastIds => EXPIRE_BROADCAST_IDS,
        Statement::InsertHistory => INSERT_HISTORY,
        Statement::PruneHistoryByRevision => PRUNE_HISTORY_BY_REVISION,
        Statement::PruneHistoryByTime => PRUNE_HISTORY_BY_TIME,
        Statement::SlotsShared => SLOTS_SHARED,
        Statement::SlotsExtend => SLOTS_EXTEND,
        Statement::ClusterRecord => CLUSTER_RECORD,
        Statement::MetaSet => META_SET,
        Statement::Size => SIZE,
        Statement::InsertPacks(slot) => return spill(&spill_table(slot)).into(),
        Statement::FindPacks(slot) => return spilled(&spill_table(slot)).into(),
        Statement::EmptySpillTable(slot) => return empty(&spill_table(slot)).into(),
    })
}

/// Replaces `octet_length(column)` with the column's stored size. InnoDB would read the whole blob to compute its
/// length.
fn with_stored_size(text: &'static str) -> Cow<'static, str> {
    match text.split_once("octet_length(") {
        Some((front, rest)) => format!("{front}{}", rest.replacen(')', "_bytes", 1)).into(),
        None => text.into(),
    }
}

/// Writes actor rows without checking their revisions. Takes the columns that [`crate::shared::rows::actors`] builds.
pub(super) const UPSERT: &str = "\
INSERT INTO actors (`system`, type, `key`, shard, revision, updated_at, spilled_until, outcomes, tags, content_type, \
type_url, state) VALUES @values ON DUPLICATE KEY UPDATE shard = VALUES(shard), revision = VALUES(revision), updated_at = \
VALUES(updated_at), spilled_until = VALUES(spilled_until), outcomes = VALUES(outcomes), tags = VALUES(tags), \
content_type = VALUES(content_type), type_url = VALUES(type_url), state = VALUES(state)";

const FENCES_SHARED: &str = "\
SELECT w.n, r.epoch, r.node, r.low_water FROM @rows STRAIGHT_JOIN shard_fence r FORCE INDEX (PRIMARY) ON r.system = w.c1 \
AND r.type = w.c2 AND r.shard = w.c3 LOCK IN SHARE MODE";

/// Locks fence rows by updating them, because a plain lock is local to one server. An update reaches the other servers:
/// Galera checks it for conflicts on every member, and a semisynchronous primary waits for it to replicate.
const FENCES_EXCLUSIVE: &str = "\
UPDATE @rows STRAIGHT_JOIN shard_fence r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 \
SET r.writes = r.writes + 1; SELECT w.n, r.epoch, r.node, r.low_water FROM @rows STRAIGHT_JOIN shard_fence r FORCE INDEX \
(PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 FOR UPDATE";

const FENCES_NEW: &str = "\
INSERT INTO shard_fence (`system`, type, shard, epoch, node, low_water) SELECT c1, c2, c3, 0, 0, 0 FROM @rows ON \
DUPLICATE KEY UPDATE writes = writes + 1";

const FENCES_SET: &str = "\
UPDATE @rows STRAIGHT_JOIN shard_fence r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 \
SET r.epoch = w.c4, r.node = w.c5, r.low_water = w.c6 WHERE r.epoch <= w.c4";

const REVISIONS: &str = "\
SELECT w.n, r.revision FROM @rows STRAIGHT_JOIN actors r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND \
r.key = w.c3 FOR UPDATE";

const LOAD: &str = "\
SELECT w.n, r.revision, r.updated_at, r.spilled_until, r.content_type, r.type_url, r.tags, r.outcomes, r.state, \
r.deleted FROM @rows STRAIGHT_JOIN actors r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.key = w.c3";

const TOMBSTONES: &str = "\
UPDATE @rows STRAIGHT_JOIN actors r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.key = w.c3 SET \
r.deleted = (r.revision + 1) * w.c4";

const INSERT_INBOX: &str = "\
INSERT INTO inbox (`system`, type, shard, sequence, `key`, `call`) VALUES @values";

const DELETE_INBOX: &str = "\
DELETE r FROM @rows STRAIGHT_JOIN inbox r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 \
AND r.sequence = w.c4";

const INSERT_OUTBOX: &str = "\
INSERT INTO outbox (`system`, type, shard, sequence, due_at, `key`, item) VALUES @values";

const DELETE_OUTBOX: &str = "\
DELETE r FROM @rows STRAIGHT_JOIN outbox r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 \
AND r.sequence = w.c4";

/// Reads a page of outbox rows. The byte limit is applied to the stored size column, so blobs beyond the page are not
/// read.
const DELIVERIES: &str = "\
SELECT r.key, r.sequence, r.due_at, r.item FROM (SELECT due_at, sequence, sum(size) OVER (ORDER BY due_at, sequence) - \
size AS earlier FROM (SELECT r.due_at, r.sequence, r.item_bytes AS size FROM outbox r FORCE INDEX (outbox_due) WHERE \
r.system = $1 AND r.type = $2 AND r.shard = $3 AND (r.due_at > $4 OR r.due_at = $4 AND r.sequence > $5) AND r.due_at <= \
$6 ORDER BY r.due_at, r.sequence LIMIT $7) l) p STRAIGHT_JOIN outbox r FORCE INDEX (PRIMARY) ON r.system = $1 AND r.type \
= $2 AND r.shard = $3 AND r.sequence = p.sequence WHERE p.earlier < $8 ORDER BY p.due_at, p.sequence";

const DELIVERIES_OF_ACTOR: &str = "\
SELECT r.key, r.sequence, r.due_at, r.item FROM (SELECT due_at, sequence, sum(size) OVER (ORDER BY due_at, sequence) - \
size AS earlier FROM (SELECT r.due_at, r.sequence, r.item_bytes AS size FROM outbox r FORCE INDEX (PRIMARY) WHERE \
r.system = $1 AND r.type = $2 AND r.shard = $3 AND r.key = $4 ORDER BY r.due_at, r.sequence LIMIT $5) l) p STRAIGHT_JOIN \
outbox r FORCE INDEX (PRIMARY) ON r.system = $1 AND r.type = $2 AND r.shard = $3 AND r.sequence = p.sequence WHERE \
p.earlier < $6 ORDER BY p.due_at, p.sequence";

const INSERT_DEAD_LETTERS: &str = "\
INSERT INTO dead_letter (id, `system`, type, `key`, died_at, letter) VALUES @values ON DUPLICATE KEY UPDATE id = id";

const DEAD_LETTERS: &str = "\
SELECT r.id, r.system, r.type, r.key, r.died_at, r.letter FROM (SELECT id, sum(size) OVER (ORDER BY id) - size AS \
earlier FROM (SELECT r.id, r.letter_bytes AS size FROM dead_letter r FORCE INDEX (dead_letter_system) WHERE r.system = \
$1 AND r.id > $2 ORDER BY r.id LIMIT $3) l) p STRAIGHT_JOIN dead_letter r FORCE INDEX (PRIMARY) ON r.id = p.id WHERE \
p.earlier < $4 ORDER BY p.id";

const DEAD_LETTERS_OF_TYPE: &str = "\
SELECT r.id, r.system, r.type, r.key, r.died_at, r.letter FROM (SELECT id, sum(size) OVER (ORDER BY id) - size AS \
earlier FROM (SELECT r.id, r.letter_bytes AS size FROM dead_letter r FORCE INDEX (dead_letter_type) WHERE r.system = $1 \
AND r.type = $5 AND r.id > $2 ORDER BY r.id LIMIT $3) l) p STRAIGHT_JOIN dead_letter r FORCE INDEX (PRIMARY) ON r.id = \
p.id WHERE p.earlier < $4 ORDER BY p.id";

const RECORD_BROADCAST: &str = "\
INSERT INTO broadcast (`system`, type, shard, id, sequence, came_at, `cursor`, item) SELECT c1, c2, c3, c4, c5, c6, '', \
c7 FROM @rows LEFT JOIN broadcast_done r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 \
AND r.id = w.c4 WHERE r.id IS NULL ON DUPLICATE KEY UPDATE sequence = sequence";

const ADVANCE_BROADCAST: &str = "\
UPDATE @rows STRAIGHT_JOIN broadcast r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 AND \
r.id = w.c4 SET r.cursor = w.c5";

const FINISH_BROADCAST: &str = "\
INSERT INTO broadcast_done (`system`, type, shard, id, came_at) SELECT c1, c2, c3, c4, r.came_at FROM @rows \
STRAIGHT_JOIN broadcast r FORCE INDEX (PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 AND r.id = w.c4 \
ON DUPLICATE KEY UPDATE came_at = broadcast_done.came_at; DELETE r FROM @rows STRAIGHT_JOIN broadcast r FORCE INDEX \
(PRIMARY) ON r.system = w.c1 AND r.type = w.c2 AND r.shard = w.c3 AND r.id = w.c4";

const BROADCASTS: &str = "\
SELECT r.id, r.sequence, r.cursor, r.item FROM (SELECT sequence, id, sum(size) OVER (ORDER BY sequence, id) - size AS \
earlier FROM (SELECT r.sequence, r.id, r.item_bytes AS size FROM broadcast r WHERE r.system = $1 AND r.type = $2 AND \
r.shard = $3 AND r.sequence > $4 ORDER BY r.sequence, r.id LIMIT $5) l) p STRAIGHT_JOIN broadcast r FORCE INDEX \
(PRIMARY) ON r.system = $1 AND r.type = $2 AND r.shard = $3 AND r.id = p.id WHERE p.earlier < $6 ORDER BY p.sequence, \
p.id";

const EXPIRE_BROADCAST_IDS: &str = "\
DELETE FROM broadcast_done WHERE came_at < $1 ORDER BY came_at LIMIT $2; SELECT ROW_COUNT()";

const INSERT_HISTORY: &str = "\
INSERT INTO history (`system`, type, `key`, revision, settled_at, tags, content_type, type_url, state) VALUES @values ON \
DUPLICATE KEY UPDATE revision = revision";

/// Uses `@any` instead of a join. A join would use the index only for the equality conditions, and would scan each
/// actor's whole history.
const PRUNE_HISTORY_BY_REVISION: &str = "\
DELETE r FROM history r FORCE INDEX (PRIMARY) WHERE @any(r.system = $1 AND r.type = $2 AND r.key = $3 AND r.revision < \
$4)";

const PRUNE_HISTORY_BY_TIME: &str = "\
DELETE r FROM history r FORCE INDEX (history_time) WHERE @any(r.system = $1 AND r.type = $2 AND r.key = $3 AND \
r.settled_at < $4)";

const SLOTS_SHARED: &str = "\
SELECT r.slot, r.holds_until FROM @rows STRAIGHT_JOIN spill_slot r FORCE INDEX (PRIMARY) ON r.slot = w.c1 LOCK IN SHARE \
MODE";

const SLOTS_EXTEND: &str = "\
INSERT INTO spill_slot (slot, holds_until) VALUES @values ON DUPLICATE KEY UPDATE holds_until = greatest(holds_until, \
VALUES(holds_until))";

const SIZE: &str = "\
SELECT CAST(COALESCE(SUM(data_length + index_length), 0) AS SIGNED) FROM information_schema.tables WHERE table_schema = DATABASE()";

const META_SET: &str = "\
INSERT INTO store_meta (name, value) VALUES ($1, $2) ON DUPLICATE KEY UPDATE value = $2";

const CLUSTER_RECORD: &str = "\
INSERT INTO store_meta (name, value) VALUES ('cluster_id', $1) ON DUPLICATE KEY UPDATE name = name";

fn spill(table: &str) -> String {
    format!(
        "INSERT INTO {table} (key_hash, wide, until_ms, from_ms, `system`, type, `key`, data) VALUES @values"
    )
}

fn spilled(table: &str) -> String {
    format!(
        "SELECT w.n, r.data FROM @rows STRAIGHT_JOIN {table} r FORCE INDEX ({table}_find) ON r.key_hash = w.c1 \
         AND r.until_ms >= w.c2 AND (r.wide = 1 OR r.until_ms <= w.c3) AND r.from_ms <= w.c4 \
         AND r.system = w.c5 AND r.type = w.c6 AND r.key = w.c7"
    )
}

/// Returns a statement that deletes expired rows from a spill table. It avoids TRUNCATE, which would commit the
/// transaction and block every member of a Galera cluster.
fn empty(table: &str) -> String {
    format!("DELETE FROM {table} WHERE until_ms < $1 ORDER BY id LIMIT $2; SELECT ROW_COUNT()")
}
