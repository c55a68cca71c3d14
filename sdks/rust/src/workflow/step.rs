//! Steps: their settings, and the attempts that the node asks for.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use callboard_proto::host::v1::{
    StepOperation, workflow_request::Request, workflow_response::Response,
};
use futures::FutureExt;
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Attempt, FlowLimit, StepContext, Workflow,
    arguments::digest,
    execution::{Compensation, is_stop},
    launcher::{Create, Launcher},
    notices,
    values::{ResultType, payload_of},
};
use crate::{
    ActionResult, Codec, Error, Payload, Result, RetryPolicy,
    codec::{Encoder, codec_error},
    raw::BoxFuture,
    streams::{StreamType, StreamWriter},
    time,
};

enum Body<'a, T> {
    /// An abort drops its future.
    Interruptible(Create<'a, T>),
    Uninterruptible(Create<'static, T>),
}

/// A step, which starts when it is awaited. To abort an attempt, the host drops the future of its body.
#[must_use = "a step does nothing until it is awaited"]
pub struct Step<'a, T> {
    wf: Workflow<'a>,
    name: String,
    codec: Codec<T>,
    body: Body<'a, T>,
    arguments: Option<Result<Payload>>,
    /// For an undo, the idempotency key of its step.
    step_key: Option<String>,
    settings: StepOperation,
    undo: Option<Compensation>,
    /// True for an interruptible step, until it fails with an error that its body has returned.
    may_be_dropped: Arc<AtomicBool>,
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
        StepContext::current().map_err(outside)?.write_stream(streams, key).await
    }

    /// Like [`step`](Self::step), with any codec.
    pub fn step_with<T, F: Future<Output = ActionResult<T>> + Send + 'a>(
        &self,
        name: &str,
        codec: Codec<T>,
        mut body: impl FnMut(Attempt) -> F + Send + 'a,
    ) -> Step<'a, T> {
        let body = Arc::new(Mutex::new(move |attempt| body(attempt).boxed()));
        self.new_step(name, codec, Body::Interruptible(body))
    }

    /// Like [`step_with`](Self::step_with), but never drops the future of `body`. It can watch [`StepContext::aborted`].
    ///
    /// Use it for work that dropping a future does not stop, such as `spawn_blocking` or a request that is already sent.
    /// The step's undo then waits for that work, and receives its result.
    ///
    /// Each attempt has a task of its own, so the step continues while the function does not poll it.
    pub fn uninterruptible_step<T, F: Future<Output = ActionResult<T>> + Send + 'static>(
        &self,
        name: &str,
        codec: Codec<T>,
        mut body: impl FnMut(Attempt) -> F + Send + 'static,
    ) -> Step<'a, T> {
        let body = Arc::new(Mutex::new(move |attempt| body(attempt).boxed()));
        self.new_step(name, codec, Body::Uninterruptible(body))
    }

    fn new_step<T>(&self, name: &str, codec: Codec<T>, body: Body<'a, T>) -> Step<'a, T> {
        let sends_updates = self.execution.turn.supports_updates();
        let settings = StepOperation { sends_updates, ..StepOperation::default() };
        Step {
            wf: self.clone(),
            name: name.to_owned(),
            codec,
            may_be_dropped: Arc::new(matches!(body, Body::Interruptible(_)).into()),
            body,
            arguments: None,
            step_key: None,
            settings,
            undo: None,
        }
    }
}

impl<'a, T: Send + 'static> Step<'a, T> {
    /// Declares the values that the body and the undo use. A replay that computes other values blocks the run.
    pub fn arguments(mut self, arguments: &(impl Serialize + ?Sized)) -> Self {
        let digest = digest(arguments).map_err(|error| {
            codec_error(format!("the arguments of {:?} cannot be encoded: {error}", self.name))
        });
        self.arguments =
            Some(digest.and_then(|it| Encoder::JSON.encode("arguments", &format!("{it:032x}"))));
        self
    }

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
    pub fn undo<F>(mut self, undo: impl FnMut(Option<T>, Attempt) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ActionResult> + Send + 'static,
    {
        let decoder = self.codec.decoder;
        let undo = Arc::new(Mutex::new(undo));
        let may_be_dropped = Arc::clone(&self.may_be_dropped);
        self.undo = Some(Box::new(move |wf, operation| {
            // An earlier execution cannot report a body that it has dropped after the end of its turn.
            if operation.value.is_none() && may_be_dropped.load(SeqCst) {
                wf.execution.operations.warn(notices::dropped_step(&operation.of));
            }
            let undo = Arc::clone(&undo);
            let body = move |attempt| {
                let result = operation.value.as_ref().map(|it| decoder.decode("result", it));
                let work = result.transpose().map(|result| undo.lock()(result, attempt));
                async { work?.await }
            };
            let step_key = Some(operation.idempotency_key).filter(|it| !it.is_empty());
            Step { step_key, ..wf.step(&operation.name, body) }.into_future()
        }));
        self
    }

    async fn run(mut self) -> Result<T> {
        self.settings.arguments = self.arguments.take().transpose()?;
        self.wf.execution.turn.ensure_nonce(&mut self.settings);
        let has_undo = self.undo.is_some();
        let request = self.wf.describe(&self.name, Request::Step(self.settings.clone()));
        let name = request.name.clone();
        let execution = self.wf.execution;
        let operation = execution.begin(request, self.undo.take())?;
        let Codec { decoder, encoder } = self.codec;
        let result = ResultType { decoder, encoder: Some(encoder), is_own: true };
        let decode = |response| result.decode(execution, &name, &payload_of(response));
        let launcher = Launcher {
            name: name.clone(),
            operation: operation.id,
            codec: self.codec,
            retry: self.settings.retry.take(),
            step_key: self.step_key.take(),
            has_undo,
        };
        let create = match &self.body {
            Body::Interruptible(create) => create,
            Body::Uninterruptible(create) => {
                execution
                    .operations
                    .set_spawner(operation.id, launcher.into_spawner(Arc::clone(create)));
                return decode(operation.outcome().await?);
            }
        };
        let mut body: Option<BoxFuture<'a, ()>> = None;
        loop {
            let next = poll_fn(|cx| {
                body.take_if(|it| it.as_mut().poll(cx).is_ready());
                operation.poll(cx)
            });
            let response =
                next.await.inspect_err(|it| self.may_be_dropped.store(is_abort(it), SeqCst))?;
            match response.response {
                Some(Response::Attempt(order)) => {
                    body = Some(launcher.inline(execution, create, order));
                }
                _ => return decode(response),
            }
        }
    }
}

impl<'a, T: Send + 'static> IntoFuture for Step<'a, T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'a, Result<T>>;

    fn into_future(self) -> Self::IntoFuture {
        self.run().boxed()
    }
}

/// Returns true if a step has ended without an outcome of its body.
fn is_abort(error: &Error) -> bool {
    is_stop(error) || error.is_platform(&["STEP_TIMED_OUT", "TURN_CRASHED_HOST"])
}
