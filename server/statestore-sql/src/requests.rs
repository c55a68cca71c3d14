//! The requests that a store's tasks handle. They are sent over bounded channels, so a caller that stops waiting does
//! not cancel the work.

use bytes::Bytes;
use callboard_statestore::{
    ActorRecord, ClaimResult, CommitBatch, CommitResult, Error, IndexBackfill, ShardClaim,
};
use callboard_types::{ActorId, Millis};
use tokio::sync::oneshot;

use crate::{
    columns::Row,
    maintenance::Task,
    marks::{MarkRecord, MarkStep},
    sqlite::CaptureRequest,
};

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
    Maintain(Task, Reply<bool>),
    BackfillIndex(Vec<IndexBackfill>, Reply<()>),
    DropIndex(u64, Reply<bool>),
    CapturePages(CaptureRequest),
    Close,
}

/// A request for a reader.
pub(crate) enum ReadRequest {
    Load(Vec<ActorId>, Reply<Vec<Option<ActorRecord>>>),
    Spilled(Vec<(ActorId, Millis)>, Reply<Vec<Vec<Bytes>>>),
    Select(sea_orm::Statement, Reply<Vec<Row>>),
    /// Opens a separate sea-orm pool for long-running work. The caller must close it.
    Orm(Reply<sea_orm::DatabaseConnection>),
    Close,
}

/// Returns the error for a store that holds another cluster's data.
pub(crate) fn wrong_cluster(place: &str, stored: &str, ours: &str) -> Error {
    Error::Refused(format!(
        "{place} holds the data of cluster {stored}, and this node belongs to cluster {ours}. Point the node \
             at its own cluster's store; a new cluster needs an empty store"
    ))
}
