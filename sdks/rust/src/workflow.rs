//! Workflows: async functions that survive crashes and deploys, and can wait for weeks.

mod arguments;
mod attempt;
pub(crate) mod build_hash;
mod changes;
mod definition;
mod error_data;
mod execution;
mod launcher;
mod notices;
mod operations;
mod outbox;
mod race;
mod run;
mod scheduler;
mod slot;
mod step;
mod values;
mod wakes;

use std::{
    any::type_name,
    future::pending,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

pub use callboard_proto::host::v1::FlowLimit;
use callboard_proto::host::v1::{
    CallOperation, SignalOperation, SleepOperation, WorkflowEmpty, WorkflowRequest,
    WorkflowResponse, workflow_request::Request, workflow_response::Response,
};
use futures::FutureExt;
use serde::Serialize;

use self::{
    attempt::check_outside_step,
    execution::{Compensation, Execution},
    values::{ResultType, decode_signal, payload_of},
};
pub use self::{
    attempt::{Attempt, StepContext},
    definition::{Signal, WorkflowRef, WorkflowType},
    race::Race,
    run::{PendingOperation, Run, RunDetails, RunStatus, RunWarning, Started, StatusUpdate},
    step::Step,
};
use crate::{
    Call, Codec, Error, Payload, Result, codec::Encoder, raw::BoxFuture, streams::StreamType, time,
};

/// The operations of a run. Each needs a name that is unique within the run, and stops if its future is dropped.
///
/// The lifetime keeps operations out of spawned tasks, which a suspension could not end. For parallel work, use
/// `futures::join!` or `tokio::join!(biased; ...)`. Without `biased;`, Tokio polls in another order in a replay.
#[derive(Clone)]
pub struct Workflow<'a> {
    execution: &'a Execution,
    prefix: String,
    is_shielded: bool,
}

impl<'a> Workflow<'a> {
    /// The run's id.
    pub fn id(&self) -> &'a str {
        &self.execution.turn.actor().key
    }

    /// Returns a value that was added with [`WorkflowType::extension`].
    pub fn extension<T: Send + Sync + 'static>(&self) -> Result<&'a T> {
        let missing =
            || Error::invalid(format!("the workflow has no extension {}", type_name::<T>()));
        self.execution.extensions.get().ok_or_else(missing)
    }

    /// Returns a handle that prefixes the names of its operations with `name/`.
    #[must_use]
    pub fn scope(&self, name: &str) -> Self {
        Self { prefix: format!("{}{name}/", self.prefix), ..*self }
    }

    /// The scopes of this handle, each followed by a slash.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns a handle whose operations also run after the run was cancelled.
    #[must_use]
    pub fn shielded(&self) -> Self {
        Self { is_shielded: true, ..self.clone() }
    }

    /// Waits for a duration.
    pub async fn sleep(&self, name: &str, duration: Duration) -> Result<()> {
        let sleep = SleepOperation { duration_ms: time::millis(duration), until_ms: 0 };
        self.request(name, Request::Sleep(sleep)).await.map(drop)
    }

    /// Waits until a time.
    pub async fn sleep_until(&self, name: &str, time: SystemTime) -> Result<()> {
        let sleep = SleepOperation { duration_ms: 0, until_ms: time::unix_millis(time) };
        self.request(name, Request::Sleep(sleep)).await.map(drop)
    }

    /// Stores the current time, and returns the same time in every replay.
    pub async fn now(&self, name: &str) -> Result<SystemTime> {
        let response = self.request(name, Request::Sleep(SleepOperation::default())).await?;
        Ok(UNIX_EPOCH + Duration::from_millis(response.ended_at_ms.unsigned_abs()))
    }

    /// Waits for a signal. The operation has the signal's name, so use a scope to wait for it again.
    pub async fn signal<T>(&self, signal: Signal<'_, T>) -> Result<T> {
        let payload = payload_of(self.wait(signal.name, None).await?);
        decode_signal(self.execution, signal.name, signal.codec, &payload)
    }

    /// Like [`signal`](Self::signal), but returns `None` after the timeout.
    pub async fn signal_within<T>(
        &self,
        signal: Signal<'_, T>,
        timeout: Duration,
    ) -> Result<Option<T>> {
        Ok(self.signal_with_sender(signal, Some(timeout)).await?.map(|(value, _)| value))
    }

    /// Like [`signal_within`](Self::signal_within), with an optional timeout. Also returns the principal that sent the
    /// signal, which is empty if authentication is off.
    pub async fn signal_with_sender<T>(
        &self,
        signal: Signal<'_, T>,
        timeout: Option<Duration>,
    ) -> Result<Option<(T, String)>> {
        let mut response = self.wait(signal.name, timeout).await?;
        let sender = std::mem::take(&mut response.sender);
        if matches!(response.response, Some(Response::TimedOut(_))) {
            return Ok(None);
        }
        let value =
            decode_signal(self.execution, signal.name, signal.codec, &payload_of(response))?;
        Ok(Some((value, sender)))
    }

    /// Ends a resumable stream. With an error, the stream fails.
    pub async fn end_stream(
        &self,
        name: &str,
        streams: StreamType,
        key: &str,
        error: Option<&str>,
    ) -> Result<()> {
        self.tell(name, streams.end(key, error)).await
    }

    /// Calls an actor, and waits for its reply. A durable actor applies the call exactly once.
    pub fn call<R>(&self, name: &str, call: Call<R>) -> WorkflowCall<'a, R> {
        let reply = ResultType { decoder: call.reply, encoder: call.reply_encoder, is_own: false };
        let request = call.into_operation().map(|call| self.describe(name, Request::Call(call)));
        WorkflowCall { execution: self.execution, request, reply, undo: None }
    }

    /// Calls an actor without waiting for its reply.
    pub async fn tell<R>(&self, name: &str, call: Call<R>) -> Result<()> {
        self.request(name, Request::Tell(call.into_operation()?)).await.map(drop)
    }

    /// Starts a child run, and waits for its result. If `id` is empty, the node chooses one.
    pub fn child<I, R>(
        &self,
        name: &str,
        workflow: WorkflowRef<I, R>,
        id: &str,
        input: &I,
    ) -> WorkflowCall<'a, R> {
        let request = workflow.start(id, input).into_operation().map(|start| {
            self.describe(name, Request::Child(CallOperation { action: String::new(), ..start }))
        });
        let Codec { decoder, encoder } = workflow.result;
        let reply = ResultType { decoder, encoder: Some(encoder), is_own: false };
        WorkflowCall { execution: self.execution, request, reply, undo: None }
    }

    /// Waits for a permit, which the run holds until it releases it, ends or restarts.
    pub async fn limit(&self, name: &str, limit: FlowLimit) -> Result<()> {
        self.request(name, Request::Permit(limit)).await.map(drop)
    }

    /// Returns the permit of the earlier [`limit`](Self::limit) with this name.
    pub fn release(&self, name: &str) -> Result<()> {
        check_outside_step(name)?;
        self.execution.operations.post(self.describe(name, Request::Release(WorkflowEmpty {})))
    }

    /// Sets the custom status that callers can read and watch, as JSON of at most 16 KiB. `()` clears it.
    pub fn set_status(&self, status: &impl Serialize) -> Result<()> {
        self.send_status(Encoder::JSON.encode("custom status", status)?)
    }

    /// Like [`set_status`](Self::set_status), with any codec.
    pub fn set_status_with<S>(&self, codec: Codec<S>, status: &S) -> Result<()> {
        self.send_status(codec.encoder.encode("custom status", status)?)
    }

    /// Returns false for a run that passed this point before the code had this call.
    pub async fn patched(&self, name: &str) -> Result<bool> {
        check_outside_step(name)?;
        let request = self.describe(name, Request::Patch(WorkflowEmpty {}));
        let outcome =
            self.execution.patches.lock().entry(request.name.clone()).or_default().clone();
        let ask = || async {
            let response = self.execution.request(request, None).await?;
            Ok(response.response == Some(Response::Patched(true)))
        };
        outcome.get_or_try_init(ask).await.copied()
    }

    /// Starts the function of this run's `workflow` again, with an empty journal. Returns only after an error.
    pub async fn restart<I, R>(&self, workflow: WorkflowRef<I, R>, input: &I) -> Result<R> {
        let input = workflow.input.encoder.encode("input", input)?;
        Self { prefix: String::new(), ..*self }.request("", Request::Restart(input)).await?;
        pending().await
    }

    async fn wait(&self, signal: &str, timeout: Option<Duration>) -> Result<WorkflowResponse> {
        let wait = SignalOperation {
            signal: signal.to_owned(),
            timeout_ms: timeout.map(time::millis),
            // The loser of a `select!` is either dropped or paused.
            may_follow_loser: Some(false),
        };
        self.request(signal, Request::Signal(wait)).await
    }

    fn send_status(&self, status: Payload) -> Result<()> {
        check_outside_step("set_status")?;
        let request = self.execution.handle().describe("", Request::CustomStatus(status));
        self.execution.operations.post(request)
    }

    fn describe(&self, name: &str, request: Request) -> WorkflowRequest {
        let name = format!("{}{name}", self.prefix);
        WorkflowRequest {
            name,
            shielded: self.is_shielded,
            request: Some(request),
            ..<_>::default()
        }
    }

    async fn request(&self, name: &str, request: Request) -> Result<WorkflowResponse> {
        self.execution.request(self.describe(name, request), None).await
    }
}

