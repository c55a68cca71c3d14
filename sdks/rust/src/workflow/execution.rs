//! One call of a workflow function: sends its requests, delivers the responses in order, and runs compensations.

use std::{
    collections::HashMap, future::pending, panic::AssertUnwindSafe, pin::pin, sync::Arc,
    time::Duration,
};

use callboard_proto::{
    host::v1::{
        UndoOperation, WorkflowEmpty, WorkflowFinish, WorkflowRequest, WorkflowResponse,
        workflow_finish::Outcome, workflow_request::Request, workflow_response::Response,
    },
    types::v1::CallError,
};
use futures::{FutureExt, StreamExt, channel::oneshot, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{task::coop::consume_budget, time::sleep};
use tonic::Extensions;

use super::{Workflow, step};
use crate::{
    ActionError, ActionResult, Code, Error, Payload, Result,
    codec::{CODEC_ERROR, Decoder},
    raw::{BoxFuture, ExecutionEvent, TurnHandle, TurnOutput, panic_message},
};

const IDLE_DELAY: Duration = Duration::from_millis(2);

pub(super) type Compensation =
    Box<dyn FnOnce(Workflow<'_>, UndoOperation) -> BoxFuture<'_, Result<()>> + Send>;

pub(super) struct Execution {
    pub(super) turn: TurnHandle,
    pub(super) extensions: Arc<Extensions>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next_index: u32,
    pending: HashMap<u32, Pending>,
    compensations: HashMap<String, Compensation>,
}

struct Pending {
    request: WorkflowRequest,
    sender: oneshot::Sender<WorkflowResponse>,
}

/// Tells the node if an operation's future is dropped.
pub(super) struct Abandon<'a> {
    pub(super) execution: &'a Execution,
    /// The operation's name, or `None` if there is nothing to abandon.
    pub(super) name: Option<&'a str>,
    /// The awaited response, or `None` during a step's attempt.
    pub(super) response: Option<oneshot::Receiver<WorkflowResponse>>,
}

impl Drop for Abandon<'_> {
    fn drop(&mut self) {
        let Some(name) = self.name else { return };
        self.execution.notify(name, Request::Abandon(WorkflowEmpty {}));
        let unread = self.response.as_mut().map(|it| it.try_recv().ok().flatten());
        if unread.is_none_or(|response| response.as_ref().is_some_and(is_attempt)) {
            self.execution.notify(name, Request::Report(step::aborted()));
        }
    }
}

impl Execution {
    pub(super) fn new(turn: TurnHandle, extensions: Arc<Extensions>) -> Self {
        Self { turn, extensions, state: Mutex::default() }
    }

