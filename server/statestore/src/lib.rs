//! Durable storage of actor state, independent of any database. This crate contains the [`StateStore`] contract and its
//! records, [encryption](encrypted) for any store, an in-memory store for tests, and the conformance suite that every
//! implementation must pass.
//!
//! The data plane's commit writer is the only caller of [`StateStore::commit`]. Nothing here is called on a task that a
//! request can cancel.

pub mod conformance;
#[cfg(feature = "test-util")]
pub mod delegate;
pub mod encrypted;
mod index;
mod log;
#[cfg(feature = "test-util")]
pub mod memory;
pub mod record;

pub use index::{
    EntryPage, IndexBackfill, IndexChange, KeyRead, Scan, ScanPage, ScanRow, Snapshot,
};
pub use log::{CallLog, LogChange, LogEntry, LogRead};
pub use record::{
    ActorCommit, ActorRecord, ActorSummary, BroadcastChange, BroadcastRow, BroadcastStep,
    CommitBatch, CommitResult, DeadLetterRow, HistoryAt, HistoryCutoff, HistoryInsert, HistoryRow,
    InboxEntry, InboxInsert, InboxRow, OutboxDone, OutboxInsert, OutboxRow, ShardClaim, SpillPack,
    StateBlob,
};

use async_trait::async_trait;
use callboard_types::{ActorId, Epoch, Millis, ShardId, limits};

/// An error from a store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A transient failure: the store is locked, full or unreachable. Nothing was changed, and a retry may succeed.
    #[error("the store is not available: {0}. Nothing was changed; the request will be retried")]
    Unavailable(String),
    /// The connection was lost during a commit, so the commit may or may not have been applied.
    #[error("the outcome of a commit is not known: {0}")]
    OutcomeUnknown(String),
    /// The store rejected the request and would reject a retry too. Nothing was changed, and the store remains usable.
    #[error("the store rejected the request: {0}. Nothing was changed")]
    Rejected(String),
    /// The store's contents or ownership can no longer be trusted, for example after a failed write or sync, file
    /// corruption or a lost lock. The node must stop. The contents of a request never cause this error.
    #[error(
        "the store failed permanently: {0}. The node is stopping; fix the cause and restart it"
    )]
    Fatal(String),
    /// The store cannot be opened. Causes include weak durability settings, a newer schema, another cluster's data, and
    /// a lock held by another process.
    #[error("the store cannot be used: {0}")]
    Refused(String),
}

/// The result of claiming a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimResult {
    /// The fence row holds the claimed epoch. Outcomes of calls created before `low_water` may have been deleted.
    Held {
        /// The shard's low-water mark. It never decreases.
        low_water: Millis,
    },
    /// Another node owns the shard: the fence row holds a higher epoch, or the same epoch for another node. To take the
    /// shard, the control plane must assign an epoch above the stored one.
    Lost {
        /// The epoch in the row.
        stored: Epoch,
    },
}

/// Returns true if a page with rows of these sizes is full, so that more rows may follow. A page is full when it has
/// `limit` rows or at least [`PAGE_BYTES`](limits::PAGE_BYTES).
#[must_use]
pub fn is_full_page(limit: usize, sizes: impl Iterator<Item = usize>) -> bool {
    let (rows, bytes) = sizes.fold((0, 0), |(rows, bytes), size| (rows + 1, bytes + size));
    rows >= limit || bytes >= limits::PAGE_BYTES
}

