//! The commit writer, which groups pending writes into transactions and reports the results to the workers.
//!
//! Failures are handled as follows:
//!
//! - A batch that fails temporarily is retried until it is written. Its turns are not lost, and nothing overtakes it.
//! - If it is unknown whether a batch was committed, its shards are claimed again. After the claim, the old transaction
//!   has either finished or can no longer commit. The affected actors then reload their rows.
//! - If an actor's commit is discarded, its later commits are discarded too, because they build on the lost state. This
//!   continues until the worker reports that the actor has restarted.

mod causes;
mod failures;
mod group;
mod parts;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use callboard_statestore::{
    ActorCommit, BroadcastChange, BroadcastStep, ClaimResult, CommitBatch, CommitResult, Error,
    InboxInsert, OutboxDone, ShardClaim, StateStore,
};
use callboard_types::{ActorId, Epoch, NodeId, ShardId, Tick, limits};
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::sync::{mpsc, watch};

use self::{
    causes::Causes,
    failures::{Failures, UNCONFIRMED},
    group::Group,
};
use crate::{
    metrics,
    workers::{Message, Slot, Workers, WriteKind},
};

/// The minimum number of jobs per transaction, if that many are waiting. A smaller transaction has too much overhead
/// per job.
const GROUP_JOBS_MIN: usize = 64;
/// The maximum number of job batches that are received from the queue at a time.
const RECEIVE_BATCHES_MAX: usize = 64;

#[derive(Debug)]
enum WritePayload {
    Actor(Box<ActorCommit>),
    Inbox(Box<InboxInsert>),
    Done(Box<OutboxDone>),
    Broadcast(Box<BroadcastChange>),
    /// Writes nothing. It tells the writer that the activation has restarted, so its commits are valid again.
    Restarted,
}

/// A write to commit for one activation.
#[derive(Debug)]
pub struct WriteJob {
    slot: Slot,
    what: WriteKind,
    payload: WritePayload,
}

impl WriteJob {
    /// Creates a job that commits an actor's turns.
    #[must_use]
    pub fn turns(slot: Slot, up_to: u64, commit: ActorCommit) -> Self {
        Self { slot, what: WriteKind::Turns(up_to), payload: WritePayload::Actor(Box::new(commit)) }
    }

    /// Creates a job that saves the state of a snapshot actor.
    #[must_use]
    pub fn snapshot(slot: Slot, commit: ActorCommit) -> Self {
        Self { slot, what: WriteKind::Snapshot, payload: WritePayload::Actor(Box::new(commit)) }
    }

    /// Creates a job that inserts an accepted call.
    #[must_use]
    pub fn accept(slot: Slot, row: InboxInsert) -> Self {
        let what = WriteKind::Accepted(row.sequence);
        Self { slot, what, payload: WritePayload::Inbox(Box::new(row)) }
    }

    /// Creates a job that deletes a completed outbox row. `ticket` is returned as [`WriteKind::Delivered`].
    #[must_use]
    pub fn delivered(ticket: u64, done: OutboxDone) -> Self {
        let what = WriteKind::Delivered(ticket);
        Self { slot: Slot::NONE, what, payload: WritePayload::Done(Box::new(done)) }
    }

    /// Creates a job that records a step of a shard's broadcast scan. `ticket` is returned as [`WriteKind::Broadcast`].
    #[must_use]
    pub fn broadcast(ticket: u64, change: BroadcastChange) -> Self {
        let what = WriteKind::Broadcast(ticket);
        Self { slot: Slot::NONE, what, payload: WritePayload::Broadcast(Box::new(change)) }
    }

    /// Creates the marker that an activation has restarted. The worker must send one after every discarded commit.
    #[must_use]
    pub fn restarted(slot: Slot) -> Self {
        Self { slot, what: WriteKind::Turns(0), payload: WritePayload::Restarted }
    }

    /// Returns the actor whose row or inbox the job writes, if any.
    fn actor(&self) -> Option<&ActorId> {
        match &self.payload {
            WritePayload::Actor(commit) => Some(&commit.id),
            WritePayload::Inbox(row) => Some(&row.id),
            WritePayload::Done(_) | WritePayload::Broadcast(_) | WritePayload::Restarted => None,
        }
    }

