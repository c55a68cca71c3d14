//! A minimal server that implements only the host protocol, for the program being checked.

use std::{collections::VecDeque, net::SocketAddr, pin::Pin};

use callboard_proto::{
    HOST_PROTOCOL,
    host::v1::{
        ConnectRequest, ConnectResponse, Drained, HostFrame, Limits, NodeFrame, Register,
        Registered, Turn, TurnRun, Welcome,
        host_frame::Frame as FromHost,
        host_service_server::{HostService, HostServiceServer},
        node_frame::Frame as ToHost,
        turn_result::Outcome,
        turn_run::State as RunState,
    },
    types::v1::{CallError, NodeAddress},
};
use callboard_types::{Millis, limits};
use futures::Stream;
use tokio::{
    net::TcpListener,
    sync::{Mutex, mpsc},
};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};

use super::sample::State;
use crate::failure::{Exit, Failure};

/// The built-in action that only decodes the state.
const CHECK: &str = "$check";
/// The capacity of the queue of messages to the program.
const QUEUE: usize = 16;
/// The maximum number of states sent at once, even if the program would accept more. The limit exists because these
/// states are all held in memory.
const AT_A_TIME_MAX: usize = 64;
/// How long the program may take for one state, in milliseconds.
const TURN_TIMEOUT_MS: u32 = 30_000;

/// The local server that the program connects to.
pub(super) struct HostPort {
    address: SocketAddr,
    sessions: Mutex<mpsc::Receiver<Session>>,
}

/// A connected program.
pub(super) struct Session {
    address: SocketAddr,
    from: Streaming<ConnectRequest>,
    received: VecDeque<HostFrame>,
    to: mpsc::Sender<Result<ConnectResponse, Status>>,
    credits: usize,
    /// The program's registration, with only the type that is being checked.
    pub(super) registration: Register,
}

struct Host {
    address: SocketAddr,
    sessions: mpsc::Sender<Session>,
}

// === impl HostPort ===

impl HostPort {
    /// Listens on a free port of loopback, for as long as the process lives.
    pub(super) async fn open() -> Result<Self, Failure> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let address = listener.local_addr()?;
        let (to, sessions) = mpsc::channel(QUEUE);
        let service = HostServiceServer::new(Host { address, sessions: to })
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX);
        let server = tonic::transport::Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        Ok(Self { address, sessions: Mutex::new(sessions) })
    }

    /// Returns the listening address.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for a session that offers the type.
    pub(super) async fn session(&self, system: &str, actor_type: &str) -> Result<Session, Failure> {
        loop {
            let session = self.sessions.lock().await.recv().await;
            let mut session = session.ok_or_else(|| invalid_host_error("cannot connect"))?;
            if session.begin(system, actor_type).await? {
                return Ok(session);
            }
        }
    }
}

#[tonic::async_trait]
impl HostService for Host {
    type ConnectStream = Pin<Box<dyn Stream<Item = Result<ConnectResponse, Status>> + Send>>;

