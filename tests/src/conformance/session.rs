//! The fake server's side of a host session, and helpers that build turns and inspect results.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use callboard_proto::{
    host::v1::{
        ConnectRequest, ConnectResponse, Hello, Limits, NodeFrame, Ping, Register, Registered,
        Turn, TurnCall, TurnResult, TurnRun, Welcome, host_frame, node_frame, turn_result,
        turn_run,
    },
    types::v1::{ActorId, CallError, NodeAddress},
};
use prost::Message as _;
use serde_json::Value;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};
use tonic::{Status, Streaming};

use super::check::{Check, Failure, ensure, json, read_json, same};

/// The timeout for an expected frame.
pub const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// The shard epoch that the fake server sends with every turn.
pub const EPOCH: u64 = 7;
const READ_ONLY: [&str; 8] =
    ["read", "mutate_read", "tags", "tell_read", "look", "meddle", "differ", "$check"];

/// How the host's half of the stream ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The host closed it normally.
    HalfClosed,
    /// The connection broke or the stream was reset.
    Broken,
}

/// One host session.
#[derive(Debug)]
pub struct Session {
    /// The session's index within its fake server, starting at 0.
    pub number: usize,
    /// The value to send in Welcome.
    pub strict_limit: bool,
    /// The minor version of the protocol to send in Welcome.
    pub protocol_minor: u32,
    inbound: Streaming<ConnectRequest>,
    outbound: Option<mpsc::Sender<Result<Bytes, Status>>>,
    waiting: VecDeque<host_frame::Frame>,
    /// The number of stream messages received so far.
    pub messages: usize,
    end: Option<End>,
    next_ping: u64,
}

impl Session {
    pub(super) fn new(
        number: usize,
        inbound: Streaming<ConnectRequest>,
        outbound: mpsc::Sender<Result<Bytes, Status>>,
    ) -> Self {
        Session {
            number,
            strict_limit: false,
            protocol_minor: 0,
            inbound,
            outbound: Some(outbound),
            waiting: VecDeque::new(),
            messages: 0,
            end: None,
            next_ping: 1,
        }
    }

    /// Removes the first frame for which `pick` returns `Some`. Other frames stay queued in order.
    ///
    /// # Errors
    /// Fails if no such frame arrives in time. The error lists the queued frames.
    pub async fn take<T>(
        &mut self,
        what: &str,
        mut pick: impl FnMut(&host_frame::Frame) -> Option<T>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + FRAME_TIMEOUT;
        let mut seen = 0;
        loop {
            while seen < self.waiting.len() {
                if let Some(found) = pick(&self.waiting[seen]) {
                    self.waiting.remove(seen);
                    return Ok(found);
                }
                seen += 1;
            }
            if !self.receive(deadline).await? {
                let end = self
                    .end
                    .map_or("timed out".to_owned(), |end| format!("the stream ended ({end:?})"));
                return Err(Failure(format!("{what}: {end}; queued frames: {:?}", self.waiting)));
            }
        }
    }

    /// Reads one message. Returns false if the stream ended or the deadline passed.
    async fn receive(&mut self, deadline: Instant) -> Result<bool, Failure> {
        if self.end.is_some() {
            return Ok(false);
        }
        let Ok(message) = timeout_at(deadline, self.inbound.message()).await else {
            return Ok(false);
        };
        match message {
            Ok(Some(message)) => {
                self.messages += 1;
                for frame in message.frames {
                    let frame = frame.frame.ok_or_else(|| {
                        Failure("the host sent a frame of an unknown type".to_owned())
                    })?;
                    self.waiting.push_back(frame);
                }
                Ok(true)
            }
            Ok(None) => {
                self.end = Some(End::HalfClosed);
                Ok(false)
            }
            Err(_) => {
                self.end = Some(End::Broken);
                Ok(false)
            }
        }
    }

