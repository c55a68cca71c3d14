//! `callboard.host.v1`: host sessions.
//!
//! One task reads the host's stream. Workers queue frames for the host, which are sent in batches. A session ends when
//! the host closes its half, violates the protocol or fails to respond to pings, or when a worker closes its link.

mod access;
mod declarations;
mod reader;
mod register;
mod schemas;
mod step_updates;
mod type_filter;

use std::{
    collections::HashMap,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use arc_swap::ArcSwap;
use callboard_proto::{
    HOST_PROTOCOL as PROTOCOL,
    host::v1::{
        ConnectRequest, ConnectResponse, Draining, Hello, HostFrame, Limits, NodeFrame, Topology,
        Welcome, host_frame, host_service_server::HostService, node_frame::Frame, turn_call_result,
        turn_run,
    },
    types::v1::NodeAddress,
};
use callboard_statestore::StateStore;
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{
    CallError, ClusterView, ErrorKind, Millis, NodeState, SessionId, limits, shard::key_hash,
};
use futures::{Future, Stream};
use prost::Message as _;
use tokio::sync::{Notify, Semaphore, mpsc};
use tonic::{Request, Response, Status, Streaming};

pub use self::declarations::Delays;
use self::type_filter::TypeFilter;
pub(crate) use self::{declarations::Reconciler, register::read_declarations};
use crate::{
    catalog::CatalogReader,
    metrics,
    ports::Directory,
    queries::metadata::MetadataWriter,
    router::Router,
    session::{HostInfo, SessionLink},
};

/// The timeout for a host to send its Hello frame.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// The size in bytes after which no more frames are added to a stream message.
const MESSAGE_SOFT_BYTES: usize = 512 * 1024;
/// The length at which a host's name is cut off. It is that of the longest DNS name.
const NAME_CHARS_MAX: usize = 253;
/// The maximum number of batches per message.
const MESSAGE_BATCHES: usize = 64;

/// A session and the types that it hosts.
#[derive(Clone, Debug)]
pub struct SessionEntry {
    /// The session.
    pub link: Arc<SessionLink>,
    /// The hosted types, as (system, type).
    pub types: Vec<(String, String)>,
    /// The types that the host has registered but does not run.
    pub excluded_types: Vec<(String, String)>,
    /// The schema of each registered type, by type id.
    schemas: Arc<HashMap<u32, Arc<schemas::HostSchema>>>,
}

/// The sessions of a node. They are read without locks, and updated when a host connects, registers or disconnects.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    all: Arc<ArcSwap<HashMap<u64, SessionEntry>>>,
    /// Wakes the review of declarations.
    changed: Arc<Notify>,
}

impl Sessions {
    /// Returns all sessions.
    #[must_use]
    pub fn all(&self) -> Arc<HashMap<u64, SessionEntry>> {
        self.all.load_full()
    }

    fn change(&self, change: impl Fn(&mut HashMap<u64, SessionEntry>)) {
        self.all.rcu(|sessions| {
            let mut next = HashMap::clone(sessions);
            change(&mut next);
            next
        });
        self.changed.notify_one();
    }

    /// Notifies every host that the node is draining.
    pub fn announce_draining(&self, grace: Duration) {
        let grace_ms = u32::try_from(grace.as_millis()).unwrap_or(u32::MAX);
        for entry in self.all().values() {
            let frame = NodeFrame { frame: Some(Frame::Draining(Draining { grace_ms })) };
            entry.link.send(vec![frame]);
        }
    }

    /// Sends the list of nodes to every host whenever it changes. Runs until it is dropped.
    pub(crate) async fn announce_nodes(self, mut catalog: CatalogReader) {
        let mut announced = addresses(&catalog.load().view);
        loop {
            catalog.changed().await;
            let view = Arc::clone(&catalog.load().view);
            let nodes = addresses(&view);
            if nodes != announced {
                announced = nodes;
                for entry in self.all().values() {
                    entry.link.send(vec![topology(&view)]);
                }
            }
        }
    }

