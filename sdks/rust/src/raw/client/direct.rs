//! Streams to the nodes that own actors. They only save a hop, so after any problem calls use the primary stream.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse, InvokeStreamResponse};
use futures::FutureExt;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use super::{
    call_stream::{CallStream, Reader, closed},
    routes::{RouteTable, Target},
};
use crate::{Error, Result, connection::Dialer, raw::Channel};

const DIRECT_STREAMS_MAX: usize = 128;
/// The time in which a new stream must connect and receive the node's identity.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stream with calls in flight may be silent before the client probes the node.
const PROBE_AFTER: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// A client's direct streams, by node id.
#[derive(Default)]
pub(super) struct DirectStreams(HashMap<u64, Owner>);

struct Owner {
    target: Target,
    stream: Option<Arc<DirectStream>>,
    backoff: Duration,
    not_before: Instant,
}

/// Each call holds a reference, so the connection of a retired stream closes when its last call completes.
pub(super) struct DirectStream {
    node_id: u64,
    calls: Arc<CallStream>,
    /// Set once the expected node has answered.
    verified: Arc<AtomicBool>,
    retired: AtomicBool,
    has_served: AtomicBool,
    _reader: AbortOnDropHandle<()>,
}

impl DirectStreams {
    /// Returns the stream to the target if it is ready. Opens one in the background if the backoff allows it.
    pub(super) fn ready(
        &mut self,
        target: &Target,
        dialer: &Arc<Dialer>,
    ) -> Option<Arc<DirectStream>> {
        let node_id = target.identity.node_id;
        if self.0.len() >= DIRECT_STREAMS_MAX && !self.0.contains_key(&node_id) {
            return None;
        }
        let owner = self.0.entry(node_id).or_insert_with(|| Owner::new(target.clone()));
        match &owner.stream {
            Some(stream) if stream.takes_calls() => return Some(stream.clone()),
            Some(stream) if !stream.calls.is_open() => owner.back_off(),
            None if owner.not_before <= Instant::now() => {
                owner.stream = Some(DirectStream::open(target.clone(), dialer.clone()));
            }
            _ => {}
        }
        None
    }

    /// Retires a stream and backs off from its node. Many calls fail together, and only the first failure counts.
    pub(super) fn failed(&mut self, stream: &DirectStream) {
        if let Some(owner) =
            self.0.get_mut(&stream.node_id).filter(|_| !stream.retired.load(Relaxed))
        {
            owner.back_off();
        }
    }

    /// Retires the streams to nodes that have left, or whose address or cluster has changed.
    pub(super) fn retain_listed(&mut self, routes: &RouteTable) {
        for (_, mut owner) in self.0.extract_if(|_, owner| routes.omits(&owner.target)) {
            owner.retire();
        }
    }
}

impl Owner {
    fn new(target: Target) -> Self {
        Self { target, stream: None, backoff: Duration::ZERO, not_before: Instant::now() }
    }

    fn retire(&mut self) -> Option<Arc<DirectStream>> {
        self.stream.take().inspect(|stream| stream.retired.store(true, Relaxed))
    }

    fn back_off(&mut self) {
        // A node without a lease still reports its identity, so only a served call shows that it had recovered.
        if self.retire().is_some_and(|stream| stream.has_served.load(Relaxed)) {
            self.backoff = Duration::ZERO;
        }
        self.backoff = (self.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
        self.not_before = Instant::now() + self.backoff.mul_f64(rand::random_range(0.5..1.0));
    }
}

impl DirectStream {
    fn open(target: Target, dialer: Arc<Dialer>) -> Arc<Self> {
        let (calls, reader) = CallStream::unconnected();
        let node_id = target.identity.node_id;
        let verified = Arc::<AtomicBool>::default();
        let reader = DirectReader { reader, target, dialer, verified: verified.clone() };
        Arc::new(Self {
            node_id,
            calls,
            verified,
            retired: AtomicBool::new(false),
            has_served: AtomicBool::new(false),
            _reader: AbortOnDropHandle::new(tokio::spawn(reader.run())),
        })
    }

    pub(super) fn takes_calls(&self) -> bool {
        self.verified.load(Relaxed) && !self.retired.load(Relaxed) && self.calls.is_open()
    }

    pub(super) fn call(
        self: Arc<Self>,
        request: InvokeRequest,
    ) -> impl Future<Output = Result<InvokeResponse>> {
        self.calls.clone().call(request).inspect(move |result| {
            if result.as_ref().err().is_none_or(Error::is_from_actor) {
                self.has_served.store(true, Relaxed);
            }
        })
    }
}

/// Checks the node's identity, and then delivers replies for as long as the node responds.
struct DirectReader {
    reader: Reader,
    target: Target,
    dialer: Arc<Dialer>,
    verified: Arc<AtomicBool>,
}

impl DirectReader {
    async fn run(self) {
        let Err(error) = self.read().await else { return };
        let address = &self.target.address;
        tracing::debug!(address, ?error, "a direct stream failed; calls use the primary stream");
        // Whatever the status was, the calls must be retried, because another node may serve them.
        self.reader
            .fail(Error::connection_lost(format!("the stream to {address} failed: {error}")));
    }

    async fn read(&self) -> Result<()> {
        let mut responses = within(IDENTITY_TIMEOUT, self.connect()).await??;
        self.verified.store(true, Relaxed);
        loop {
            let response = match timeout(PROBE_AFTER, responses.message()).await {
                Ok(response) => response?,
                Err(_) if !self.reader.has_calls() => continue,
                // The second timer starts only now, so that a pause of this process is not taken for the node's silence.
                Err(_) => {
                    self.reader.request_identity();
                    within(PROBE_TIMEOUT, responses.message()).await??
                }
            };
            self.reader.deliver(response.ok_or_else(closed)?.replies);
        }
    }

    async fn connect(&self) -> Result<Streaming<InvokeStreamResponse>> {
        let Target { address, identity: expected } = &self.target;
        let channel = Channel::new(self.dialer.dial(address)?, self.dialer.authorization()?);
        self.reader.request_identity();
        let mut responses = self.reader.connect(channel, false).await?;
        match responses.message().await?.and_then(|response| response.identity) {
            Some(identity) if identity == *expected => Ok(responses),
            other => Err(Error::connection_lost(format!("expected {expected:?}, found {other:?}"))),
        }
    }
}

async fn within<T>(limit: Duration, response: impl Future<Output = T>) -> Result<T> {
    let silent = |_| Error::connection_lost(format!("the node did not respond within {limit:?}"));
    timeout(limit, response).await.map_err(silent)
}
