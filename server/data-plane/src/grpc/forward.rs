//! `callboard.peer.v1.ForwardService`: receives the calls that other nodes forward to this node's actors.
//!
//! The service must be served behind [`callboard_transport::peer::PeerGuard`]. A forwarded call is never forwarded
//! again. If the shard is not on this node, the sender gets a redirect based on this node's cluster view.

mod responses;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use callboard_proto::peer::v1::{
    BroadcastRequest, BroadcastResponse, DiscardCallsRequest, DiscardCallsResponse, ForwardRequest,
    ForwardedCall, ReadStateRequest, ReadStateResponse, ReadUsageRequest, ReadUsageResponse,
    SurveyRequest, SurveyResponse, TraceRequest, TraceResponse, WatchCommitsRequest,
    WatchCommitsResponse, forward_service_server::ForwardService,
    read_state_response::Outcome as Read,
};
use callboard_transport::{peer::PeerNode, status::to_status};
use callboard_types::{CallError, ErrorKind, NodeId, Tick, limits};
use futures::{StreamExt as _, stream::BoxStream};
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status, Streaming};

use super::{convert, stats_query::StatsCollector};
use crate::{
    budget::MemoryCategory,
    call::{
        MessageSink, Messages, ReplyTo, StreamExtras, StreamOutcome, StreamSink, StreamedMessage,
    },
    catalog::{Catalog, CatalogReader},
    commit_hints::{self, CommitHints},
    forward::wire,
    gateway::Channels,
    insight::check_trace,
    inspect::{Inspector, told_usage},
    router::{Requester, Router},
    workers::{Message, RoutedCall},
};

/// How long a call waits for this node's cluster view to catch up with the sender's.
const VIEW_WAIT: Duration = Duration::from_millis(500);

/// The service of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Forwarding {
    router: Router,
    inspector: Inspector,
    stats: StatsCollector,
    channels: Channels,
    hints: Arc<CommitHints>,
    /// The counter that generates the ids of this process's streams.
    sinks: Arc<AtomicU64>,
    streams: Streams,
}

/// The number of open streams per peer. It is accessed when a stream opens or closes, never per call.
type Streams = Arc<Mutex<HashMap<NodeId, usize>>>;

/// One open stream of a peer.
#[derive(Debug)]
struct OpenStream {
    peer: NodeId,
    streams: Streams,
}

impl OpenStream {
    fn count(peer: NodeId, streams: &Streams) -> Result<Self, CallError> {
        let mut open = streams.lock().expect("no code panics while it holds the stream counts");
        let count = open.entry(peer).or_default();
        if *count >= limits::FORWARD_STREAMS_MAX {
            let text = "the peer has reached its limit of open streams; close one, or wait until broken streams are detected";
            let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(500);
            return Err(error.with("limit", limits::FORWARD_STREAMS_MAX));
        }
        *count += 1;
        Ok(Self { peer, streams: Arc::clone(streams) })
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        let mut open =
            self.streams.lock().expect("no code panics while it holds the stream counts");
        if let Some(count) = open.get_mut(&self.peer) {
            *count -= 1;
        }
    }
}

impl Forwarding {
    /// Creates the service. `sinks` generates stream ids that are unique within the process.
    #[must_use]
    pub(crate) fn new(
        router: Router,
        inspector: Inspector,
        stats: StatsCollector,
        channels: Channels,
        hints: Arc<CommitHints>,
        sinks: Arc<AtomicU64>,
    ) -> Self {
        Self { router, inspector, stats, channels, hints, sinks, streams: Streams::default() }
    }

    /// Returns the inspector, which queries other nodes.
    pub(crate) fn inspector(&self) -> &Inspector {
        &self.inspector
    }

    async fn read(&self, request: ReadStateRequest) -> Result<Read, CallError> {
        let catalog = self.router.catalog_reader();
        if !wait_for_view(catalog, request.view_version, &mut 0).await {
            return Err(behind());
        }
        let catalog = Arc::clone(&self.router.catalog());
        let actor = request.actor.unwrap_or_default();
        let route = self.router.route_for(Requester::Node, &catalog, actor)?;
        if route.owner().node != self.router.node() {
            return Ok(Read::Redirect(wire::redirect(&catalog, &route.actor_type, route.shard)));
        }
        Ok(Read::State(self.inspector.inspect_local(&route).await?))
    }
}

