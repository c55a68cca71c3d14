//! Relays the requests of one workflow execution in order, and keeps it open while its attempts outlive the turn.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use callboard::{
    RetryPolicy,
    raw::{ExecutionEvent, RunningAttempt, TurnHandle},
};
use callboard_proto::host::v1::{
    self as proto, step_report::Outcome, workflow_request::Request, workflow_response::Response,
};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    attempts::Attempts,
    callbacks::REORDER_TIMEOUT,
    idle::{Check, IdleChecks},
    operation::Operation,
    redeploy::Names,
    requests::{Requests, State},
};
use crate::{endpoint::Fault, exchange::Exchange};

pub(super) struct Execution {
    pub(super) requests: Requests,
    pub(super) attempts: Arc<Attempts>,
    /// Cancelled when the endpoint's requests must get status 410.
    pub(super) ended: CancellationToken,
    /// False if the proxy has started the endpoint.
    is_remote: bool,
    idle: IdleChecks,
    sent: Mutex<Sent>,
}

/// What the proxy must know about a request when the node responds.
#[derive(Default)]
struct Sent {
    /// The name of each unanswered `step`, `report` and `watch`, by index.
    steps: HashMap<u32, String>,
    /// The attempt whose end each unanswered `report` describes.
    reported: HashMap<u32, RunningAttempt>,
    /// The retry policies, by the name of their step.
    policies: HashMap<String, RetryPolicy>,
    /// The calls and children in progress, during which the turn does not count towards the concurrency limit.
    calls: HashSet<u32>,
    /// The unanswered waits for a signal or a time.
    waits: HashSet<u32>,
    finish_index: Option<u32>,
    is_finished: bool,
}

impl Sent {
    /// Records a request, and returns true if it is one of several waits.
    fn begins_in_parallel(&mut self, request: &proto::WorkflowRequest) -> bool {
        matches!(request.request, Some(Request::Signal(_) | Request::Sleep(_)))
            && self.waits.insert(request.index)
            && self.waits.len() > 1
    }
}

impl Execution {
    pub(super) fn new(is_remote: bool) -> Self {
        let requests = Requests::default();
        let (attempts, ended, sent) = Default::default();
        let idle = IdleChecks::new(requests.clone());
        Self { requests, attempts, ended, is_remote, idle, sent }
    }

    /// Returns true once the node has allowed the turn to end.
    pub(super) fn is_finished(&self) -> bool {
        self.sent.lock().is_finished
    }

    /// Exchanges frames with the node. Returns why the proxy closes the connection before the endpoint has responded.
    pub(super) async fn relay(&self, exchange: &Exchange, names: &Names) -> Fault {
        let turn = &exchange.handle;
        tokio::select! {
            fault = self.send_requests(exchange, names) => fault,
            fault = self.receive_frames(exchange) => fault,
            Err(fault) = self.idle.answer(turn) => fault,
            name = self.attempts.overdue() => {
                Fault::Unreachable(format!("it did not report the stopped step {name:?}"))
            }
            // The host discards the result of a turn that is over.
            () = self.outlive(exchange) => Fault::Closed("the execution has ended".to_owned()),
        }
    }

    async fn outlive(&self, exchange: &Exchange) {
        let turn = &exchange.handle;
        turn.cancelled().await;
        // The run's next execution takes a permit, and keeps it while it waits for these attempts.
        exchange.suspend();
        if turn.supports_updates() {
            self.attempts.all_reported().await;
        }
    }

    async fn send_requests(&self, exchange: &Exchange, names: &Names) -> ! {
        let requests = &self.requests;
        let mut next_index = 0;
        loop {
            requests.wait_for(|state| !state.queued.is_empty()).await;
            let is_next = |state: &State| state.queued.range(..=next_index).next().is_some();
            let _ = timeout(REORDER_TIMEOUT, requests.wait_for(is_next)).await;
            // The request stays queued while it waits for the manifest, so that the execution does not count as idle.
            let first = requests.read().queued.first_key_value().map(|(at, it)| (*at, it.clone()));
            let Some((index, request)) = first else { continue };
            next_index = index.saturating_add(1).max(next_index);
            if let Err(cause) = async { self.send(exchange, names, request?).await }.await {
                requests.answer(index, Err(cause));
            }
            requests.update(|state| state.queued.remove(&index));
            self.idle.on_any_request();
        }
    }

