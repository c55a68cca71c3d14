//! The routes through which a running turn makes nested calls and workflow requests, writes streams, and sends heartbeats.
//!
//! Each turn gets a random token, which is valid until the turn and its attempts end. The token is the only credential,
//! and it allows only what the turn's actor may do.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc, Weak,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use callboard::raw::{FIRST_READ_INDEX, Host};
use callboard_proto::{host::v1::TurnCall, types::v1::CallError};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{sync::watch, time::timeout};

use super::{
    attempts::LateReport,
    empty,
    execution::Execution,
    failure::Failure,
    late_callbacks::{LateCallbacks, MissedOperation},
    redeploy::Names,
    result::target,
    stream_write::StreamWrite,
    value::Value,
};
use crate::{
    errors::{INTERNAL, invalid_request, rejection},
    exchange::Exchange,
    hosting::Hosting,
    listener::{self, Request, Response},
};

const ROUTES: [&str; 6] = ["call", "heartbeat", "stream", "workflow", "attempt", "missed"];
/// The node's limit on the nested calls of a turn. It closes the whole session of a host that exceeds it.
const CALLS_MAX: u32 = 1_024;
/// How long a call waits for the call before it. Concurrent calls use separate connections, and can arrive in any order.
pub(super) const REORDER_TIMEOUT: Duration = Duration::from_secs(2);

/// The body of a POST to `CALLBACK_URL/call`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Call {
    /// The position of this call among the turn's calls, from 0. It must be the same in every attempt. Queries and log
    /// reads are numbered separately, from 1,000,000.
    index: u32,
    system: Option<String>,
    r#type: String,
    key: Option<String>,
    action: String,
    #[serde(default, deserialize_with = "Value::present")]
    argument: Option<Value>,
    timeout_ms: Option<u32>,
    #[serde(default, deserialize_with = "empty::object")]
    metadata: Option<HashMap<String, String>>,
    /// An idempotency key, for a call that a later turn may repeat.
    request_id: Option<String>,
}

/// The response of `CALLBACK_URL/call`. It is empty if the call succeeded without a value.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct CallResult {
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Failure>,
}

/// The running turns, by token. The host's credits bound their number.
pub(super) struct Callbacks {
    base_url: String,
    /// False if the proxy has started the endpoint.
    is_remote: bool,
    /// The reference is weak, because the host's handler owns the callbacks.
    hosting: Weak<Hosting>,
    turns: Mutex<HashMap<u128, Arc<RunningTurn>>>,
    late: Arc<LateCallbacks>,
}

pub(super) struct RunningTurn {
    pub(super) exchange: Exchange,
    pub(super) execution: Option<Execution>,
    pub(super) names: Arc<Names>,
    /// The indexes of the calls that are waiting for their reply.
    pending: watch::Sender<HashSet<u32>>,
    /// One more than the highest index that was sent to the node, apart from queries and log reads.
    next_index: watch::Sender<u32>,
    /// The number of calls, including those that a resent turn repeated.
    calls: AtomicU32,
}

/// Keeps a turn's token valid until it is dropped.
pub(super) struct Grant {
    pub(super) turn: Arc<RunningTurn>,
    pub(super) url: String,
    token: u128,
    callbacks: Arc<Callbacks>,
}

impl Callbacks {
    pub(super) fn new(base_url: &str, is_remote: bool, hosting: &Arc<Hosting>) -> Self {
        Self {
            base_url: base_url.trim_end_matches('/').to_owned(),
            is_remote,
            hosting: Arc::downgrade(hosting),
            turns: Mutex::default(),
            late: Arc::default(),
        }
    }

    pub(super) fn grant(self: &Arc<Self>, exchange: Exchange, names: Arc<Names>) -> Grant {
        let (pending, next_index, calls) = Default::default();
        let execution =
            exchange.handle.turn().execution.is_some().then(|| Execution::new(self.is_remote));
        let turn = Arc::new(RunningTurn { exchange, execution, names, pending, next_index, calls });
        let token = rand::random();
        if let Some(execution) = &turn.execution {
            self.late.open(token, Arc::clone(&execution.attempts));
        }

        self.turns.lock().insert(token, Arc::clone(&turn));
        Grant {
            turn,
            url: format!("{}/turns/{token:032x}", self.base_url),
            token,
            callbacks: Arc::clone(self),
        }
    }