/// Stores actors, their outcomes and their accepted calls.
///
/// # Contract
/// * Actor keys are compared byte for byte; two different [`ActorId`]s never share a row.
/// * [`commit`](Self::commit) is atomic over all items that it reports as [`CommitResult::Committed`]. They are durable
///   when it returns, even across a power loss. Items that fail the fence check or the revision check are skipped and
///   reported, and the rest of the batch is still committed.
/// * A batch holds at most one [`ActorCommit`] per actor.
/// * A shard is claimed, in a separate committed transaction, before any of its data is loaded or committed.
/// * [`Error::Unavailable`] and [`Error::Rejected`] mean that no part of the batch was applied. Some items of a
///   rejected batch may succeed when they are committed alone.
/// * A read never returns [`Error::Fatal`], unless the store has already failed.
/// * A call that is accepted in a batch can be completed in the same batch.
/// * A shard never reuses an inbox or outbox sequence number while the first row with that number exists. Reuse is a
///   bug in the caller. It returns [`Error::Fatal`], because otherwise a call would be lost.
/// * A commit that appends to a log at an occupied position fails with [`Error::Rejected`].
/// * Outbox completions and broadcast steps are idempotent. If a batch contains nothing else and its outcome is
///   unknown, the store may report [`Error::Unavailable`] even though the batch was applied.
/// * The store must not be used after [`Error::Fatal`]. It may return the same error for every later request.
/// * Dropping a method's future cancels only the wait, never the work: a submitted commit is still applied as a whole.
#[async_trait]
pub trait StateStore: Send + Sync + 'static {
    /// Returns the number of write partitions, which is how many commits the store can run concurrently if they
    /// share no shard. The number can change when the store moves.
    ///
    /// A move can reorder concurrent requests, as a retry does. A request that depends on another must wait for its result.
    fn write_partitions(&self) -> usize {
        1
    }

    /// Returns why a pending commit cannot finish, in the same form as the text of [`Error::Unavailable`]. A commit whose
    /// response was lost stays pending until the database is available again, so its result cannot report the outage.
    fn stall_cause(&self) -> Option<String> {
        None
    }

    /// Returns true if the store encrypts the values that it writes. Index values are always stored as given.
    fn is_encrypted(&self) -> bool {
        false
    }

    /// Raises the fence rows of shards to the given epochs. Returns one result per claim, in order. Repeating a
    /// successful claim succeeds. After a claim, no earlier commit to its shards can still take effect.
    async fn claim(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error>;

    /// Commits a batch. Returns one result per item, in this order: `batch.actors`, `batch.inbox`, `batch.outbox_done`,
    /// `batch.broadcasts`. An actor's outbox rows, history, index entries and log are written if and only if the actor's
    /// own row is written.
    async fn commit(&self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error>;

    /// Reads actors. Returns one entry per id, in order, which is `None` if the actor has no row.
    async fn load(&self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Error>;

    /// Looks up older outcomes that were moved out of their actor's row. Each query gives an actor and a call's
    /// creation time, and matches the actor's packs with `from <= time <= until`. Returns one unordered list per query,
    /// in query order.
    ///
    /// `Millis(0)` means that the time is unknown, and reads all of the actor's packs. A lookup is cheap if each pack
    /// covers a short time span, which is the case if the oldest outcomes are spilled first.
    async fn spilled(&self, queries: &[(ActorId, Millis)])
    -> Result<Vec<Vec<bytes::Bytes>>, Error>;

    /// Reads up to `limit` accepted calls of a shard whose sequence number is greater than `after`, in order.
    async fn inbox(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxRow>, Error>;

    /// Lists the calls that [`inbox`](Self::inbox) would return, without their contents.
    async fn inbox_index(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxEntry>, Error>;

    /// Raises the low-water mark of shards to `to`. The mark is the time before which outcomes may be deleted, and it
    /// never decreases. A claim whose epoch differs from the stored one is ignored without an error, because only the
    /// shard's owner raises the mark.
    async fn raise_low_water(&self, claims: &[ShardClaim], to: Millis) -> Result<(), Error>;

    /// Deletes the fence rows of a deleted type. Nothing raises that type's low-water marks any more, so the rows would
    /// keep the outcomes of all other types from expiring.
    async fn forget_shards(&self, system: &str, actor_type: &str) -> Result<(), Error>;

    /// Deletes a bounded amount of expired data. Returns true if more may remain.
    ///
    /// Spilled outcomes expire when they are older than the lowest low-water mark of all shards that were ever claimed.
    /// The ids of completed broadcasts expire when they are older than that mark by `DELIVERED_WINDOW_MS`. A single
    /// shard whose mark stops rising therefore blocks all expiry.
    ///
    /// Commits wait while this runs, so the caller should pause between calls.
    async fn expire(&self) -> Result<bool, Error>;

    /// Lists up to `limit` actors of a type whose keys start with `prefix` and are greater than `after`, in key order.
    /// Deleted actors are skipped.
    async fn list(
        &self,
        system: &str,
        actor_type: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<ActorSummary>, Error>;

    /// Reads a [page](is_full_page) of up to `limit` outbox rows of a shard that are due at or before `until`. Rows are
    /// ordered by (due time, sequence number) and start after `after`. Due times are at least 0, and sequence numbers
    /// at least 1.
    async fn outbox(
        &self,
        shard: &ShardId,
        after: (Millis, u64),
        until: Millis,
        limit: usize,
    ) -> Result<Vec<OutboxRow>, Error>;

    /// Reads the first [page](is_full_page) of up to `limit` outbox rows of one actor, ordered by (due time, sequence
    /// number). Also returns whether the page is full. No index supports this query, so the database scans all of the
    /// shard's outbox rows.
    async fn outbox_of(
        &self,
        shard: &ShardId,
        key: &str,
        limit: usize,
    ) -> Result<(Vec<OutboxRow>, bool), Error>;

    /// Returns two values for a shard's outbox:
    ///
    /// - The earliest due time that is later than `after`, if there is one.
    /// - The highest sequence number, or 0 if the outbox is empty.
    async fn outbox_bounds(
        &self,
        shard: &ShardId,
        after: Millis,
    ) -> Result<(Option<Millis>, u64), Error>;

    /// Reads a [page](is_full_page) of up to `limit` messages that a shard is still delivering, in sequence order,
    /// starting after `after`.
    async fn broadcasts(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<BroadcastRow>, Error>;

    /// Returns up to `limit` keys of a shard's stored actors, in order, starting after `after`. Deleted actors are
    /// skipped.
    async fn keys(&self, shard: &ShardId, after: &str, limit: usize) -> Result<Vec<String>, Error>;

    /// Reads up to `limit` past states of an actor.
    async fn history(
        &self,
        id: &ActorId,
        at: HistoryAt,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, Error>;

    /// Reads a [page](is_full_page) of up to `limit` dead letters of a system, in id order, starting after `after`. An
    /// empty `source_type` matches all types.
    async fn dead_letters(
        &self,
        system: &str,
        source_type: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<DeadLetterRow>, Error>;

    /// Reads one dead letter.
    async fn dead_letter(&self, id: &str) -> Result<Option<DeadLetterRow>, Error>;

    /// Inserts dead letters outside of a commit. An existing dead letter with the same id is left unchanged.
    async fn insert_dead_letters(&self, dead_letters: Vec<DeadLetterRow>) -> Result<(), Error>;

    /// Deletes a dead letter. Returns true if it existed.
    async fn drop_dead_letter(&self, id: &str) -> Result<bool, Error>;

    /// Takes a snapshot that contains every commit that was acknowledged before this call, on any node.
    async fn snapshot(&self) -> Result<Box<dyn Snapshot>, Error>;

    /// Counts the actors of a type that are not deleted. This reads all of their rows.
    async fn count_actors(&self, system: &str, actor_type: &str) -> Result<u64, Error>;

    /// Durably inserts the entries of each actor whose row still has the given revision and is not deleted. The check is
    /// atomic with respect to the commits of all nodes. The call is idempotent and needs no claim. After an error, the
    /// entries of some actors may have been inserted.
    async fn backfill_index(&self, rows: Vec<IndexBackfill>) -> Result<(), Error>;

    /// Deletes a bounded number of an index's entries. Returns true if more may remain.
    async fn drop_index(&self, index: u64) -> Result<bool, Error>;

    /// Reads a [page](is_full_page) of an actor's log. Also returns whether more entries match.
    async fn read_log(&self, id: &ActorId, read: LogRead) -> Result<(Vec<LogEntry>, bool), Error>;

    /// Deletes a bounded number of a type's log entries that are older than `before`. Returns true if more may remain.
    async fn expire_log(
        &self,
        system: &str,
        actor_type: &str,
        before: Millis,
    ) -> Result<bool, Error>;

    /// Deletes a bounded number of the log entries that commits only hid, because they trimmed too many for one
    /// transaction. Returns true if more may remain.
    async fn delete_trimmed_logs(&self) -> Result<bool, Error>;

    /// Returns the stored size of a type's log entries, including expired and trimmed entries that are not deleted yet.
    async fn log_bytes(&self, system: &str, actor_type: &str) -> Result<u64, Error>;
}