/// Returns the peer that sent a request. Rejects requests that did not pass through the peer guard.
fn sender<T>(request: &Request<T>) -> Result<NodeId, Status> {
    let peer = request.extensions().get::<PeerNode>();
    peer.map(|peer| peer.0).ok_or_else(|| {
        let text = "only nodes of this cluster that have completed the handshake may forward calls";
        to_status(&CallError::new(ErrorKind::PeerRefused, text))
    })
}

/// Waits until this node has a version of the cluster view. Returns false on timeout, and stores the version in
/// `missed`. Later calls that need the same version then fail immediately instead of waiting again.
async fn wait_for_view(mut catalog: CatalogReader, version: u64, missed: &mut u64) -> bool {
    if catalog.load().view.version >= version {
        return true;
    }
    if version <= *missed {
        return false;
    }
    let seen = tokio::time::timeout(VIEW_WAIT, catalog.wait_for(version)).await.is_ok();
    if !seen {
        *missed = version;
    }
    seen
}

fn behind() -> CallError {
    CallError::new(
        ErrorKind::NotOwner,
        "this node's cluster view is older than the sender's; the call was not run. Retry it",
    )
    .retry_after(50)
}

#[tonic::async_trait]
impl ForwardService for Forwarding {
    type ForwardStream = ForwardResponses;
    type TraceStream = BoxStream<'static, Result<TraceResponse, Status>>;
    type WatchCommitsStream = BoxStream<'static, Result<WatchCommitsResponse, Status>>;

    async fn watch_commits(
        &self,
        request: Request<WatchCommitsRequest>,
    ) -> Result<Response<Self::WatchCommitsStream>, Status> {
        sender(&request)?;
        let stops = self.router.readers_cut_off().cancelled_owned();
        let convert = if request.get_ref().accepts_wide {
            std::convert::identity
        } else {
            commit_hints::narrowed
        };
        Ok(Response::new(self.hints.listen().map(convert).take_until(stops).map(Ok).boxed()))
    }

    async fn survey(
        &self,
        request: Request<SurveyRequest>,
    ) -> Result<Response<SurveyResponse>, Status> {
        sender(&request)?;
        let about = request.into_inner().about;
        let subject = about.ok_or_else(|| {
            Status::unimplemented(
                "this node does not support the statistics query; upgrade the \
                node",
            )
        })?;
        Ok(Response::new(self.stats.query_local(subject).await))
    }

