//! Tells live queries which data the node's commits may have changed.
//!
//! A commit has *topics*: its type, its actor, and the values of its index entries. The commit writer sets one bit per
//! topic, and a task publishes the bits in batches. Topics that share a bit only cause a needless refresh. While nobody
//! listens, no topics are computed.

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
use tokio::sync::{Notify, broadcast};
use tokio_stream::wrappers::BroadcastStream;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The number of distinct topics. It is part of the protocol between nodes.
const TOPICS: u64 = 1 << 18;
/// The minimum interval between two batches.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);
/// The number of batches that a listener may fall behind before it misses some.
const BATCHES_MAX: usize = 32;

/// The hash of a type, an actor or an index value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Topic(pub(crate) u32);

impl Topic {
    pub(crate) fn of_hash(hash: u64) -> Self {
        Self((hash % TOPICS) as u32)
    }

    pub(crate) fn of_type(system: &str, actor_type: &str) -> Self {
        Self::of_hash(xxh3_64_with_seed(actor_type.as_bytes(), xxh3_64(system.as_bytes())))
    }

    /// Returns the topic of an actor, given that of its type.
    pub(crate) fn of_key(self, key: &str) -> Self {
        Self::of_hash(xxh3_64_with_seed(key.as_bytes(), self.0.into()))
    }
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
    bits: Box<[AtomicU64]>,
    is_incomplete: AtomicBool,
    listeners: AtomicUsize,
    transactions: AtomicU64,
    marked: Notify,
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
        Self {
            bits: (0..TOPICS / 64).map(|_| AtomicU64::new(0)).collect(),
            is_incomplete: AtomicBool::new(false),
            listeners: AtomicUsize::new(0),
            transactions: AtomicU64::new(0),
            marked: Notify::new(),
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
        for Topic(bit) in of_actors.chain(index.known.iter().copied()) {
            self.bits[bit as usize / 64].fetch_or(1 << (bit % 64), SeqCst);
        }
        self.is_incomplete.fetch_or(index.is_incomplete, SeqCst);
        self.marked.notify_one();
    }

    /// Returns the batches from now on. The first one says that anything may have changed before.
    pub(crate) fn listen(self: &Arc<Self>) -> BoxStream<'static, WatchCommitsResponse> {
        let missed = || WatchCommitsResponse { topics: Vec::new(), missed: true };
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
        loop {
            self.marked.notified().await;
            let mut topics = Vec::new();
            for (at, word) in (0_u32..).zip(&self.bits).filter(|(_, word)| word.load(SeqCst) != 0) {
                let bits = word.swap(0, SeqCst);
                topics
                    .extend((0..64).filter(|bit| bits & (1 << bit) != 0).map(|bit| at * 64 + bit));
            }
            let missed = self.is_incomplete.swap(false, SeqCst);
            // Sending fails only if the last listener has just left.
            let _ = self.batches.send(WatchCommitsResponse { topics, missed });
            tokio::time::sleep(BATCH_INTERVAL).await;
        }
    }
}