/// A call or a child run, which starts when it is awaited.
#[must_use = "an operation does nothing until it is awaited"]
pub struct WorkflowCall<'a, R> {
    execution: &'a Execution,
    request: Result<WorkflowRequest>,
    reply: ResultType<R>,
    undo: Option<Compensation>,
}

impl<R: Send + 'static> WorkflowCall<'_, R> {
    /// Sets the call that compensates this operation. The result is `None` if it failed, but may have taken effect.
    pub fn undo<U: 'static>(
        self,
        undo: impl FnOnce(Option<R>) -> Call<U> + Send + 'static,
    ) -> Self {
        self.undo_if_needed(|result| Some(undo(result)))
    }

    /// Like [`undo`](Self::undo), but the function returns `None` if there is nothing to undo.
    pub fn undo_if_needed<U: 'static>(
        mut self,
        undo: impl FnOnce(Option<R>) -> Option<Call<U>> + Send + 'static,
    ) -> Self {
        let reply = self.reply.decoder;
        let mut undo = Some(undo);
        let mut call = Ok(None);
        self.undo = Some(Box::new(move |wf, operation| {
            if let Some(undo) = undo.take() {
                let result = operation.value.map(|value| reply.decode("reply", &value)).transpose();
                call = result.and_then(|it| undo(it).map(Call::into_operation).transpose());
            }
            let call = call.clone();
            Box::pin(async move {
                match call? {
                    Some(call) => wf.request(&operation.name, Request::Call(call)).await.map(drop),
                    None => wf.step(&operation.name, |_| async { Ok(()) }).await,
                }
            })
        }));
        self
    }
}

impl<'a, R: 'a> IntoFuture for WorkflowCall<'a, R> {
    type Output = Result<R>;
    type IntoFuture = BoxFuture<'a, Result<R>>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let request = self.request?;
            let name = request.name.clone();
            let response = self.execution.request(request, self.undo).await?;
            self.reply.decode(self.execution, &name, &payload_of(response))
        }
        .boxed()
    }
}