    /// Ends every session.
    pub fn close_all(&self) {
        for entry in self.all().values() {
            entry.link.close();
            // An empty batch wakes the stream, which then sees that the link is closed.
            entry.link.send(Vec::new());
        }
    }

    /// Returns the number of sessions that host a type.
    #[must_use]
    pub fn hosts_of(&self, system: &str, actor_type: &str) -> u32 {
        let offers =
            |entry: &&SessionEntry| entry.types.iter().any(|(s, t)| s == system && t == actor_type);
        let count = self.all().values().filter(offers).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }
}

/// The host service of one node. Cheap to clone.
#[derive(Clone)]
pub struct Hosts {
    router: Router,
    directory: Arc<dyn Directory>,
    sessions: Sessions,
    store: Arc<dyn StateStore>,
    /// The component that applies the hosts' indexes, queries, sources and log settings.
    pub(crate) reconciler: Reconciler,
    ids: Arc<AtomicU64>,
    /// Permits that limit concurrent work on descriptors.
    registering: Arc<Semaphore>,
    /// The interval between pings to a host.
    ping: Duration,
    /// The server version that is reported to hosts.
    version: &'static str,
    always_replay: bool,
}

impl std::fmt::Debug for Hosts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hosts").finish_non_exhaustive()
    }
}

impl Hosts {
    /// Creates the host service. A host that misses two pings is disconnected. `version` is the server version to
    /// report to hosts.
    #[must_use]
    pub fn new(
        router: Router,
        directory: Arc<dyn Directory>,
        store: Arc<dyn StateStore>,
        sessions: Sessions,
        (ping, version): (Duration, &'static str),
        delays: Delays,
    ) -> Self {
        let ids = Arc::new(AtomicU64::new(1));
        let registering = Arc::new(Semaphore::new(limits::REGISTERING_MAX));
        let metadata =
            MetadataWriter { directory: Arc::clone(&directory), catalog: router.catalog_reader() };
        let reconciler = Reconciler::new(sessions.clone(), metadata, delays);
        Self {
            router,
            directory,
            sessions,
            store,
            reconciler,
            ids,
            registering,
            ping,
            version,
            always_replay: false,
        }
    }

    /// Sets whether the workflows of this node's hosts are replayed after every operation.
    #[must_use]
    pub fn with_always_replay(self, always_replay: bool) -> Self {
        Self { always_replay, ..self }
    }

    async fn hello(
        &self,
        frames: &mut Streaming<ConnectRequest>,
    ) -> Result<(Hello, Vec<HostFrame>), CallError> {
        let first = tokio::time::timeout(HELLO_TIMEOUT, frames.message()).await;
        let first = first.map_err(|_| protocol_error("the host did not send Hello in time"))?;
        let first = first.map_err(|status| protocol_error(status.message()))?;
        let mut rest = first.map(|first| first.frames).unwrap_or_default().into_iter();
        let Some(host_frame::Frame::Hello(hello)) = rest.next().and_then(|first| first.frame)
        else {
            return Err(protocol_error("the first frame of a host must be Hello"));
        };
        if hello.protocol_major != PROTOCOL.0 {
            return Err(CallError::new(
                ErrorKind::ProtocolVersion,
                format!(
                    "the host uses version {}.{} of the protocol, but this node uses {}.{}; use an SDK with \
                         major version {}",
                    hello.protocol_major, hello.protocol_minor, PROTOCOL.0, PROTOCOL.1, PROTOCOL.0
                ),
            ));
        }
        if hello.credits == 0 || hello.credits > limits::CREDITS_MAX {
            let error = protocol_error("Hello.credits is 0 or exceeds the limit");
            return Err(error.with("limit", limits::CREDITS_MAX));
        }
        Ok((hello, rest.collect()))
    }

    fn welcome(&self, session: SessionId, nodes: Vec<NodeAddress>, strict_limit: bool) -> Welcome {
        Welcome {
            strict_limit,
            session_id: session.0,
            node_id: self.router.node().0,
            protocol_major: PROTOCOL.0,
            protocol_minor: PROTOCOL.1,
            server_version: self.version.to_owned(),
            nodes,
            limits: Some(Limits {
                message_bytes_max: bound(limits::MESSAGE_BYTES_MAX),
                payload_bytes_max: bound(limits::PAYLOAD_BYTES_MAX),
                state_bytes_max: bound(limits::STATE_BYTES_MAX),
                run_turns_max: bound(limits::RUN_TURNS_MAX),
            }),
        }
    }
}

/// Returns the nodes that hosts should connect to: all that are up or draining.
fn addresses(view: &ClusterView) -> Vec<NodeAddress> {
    let serving = view.nodes.iter().filter(|node| node.state != NodeState::Down);
    serving.map(|node| NodeAddress { node_id: node.id.0, address: node.address.clone() }).collect()
}

fn topology(view: &ClusterView) -> NodeFrame {
    let topology = Topology { nodes: addresses(view), view_version: view.version };
    NodeFrame { frame: Some(Frame::Topology(topology)) }
}

fn bound(limit: usize) -> u32 {
    u32::try_from(limit).expect("limits fit 32 bits")
}

/// Returns the error for a protocol violation by the host.
fn protocol_error(message: impl Into<String>) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, message)
}

