//! Watches what can change the result of a live read: the commits of all nodes, the types' metadata, and the clock.
//!
//! A live read has no periodic refresh. Whenever hints may have been missed, all live reads are therefore woken.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use callboard_proto::peer::v1::WatchCommitsRequest;
use callboard_types::{ClusterView, NodeId, NodeState, Tick, queries::TypeQueries};
use futures::StreamExt as _;
use tokio::time::{interval, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::wakeups::Wakeups;
use crate::{
    catalog::{Catalog, TypeRuntime},
    commit_hints::{CommitHints, Topic},
    forward::{Client, Peers},
    router::Router,
};

/// The delay before the stream from another node is opened again.
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
/// The interval at which the clock, the lease and the streams are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long the node keeps listening after its last live read, in milliseconds.
const LINGER_MS: u64 = 10_000;
/// The interval of refreshes while a node may be committing unheard, in milliseconds.
const UNHEARD_INTERVAL_MS: u64 = 10_000;
/// How long the node may lack its lease before the live reads run, fail, and so move to another node, in milliseconds.
const LEASE_GRACE_MS: u64 = 5_000;

pub(super) struct Watcher {
    wakeups: Arc<Wakeups>,
    router: Router,
    peers: Peers,
    streams: HashMap<(NodeId, String), PeerStream>,
    unused: Delay,
    unheard: Delay,
    unleased: Delay,
}

/// The hints of another node.
struct PeerStream {
    is_open: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

/// A timer that starts when a condition is first seen.
#[derive(Default)]
struct Delay(Option<Tick>);

impl Delay {
    /// Returns true, and stops the timer, if it has run for `millis`.
    fn has_passed(&mut self, starts: bool, millis: u64) -> bool {
        let now = Tick::now();
        self.0 = self.0.or(starts.then(|| now.plus_millis(millis)));
        self.0.take_if(|end| *end <= now).is_some()
    }

    /// Like [`has_passed`](Self::has_passed), but the timer also stops when the condition ends.
    fn has_lasted(&mut self, holds: bool, millis: u64) -> bool {
        self.0 = self.0.filter(|_| holds);
        self.has_passed(holds, millis)
    }
}

impl Watcher {
    pub(super) fn new(wakeups: Arc<Wakeups>, router: Router, peers: Peers) -> Self {
        let [unused, unheard, unleased] = Default::default();
        Self { wakeups, router, peers, streams: HashMap::new(), unused, unheard, unleased }
    }

    /// Listens for as long as this node has live reads. Runs until it is dropped.
    pub(super) async fn run(mut self, local: Arc<CommitHints>) {
        loop {
            self.wakeups.needed.notified().await;
            let mut reader = self.router.catalog_reader();
            let mut catalog = Arc::clone(&reader.load());
            // The first message wakes all reads, which covers the time before this point.
            let mut hints = local.listen();
            let mut checks = interval(CHECK_INTERVAL);
            checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            self.connect(&catalog.view);
            while !self.unused.has_lasted(self.wakeups.is_unused(), LINGER_MS) {
                tokio::select! {
                    Some(hints) = hints.next() => self.wakeups.wake(&hints),
                    _ = checks.tick() => self.check(&catalog.view),
                    () = reader.changed() => {
                        let before = std::mem::replace(&mut catalog, Arc::clone(&reader.load()));
                        self.connect(&catalog.view);
                        self.wake_changed(&before, &catalog);
                    }
                }
            }
            self.streams.clear();
        }
    }

    fn check(&mut self, view: &ClusterView) {
        self.wakeups.wake_until(self.router.clock().advanced_now());
        let is_heard = |node: NodeId| {
            self.streams.iter().any(|(it, stream)| it.0 == node && stream.is_open.load(Relaxed))
        };
        let mut serving =
            view.nodes.iter().filter(|it| it.id != view.node && it.state != NodeState::Down);
        let is_unheard = serving.any(|it| !is_heard(it.id));
        let has_lease = self.router.lease().is_valid_for(Tick::now(), view.version);
        // The timer runs on after the node is down, because the database may still apply its last commit.
        let is_due = self.unheard.has_passed(is_unheard, UNHEARD_INTERVAL_MS);
        if self.unleased.has_lasted(!has_lease, LEASE_GRACE_MS) || is_due {
            self.wakeups.wake_all();
        }
    }

    /// Keeps one stream to each other node.
    fn connect(&mut self, view: &Arc<ClusterView>) {
        let mut before = std::mem::take(&mut self.streams);
        for node in view.nodes.iter().filter(|node| node.id != view.node) {
            let Some((address, client)) = self.peers.client(view, node.id) else { continue };
            let peer = (node.id, address);
            let stream =
                before.remove(&peer).unwrap_or_else(|| PeerStream::open(&self.wakeups, client));
            self.streams.insert(peer, stream);
        }
        // A node that has left may not have reported its last commits.
        if !before.is_empty() {
            self.wakeups.wake_all();
        }
    }

    /// Wakes the reads that a change of the metadata affects, which no commit reports.
    fn wake_changed(&self, before: &Catalog, after: &Catalog) {
        // The topics of reads depend on this flag.
        let mut affects_all = before.view.before_version_14 != after.view.before_version_14;
        for view in &before.view.types {
            let [old, new] = [before, after].map(|it| it.type_of(&view.system, &view.name));
            let mark = |it: &Arc<TypeRuntime>| it.queries.projection.incomplete();
            // Other projections can inherit the mark.
            affects_all |= old.and_then(mark) != new.and_then(mark);
            let [old_schema, new_schema] = [before, after].map(|it| {
                it.view.evolutions.get(&view.id).map(|it| &it.history.interface.state_type)
            });
            if old_schema != new_schema
                || old.zip(new).is_none_or(|(old, new)| results_may_differ(old, new))
            {
                self.wakeups.wake_topic(Topic::of_type(&view.system, &view.name).of_declarations());
            }
        }
        if affects_all {
            self.wakeups.wake_all();
        }
    }
}

fn results_may_differ(old: &TypeRuntime, new: &TypeRuntime) -> bool {
    let ready = |queries: &TypeQueries| {
        Vec::from_iter(queries.current_indexes().filter(|it| it.build.is_none()).map(|it| it.id))
    };
    let [a, b] = [&old.queries, &new.queries];
    let declarations_differ = a.revision != b.revision
        && (a.queries != b.queries
            || a.log != b.log
            || a.deployment.origins != b.deployment.origins
            || ready(a) != ready(b));
    // A restore of the database raises the epochs without moving the shards.
    let mut shards = old.view.shards.iter().zip(new.view.shards.iter());
    declarations_differ
        || old.view.id != new.view.id
        || old.view.descriptor_hash != new.view.descriptor_hash
        || shards.any(|(old, new)| old.node == new.node && old.epoch != new.epoch)
}

impl PeerStream {
    fn open(wakeups: &Arc<Wakeups>, client: Client) -> Self {
        // A stream counts as open until it fails, because its first message wakes all reads anyway.
        let is_open = Arc::new(AtomicBool::new(true));
        let task = tokio::spawn(Self::follow(Arc::clone(wakeups), client, Arc::clone(&is_open)));
        Self { is_open, _task: AbortOnDropHandle::new(task) }
    }

    async fn follow(wakeups: Arc<Wakeups>, mut client: Client, is_open: Arc<AtomicBool>) {
        loop {
            if let Ok(mut response) =
                client.watch_commits(WatchCommitsRequest { accepts_wide: true }).await
            {
                while let Ok(Some(hints)) = response.get_mut().message().await {
                    is_open.store(true, Relaxed);
                    wakeups.wake(&hints);
                }
            }
            // A node that has failed may not have reported its last commits.
            if is_open.swap(false, Relaxed) {
                wakeups.wake_all();
            }
            sleep(RECONNECT_DELAY).await;
        }
    }
}
