//! A host whose replies the test controls.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use callboard_host::{Context, Done, Error, Session};
use callboard_proto::{
    host::v1::{
        Credit, Drain, Hello, Register, Topology, Turn, TurnCall, TurnResult, TurnRun, Workflow,
        host_frame, host_service_client::HostServiceClient, node_frame, turn_result, turn_run,
    },
    types::v1::{ActorTypeDefinition, CallError as PbError, Payload},
};
use callboard_transport::status;
use callboard_types::CallError;
use tonic::transport::Channel;

pub use callboard_host::definition;

use super::caller::json;

/// The definition of an actor type with JSON or opaque payloads.
pub type Definition = ActorTypeDefinition;

/// A host session that the test drives frame by frame.
#[derive(Debug)]
pub struct ScriptedHost {
    /// The session.
    pub session: Session,
}

/// Builds a Hello as an SDK would send it.
#[must_use]
pub fn hello(credits: u32) -> Hello {
    // A script replies to every turn, like the hosts of earlier releases.
    Hello { conditional_turns: false, ..callboard_host::hello("scripted", credits) }
}

/// Converts a session error into the node's rejection. Panics on any other error.
fn refusal(error: Error) -> CallError {
    match error {
        Error::Status(refused) => status::from_status(&refused),
        Error::Refused(error) => status::from_proto(*error),
        other => panic!("expected a rejection from the node: {other}"),
    }
}

impl ScriptedHost {
    /// Connects and sends Hello.
    pub async fn connect(channel: Channel, credits: u32) -> Self {
        Self::try_connect(channel, hello(credits)).await.expect("welcome")
    }

    /// Connects with a custom Hello.
    ///
    /// # Errors
    /// Fails if the node rejects the session.
    pub async fn try_connect(channel: Channel, hello: Hello) -> Result<Self, CallError> {
        let session = Session::open(HostServiceClient::new(channel), hello).await;
        Ok(Self { session: session.map_err(refusal)? })
    }

    /// Connects and authenticates with a token.
    ///
    /// # Errors
    /// Fails if the node rejects the session.
    pub async fn connect_as(channel: Channel, token: &str) -> Result<Self, CallError> {
        let client = HostServiceClient::new(channel);
        let session = Session::open_as(client, hello(1_000), Some(token)).await;
        Ok(Self { session: session.map_err(refusal)? })
    }

    /// Sends frames in one message.
    pub async fn send(&self, frames: Vec<host_frame::Frame>) {
        // The send fails if the node has closed the session. The test detects that on its next read.
        let _ = self.session.send(frames).await;
    }

    /// Returns the next frame, or `None` when the session has ended. Skips Topology frames and replies to pings.
    pub async fn next(&mut self) -> Option<node_frame::Frame> {
        loop {
            match self.session.next().await {
                Ok(node_frame::Frame::Topology(_)) => {}
                other => return other.ok(),
            }
        }
    }

    /// Waits for the next Topology frame, skipping other frames.
    pub async fn topology(&mut self) -> Topology {
        loop {
            let frame = self.session.next().await.expect("the session is open");
            if let node_frame::Frame::Topology(topology) = frame {
                return topology;
            }
        }
    }

    /// Returns the next frame, which must be a `TurnRun`: a batch of turns for one actor.
    pub async fn run(&mut self) -> TurnRun {
        match self.next().await {
            Some(node_frame::Frame::Run(run)) => run,
            other => panic!("expected a run, got {other:?}"),
        }
    }

    /// Waits for the next `TurnRun`, which must contain exactly one turn, and returns that turn.
    pub async fn turn(&mut self) -> Turn {
        let mut run = self.run().await;
        assert_eq!(run.turns.len(), 1, "expected a run of one turn: {run:?}");
        run.turns.remove(0)
    }

    /// Registers types.
    ///
    /// # Errors
    /// Fails if the node rejects them.
    pub async fn register(
        &mut self,
        system: &str,
        types: Vec<Definition>,
    ) -> Result<(), CallError> {
        self.register_with(system, types, Vec::new()).await
    }

    /// Registers types with a descriptor set.
    ///
    /// # Errors
    /// Fails if the node rejects them.
    pub async fn register_with(
        &mut self,
        system: &str,
        types: Vec<Definition>,
        descriptor_set: Vec<u8>,
    ) -> Result<(), CallError> {
        let register = Register {
            register_id: 1,
            system: system.to_owned(),
            types,
            descriptor_set: descriptor_set.into(),
        };
        self.session.register(register).await.map_err(refusal)
    }

