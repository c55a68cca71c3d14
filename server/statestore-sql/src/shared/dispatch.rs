//! Assigns write requests to writers. Each shard's requests run in arrival order, and requests for different write
//! partitions run concurrently.
//!
//! Every shard belongs to one write partition, and each partition has one connection. A request reserves the partitions
//! of all its shards, and runs on the first partition's connection. The request waits as long as an earlier request
//! holds, or is waiting for, any of those partitions. Commits of one shard therefore never block each other inside the
//! database.
//!
//! A caller that splits its batches by partition (`StateStore::write_partition`) gets one concurrent transaction per
//! partition.

use std::{collections::VecDeque, sync::Arc};

use callboard_statestore::Error;
use callboard_types::{ActorId, ShardId, shard::key_hash};
use tokio::{
    sync::mpsc,
    task::{JoinError, JoinSet},
};

use super::partition_writer::PartitionWriter;
use crate::{QUEUE_CAPACITY, health::Health, requests::WriteRequest};

/// Returns a shard's write partition. Consecutive shards of a type go to different partitions.
pub(crate) fn write_partition_of(shard: &ShardId, partitions: usize) -> usize {
    partition_index(&shard.actor_type, shard.number, partitions)
}

fn partition_index(actor_type: &str, number: u32, partitions: usize) -> usize {
    let at = key_hash(actor_type).wrapping_add(u64::from(number));
    usize::try_from(at % partitions as u64).unwrap_or(0)
}

/// The writers and their queue of requests.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    idle: Vec<Option<PartitionWriter>>,
    /// A bit set of the partitions that running requests have reserved.
    taken: u64,
    waiting: VecDeque<(u64, WriteRequest)>,
    running: JoinSet<(u64, usize, PartitionWriter)>,
    health: Arc<Health>,
}

impl Dispatcher {
    /// Creates a dispatcher for 1 to 64 writers.
    pub(crate) fn new(partitions: Vec<PartitionWriter>, health: Arc<Health>) -> Self {
        Self {
            idle: partitions.into_iter().map(Some).collect(),
            taken: 0,
            waiting: VecDeque::new(),
            running: JoinSet::new(),
            health,
        }
    }

    /// Runs until the store is closed or all senders are dropped, and then finishes the queued requests.
    pub(crate) async fn run(mut self, mut jobs: mpsc::Receiver<WriteRequest>) {
        let mut open = true;
        loop {
            self.start_ready();
            tokio::select! {
                Some(ended) = self.running.join_next() => self.on_finished(ended),
                job = jobs.recv(), if open && self.waiting.len() < QUEUE_CAPACITY => match job {
                    Some(WriteRequest::Close) | None => open = false,
                    Some(job) => self.waiting.push_back((self.partitions(&job), job)),
                },
                else => break,
            }
        }
        for partition in self.idle.into_iter().flatten() {
            partition.close().await;
        }
    }

    /// Starts every queued request whose partitions are not held or awaited by an earlier request.
    fn start_ready(&mut self) {
        let mut wanted = self.taken;
        for (partitions, job) in std::mem::take(&mut self.waiting) {
            let at = partitions.trailing_zeros() as usize;
            let free = wanted & partitions == 0;
            wanted |= partitions;
            match self.idle.get_mut(at).filter(|_| free).and_then(Option::take) {
                Some(mut partition) => {
                    self.taken |= partitions;
                    self.running.spawn(async move {
                        partition.run(job).await;
                        (partitions, at, partition)
                    });
                }
                None => self.waiting.push_back((partitions, job)),
            }
        }
    }

    fn on_finished(&mut self, ended: Result<(u64, usize, PartitionWriter), JoinError>) {
        match ended {
            Ok((partitions, at, partition)) => {
                self.taken &= !partitions;
                self.idle[at] = Some(partition);
            }
            // The request's partitions stay reserved, because its progress is unknown.
            Err(error) => {
                self.health
                    .record_error(&Error::Fatal(format!("a writer of the store failed: {error}")));
                // Dropping the queued requests returns an error to their callers, which would otherwise wait forever.
                self.waiting.clear();
            }
        }
    }

    fn partitions(&self, job: &WriteRequest) -> u64 {
        let count = self.idle.len();
        let shard = |shard: &ShardId| 1 << write_partition_of(shard, count);
        let item = |id: &ActorId, number: u32| 1 << partition_index(&id.actor_type, number, count);
        let partitions = match job {
            WriteRequest::Claim(claims, _) | WriteRequest::RaiseLowWater(claims, _, _) => {
                claims.iter().fold(0, |partitions, claim| partitions | shard(&claim.shard))
            }
            WriteRequest::Commit(batch, _) => {
                let actors = batch.actors.iter().map(|one| item(&one.id, one.shard));
                let inbox = batch.inbox.iter().map(|one| item(&one.id, one.shard));
                let done = batch.outbox_done.iter().map(|one| shard(&one.shard));
                let broadcasts = batch.broadcasts.iter().map(|one| shard(&one.shard));
                let all = actors.chain(inbox).chain(done).chain(broadcasts);
                all.fold(0, |partitions, partition| partitions | partition)
            }
            WriteRequest::Expire(_)
            | WriteRequest::BindCluster(..)
            | WriteRequest::ForgetShards(..)
            | WriteRequest::InsertDeadLetters(..)
            | WriteRequest::DropDeadLetter(..)
            | WriteRequest::FinishCheckpoint(_)
            | WriteRequest::Close => 0,
        };
        // A request without shards goes to the last partition.
        if partitions == 0 { 1 << (count - 1) } else { partitions }
    }
}