    pub(super) fn handle(&self) -> Workflow<'_> {
        Workflow { execution: self, prefix: String::new(), is_shielded: false }
    }

    /// Polls the function after each response, so that its branches continue in the node's order.
    pub(super) async fn run(&self, function: BoxFuture<'_, ActionResult<Payload>>) -> TurnOutput {
        let mut output = pin!(self.finish(function));
        // Compensations run here, because the function may drop the operation whose response asked for one.
        let mut tasks = FuturesUnordered::<BoxFuture<'_, ActionResult>>::new();
        loop {
            consume_budget().await;
            tokio::select! {
                biased;
                output = &mut output => return output,
                Some(result) = tasks.next() => if let Err(error) = result {
                    return TurnOutput::error(exception(&error));
                },
                event = self.turn.next_event() => tasks.extend(match event {
                    ExecutionEvent::Response(response) => self.deliver(*response),
                    ExecutionEvent::IdleCheck(number) => Some(self.answer_idle(number).map(Ok).boxed()),
                }),
            }
        }
    }

    async fn finish(&self, function: BoxFuture<'_, ActionResult<Payload>>) -> TurnOutput {
        let result = catch_panic(function).await;
        let result = result.and_then(|value| Ok(self.turn.check_result(&value).map(|()| value)?));
        let mut finish = WorkflowFinish::default();
        let outcome = result.map_err(|error| {
            let failure = error.find().filter(|it| fails_run(it));
            let kind = if failure.is_some() { Outcome::Failure } else { Outcome::Exception };
            let converted = failure.map_or_else(|| exception(&error), |it| it.clone().into());
            finish.outcome = Some(kind(converted.clone()));
            finish.stack_trace = format!("{error:?}");
            converted
        });
        let stack_trace = finish.stack_trace.clone();
        match self.handle().request("", Request::Finish(finish)).await {
            Ok(_) => TurnOutput { outcome, stack_trace, ..TurnOutput::reply(Payload::default()) },
            Err(error) => TurnOutput::error(error),
        }
    }

    fn deliver(&self, response: WorkflowResponse) -> Option<BoxFuture<'_, ActionResult>> {
        let pending = self.state.lock().pending.remove(&response.index)?;
        if let Some(Response::Undo(undo)) = response.response {
            return Some(self.compensate(undo, pending).boxed());
        }
        if pending.sender.send(response).is_err_and(|unread| is_attempt(&unread)) {
            self.notify(&pending.request.name, Request::Report(step::aborted()));
        }
        None
    }

    async fn compensate(&self, undo: UndoOperation, pending: Pending) -> ActionResult {
        let compensation = self.state.lock().compensations.remove(&undo.of);
        let compensation = compensation.ok_or_else(|| format!("{:?} has no undo", undo.of))?;
        compensation(self.handle().shielded(), undo).await?;
        if !pending.sender.is_canceled() {
            self.send(pending)?;
        }
        Ok(())
    }

    async fn answer_idle(&self, number: u32) {
        sleep(IDLE_DELAY).await;
        sleep(IDLE_DELAY).await;
        self.notify("", Request::Idle(number));
    }

    pub(super) async fn request(
        &self,
        mut request: WorkflowRequest,
        undo: Option<Compensation>,
    ) -> Result<WorkflowResponse> {
        let name = request.name.clone();
        if step::is_running() {
            let message = format!("the operation {name:?} is inside a step, which a replay skips");
            return Err(exception(&message).into());
        }
        if let Some(undo) = undo {
            request.has_undo = true;
            self.state.lock().compensations.entry(name.clone()).or_insert(undo);
        }
        let is_operation = !name.is_empty()
            && !matches!(request.request, Some(Request::Watch(_) | Request::RaceBranch(_)));
        let (sender, receiver) = oneshot::channel();
        self.send(Pending { request, sender })?;
        let name = is_operation.then_some(name.as_str());
        let mut abandon = Abandon { execution: self, name, response: None };
        let Ok(response) = abandon.response.insert(receiver).await else { return pending().await };
        abandon.name = None;
        match response.response {
            Some(Response::Error(error)) => Err(error.into()),
            _ => Ok(response),
        }
    }

    /// Sends a request whose response is not needed.
    fn notify(&self, name: &str, request: Request) {
        let request = self.handle().describe(name, request);
        let _ = self.send(Pending { request, sender: oneshot::channel().0 });
    }

    /// Succeeds after a suspension, so that the function keeps waiting until the host drops it.
    fn send(&self, pending: Pending) -> Result<()> {
        let mut state = self.state.lock();
        let index = state.next_index;
        state.next_index += 1;
        let sent = self.turn.send_request(WorkflowRequest { index, ..pending.request.clone() });
        if sent.is_ok() && !pending.sender.is_canceled() {
            state.pending.insert(index, pending);
        }
        if self.turn.is_cancelled() { Ok(()) } else { sent }
    }
}

fn is_attempt(response: &WorkflowResponse) -> bool {
    matches!(response.response, Some(Response::Attempt(_)))
}

/// Returns true for a deliberate error, and for the stored error of an operation. Other errors block the run.
pub(super) fn fails_run(error: &Error) -> bool {
    (error.is_from_actor() && !error.is_crash()) || error.metadata().contains_key("operation")
}

pub(super) fn exception(cause: &impl ToString) -> CallError {
    let error = Error::new(Code::Internal, "ACTION_ERROR", cause.to_string());
    CallError { crashed: true, ..error.into() }
}

/// Converts the error of a step's attempt.
pub(super) fn step_error(error: &ActionError) -> CallError {
    let known = error.find().filter(|it| !it.is_platform(&[CODEC_ERROR]));
    known.map_or_else(|| exception(error), |it| it.clone().into_turn_error())
}

pub(super) async fn catch_panic<T>(work: impl Future<Output = ActionResult<T>>) -> ActionResult<T> {
    let result = AssertUnwindSafe(work).catch_unwind().await;
    result.unwrap_or_else(|panic| Err(format!("panicked: {}", panic_message(&*panic)).into()))
}

pub(super) fn decode<T>(decoder: Decoder<T>, response: WorkflowResponse) -> Result<T> {
    match response.response {
        Some(Response::Value(value)) => decoder.decode("value", &value),
        _ => decoder.decode("value", &Payload::default()),
    }
}
