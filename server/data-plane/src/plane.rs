//! Assembles the data plane of one node.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use callboard_proto::peer::v1::forward_service_server::ForwardServiceServer;
use callboard_statestore::StateStore;
use callboard_transport::peer::PeerDialer;
use callboard_types::{Amounts, NodeId, limits};
use futures::{
    FutureExt as _,
    future::{BoxFuture, join, join_all},
};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    activation::machine::TurnCall,
    budget::Budget,
    fanout::{FanOut, LocalDelivery, Subscribers},
    forward::{ForwardQueue, Peers},
    gateway::{Channels, Gateway},
    grpc::{
        control::Actors,
        dead_letters::DeadLetters,
        forward::Forwarding,
        host::{Delays, Hosts, Sessions},
        queries::QueryAdmin,
        stats_query::StatsCollector,
    },
    insight::{SampledTurn, Sampler},
    inspect::Inspector,
    maintenance::Maintenance,
    ports::Directory,
    queries::Reads,
    router::Router,
    scheduler::Scheduler,
    store::{ReadFailure, ReadQueue, Reader, WriteQueue, Writer},
    test_clock::TestClock,
    worker::{Worker, WorkerParts},
    workers::{self, Message, Workers},
};

type Task = BoxFuture<'static, ()>;

/// Settings of the data plane.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of shard workers, from 1 to 256. Each has its own thread, which also serves connections.
    pub workers: usize,
    /// The interval between pings to a host. A host that misses two pings is disconnected.
    pub host_ping: Duration,
    /// How long hosts must agree on a rollback or a removal of declarations.
    pub declaration_delays: Delays,
    /// Whether workflows are replayed after every operation.
    pub always_replay: bool,
    /// The server version that is reported to hosts.
    pub version: &'static str,
    /// The memory limit for the node's work, in bytes.
    pub memory: u64,
    /// The dialer for other nodes, or `None` on a standalone node.
    pub peers: Option<PeerDialer>,
}

/// The parts of a data plane, which the node must run.
pub struct DataPlane {
    /// The shard workers. Run each on its own thread, together with that thread's connections.
    pub workers: Vec<Worker>,
    /// The commit writer and the store readers.
    pub store_tasks: Vec<Task>,
    /// The forwarder with its peer streams, the fan-out, the scheduler, and the reads of turns.
    pub routing_tasks: Vec<Task>,
    /// The task that follows the cluster view and does the background work. Run it on any runtime.
    pub catalog: Task,
    /// The handle for the services and for shutdown.
    pub handle: Handle,
}

impl std::fmt::Debug for DataPlane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DataPlane").field("workers", &self.workers.len()).finish_non_exhaustive()
    }
}

/// The services of a running data plane. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    /// The `callboard.gateway.v1` service.
    pub gateway: Gateway,
    /// The `callboard.host.v1` service.
    pub hosts: Hosts,
    /// `ActorsService` and `HostsService` of `callboard.control.v1`.
    pub actors: Actors,
    /// `DeadLettersService` of `callboard.control.v1`.
    pub dead_letters: DeadLetters,
    /// `InsightService` and `DemandService` of `callboard.control.v1`.
    pub insight: StatsCollector,
    /// `QueriesService` of `callboard.control.v1`.
    pub queries: QueryAdmin,
    /// The test clock. Only a node for tests may expose it.
    pub test_clock: TestClock,
    forwarding: Forwarding,
    sessions: Sessions,
    core: Core,
}