    /// Waits until the host closes its half of the stream.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_for_end(&mut self) -> Result<End, Failure> {
        let deadline = Instant::now() + FRAME_TIMEOUT;
        while self.receive(deadline).await? {}
        self.end.ok_or_else(|| Failure("the host did not end its session in time".to_owned()))
    }

    /// Sends frames in one message. If the host has disconnected, this succeeds and the next read fails.
    pub async fn send(&self, frames: impl IntoIterator<Item = node_frame::Frame>) {
        let frames = frames.into_iter().map(|frame| NodeFrame { frame: Some(frame) }).collect();
        self.send_message(Ok(ConnectResponse { frames }.encode_to_vec().into())).await;
    }

    /// Sends a prebuilt message, or ends the stream with a status.
    pub async fn send_message(&self, message: Result<Bytes, Status>) {
        if let Some(outbound) = &self.outbound {
            // The send fails if the host has closed the connection.
            let _ = outbound.send(message).await;
        }
    }

    /// Closes the server's half of the stream normally.
    pub fn half_close(&mut self) {
        self.outbound = None;
    }

    /// Waits for the first frame, which must be Hello.
    ///
    /// # Errors
    /// Fails on timeout, or if the frame is not Hello.
    pub async fn hello(&mut self) -> Result<Hello, Failure> {
        match self.take("the first frame", |frame| Some(frame.clone())).await? {
            host_frame::Frame::Hello(hello) => Ok(hello),
            other => Err(Failure(format!("the first frame is not Hello but {other:?}"))),
        }
    }

    /// Sends Welcome as node 1, with an empty node list.
    pub async fn welcome(&self) {
        self.welcome_as(1, Vec::new()).await;
    }

    /// Sends Welcome with the given node id and node list.
    pub async fn welcome_as(&self, node_id: u64, nodes: Vec<NodeAddress>) {
        let welcome = Welcome {
            session_id: 100 + self.number as u64,
            node_id,
            protocol_major: 1,
            protocol_minor: self.protocol_minor,
            strict_limit: self.strict_limit,
            server_version: "0.0.0-conformance".to_owned(),
            nodes,
            limits: Some(Limits {
                message_bytes_max: 8 << 20,
                payload_bytes_max: 1 << 20,
                state_bytes_max: 4 << 20,
                run_turns_max: 64,
            }),
        };
        self.send([node_frame::Frame::Welcome(welcome)]).await;
    }

    /// Waits for Register.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn register(&mut self) -> Result<Register, Failure> {
        self.take("Register", |frame| match frame {
            host_frame::Frame::Register(register) => Some(register.clone()),
            _ => None,
        })
        .await
    }

    /// Replies to a Register frame.
    pub async fn registered(&self, register_id: u64, error: Option<CallError>) {
        let answer = Registered { register_id, error, view_version: 3 };
        self.send([node_frame::Frame::Registered(answer)]).await;
    }

    /// Performs the whole handshake, after which the host accepts turns.
    ///
    /// # Errors
    /// Fails if the host does not send Hello or Register.
    pub async fn handshake(&mut self) -> Result<(Hello, Register), Failure> {
        self.handshake_as(1, Vec::new()).await
    }

    /// Performs the whole handshake with the given node id and node list.
    ///
    /// # Errors
    /// Fails if the host does not send Hello or Register.
    pub async fn handshake_as(
        &mut self,
        node_id: u64,
        nodes: Vec<NodeAddress>,
    ) -> Result<(Hello, Register), Failure> {
        let hello = self.hello().await?;
        self.welcome_as(node_id, nodes).await;
        let register = self.register().await?;
        self.registered(register.register_id, None).await;
        Ok((hello, register))
    }

    /// Sends one run.
    pub async fn run(&self, run: TurnRun) {
        self.send([node_frame::Frame::Run(run)]).await;
    }

    /// Waits for the next result of the given turn.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn result(&mut self, turn_id: u64) -> Result<TurnResult, Failure> {
        self.take(&format!("the result of turn {turn_id}"), |frame| match frame {
            host_frame::Frame::Result(result) if result.turn_id == turn_id => Some(result.clone()),
            _ => None,
        })
        .await
    }

    /// Waits for the next result of any turn.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn any_result(&mut self) -> Result<TurnResult, Failure> {
        self.take("a result", |frame| match frame {
            host_frame::Frame::Result(result) => Some(result.clone()),
            _ => None,
        })
        .await
    }

    /// Waits for the next call that an action makes during its turn.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn call(&mut self) -> Result<TurnCall, Failure> {
        self.take("an in-turn call", |frame| match frame {
            host_frame::Frame::Call(call) => Some(call.clone()),
            _ => None,
        })
        .await
    }

    /// Sends a Ping and waits for its Pong. Afterwards, all frames that the host sent earlier have been received.
    ///
    /// # Errors
    /// Fails if no Pong with the same nonce arrives.
    pub async fn ping(&mut self) -> Check {
        let nonce = self.next_ping;
        self.next_ping += 1;
        self.send([node_frame::Frame::Ping(Ping { nonce })]).await;
        self.take(&format!("the Pong for {nonce}"), |frame| match frame {
            host_frame::Frame::Pong(pong) if pong.nonce == nonce => Some(()),
            _ => None,
        })
        .await
    }

    /// Returns true if a result of the turn is queued.
    pub fn has_result(&self, turn_id: u64) -> bool {
        self.waiting.iter().any(
            |frame| matches!(frame, host_frame::Frame::Result(result) if result.turn_id == turn_id),
        )
    }

    /// Returns the queued frames, except Credit and Alive frames, which a host may send at any time.
    pub fn left_over(&self) -> Vec<&host_frame::Frame> {
        let any_time = |frame: &&host_frame::Frame| {
            matches!(frame, host_frame::Frame::Credit(_) | host_frame::Frame::Alive(_))
        };
        self.waiting.iter().filter(|frame| !any_time(frame)).collect()
    }

    /// Runs one turn and returns its result.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn run_turn(
        &mut self,
        key: &str,
        state: Option<&Value>,
        turn: Turn,
    ) -> Result<TurnResult, Failure> {
        let turn_id = turn.turn_id;
        self.run(run(key, state, [turn])).await;
        self.result(turn_id).await
    }

    /// Checks that the host still runs turns, by adding 1 to a total of 41.
    ///
    /// # Errors
    /// Fails unless the reply is 42.
    pub async fn check_works(&mut self, turn_id: u64) -> Check {
        let state = serde_json::json!({"total": 41});
        let add = turn(turn_id, "add", &serde_json::json!({"amount": 1}));
        let result = self.run_turn(&format!("works-{turn_id}"), Some(&state), add).await?;
        same("the total", reply(&result)?, serde_json::json!({"total": 42}))
    }
}

