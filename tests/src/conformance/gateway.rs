//! The fake gateway, which passes every request to the scenario as an event.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use callboard_proto::{
    gateway::v1::{
        GetStateRequest, GetStateResponse, InvokeRequest, InvokeResponse, InvokeStreamRequest,
        InvokeStreamResponse, PublishRequest, PublishResponse, SpawnRequest, SpawnResponse,
        StreamActionRequest, StreamActionResponse, StreamReply, SubscribeRequest,
        SubscribeResponse, gateway_service_server::GatewayService, stream_reply,
    },
    types::v1::{CallError, Retry},
};
use serde_json::Value;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt};

use super::{
    action_stream::IncomingStream,
    channels::{IncomingPublication, IncomingSubscription},
    check::json,
    routes::FakeRouting,
    tools::ControlCall,
};

const REPLIES_MAX: usize = 4096;

/// The RPC that carried a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// `InvokeStream`.
    Stream,
    /// `Invoke`.
    Unary,
}

impl Transport {
    /// Returns the transport's name in commands.
    pub fn name(self) -> &'static str {
        match self {
            Transport::Stream => "stream",
            Transport::Unary => "unary",
        }
    }
}

/// An event at the fake gateway.
#[derive(Debug)]
pub enum Event {
    /// A call arrived.
    Call(Box<IncomingCall>),
    /// The caller cancelled the call with this [`IncomingCall::id`].
    Cancelled(u64),
    /// A publish request arrived.
    Publication(Box<IncomingPublication>),
    /// A subscription stream was opened.
    Subscription(Box<IncomingSubscription>),
    /// A call arrived over `StreamAction`.
    Stream(Box<IncomingStream>),
    /// A control method was called.
    Control(Box<ControlCall>),
}

/// One attempt of a call.
#[derive(Debug)]
pub struct IncomingCall {
    /// An id that is unique within this fake server.
    pub id: u64,
    /// The number of the message that carried the call, counted across all streams.
    pub message: u64,
    /// The transport that carried the call.
    pub transport: Transport,
    /// The arrival time.
    pub at: Instant,
    /// The request.
    pub request: InvokeRequest,
    answer: Responder,
}

#[derive(Debug)]
enum Responder {
    Stream { stream_id: u64, send: mpsc::Sender<Result<InvokeStreamResponse, Status>> },
    Unary(oneshot::Sender<Result<InvokeResponse, Status>>),
}

impl IncomingCall {
    /// Responds with a JSON reply.
    pub async fn reply(self, value: &Value) {
        let request_id = self.request.request_id.clone();
        use callboard_proto::gateway::v1::invoke_response::Reply;
        let reply = Some(Reply::Payload(json(value)));
        self.respond(Ok(InvokeResponse {
            reply,
            request_id,
            revision: 1,
            durable: true,
            schedule: String::new(),
            metadata: Default::default(),
        }))
        .await;
    }

    /// Responds with success and no value.
    pub async fn no_value(self) {
        let request_id = self.request.request_id.clone();
        let response = InvokeResponse {
            reply: None,
            request_id,
            revision: 1,
            durable: true,
            schedule: String::new(),
            metadata: Default::default(),
        };
        self.respond(Ok(response)).await;
    }

    /// Responds that the call was accepted. A non-empty `schedule` names the schedule that will make the call.
    pub async fn accept(self, schedule: &str) {
        let response = InvokeResponse {
            request_id: self.request.request_id.clone(),
            durable: true,
            schedule: schedule.to_owned(),
            ..InvokeResponse::default()
        };
        self.respond(Ok(response)).await;
    }

    /// Responds with an error: a `CallError` on a stream, or the equivalent status on a unary call.
    pub async fn error(self, error: CallError) {
        self.respond(Err(error)).await;
    }

    /// Simulates a lost connection by failing the whole stream, or the one unary call.
    pub async fn break_connection(self) {
        self.fail_connection(Status::unavailable("the connection broke")).await;
    }

    /// Ends the whole stream, or the one unary call, with a status.
    pub async fn fail_connection(self, status: Status) {
        match self.answer {
            // Ignore send errors, which mean that the client has already disconnected.
            Responder::Stream { send, .. } => drop(send.send(Err(status)).await),
            Responder::Unary(send) => drop(send.send(Err(status))),
        }
    }

    /// Responds with the given outcome.
    pub async fn respond(self, outcome: Result<InvokeResponse, CallError>) {
        match self.answer {
            Responder::Stream { stream_id, send } => {
                let outcome = Some(match outcome {
                    Ok(response) => stream_reply::Outcome::Response(response),
                    Err(error) => stream_reply::Outcome::Error(error),
                });
                let replies = vec![StreamReply { stream_id, outcome }];
                // Ignore the error, because the caller may have stopped waiting.
                let _ = send.send(Ok(InvokeStreamResponse { replies, ..Default::default() })).await;
            }
            Responder::Unary(send) => {
                let _ = send.send(outcome.map_err(|error| status(&error)));
            }
        }
    }
}

/// Converts an error to the gRPC status that unary methods return.
pub fn status(error: &CallError) -> Status {
    let mut metadata = error.metadata.clone();
    metadata.insert("retry".to_owned(), error.retry().as_str_name().to_owned());
    if error.from_actor {
        metadata.insert("from_actor".to_owned(), "true".to_owned());
    }
    let mut details = ErrorDetails::with_error_info(&error.reason, "callboard.io", metadata);
    if matches!(error.retry(), Retry::Safe | Retry::SameId) {
        let delay = std::time::Duration::from_millis(error.retry_after_ms.into());
        details.set_retry_info(Some(delay));
    }
    Status::with_error_details(Code::from_i32(error.code), &error.message, details)
}

