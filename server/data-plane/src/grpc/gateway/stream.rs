//! `InvokeStream`: many calls over one stream, batched in both directions.
//!
//! One task reads calls and sends them to the workers. The response stream packs the waiting replies into one message.
//!
//! The reply queue cannot overflow, however slowly the caller reads. Every batch in it holds at least one reply, and
//! the number of calls in flight is limited.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use callboard_proto::gateway::v1::{
    InvokeResponse, InvokeStreamRequest, InvokeStreamResponse, StreamReply, stream_reply,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind, limits};
use futures::{Stream, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::{sync::mpsc, task::AbortHandle};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tonic::{Status, Streaming};

use super::routes::RouteFeed;
use crate::{
    call::{ErrorRedaction, ReplyTo, StreamExtras, StreamOutcome, StreamSink},
    gateway::{CheckedCall, Gateway, delayed::Due, reads, respond},
    grpc::convert,
    quotas::StreamPermits,
    router::Router,
    worker::shutting_down,
    workers::RoutedCall,
};

/// The size in bytes after which no more replies are added to a message.
const MESSAGE_SOFT_BYTES: usize = 256 * 1024;
/// The maximum number of batches per message.
const MESSAGE_BATCHES: usize = 64;
/// The minimum time for which a stopping node keeps reading a stream and rejecting its calls. This gives the caller
/// time to notice the shutdown, so that few calls are left with an unknown result.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(50);

/// The state shared by the reading and writing halves of a stream.
#[derive(Debug, Default)]
struct Shared {
    in_flight: AtomicUsize,
}

/// The replies of a stream.
#[derive(Debug)]
pub struct Replies {
    batches: mpsc::Receiver<Vec<StreamOutcome>>,
    /// Messages with routes or with the node's identity.
    updates: mpsc::Receiver<InvokeStreamResponse>,
    shared: Arc<Shared>,
    taken: Vec<Vec<StreamOutcome>>,
    /// Replies that did not fit into the last message.
    rest: Vec<StreamOutcome>,
    router: Router,
    /// Aborts the reading task and the shutdown task when the caller disconnects.
    _tasks: [AbortOnDropHandle<()>; 2],
}

impl Drop for Replies {
    /// Drops the waiting calls of a caller that has disconnected, and cancels its running calls.
    fn drop(&mut self) {
        self.batches.close();
        for worker in 0..self.router.workers().count() {
            self.router.callers_gone(worker);
        }
    }
}

/// Starts reading a stream's calls.
pub(super) fn open(
    gateway: Gateway,
    id: u64,
    auth: AuthContext,
    calls: Streaming<InvokeStreamRequest>,
) -> Replies {
    let (sender, batches) = mpsc::channel(limits::STREAM_IN_FLIGHT_MAX);
    let shared = Arc::new(Shared::default());
    let memory = gateway.router.budget().clone();
    let sink = Arc::new(StreamSink { id, peer: false, memory, batches: sender });
    let router = gateway.router.clone();
    let closing = gateway.closing.clone();
    // While a client does not read, its changes accumulate in the `RouteFeed`, so one slot is enough.
    let (update_sender, updates) = mpsc::channel(1);
    let reader =
        Reader { gateway, auth, sink, updates: update_sender, shared: Arc::clone(&shared) };
    let reader = tokio::spawn(reader.run(calls));
    let end = tokio::spawn(close_on_shutdown(closing, Arc::clone(&shared), reader.abort_handle()));
    let tasks = [reader, end].map(AbortOnDropHandle::new);
    Replies { batches, updates, shared, taken: Vec::new(), rest: Vec::new(), router, _tasks: tasks }
}

/// Stops reading a stream once the node is shutting down and every call has a reply, which also ends the response
/// stream. This is a separate task because polling a cancellation token takes a lock each time.
async fn close_on_shutdown(closing: CancellationToken, shared: Arc<Shared>, reader: AbortHandle) {
    closing.cancelled().await;
    loop {
        tokio::time::sleep(SHUTDOWN_GRACE).await;
        if shared.in_flight.load(Ordering::Acquire) == 0 {
            return reader.abort();
        }
    }
}

struct Reader {
    gateway: Gateway,
    auth: AuthContext,
    sink: Arc<StreamSink>,
    updates: mpsc::Sender<InvokeStreamResponse>,
    shared: Arc<Shared>,
}

impl Reader {
    async fn run(self, mut calls: Streaming<InvokeStreamRequest>) {
        let router = &self.gateway.router;
        let mut queues: Vec<Vec<RoutedCall>> = Vec::new();
        queues.resize_with(router.queues(), Vec::new);
        // Reads, and delayed calls that are being scheduled. They count as calls in flight, which limits their number.
        let mut pending = FuturesUnordered::new();
        let mut permits = StreamPermits::default();
        let mut routes = RouteFeed::default();
        let mut catalog = router.catalog_reader();
        loop {
            let request = tokio::select! {
                biased;
                Some(answer) = pending.next() => {
                    self.sink.send(vec![answer]);
                    continue;
                }
                Ok(slot) = self.updates.reserve(), if routes.is_due() => {
                    if let Some(update) = routes.update(&router.catalog().view) {
                        slot.send(update);
                    }
                    continue;
                }
                () = catalog.changed(), if routes.is_following() => {
                    routes.view_changed();
                    continue;
                }
                request = calls.message() => request,
            };
            let Ok(Some(request)) = request else { break };
            routes.requested(&request);
            if !request.cancels.is_empty() {
                router.cancel(request.cancels.iter().map(|id| (self.sink.id, *id)).collect()).await;
            }
            if !self.take(request, &mut queues, &mut pending, &mut permits) {
                return;
            }
            for forwarded in &queues[router.workers().count()] {
                routes.forwarded(&forwarded.actor_type.view);
            }
            for (queue, calls) in queues.iter_mut().enumerate() {
                if !calls.is_empty() {
                    router.send(queue, std::mem::take(calls)).await;
                }
            }
        }
        while let Some(answer) = pending.next().await {
            self.sink.send(vec![answer]);
        }
    }

    /// Sorts a request's calls into `queues`, or into `later` for reads and delayed calls. Returns false to end the stream.
    fn take(
        &self,
        request: InvokeStreamRequest,
        queues: &mut [Vec<RoutedCall>],
        later: &mut FuturesUnordered<BoxFuture<'static, StreamOutcome>>,
        permits: &mut StreamPermits,
    ) -> bool {
        let now = self.gateway.now();
        let catalog = self.gateway.router.catalog();
        let count = request.calls.len();
        let before = self.shared.in_flight.fetch_add(count, Ordering::AcqRel);
        let capacity = limits::STREAM_IN_FLIGHT_MAX.saturating_sub(before);
        let closing = self.gateway.refuses.load(Ordering::Acquire);
        let mut refused = Vec::new();
        let calls_per_worker = count.min(capacity) / self.gateway.router.workers().count();
        for (at, call) in request.calls.into_iter().enumerate() {
            let stream_id = call.stream_id;
            if at >= capacity {
                refused.push(refusal(stream_id, too_many()));
                continue;
            }
            if closing {
                refused.push(refusal(stream_id, shutting_down()));
                continue;
            }
            let request = call.call.unwrap_or_default();
            if reads::is_read(&catalog, &request) {
                later.push(reads::on_stream(&self.gateway, &self.auth, request, stream_id));
                continue;
            }
            let lacks_id = request.request_id.is_empty();
            let checked = self.gateway.check(&self.auth, &catalog, request, now);
            let checked = checked.and_then(|checked| {
                permits.enter(checked.routed.actor_type.usage())?;
                Ok(checked)
            });
            match checked {
                Ok(checked) if let Some(due) = checked.due => {
                    later.push(Box::pin(
                        self.gateway.clone().schedule_and_reply(checked, due, stream_id),
                    ));
                }
                Ok(CheckedCall { queue, mut routed, json_for, concealed, .. }) => {
                    let extras =
                        (lacks_id || json_for.is_some() || concealed.is_some()).then(|| {
                            let generated_id = if lacks_id {
                                routed.call.request_id.clone()
                            } else {
                                String::new()
                            };
                            Box::new(StreamExtras {
                                json_for,
                                generated_id,
                                concealed,
                                ..StreamExtras::default()
                            })
                        });
                    let sink = Arc::clone(&self.sink);
                    routed.call.reply_to = ReplyTo::Stream { sink, stream_id, extras };
                    if queues[queue].is_empty() {
                        queues[queue].reserve(calls_per_worker);
                    }
                    queues[queue].push(routed);
                }
                Err(error) => refused.push(refusal(stream_id, error)),
            }
        }
        // A caller that keeps sending far beyond its limit without reading loses the stream.
        refused.is_empty() || self.sink.batches.try_send(refused).is_ok()
    }
}

impl Gateway {
    async fn schedule_and_reply(
        self,
        checked: CheckedCall,
        due: Due,
        stream_id: u64,
    ) -> StreamOutcome {
        let made_id = checked.routed.call.request_id.clone();
        let (schedule, outcome) = match self.schedule_delayed(checked, due).await {
            Ok((schedule, reply)) => (schedule, Ok(reply)),
            Err(error) => (String::new(), Err(error)),
        };
        let extras = StreamExtras { generated_id: made_id, schedule, ..StreamExtras::default() };
        StreamOutcome { stream_id, outcome, extras: Some(Box::new(extras)) }
    }
}

fn refusal(stream_id: u64, error: CallError) -> StreamOutcome {
    StreamOutcome { stream_id, outcome: Err(error), extras: None }
}

fn too_many() -> CallError {
    CallError::new(
        ErrorKind::MailboxFull,
        "the stream has reached its limit of calls in flight; this call was not run. Retry it when others \
             have completed",
    )
    .with("limit", limits::STREAM_IN_FLIGHT_MAX)
    .retry_after(20)
}

impl Replies {
    /// Builds the next response from the finished calls. Those that do not fit stay in `rest`.
    fn message(&mut self) -> InvokeStreamResponse {
        let mut replies = Vec::with_capacity(self.taken.iter().map(Vec::len).sum());
        let mut bytes = 0;
        let rest = std::mem::take(&mut self.rest);
        let mut waiting = rest.into_iter().chain(self.taken.drain(..).flatten());
        for StreamOutcome { stream_id, outcome, extras } in waiting.by_ref() {
            bytes += 64
                + match &outcome {
                    Ok(reply) => reply.size(),
                    Err(error) => error.size(),
                };
            let extras = extras.map(|extras| *extras).unwrap_or_default();
            let StreamExtras { generated_id, json_for, schedule, concealed, .. } = extras;
            let outcome = outcome.map_err(|error| ErrorRedaction::apply(concealed.as_ref(), error));
            let outcome = outcome.and_then(|reply| {
                Ok(InvokeResponse { schedule, ..respond(reply, generated_id, json_for.as_ref())? })
            });
            replies.push(StreamReply {
                stream_id,
                outcome: Some(match outcome {
                    Ok(response) => stream_reply::Outcome::Response(response),
                    Err(error) => stream_reply::Outcome::Error(convert::error_to_proto(&error)),
                }),
            });
            if bytes >= MESSAGE_SOFT_BYTES {
                break;
            }
        }
        self.rest = waiting.collect();
        self.shared.in_flight.fetch_sub(replies.len(), Ordering::AcqRel);
        InvokeStreamResponse { replies, ..Default::default() }
    }
}

impl Stream for Replies {
    type Item = Result<InvokeStreamResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if let Poll::Ready(Some(update)) = this.updates.poll_recv(cx) {
            return Poll::Ready(Some(Ok(update)));
        }
        if this.rest.is_empty() {
            let count = ready!(this.batches.poll_recv_many(cx, &mut this.taken, MESSAGE_BATCHES));
            if count == 0 {
                return Poll::Ready(None);
            }
        }
        Poll::Ready(Some(Ok(this.message())))
    }
}