    async fn discard_calls(
        &self,
        request: Request<DiscardCallsRequest>,
    ) -> Result<Response<DiscardCallsResponse>, Status> {
        sender(&request)?;
        self.stats.discard_here(request.into_inner()).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(DiscardCallsResponse {}))
    }

    async fn trace(
        &self,
        request: Request<TraceRequest>,
    ) -> Result<Response<Self::TraceStream>, Status> {
        sender(&request)?;
        let filter = request.into_inner().trace.unwrap_or_default();
        let start = async { self.stats.trace_here(check_trace(filter)?).await };
        let turns = start.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(turns.map(|turns| Ok(TraceResponse { turns: Some(turns) })).boxed()))
    }

    async fn broadcast(
        &self,
        request: Request<BroadcastRequest>,
    ) -> Result<Response<BroadcastResponse>, Status> {
        sender(&request)?;
        let request = request.into_inner();
        // Continue even on timeout: the sender retries the shards that this node's view does not show yet.
        wait_for_view(self.router.catalog_reader(), request.view_version, &mut 0).await;
        let result = self.channels.receive_broadcast(request).await;
        result.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<ForwardResponses>, Status> {
        let peer = sender(&request)?;
        let open = OpenStream::count(peer, &self.streams).map_err(|error| to_status(&error))?;
        let id = self.sinks.fetch_add(1, Ordering::Relaxed);
        let (batches, answers) = mpsc::channel(limits::FORWARDS_IN_FLIGHT_MAX);
        let (message_tx, messages) = mpsc::unbounded_channel();
        let (broken, violation) = oneshot::channel();
        let in_flight = Arc::new(AtomicUsize::new(0));
        let memory = self.router.budget().clone();
        let reader = Reader {
            router: self.router.clone(),
            sink: Arc::new(StreamSink { id, peer: true, memory, batches }),
            in_flight: Arc::clone(&in_flight),
            message_tx,
            missed: 0,
        };
        let calls = request.into_inner();
        let task = tokio::spawn(async move {
            if let Err(error) = reader.run(calls).await {
                tracing::error!(%peer, %error, "peer violated the protocol; closing its stream");
                let _ = broken.send(to_status(&error));
            }
        });
        Ok(Response::new(ForwardResponses {
            router: self.router.clone(),
            answers,
            messages,
            ahead: VecDeque::new(),
            in_flight,
            taken: Vec::new(),
            rest: Vec::new(),
            welcomed: false,
            violation: Some(violation),
            _open: open,
            _reader: tokio_util::task::AbortOnDropHandle::new(task),
        }))
    }

    async fn read_usage(
        &self,
        request: Request<ReadUsageRequest>,
    ) -> Result<Response<ReadUsageResponse>, Status> {
        sender(&request)?;
        Ok(Response::new(told_usage(&self.router.catalog())))
    }

    async fn read_state(
        &self,
        request: Request<ReadStateRequest>,
    ) -> Result<Response<ReadStateResponse>, Status> {
        sender(&request)?;
        let result = self.read(request.into_inner()).await;
        let outcome = result.unwrap_or_else(|error| Read::Error(convert::error_to_proto(&error)));
        Ok(Response::new(ReadStateResponse { outcome: Some(outcome) }))
    }
}

/// The reading half of a peer's stream.
struct Reader {
    router: Router,
    sink: Arc<StreamSink>,
    in_flight: Arc<AtomicUsize>,
    /// The channel for the messages of all streaming actions that the peer called.
    message_tx: mpsc::UnboundedSender<(u64, StreamedMessage)>,
    /// The last version of the cluster view that did not arrive in time.
    missed: u64,
}

impl Reader {
    /// Reads until the peer disconnects.
    ///
    /// # Errors
    /// Fails if the peer violates the protocol.
    async fn run(mut self, mut calls: Streaming<ForwardRequest>) -> Result<(), CallError> {
        let mut queues: Vec<Vec<RoutedCall>> = Vec::new();
        queues.resize_with(self.router.workers().count(), Vec::new);
        while let Ok(Some(request)) = calls.message().await {
            if !request.cancelled.is_empty() {
                if request.cancelled.len() > limits::FORWARDS_IN_FLIGHT_MAX {
                    return Err(protocol_error(
                        "the peer cancelled more calls than it can have in flight",
                    ));
                }
                let calls: HashSet<(u64, u64)> =
                    request.cancelled.iter().map(|id| (self.sink.id, *id)).collect();
                self.router.workers().send_all(|| Message::Cancelled(calls.clone())).await;
            }
            for window in request.windows {
                self.router.workers().read(window.turn_id, window.bytes).await;
            }
            self.take(request.calls, &mut queues).await?;
            for (worker, calls) in queues.iter_mut().enumerate() {
                if !calls.is_empty() {
                    let calls = Message::Calls(std::mem::take(calls));
                    self.router.workers().send(worker, calls).await;
                }
            }
        }
        // The response stream ends when the peer drops it. Until then, the calls in flight continue.
        Ok(())
    }

