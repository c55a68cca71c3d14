//! A minimal Rust host for the JSON actor type `Counter`, so that tests of the CLI and the APIs need no SDK. It runs on
//! its own thread until it is dropped.

use std::thread;

use callboard_host::{Context, Done, Error, Session, definition, json};
use callboard_proto::{
    host::v1::{Register, Turn, host_service_client::HostServiceClient},
    types::v1::{CallError, Durability, Payload},
};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tonic::transport::Endpoint;

/// A connected host. Dropping it closes the session without draining, as a crash would.
pub(crate) struct CounterHost {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

// === impl CounterHost ===

impl CounterHost {
    /// Connects to a node and returns once the type is registered.
    pub(crate) fn start(server: &str) -> Self {
        Self::at(Endpoint::from_shared(format!("http://{server}")).expect("an address"))
    }

    /// Like [`Self::start`], but takes an endpoint, for example one with TLS settings.
    pub(crate) fn at(endpoint: Endpoint) -> Self {
        let (stop, stopped) = oneshot::channel();
        let (ready, registered) = std::sync::mpsc::sync_channel(1);
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime starts").block_on(async {
                tokio::select! {
                    ended = session(endpoint, ready) => panic!("{ended}"),
                    _ = stopped => {}
                }
            });
        });
        registered.recv().expect("the node takes the type");
        Self { stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for CounterHost {
    fn drop(&mut self) {
        // The session may already have panicked. The join below reports that.
        let _ = self.stop.take().map(|stop| stop.send(()));
        let ended = self.thread.take().map(thread::JoinHandle::join);
        if !thread::panicking() {
            ended.expect("joined once").expect("the host runs until it is dropped");
        }
    }
}

async fn session(endpoint: Endpoint, ready: std::sync::mpsc::SyncSender<()>) -> Error {
    let channel = endpoint.tcp_nodelay(true).connect().await.expect("the node is there");
    let hello = callboard_host::hello("callboard-tests", 64);
    let session = Session::open(HostServiceClient::new(channel), hello).await;
    let mut session = session.expect("the node opens a session");
    let types = vec![definition("Counter", Durability::Durable, &["add", "fail", "total?"])];
    let register = Register { register_id: 1, types, ..Register::default() };
    session.register(register).await.expect("the node takes the type");
    ready.send(()).expect("the test is waiting for the host");
    let count = |turn: Turn, context: Context<'_>| count(&turn, context);
    loop {
        if let Err(ended) = session.serve(&count).await {
            return ended;
        }
    }
}

fn count(turn: &Turn, context: Context<'_>) -> Done {
    if turn.action == "fail" {
        return Done::error(CallError {
            code: 9,
            reason: "OUT_OF_LUCK".into(),
            message: "the actor does not want to".into(),
            from_actor: true,
            ..CallError::default()
        });
    }
    let total = context.state.map_or(0, |state| json_of(state)["total"].as_i64().unwrap_or(0));
    if turn.action != "add" {
        return Done::reply(payload(total));
    }
    let argument = turn.payload.as_ref().map_or(Value::Null, json_of);
    let total = total + argument["amount"].as_i64().unwrap_or(1);
    Done { state: Some(payload(total)), ..Done::reply(payload(total)) }
}

fn json_of(payload: &Payload) -> Value {
    serde_json::from_slice(&payload.data).unwrap_or(Value::Null)
}

fn payload(total: i64) -> Payload {
    json(&json!({ "total": total }).to_string())
}
