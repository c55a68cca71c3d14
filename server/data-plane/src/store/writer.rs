//! The commit writer, which groups pending writes into transactions and reports the results to the workers.
//!
//! Failures are handled as follows:
//!
//! - A batch that fails temporarily is retried until it is written. Its turns are not lost, and nothing overtakes it.
//! - If it is unknown whether a batch was committed, its shards are claimed again. After the claim, the old transaction
//!   has either finished or can no longer commit. The affected actors then reload their rows.
//! - If an actor's commit is discarded, its later commits are discarded too, because they build on the lost state. This
//!   continues until the worker reports that the actor has restarted.

mod barriers;
mod causes;
mod committer;
mod failures;
mod group;
mod job;
mod machine_batching;
mod parts;

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use callboard_statestore::{CommitResult, StateStore};
use callboard_types::{ActorId, NodeId, Tick, limits, shard::key_hash};
use futures::{
    StreamExt as _,
    future::{BoxFuture, OptionFuture},
    stream::FuturesUnordered,
};
use hashbrown::{HashMap, HashSet};
use tokio::sync::{mpsc, watch};

pub use self::job::WriteJob;
use self::{
    barriers::Barriers,
    causes::Causes,
    committer::{Committer, FinishedTransaction},
    group::Group,
    job::WritePayload,
    machine_batching::{Batching, GROUP_JOBS_MIN, PARTITIONS_MAX, PartitionSet},
};
use crate::{
    commit_hints::CommitHints,
    workers::{Message, Slot, Workers},
};

/// The maximum number of job batches that are received from the queue at a time.
const RECEIVE_BATCHES_MAX: usize = 64;

#[derive(Debug, Default)]
struct Shared {
    waiting: AtomicUsize,
    /// One bit per write partition whose commits are failing.
    down: AtomicU64,
    /// The number of failed commits that are still being retried. An outage lasts until this is zero.
    failing: AtomicUsize,
    /// The causes of the current or last outage. Only the writer's task changes them.
    causes: ArcSwap<Causes>,
    starved: AtomicBool,
    commit_micros: AtomicU64,
    hints: Arc<CommitHints>,
}

impl Shared {
    /// Updates the estimate of a commit's duration. It falls at once and rises slowly, so that it reflects the distance to
    /// the database and not an occasional large or delayed commit.
    fn record_duration(&self, micros: u64) {
        let before = self.commit_micros.load(Ordering::Relaxed);
        self.commit_micros.store(micros.min(before + before / 16 + 16), Ordering::Relaxed);
    }

