//! Relays the requests of one workflow execution in order, and answers the node's idle checks for the endpoint.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use callboard::raw::ExecutionEvent;
use callboard_proto::host::v1::{self as proto, workflow_request::Request};
use serde::Deserialize;
use tokio::{
    sync::{oneshot, watch},
    time::{sleep, timeout},
};

use super::{
    callbacks::REORDER_TIMEOUT,
    operation::{WorkflowRequest, WorkflowResponse},
    redeploy::Names,
};
use crate::{endpoint::Fault, exchange::Exchange};

/// How long a callback waits before it gets `repeat`. Many HTTP clients and load balancers give up after 30 s.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);
/// The time that a responsive endpoint gets to run its other branches, before it counts as idle.
const IDLE_DELAY: Duration = Duration::from_millis(100);
/// How long the endpoint may take to repeat a request during an idle check.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(30);
/// The most unanswered requests of an execution. Each takes one of the listener's connections.
const OPEN_REQUESTS_MAX: usize = 8_192;

/// A response, or the reason for status 400.
type Answer = Result<WorkflowResponse, String>;

#[derive(Default)]
pub(super) struct Execution(watch::Sender<State>);

/// The requests, by index.
#[derive(Default)]
struct State {
    used: HashSet<u32>,
    /// The requests whose answer the endpoint has not received.
    open: HashSet<u32>,
    /// The requests that the node has not been sent. An invalid request also takes its place in the order.
    queued: BTreeMap<u32, Result<proto::WorkflowRequest, String>>,
    /// The waiting callbacks. Removing one wakes it.
    callbacks: BTreeMap<u32, oneshot::Sender<()>>,
    answers: HashMap<u32, Answer>,
    /// The calls and children in progress, during which the turn does not count towards the concurrency limit.
    calls: HashSet<u32>,
    finish_index: Option<u32>,
    is_finished: bool,
}

#[derive(Deserialize)]
struct Indexed {
    index: u32,
}

impl State {
    fn admit(&mut self, index: u32, body: &[u8]) -> Result<(), String> {
        if self.open.contains(&index) {
            return Ok(());
        }
        if self.open.len() >= OPEN_REQUESTS_MAX {
            return Err(format!("an execution can have at most {OPEN_REQUESTS_MAX} open requests"));
        }
        if !self.used.insert(index) {
            return Err(format!("request {index} was already answered; use a new `index`"));
        }
        let request = super::parse::<WorkflowRequest>(body).and_then(TryInto::try_into);
        self.open.insert(index);
        self.queued.insert(index, request.map_err(|cause| invalid(&cause)));
        Ok(())
    }

    fn answer(&mut self, index: u32, answer: Answer) {
        self.answers.insert(index, answer);
        self.callbacks.remove(&index);
    }

    /// Returns true if the endpoint waits for the node, and the proxy holds no message for either of them.
    fn is_waiting(&self) -> bool {
        self.queued.is_empty() && self.answers.is_empty() && !self.callbacks.is_empty()
    }
}

impl Execution {
    /// Handles a new or repeated request.
    pub(super) async fn handle(&self, body: &[u8]) -> Answer {
        let Indexed { index } = super::parse(body).map_err(|cause| invalid(&cause))?;
        let (callback, woken) = oneshot::channel();
        self.update(move |state| {
            state.admit(index, body)?;
            if !state.answers.contains_key(&index) {
                state.callbacks.insert(index, callback);
            }
            Ok::<_, String>(())
        })?;
        let has_timed_out = timeout(POLL_TIMEOUT, woken).await.is_err();
        self.update(|state| {
            if has_timed_out {
                state.callbacks.remove(&index);
            }
            let Some(answer) = state.answers.remove(&index) else {
                return Ok(WorkflowResponse::repeat());
            };
            state.open.remove(&index);
            answer
        })
    }

    /// Returns true once the node has allowed the turn to end.
    pub(super) fn is_finished(&self) -> bool {
        self.0.borrow().is_finished
    }

    /// Exchanges frames with the node. Returns only if the endpoint has stopped responding.
    pub(super) async fn relay(&self, exchange: &Exchange, names: &Names) -> Fault {
        let (checks, latest_check) = watch::channel(0);
        tokio::select! {
            fault = self.send_requests(exchange, names) => fault,
            fault = self.receive_frames(exchange, &checks) => fault,
            fault = self.answer_idle_checks(exchange, latest_check) => fault,
        }
    }