    pub(super) async fn handle(&self, request: Request) -> Response {
        // A reverse proxy may leave the path of --callback-url in front.
        let route = request.uri().path().rsplit_once("/turns/").and_then(|it| it.1.split_once('/'));
        let route = route.filter(|(_, route)| ROUTES.contains(route));
        let (Some((token, route)), &Method::POST) = (route, request.method()) else {
            return refuse(
                StatusCode::NOT_FOUND,
                &format!("expected a POST to CALLBACK_URL/{}", ROUTES.join(", CALLBACK_URL/")),
            );
        };
        let token = u128::from_str_radix(token, 16).ok();
        match (token, route) {
            (Some(token), "attempt") => {
                return acknowledge(self.update_attempt(token, request).await);
            }
            (Some(token), "missed") => {
                return acknowledge(self.report_missed(token, request).await);
            }
            _ => {}
        }
        let Some(turn) = token.and_then(|token| self.turns.lock().get(&token).cloned()) else {
            if let Some(attempts) = token.and_then(|token| self.late.attempts(token))
                && let Ok(LateReport { name, report }) = read(request, "report").await
                && !report.is_running()
                && let Ok(report) = report.try_into()
            {
                attempts.on_late_report(&name, report, self.host().as_ref());
            }
            return refuse(StatusCode::GONE, "the turn has ended, or it runs in another proxy");
        };
        if route == "heartbeat" {
            turn.exchange.heartbeat();
            return listener::json(StatusCode::OK, &serde_json::json!({}));
        }
        if route == "stream" {
            return turn.write_stream(request).await;
        }
        if (route == "workflow") != turn.execution.is_some() {
            let message =
                "an action must use CALLBACK_URL/call, and a workflow CALLBACK_URL/workflow";
            return refuse(StatusCode::BAD_REQUEST, message);
        }
        if let Some(execution) = &turn.execution {
            return turn.request(execution, request).await;
        }
        let call: Call = match read(request, "nested call").await {
            Ok(call) => call,
            Err(cause) => return refuse(StatusCode::BAD_REQUEST, &cause),
        };
        if call.index.checked_sub(FIRST_READ_INDEX).unwrap_or(call.index) >= CALLS_MAX {
            return refuse(
                StatusCode::BAD_REQUEST,
                &format!("a turn can make at most {CALLS_MAX} nested calls"),
            );
        }
        if turn.calls.fetch_add(1, Ordering::Relaxed) >= CALLS_MAX {
            return refuse(
                StatusCode::SERVICE_UNAVAILABLE,
                "the turn has repeated too many nested calls",
            );
        }
        // The task completes the call even if the endpoint disconnects, so that the turn's bookkeeping stays correct.
        let result = match tokio::spawn(turn.call(call)).await {
            Ok(Ok(reply)) => CallResult { reply, error: None },
            Ok(Err(error)) => CallResult { reply: None, error: Some(error.into()) },
            Err(_) => return refuse(StatusCode::GONE, "the proxy is stopping"),
        };
        listener::json(StatusCode::OK, &result)
    }

    async fn update_attempt(&self, token: u128, request: Request) -> Result<bool, String> {
        let Some(attempts) = self.late.attempts(token) else { return Ok(false) };
        let update = read(request, "update").await?;
        attempts.on_update(update, self.host().as_ref())
    }

    fn host(&self) -> Option<Host> {
        self.hosting.upgrade()?.current()
    }

    async fn report_missed(&self, token: u128, request: Request) -> Result<bool, String> {
        let Some(execution) = self.late.take_suspended(token) else { return Ok(false) };
        read::<MissedOperation>(request, "missed operation").await?.report(execution);
        Ok(true)
    }
}

impl RunningTurn {
    pub(super) fn has_called(&self) -> bool {
        self.calls.load(Ordering::Relaxed) > 0
    }

    async fn write_stream(&self, request: Request) -> Response {
        let outcome = match read::<StreamWrite>(request, "write").await {
            Ok(write) if self.execution.is_some() && !write.names_writer() => {
                return refuse(StatusCode::BAD_REQUEST, "a step's write needs `part` and `writer`");
            }
            Ok(write) => {
                write.send(&self.exchange, self.execution.as_ref().map(|it| &*it.attempts)).await
            }
            Err(cause) => return refuse(StatusCode::BAD_REQUEST, &cause),
        };
        let result = match outcome {
            Ok(reply) => {
                CallResult { reply: Value::read(Some(&reply)).ok().flatten(), error: None }
            }
            Err(error) => CallResult { reply: None, error: Some(error.into()) },
        };
        listener::json(StatusCode::OK, &result)
    }