/// The fake implementation of `GatewayService`.
#[derive(Debug, Clone)]
pub(super) struct FakeGateway {
    events: mpsc::Sender<Event>,
    calls: Arc<AtomicU64>,
    messages: Arc<AtomicU64>,
    routing: FakeRouting,
}

impl FakeGateway {
    pub(super) fn new(events: mpsc::Sender<Event>, routing: FakeRouting) -> Self {
        FakeGateway { events, calls: Arc::default(), messages: Arc::default(), routing }
    }

    async fn read(
        self,
        mut inbound: Streaming<InvokeStreamRequest>,
        send: mpsc::Sender<Result<InvokeStreamResponse, Status>>,
    ) {
        let mut ids = std::collections::HashMap::new();
        while let Ok(Some(batch)) = inbound.message().await {
            let message = self.messages.fetch_add(1, Ordering::Relaxed);
            self.routing.received(&batch, &send);
            for call in batch.calls {
                let id = self.calls.fetch_add(1, Ordering::Relaxed);
                ids.insert(call.stream_id, id);
                let answer = Responder::Stream { stream_id: call.stream_id, send: send.clone() };
                let request = call.call.unwrap_or_default();
                let call = IncomingCall {
                    id,
                    message,
                    transport: Transport::Stream,
                    at: Instant::now(),
                    request,
                    answer,
                };
                // The send fails only after the scenario has finished.
                let _ = self.events.send(Event::Call(Box::new(call))).await;
            }
            for stream_id in batch.cancels {
                if let Some(id) = ids.get(&stream_id) {
                    let _ = self.events.send(Event::Cancelled(*id)).await;
                }
            }
        }
        self.routing.stream_closed();
    }
}

fn scenario_finished() -> Status {
    Status::unavailable("the scenario is over")
}

/// A guard that reports a cancellation if a unary call is dropped before it has a response.
struct CancelGuard {
    id: u64,
    events: Option<mpsc::Sender<Event>>,
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        if let Some(events) = self.events.take() {
            let _ = events.try_send(Event::Cancelled(self.id));
        }
    }
}

#[tonic::async_trait]
impl GatewayService for FakeGateway {
    type SubscribeStream = ReceiverStream<Result<SubscribeResponse, Status>>;

    async fn publish(
        &self,
        request: Request<PublishRequest>,
    ) -> Result<Response<PublishResponse>, Status> {
        let (answer, receive) = oneshot::channel();
        let request = request.into_inner();
        let publication = IncomingPublication { at: Instant::now(), request, answer };
        let event = Event::Publication(Box::new(publication));
        self.events.send(event).await.map_err(|_| scenario_finished())?;
        receive.await.unwrap_or_else(|_| Err(scenario_finished())).map(Response::new)
    }

    async fn subscribe(
        &self,
        request: Request<SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let (send, receive) = mpsc::channel(REPLIES_MAX);
        let subscription = IncomingSubscription { request: request.into_inner(), send };
        let event = Event::Subscription(Box::new(subscription));
        self.events.send(event).await.map_err(|_| scenario_finished())?;
        Ok(Response::new(ReceiverStream::new(receive)))
    }

    type StreamActionStream = ReceiverStream<Result<StreamActionResponse, Status>>;

    async fn stream_action(
        &self,
        request: Request<StreamActionRequest>,
    ) -> Result<Response<Self::StreamActionStream>, Status> {
        let (send, receive) = mpsc::channel(REPLIES_MAX);
        let stream =
            IncomingStream { request: request.into_inner().call.unwrap_or_default(), send };
        self.events.send(Event::Stream(Box::new(stream))).await.map_err(|_| scenario_finished())?;
        Ok(Response::new(ReceiverStream::new(receive)))
    }

    type InvokeStreamStream =
        Pin<Box<dyn Stream<Item = Result<InvokeStreamResponse, Status>> + Send>>;

    async fn invoke(
        &self,
        request: Request<InvokeRequest>,
    ) -> Result<Response<InvokeResponse>, Status> {
        let id = self.calls.fetch_add(1, Ordering::Relaxed);
        let mut cancel_guard = CancelGuard { id, events: Some(self.events.clone()) };
        let (send, receive) = oneshot::channel();
        let call = IncomingCall {
            id,
            message: self.messages.fetch_add(1, Ordering::Relaxed),
            transport: Transport::Unary,
            at: Instant::now(),
            request: request.into_inner(),
            answer: Responder::Unary(send),
        };
        self.events.send(Event::Call(Box::new(call))).await.map_err(|_| scenario_finished())?;
        let outcome = receive.await.unwrap_or_else(|_| Err(scenario_finished()));
        cancel_guard.events = None;
        outcome.map(Response::new)
    }

    async fn invoke_stream(
        &self,
        request: Request<Streaming<InvokeStreamRequest>>,
    ) -> Result<Response<Self::InvokeStreamStream>, Status> {
        let (send, receive) = mpsc::channel(REPLIES_MAX);
        tokio::spawn(self.clone().read(request.into_inner(), send));
        Ok(Response::new(Box::pin(ReceiverStream::new(receive))))
    }

    async fn spawn(&self, _: Request<SpawnRequest>) -> Result<Response<SpawnResponse>, Status> {
        Err(Status::unimplemented("not part of the suite"))
    }

    async fn get_state(
        &self,
        _: Request<GetStateRequest>,
    ) -> Result<Response<GetStateResponse>, Status> {
        Err(Status::unimplemented("not part of the suite"))
    }
}
