//! Steps: their settings, and the attempts that the node asks for.

use std::{future::pending, sync::Arc, time::Duration};

pub use callboard_proto::host::v1::StepAttempt as Attempt;
use callboard_proto::host::v1::{
    StepOperation, StepReport, WorkflowEmpty, step_report::Outcome, workflow_request::Request,
    workflow_response::Response,
};
use futures::FutureExt;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::sleep;

use super::{
    FlowLimit, Workflow,
    execution::{Abandon, Compensation, catch_panic, decode, exception, step_error},
};
use crate::{
    ActionResult, Codec, Error, Result, RetryPolicy,
    raw::BoxFuture,
    streams::{StreamType, StreamWriter, Writers},
    telemetry, time,
};

/// Most attempts end sooner, and need no `watch` request.
const WATCH_DELAY: Duration = Duration::from_millis(100);

tokio::task_local! {
    static IN_STEP: Arc<RunningStep>;
}

/// An attempt whose body is running.
struct RunningStep {
    name: String,
    writers: Writers,
}

/// A step, which starts when it is awaited. To abort an attempt, the host drops the future of its body.
#[must_use = "a step does nothing until it is awaited"]
pub struct Step<'a, T> {
    wf: Workflow<'a>,
    name: String,
    codec: Codec<T>,
    body: Box<dyn FnMut(Attempt) -> BoxFuture<'a, ActionResult<T>> + Send + 'a>,
    settings: StepOperation,
    undo: Option<Compensation>,
}

impl<'a> Workflow<'a> {
    /// Runs `body` until it succeeds or its retries end, and stores its result as JSON.
    pub fn step<T, F>(&self, name: &str, body: impl FnMut(Attempt) -> F + Send + 'a) -> Step<'a, T>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = ActionResult<T>> + Send + 'a,
    {
        self.step_with(name, Codec::json(), body)
    }

    /// Opens a resumable stream inside the body of a step. It replaces the values of the step's earlier attempts.
    pub async fn write_stream(&self, streams: StreamType, key: &str) -> Result<StreamWriter> {
        let outside = |_| Error::invalid("only the body of a step may write to a stream");
        let step = IN_STEP.try_with(Arc::clone).map_err(outside)?;
        let turn = &self.execution.turn;
        step.writers.open(turn, streams.actor(&turn.actor().system, key), &step.name).await
    }

    /// Like [`step`](Self::step), with any codec.
    pub fn step_with<T, F: Future<Output = ActionResult<T>> + Send + 'a>(
        &self,
        name: &str,
        codec: Codec<T>,
        mut body: impl FnMut(Attempt) -> F + Send + 'a,
    ) -> Step<'a, T> {
        let body = Box::new(move |attempt| body(attempt).boxed());
        let settings = StepOperation::default();
        Step { wf: self.clone(), name: name.to_owned(), codec, body, settings, undo: None }
    }
}

impl<T: Send + 'static> Step<'_, T> {
    /// Sets how failed attempts are retried.
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.settings.retry = Some(policy);
        self
    }

    /// Sets the time limit of each attempt.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout_ms = time::millis(timeout).max(1);
        self
    }

    /// Makes each attempt wait for a permit.
    pub fn limit(mut self, limit: FlowLimit) -> Self {
        self.settings.limit = Some(limit);
        self
    }

    /// Sets the compensation. The result is `None` if the step failed, but may have taken effect.
    pub fn undo<F>(mut self, mut undo: impl FnMut(Option<T>, Attempt) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ActionResult> + Send + 'static,
    {
        let decoder = self.codec.decoder;
        self.undo = Some(Box::new(move |wf, operation| {
            let body = move |attempt| {
                let result = operation.value.as_ref().map(|it| decoder.decode("result", it));
                let work = result.transpose().map(|result| undo(result, attempt));
                async { work?.await }
            };
            wf.step(&operation.name, body).into_future()
        }));
        self
    }

    async fn run(self) -> Result<T> {
        let Self { wf, name, codec, mut body, settings, undo } = self;
        let execution = wf.execution;
        let request = wf.describe(&name, Request::Step(settings));
        let full_name = request.name.clone();
        let mut response = execution.request(request, undo).await?;
        while let Some(Response::Attempt(attempt)) = response.response {
            let mut abandon = Abandon { execution, name: Some(&full_name), response: None };
            let number = attempt.number;
            let work = async {
                let step =
                    Arc::new(RunningStep { name: full_name.clone(), writers: Writers::default() });
                let body = catch_panic(async {
                    let value = body(attempt).await?;
                    step.writers.close_all().await?;
                    Ok(value)
                });
                tokio::select! {
                    result = IN_STEP.scope(Arc::clone(&step), body) => report(codec, result),
                    () = stop_requested(&wf, &name) => aborted(),
                }
            };
            let report = telemetry::in_step_span(&full_name, number, work).await;
            if matches!(&report.outcome, Some(Outcome::Error(error)) if error.crashed && !report.stack_trace.is_empty())
            {
                tracing::warn!(
                    run = wf.id(),
                    step = full_name,
                    attempt = number,
                    error = report.stack_trace,
                    "a step failed"
                );
            }
            abandon.name = None;
            response = wf.request(&name, Request::Report(report)).await?;
        }
        decode(codec.decoder, response)
    }
}

impl<'a, T: Send + 'static> IntoFuture for Step<'a, T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'a, Result<T>>;

    fn into_future(self) -> Self::IntoFuture {
        self.run().boxed()
    }
}

async fn stop_requested(wf: &Workflow<'_>, name: &str) {
    sleep(WATCH_DELAY).await;
    let watch = wf.request(name, Request::Watch(WorkflowEmpty {})).await;
    if !watch.is_ok_and(|it| matches!(it.response, Some(Response::StopWithinMs(_)))) {
        pending::<()>().await;
    }
}

fn report<T>(codec: Codec<T>, result: ActionResult<T>) -> StepReport {
    let stack_trace = result.as_ref().err().map(|error| format!("{error:?}")).unwrap_or_default();
    let outcome = match result.map(|value| codec.encoder.encode("result", &value)) {
        Ok(Ok(value)) => Outcome::Value(value),
        Ok(Err(error)) => Outcome::InvalidResult(error.message().to_owned()),
        Err(error) => Outcome::Error(step_error(&error)),
    };
    StepReport { outcome: Some(outcome), stack_trace }
}

/// Returns the report of an attempt whose future was dropped.
pub(super) fn aborted() -> StepReport {
    let error = exception(&"the attempt was aborted");
    StepReport { outcome: Some(Outcome::Error(error)), ..StepReport::default() }
}

/// Returns true inside the body of a step.
pub(super) fn is_running() -> bool {
    IN_STEP.try_with(|_| ()).is_ok()
}