    /// Handles a request of a workflow function.
    async fn request(&self, execution: &Execution, request: Request) -> Response {
        let body = listener::read_body(request).await;
        tokio::select! {
            biased;
            () = execution.ended.cancelled() => refuse(StatusCode::GONE, "the execution has ended"),
            answer = async { execution.requests.handle(crate::without_bom(&body?)).await } => match answer {
                Ok(response) => listener::json(StatusCode::OK, &response),
                Err(cause) => refuse(StatusCode::BAD_REQUEST, &cause),
            },
        }
    }

    /// Makes a nested call. Calls are sent in the order of their indexes; queries and log reads are sent at once.
    async fn call(self: Arc<Self>, call: Call) -> Result<Option<Value>, CallError> {
        let index = call.index;
        let call = TurnCall::from(call);
        // A resent turn repeats its calls, possibly while they still run. The node deduplicates them by their index.
        while !self.pending.send_if_modified(|pending| pending.insert(index)) {
            let _ = self.pending.subscribe().wait_for(|pending| !pending.contains(&index)).await;
        }
        self.exchange.suspend();
        if let Some(target) = &call.target {
            self.names.prepare_call(&self.exchange, target, &call.action).await;
        }
        let is_ordered = index < FIRST_READ_INDEX;
        if is_ordered {
            let mut next = self.next_index.subscribe();
            // Wait for the earlier calls. After a timeout, keep waiting only if one of them has arrived but is not sent yet,
            // because it still waits for the manifest.
            while timeout(REORDER_TIMEOUT, next.wait_for(|next| *next >= index)).await.is_err()
                && self
                    .pending
                    .borrow()
                    .iter()
                    .any(|it| (*self.next_index.borrow()..index).contains(it))
            {}
        }
        // The first poll sends the call. Only after that does the second future let the next call proceed.
        let (reply, ()) = tokio::join!(biased; self.exchange.handle.call_at(call), async {
            if is_ordered {
                self.next_index.send_modify(|next| *next = (index + 1).max(*next));
            }
        });
        self.pending.send_if_modified(|pending| pending.remove(&index));
        if self.pending.borrow().is_empty() {
            self.exchange.resume().await;
            // The turn may have started another call in the meantime.
            if !self.pending.borrow().is_empty() {
                self.exchange.suspend();
            }
        }
        Value::read(Some(&reply?)).map_err(|cause| {
            rejection(
                INTERNAL,
                "INTERNAL",
                format!("the nested call was applied, but its reply {cause}"),
            )
        })
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        if let Some(execution) = &self.turn.execution {
            let handle = &self.turn.exchange.handle;
            execution.attempts.lose_unreported();
            self.callbacks
                .late
                .close(self.token, handle.past_execution().filter(|_| handle.is_cancelled()));
            execution.ended.cancel();
        }
        self.callbacks.turns.lock().remove(&self.token);
        self.turn.exchange.suspend();
    }
}

impl From<Call> for TurnCall {
    fn from(from: Call) -> Self {
        Self {
            call_index: from.index,
            target: target(from.system, from.r#type, from.key),
            action: from.action,
            payload: from.argument.map(Into::into),
            timeout_ms: from.timeout_ms.unwrap_or_default(),
            metadata: from.metadata.unwrap_or_default(),
            request_id: from.request_id.unwrap_or_default(),
            ..Self::default()
        }
    }
}

async fn read<T: DeserializeOwned>(request: Request, what: &str) -> Result<T, String> {
    let body = listener::read_body(request).await?;
    super::parse(crate::without_bom(&body))
        .map_err(|error| format!("the {what} is not valid: {error}"))
}

/// Responds to a request that has no result, given whether its subject still exists.
fn acknowledge(exists: Result<bool, String>) -> Response {
    match exists {
        Ok(true) => listener::json(StatusCode::OK, &serde_json::json!({})),
        Ok(false) => refuse(StatusCode::GONE, "the attempt or the execution has ended"),
        Err(cause) => refuse(StatusCode::BAD_REQUEST, &cause),
    }
}

fn refuse(status: StatusCode, message: &str) -> Response {
    listener::json(
        status,
        &CallResult { reply: None, error: Some(invalid_request(message).into()) },
    )
}