impl DataPlane {
    /// Builds the data plane on a state store and the cluster metadata.
    #[must_use]
    pub fn new(
        options: &Options,
        node: NodeId,
        store: Arc<dyn StateStore>,
        directory: Arc<dyn Directory>,
    ) -> Self {
        let (fatal, fatal_seen) = watch::channel(None);
        let read_failure = ReadFailure::default();
        let budget = Budget::new(options.memory);
        let (writer, writes) =
            Writer::new(Arc::clone(&store), node, limits::COMMIT_QUEUE_MAX, fatal.clone());
        let (reads, read_jobs) = ReadQueue::new();
        let arrivals = Arc::default();
        let (workers, inboxes) = inboxes(options.workers);
        let (catalog, follow) =
            workers::follow(directory.view(), workers.clone(), store.is_encrypted());
        let (turn_read_queue, turn_reads) = mpsc::channel(limits::QUERIES_WAITING_MAX);
        let peers = Peers::new(options.peers.clone(), budget.clone());
        let (forwards, forwarder) =
            ForwardQueue::new(node, catalog.clone(), workers.clone(), peers.clone());
        let lease = directory.lease();
        let subscribers = Subscribers::new(lease.clock().clone());
        let local = LocalDelivery::new(subscribers, catalog.clone(), workers.clone());
        let (fan_out, broadcasts) =
            FanOut::new(node, catalog.clone(), peers.clone(), local.clone());
        let parts = inboxes.into_iter().enumerate().map(|(number, inbox)| WorkerParts {
            number,
            node,
            inbox,
            workers: workers.clone(),
            writes: writes.clone(),
            reads: reads.clone(),
            forwards: forwards.clone(),
            lease: lease.clone(),
            directory: Arc::clone(&directory),
            broadcasts: Arc::new(broadcasts.clone()),
            budget: budget.clone(),
            arrivals: Arc::clone(&arrivals),
            turn_reads: turn_read_queue.clone(),
        });
        let built = parts.map(Worker::new).collect();
        let router = Router::new(node, catalog, workers.clone(), forwards.clone(), lease);
        let router = router.with_budget(budget.clone());
        let channels = Channels::new(router.clone(), broadcasts.clone(), local);
        let dead_letters = DeadLetters::new(router.clone(), Arc::clone(&store), broadcasts);
        let reader = |jobs| {
            let store = Arc::clone(&store);
            let failure = Arc::clone(&read_failure);
            Reader::new(store, workers.clone(), jobs, budget.clone(), fatal.clone(), failure)
        };
        let readers = read_jobs.into_iter().map(|jobs| reader(jobs).run().boxed());
        let store_tasks = readers.chain([writer(workers.clone()).run().boxed()]).collect();
        let core = Core { router, channels, forwards, writes, fatal: fatal_seen, read_failure };
        let parts = ServiceParts { core, store, directory, peers, dead_letters, turn_reads };
        let (handle, mut routing_tasks, background) = parts.start(options);
        routing_tasks.extend([forwarder.run().boxed(), fan_out.run().boxed()]);
        let catalog = join(follow, background).map(drop).boxed();
        Self { workers: built, store_tasks, routing_tasks, catalog, handle }
    }

    /// Sets the number of queries that the node runs concurrently, which all systems share. The default is
    /// [`QUERIES_RUNNING_MAX`](limits::QUERIES_RUNNING_MAX). Each running query uses a connection of the store.
    #[must_use]
    pub fn with_query_capacity(self, count: usize) -> Self {
        self.handle.gateway.reads.set_capacity(count);
        self
    }
}

/// The parts of the call path that a [`Handle`] controls and monitors.
#[derive(Clone, Debug)]
struct Core {
    router: Router,
    channels: Channels,
    forwards: ForwardQueue,
    writes: WriteQueue,
    fatal: watch::Receiver<Option<String>>,
    read_failure: ReadFailure,
}

/// The dependencies of the services.
struct ServiceParts {
    core: Core,
    store: Arc<dyn StateStore>,
    directory: Arc<dyn Directory>,
    peers: Peers,
    dead_letters: DeadLetters,
    turn_reads: mpsc::Receiver<TurnCall>,
}

impl ServiceParts {
    /// Builds the services. Also returns their routing tasks, and their background work.
    fn start(self, options: &Options) -> (Handle, Vec<Task>, Task) {
        let Self { core, store, directory, peers, dead_letters, turn_reads } = self;
        let router = || core.router.clone();
        let store = || Arc::clone(&store);
        let hints = || Arc::clone(core.writes.hints());
        let schedules = directory.schedules();
        let sessions = Sessions::default();
        let channels = || core.channels.clone();
        let sinks = Arc::new(AtomicU64::new(1));
        let inspector = Inspector::new(router(), store(), peers.clone());
        let insight = StatsCollector::new(router(), peers.clone(), sessions.clone());
        let scheduler =
            Scheduler::new(router(), directory.lease(), Arc::clone(&schedules), store());
        let greeting = (options.host_ping, options.version);
        let delays = options.declaration_delays;
        let hosts = Hosts::new(router(), directory, store(), sessions.clone(), greeting, delays)
            .with_always_replay(options.always_replay);
        let metadata = hosts.reconciler.metadata.clone();
        let (reads, serve_reads) =
            Reads::new(&core.router, store(), metadata.clone(), (hints(), peers), turn_reads);
        let background = [
            sessions.clone().announce_nodes(core.router.catalog_reader()).boxed(),
            inspector.clone().monitor_usage().boxed(),
            hosts.clone().review_schemas().boxed(),
            hosts.reconciler.clone().run().boxed(),
            Maintenance { router: router(), store: store(), metadata, hints: hints() }
                .run()
                .boxed(),
        ];
        let handle = Handle {
            gateway: Gateway::new(
                router(),
                store(),
                inspector.clone(),
                schedules,
                channels(),
                reads,
                Arc::clone(&sinks),
            ),
            queries: QueryAdmin {
                router: router(),
                store: store(),
                reconciler: hosts.reconciler.clone(),
                insight: insight.clone(),
            },
            actors: Actors::new(
                router(),
                store(),
                hosts.reconciler.metadata.clone(),
                inspector.clone(),
                insight.clone(),
            ),
            forwarding: Forwarding::new(
                router(),
                inspector,
                insight.clone(),
                channels(),
                hints(),
                sinks,
            ),
            test_clock: TestClock::new(
                core.router.clock(),
                core.router.workers(),
                scheduler.activity_queries(),
            ),
            hosts,
            dead_letters,
            insight,
            sessions,
            core,
        };
        (handle, vec![scheduler.run().boxed(), serve_reads], join_all(background).map(drop).boxed())
    }
}

