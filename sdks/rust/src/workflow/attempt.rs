//! One attempt of a step: the context of its body, and the supervision that reports its end.

use std::{
    future::pending,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use callboard_proto::host::v1::{
    StepReport, WorkflowEmpty, step_report::Outcome, workflow_request::Request,
    workflow_response::Response,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{sleep, timeout};

use super::{
    changes::find_lost,
    execution::{Execution, catch_panic, exception, step_error},
    notices,
    operations::Operations,
    outbox::Sent,
};
use crate::{
    ActionResult, Codec, Error, Payload, Result,
    codec::{Decoder, Encoder},
    raw::{BoxFuture, RunningAttempt, TurnHandle},
    streams::{StreamType, StreamWriter, Writers},
    telemetry,
};

/// Most attempts end sooner, and need no `watch` request.
const WATCH_DELAY: Duration = Duration::from_millis(100);
/// The least time that a stopped body gets. It suffices to drop a future.
const STOP_TIMEOUT_MIN: Duration = Duration::from_millis(20);

tokio::task_local! {
    static CURRENT: StepContext;
}

/// One attempt of a step. [`StepContext`] has its other facilities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attempt {
    /// The attempt's number, starting at 1.
    pub number: u32,
    /// A key that is the same for all attempts of the step. Pass it to the services that the step calls.
    pub idempotency_key: String,
}

/// The running attempt of a step. The body can pass clones to other tasks and threads.
#[derive(Clone, Debug)]
pub struct StepContext(pub(super) Arc<RunningStep>);

#[derive(Debug)]
pub(super) struct RunningStep {
    pub(super) turn: TurnHandle,
    pub(super) operations: Weak<Operations>,
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) attempt: RunningAttempt,
    pub(super) checkpoint: Option<Payload>,
    pub(super) step_key: Option<String>,
    pub(super) writers: Writers,
}

impl StepContext {
    /// Returns the context of the calling step or undo. Fails outside their bodies.
    pub fn current() -> Result<Self> {
        let outside = |_| Error::invalid("only the body of a step or an undo has a StepContext");
        CURRENT.try_with(Self::clone).map_err(outside)
    }

    /// Records progress as JSON, which the next attempt receives. Fails if the checkpoint has more than 16 KiB.
    pub fn heartbeat(&self, checkpoint: &impl Serialize) -> Result<()> {
        self.0.attempt.set_checkpoint(Encoder::JSON.encode("checkpoint", checkpoint)?)
    }

    /// Returns the last checkpoint of an earlier attempt.
    pub fn checkpoint<T: Serialize + DeserializeOwned>(&self) -> Result<Option<T>> {
        let stored = self.0.checkpoint.as_ref().filter(|it| !it.content_type.is_empty());
        let Some(stored) = stored else { return Ok(None) };
        let value = Decoder::JSON.decode("checkpoint", stored)?;
        if let Some(field) = find_lost(Codec::json(), stored, &value)
            && let Some(operations) = self.0.operations.upgrade()
        {
            operations.warn(notices::lost_field("checkpoint", &self.0.name, &field));
        }
        Ok(Some(value))
    }

    /// In an undo, the idempotency key of the step that it compensates.
    pub fn step_key(&self) -> Option<&str> {
        self.0.step_key.as_deref()
    }

    /// True if the attempt should end early, for example after a timeout or a cancellation.
    pub fn is_aborted(&self) -> bool {
        self.0.attempt.is_stopped()
    }

    /// Waits until [`is_aborted`](Self::is_aborted) is true.
    pub async fn aborted(&self) {
        self.0.attempt.stopped().await;
    }

    /// Opens a resumable stream. It replaces the values of the step's earlier attempts.
    pub async fn write_stream(&self, streams: StreamType, key: &str) -> Result<StreamWriter> {
        let RunningStep { turn, name, writers, .. } = &*self.0;
        writers.open(turn, streams.actor(&turn.actor().system, key), name).await
    }

