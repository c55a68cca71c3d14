//! Tests of how the commit writer groups, separates and discards jobs.

use std::{future::Future, time::Duration};

use callboard_statestore::{
    ActorCommit, ActorRecord, ClaimResult, CommitBatch, Error, ShardClaim, memory::MemoryStore,
};
use callboard_types::{Epoch, Revision, ShardId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{
    failures::{FAILURES_UNTIL_DOWN, Failures, UNCONFIRMED},
    *,
};
use crate::workers::WriteResult;

/// A memory store with two write partitions. The first can be blocked and made to fail.
struct TwoPartitions {
    store: MemoryStore,
    /// A test changes this number to imitate a move.
    partitions: AtomicUsize,
    first: Semaphore,
    /// The error that commits in the first partition fail with, if any.
    commits_fail: Mutex<Option<fn() -> Error>>,
    claims_fail: AtomicBool,
    /// Gains a permit for each commit to the first partition and for each claim.
    attempts: Semaphore,
}

callboard_statestore::delegate_state_store!(TwoPartitions, store, {
    fn write_partitions(&self) -> usize {
        self.partitions.load(Ordering::Acquire)
    }

    async fn claim(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        self.attempts.add_permits(1);
        if self.claims_fail.load(Ordering::Acquire) {
            return Err(unavailable());
        }
        self.store.claim(claims).await
    }

    async fn commit(&self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        let partitions: HashSet<u32> = batch.actors.iter().map(|commit| commit.shard).collect();
        if partitions.contains(&0) {
            self.attempts.add_permits(1);
            if let Some(error) = *self.commits_fail.lock() {
                return Err(error());
            }
            self.first.acquire().await.expect("never closed").forget();
        }
        if batch.actors.iter().any(|commit| &*commit.id.key == REJECTED_KEY) {
            return Err(Error::Rejected("an invalid byte sequence".into()));
        }
        self.store.commit(batch).await
    }
});

/// The key of an actor whose commits the store always rejects.
const REJECTED_KEY: &str = "hard";

struct Bench {
    store: Arc<TwoPartitions>,
    queue: WriteQueue,
    inbox_rx: mpsc::Receiver<Message>,
    _task: tokio_util::task::AbortOnDropHandle<()>,
}

impl Bench {
    /// Starts a writer with claimed shards. The first partition lets this many transactions pass.
    async fn new(first_partition: usize) -> Self {
        let memory = MemoryStore::new();
        let claim = |number| ShardClaim { shard: shard(number), epoch: Epoch(1), node: NodeId(1) };
        memory.claim(&[claim(0), claim(1)]).await.expect("claimed");
        let store = Arc::new(TwoPartitions {
            store: memory,
            partitions: AtomicUsize::new(2),
            first: Semaphore::new(first_partition),
            commits_fail: Mutex::default(),
            claims_fail: AtomicBool::new(false),
            attempts: Semaphore::new(0),
        });
        let (fatal, _) = watch::channel(None);
        let shared: Arc<dyn StateStore> = Arc::clone(&store) as _;
        let (build, queue) = Writer::new(shared, NodeId(1), 16, fatal);
        let (inbox, inbox_rx) = mpsc::channel(16);
        let task = tokio::spawn(build(Workers::new(vec![inbox])).run());
        Self { store, queue, inbox_rx, _task: tokio_util::task::AbortOnDropHandle::new(task) }
    }

    fn send(&self, jobs: impl IntoIterator<Item = WriteJob>) {
        self.queue.send(0, &mut jobs.into_iter().collect());
    }

    /// Waits until the store has received `count` requests.
    async fn attempts(&self, count: u32) {
        soon(self.store.attempts.acquire_many(count)).await.expect("never closed").forget();
    }

    /// Makes the first partition's commits fail with this error, and returns the reported cause once one has failed.
    async fn cause_after(&self, error: fn() -> Error) -> String {
        *self.store.commits_fail.lock() = Some(error);
        self.store.attempts.forget_permits(usize::MAX);
        self.attempts(1).await;
        self.queue.cause().to_string()
    }

    async fn results(&mut self) -> Vec<(u32, Option<CommitResult>)> {
        let message = soon(self.inbox_rx.recv()).await.expect("the writer runs");
        let Message::WriteResults(results) = message else {
            panic!("expected commit results: {message:?}")
        };
        let summary = |one: WriteResult| (one.slot.index, one.result);
        results.into_iter().map(summary).collect()
    }
}

fn unavailable() -> Error {
    Error::Unavailable("nobody answers".into())
}

fn lost_answer() -> Error {
    Error::OutcomeUnknown("the answer was lost".into())
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("the writer makes progress")
}

fn shard(number: u32) -> ShardId {
    ShardId { system: "default".into(), actor_type: "Counter".into(), number }
}

/// Builds a commit of an activation from one revision to another.
fn turns(slot: u32, (key, shard): (&str, u32), (from, to): (u64, u64)) -> WriteJob {
    let id = ActorId::parse("default", "Counter", key).expect("a valid name");
    let record = ActorRecord { revision: Revision(to), ..ActorRecord::default() };
    let commit = ActorCommit::new(id, shard, Epoch(1), Revision(from), record);
    WriteJob::turns(Slot { index: slot, generation: 1 }, to, commit)
}

const DONE: Option<CommitResult> = Some(CommitResult::Committed);

fn mismatch(stored: u64) -> Option<CommitResult> {
    Some(CommitResult::RevisionMismatch { stored: Revision(stored) })
}

#[tokio::test]
async fn a_blocked_transaction_does_not_block_partitions_outside_it() {
    let mut bench = Bench::new(0).await;
    bench.send((10..40).map(|at| turns(at, (&format!("a{at}"), 0), (0, 1))));
    bench.attempts(1).await;
    bench.send([turns(2, ("b", 1), (0, 1))]);
    assert_eq!(bench.results().await, [(2, DONE)]);
    bench.send([turns(2, ("b", 1), (1, 2))]);
    assert_eq!(bench.results().await, [(2, DONE)]);
    bench.store.first.add_permits(1);
    assert_eq!(bench.results().await.len(), 30);
}

#[tokio::test]
async fn jobs_of_different_partitions_share_a_transaction() {
    let mut bench = Bench::new(1).await;
    bench.send([turns(1, ("a", 0), (0, 1)), turns(2, ("b", 1), (0, 1))]);
    let mut results = bench.results().await;
    results.sort_by_key(|(slot, _)| *slot);
    assert_eq!(results, [(1, DONE), (2, DONE)]);
}

#[tokio::test]
async fn after_a_move_waiting_commits_keep_their_order_and_the_new_partitions_are_used() {
    for (before, after) in [(1, 4), (4, 3), (3, 2)] {
        let mut bench = Bench::new(0).await;
        bench.store.partitions.store(before, Ordering::Release);
        let both =
            |from| [turns(1, ("a", 0), (from, from + 1)), turns(2, ("b", 1), (from, from + 1))];
        bench.send(both(0));
        bench.attempts(1).await;
        bench.send(both(1));
        // The queue has its whole capacity again when the writer has taken these jobs.
        drop(soon(bench.queue.jobs.reserve_many(bench.queue.jobs.max_capacity())).await);
        bench.store.partitions.store(after, Ordering::Release);
        bench.send(both(2));
        bench.store.first.add_permits(9);
        let mut results = Vec::new();
        while results.len() < 6 {
            results.extend(bench.results().await);
            assert!(results.iter().all(|(_, result)| *result == DONE), "{results:?}");
        }

        bench.store.first.forget_permits(usize::MAX);
        bench.store.attempts.forget_permits(usize::MAX);
        bench.send([turns(1, ("a", 0), (3, 4))]);
        bench.attempts(1).await;
        bench.send([turns(2, ("b", 1), (3, 4))]);
        assert_eq!(bench.results().await, [(2, DONE)]);
    }
}

#[tokio::test]
async fn commits_after_a_discarded_one_are_dropped_until_the_actor_restarts() {
    let mut bench = Bench::new(9).await;
    // The second commit matches the stored revision, but lacks the changes of the first.
    bench.send([turns(1, ("a", 0), (5, 6)), turns(1, ("a", 0), (0, 1))]);
    assert_eq!(bench.results().await, [(1, mismatch(0))]);
    let slot = Slot { index: 1, generation: 1 };
    bench.send([turns(1, ("a", 0), (0, 2))]);
    bench.send([WriteJob::restarted(slot), turns(1, ("a", 0), (0, 3))]);
    assert_eq!(bench.results().await, [(1, DONE)]);
    let id = ActorId::parse("default", "Counter", "a").expect("a valid name");
    let rows = bench.store.load(&[id]).await.expect("loaded");
    assert_eq!(rows[0].as_ref().map(|row| row.revision), Some(Revision(3)));
    assert_eq!(bench.queue.shared.waiting.load(Ordering::Acquire), 0);
}

#[tokio::test]
async fn commits_of_one_activation_share_a_row_and_those_of_two_do_not() {
    let mut bench = Bench::new(9).await;
    bench.send([
        turns(1, ("a", 0), (0, 1)),
        turns(1, ("a", 0), (1, 2)),
        turns(2, ("a", 0), (0, 1)),
    ]);
    assert_eq!(bench.results().await, [(1, DONE), (1, DONE)]);
    assert_eq!(bench.results().await, [(2, mismatch(2))]);
}

#[tokio::test]
async fn a_store_that_goes_away_after_a_lost_answer_is_down_until_it_comes_back() {
    let mut bench = Bench::new(9).await;
    *bench.store.commits_fail.lock() = Some(lost_answer);
    bench.store.claims_fail.store(true, Ordering::Release);
    bench.send([turns(1, ("a", 0), (0, 1))]);
    // Wait for the commit, enough failed claims to mark the store as down, and one more.
    bench.attempts(1 + FAILURES_UNTIL_DOWN + 1).await;
    assert!(bench.queue.is_down(), "new calls must not wait for it");
    assert_eq!(*bench.queue.cause(), format!("{UNCONFIRMED}; earlier: nobody answers"));
    bench.store.claims_fail.store(false, Ordering::Release);
    assert_eq!(bench.results().await, [(1, None)]);
    assert!(!bench.queue.is_down());
}

#[tokio::test]
async fn the_first_cause_of_an_outage_is_reported_until_the_outage_ends() {
    let mut bench = Bench::new(9).await;
    let full = || Error::Unavailable("the disk is full: at db:3306".into());
    bench.send([turns(1, ("a", 0), (0, 1))]);
    assert_eq!(bench.cause_after(full).await, "the disk is full");
    bench.send([turns(2, ("b", 1), (0, 1))]);
    assert_eq!(bench.results().await, [(2, DONE)]);
    assert_eq!(bench.cause_after(unavailable).await, "nobody answers; earlier: the disk is full");
    *bench.store.commits_fail.lock() = None;
    assert_eq!(bench.results().await, [(1, DONE)]);
    bench.send([turns(1, ("a", 0), (1, 2))]);
    assert_eq!(bench.cause_after(unavailable).await, "nobody answers");
}

#[test]
fn an_outage_lasts_until_its_last_failing_commit_ends() {
    let shared = Shared::default();
    let [mut first, mut second, mut third] =
        [1, 2, 1].map(|bits| Failures::none(&shared, PartitionSet(bits)));
    first.add_cause("full");
    second.add_cause("busy");
    first.finish();
    third.add_cause("gone");
    assert_eq!(shared.causes.load().to_string(), "gone; earlier: full; busy");
}

#[tokio::test]
async fn healthy_partition_does_not_hide_a_failing_one() {
    let mut bench = Bench::new(9).await;
    *bench.store.commits_fail.lock() = Some(unavailable);
    bench.send([turns(1, ("a", 0), (0, 1))]);
    bench.attempts(FAILURES_UNTIL_DOWN + 1).await;
    bench.send([turns(2, ("b", 1), (0, 1))]);
    assert_eq!(bench.results().await, [(2, DONE)]);
    assert!(bench.queue.is_down());
    *bench.store.commits_fail.lock() = None;
    assert_eq!(bench.results().await, [(1, DONE)]);
    assert!(!bench.queue.is_down());
}

#[tokio::test]
async fn a_commit_that_the_store_rejects_is_found_among_the_others_and_they_are_made() {
    let mut bench = Bench::new(999).await;
    let commit = |at: u32| {
        let key = if at == 5 { REJECTED_KEY.to_owned() } else { format!("a{at}") };
        turns(at, (&key, 1), (0, 1))
    };
    bench.send((0..9).map(commit));
    let mut results = Vec::new();
    while results.len() < 9 {
        results.extend(bench.results().await);
    }
    results.sort_unstable_by_key(|(at, _)| *at);
    for (at, result) in results {
        let expected = if at == 5 { CommitResult::Rejected } else { CommitResult::Committed };
        assert_eq!(result, Some(expected), "{at}");
    }
    assert!(!bench.queue.is_down(), "new calls are admitted");
}
