//! Assigns write requests to writers. Each shard's requests run in arrival order, and requests that share no shard run
//! concurrently.
//!
//! A request reserves all its shards, and runs on any free writer. It waits as long as an earlier request holds, or is
//! waiting for, any of those shards. Commits of one shard therefore never block each other inside the database, and no
//! request changes a shard's rows while the status of one of its commits is looked up.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use callboard_statestore::Error;
use callboard_types::ShardId;
use tokio::{
    sync::mpsc,
    task::{JoinError, JoinSet},
};

use super::writer::Writer;
use crate::{QUEUE_CAPACITY, health::Health, requests::WriteRequest};

/// The shards that a request reserves. Requests without shards all reserve `None`, so that they occupy at most one writer.
type Reservation = HashSet<Option<ShardId>>;

/// The writers and their queue of requests.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    /// A stack, so that light load stays on the connection whose statements are already prepared.
    idle: Vec<Writer>,
    /// The reservations of the running requests.
    taken: Vec<Arc<Reservation>>,
    waiting: VecDeque<(Reservation, WriteRequest)>,
    running: JoinSet<(Arc<Reservation>, Writer)>,
    health: Arc<Health>,
}

impl Dispatcher {
    pub(crate) fn new(idle: Vec<Writer>, health: Arc<Health>) -> Self {
        Self { idle, taken: Vec::new(), waiting: VecDeque::new(), running: JoinSet::new(), health }
    }

    /// Runs until the store is closed or all senders are dropped, and then finishes the queued requests.
    pub(crate) async fn run(mut self, mut jobs: mpsc::Receiver<WriteRequest>) {
        let mut open = true;
        loop {
            self.start_ready();
            tokio::select! {
                biased;
                Some(ended) = self.running.join_next() => self.on_finished(ended),
                job = jobs.recv(), if open && self.waiting.len() < QUEUE_CAPACITY => match job {
                    Some(WriteRequest::Close) | None => open = false,
                    Some(job) => self.waiting.push_back((reservation(&job), job)),
                },
                else => break,
            }
        }
        for writer in self.idle {
            writer.close().await;
        }
    }

    /// Starts the queued requests whose shards are not held or awaited by an earlier request, while writers are free.
    fn start_ready(&mut self) {
        let mut at = 0;
        while let Some((shards, _)) = self.waiting.get(at) {
            let earlier = self.waiting.range(..at).map(|(shards, _)| shards);
            let mut reserved = self.taken.iter().map(|shards| &**shards).chain(earlier);
            if reserved.any(|other| !other.is_disjoint(shards)) {
                at += 1;
                continue;
            }
            let Some(mut writer) = self.idle.pop() else { return };
            let (shards, job) = self.waiting.remove(at).expect("the request is queued");
            let shards = Arc::new(shards);
            self.taken.push(Arc::clone(&shards));
            self.running.spawn(async move {
                writer.run(job).await;
                (shards, writer)
            });
        }
    }

    fn on_finished(&mut self, ended: Result<(Arc<Reservation>, Writer), JoinError>) {
        match ended {
            Ok((shards, writer)) => {
                self.taken.retain(|other| !Arc::ptr_eq(other, &shards));
                self.idle.push(writer);
            }
            // The request's shards stay reserved, because its progress is unknown.
            Err(error) => {
                self.health
                    .record_error(&Error::Fatal(format!("a writer of the store failed: {error}")));
                // Dropping the queued requests returns an error to their callers, which would otherwise wait forever.
                self.waiting.clear();
            }
        }
    }
}

fn reservation(job: &WriteRequest) -> Reservation {
    match job {
        WriteRequest::Claim(claims, _) | WriteRequest::RaiseLowWater(claims, _, _) => {
            claims.iter().map(|claim| Some(claim.shard.clone())).collect()
        }
        WriteRequest::Commit(batch, _) => batch.fences().map(|(shard, _)| Some(shard)).collect(),
        WriteRequest::Expire(_)
        | WriteRequest::BindCluster(..)
        | WriteRequest::Mark(..)
        | WriteRequest::Maintain(..)
        | WriteRequest::BackfillIndex(..)
        | WriteRequest::DropIndex(..)
        | WriteRequest::CapturePages(_)
        | WriteRequest::Close => Reservation::from([None]),
    }
}