    async fn send(
        &self,
        exchange: &Exchange,
        names: &Names,
        operation: Operation,
    ) -> Result<(), String> {
        let Operation { mut request, is_running } = operation;
        let turn = &exchange.handle;
        let index = request.index;
        let is_call = matches!(request.request, Some(Request::Call(_) | Request::Child(_)));
        if matches!(
            request.request,
            Some(Request::Step(_) | Request::Report(_) | Request::Watch(_))
        ) {
            self.sent.lock().steps.insert(index, request.name.clone());
        }
        if self.sent.lock().begins_in_parallel(&request) {
            self.idle.on_parallel_operation();
        }
        match &mut request.request {
            Some(Request::Call(call) | Request::Tell(call) | Request::Child(call)) => {
                let action = if call.action.is_empty() { "start" } else { &call.action };
                if let Some(target) = &call.target {
                    names.prepare_call(exchange, target, action).await;
                }
            }
            Some(Request::Step(step)) => {
                step.sends_updates = turn.supports_updates();
                // Without an open request, even a started endpoint may not notice that its proxy has died.
                step.is_remote = self.is_remote || !self.idle.is_reported();
                self.sent
                    .lock()
                    .policies
                    .extend(step.retry.clone().map(|it| (request.name.clone(), it)));
            }
            Some(Request::Report(report)) => {
                let report = report.clone();
                return self.report(turn, request, report, is_running).await;
            }
            Some(Request::Watch(_)) => self.attempts.on_watch(&request.name, index),
            Some(Request::Idle(_)) if !self.idle.on_request(index)? => return Ok(()),
            Some(Request::Notice(_) | Request::Pause(_)) if !turn.supports_updates() => {
                self.requests.respond(proto::WorkflowResponse { index, ..<_>::default() });
                return Ok(());
            }
            Some(Request::Finish(_)) => self.sent.lock().finish_index = Some(index),
            _ => {}
        }
        forward(turn, request)?;
        if is_call {
            self.sent.lock().calls.insert(index);
            exchange.suspend();
        }
        Ok(())
    }

    async fn report(
        &self,
        turn: &TurnHandle,
        request: proto::WorkflowRequest,
        report: proto::StepReport,
        is_running: bool,
    ) -> Result<(), String> {
        let name = request.name.clone();
        let Some(attempt) = self.attempts.get(&name) else {
            if !is_running {
                self.attempts.on_late_report(&name, report, None);
            }
            return forward(turn, request);
        };
        if matches!(report.outcome, Some(Outcome::Error(_))) {
            attempt.flush_checkpoint().await;
        }
        let index = request.index;
        forward(turn, request)?;
        if report.outcome.is_some() {
            self.sent.lock().reported.insert(index, attempt.clone());
        } else {
            attempt.detach();
        }
        // After `unfinished`, the endpoint will not report the end of the body, so the node must not wait for it.
        if !is_running {
            attempt.end(report);
        }
        self.attempts.on_report(&name);
        Ok(())
    }

    async fn receive_frames(&self, exchange: &Exchange) -> ! {
        loop {
            match exchange.handle.next_frame().await {
                ExecutionEvent::Response(response) => self.receive(exchange, *response).await,
                ExecutionEvent::IdleCheck(number) => {
                    self.idle.on_check(Check { number, quick: false });
                }
                ExecutionEvent::QuickCheck(number) => {
                    self.idle.on_check(Check { number, quick: true });
                }
                _ => {}
            }
        }
    }

    async fn receive(&self, exchange: &Exchange, response: proto::WorkflowResponse) {
        let was_last_call = {
            let calls = &mut self.sent.lock().calls;
            calls.remove(&response.index) && calls.is_empty()
        };
        if was_last_call {
            exchange.resume().await;
            // Another branch may have started a call in the meantime.
            if !self.sent.lock().calls.is_empty() {
                exchange.suspend();
            }
        }
        let mut sent = self.sent.lock();
        sent.waits.remove(&response.index);
        sent.is_finished |=
            response.response.is_none() && sent.finish_index == Some(response.index);
        if let Some(attempt) = sent.reported.remove(&response.index) {
            attempt.forget();
        }
        match (sent.steps.remove(&response.index), &response.response) {
            (Some(name), Some(Response::Attempt(order))) => {
                let attempt = exchange.handle.begin_attempt(
                    &name,
                    order.number,
                    sent.policies.get(&name).cloned(),
                );
                self.attempts.begin(name, order.number, attempt, self.requests.clone());
            }
            (Some(name), Some(Response::StopWithinMs(_))) => self.attempts.on_stop(&name),
            _ => {}
        }
        self.requests.respond(response);
    }
}

/// After the turn, a request stays unanswered. An error would make the function continue, or abort its steps.
fn forward(turn: &TurnHandle, request: proto::WorkflowRequest) -> Result<(), String> {
    match turn.send_request(request) {
        Err(error) if !turn.is_cancelled() => Err(error.message().to_owned()),
        _ => Ok(()),
    }
}
