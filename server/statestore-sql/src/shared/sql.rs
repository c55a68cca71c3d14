//! The statements for shared databases. `callboard_migrations::tables` defines the tables and columns.
//!
//! Column names are qualified with their table, because MySQL otherwise treats `key`, `system`, `call` and `cursor` as
//! reserved words.

use Statement::Standard;

pub(crate) mod queries;

/// A statement to run. In the descriptions, "columns" are parameters with one element per row, and a "row number" is a
/// position in those columns, starting at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Statement {
    /// A statement that has the same text in every database.
    Standard(&'static str),
    /// Takes shared locks on fence rows, so that no node can claim the shards until the transaction ends. Columns:
    /// system, type, shard. Returns row number, epoch, node, low-water mark. A session with single-statement commits also
    /// returns the row's version.
    FencesShared,
    /// Like `FencesShared`, but the lock is exclusive and the rows are rewritten. They get a new version, and COMMIT waits
    /// for the same standbys as a normal commit.
    FencesExclusive,
    /// Inserts unclaimed fence rows where none exist. Columns: system, type, shard.
    FencesNew,
    /// Updates existing fence rows. Columns: system, type, shard, epoch, node, low-water mark.
    FencesSet,
    /// Reads actors' revisions. Columns: system, type, key. Returns row number and revision.
    Revisions,
    /// Reads actors. Columns: system, type, key. Returns the row number and the columns that [`crate::columns::actor`]
    /// decodes.
    Load,
    /// Marks actor rows as deleted, or clears that mark. Columns: system, type, key, 1 or 0.
    Tombstones,
    /// Inserts accepted calls. Columns: system, type, shard, sequence, key, call.
    InsertInbox,
    /// Removes accepted calls. Columns: system, type, shard, sequence.
    DeleteInbox,
    /// Inserts outbox rows. Columns: system, type, shard, sequence, due time, key, item.
    InsertOutbox,
    /// Removes outbox rows. Columns: system, type, shard, sequence.
    DeleteOutbox,
    /// Reads a shard's outbox rows that are due. Parameters: system, type, shard, the due time and sequence to start
    /// after, the latest due time, row limit, byte limit.
    Deliveries,
    /// Reads one actor's outbox rows. Parameters: system, type, shard, key, row limit, byte limit.
    DeliveriesOfActor,
    /// Inserts dead letters, skipping existing ids. Columns: id, system, type, key, time, payload.
    InsertDeadLetters,
    /// Reads a system's dead letters. Parameters: system, the id to start after, row limit, byte limit.
    DeadLetters,
    /// Reads a type's dead letters. Parameters: the same as for `DeadLetters`, then the type.
    DeadLettersOfType,
    /// Inserts broadcast messages, skipping any that exist or are done. Columns: system, type, shard, id, sequence,
    /// time, message.
    RecordBroadcast,
    /// Updates the delivery cursors of messages. Columns: system, type, shard, id, cursor.
    AdvanceBroadcast,
    /// Deletes messages and records their ids as done. Columns: system, type, shard, id.
    FinishBroadcast,
    /// Reads a shard's pending messages. Parameters: system, type, shard, the sequence to start after, row limit, byte
    /// limit.
    Broadcasts,
    /// Deletes the ids of completed messages, and returns the count. Parameters: the arrival time to delete before,
    /// limit.
    ExpireBroadcastIds,
    /// Inserts past states, skipping existing ones. Takes the columns that [`super::rows::history`] builds.
    InsertHistory,
    /// Removes past states below a revision. Columns: system, type, key, revision.
    PruneHistoryByRevision,
    /// Removes past states older than a time. Columns: system, type, key, time.
    PruneHistoryByTime,
    /// Keeps spill tables from being emptied until the transaction ends. Column: table number. Returns each table's
    /// number and upper bound.
    SlotsShared,
    /// Raises the upper bounds of spill tables. Columns: table number, end of the period.
    SlotsExtend,
    /// Inserts packs into a spill table. Columns: key hash, wide, until, from, system, type, key, data.
    InsertPacks(usize),
    /// Searches a spill table for packs. Columns: key hash, creation time, latest end of a narrow pack, latest start,
    /// system, type, key. Returns row number and data.
    FindPacks(usize),
    /// Truncates a spill table, or deletes some of its packs and returns the count. Parameters: the table's upper
    /// bound, limit.
    EmptySpillTable(usize),
    /// Records the cluster id unless one is already recorded. Parameter: the id.
    ClusterRecord,
    /// Inserts or replaces a row of `store_meta`. Parameters: name, value.
    MetaSet,
    /// Returns the size of the database in bytes.
    Size,
    /// A statement for indexes or logs.
    Query(queries::QueryStatement),
}