/// Returns the id of the Conformance actor with this key.
pub fn actor(key: &str) -> ActorId {
    ActorId { system: "default".to_owned(), r#type: "Conformance".to_owned(), key: key.to_owned() }
}

/// Builds a run (a batch of consecutive turns) for the Conformance actor with this key.
pub fn run(key: &str, state: Option<&Value>, turns: impl IntoIterator<Item = Turn>) -> TurnRun {
    TurnRun {
        actor: Some(actor(key)),
        activation_id: 1,
        epoch: EPOCH,
        state: state.map(|state| turn_run::State::StateFull(json(state))),
        tags: BTreeMap::new().into_iter().collect(),
        turns: turns.into_iter().collect(),
        clock_offset_ms: 0,
    }
}

/// Builds a turn with a JSON argument.
pub fn turn(turn_id: u64, action: &str, argument: &Value) -> Turn {
    Turn {
        turn_id,
        action: action.to_owned(),
        payload: Some(json(argument)),
        request_id: format!("request-{turn_id}"),
        created_at_ms: 1_700_000_000_000,
        attempt: 1,
        timeout_ms: 30_000,
        caller: None,
        metadata: BTreeMap::new().into_iter().collect(),
        chain: Vec::new(),
        revision: turn_id,
        read_only: READ_ONLY.contains(&action),
        window_bytes: 0,
        execution: None,
        start_within_ms: 0,
    }
}

/// Returns the reply of a successful turn as JSON.
///
/// # Errors
/// Fails if the turn has another outcome.
pub fn reply(result: &TurnResult) -> Result<Value, Failure> {
    let what = format!("the reply of turn {}", result.turn_id);
    match &result.outcome {
        Some(turn_result::Outcome::Reply(payload)) => read_json(&what, Some(payload)),
        other => Err(Failure(format!("{what}: the outcome is {other:?}"))),
    }
}

/// Returns the error of a failed turn.
///
/// # Errors
/// Fails if the turn has another outcome, or if its result contains a state or tags.
pub fn error(result: &TurnResult) -> Result<&CallError, Failure> {
    let what = format!("turn {}", result.turn_id);
    match &result.outcome {
        Some(turn_result::Outcome::Error(error)) => {
            ensure(result.state.is_none(), format!("{what} failed but carries a state"))?;
            ensure(result.tags.is_none(), format!("{what} failed but carries tags"))?;
            Ok(error)
        }
        other => Err(Failure(format!("{what} should have failed; its outcome is {other:?}"))),
    }
}

/// Returns true if the turn's outcome is Cancelled.
pub fn is_cancelled(result: &TurnResult) -> bool {
    matches!(result.outcome, Some(turn_result::Outcome::Cancelled(_)))
}

/// Returns the state in a result as JSON, or `None` if it is unset.
///
/// # Errors
/// Fails if the state is not JSON.
pub fn state(result: &TurnResult) -> Result<Option<Value>, Failure> {
    let what = format!("the state of turn {}", result.turn_id);
    result.state.as_ref().map(|state| read_json(&what, Some(state))).transpose()
}