    /// Returns the shard that the job writes to, if any.
    fn shard(&self) -> Option<ShardId> {
        match &self.payload {
            WritePayload::Actor(commit) => Some(shard_of(&commit.id, commit.shard)),
            WritePayload::Inbox(row) => Some(shard_of(&row.id, row.shard)),
            WritePayload::Done(done) => Some(done.shard.clone()),
            WritePayload::Broadcast(change) => Some(change.shard.clone()),
            WritePayload::Restarted => None,
        }
    }

    fn bytes(&self) -> usize {
        match &self.payload {
            WritePayload::Actor(commit) => {
                let record = &commit.record;
                let outbox: usize = commit.outbox.iter().map(|row| row.item.len()).sum();
                let state = record.state.as_ref().map_or(0, |state| state.data.len());
                state + record.outcomes.len() + outbox
            }
            WritePayload::Inbox(row) => row.call.len(),
            WritePayload::Done(done) => {
                done.dead_letter.as_ref().map_or(64, |dead| dead.payload.len())
            }
            WritePayload::Broadcast(change) => match &change.step {
                BroadcastStep::Record { item, .. } => item.len(),
                BroadcastStep::Advance { .. } | BroadcastStep::Done => 64,
            },
            WritePayload::Restarted => 0,
        }
    }
}

#[derive(Debug, Default)]
struct Shared {
    waiting: AtomicUsize,
    /// One bit per write partition whose commits are failing. Partitions beyond the last bit share that bit.
    down: AtomicU64,
    /// The number of failed commits that are still being retried. An outage lasts until this is zero.
    failing: AtomicUsize,
    /// The causes of the current or last outage. Only the writer's task changes them.
    causes: ArcSwap<Causes>,
    starved: AtomicBool,
}

impl Shared {
    /// Marks a write partition as failing or healthy. Partitions are tracked separately because they may use different
    /// connections.
    fn set_down(&self, partition: usize, down: bool) {
        let bit = 1 << partition.min(63);
        if down {
            self.down.fetch_or(bit, Ordering::Relaxed);
        } else if self.down.load(Ordering::Relaxed) & bit != 0 {
            self.down.fetch_and(!bit, Ordering::Relaxed);
        }
    }
}

/// A worker's queue to the commit writer.
#[derive(Clone, Debug)]
pub struct WriteQueue {
    jobs: mpsc::Sender<(usize, Vec<WriteJob>)>,
    shared: Arc<Shared>,
}

impl WriteQueue {
    /// Submits all jobs if the queue has capacity. Otherwise they stay in `jobs`, and the worker is notified when there
    /// is capacity again.
    pub fn send(&self, worker: usize, jobs: &mut VecDeque<WriteJob>) {
        if jobs.is_empty() {
            return;
        }
        match self.jobs.try_reserve() {
            Ok(permit) => {
                self.shared.waiting.fetch_add(jobs.len(), Ordering::AcqRel);
                permit.send((worker, std::mem::take(jobs).into()));
            }
            Err(_) => self.shared.starved.store(true, Ordering::Release),
        }
    }

    /// Returns true if the waiting commits, plus `unsent`, have reached the limit.
    #[must_use]
    pub fn is_full(&self, unsent: usize) -> bool {
        let waiting = self.shared.waiting.load(Ordering::Relaxed) + unsent;
        let full = waiting >= limits::COMMIT_QUEUE_MAX;
        if full {
            self.shared.starved.store(true, Ordering::Release);
        }
        full
    }

    /// Returns true while commits fail in any write partition.
    #[must_use]
    pub fn is_down(&self) -> bool {
        self.shared.down.load(Ordering::Relaxed) != 0
    }

    /// Returns the latest cause of failed commits, followed by the earlier causes of the same outage.
    #[must_use]
    pub fn cause(&self) -> Arc<String> {
        Arc::new(self.shared.causes.load().to_string())
    }
}

/// The writer's task.
pub struct Writer {
    committer: Arc<Committer>,
    workers: Workers,
    jobs: mpsc::Receiver<(usize, Vec<WriteJob>)>,
    partitions: Vec<WritePartition>,
    /// The actors in the transactions in progress. Their later jobs wait, so that they stay in order.
    in_progress: HashSet<ActorId>,
    /// The activations whose last commit was discarded and that have not restarted yet. Their further commits are
    /// discarded too.
    discarded: HashSet<(usize, Slot)>,
}

