//! Measures the commit rate of the state store alone. Each producer waits for its commit and starts the next
//! immediately, and all waiting commits go into one batch. The store is therefore never idle, and its batches are at
//! least as large as a node's. The rows and bytes match those that the data plane writes for a durable add.

mod producers;

use std::{path::Path, time::Duration};

use callboard_proto::types::v1::Payload;
use callboard_statestore::{ClaimResult, CommitBatch, CommitResult, ShardClaim, StateStore};
use callboard_statestore_sql::{SharedOptions, SqlStore, SqliteOptions};
use callboard_types::{Epoch, NodeId, ShardId, limits};
use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    cli::StoreArgs,
    error::Error,
    host::actors,
    measure::{self, Recorder, Report},
    store::producers::Producers,
};

/// The system of every actor.
const SYSTEM: &str = "default";

/// The epoch under which everything is committed.
const EPOCH: Epoch = Epoch(1);

/// The number of actors in each transaction that fills a store.
const FILL_ACTORS: u64 = 20_000;
/// The same for a shared database, whose statements have a time limit.
const FILL_SHARED_ACTORS: u64 = 2_000;

/// Commits batches for the configured time and returns the report.
pub(crate) async fn run(args: &StoreArgs) -> Result<Report, Error> {
    let store = SqlStore::open_sqlite(SqliteOptions::new(&args.data)).await?;
    claim_shards(&store).await?;
    let mut producers = Producers::new(args.keys)?;
    let mut recorder = Recorder::new();
    let begun = measure::now();
    let warm = begun + Duration::from_secs(args.warmup);
    let end = warm + Duration::from_secs(args.seconds);
    let mut measuring = false;
    loop {
        let started = measure::now();
        if started >= end {
            break;
        }
        if !measuring && started >= warm {
            measuring = true;
            recorder.start(started)?;
        }
        commit(&store, producers.batch(args.concurrency)).await?;
        let ended = measure::now();
        for _ in 0..args.concurrency {
            recorder.success(started, ended);
        }
    }
    recorder.stop(measure::now())?;
    store.close().await;
    Ok(recorder.report())
}

/// Creates a store with `count` actors, using large transactions in key order. `state` maps a key's number to its state.
pub(crate) async fn fill(data: &Path, count: u64, state: fn(u64) -> Payload) -> Result<(), Error> {
    let store = SqlStore::open_sqlite(SqliteOptions::new(data)).await?;
    fill_store(store, count, FILL_ACTORS, state).await
}

/// Like [`fill`], for a shared database.
pub(crate) async fn fill_database(
    url: &str,
    count: u64,
    state: fn(u64) -> Payload,
) -> Result<(), Error> {
    let store = SqlStore::open_shared(SharedOptions::new(url)).await?;
    fill_store(store, count, FILL_SHARED_ACTORS, state).await
}

async fn fill_store(
    store: SqlStore,
    count: u64,
    per_batch: u64,
    state: fn(u64) -> Payload,
) -> Result<(), Error> {
    claim_shards(&store).await?;
    // The next batch is built while one commits.
    stream::iter((0..count).step_by(per_batch as usize))
        .map(|first| producers::new_actors(first..count.min(first + per_batch), state))
        .try_for_each_concurrent(2, |batch| commit(&store, batch))
        .await?;
    // Remove the fences, so that a new node can claim the shards.
    store.forget_shards(SYSTEM, actors::DURABLE).await?;
    store.close().await;
    Ok(())
}

async fn commit(store: &SqlStore, batch: CommitBatch) -> Result<(), Error> {
    let actors = batch.actors.len();
    let results = store.commit(batch).await?;
    let rejected = results.iter().find(|result| **result != CommitResult::Committed);
    if results.len() != actors || rejected.is_some() {
        return Err(Error::failed(format!("a commit was rejected: {rejected:?}")));
    }
    Ok(())
}

async fn claim_shards(store: &SqlStore) -> Result<(), Error> {
    let claims: Vec<_> = (0..limits::SHARDS_DEFAULT)
        .map(|number| ShardClaim {
            shard: ShardId { system: SYSTEM.into(), actor_type: actors::DURABLE.into(), number },
            epoch: EPOCH,
            node: NodeId(1),
        })
        .collect();
    let claimed = store.claim(&claims).await?;
    if claimed.iter().all(|claim| matches!(claim, ClaimResult::Held { .. })) {
        return Ok(());
    }
    Err(Error::failed(format!("a shard claim was rejected: {claimed:?}")))
}