#[tonic::async_trait]
impl HostService for Hosts {
    type ConnectStream = Frames;

    async fn connect(
        &self,
        request: Request<Streaming<ConnectRequest>>,
    ) -> Result<Response<Frames>, Status> {
        let auth = AuthContext::of(&request);
        let remote = request.remote_addr();
        let mut stream = request.into_inner();
        let (hello, early) = self.hello(&mut stream).await.map_err(|error| to_status(&error))?;
        let filter =
            TypeFilter::parse(hello.labels.get("callboard.types").map_or("", String::as_str));
        let filter = filter.map_err(|error| to_status(&error))?;
        let id = SessionId(self.ids.fetch_add(1, Ordering::Relaxed));
        let (sender, batches) = mpsc::channel(limits::SESSION_SEND_BUFFER_BATCHES);
        let link = SessionLink::new(id, host_info(&hello, remote, &filter), hello.credits, sender);
        let nodes = addresses(&self.router.catalog().view);
        let welcome = self.welcome(id, nodes.clone(), link.info.strict_limit);
        link.send(vec![NodeFrame { frame: Some(Frame::Welcome(welcome)) }]);
        let reader = reader::Reader::new(self.clone(), auth, Arc::clone(&link), filter);
        // The session receives updates of the node list only from here on. If the list has changed since the Welcome
        // frame was built, send the missed update now.
        let view = Arc::clone(&self.router.catalog().view);
        if addresses(&view) != nodes {
            link.send(vec![topology(&view)]);
        }
        metrics::host_sessions(1.0);
        let task = tokio::spawn(reader.run(stream, early));
        Ok(Response::new(Frames {
            link,
            batches,
            taken: Vec::new(),
            rest: Vec::new(),
            reader: tokio_util::task::AbortOnDropHandle::new(task),
            ended: false,
        }))
    }
}

fn host_info(hello: &Hello, remote: Option<SocketAddr>, filter: &TypeFilter) -> HostInfo {
    let short = |text: &str| text.chars().take(128).collect::<String>();
    let code = ["version", "callboard.build"]
        .map(|name| hello.labels.get(name).map_or("", String::as_str));
    HostInfo {
        build: u32::try_from(key_hash(&code.join("\n")) >> 32)
            .ok()
            .filter(|_| code != ["", ""])
            .unwrap_or(0),
        strict_limit: filter.is_dedicated(),
        conditional_turns: hello.conditional_turns,
        before_version_15: hello.protocol_minor < 5,
        instance_id: short(&hello.instance_id),
        name: hello
            .labels
            .get("name")
            .map(|name| name.trim().chars().take(NAME_CHARS_MAX).collect())
            .unwrap_or_default(),
        sdk: format!("{} {}", short(&hello.sdk_name), short(&hello.sdk_version)),
        runtime: short(&hello.runtime),
        version: hello.labels.get("version").map(|version| short(version)).unwrap_or_default(),
        remote_address: remote.map(|address| address.to_string()).unwrap_or_default(),
        connected_at: Millis::now(),
    }
}

