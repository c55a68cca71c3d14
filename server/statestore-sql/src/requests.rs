//! The requests that a store's tasks handle. They are sent over bounded channels, so a caller that stops waiting does
//! not cancel the work.

use std::sync::Arc;

use bytes::Bytes;
use callboard_statestore::{
    ActorRecord, ActorSummary, BroadcastRow, ClaimResult, CommitBatch, CommitResult, DeadLetterRow,
    Error, HistoryAt, HistoryRow, InboxEntry, InboxRow, IndexBackfill, OutboxRow, ShardClaim,
};
use callboard_types::{ActorId, Epoch, Millis, ShardId};
use tokio::sync::oneshot;

use crate::marks::{MarkRecord, MarkStep};

/// The channel for a request's result.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, Error>>;

/// A request for the writer.
#[derive(Debug)]
pub(crate) enum WriteRequest {
    Claim(Vec<ShardClaim>, Reply<Vec<ClaimResult>>),
    Commit(CommitBatch, Reply<Vec<CommitResult>>),
    RaiseLowWater(Vec<ShardClaim>, Millis, Reply<()>),
    Expire(Reply<bool>),
    /// Records the cluster id, or compares it with the recorded one.
    BindCluster(String, Reply<()>),
    Mark(MarkStep, Reply<MarkRecord>),
    /// Deletes the fence rows of the given system and type.
    ForgetShards(String, String, Reply<()>),
    InsertDeadLetters(Vec<DeadLetterRow>, Reply<()>),
    DropDeadLetter(String, Reply<bool>),
    BackfillIndex(Vec<IndexBackfill>, Reply<()>),
    DropIndex(u64, Reply<bool>),
    /// Deletes old log entries of the given system and type.
    ExpireLog(String, String, Millis, Reply<bool>),
    /// Deletes log entries that deferred trims hide.
    ContinueTrims(Reply<bool>),
    Close,
}

/// A request for a reader.
#[derive(Debug)]
pub(crate) enum ReadRequest {
    Load(Vec<ActorId>, Reply<Vec<Option<ActorRecord>>>),
    Spilled(Vec<(ActorId, Millis)>, Reply<Vec<Vec<Bytes>>>),
    Inbox(ShardId, u64, usize, Reply<Vec<InboxRow>>),
    InboxIndex(ShardId, u64, usize, Reply<Vec<InboxEntry>>),
    List(Listing, Reply<Vec<ActorSummary>>),
    Outbox(OutboxQuery, Reply<Vec<OutboxRow>>),
    OutboxBounds(ShardId, Millis, Reply<(Option<Millis>, u64)>),
    OutboxOf(ShardId, String, usize, Reply<Vec<OutboxRow>>),
    Broadcasts(ShardId, u64, usize, Reply<Vec<BroadcastRow>>),
    Keys(ShardId, String, usize, Reply<Vec<String>>),
    History(ActorId, HistoryAt, usize, Reply<Vec<HistoryRow>>),
    DeadLetters(DeadLetterQuery, Reply<Vec<DeadLetterRow>>),
    DeadLetter(String, Reply<Option<DeadLetterRow>>),
    /// Reads the id of the cluster that owns the data, if one is recorded.
    Cluster(Reply<Option<String>>),
    /// Reads the size of the database in bytes.
    Size(Reply<u64>),
    /// Reads the epoch of every fence row.
    Epochs(Reply<Vec<(ShardId, Epoch)>>),
    /// Opens a separate sea-orm pool for long-running work. The caller must close it.
    Orm(Reply<sea_orm::DatabaseConnection>),
    Close,
}

/// The parameters of an actor listing.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) system: Arc<str>,
    pub(crate) actor_type: Arc<str>,
    pub(crate) prefix: String,
    pub(crate) after: String,
    pub(crate) limit: usize,
}

impl Listing {
    /// Returns the key to start from, and whether that key itself is excluded.
    pub(crate) fn start(&self) -> (&String, bool) {
        match self.after >= self.prefix {
            true => (&self.after, true),
            false => (&self.prefix, false),
        }
    }
}

/// The parameters of an outbox query.
#[derive(Debug)]
pub(crate) struct OutboxQuery {
    pub(crate) shard: ShardId,
    pub(crate) after: (Millis, u64),
    pub(crate) until: Millis,
    pub(crate) limit: usize,
}

/// The parameters of a dead letter query.
#[derive(Debug)]
pub(crate) struct DeadLetterQuery {
    pub(crate) system: Arc<str>,
    /// The source actor type, or empty for all types.
    pub(crate) source_type: Arc<str>,
    pub(crate) after: String,
    pub(crate) limit: usize,
}

/// Returns the error for a store that holds another cluster's data.
pub(crate) fn wrong_cluster(place: &str, stored: &str, ours: &str) -> Error {
    Error::Refused(format!(
        "{place} holds the data of cluster {stored}, and this node belongs to cluster {ours}. Point the node \
             at its own cluster's store; a new cluster needs an empty store"
    ))
}