/// Commits a batch, with retries and recovery from unknown outcomes.
struct Committer {
    store: Arc<dyn StateStore>,
    node: NodeId,
    shared: Arc<Shared>,
    fatal: watch::Sender<Option<String>>,
}

/// The jobs of shards that the store commits sequentially. Different write partitions commit concurrently.
#[derive(Debug, Default)]
struct WritePartition {
    waiting: VecDeque<(usize, WriteJob)>,
    /// The number of transactions in progress.
    in_progress: usize,
}

impl WritePartition {
    /// Returns true if another transaction should start. If no transaction is in progress, one waiting job is enough.
    /// Otherwise a second transaction is queued once enough jobs have accumulated, so that the store can start it
    /// without a gap.
    fn may_begin(&self) -> bool {
        match self.in_progress {
            0 => !self.waiting.is_empty(),
            1 => self.waiting.len() >= GROUP_JOBS_MIN,
            _ => false,
        }
    }
}

/// A finished transaction with its write partition and results. The results are `None` if the store has failed
/// permanently.
type FinishedTransaction = (usize, Group, Option<Vec<Option<CommitResult>>>);

impl Writer {
    /// Creates a writer and its queue. `fatal` is set if the store fails permanently, which stops the node.
    pub fn new(
        store: Arc<dyn StateStore>,
        node: NodeId,
        queue_batches: usize,
        fatal: watch::Sender<Option<String>>,
    ) -> (impl FnOnce(Workers) -> Self, WriteQueue) {
        let (sender, jobs) = mpsc::channel(queue_batches);
        let shared = Arc::new(Shared::default());
        let queue = WriteQueue { jobs: sender, shared: Arc::clone(&shared) };
        let mut partitions = Vec::new();
        partitions.resize_with(store.write_partitions().max(1), WritePartition::default);
        let committer = Arc::new(Committer { store, node, shared, fatal });
        let build = move |workers| Self {
            committer,
            workers,
            jobs,
            partitions,
            in_progress: HashSet::new(),
            discarded: HashSet::new(),
        };
        (build, queue)
    }

    /// Runs until all queue handles are dropped or the store fails permanently.
    pub async fn run(mut self) {
        let mut taken = Vec::new();
        let mut open = true;
        let mut transactions: FuturesUnordered<BoxFuture<'static, FinishedTransaction>> =
            FuturesUnordered::new();
        while open || !transactions.is_empty() {
            for partition in 0..self.partitions.len() {
                while self.partitions[partition].may_begin() {
                    let group = self.next_group(partition);
                    if group.batch.is_empty() {
                        break;
                    }
                    let committer = Arc::clone(&self.committer);
                    transactions.push(Box::pin(committer.commit(partition, group)));
                }
            }
            tokio::select! {
                biased;
                Some((partition, group, results)) = transactions.next() => {
                    let Some(results) = results else { return };
                    self.end(partition, group, &results).await;
                }
                count = self.jobs.recv_many(&mut taken, RECEIVE_BATCHES_MAX), if open => {
                    open = count > 0;
                    for (worker, jobs) in taken.drain(..) {
                        jobs.into_iter().for_each(|job| self.take(worker, job));
                    }
                }
            }
        }
    }

    fn take(&mut self, worker: usize, job: WriteJob) {
        let place = (worker, job.slot);
        let dropped = match job.payload {
            WritePayload::Restarted => {
                self.discarded.remove(&place);
                true
            }
            WritePayload::Actor(_) => self.discarded.contains(&place),
            WritePayload::Inbox(_) | WritePayload::Done(_) | WritePayload::Broadcast(_) => false,
        };
        if dropped {
            self.committer.shared.waiting.fetch_sub(1, Ordering::AcqRel);
        } else {
            let partition = self.partition_of(&job);
            self.partitions[partition].waiting.push_back((worker, job));
        }
    }

    fn partition_of(&self, job: &WriteJob) -> usize {
        let shard = if self.partitions.len() > 1 { job.shard() } else { None };
        shard
            .map_or(0, |shard| self.committer.store.write_partition(&shard) % self.partitions.len())
    }