    async fn connect(
        &self,
        request: Request<Streaming<ConnectRequest>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        let (to, stream) = mpsc::channel(QUEUE);
        let address = self.address;
        let received = VecDeque::new();
        let session = Session {
            address,
            from: request.into_inner(),
            received,
            to,
            credits: 1,
            registration: Register::default(),
        };
        let result = self.sessions.send(session).await;
        result.map_err(|_| Status::unavailable("the check is over"))?;
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

// === impl Session ===

impl Session {
    /// Returns the number of states to send at once.
    pub(super) fn at_a_time(&self) -> usize {
        self.credits.clamp(1, AT_A_TIME_MAX)
    }

    /// Handles the handshake and registrations until the program registers the type. Returns false if it disconnects
    /// first.
    async fn begin(&mut self, system: &str, actor_type: &str) -> Result<bool, Failure> {
        while let Some(frame) = self.next().await? {
            match frame {
                FromHost::Hello(hello) => {
                    self.credits = hello.credits as usize;
                    self.send_frame(ToHost::Welcome(welcome(self.address))).await?;
                }
                FromHost::Register(mut register) => {
                    let in_system =
                        if register.system.is_empty() { "default" } else { &register.system };
                    let offers = in_system == system
                        && register.types.iter().any(|offered| offered.name == actor_type);
                    let register_id = register.register_id;
                    let registered = Registered { register_id, error: None, view_version: 1 };
                    self.send_frame(ToHost::Registered(registered)).await?;
                    if offers {
                        register.types.retain(|offered| offered.name == actor_type);
                        self.registration = register;
                        return Ok(true);
                    }
                }
                _ => {}
            }
        }
        Ok(false)
    }

    /// Sends states for the program to decode. Each turn id is the state's position, starting at 1.
    pub(super) async fn send(&mut self, states: Vec<State>) -> Result<(), Failure> {
        for (turn_id, state) in (1_u64..).zip(states) {
            let turn = Turn {
                turn_id,
                action: CHECK.to_owned(),
                request_id: uuid::Uuid::now_v7().to_string(),
                created_at_ms: Millis::now().0,
                attempt: 1,
                timeout_ms: TURN_TIMEOUT_MS,
                revision: state.revision + 1,
                read_only: true,
                ..Turn::default()
            };
            let run = TurnRun {
                actor: Some(state.actor),
                activation_id: state.revision + 1,
                epoch: 1,
                state: state.state.map(RunState::StateFull),
                tags: state.tags,
                turns: vec![turn],
                clock_offset_ms: 0,
            };
            self.send_frame(ToHost::Run(run)).await?;
        }
        Ok(())
    }

    /// Returns the next result: the index of the state, and the error if the program could not read it.
    pub(super) async fn result(&mut self) -> Result<(usize, Option<CallError>), Failure> {
        while let Some(frame) = self.next().await? {
            let FromHost::Result(result) = frame else { continue };
            let at = usize::try_from(result.turn_id).unwrap_or(0).wrapping_sub(1);
            return match result.outcome {
                Some(Outcome::Reply(_)) => Ok((at, None)),
                Some(Outcome::Error(error)) if error.reason == "UNKNOWN_ACTION" => {
                    Err(invalid_host_error(
                        "does not support state checks; build it with a newer SDK, or implement the action $check",
                    ))
                }
                Some(Outcome::Error(error)) => Ok((at, Some(error))),
                Some(Outcome::Cancelled(_)) | None => Err(invalid_host_error("cancelled a turn")),
            };
        }
        Err(invalid_host_error("disconnected before it had read the states"))
    }

    /// Lets the program end the session when it shuts down. It would otherwise log a lost connection.
    pub(super) async fn drain(mut self) {
        while let Ok(Some(frame)) = self.next().await {
            if matches!(frame, FromHost::Drain(_)) {
                // The program may have exited already.
                let _ = self.send_frame(ToHost::Drained(Drained {})).await;
            }
        }
    }

    /// Returns the next frame, or `None` if the program has disconnected. It is cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<FromHost>, Failure> {
        loop {
            if let Some(frame) = self.received.pop_front() {
                // Skip unknown frames from newer protocol versions.
                if frame.frame.is_some() {
                    return Ok(frame.frame);
                }
                continue;
            }
            match self.from.message().await {
                Ok(Some(message)) => self.received.extend(message.frames),
                Ok(None) | Err(_) => return Ok(None),
            }
        }
    }

    pub(super) async fn send_frame(&self, frame: ToHost) -> Result<(), Failure> {
        let message = ConnectResponse { frames: vec![NodeFrame { frame: Some(frame) }] };
        self.to.send(Ok(message)).await.map_err(|_| invalid_host_error("closed its connection"))
    }
}

fn welcome(address: SocketAddr) -> Welcome {
    let bound = |limit: usize| u32::try_from(limit).unwrap_or(u32::MAX);
    Welcome {
        session_id: 1,
        node_id: 1,
        protocol_major: HOST_PROTOCOL.0,
        protocol_minor: HOST_PROTOCOL.1,
        strict_limit: false,
        server_version: env!("CARGO_PKG_VERSION").to_owned(),
        nodes: vec![NodeAddress { node_id: 1, address: address.to_string() }],
        limits: Some(Limits {
            message_bytes_max: bound(limits::MESSAGE_BYTES_MAX),
            payload_bytes_max: bound(limits::PAYLOAD_BYTES_MAX),
            state_bytes_max: bound(limits::STATE_BYTES_MAX),
            run_turns_max: bound(limits::RUN_TURNS_MAX),
        }),
    }
}

/// Returns the error for a program that does not behave like a host.
pub(super) fn invalid_host_error(what: &str) -> Failure {
    Failure::new(Exit::Other, "COMMAND", format!("the program {what}"))
}
