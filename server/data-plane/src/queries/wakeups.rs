//! Wakes live reads when any node reports a commit with one of their topics.
//!
//! Whenever hints may have been missed, all live reads are woken.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use callboard_proto::peer::v1::{WatchCommitsRequest, WatchCommitsResponse};
use callboard_types::queries::Queries;
use futures::StreamExt as _;
use tokio::{sync::Notify, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    catalog::CatalogReader,
    commit_hints::{CommitHints, Topic},
    forward::{Client, Peers},
};

/// The delay before the stream from another node is opened again.
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
/// The interval at which the node checks whether it still needs hints.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The signals of the live reads by topic. The inner key is the signal's address.
type Signals = HashMap<Topic, HashMap<usize, Arc<Notify>>>;

#[derive(Debug, Default)]
pub(super) struct Wakeups {
    /// Only live reads take this lock, never calls or commits.
    signals: Mutex<Signals>,
    needed: Notify,
}

/// The topics of one live read. Dropping it unsubscribes.
pub(super) struct Registration {
    wakeups: Arc<Wakeups>,
    signal: Arc<Notify>,
    topics: Vec<Topic>,
}

impl Registration {
    pub(super) fn new(wakeups: Arc<Wakeups>, signal: Arc<Notify>) -> Self {
        Self { wakeups, signal, topics: Vec::new() }
    }

    pub(super) fn set(&mut self, topics: Vec<Topic>) {
        if topics == self.topics {
            return;
        }
        let mut signals = self.wakeups.signals();
        let id = Arc::as_ptr(&self.signal).addr();
        for topic in &self.topics {
            if signals.get_mut(topic).is_some_and(|subscribers| {
                subscribers.remove(&id).is_some() && subscribers.is_empty()
            }) {
                signals.remove(topic);
            }
        }
        for topic in &topics {
            signals.entry(*topic).or_default().insert(id, Arc::clone(&self.signal));
        }
        self.topics = topics;
        self.wakeups.needed.notify_one();
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.set(Vec::new());
    }
}

impl Wakeups {
    fn signals(&self) -> MutexGuard<'_, Signals> {
        self.signals.lock().expect("no code panics while it holds the signals")
    }

    fn wake(&self, hints: &WatchCommitsResponse) {
        if hints.missed {
            return self.wake_all();
        }
        let signals = self.signals();
        let woken = hints.topics.iter().filter_map(|topic| signals.get(&Topic(*topic)));
        woken.flat_map(HashMap::values).for_each(|signal| signal.notify_one());
    }

    fn wake_all(&self) {
        self.signals().values().flat_map(HashMap::values).for_each(|signal| signal.notify_one());
    }

    /// Listens to all nodes for as long as this node has live reads. Runs until it is dropped.
    pub(super) async fn follow(
        self: Arc<Self>,
        local: Arc<CommitHints>,
        peers: Peers,
        catalog: CatalogReader,
    ) {
        loop {
            self.needed.notified().await;
            let in_use = async {
                while !self.signals().is_empty() {
                    sleep(IDLE_CHECK_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                () = in_use => {}
                () = local.listen().map(|hints| self.wake(&hints)).collect::<()>() => {}
                () = self.follow_peers(&peers, catalog.clone()) => {}
            }
        }
    }

    async fn follow_peers(self: &Arc<Self>, peers: &Peers, mut catalog: CatalogReader) {
        let mut tasks = HashMap::new();
        let mut last_queries = Arc::clone(&catalog.load().view.queries);
        loop {
            let view = Arc::clone(&catalog.load().view);
            let mut before = std::mem::take(&mut tasks);
            let others = view.nodes.iter().filter(|node| node.id != view.node);
            for (node, (address, client)) in
                others.filter_map(|it| Some((it.id, peers.client(&view, it.id)?)))
            {
                let peer = (node, address);
                let wakeups = Arc::clone(self);
                let spawn = || AbortOnDropHandle::new(tokio::spawn(wakeups.follow_peer(client)));
                let task = before.remove(&peer).unwrap_or_else(spawn);
                tasks.insert(peer, task);
            }
            // A node that has failed may not have reported its last commits.
            if before.drain().count() > 0 || results_may_differ(&last_queries, &view.queries) {
                self.wake_all();
            }
            last_queries = Arc::clone(&view.queries);
            catalog.changed().await;
        }
    }

    async fn follow_peer(self: Arc<Self>, mut client: Client) {
        loop {
            if let Ok(mut response) = client.watch_commits(WatchCommitsRequest {}).await {
                while let Ok(Some(hints)) = response.get_mut().message().await {
                    self.wake(&hints);
                }
            }
            sleep(RECONNECT_DELAY).await;
        }
    }
}

/// Returns true if the text of a query or the mark of a projection has changed, which no commit reports.
fn results_may_differ(before: &Queries, after: &Queries) -> bool {
    before.iter().any(|(type_id, old)| {
        after.get(type_id).is_some_and(|new| {
            new.revision != old.revision
                && (new.queries != old.queries
                    || new.projection.incomplete() != old.projection.incomplete())
        })
    })
}
