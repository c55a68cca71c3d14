//! The fake server: a real gRPC server on a free loopback port, whose behaviour the scenario controls.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Buf, Bytes};
use callboard_proto::{
    gateway::v1::gateway_service_server::GatewayServiceServer, host::v1::ConnectRequest,
};
use prost::Message;
use tokio::{net::TcpListener, runtime::Runtime, sync::mpsc, time::timeout};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codec::{Codec, DecodeBuf, Decoder},
    server::{Grpc, NamedService, StreamingService},
};

use super::{
    check::Failure,
    gateway::{Event, FakeGateway},
    routes::FakeRouting,
    session::Session,
    tools::{FakeActors, FakeDeadLetters, FakeSchedules},
};
use crate::codec::BytesCodec;

/// The capacity of the queues of sessions and events.
const WAITING_MAX: usize = 4096;

/// A running fake server. Dropping it closes the port and all connections.
#[derive(Debug)]
pub struct FakeServer {
    // Connections run in a separate runtime, so that killing the server closes their sockets abruptly.
    runtime: Option<Runtime>,
    address: SocketAddr,
    sessions: mpsc::Receiver<Session>,
    /// Dropping this sender unfreezes the server, which is required before it can shut down.
    frozen: Option<std::sync::mpsc::Sender<()>>,
    /// The events from the gateway and the control services.
    pub events: mpsc::Receiver<Event>,
    pub(super) routing: FakeRouting,
}

impl FakeServer {
    /// Starts a server on `address`. Port 0 selects a free port.
    ///
    /// # Errors
    /// Fails if the port cannot be bound.
    pub async fn start(address: SocketAddr) -> Result<Self, Failure> {
        let (send_session, sessions) = mpsc::channel(WAITING_MAX);
        let (send_event, events) = mpsc::channel(WAITING_MAX);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .map_err(|error| Failure::of("a runtime for the fake server", error))?;
        let routing = FakeRouting::default();
        let gateway = FakeGateway::new(send_event.clone(), routing.clone());
        let bound = runtime
            .spawn(async move {
                let listener = TcpListener::bind(address).await?;
                let address = listener.local_addr()?;
                let server = tonic::transport::Server::builder()
                    .tcp_nodelay(true)
                    .add_service(FakeHostService { sessions: send_session, opened: Arc::default() })
                    .add_service(GatewayServiceServer::new(gateway))
                    .add_service(FakeSchedules::new(send_event.clone()))
                    .add_service(FakeActors::new(send_event.clone()))
                    .add_service(FakeDeadLetters::new(send_event))
                    .serve_with_incoming(TcpListenerStream::new(listener));
                tokio::spawn(server);
                Ok::<_, io::Error>(address)
            })
            .await
            .map_err(io::Error::other)
            .and_then(|bound| bound);
        // Build the `FakeServer` before checking `bound`, so that on an error its `Drop` shuts the runtime down in the
        // background. Dropping the runtime directly inside another runtime would panic.
        let mut server =
            FakeServer { runtime: Some(runtime), address, sessions, frozen: None, events, routing };
        server.address = bound.map_err(|error| Failure::of("a port for the fake server", error))?;
        Ok(server)
    }

    /// Returns the listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the next host session.
    ///
    /// # Errors
    /// Fails if no host connects in time.
    pub async fn session(&mut self, wait_max: Duration) -> Result<Session, Failure> {
        match timeout(wait_max, self.sessions.recv()).await {
            Ok(Some(session)) => Ok(session),
            _ => Err(Failure(format!("no host connected within {wait_max:?}"))),
        }
    }

    /// Returns true if a host opened a session that the scenario has not taken yet.
    pub fn has_session(&self) -> bool {
        !self.sessions.is_empty()
    }

    /// Stops all processing but keeps the connections open, like a process after SIGSTOP.
    pub fn freeze(&mut self) {
        let (frozen, thaw) = std::sync::mpsc::channel::<()>();
        if let Some(runtime) = &self.runtime {
            // The runtime has one thread, so blocking it stops everything, including HTTP/2 ping responses.
            runtime.spawn(async move {
                // This returns an error when the sender is dropped, which unfreezes the server.
                let _ = thaw.recv();
            });
        }
        self.frozen = Some(frozen);
    }

    /// Closes the port and all connections immediately, like a crash.
    pub fn kill(&mut self) {
        self.frozen = None;
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }

    /// Restarts the server on the same port, killing it first if needed.
    ///
    /// # Errors
    /// Fails if the port cannot be bound.
    pub async fn restart(&mut self) -> Result<(), Failure> {
        self.kill();
        // Retry the bind, because the old runtime closes its listener in the background.
        for _ in 0..200 {
            if let Ok(server) = FakeServer::start(self.address).await {
                *self = server;
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(Failure(format!("{} cannot be bound again", self.address)))
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A `HostService` that does not use the generated server, so that it can send messages that violate the protocol.
#[derive(Clone)]
struct FakeHostService {
    sessions: mpsc::Sender<Session>,
    opened: Arc<AtomicUsize>,
}

impl NamedService for FakeHostService {
    const NAME: &'static str = "callboard.host.v1.HostService";
}

impl tonic::codegen::Service<http::Request<Body>> for FakeHostService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            if request.uri().path() != "/callboard.host.v1.HostService/Connect" {
                return Ok(Status::unimplemented("no such method").into_http());
            }
            Ok(Grpc::new(HostCodec).streaming(service, request).await)
        })
    }
}

impl StreamingService<ConnectRequest> for FakeHostService {
    type Response = Bytes;
    type ResponseStream = ReceiverStream<Result<Bytes, Status>>;
    type Future =
        Pin<Box<dyn Future<Output = Result<Response<Self::ResponseStream>, Status>> + Send>>;

    fn call(&mut self, request: Request<Streaming<ConnectRequest>>) -> Self::Future {
        let (send, receive) = mpsc::channel(WAITING_MAX);
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        let session = Session::new(number, request.into_inner(), send);
        let taken = self.sessions.try_send(session);
        Box::pin(async move {
            taken.map_err(|_| Status::unavailable("the scenario is over"))?;
            Ok(Response::new(ReceiverStream::new(receive)))
        })
    }
}

/// Sends raw bytes, so that a scenario can test an SDK with invalid messages.
#[derive(Debug, Clone, Copy)]
struct HostCodec;

impl Codec for HostCodec {
    type Encode = Bytes;
    type Decode = ConnectRequest;
    type Encoder = BytesCodec;
    type Decoder = HostCodec;

    fn encoder(&mut self) -> BytesCodec {
        BytesCodec
    }

    fn decoder(&mut self) -> HostCodec {
        HostCodec
    }
}

impl Decoder for HostCodec {
    type Item = ConnectRequest;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<ConnectRequest>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        ConnectRequest::decode(bytes)
            .map(Some)
            .map_err(|error| Status::invalid_argument(format!("not a ConnectRequest: {error}")))
    }
}