    /// Completes a turn with a reply and an optional new state.
    pub async fn reply(&self, turn: &Turn, reply: &str, state: Option<&str>) {
        self.send(vec![result(turn.turn_id, reply, state)]).await;
    }

    /// Completes a turn with an actor error.
    pub async fn fail(&self, turn: &Turn, reason: &str) {
        let error = PbError {
            code: 9,
            reason: reason.to_owned(),
            message: "the action said no".to_owned(),
            from_actor: true,
            ..PbError::default()
        };
        let outcome = Some(turn_result::Outcome::Error(error));
        let result = TurnResult {
            turn_id: turn.turn_id,
            outcome,
            state: None,
            tags: None,
            workflow: None,
            ..TurnResult::default()
        };
        self.send(vec![host_frame::Frame::Result(result)]).await;
    }

    /// Makes a call inside a turn.
    pub async fn call(&self, call: TurnCall) {
        self.send(vec![host_frame::Frame::Call(call)]).await;
    }

    /// Sets the number of concurrent turns that the host accepts.
    pub async fn credit(&self, turns: u32) {
        self.send(vec![host_frame::Frame::Credit(Credit { turns })]).await;
    }

    /// Requests a temporary drain.
    pub async fn drain(&self) {
        self.send(vec![host_frame::Frame::Drain(Drain { permanent: false })]).await;
    }

    /// Requests a permanent drain.
    pub async fn drain_permanently(&self) {
        self.send(vec![host_frame::Frame::Drain(Drain { permanent: true })]).await;
    }

    /// Closes the session, and waits until the node has noticed. A host that is merely dropped may still be assigned a
    /// turn.
    pub async fn close(mut self) {
        self.session.finish();
        while self.next().await.is_some() {}
    }

    /// Runs every later turn with `act`, which receives the current state, until the session ends. Returns a live
    /// counter of the turns.
    pub fn answer_all(
        self,
        act: impl Fn(&Turn, Option<String>) -> (String, Option<String>) + Send + Sync + 'static,
    ) -> Arc<AtomicUsize> {
        let answered = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&answered);
        self.serve(move |turn, state| {
            count.fetch_add(1, Ordering::AcqRel);
            let (reply, state) = act(turn, state);
            (reply, state, None)
        });
        answered
    }

    /// Runs every later turn with `act`, which may also return side effects, until the session ends.
    pub fn serve(
        mut self,
        act: impl Fn(&Turn, Option<String>) -> (String, Option<String>, Option<Workflow>)
        + Send
        + Sync
        + 'static,
    ) {
        let act = move |turn: Turn, context: Context<'_>| {
            let (reply, state, workflow) = act(&turn, context.state.map(text));
            Done {
                state: state.map(|state| json(&state)),
                workflow,
                ..Done::reply(payload(&reply))
            }
        };
        tokio::spawn(async move { while self.session.serve(&act).await.is_ok() {} });
    }
}

fn text(payload: &Payload) -> String {
    String::from_utf8_lossy(&payload.data).into_owned()
}

fn payload(reply: &str) -> Payload {
    if reply.is_empty() { Payload::default() } else { json(reply) }
}

/// Returns the state that a run starts from, as text.
#[must_use]
pub fn state_of(run: &TurnRun) -> Option<String> {
    match &run.state {
        Some(turn_run::State::StateFull(state)) => Some(text(state)),
        _ => None,
    }
}

/// Builds a result frame with a reply and an optional new state.
#[must_use]
pub fn result(turn_id: u64, reply: &str, state: Option<&str>) -> host_frame::Frame {
    host_frame::Frame::Result(TurnResult {
        turn_id,
        outcome: Some(turn_result::Outcome::Reply(payload(reply))),
        state: state.map(json),
        tags: None,
        workflow: None,
        ..TurnResult::default()
    })
}

/// Implements a counter: `add` adds its argument, and any other action returns the total.
#[must_use]
pub fn counter(turn: &Turn, state: Option<String>) -> (String, Option<String>) {
    let total: i64 = state.and_then(|state| state.parse().ok()).unwrap_or(0);
    if turn.action != "add" {
        return (total.to_string(), None);
    }
    let argument = turn.payload.as_ref().map(|payload| payload.data.clone()).unwrap_or_default();
    let amount: i64 = String::from_utf8_lossy(&argument).parse().unwrap_or(0);
    let total = total + amount;
    (total.to_string(), Some(total.to_string()))
}