    /// Sorts a peer's calls into the workers' queues, and replies to the rejected ones. Fails on a protocol violation.
    async fn take(
        &mut self,
        calls: Vec<ForwardedCall>,
        queues: &mut [Vec<RoutedCall>],
    ) -> Result<(), CallError> {
        let before = self.in_flight.fetch_add(calls.len(), Ordering::AcqRel);
        if before + calls.len() > limits::FORWARDS_IN_FLIGHT_MAX {
            let error = protocol_error("the peer sent more calls than it has credits for");
            return Err(error.with("limit", limits::FORWARDS_IN_FLIGHT_MAX));
        }
        let version = calls.iter().map(|call| call.view_version).max().unwrap_or(0);
        wait_for_view(self.router.catalog_reader(), version, &mut self.missed).await;
        let now = Tick::now();
        let catalog = self.router.catalog_reader().load_full();
        let mut refused = Vec::new();
        for call in calls {
            if call.actor.is_none() || call.redirects > wire::REDIRECTS_MAX || call.timeout_ms == 0
            {
                return Err(protocol_error("a forwarded call has no actor, or exceeds a limit"));
            }
            let stream_id = call.forward_id;
            match self.check(&catalog, call, now) {
                Ok((worker, routed)) => queues[worker].push(routed),
                Err(refusal) => {
                    let Refusal { error, extras } = *refusal;
                    refused.push(StreamOutcome { stream_id, outcome: Err(error), extras });
                }
            }
        }
        if !refused.is_empty() {
            self.sink.send(refused);
        }
        Ok(())
    }

    /// Validates a forwarded call, and returns it with the number of its worker.
    fn check(
        &self,
        catalog: &Catalog,
        mut call: ForwardedCall,
        now: Tick,
    ) -> Result<(usize, RoutedCall), Box<Refusal>> {
        if call.view_version > catalog.view.version {
            return Err(behind().into());
        }
        let stream_id = call.forward_id;
        let actor = call.actor.take().unwrap_or_default();
        let route = self.router.route_for(Requester::Node, catalog, actor)?;
        let forwarded = Some((Arc::clone(&route.actor_type), route.shard));
        let message_sink =
            || MessageSink::new(stream_id, self.message_tx.clone(), self.router.readers_cut_off());
        let message_sink = call.reads_messages.then(message_sink);
        let extras =
            Some(Box::new(StreamExtras { forwarded, message_sink, ..StreamExtras::default() }));
        if !route.here {
            let text = "this node does not own the actor's shard; the call was not run. Retry it";
            let error = CallError::new(ErrorKind::NotOwner, text);
            return Err(Box::new(Refusal { error, extras }));
        }
        let hash = &call.descriptor_hash;
        if !hash.is_empty() && **hash != *route.actor_type.view.descriptor_hash {
            let error = CallError::new(
                ErrorKind::DescriptorChanged,
                "the type's descriptors changed while the call was in transit; the call was not run. Retry it",
            );
            return Err(error.into());
        }
        // If memory is full, the sender gets a retryable error.
        self.router.budget().admit()?;
        let mut call = wire::from_wire(call, now)?;
        call.argument.data = self.router.budget().hold(MemoryCategory::Calls, call.argument.data);
        call.reply_to = ReplyTo::Stream { sink: Arc::clone(&self.sink), stream_id, extras };
        Ok((route.worker, route.with_call(call)))
    }
}

/// The reason why a call was rejected, with the extras for its reply.
struct Refusal {
    error: CallError,
    extras: Option<Box<StreamExtras>>,
}

impl From<CallError> for Box<Refusal> {
    fn from(error: CallError) -> Self {
        Box::new(Refusal { error, extras: None })
    }
}

fn protocol_error(message: &str) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, message)
}

/// The response stream to a peer, which carries the outcomes of its calls.
#[derive(Debug)]
pub struct ForwardResponses {
    router: Router,
    answers: mpsc::Receiver<Vec<StreamOutcome>>,
    messages: Messages,
    /// Streamed messages that must be sent before the outcomes in `taken`.
    ahead: VecDeque<(u64, StreamedMessage)>,
    in_flight: Arc<AtomicUsize>,
    taken: Vec<Vec<StreamOutcome>>,
    /// Outcomes that did not fit into the last message.
    rest: Vec<StreamOutcome>,
    /// True once the peer has been sent its credits.
    welcomed: bool,
    /// Receives the error if the peer violates the protocol.
    violation: Option<oneshot::Receiver<Status>>,
    _open: OpenStream,
    /// Aborts the reading task when the peer disconnects.
    _reader: tokio_util::task::AbortOnDropHandle<()>,
}