    /// Groups jobs from the front of a write partition into one transaction. Consecutive commits of an actor are merged
    /// into one row.
    fn next_group(&mut self, partition: usize) -> Group {
        // Take only half of the waiting jobs, so that the hosts and the store work in parallel. If one transaction took
        // all jobs, every caller would wait for it, and the store would then be idle until their next calls had run.
        let mut waiting = std::mem::take(&mut self.partitions[partition].waiting);
        let most = (waiting.len() / 2).max(GROUP_JOBS_MIN);
        let mut group = Group::default();
        let mut at_actor: HashMap<ActorId, usize> = HashMap::new();
        let mut later = VecDeque::new();
        let mut postponed = HashSet::new();
        let (mut jobs, mut bytes) = (0, 0);
        while jobs < most
            && group.batch.len() < limits::COMMIT_ACTORS_MAX
            && bytes < limits::COMMIT_BYTES_MAX
        {
            let Some((worker, job)) = waiting.pop_front() else { break };
            let actor = job.actor();
            if actor.is_some_and(|id| self.in_progress.contains(id) || postponed.contains(id)) {
                later.push_back((worker, job));
                continue;
            }
            if !group.fits(worker, &job, &at_actor) {
                postponed.extend(actor.cloned());
                later.push_back((worker, job));
                continue;
            }
            jobs += 1;
            bytes += job.bytes();
            group.add(worker, job, &mut at_actor);
        }
        later.append(&mut waiting);
        self.partitions[partition].waiting = later;
        self.committer.shared.waiting.fetch_sub(jobs, Ordering::AcqRel);
        self.in_progress.extend(group.ids().cloned());
        self.partitions[partition].in_progress += usize::from(!group.batch.is_empty());
        group
    }

    async fn end(&mut self, partition: usize, group: Group, results: &[Option<CommitResult>]) {
        self.partitions[partition].in_progress -= 1;
        for id in group.ids() {
            self.in_progress.remove(id);
        }
        self.discard_later(partition, &group, results);
        self.report(&group, results).await;
        if self.committer.shared.starved.swap(false, Ordering::AcqRel) {
            self.workers.send_all(|| Message::WriterReady).await;
        }
    }

    /// After a commit was discarded, drops the same activation's waiting commits. They build on the discarded commit,
    /// but do not contain its writes.
    fn discard_later(&mut self, partition: usize, group: &Group, results: &[Option<CommitResult>]) {
        let places: HashSet<(usize, Slot)> = group.discarded(results).collect();
        if places.is_empty() {
            return;
        }
        let waiting = &mut self.partitions[partition].waiting;
        let before = waiting.len();
        waiting.retain(|(worker, job)| {
            let commits = matches!(job.payload, WritePayload::Actor(_));
            !(commits && places.contains(&(*worker, job.slot)))
        });
        let dropped = before - waiting.len();
        self.committer.shared.waiting.fetch_sub(dropped, Ordering::AcqRel);
        self.discarded.extend(places);
    }

    async fn report(&self, group: &Group, results: &[Option<CommitResult>]) {
        let by_worker = group.results_by_worker(self.workers.count(), results);
        for (worker, results) in by_worker.into_iter().enumerate() {
            if !results.is_empty() {
                self.workers.send(worker, Message::WriteResults(results)).await;
            }
        }
    }
}

impl Committer {
    async fn commit(self: Arc<Self>, partition: usize, group: Group) -> FinishedTransaction {
        let started = Tick::now();
        let results = self.commit_until_known(partition, &group.batch).await;
        metrics::commit(Tick::now().micros_since(started), group.batch.actors.len());
        (partition, group, results)
    }

    /// Retries a batch until it has a result for each item. An item's result is `None` if it is unknown. Returns `None`
    /// if the store has failed permanently.
    async fn commit_until_known(
        &self,
        partition: usize,
        batch: &CommitBatch,
    ) -> Option<Vec<Option<CommitResult>>> {
        let mut failures = Failures::none(&self.shared, partition);
        loop {
            match failures.watch(self.store.commit(batch.clone())).await {
                Ok(results) => {
                    failures.finish();
                    return Some(results.into_iter().map(Some).collect());
                }
                Err(Error::Unavailable(why)) => {
                    tracing::warn!(%why, failures = failures.count + 1, "failed to commit; retrying");
                    failures.record_and_back_off(&why).await;
                }
                Err(Error::OutcomeUnknown(why)) => {
                    tracing::warn!(%why, "the outcome of a commit is unknown; reloading its actors");
                    let lost = self.claim_again(batch, failures).await?;
                    return Some(unknown_results(batch, &lost));
                }
                Err(Error::Rejected(_)) => {
                    failures.finish();
                    return self.commit_in_parts(partition, batch).await;
                }
                Err(error @ (Error::Fatal(_) | Error::Refused(_))) => {
                    self.give_up(&error);
                    return None;
                }
            }
        }
    }

