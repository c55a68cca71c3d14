//! The workload of the deployment test: synchronous, asynchronous, delayed and one-way calls, and calls to the action
//! that version 2 removes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard_proto::{
    gateway::v1::{
        InvokeMode, InvokeRequest, InvokeResponse, invoke_request::Argument, invoke_response::Reply,
    },
    types::v1::ActorId,
};
use callboard_types::{CallError, Retry};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::{
    TYPE,
    call_log::{CallLog, CallStatus, amount},
};
use crate::{
    connection::Connection,
    local::caller::{json as payload, now_ms},
};

/// Deadline of each attempt.
const ATTEMPT_MS: u32 = 5_000;
/// Pause before a retry.
const RETRY: Duration = Duration::from_millis(100);
/// A client's pause between calls. The test checks correctness, not throughput.
const PACE: Duration = Duration::from_millis(20);
/// The maximum delay of a delayed call. It is long enough that many calls run on a later host version.
const DELAY_MAX_MS: u64 = 6_000;
/// The number of concurrent calls while the actors are created.
const WAVE: usize = 64;
/// The length of the array that is indexed by host version, including the unused index 0.
const VERSIONS: usize = 5;

/// The kind of calls that a client makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Waits for the reply.
    Awaited,
    /// Waits until the call is accepted.
    Accepted,
    /// Like `Accepted`, but the call runs after a delay.
    Delayed,
    /// Makes one actor send a one-way call to another, after a random delay.
    OneWay,
    /// Calls the action that version 2 does not have.
    Removed,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 5] =
        [Kind::Awaited, Kind::Accepted, Kind::Delayed, Kind::OneWay, Kind::Removed];
}

/// The state that all clients of a test share.
pub struct Shared {
    /// The connection to the node.
    pub connection: Connection,
    /// The log of all calls.
    pub call_log: CallLog,
    /// Set to stop the clients from making new calls.
    pub stopping: AtomicBool,
    /// The number of replies from each host version.
    replies: [AtomicU64; VERSIONS],
    /// The number of accepted asynchronous calls.
    pub accepted: AtomicU64,
    /// The number of `STATE_UNREADABLE` errors that callers received.
    pub unreadable: AtomicU64,
    actors: u32,
}

impl Shared {
    /// Creates the shared state for a test with `actors` actors.
    #[must_use]
    pub fn new(connection: Connection, actors: u32) -> Self {
        Self {
            connection,
            call_log: CallLog::default(),
            stopping: AtomicBool::new(false),
            replies: Default::default(),
            accepted: AtomicU64::new(0),
            unreadable: AtomicU64::new(0),
            actors,
        }
    }

    /// Returns the number of replies from hosts of this version.
    pub fn replies(&self, version: usize) -> u64 {
        self.replies.get(version).map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// Calls each actor once and waits for the replies. Every actor must have a state before the broken version 3
    /// starts. For an actor without a state, version 3 would create a new state instead of failing.
    pub async fn create_actors(self: &Arc<Self>) {
        use futures::StreamExt as _;
        let calls = (0..self.actors).map(|actor| async move {
            let number = self.call_log.open(&[actor]);
            self.send_with_retries(number, 1, request(Kind::Awaited, number, actor, 0, 0)).await;
        });
        futures::stream::iter(calls).buffer_unordered(WAVE).collect::<()>().await;
    }

    /// Makes calls of one kind until the test stops.
    pub async fn client(self: Arc<Self>, kind: Kind, seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        while !self.stopping.load(Ordering::Relaxed) {
            let actor = random.random_range(0..self.actors);
            let other = random.random_range(0..self.actors);
            let delay_ms = random.random_range(0..DELAY_MAX_MS);
            let actors = if kind == Kind::OneWay { vec![actor, other] } else { vec![actor] };
            let number = self.call_log.open(&actors);
            let call = request(kind, number, actor, other, delay_ms);
            self.send_with_retries(number, actors.len(), call).await;
            tokio::time::sleep(PACE).await;
        }
    }

    /// Retries a call until it gets a final reply, and records the result.
    async fn send_with_retries(&self, number: u64, count: usize, call: InvokeRequest) {
        let end = tokio::time::Instant::now() + crate::TIMEOUT;
        while tokio::time::Instant::now() < end {
            match self.connection.stream(call.clone()).await {
                Ok(response) => {
                    self.count(&response);
                    return self.call_log.close(number, count, &CallStatus::Acknowledged);
                }
                Err(error) => {
                    if self.is_final(&error) {
                        let status = CallStatus::Refused(error.reason().to_owned());
                        return self.call_log.close(number, count, &status);
                    }
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    fn count(&self, response: &InvokeResponse) {
        let Some(Reply::Payload(reply)) = &response.reply else {
            self.accepted.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let reply: Value = serde_json::from_slice(&reply.data).unwrap_or_default();
        let version = reply["version"].as_u64().and_then(|version| usize::try_from(version).ok());
        if let Some(count) = self.replies.get(version.unwrap_or_default()) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn is_final(&self, error: &CallError) -> bool {
        if error.reason() == "STATE_UNREADABLE" {
            self.unreadable.fetch_add(1, Ordering::Relaxed);
        }
        // Retry `UNKNOWN_TYPE`, because the first calls arrive before the first host has registered.
        error.retry() == Retry::Never && error.reason() != "UNKNOWN_TYPE"
    }
}

/// Returns the id of the actor with this index.
#[must_use]
pub fn id(actor: u32) -> ActorId {
    ActorId { system: String::new(), r#type: TYPE.to_owned(), key: format!("account-{actor}") }
}

fn request(kind: Kind, number: u64, actor: u32, other: u32, delay_ms: u64) -> InvokeRequest {
    let action = match kind {
        Kind::OneWay => "tell",
        Kind::Removed => "gift",
        Kind::Awaited | Kind::Accepted | Kind::Delayed => "add",
    };
    let mut argument = json!({"n": number, "amount": amount(number)});
    if kind == Kind::OneWay {
        let next = number + 1;
        argument["tell"] = json!({
            "key": id(other).key, "delay_ms": delay_ms, "n": next, "amount": amount(next),
        });
    }
    let mode = if kind == Kind::Awaited { InvokeMode::Sync } else { InvokeMode::Async };
    InvokeRequest {
        actor: Some(id(actor)),
        action: action.to_owned(),
        argument: Some(Argument::Payload(payload(&argument.to_string()))),
        request_id: uuid::Uuid::now_v7().to_string(),
        created_at_ms: now_ms(),
        timeout_ms: ATTEMPT_MS,
        mode: mode.into(),
        delay_ms: if kind == Kind::Delayed { delay_ms } else { 0 },
        ..InvokeRequest::default()
    }
}