/// Creates an inbox for each worker, and the handle that sends to them.
fn inboxes(count: usize) -> (Workers, Vec<mpsc::Receiver<Message>>) {
    let inbox = |_| mpsc::channel(limits::WORKER_INBOX_BATCHES);
    let (senders, inboxes): (Vec<_>, _) = (0..count.clamp(1, 256)).map(inbox).unzip();
    (Workers::new(senders), inboxes)
}

impl Handle {
    /// Returns the service that receives calls from other nodes. Serve it on the peer listener behind
    /// [`PeerGuard`](callboard_transport::peer::PeerGuard), and on the workers' threads, so that a forwarded call
    /// crosses no more threads than a local one.
    #[must_use]
    pub fn forward_service(&self) -> ForwardServiceServer<Forwarding> {
        ForwardServiceServer::new(self.forwarding.clone())
            .max_decoding_message_size(limits::FORWARD_MESSAGE_BYTES_MAX)
    }

    /// Starts trace sampling, and returns a receiver for the sampled turns. `share` is the probability, from 0 to 1,
    /// that a call without a trace starts a new trace.
    pub async fn sample(&self, share: f64) -> mpsc::Receiver<SampledTurn> {
        let (to, turns) = mpsc::channel(limits::SPANS_WAITING_MAX);
        self.core
            .router
            .workers()
            .send_all(|| Message::Sample(Sampler::new(share, to.clone())))
            .await;
        turns
    }

    /// Waits until the state store has failed permanently, and returns the reason.
    pub async fn fatal(&mut self) -> String {
        match self.core.fatal.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            // The writer has ended because the node is stopping.
            Err(_) => futures::future::pending().await,
        }
    }

    /// Starts the shutdown by ending channel subscriptions and live reads. See [`drain`](Self::drain).
    pub fn start_draining(&self) {
        self.core.channels.end();
        self.gateway.reads.close();
    }

    /// Returns the reason why commits or reads are currently failing, if they are.
    #[must_use]
    pub fn store_failure(&self) -> Option<Arc<String>> {
        self.core
            .writes
            .is_down()
            .then(|| self.core.writes.cause())
            .or_else(|| self.core.read_failure.load_full())
    }

    /// Returns the number of sessions that host a type on this node.
    #[must_use]
    pub fn hosts_of(&self, system: &str, actor_type: &str) -> u32 {
        self.sessions.hosts_of(system, actor_type)
    }

    /// Returns the number of activations of a type on this node.
    #[must_use]
    pub fn active_of(&self, system: &str, actor_type: &str) -> u64 {
        self.core.router.catalog().type_of(system, actor_type).map_or(0, |found| found.active())
    }

    /// Returns the cluster-wide usage of the systems that have a quota, as far as it is known. Schedules are not
    /// included.
    pub async fn usage(&self) -> HashMap<Arc<str>, Amounts> {
        self.forwarding.inspector().usage().await
    }

    /// Rejects new calls, notifies the hosts, and waits until pending calls have completed and states are saved or
    /// `timeout` expires. Then ends the host sessions. Returns true if everything completed in time.
    pub async fn drain(&self, timeout: Duration) -> bool {
        self.gateway.close();
        self.sessions.announce_draining(timeout);
        let workers = self.core.router.workers();
        let mut receivers = Vec::new();
        for worker in 0..workers.count() {
            let (to, drained) = oneshot::channel();
            workers.send(worker, Message::Drain(to)).await;
            receivers.push(drained);
        }
        let finished = async {
            for drained in receivers {
                let _ = drained.await;
            }
            // Also wait for the calls that this node has forwarded to other nodes.
            self.core.forwards.idle().await;
        };
        let finished_or_cut_off = async {
            // Streaming calls may run until their deadline at their reader's pace, so they are cut off after a grace
            // period.
            let grace = Duration::from_millis(limits::STREAMING_DRAIN_MS).min(timeout / 2);
            let mut finished = std::pin::pin!(finished);
            if tokio::time::timeout(grace, &mut finished).await.is_err() {
                self.core.router.cut_off_readers().await;
                finished.await;
            }
        };
        let in_time = tokio::time::timeout(timeout, finished_or_cut_off).await.is_ok();
        self.sessions.close_all();
        // This ends the streams of commit hints, which other nodes would otherwise keep open.
        self.core.router.readers_cut_off().cancel();
        in_time
    }
}