/// The response stream to a host. Dropping it ends the session.
#[derive(Debug)]
pub struct Frames {
    link: Arc<SessionLink>,
    batches: mpsc::Receiver<Vec<NodeFrame>>,
    taken: Vec<Vec<NodeFrame>>,
    /// Frames that did not fit into the last message.
    rest: Vec<NodeFrame>,
    reader: tokio_util::task::AbortOnDropHandle<()>,
    /// True once the reader has ended because the host closed its side.
    ended: bool,
}

impl Frames {
    /// Builds the next message from the queued frames. Those that do not fit stay in `rest`.
    fn message(&mut self) -> ConnectResponse {
        let rest = std::mem::take(&mut self.rest);
        if self.taken.len() == 1 && rest.is_empty() {
            let batch = self.taken.pop().expect("there is one");
            if batch.iter().map(frame_bytes).sum::<usize>() < MESSAGE_SOFT_BYTES {
                return ConnectResponse { frames: batch };
            }
            self.taken.push(batch);
        }
        let mut waiting = rest.into_iter().chain(self.taken.drain(..).flatten());
        let mut frames = Vec::new();
        let mut bytes = 0;
        let mut overflow = None;
        for frame in waiting.by_ref() {
            let size = frame_bytes(&frame);
            if !frames.is_empty() && bytes + size > MESSAGE_SOFT_BYTES {
                overflow = Some(frame);
                break;
            }
            bytes += size;
            frames.push(frame);
        }
        self.rest = overflow.into_iter().chain(waiting).collect();
        ConnectResponse { frames }
    }
}

/// Estimates the size of a frame in bytes. The real size is at most slightly larger.
///
/// A result can be large, and so can a run of turns, with up to 3 MiB of state and arguments. A large
/// frame is sent alone, so that its message stays below the 4 MiB limit.
fn frame_bytes(frame: &NodeFrame) -> usize {
    match &frame.frame {
        Some(Frame::Run(run)) => {
            let state = match &run.state {
                Some(turn_run::State::StateFull(state)) => state.data.len(),
                _ => 0,
            };
            let text = |map: &HashMap<String, String>| {
                map.iter().map(|(name, value)| name.len() + value.len() + 8).sum::<usize>()
            };
            let turns = run.turns.iter().map(|turn| {
                let payload = turn.payload.as_ref().map_or(0, |payload| payload.data.len());
                let chain = turn.chain.iter().map(|id| id.key.len() + 300).sum::<usize>();
                400 + turn.request_id.len() + payload + chain + text(&turn.metadata)
            });
            1_000 + state + text(&run.tags) + turns.sum::<usize>()
        }
        Some(Frame::CallResult(result)) => match &result.outcome {
            Some(turn_call_result::Outcome::Reply(reply)) => 256 + reply.data.len(),
            Some(turn_call_result::Outcome::Error(error)) => error.encoded_len() + 64,
            None => 64,
        },
        Some(Frame::WorkflowResponse(response)) => response.encoded_len() + 16,
        Some(Frame::StepUpdateResult(result)) => result.encoded_len() + 16,
        _ => 64,
    }
}

impl Stream for Frames {
    type Item = Result<ConnectResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if this.rest.is_empty() {
            // Poll the reader task, so that this stream is woken when the host closes its side. There may be no further
            // outgoing frame to wake it.
            this.ended = this.ended || Pin::new(&mut this.reader).poll(cx).is_ready();
            if this.ended && this.batches.is_empty() {
                return Poll::Ready(None);
            }
            let count = ready!(this.batches.poll_recv_many(cx, &mut this.taken, MESSAGE_BATCHES));
            if count == 0 {
                return Poll::Ready(None);
            }
        }
        if this.link.is_closed() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(this.message())))
    }
}

impl Drop for Frames {
    fn drop(&mut self) {
        self.link.close();
    }
}