    /// Marks write partitions as failing or healthy. Partitions are tracked separately because they may use different
    /// connections.
    fn set_down(&self, PartitionSet(bits): PartitionSet, down: bool) {
        if down {
            self.down.fetch_or(bits, Ordering::Relaxed);
        } else if self.down.load(Ordering::Relaxed) & bits != 0 {
            self.down.fetch_and(!bits, Ordering::Relaxed);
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

    /// Returns the duration of the faster recent commits, in microseconds.
    #[must_use]
    pub fn commit_micros(&self) -> u64 {
        self.shared.commit_micros.load(Ordering::Relaxed)
    }

    /// Returns the hints about the writer's transactions.
    pub(crate) fn hints(&self) -> &Arc<CommitHints> {
        &self.shared.hints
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
    /// The waiting jobs with their workers, by write partition. The store commits each partition sequentially.
    waiting: Vec<VecDeque<(usize, WriteJob)>>,
    batching: Batching,
    barriers: Barriers,
    transactions: FuturesUnordered<BoxFuture<'static, FinishedTransaction>>,
    /// The actors in the transactions in progress. Their later jobs wait, so that they stay in order.
    in_progress: HashSet<ActorId>,
    /// The activations whose last commit was discarded and that have not restarted yet. Their further commits are
    /// discarded too.
    discarded: HashSet<(usize, Slot)>,
}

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
        let committer = Arc::new(Committer { store, node, shared, fatal });
        let build = move |workers| Self {
            committer,
            workers,
            jobs,
            waiting: vec![VecDeque::new()],
            batching: Batching::new(1),
            barriers: Barriers::default(),
            transactions: FuturesUnordered::new(),
            in_progress: HashSet::new(),
            discarded: HashSet::new(),
        };
        (build, queue)
    }

    /// Runs until all queue handles are dropped or the store fails permanently.
    pub async fn run(mut self) {
        let mut received = Vec::new();
        let mut open = true;
        loop {
            let wake = self.start_transactions();
            self.barriers
                .release(self.waiting.iter().filter_map(|jobs| Some(jobs.front()?.1.number)));
            if !open && self.transactions.is_empty() {
                return;
            }
            let linger = wake.map(|at| tokio::time::sleep(at.duration_after(Tick::now())));
            tokio::select! {
                biased;
                Some((group, results)) = self.transactions.next() => {
                    let Some(results) = results else { return };
                    self.end(group, &results).await;
                }
                Some(()) = OptionFuture::from(linger) => {}
                count = self.jobs.recv_many(&mut received, RECEIVE_BATCHES_MAX), if open => {
                    open = count > 0;
                    for (worker, jobs) in received.drain(..) {
                        jobs.into_iter().for_each(|job| self.take(worker, job));
                    }
                }
            }
        }
    }

    /// Starts the transactions that are due. Returns the linger deadline, if jobs are waiting for it.
    fn start_transactions(&mut self) -> Option<Tick> {
        let partition_count = self.committer.store.write_partitions().clamp(1, PARTITIONS_MAX);
        if partition_count != self.waiting.len() {
            // The transactions in progress refer to the old partitions.
            if !self.transactions.is_empty() {
                return None;
            }
            self.repartition(partition_count);
        }
        let now = Tick::now();
        // The partitions whose jobs all wait for earlier commits of their actors.
        let mut blocked = PartitionSet::default();
        loop {
            let waiting = |at: usize| if blocked.contains(at) { 0 } else { self.waiting[at].len() };
            let partitions = self.batching.next(now, waiting);
            if partitions.is_empty() {
                return self.batching.next_wake(waiting);
            }
            let mut group = Group::default();
            partitions.iter().for_each(|partition| self.fill(&mut group, *partition));
            if group.jobs == 0 {
                partitions.into_iter().for_each(|partition| blocked.insert(partition));
                continue;
            }
            self.committer.shared.waiting.fetch_sub(group.jobs, Ordering::AcqRel);
            self.in_progress.extend(group.ids().cloned());
            self.barriers.on_started(group.first_job);
            self.batching.started(now, group.partitions, group.jobs);
            self.transactions.push(Box::pin(Arc::clone(&self.committer).commit(group)));
        }
    }

    fn take(&mut self, worker: usize, mut job: WriteJob) {
        job.number = self.barriers.next_number();
        let place = (worker, job.slot);
        let dropped = match job.payload {
            WritePayload::Restarted => {
                self.discarded.remove(&place);
                true
            }
            WritePayload::Barrier(to) => {
                self.committer.shared.waiting.fetch_sub(1, Ordering::AcqRel);
                return self.barriers.add(to);
            }
            WritePayload::Actor(_) => self.discarded.contains(&place),
            WritePayload::Inbox(_) | WritePayload::Done(_) | WritePayload::Broadcast(_) => false,
        };
        if dropped {
            self.committer.shared.waiting.fetch_sub(1, Ordering::AcqRel);
        } else {
            self.enqueue(worker, job);
        }
    }

    /// Adds a job to the write partition of its shard. Consecutive shards of a type go to different partitions.
    fn enqueue(&mut self, worker: usize, job: WriteJob) {
        let count = self.waiting.len() as u64;
        let shard = if count > 1 { job.shard() } else { None };
        let hash = shard.map_or(0, |it| key_hash(&it.actor_type).wrapping_add(it.number.into()));
        self.waiting[usize::try_from(hash % count).unwrap_or(0)].push_back((worker, job));
    }

    /// Changes the number of write partitions, and keeps the waiting jobs in order.
    fn repartition(&mut self, count: usize) {
        let mut jobs = Vec::from_iter(self.waiting.drain(..).flatten());
        jobs.sort_unstable_by_key(|(_, job)| job.number);
        self.waiting.resize_with(count, VecDeque::new);
        self.batching = Batching::new(count);
        for (worker, job) in jobs {
            self.enqueue(worker, job);
        }
    }

    /// Moves jobs from the front of a write partition into a transaction. Consecutive commits of an actor are merged into
    /// one row.
    fn fill(&mut self, group: &mut Group, partition: usize) {
        // Take only half of the waiting jobs, so that the hosts and the store work in parallel. If one transaction took
        // all jobs, every caller would wait for it, and the store would then be idle until their next calls had run.
        let waiting = &mut self.waiting[partition];
        let share = (waiting.len() / 2).max(GROUP_JOBS_MIN).min(waiting.len());
        let jobs_max = group.jobs + share;
        let mut at_actor = HashMap::with_capacity(share.min(limits::COMMIT_ACTORS_MAX));
        let mut postponed_jobs = Vec::new();
        let mut postponed: HashSet<ActorId> = HashSet::new();
        while group.jobs < jobs_max && !group.is_full() {
            let Some((worker, job)) = waiting.pop_front() else { break };
            let actor = job.actor();
            if actor.is_some_and(|id| self.in_progress.contains(id) || postponed.contains(id)) {
                postponed_jobs.push((worker, job));
            } else if group.fits(worker, &job, &at_actor) {
                group.partitions.insert(partition);
                group.add(worker, job, &mut at_actor);
            } else {
                postponed.extend(actor.cloned());
                postponed_jobs.push((worker, job));
            }
        }
        postponed_jobs.into_iter().rev().for_each(|job| waiting.push_front(job));
    }

    async fn end(&mut self, group: Group, results: &[Option<CommitResult>]) {
        self.barriers.on_ended(group.first_job);
        self.committer.shared.hints.on_transaction(group.ids(), &group.topics);
        self.batching.finished(group.partitions, group.jobs);
        for id in group.ids() {
            self.in_progress.remove(id);
        }
        self.discard_later(&group, results);
        let by_worker = group.results_by_worker(self.workers.count(), results);
        for (worker, results) in by_worker.into_iter().enumerate() {
            if !results.is_empty() {
                self.workers.send(worker, Message::WriteResults(results)).await;
            }
        }
        if self.committer.shared.starved.swap(false, Ordering::AcqRel) {
            self.workers.send_all(|| Message::WriterReady).await;
        }
    }

    /// After a commit was discarded, drops the same activation's waiting commits. They build on the discarded commit,
    /// but do not contain its writes.
    fn discard_later(&mut self, group: &Group, results: &[Option<CommitResult>]) {
        let places: HashSet<(usize, Slot)> = group.discarded(results).collect();
        if places.is_empty() {
            return;
        }
        for waiting in &mut self.waiting {
            let before = waiting.len();
            waiting.retain(|(worker, job)| {
                let commits = matches!(job.payload, WritePayload::Actor(_));
                !(commits && places.contains(&(*worker, job.slot)))
            });
            let dropped = before - waiting.len();
            self.committer.shared.waiting.fetch_sub(dropped, Ordering::AcqRel);
        }
        self.discarded.extend(places);
    }
}

#[cfg(test)]
mod tests;
