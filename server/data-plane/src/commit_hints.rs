//! Tells live queries which data the node's commits may have changed.
//!
//! A commit has *topics*: its type, its actor, and the values of its index entries. The commit writer queues their hashes,
//! and a task publishes them in batches. Topics that share a hash only cause a needless refresh. While nobody listens, no
//! topics are computed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use callboard_proto::peer::v1::WatchCommitsResponse;
use callboard_types::ActorId;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use tokio::sync::{Mutex, broadcast, mpsc};
use tokio_stream::wrappers::BroadcastStream;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The number of a topic's bits that nodes of release 0.1.0 exchange.
pub(crate) const NARROW_BITS: u32 = 18;
/// The minimum interval between two batches.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);
/// The number of batches that a listener may fall behind before it misses some.
const BATCHES_MAX: usize = 32;
/// The most topics in a batch, and the most transactions that wait for one. Beyond either, the hints count as missed.
const BATCH_TOPICS_MAX: usize = 1 << 18;
const TRANSACTIONS_MAX: usize = 4_096;

/// The hash of a type, an actor or an index value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Topic(pub(crate) u32);

impl Topic {
    pub(crate) fn of_hash(hash: u64) -> Self {
        Self(hash as u32)
    }

    pub(crate) fn of_type(system: &str, actor_type: &str) -> Self {
        Self::of_hash(xxh3_64_with_seed(actor_type.as_bytes(), xxh3_64(system.as_bytes())))
    }

    /// Returns the topic of an actor, given that of its type.
    pub(crate) fn of_key(self, key: &str) -> Self {
        Self::of_hash(xxh3_64_with_seed(key.as_bytes(), self.narrow().into()))
    }

    /// Returns the topic of a type's declarations, given that of the type. No commit has it, because no key is empty.
    pub(crate) fn of_declarations(self) -> Self {
        self.of_key("")
    }

    fn narrow(self) -> u32 {
        self.0 % (1 << NARROW_BITS)
    }
}

/// Converts a batch for a node of release 0.1.0.
pub(crate) fn narrowed(mut batch: WatchCommitsResponse) -> WatchCommitsResponse {
    batch.topics.iter_mut().for_each(|topic| *topic = Topic(*topic).narrow());
    WatchCommitsResponse { is_wide: false, ..batch }
}

/// The topics of the index entries that some commits had before or have now.
#[derive(Debug, Default)]
pub(crate) struct IndexTopics {
    pub(crate) known: Vec<Topic>,
    /// True if topics are missing, because nobody was listening when a commit was built.
    pub(crate) is_incomplete: bool,
}

/// The hints of one node.
#[derive(Debug)]
pub(crate) struct CommitHints {
    queue: mpsc::Sender<Vec<u32>>,
    /// Only the publishing task takes this lock.
    queued: Mutex<mpsc::Receiver<Vec<u32>>>,
    is_incomplete: AtomicBool,
    listeners: AtomicUsize,
    transactions: AtomicU64,
    batches: broadcast::Sender<WatchCommitsResponse>,
}

/// Counts as a listener until it is dropped.
struct Listener(Arc<CommitHints>);

impl Drop for Listener {
    fn drop(&mut self) {
        self.0.listeners.fetch_sub(1, SeqCst);
    }
}

impl Default for CommitHints {
    fn default() -> Self {
        let (queue, queued) = mpsc::channel(TRANSACTIONS_MAX);
        Self {
            queue,
            queued: Mutex::new(queued),
            is_incomplete: AtomicBool::new(false),
            listeners: AtomicUsize::new(0),
            transactions: AtomicU64::new(0),
            batches: broadcast::Sender::new(BATCHES_MAX),
        }
    }
}

impl CommitHints {
    pub(crate) fn has_listeners(&self) -> bool {
        self.listeners.load(SeqCst) > 0
    }

    /// Returns the number of transactions so far. Background work uses it to notice that the node is busy.
    pub(crate) fn transactions(&self) -> u64 {
        self.transactions.load(SeqCst)
    }

    /// Records a transaction that has ended.
    pub(crate) fn on_transaction<'a>(
        &self,
        actors: impl Iterator<Item = &'a ActorId>,
        index: &IndexTopics,
    ) {
        self.transactions.fetch_add(1, SeqCst);
        if !self.has_listeners() {
            return;
        }
        let of_actors = actors.flat_map(|id| {
            let of_type = Topic::of_type(&id.system, &id.actor_type);
            [of_type, of_type.of_key(&id.key)]
        });
        let topics = of_actors.chain(index.known.iter().copied()).map(|it| it.0).collect();
        self.is_incomplete.fetch_or(index.is_incomplete, SeqCst);
        if self.queue.try_send(topics).is_err() {
            self.is_incomplete.store(true, SeqCst);
            // The queue may have been emptied meanwhile, and the flag needs a further batch.
            let _ = self.queue.try_send(Vec::new());
        }
    }

    /// Returns the batches from now on. The first one says that anything may have changed before.
    pub(crate) fn listen(self: &Arc<Self>) -> BoxStream<'static, WatchCommitsResponse> {
        let missed = || WatchCommitsResponse { topics: Vec::new(), missed: true, is_wide: true };
        self.listeners.fetch_add(1, SeqCst);
        let listener = Listener(Arc::clone(self));
        let batches = BroadcastStream::new(self.batches.subscribe()).map(move |batch| {
            let _held = &listener;
            batch.unwrap_or_else(|_| missed())
        });
        stream::iter([missed()]).chain(batches).boxed()
    }

    /// Publishes the batches. Runs until it is dropped.
    pub(crate) async fn publish(self: Arc<Self>) {
        let mut queued = self.queued.lock().await;
        let mut transactions = Vec::new();
        while queued.recv_many(&mut transactions, TRANSACTIONS_MAX).await > 0 {
            let mut topics: Vec<_> = transactions.drain(..).flatten().collect();
            topics.sort_unstable();
            topics.dedup();
            let missed = self.is_incomplete.swap(false, SeqCst) || topics.len() > BATCH_TOPICS_MAX;
            topics.truncate(BATCH_TOPICS_MAX);
            // Sending fails only if the last listener has just left.
            let _ = self.batches.send(WatchCommitsResponse { topics, missed, is_wide: true });
            tokio::time::sleep(BATCH_INTERVAL).await;
        }
    }
}