/// Removes the fence rows of a type. Parameters: system, type.
pub(crate) const FENCES_FORGET: Statement =
    Standard("DELETE FROM shard_fence WHERE shard_fence.system = $1 AND type = $2");

/// Reads the epoch of every fence row.
pub(crate) const EPOCHS: Statement =
    Standard("SELECT f.system, f.type, f.shard, f.epoch FROM shard_fence f");

/// Reads the lowest low-water mark, which is null if no shard was claimed.
pub(crate) const LOW_WATER: Statement = Standard("SELECT min(low_water) FROM shard_fence");

/// Reads the recorded cluster id.
pub(crate) const CLUSTER: Statement =
    Standard("SELECT value FROM store_meta WHERE name = 'cluster_id'");

/// Reads the names and values of a `MarkRecord`. Parameter: the name of the mark's row.
pub(crate) const MARK: Statement =
    Standard("SELECT name, value FROM store_meta WHERE name IN ('cluster_id', 'restored_at', $1)");

/// Lists the actors of one type in key order, starting after a key. Parameters: system, type, key, limit.
pub(crate) const LIST_AFTER: Statement = Standard(
    "SELECT a.key, a.revision, a.updated_at, octet_length(a.state) FROM actors a WHERE a.system = $1 AND a.type = $2 \
     AND a.key > $3 AND a.deleted <> a.revision + 1 ORDER BY a.key LIMIT $4",
);

/// Like [`LIST_AFTER`], but includes the start key.
pub(crate) const LIST_FROM: Statement = Standard(
    "SELECT a.key, a.revision, a.updated_at, octet_length(a.state) FROM actors a WHERE a.system = $1 AND a.type = $2 \
     AND a.key >= $3 AND a.deleted <> a.revision + 1 ORDER BY a.key LIMIT $4",
);

/// Lists the keys of a shard's actors, skipping deleted ones. Parameters: system, type, shard, the key to start after,
/// limit. ORDER BY names all columns, so that only the shard index can provide the order.
pub(crate) const KEYS: Statement = Standard(
    "SELECT a.key FROM actors a WHERE a.system = $1 AND a.type = $2 AND a.shard = $3 AND a.key > $4 AND a.deleted <> \
     a.revision + 1 ORDER BY a.system, a.type, a.shard, a.key LIMIT $5",
);

/// Reads one accepted call. Parameters: system, type, shard, sequence.
pub(crate) const INBOX_ROW: Statement = Standard(
    "SELECT i.key, i.call FROM inbox i WHERE i.system = $1 AND i.type = $2 AND i.shard = $3 AND i.sequence = $4",
);

/// Reads a shard's accepted calls. Parameters: system, type, shard, the sequence to start after, limit.
pub(crate) const INBOX: Statement = Standard(
    "SELECT i.sequence, i.key, i.call FROM inbox i WHERE i.system = $1 AND i.type = $2 AND i.shard = $3 AND \
     i.sequence > $4 ORDER BY i.sequence LIMIT $5",
);