    async fn send_requests(&self, exchange: &Exchange, names: &Names) -> ! {
        let mut next_index = 0;
        loop {
            self.wait_for(|state| !state.queued.is_empty()).await;
            let is_next = |state: &State| state.queued.range(..=next_index).next().is_some();
            let _ = timeout(REORDER_TIMEOUT, self.wait_for(is_next)).await;
            // The request stays queued while it waits for the manifest, so that the execution does not count as idle.
            let first = self.0.borrow().queued.first_key_value().map(|(at, it)| (*at, it.clone()));
            let Some((index, request)) = first else { continue };
            next_index = index.saturating_add(1).max(next_index);
            let sent = async { self.send(exchange, names, request?).await }.await;
            self.update(|state| {
                state.queued.remove(&index);
                if let Err(cause) = sent {
                    state.answer(index, Err(cause));
                }
            });
        }
    }

    async fn send(
        &self,
        exchange: &Exchange,
        names: &Names,
        request: proto::WorkflowRequest,
    ) -> Result<(), String> {
        let index = request.index;
        let is_call = matches!(request.request, Some(Request::Call(_) | Request::Child(_)));
        match &request.request {
            Some(Request::Call(call) | Request::Tell(call) | Request::Child(call)) => {
                let action = if call.action.is_empty() { "start" } else { &call.action };
                if let Some(target) = &call.target {
                    names.prepare_call(exchange, target, action).await;
                }
            }
            Some(Request::Finish(_)) => self.update(|state| state.finish_index = Some(index)),
            _ => {}
        }
        exchange.handle.send_request(request).map_err(|error| error.message().to_owned())?;
        if is_call {
            self.update(|state| state.calls.insert(index));
            exchange.suspend();
        }
        Ok(())
    }

    async fn receive_frames(&self, exchange: &Exchange, checks: &watch::Sender<u32>) -> ! {
        let mut sequence = 0;
        loop {
            let response = match exchange.handle.next_event().await {
                ExecutionEvent::Response(response) => *response,
                ExecutionEvent::IdleCheck(number) => {
                    checks.send_replace(number);
                    continue;
                }
                _ => continue,
            };
            let index = response.index;
            if self.update(|state| state.calls.remove(&index) && state.calls.is_empty()) {
                exchange.resume().await;
                // Another branch may have started a call in the meantime.
                if !self.0.borrow().calls.is_empty() {
                    exchange.suspend();
                }
            }
            let is_empty = response.response.is_none();
            let answer = WorkflowResponse::new(response, sequence);
            sequence += u64::from(answer.is_ok());
            self.update(|state| {
                state.is_finished |= is_empty && state.finish_index == Some(index);
                state.answer(index, answer);
            });
        }
    }

    /// A timer alone is not enough: if a stalled endpoint were suspended, its other branches would never start.
    async fn answer_idle_checks(
        &self,
        exchange: &Exchange,
        mut checks: watch::Receiver<u32>,
    ) -> Fault {
        loop {
            let _never_closed = checks.changed().await;
            self.wait_for(State::is_waiting).await;
            let number = *checks.borrow_and_update();
            let Some(index) = self.update(|state| state.callbacks.pop_first().map(|it| it.0))
            else {
                checks.mark_changed();
                continue;
            };
            let is_back = |state: &State| {
                state.callbacks.contains_key(&index) || !state.open.contains(&index)
            };
            if timeout(REPEAT_TIMEOUT, self.wait_for(is_back)).await.is_err() {
                return Fault::Unreachable("it did not repeat a workflow's request".to_owned());
            }
            tokio::select! {
                () = sleep(IDLE_DELAY) => {}
                _ = checks.changed() => {
                    checks.mark_changed();
                    continue;
                }
            }
            self.wait_for(|state| state.queued.is_empty()).await;
            let request = Some(Request::Idle(number));
            let idle =
                proto::WorkflowRequest { index: u32::MAX - number, request, ..<_>::default() };
            let _turn_is_over = exchange.handle.send_request(idle);
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = None;
        self.0.send_modify(|state| result = Some(change(state)));
        result.expect("the closure was called")
    }

    async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        drop(self.0.subscribe().wait_for(condition).await);
    }
}

fn invalid(cause: &str) -> String {
    format!("the workflow request is not valid: {cause}")
}
