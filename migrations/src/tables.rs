//! The names of tables and columns, shared by the migrations and by the store.
//!
//! Never rename a released variant: its name is the name in the database, and migrations refer to it.

use sea_orm_migration::{prelude::DeriveIden, sea_orm};

/// The number of spill tables (`spill_000` to `spill_127`), which hold the older outcomes that were moved out of actor
/// rows. Commits wait while a table is emptied, so many small tables keep those pauses short.
pub const SPILL_TABLES: usize = 128;

/// One row per actor.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum Actors {
    /// `actors`
    Table,
    /// Primary key, first part.
    System,
    /// Primary key, second part.
    Type,
    /// Primary key, third part; compared byte for byte.
    Key,
    /// The shard's number.
    Shard,
    /// The number of committed turns.
    Revision,
    /// Always 0 in a committed row. An upsert uses this column to pass the expected revision to its conflict clause,
    /// which compares the value but does not store it. A non-zero value therefore shows that the upsert inserted a row
    /// where it expected to update one.
    PrevRevision,
    /// The time of the last write, in Unix milliseconds.
    UpdatedAt,
    /// Unix milliseconds; see `ActorRecord::spilled_until`.
    SpilledUntil,
    /// The state's media type; null if there is no state.
    ContentType,
    /// Full name of the state's protobuf message, or empty.
    TypeUrl,
    /// Encoded tags.
    Tags,
    /// Encoded outcomes.
    Outcomes,
    /// The encoded state; null if there is none.
    State,
    /// The deletion marker: the revision at which the actor was deleted, plus one, or 0 if it was never deleted.
    ///
    /// The actor counts as deleted only while this equals `revision + 1`. A later turn increments the revision, and so
    /// recreates the actor without writing this column. This works even in a release that does not know the column.
    Deleted,
}

/// Side effects of turns that have not been delivered yet.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum Outbox {
    /// `outbox`
    Table,
    /// Primary key, first part: the source actor's system.
    System,
    /// Primary key, second part: the source actor's type.
    Type,
    /// Primary key, third part: the source actor's shard.
    Shard,
    /// Primary key, fourth part.
    Sequence,
    /// The due time in Unix milliseconds, or 0 for immediately.
    DueAt,
    /// The source actor's key.
    Key,
    /// The encoded side effect.
    Item,
}

/// Calls and messages that could not be delivered.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum DeadLetter {
    /// `dead_letter`
    Table,
    /// Primary key.
    Id,
    /// The source actor's system.
    System,
    /// The source actor's type.
    Type,
    /// The source actor's key.
    Key,
    /// The time of the final failure, in Unix milliseconds.
    DiedAt,
    /// The encoded call and the reason for its failure.
    Letter,
}

/// Messages that shards deliver to their subscribers.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum Broadcast {
    /// `broadcast`
    Table,
    /// Primary key, first part: the system of the subscribers.
    System,
    /// Primary key, second part: the type of the subscribers.
    Type,
    /// Primary key, third part: the shard of the subscribers.
    Shard,
    /// Primary key, fourth part.
    Id,
    /// The message's position in the shard's delivery order.
    Sequence,
    /// The arrival time, in Unix milliseconds.
    CameAt,
    /// The key of the last subscriber that has received the message.
    Cursor,
    /// The message, encoded.
    Item,
}

/// The ids of messages that all of a shard's subscribers have received, kept for deduplication.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum BroadcastDone {
    /// `broadcast_done`
    Table,
    /// Primary key, first part.
    System,
    /// Primary key, second part.
    Type,
    /// Primary key, third part.
    Shard,
    /// Primary key, fourth part.
    Id,
    /// The message's arrival time, in Unix milliseconds.
    CameAt,
}

/// Past states of actors.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum History {
    /// `history`
    Table,
    /// Primary key, first part.
    System,
    /// Primary key, second part.
    Type,
    /// Primary key, third part.
    Key,
    /// Primary key, fourth part: the actor's revision at this state.
    Revision,
    /// The time at which the turn's result was applied, in Unix milliseconds.
    SettledAt,
    /// The state's media type; null if there is no state.
    ContentType,
    /// Full name of the state's protobuf message, or empty.
    TypeUrl,
    /// Encoded tags.
    Tags,
    /// The encoded state; null if there is none.
    State,
}