/// Like [`INBOX`], but returns each call's size instead of its contents.
pub(crate) const INBOX_INDEX: Statement = Standard(
    "SELECT i.sequence, i.key, octet_length(i.call) FROM inbox i WHERE i.system = $1 AND i.type = $2 AND i.shard = $3 \
     AND i.sequence > $4 ORDER BY i.sequence LIMIT $5",
);

/// Reads one outbox row. Parameters: system, type, shard, sequence.
pub(crate) const OUTBOX_ROW: Statement = Standard(
    "SELECT o.key, o.item FROM outbox o WHERE o.system = $1 AND o.type = $2 AND o.shard = $3 AND o.sequence = $4",
);

/// Reads the next due time of a delayed outbox row, and the highest sequence number. Parameters: system, type, shard,
/// the due time to start after.
pub(crate) const OUTBOX_BOUNDS: Statement = Standard(
    "SELECT (SELECT o.due_at FROM outbox o WHERE o.system = $1 AND o.type = $2 AND o.shard = $3 AND o.due_at > 0 AND \
     o.due_at > $4 ORDER BY o.due_at LIMIT 1) AS due, (SELECT o.sequence FROM outbox o WHERE o.system = $1 AND o.type \
     = $2 AND o.shard = $3 ORDER BY o.sequence DESC LIMIT 1) AS highest",
);

/// Lists the history entries below a revision, without their states. Parameters: system, type, key, revision, limit.
pub(crate) const HISTORY_BELOW: Statement = Standard(
    "SELECT p.revision, p.settled_at, octet_length(p.state) FROM history p WHERE p.system = $1 AND p.type = $2 AND \
     p.key = $3 AND p.revision < $4 ORDER BY p.revision DESC LIMIT $5",
);

/// Reads the past state at a revision. Parameters: system, type, key, revision, limit.
pub(crate) const HISTORY_AT_REVISION: Statement = Standard(
    "SELECT p.revision, p.settled_at, octet_length(p.state), p.content_type, p.type_url, p.tags, p.state FROM history \
     p WHERE p.system = $1 AND p.type = $2 AND p.key = $3 AND p.revision = $4 LIMIT $5",
);

/// Reads the newest past state at or before a time. Parameters: system, type, key, time, limit.
pub(crate) const HISTORY_AT_TIME: Statement = Standard(
    "SELECT p.revision, p.settled_at, octet_length(p.state), p.content_type, p.type_url, p.tags, p.state FROM history \
     p WHERE p.system = $1 AND p.type = $2 AND p.key = $3 AND p.settled_at <= $4 ORDER BY p.settled_at DESC, \
     p.revision DESC LIMIT $5",
);

/// Reads one dead letter. Parameter: id.
pub(crate) const DEAD_LETTER: Statement = Standard(
    "SELECT d.id, d.system, d.type, d.key, d.died_at, d.letter FROM dead_letter d WHERE d.id = $1",
);

/// Locks a dead letter, if it exists. Parameter: id.
pub(crate) const LOCK_DEAD_LETTER: Statement =
    Standard("SELECT 1 FROM dead_letter WHERE id = $1 FOR UPDATE");

/// Removes a dead letter. Parameter: id.
pub(crate) const DROP_DEAD_LETTER: Statement = Standard("DELETE FROM dead_letter WHERE id = $1");

/// Reads the upper bounds of the spill tables that are not empty.
pub(crate) const SLOTS: Statement =
    Standard("SELECT slot, holds_until FROM spill_slot WHERE holds_until > 0");

/// Locks the two oldest expired spill tables, skipping any that are in use. Parameter: the lowest low-water mark.
pub(crate) const SLOTS_EXPIRED: Statement = Standard(
    "SELECT slot, holds_until FROM spill_slot WHERE holds_until > 0 AND holds_until <= $1 ORDER BY holds_until LIMIT \
     2 FOR UPDATE SKIP LOCKED",
);

/// Records that a spill table is empty. Parameter: table number.
pub(crate) const SLOT_EMPTY: Statement =
    Standard("UPDATE spill_slot SET holds_until = 0 WHERE slot = $1");
