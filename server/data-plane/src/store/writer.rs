//! The commit writer, which groups pending writes into transactions and reports the results to the workers.
//!
//! A failed batch is retried until it is written, so its turns are not lost and nothing overtakes it. After a commit
//! with an unknown outcome, its shards are claimed again, which waits for or excludes the old transaction, and the
//! affected actors reload their rows. When a commit is discarded, so are the later commits that were computed on top of
//! it, until the worker reports that the actor has restarted.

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
    ActorCommit, BroadcastChange, BroadcastStep, Claimed, CommitBatch, Error, InboxInsert,
    OutboxDone, ShardClaim, StateStore, Verdict,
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
    workers::{Message, Slot, Workers, Written},
};

/// A transaction takes at least this many jobs if they are waiting. A smaller one has too much overhead per job.
const GROUP_JOBS_MIN: usize = 64;
/// The maximum number of job batches that are received from the queue at a time.
const QUEUE_TAKES: usize = 64;

#[derive(Debug)]
enum Payload {
    Actor(Box<ActorCommit>),
    Inbox(Box<InboxInsert>),
    Done(Box<OutboxDone>),
    Broadcast(Box<BroadcastChange>),
    /// A marker with nothing to write: the activation's later commits were computed after its restart.
    StartedOver,
}

/// A write to commit for one activation.
#[derive(Debug)]
pub struct WriteJob {
    slot: Slot,
    what: Written,
    payload: Payload,
}

impl WriteJob {
    /// Creates a job that commits an actor's turns.
    #[must_use]
    pub fn turns(slot: Slot, up_to: u64, commit: ActorCommit) -> Self {
        Self { slot, what: Written::Turns(up_to), payload: Payload::Actor(Box::new(commit)) }
    }

    /// Creates a job that saves the state of a snapshot actor.
    #[must_use]
    pub fn snapshot(slot: Slot, commit: ActorCommit) -> Self {
        Self { slot, what: Written::Snapshot, payload: Payload::Actor(Box::new(commit)) }
    }

    /// Creates a job that inserts an accepted call.
    #[must_use]
    pub fn accept(slot: Slot, row: InboxInsert) -> Self {
        let what = Written::Accepted(row.sequence);
        Self { slot, what, payload: Payload::Inbox(Box::new(row)) }
    }

    /// Creates a job that deletes a completed outbox row. `ticket` is returned as [`WriteKind::Delivered`].
    #[must_use]
    pub fn delivered(ticket: u64, done: OutboxDone) -> Self {
        let what = Written::Delivered(ticket);
        Self { slot: Slot::NONE, what, payload: Payload::Done(Box::new(done)) }
    }

    /// Creates a job that records a step of a shard's broadcast scan. `ticket` is returned as [`WriteKind::Broadcast`].
    #[must_use]
    pub fn broadcast(ticket: u64, change: BroadcastChange) -> Self {
        let what = Written::Broadcast(ticket);
        Self { slot: Slot::NONE, what, payload: Payload::Broadcast(Box::new(change)) }
    }

    /// Creates the marker that an activation has restarted. The worker must send one after every discarded commit.
    #[must_use]
    pub fn started_over(slot: Slot) -> Self {
        Self { slot, what: Written::Turns(0), payload: Payload::StartedOver }
    }

    /// Returns the actor whose row or inbox the job writes, if any.
    fn actor(&self) -> Option<&ActorId> {
        match &self.payload {
            Payload::Actor(commit) => Some(&commit.id),
            Payload::Inbox(row) => Some(&row.id),
            Payload::Done(_) | Payload::Broadcast(_) | Payload::StartedOver => None,
        }
    }

    /// Returns the shard that the job writes to, if any.
    fn shard(&self) -> Option<ShardId> {
        match &self.payload {
            Payload::Actor(commit) => Some(shard_of(&commit.id, commit.shard)),
            Payload::Inbox(row) => Some(shard_of(&row.id, row.shard)),
            Payload::Done(done) => Some(done.shard.clone()),
            Payload::Broadcast(change) => Some(change.shard.clone()),
            Payload::StartedOver => None,
        }
    }

