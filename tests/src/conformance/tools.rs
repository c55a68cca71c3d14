//! The fake control services. They pass each unary request to the scenario as undecoded bytes.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use callboard_proto::types::v1::CallError;
use prost::Message;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tonic::{
    Request, Response, Status,
    body::Body,
    server::{Grpc, NamedService, UnaryService},
};

use super::{
    check::{Failure, same},
    gateway::{self, Event},
};
use crate::codec::BytesCodec;

const PREFIX: &str = "/callboard.control.v1.";

/// One attempt of a call to a control method.
#[derive(Debug)]
pub struct ControlCall {
    /// The method, such as `SchedulesService/GetSchedule`.
    pub method: String,
    /// The arrival time.
    pub at: Instant,
    request: Bytes,
    answer: oneshot::Sender<Result<Bytes, Status>>,
}

impl ControlCall {
    /// Decodes the request, and checks that the call is for `method`.
    ///
    /// # Errors
    /// Fails if the call is for another method, or the request cannot be decoded.
    pub fn request<M: Message + Default>(&self, method: &str) -> Result<M, Failure> {
        same("the method", self.method.as_str(), method)?;
        M::decode(self.request.clone()).map_err(|error| Failure::of(method, error))
    }

    /// Responds with a message, which must have the method's response type.
    pub fn reply(self, message: &impl Message) {
        // Ignore the error, because the caller may have stopped waiting.
        let _ = self.answer.send(Ok(message.encode_to_vec().into()));
    }

    /// Responds with an error.
    pub fn error(self, error: &CallError) {
        let _ = self.answer.send(Err(gateway::status(error)));
    }

    /// Fails the call as a lost connection would.
    pub fn break_connection(self) {
        let _ = self.answer.send(Err(Status::unavailable("the connection broke")));
    }
}

/// The implementation that all fake control services share.
#[derive(Debug, Clone)]
pub(super) struct FakeControl {
    events: mpsc::Sender<Event>,
}

macro_rules! services {
    ($($service:ident = $name:literal,)+) => {
        $(
            /// One control service of the fake server.
            #[derive(Debug, Clone)]
            pub(super) struct $service(FakeControl);

            impl $service {
                pub(super) fn new(events: mpsc::Sender<Event>) -> Self {
                    $service(FakeControl { events })
                }
            }

            impl NamedService for $service {
                const NAME: &'static str = concat!("callboard.control.v1.", $name);
            }

            impl tonic::codegen::Service<http::Request<Body>> for $service {
                type Response = http::Response<Body>;
                type Error = Infallible;
                type Future =
                    Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

                fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
                    Poll::Ready(Ok(()))
                }

                fn call(&mut self, request: http::Request<Body>) -> Self::Future {
                    Box::pin(self.0.clone().serve(request))
                }
            }
        )+
    };
}

services! {
    FakeSchedules = "SchedulesService",
    FakeActors = "ActorsService",
    FakeDeadLetters = "DeadLettersService",
}

impl FakeControl {
    async fn serve(self, request: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
        let path = request.uri().path();
        let method = path.strip_prefix(PREFIX).unwrap_or(path).to_owned();
        Ok(Grpc::new(BytesCodec).unary(Method { control: self, method }, request).await)
    }
}

struct Method {
    control: FakeControl,
    method: String,
}

impl UnaryService<Bytes> for Method {
    type Response = Bytes;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Bytes>, Status>> + Send>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (answer, receive) = oneshot::channel();
        let request = request.into_inner();
        let call = ControlCall { method: self.method.clone(), at: Instant::now(), request, answer };
        let events = self.control.events.clone();
        Box::pin(async move {
            let over = || Status::unavailable("the scenario is over");
            events.send(Event::Control(Box::new(call))).await.map_err(|_| over())?;
            receive.await.unwrap_or_else(|_| Err(over())).map(Response::new)
        })
    }
}