    /// Returns the future that runs `body` and records its end. Dropping that future records an abort.
    pub(super) fn run<T: Send + 'static>(
        self,
        codec: Codec<T>,
        body: BoxFuture<'_, ActionResult<T>>,
    ) -> BoxFuture<'_, ()> {
        let end = AbortOnDrop(self.0.attempt.clone());
        Box::pin(async move {
            let _end = end;
            let step = &self.0;
            let body = catch_panic(async {
                let value = body.await?;
                step.writers.close_all().await?;
                Ok(value)
            });
            let work = async { report(codec, CURRENT.scope(self.clone(), body).await) };
            let report = telemetry::in_step_span(&step.name, step.number, work).await;
            if let Some(Outcome::Error(error)) = &report.outcome {
                if error.crashed && !self.is_aborted() {
                    let run = &step.turn.actor().key;
                    tracing::warn!(
                        run,
                        step = step.name,
                        attempt = step.number,
                        error = report.stack_trace,
                        "a step failed"
                    );
                }
                step.attempt.flush_checkpoint().await;
            }
            step.attempt.end(report);
        })
    }
}

struct AbortOnDrop(RunningAttempt);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.end(StepReport::default());
    }
}

/// Reports an attempt in its turn. It runs outside the function, which may drop the step or stop polling it.
pub(super) struct Supervisor {
    pub(super) name: String,
    pub(super) operation: u32,
    /// True from the start to the end of an interruptible body that has an undo.
    pub(super) may_outlast_undo: Arc<AtomicBool>,
    pub(super) attempt: RunningAttempt,
}

impl Supervisor {
    pub(super) async fn run(self, execution: &Execution) -> ActionResult {
        let attempt = &self.attempt;
        let report = tokio::select! {
            biased;
            report = attempt.ended() => Some(report),
            within = self.watch(execution) => {
                attempt.stop();
                timeout(within.max(STOP_TIMEOUT_MIN), attempt.ended()).await.ok()
            }
            () = async { execution.turn.cancelled().await; attempt.stopped().await } => return Ok(()),
        };
        let has_ended = report.is_some();
        if self.may_outlast_undo.load(SeqCst)
            && report.as_ref().is_none_or(|it| it.outcome.is_none())
        {
            execution.operations.warn(notices::dropped_step(&self.name));
        }
        // In a turn, an empty report means that the body is still running.
        let report = report.map(|it| if it.outcome.is_some() { it } else { aborted() });
        execution.operations.send(Sent {
            operation: Some(self.operation),
            attempt: has_ended.then(|| attempt.clone()),
            ..Sent::new(&self.name, Request::Report(report.unwrap_or_default()))
        })?;
        if !has_ended {
            attempt.detach();
        }
        Ok(())
    }

    /// Waits until the node stops the attempt, and returns the time that the body gets to end.
    async fn watch(&self, execution: &Execution) -> Duration {
        sleep(WATCH_DELAY).await;
        let watch = execution.handle().request(&self.name, Request::Watch(WorkflowEmpty {})).await;
        match watch.map(|it| it.response) {
            Ok(Some(Response::StopWithinMs(millis))) => Duration::from_millis(millis.into()),
            _ => pending().await,
        }
    }
}

fn report<T>(codec: Codec<T>, result: ActionResult<T>) -> StepReport {
    let mut report = StepReport::default();
    report.outcome = Some(match result.map(|value| codec.encoder.encode("result", &value)) {
        Ok(Ok(value)) => Outcome::Value(value),
        Ok(Err(error)) => Outcome::InvalidResult(error.message().to_owned()),
        Err(error) => {
            report.stack_trace = format!("{error:?}");
            report.error_class = error.find().map(Error::class).unwrap_or_default();
            Outcome::Error(step_error(&error))
        }
    });
    report
}

/// Returns the report of an attempt whose future was dropped.
pub(super) fn aborted() -> StepReport {
    crashed(
        "the attempt was aborted because its future was dropped, for example after an error in a parallel branch",
    )
}

/// Returns the report of an attempt that nothing can poll any more.
pub(super) fn unpolled() -> StepReport {
    crashed(
        "the execution ended while the function was not polling this step; keep polling its future, or use \
         `uninterruptible_step`, whose body has a task of its own",
    )
}

fn crashed(message: &str) -> StepReport {
    StepReport { outcome: Some(Outcome::Error(exception(&message))), ..StepReport::default() }
}

/// Fails inside the body of a step.
pub(super) fn check_outside_step(operation: &str) -> Result<()> {
    if CURRENT.try_with(|_| ()).is_err() {
        return Ok(());
    }
    Err(exception(&format!("the operation {operation:?} is inside a step, which a replay skips"))
        .into())
}