/// The entries of all indexes on actor state.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum IndexEntry {
    /// `index_entry`
    Table,
    /// Primary key, first part. The cluster metadata maps it to a type.
    IndexId,
    /// Primary key, second part: the encoded fields.
    Value,
    /// Primary key, third part: the actor's key.
    Key,
}

/// The entries of the actors' logs.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum LogEntry {
    /// `log_entry`
    Table,
    /// Primary key, first part.
    System,
    /// Primary key, second part.
    Type,
    /// Primary key, third part.
    Key,
    /// Primary key, fourth part.
    Position,
    /// The time of the append, in Unix milliseconds.
    AppendedAt,
    /// The size of `data`.
    DataBytes,
    /// The encoded entry.
    Data,
}

/// Ranges of logs that were too long to delete in a commit. Reads skip them, and expiry deletes them.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum LogTrim {
    /// `log_trim`
    Table,
    /// Primary key, first part.
    System,
    /// Primary key, second part.
    Type,
    /// Primary key, third part.
    Key,
    /// The first position that is not deleted yet.
    StartPosition,
    /// Primary key, fourth part: the first position to keep.
    EndPosition,
}

/// The columns of each spill table. A row is a *pack*: a group of one actor's older outcomes that were moved out of the
/// actor's row. [`spill_table`] returns the table's name.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum Spill {
    /// An increasing id, so that packs are appended.
    Id,
    /// A hash of the actor's key. It only narrows the search; lookups also compare the full key.
    KeyHash,
    /// 1 if the pack spans a long time range, which makes lookups search it differently; see `ring.rs` in the SQL
    /// store.
    Wide,
    /// The creation time of the pack's newest call, in Unix milliseconds.
    UntilMs,
    /// The creation time of the pack's oldest call, in Unix milliseconds.
    FromMs,
    /// The actor's system.
    System,
    /// The actor's type.
    Type,
    /// The actor's key.
    Key,
    /// The encoded outcomes.
    Data,
}

/// One row per spill table, with an upper bound on the creation times of the calls in that table.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum SpillSlot {
    /// `spill_slot`
    Table,
    /// The number of the spill table.
    Slot,
    /// Every pack in the table ends before this time, in Unix milliseconds; 0 if the table is empty.
    HoldsUntil,
}

/// Accepted calls.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum Inbox {
    /// `inbox`
    Table,
    /// Primary key, first part.
    System,
    /// Primary key, second part.
    Type,
    /// Primary key, third part.
    Shard,
    /// Primary key, fourth part.
    Sequence,
    /// The actor's key.
    Key,
    /// The encoded call.
    Call,
}

/// The owner and epoch of each shard.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum ShardFence {
    /// `shard_fence`
    Table,
    /// Primary key, first part.
    System,
    /// Primary key, second part.
    Type,
    /// Primary key, third part.
    Shard,
    /// The fencing token.
    Epoch,
    /// The node that owns the shard.
    Node,
    /// The low-water mark, in Unix milliseconds. Outcomes of calls created before it may have been deleted.
    LowWater,
    /// A counter that exists only in MariaDB and MySQL. Replication carries writes but not locks, so a transaction
    /// increments this counter when its lock on the row must also take effect on other servers.
    Writes,
}

/// A single row that identifies the process that may write. Used only by databases that one process opens at a time.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum WriterEpoch {
    /// `writer_epoch`
    Table,
    /// Always 1.
    Id,
    /// Incremented each time the store is opened.
    Epoch,
}

/// Metadata about the database itself, as name-value pairs.
#[derive(Clone, Copy, Debug, DeriveIden)]
pub enum StoreMeta {
    /// `store_meta`
    Table,
    /// Primary key.
    Name,
    /// The value, as text.
    Value,
}

/// Returns the name of spill table number `slot`.
///
/// # Panics
/// Panics if `slot` is not less than [`SPILL_TABLES`].
#[must_use]
pub fn spill_table(slot: usize) -> String {
    assert!(slot < SPILL_TABLES, "there are {SPILL_TABLES} spill tables");
    format!("spill_{slot:03}")
}
