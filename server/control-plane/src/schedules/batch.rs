//! Batches schedule changes from concurrent callers into commands. All changes in a batch share one log entry, one disk
//! write and one replication round.

use std::{convert::Infallible, sync::Arc};

use callboard_types::{CallError, Tick};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::sync::{mpsc, oneshot};

use crate::{
    machine::{
        Command,
        command::ChangeSchedules,
        schedules::{Change, ChangeResult},
    },
    metrics,
    propose::{Proposer, stopped},
};

/// The capacity of the change queue. When the queue is full, callers have to wait.
const QUEUE: usize = 8_192;
/// The maximum number of changes in one command. Applying a command blocks lease renewals, so it must be quick.
const BATCH_CHANGES: usize = 1_024;
/// The approximate maximum size of one command and its reply together, in bytes.
const BATCH_BYTES: usize = 2 * 1024 * 1024;
/// The maximum number of commands in flight.
const IN_FLIGHT: usize = 4;

/// A handle for submitting schedule changes. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Batcher(mpsc::Sender<QueuedChange>);

/// A queued change and the channel for its result.
#[derive(Debug)]
struct QueuedChange {
    change: Change,
    done: oneshot::Sender<ChangeResult>,
}

/// The task that groups queued changes into commands and proposes them.
pub(crate) struct BatchTask {
    queue: mpsc::Receiver<QueuedChange>,
    proposer: Proposer,
}

impl Batcher {
    pub(crate) fn new(proposer: Proposer) -> (Self, BatchTask) {
        let (sender, queue) = mpsc::channel(QUEUE);
        (Self(sender), BatchTask { queue, proposer })
    }

    /// Commits a change and waits until this node's schedules include it.
    pub(crate) async fn change(&self, change: Change) -> ChangeResult {
        let (done, result) = oneshot::channel();
        self.0.send(QueuedChange { change, done }).await.map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?
    }
}

impl BatchTask {
    /// Runs until every [`Batcher`] is dropped.
    pub(crate) async fn run(mut self) -> Result<(), Infallible> {
        let mut in_flight = FuturesUnordered::new();
        let mut waiting = Vec::new();
        loop {
            tokio::select! {
                Some(()) = in_flight.next() => {}
                received = self.queue.recv_many(&mut waiting, BATCH_CHANGES),
                    if in_flight.len() < IN_FLIGHT =>
                {
                    if received == 0 {
                        break;
                    }
                    for batch in split_into_batches(std::mem::take(&mut waiting)) {
                        in_flight.push(propose(self.proposer.clone(), batch));
                    }
                }
            }
        }
        while in_flight.next().await.is_some() {}
        Ok(())
    }
}

/// Splits the queued changes into batches that each fit in one command.
fn split_into_batches(waiting: Vec<QueuedChange>) -> Vec<Vec<QueuedChange>> {
    let mut batches = vec![Vec::new()];
    let mut bytes = 0;
    for queued in waiting {
        bytes += queued.change.bytes();
        if bytes > BATCH_BYTES {
            batches.push(Vec::new());
            bytes = queued.change.bytes();
        }
        batches.last_mut().expect("never empty").push(queued);
    }
    batches.retain(|batch| !batch.is_empty());
    batches
}

/// Commits changes as one command, and waits until this node's schedules include them and all earlier changes.
pub(super) async fn commit(
    proposer: &Proposer,
    changes: Vec<Change>,
) -> Result<Vec<ChangeResult>, CallError> {
    let id = uuid::Uuid::now_v7().as_u128();
    let now = proposer.advanced_now()?;
    let command = Arc::new(Command::ChangeSchedules(ChangeSchedules { id, now, changes }));
    proposer.check_admitted(&command)?;
    proposer.propose_changes(&command).await
}

async fn propose(proposer: Proposer, batch: Vec<QueuedChange>) {
    let (changes, waiting): (Vec<Change>, Vec<oneshot::Sender<ChangeResult>>) =
        batch.into_iter().map(|queued| (queued.change, queued.done)).unzip();
    let started_at = Tick::now();
    let count = changes.len();
    let committed = commit(&proposer, changes).await;
    metrics::schedules_proposed(count, Tick::now().micros_since(started_at));
    let results: Box<dyn Iterator<Item = ChangeResult> + Send> = match committed {
        Ok(results) => Box::new(results.into_iter()),
        Err(error) => Box::new(std::iter::repeat_n(Err::<_, CallError>(error), count)),
    };
    for (waiting, result) in waiting.into_iter().zip(results) {
        // The caller may have stopped waiting.
        let _ = waiting.send(result);
    }
}