    /// Bisects a rejected batch to find the items that the store rejects, and commits the others.
    async fn commit_in_parts(
        &self,
        partition: usize,
        batch: &CommitBatch,
    ) -> Option<Vec<Option<CommitResult>>> {
        let Some(halves) = parts::halve(batch) else {
            return Some(vec![Some(CommitResult::Rejected); batch.len()]);
        };
        let mut results = vec![None; batch.len()];
        for part in halves {
            let found = Box::pin(self.commit_until_known(partition, &part.batch)).await?;
            for (at, result) in part.indexes.into_iter().zip(found) {
                results[at] = result;
            }
        }
        Some(results)
    }

    /// Claims a batch's shards again after a commit with an unknown outcome. Once the claim returns, that transaction
    /// has either finished or can no longer commit. Only then is it safe to read the rows. Returns the shards that
    /// another epoch has taken over.
    async fn claim_again(
        &self,
        batch: &CommitBatch,
        mut failures: Failures<'_>,
    ) -> Option<HashMap<ShardId, Epoch>> {
        let actors = batch.actors.iter().map(|item| (shard_of(&item.id, item.shard), item.epoch));
        let inbox = batch.inbox.iter().map(|item| (shard_of(&item.id, item.shard), item.epoch));
        let done = batch.outbox_done.iter().map(|item| (item.shard.clone(), item.epoch));
        let broadcasts = batch.broadcasts.iter().map(|item| (item.shard.clone(), item.epoch));
        let shards: HashSet<_> = actors.chain(inbox).chain(done).chain(broadcasts).collect();
        let claims: Vec<ShardClaim> = shards
            .into_iter()
            .map(|(shard, epoch)| ShardClaim { shard, epoch, node: self.node })
            .collect();
        loop {
            match self.store.claim(&claims).await {
                Ok(answers) => {
                    failures.finish();
                    let lost = claims.into_iter().zip(answers).filter_map(|(claim, answer)| {
                        let ClaimResult::Lost { stored } = answer else { return None };
                        Some((claim.shard, stored))
                    });
                    return Some(lost.collect());
                }
                Err(error @ (Error::Fatal(_) | Error::Refused(_))) => {
                    self.give_up(&error);
                    return None;
                }
                Err(error) => {
                    tracing::warn!(%error, failures = failures.count + 1,
                        "failed to reclaim shards after a commit with an unknown outcome; retrying");
                    if let Error::Unavailable(why) = &error {
                        failures.add_cause(why);
                    }
                    failures.record_and_back_off(UNCONFIRMED).await;
                }
            }
        }
    }

    fn give_up(&self, error: &Error) {
        tracing::error!(%error, "the state store failed");
        self.shared.causes.store(Arc::new(Causes::of("the state store failed")));
        self.shared.down.store(u64::MAX, Ordering::Relaxed);
        self.fatal.send_replace(Some(error.to_string()));
    }
}

/// Builds the per-item results of a batch whose outcome is unknown. An item gets `FenceLost` if its shard is in `lost`,
/// and is left to the next owner. Any other item gets `None`, and the worker can read the store to learn its result.
fn unknown_results(
    batch: &CommitBatch,
    lost: &HashMap<ShardId, Epoch>,
) -> Vec<Option<CommitResult>> {
    let of = |shard: &ShardId| {
        let stored = *lost.get(shard)?;
        Some(CommitResult::FenceLost { stored })
    };
    let actors = batch.actors.iter().map(|item| of(&shard_of(&item.id, item.shard)));
    let inbox = batch.inbox.iter().map(|item| of(&shard_of(&item.id, item.shard)));
    let done = batch.outbox_done.iter().map(|item| of(&item.shard));
    let broadcasts = batch.broadcasts.iter().map(|item| of(&item.shard));
    actors.chain(inbox).chain(done).chain(broadcasts).collect()
}

fn shard_of(id: &ActorId, number: u32) -> ShardId {
    ShardId { system: Arc::clone(&id.system), actor_type: Arc::clone(&id.actor_type), number }
}

#[cfg(test)]
mod tests;
