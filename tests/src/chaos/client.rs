//! The clients of the chaos test. Each makes calls sequentially and, like an SDK, retries on any node until it gets a
//! final reply. Occasionally a client repeats a completed call, or sends a call twice concurrently.

mod shared;

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use callboard_proto::{
    gateway::v1::{
        InvokeMode, InvokeRequest, InvokeResponse, invoke_request::Argument, invoke_response,
    },
    types::v1::ActorId,
};
use callboard_types::{CallError, Millis, Retry};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    CALL_TIMEOUT,
    actors::{self, COUNTER, LEDGER, REGISTER, TALLY},
    history::{CallKind, Event, Reply},
    side_effects::{self, TELLER},
};
use crate::{connection::Connection, net::Port};
pub use shared::Shared;
use shared::state_of;

/// Deadline of each attempt.
const ATTEMPT_MS: u32 = 4_000;

/// The error reason when a node's clock is so far off that the call appears too old or from the future.
const EXPIRED: &str = "REQUEST_EXPIRED";

/// The error reason when the last call of a chain appears too old by the node's clock.
const NOT_KEPT: &str = "OUTCOME_NOT_KEPT";

/// The initial and maximum retry delay. Both are shorter than an SDK's, to stress the cluster more.
const BACKOFF_MS: (u64, u64) = (10, 500);

/// How long a set of keys is used before it is replaced, which bounds the length of each actor's history.
const LEDGER_SECONDS: f64 = 60.0;
const REGISTER_SECONDS: f64 = 20.0;

/// How many keys of each kind are in use at a time.
const LEDGERS: u32 = 32;
const REGISTERS: u32 = 12;
const COUNTERS: u32 = 16;

/// A client picks each operation with a random number. A number in this range selects a call to a counter.
const COUNTER_DRAWS: std::ops::Range<u32> = 64..82;

/// Returns the id of the ledger that receives the most calls at the given time.
#[must_use]
pub fn hot_ledger(seconds: f64) -> ActorId {
    actors::id(LEDGER, &ledger_key(seconds, 0))
}

fn ledger_key(seconds: f64, index: u32) -> String {
    format!("l{}-{index}", (seconds / LEDGER_SECONDS) as u64)
}

/// Makes calls until the run stops.
pub async fn run(shared: Arc<Shared>, number: u32, seed: u64) {
    let mut client = Client { number, random: StdRng::seed_from_u64(seed), shared };
    while !client.shared.stopping.load(Ordering::Relaxed) {
        let pause = client.shared.pause.mul_f64(client.random.random_range(0.5..1.5));
        let next = tokio::time::Instant::now() + pause;
        client.call().await;
        tokio::time::sleep_until(next).await;
    }
}

struct Client {
    number: u32,
    random: StdRng,
    shared: Arc<Shared>,
}

/// One logical call.
struct Call {
    number: u64,
    actor: ActorId,
    act: CallKind,
    asynchronous: bool,
    request: InvokeRequest,
}

