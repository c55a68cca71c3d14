//! One call of a workflow function: hands over the node's responses one at a time, and runs compensations.

use std::{
    collections::HashMap, mem, panic::AssertUnwindSafe, pin::pin, sync::Arc, task::Poll,
    time::Duration,
};

use callboard_proto::{
    host::v1::{
        UndoOperation, WorkflowFinish, WorkflowRequest, WorkflowResponse, workflow_finish::Outcome,
        workflow_request::Request,
    },
    types::v1::CallError,
};
use futures::{
    FutureExt, StreamExt,
    future::{FusedFuture, poll_fn},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use tokio::{sync::OnceCell, task::coop::consume_budget, time::sleep};
use tonic::Extensions;

use super::{
    Workflow,
    attempt::{Supervisor, check_outside_step},
    operations::{Operation, Operations, Order},
    outbox::Sent,
    scheduler::Scheduler,
    slot::is_attempt,
    wakes::{Cause, Wakes},
};
use crate::{
    ActionError, ActionResult, Code, Error, Payload, Result,
    codec::CODEC_ERROR,
    raw::{BoxFuture, ExecutionEvent, TurnHandle, TurnOutput, panic_message},
};

const IDLE_DELAY: Duration = Duration::from_millis(2);

/// The node asks for a compensation again if the step's result arrives after the first time.
pub(super) type Compensation =
    Box<dyn FnMut(Workflow<'_>, UndoOperation) -> BoxFuture<'_, Result<()>> + Send>;

pub(super) struct Execution {
    pub(super) turn: TurnHandle,
    pub(super) extensions: Arc<Extensions>,
    pub(super) function_name: &'static str,
    pub(super) operations: Arc<Operations>,
    pub(super) wakes: Arc<Wakes>,
    /// The outcomes of `patched`, by name.
    pub(super) patches: Mutex<HashMap<String, Arc<OnceCell<bool>>>>,
    compensations: Mutex<HashMap<String, Compensation>>,
    /// The supervisors of the attempts that have just begun.
    pub(super) begun: Mutex<Vec<Supervisor>>,
}

impl Execution {
    pub(super) fn new(
        turn: TurnHandle,
        extensions: Arc<Extensions>,
        function_name: &'static str,
    ) -> Self {
        let (wakes, patches, compensations, begun) = Default::default();
        let operations = Arc::new(Operations::new(turn.clone(), Arc::clone(&wakes)));
        Self { turn, extensions, function_name, operations, wakes, patches, compensations, begun }
    }

    pub(super) fn handle(&self) -> Workflow<'_> {
        Workflow { execution: self, prefix: String::new(), is_shielded: false }
    }

    /// Runs the function. The bodies of steps borrow from it, so it outlives the turn while attempts are running.
    pub(super) async fn run(&self, function: BoxFuture<'_, ActionResult<Payload>>) -> TurnOutput {
        let mut scheduler = Scheduler::new(self, self.finish(function).boxed());
        // Compensations run here, because the function may drop the operation whose response asked for one.
        let mut compensations = FuturesUnordered::new();
        let mut supervisors = FuturesUnordered::new();
        let mut idle_checks = FuturesUnordered::new();
        let mut turn_end = pin!(self.turn.cancelled().fuse());
        loop {
            scheduler.advance().await;
            if let Some(output) = scheduler.output.take() {
                return output;
            }
            consume_budget().await;
            let mut result = Ok(());
            let turn_has_ended = turn_end.is_terminated();
            tokio::select! {
                biased;
                Some(ended) = compensations.next() => result = ended,
                begun = self.take_begun() => supervisors.extend(begun.into_iter().map(|it| it.run(self))),
                Some(ended) = supervisors.next() => result = ended,
                () = &mut turn_end => {
                    self.operations.give_up_unstarted(&self.turn);
                    if !supervisors.is_empty() {
                        scheduler.abort_unpolled_steps();
                    }
                }
                () = self.turn.cancelled(), if turn_has_ended && supervisors.is_empty() => result = Err("the turn has ended".into()),
                event = self.turn.next_frame() => {
                    if self.wakes.has(Cause::Foreign) {
                        scheduler.advance().await;
                    }
                    if matches!(&event, ExecutionEvent::Response(it) if !is_attempt(it)) {
                        scheduler.align_polls();
                    }
                    match event {
                        ExecutionEvent::Response(response) => match self.operations.deliver(*response) {
                            Some(Order::Undo(undo, sent)) => compensations.push(self.compensate(undo, *sent)),
                            Some(Order::Spawn(spawn, attempt)) => spawn(self, attempt),
                            None => {}
                        },
                        ExecutionEvent::QuickCheck(number) => scheduler.answer_quick(number),
                        ExecutionEvent::IdleCheck(number) => idle_checks.push(delay_idle_check(number)),
                    }
                }
                Some(number) = idle_checks.next() => scheduler.answer_idle(number, !supervisors.is_empty()).await,
                () = self.wakes.any() => {}
            }
            if let Err(error) = result {
                return TurnOutput::error(exception(&error));
            }
        }
    }

    /// It needs no waker, because only the loop of `run` begins attempts, and it polls this future afterwards.
    fn take_begun(&self) -> impl Future<Output = Vec<Supervisor>> {
        poll_fn(|_| {
            let begun = mem::take(&mut *self.begun.lock());
            if begun.is_empty() { Poll::Pending } else { Poll::Ready(begun) }
        })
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
            finish.error_class = failure.map(Error::class).unwrap_or_default();
            converted
        });
        let stack_trace = finish.stack_trace.clone();
        match self.handle().request("", Request::Finish(finish)).await {
            Ok(_) => TurnOutput { outcome, stack_trace, ..TurnOutput::reply(Payload::default()) },
            Err(error) => TurnOutput::error(error),
        }
    }

    async fn compensate(&self, undo: UndoOperation, sent: Sent) -> ActionResult {
        let work = match self.compensations.lock().get_mut(&undo.of) {
            Some(compensation) => compensation(self.handle().shielded(), undo),
            None => return Err(format!("{:?} has no undo", undo.of).into()),
        };
        work.await?;
        Ok(self.operations.repeat(sent)?)
    }

    pub(super) fn begin(
        &self,
        mut request: WorkflowRequest,
        undo: Option<Compensation>,
    ) -> Result<Operation<'_>> {
        check_outside_step(&request.name)?;
        if let Some(undo) = undo {
            request.has_undo = true;
            self.compensations.lock().entry(request.name.clone()).or_insert(undo);
        }
        self.operations.begin(request)
    }

    pub(super) async fn request(
        &self,
        request: WorkflowRequest,
        undo: Option<Compensation>,
    ) -> Result<WorkflowResponse> {
        self.begin(request, undo)?.outcome().await
    }
}

/// Gives a branch that has only yielded the time to make its request.
async fn delay_idle_check(number: u32) -> u32 {
    sleep(IDLE_DELAY).await;
    sleep(IDLE_DELAY).await;
    number
}

/// Returns true for a deliberate error, and for the stored error of an operation. Other errors block the run.
pub(super) fn fails_run(error: &Error) -> bool {
    (error.is_from_actor() && !error.is_crash()) || error.metadata().contains_key("operation")
}

/// Returns true if the node has stopped the operation, for example after a cancellation or a lost race.
pub(super) fn is_stop(error: &Error) -> bool {
    error.is_platform(&["RUN_CANCELLED", "OPERATION_STOPPED"])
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