    fn bytes(&self) -> usize {
        match &self.payload {
            Payload::Actor(commit) => {
                let record = &commit.record;
                let outbox: usize = commit.outbox.iter().map(|row| row.item.len()).sum();
                let state = record.state.as_ref().map_or(0, |state| state.data.len());
                state + record.outcomes.len() + outbox
            }
            Payload::Inbox(row) => row.call.len(),
            Payload::Done(done) => done.dead.as_ref().map_or(64, |dead| dead.letter.len()),
            Payload::Broadcast(change) => match &change.step {
                BroadcastStep::Record { item, .. } => item.len(),
                BroadcastStep::Advance { .. } | BroadcastStep::Done => 64,
            },
            Payload::StartedOver => 0,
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
    fn set_down(&self, lane: usize, down: bool) {
        let bit = 1 << lane.min(63);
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
    lanes: Vec<Lane>,
    /// The actors in the transactions in progress. Their later jobs wait, so that they stay in order.
    under_way: HashSet<ActorId>,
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
struct Lane {
    waiting: VecDeque<(usize, WriteJob)>,
    /// The number of transactions in progress.
    under_way: usize,
}

impl Lane {
    /// Returns true if another transaction should start. The first starts as soon as a job is waiting. A second is
    /// queued behind it once enough jobs have accumulated, so that the store never waits for this task.
    fn may_begin(&self) -> bool {
        match self.under_way {
            0 => !self.waiting.is_empty(),
            1 => self.waiting.len() >= GROUP_JOBS_MIN,
            _ => false,
        }
    }
}

/// A finished transaction with its write partition and results. The results are `None` if the store has failed
/// permanently.
type Ended = (usize, Group, Option<Vec<Option<Verdict>>>);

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
        let mut lanes = Vec::new();
        lanes.resize_with(store.lanes().max(1), Lane::default);
        let committer = Arc::new(Committer { store, node, shared, fatal });
        let build = move |workers| Self {
            committer,
            workers,
            jobs,
            lanes,
            under_way: HashSet::new(),
            discarded: HashSet::new(),
        };
        (build, queue)
    }

    /// Runs until all queue handles are dropped or the store fails permanently.
    pub async fn run(mut self) {
        let mut taken = Vec::new();
        let mut open = true;
        let mut transactions: FuturesUnordered<BoxFuture<'static, Ended>> = FuturesUnordered::new();
        while open || !transactions.is_empty() {
            for lane in 0..self.lanes.len() {
                while self.lanes[lane].may_begin() {
                    let group = self.next_group(lane);
                    if group.batch.is_empty() {
                        break;
                    }
                    let committer = Arc::clone(&self.committer);
                    transactions.push(Box::pin(committer.commit(lane, group)));
                }
            }
            tokio::select! {
                biased;
                Some((lane, group, verdicts)) = transactions.next() => {
                    let Some(verdicts) = verdicts else { return };
                    self.end(lane, group, &verdicts).await;
                }
                count = self.jobs.recv_many(&mut taken, QUEUE_TAKES), if open => {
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
            Payload::StartedOver => {
                self.discarded.remove(&place);
                true
            }
            Payload::Actor(_) => self.discarded.contains(&place),
            Payload::Inbox(_) | Payload::Done(_) | Payload::Broadcast(_) => false,
        };
        if dropped {
            self.committer.shared.waiting.fetch_sub(1, Ordering::AcqRel);
        } else {
            let lane = self.lane_of(&job);
            self.lanes[lane].waiting.push_back((worker, job));
        }
    }

    fn lane_of(&self, job: &WriteJob) -> usize {
        let shard = if self.lanes.len() > 1 { job.shard() } else { None };
        shard.map_or(0, |shard| self.committer.store.lane(&shard) % self.lanes.len())
    }

    /// Groups jobs from the front of a write partition into one transaction. Consecutive commits of an actor are merged
    /// into one row.
    fn next_group(&mut self, lane: usize) -> Group {
        // Take only half of the jobs. Otherwise all calls would wait in one transaction, and the store would then be
        // idle until their successors arrive. Half keeps both the hosts and the store busy.
        let mut waiting = std::mem::take(&mut self.lanes[lane].waiting);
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
            if actor.is_some_and(|id| self.under_way.contains(id) || postponed.contains(id)) {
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
        self.lanes[lane].waiting = later;
        self.committer.shared.waiting.fetch_sub(jobs, Ordering::AcqRel);
        self.under_way.extend(group.ids().cloned());
        self.lanes[lane].under_way += usize::from(!group.batch.is_empty());
        group
    }

    async fn end(&mut self, lane: usize, group: Group, verdicts: &[Option<Verdict>]) {
        self.lanes[lane].under_way -= 1;
        for id in group.ids() {
            self.under_way.remove(id);
        }
        self.discard_later(lane, &group, verdicts);
        self.tell(&group, verdicts).await;
        if self.committer.shared.starved.swap(false, Ordering::AcqRel) {
            self.workers.send_all(|| Message::WriterReady).await;
        }
    }

    /// Drops the waiting commits that were computed on top of a discarded one, because they omit its changes.
    fn discard_later(&mut self, lane: usize, group: &Group, verdicts: &[Option<Verdict>]) {
        let places: HashSet<(usize, Slot)> = group.discarded(verdicts).collect();
        if places.is_empty() {
            return;
        }
        let waiting = &mut self.lanes[lane].waiting;
        let before = waiting.len();
        waiting.retain(|(worker, job)| {
            let commits = matches!(job.payload, Payload::Actor(_));
            !(commits && places.contains(&(*worker, job.slot)))
        });
        let dropped = before - waiting.len();
        self.committer.shared.waiting.fetch_sub(dropped, Ordering::AcqRel);
        self.discarded.extend(places);
    }

    async fn tell(&self, group: &Group, verdicts: &[Option<Verdict>]) {
        let news = group.news(self.workers.count(), verdicts);
        for (worker, verdicts) in news.into_iter().enumerate() {
            if !verdicts.is_empty() {
                self.workers.send(worker, Message::Written(verdicts)).await;
            }
        }
    }
}

impl Committer {
    async fn commit(self: Arc<Self>, lane: usize, group: Group) -> Ended {
        let started = Tick::now();
        let verdicts = self.commit_until_known(lane, &group.batch).await;
        metrics::commit(Tick::now().micros_since(started), group.batch.actors.len());
        (lane, group, verdicts)
    }

    /// Retries a batch until it has a result for each item. An item's result is `None` if it is unknown. Returns `None`
    /// if the store has failed permanently.
    async fn commit_until_known(
        &self,
        lane: usize,
        batch: &CommitBatch,
    ) -> Option<Vec<Option<Verdict>>> {
        let mut failures = Failures::none(&self.shared, lane);
        loop {
            match failures.watch(self.store.commit(batch.clone())).await {
                Ok(verdicts) => {
                    failures.over();
                    return Some(verdicts.into_iter().map(Some).collect());
                }
                Err(Error::Unavailable(why)) => {
                    tracing::warn!(%why, failures = failures.count + 1, "failed to commit; retrying");
                    failures.one_more(&why).await;
                }
                Err(Error::OutcomeUnknown(why)) => {
                    tracing::warn!(%why, "the outcome of a commit is unknown; reloading its actors");
                    let lost = self.claim_again(batch, failures).await?;
                    return Some(verdicts_unknown(batch, &lost));
                }
                Err(Error::Rejected(_)) => {
                    failures.over();
                    return self.commit_in_parts(lane, batch).await;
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
        lane: usize,
        batch: &CommitBatch,
    ) -> Option<Vec<Option<Verdict>>> {
        let Some(halves) = parts::halve(batch) else {
            return Some(vec![Some(Verdict::Rejected); batch.len()]);
        };
        let mut verdicts = vec![None; batch.len()];
        for part in halves {
            let found = Box::pin(self.commit_until_known(lane, &part.batch)).await?;
            for (at, verdict) in part.places.into_iter().zip(found) {
                verdicts[at] = verdict;
            }
        }
        Some(verdicts)
    }

    /// Claims a batch's shards again, which waits for or excludes the transaction whose outcome is unknown. No row may
    /// be read before that. Returns the shards that another epoch has taken over.
    async fn claim_again(
        &self,
        batch: &CommitBatch,
        mut failures: Failures<'_>,
    ) -> Option<HashMap<ShardId, Epoch>> {
        let actors = batch.actors.iter().map(|item| (shard_of(&item.id, item.shard), item.epoch));
        let inbox = batch.inbox.iter().map(|item| (shard_of(&item.id, item.shard), item.epoch));
        let done = batch.outbox_done.iter().map(|item| (item.shard.clone(), item.epoch));
        let said = batch.broadcasts.iter().map(|item| (item.shard.clone(), item.epoch));
        let shards: HashSet<_> = actors.chain(inbox).chain(done).chain(said).collect();
        let claims: Vec<ShardClaim> = shards
            .into_iter()
            .map(|(shard, epoch)| ShardClaim { shard, epoch, node: self.node })
            .collect();
        loop {
            match self.store.claim(&claims).await {
                Ok(answers) => {
                    failures.over();
                    let lost = claims.into_iter().zip(answers).filter_map(|(claim, answer)| {
                        let Claimed::Lost { stored } = answer else { return None };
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
                    failures.one_more(UNCONFIRMED).await;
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

/// Returns the results of a batch with an unknown outcome after its shards were claimed again. Items of lost shards are
/// left to the next owner. The others are unknown and can be read back.
fn verdicts_unknown(batch: &CommitBatch, lost: &HashMap<ShardId, Epoch>) -> Vec<Option<Verdict>> {
    let of = |shard: &ShardId| {
        let stored = *lost.get(shard)?;
        Some(Verdict::FenceLost { stored })
    };
    let actors = batch.actors.iter().map(|item| of(&shard_of(&item.id, item.shard)));
    let inbox = batch.inbox.iter().map(|item| of(&shard_of(&item.id, item.shard)));
    let done = batch.outbox_done.iter().map(|item| of(&item.shard));
    let said = batch.broadcasts.iter().map(|item| of(&item.shard));
    actors.chain(inbox).chain(done).chain(said).collect()
}

fn shard_of(id: &ActorId, number: u32) -> ShardId {
    ShardId { system: Arc::clone(&id.system), actor_type: Arc::clone(&id.actor_type), number }
}

#[cfg(test)]
mod tests;