impl Client {
    async fn call(&mut self) {
        let call = self.random_call();
        let actor = format!("{}/{}", call.actor.r#type, call.actor.key);
        self.shared.recorder.record(Event::Call {
            call: call.number,
            client: self.number,
            actor: actor.clone(),
            act: call.act.clone(),
            asynchronous: call.asynchronous,
            request: call.request.request_id.clone(),
        });
        let stored = !matches!(call.act, CallKind::Total | CallKind::Get | CallKind::Count);
        if stored && self.random.random_ratio(1, 50) {
            // Send a duplicate and ignore its reply. The cluster must deduplicate the two attempts.
            if let Some((_, connection)) = self.shared.pick(&mut self.random) {
                let twin = call.request.clone();
                tokio::spawn(async move { connection.unary(twin).await });
            }
        }
        let Some(reply) = self.send_with_retries(&call).await else {
            return;
        };
        self.shared.answered.fetch_add(1, Ordering::Relaxed);
        match (&call.act, &reply) {
            (_, Reply::Value { value })
            | (CallKind::Write { value } | CallKind::Swap { value, .. }, Reply::Written)
            | (CallKind::Swap { value, .. }, Reply::Swapped { swapped: true }) => {
                self.shared.remember(&actor, *value);
            }
            _ => {}
        }
        let again = if matches!(call.act, CallKind::Relay { .. }) { 4 } else { 33 };
        if stored && self.random.random_ratio(1, again) {
            self.send_with_retries(&call).await;
        }
    }

    fn random_call(&mut self) -> Call {
        let number = self.shared.next_call();
        let seconds = self.shared.recorder.seconds();
        let random = &mut self.random;
        let drawn = match random.random_ratio(self.shared.side_effect_percent, 100) {
            true => None,
            false if self.shared.counters_only => Some(COUNTER_DRAWS.start),
            false => Some(random.random_range(0..90)),
        };
        let (kind, key, act) = match drawn {
            None => {
                let (key, act) = side_effects::random_operation(random, seconds);
                (TELLER, key, act)
            }
            Some(0..35) => (LEDGER, ledger_key(seconds, pick_ledger(random)), {
                CallKind::Add { amount: random.random_range(1..100) }
            }),
            Some(35..42) => (LEDGER, ledger_key(seconds, pick_ledger(random)), CallKind::Total),
            Some(42..64) => {
                let generation = (seconds / REGISTER_SECONDS) as u64;
                let key = format!("r{generation}-{}", random.random_range(0..REGISTERS));
                let expected = self.shared.expected(&format!("{REGISTER}/{key}"));
                let act = match random.random_range(0..3) {
                    0 => CallKind::Get,
                    1 => CallKind::Write { value: number },
                    _ => CallKind::Swap { expected, value: number },
                };
                (REGISTER, key, act)
            }
            Some(drawn) if COUNTER_DRAWS.contains(&drawn) => {
                (COUNTER, format!("c{}", random.random_range(0..COUNTERS)), CallKind::Count)
            }
            _ => (TALLY, format!("t{}", random.random_range(0..COUNTERS)), CallKind::Count),
        };
        let asynchronous = matches!(act, CallKind::Add { .. }) && random.random_ratio(1, 10);
        let actor = actors::id(kind, &key);
        let (action, payload) = actors::request(number, &act);
        let mode = if asynchronous { InvokeMode::Async } else { InvokeMode::Sync };
        let request = InvokeRequest {
            actor: Some(actor.clone()),
            action: action.into(),
            argument: payload.map(Argument::Payload),
            request_id: uuid::Uuid::now_v7().to_string(),
            created_at_ms: Millis::now().0,
            timeout_ms: ATTEMPT_MS,
            mode: mode as i32,
            ..InvokeRequest::default()
        };
        Call { number, actor, act, asynchronous, request }
    }

    /// Retries a call until it gets a final reply, and records that reply. Returns `None` on timeout.
    async fn send_with_retries(&mut self, call: &Call) -> Option<Reply> {
        let mut give_up = super::now() + CALL_TIMEOUT;
        let mut backoff = BACKOFF_MS.0;
        let mut attempts = 0;
        let mut last = "no node was available".to_owned();
        let mut place = None;
        while super::now() < give_up {
            let way = place.take().or_else(|| self.shared.pick(&mut self.random));
            let mut advised = 0;
            if let Some((node, connection)) = way {
                attempts += 1;
                match self.attempt(call, &connection).await {
                    Ok(reply) => return Some(self.record_reply(call, node, attempts, reply)),
                    Err(error) if error.retry() == Retry::Never => {
                        let reason = error.reason().to_owned();
                        let reply = match reason.as_str() {
                            // The outcome is unknown, because an earlier attempt may have been applied. That attempt
                            // may have come from this client, or from a gateway that resent the call to another owner.
                            EXPIRED | NOT_KEPT => Reply::Unknown { reason },
                            _ => Reply::Refused { reason: format!("{reason}: {}", error.message) },
                        };
                        return Some(self.record_reply(call, node, attempts, reply));
                    }
                    Err(error) => {
                        advised = u64::from(error.retry_after_ms).min(BACKOFF_MS.1);
                        last = format!("node {node}: {}: {}", error.reason(), error.message);
                        // Retry on the same node half of the time, like a client with one connection.
                        place = self.random.random_bool(0.5).then_some((node, connection));
                    }
                }
            }
            let pause = self.random.random_range(advised..=advised.max(backoff));
            tokio::time::sleep(Duration::from_millis(pause)).await;
            backoff = (backoff * 2).min(BACKOFF_MS.1);
            // A single node must complete every call, but on a slow machine it may be killed too often to finish a
            // chain. Extend the deadline, so that the node gets some time without faults.
            if self.shared.connections.len() == 1 && !self.shared.stopping.load(Ordering::Relaxed) {
                give_up = give_up.max(super::now() + CALL_TIMEOUT / 2);
            }
        }
        self.shared.recorder.record(Event::GaveUp { call: call.number, last });
        None
    }

    fn record_reply(&self, call: &Call, node: Port, attempts: u32, reply: Reply) -> Reply {
        let event = Event::Answer { call: call.number, node, attempts, reply: reply.clone() };
        self.shared.recorder.record(event);
        reply
    }

    async fn attempt(&mut self, call: &Call, connection: &Connection) -> Result<Reply, CallError> {
        if call.act == CallKind::Total && self.random.random_ratio(1, 3) {
            return read_ledger_state(call, connection).await;
        }
        let request = call.request.clone();
        let response = match self.random.random_ratio(1, 4) {
            true => connection.unary(request).await,
            false => connection.stream(request).await,
        }?;
        Ok(parse_reply(call, response))
    }
}

fn pick_ledger(random: &mut StdRng) -> u32 {
    // Send a third of the calls to two ledgers, so that some ledgers are always busy.
    let bound = if random.random_ratio(1, 3) { 2 } else { LEDGERS };
    random.random_range(0..bound)
}

fn parse_reply(call: &Call, response: InvokeResponse) -> Reply {
    if call.asynchronous {
        return match response.durable {
            true => Reply::Accepted,
            false => Reply::Refused { reason: "ACCEPTED_BUT_NOT_DURABLE".into() },
        };
    }
    let data = match response.reply {
        Some(invoke_response::Reply::Payload(payload)) => payload.data,
        Some(invoke_response::Reply::Json(_) | invoke_response::Reply::JsonText(_)) | None => {
            Bytes::new()
        }
    };
    actors::reply(&call.act, &data).unwrap_or_else(|| Reply::Refused {
        reason: format!("NO_SUCH_REPLY: {}", String::from_utf8_lossy(&data)),
    })
}

/// Reads a ledger's state directly, without running a turn on a host.
async fn read_ledger_state(call: &Call, connection: &Connection) -> Result<Reply, CallError> {
    Ok(actors::ledger(&state_of(connection, call.actor.clone()).await?).map_or_else(
        || Reply::Refused { reason: "TORN_STATE".into() },
        |ledger| Reply::Receipt { count: ledger.entries.len() as u64, total: ledger.total },
    ))
}
