//! Workflows: async functions that survive crashes and deploys, and can wait for weeks.

mod definition;
mod execution;
mod race;
mod run;
mod step;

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

use self::execution::{Compensation, Execution, decode};
pub use self::{
    definition::{Signal, WorkflowRef, WorkflowType},
    race::Race,
    run::{PendingOperation, Run, RunStatus, Started},
    step::{Attempt, Step},
};
use crate::{Call, Error, Result, codec::Decoder, raw::BoxFuture, streams::StreamType, time};

/// The operations of a run. Each needs a name that is unique within the run, and stops if its future is dropped.
///
/// The lifetime keeps operations out of spawned tasks, which a suspension could not end. Use `join!` for parallel work.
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
        let wait = SignalOperation { signal: signal.name.to_owned(), timeout_ms: None };
        decode(signal.codec.decoder, self.request(signal.name, Request::Signal(wait)).await?)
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
        let wait = SignalOperation {
            signal: signal.name.to_owned(),
            timeout_ms: timeout.map(time::millis),
        };
        let mut response = self.request(signal.name, Request::Signal(wait)).await?;
        let sender = std::mem::take(&mut response.sender);
        let has_arrived = !matches!(response.response, Some(Response::TimedOut(_)));
        has_arrived.then(|| Ok((decode(signal.codec.decoder, response)?, sender))).transpose()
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
        let reply = call.reply;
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
        let reply = workflow.result.decoder;
        WorkflowCall { execution: self.execution, request, reply, undo: None }
    }

    /// Waits for a permit, which the run holds until it ends or restarts.
    pub async fn limit(&self, name: &str, limit: FlowLimit) -> Result<()> {
        self.request(name, Request::Permit(limit)).await.map(drop)
    }

    /// Returns false for a run that passed this point before the code had this call.
    pub async fn patched(&self, name: &str) -> Result<bool> {
        let response = self.request(name, Request::Patch(WorkflowEmpty {})).await?;
        Ok(response.response == Some(Response::Patched(true)))
    }

    /// Starts the function of this run's `workflow` again, with an empty journal. Returns only after an error.
    pub async fn restart<I, R>(&self, workflow: WorkflowRef<I, R>, input: &I) -> Result<R> {
        let input = workflow.input.encoder.encode("input", input)?;
        Self { prefix: String::new(), ..*self }.request("", Request::Restart(input)).await?;
        pending().await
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
    reply: Decoder<R>,
    undo: Option<Compensation>,
}

impl<R: Send + 'static> WorkflowCall<'_, R> {
    /// Sets the call that compensates this operation. The result is `None` if it failed, but may have taken effect.
    pub fn undo<U: 'static>(
        mut self,
        undo: impl FnOnce(Option<R>) -> Call<U> + Send + 'static,
    ) -> Self {
        let reply = self.reply;
        self.undo = Some(Box::new(move |wf, operation| {
            Box::pin(async move {
                let result = operation.value.map(|value| reply.decode("reply", &value));
                let call = undo(result.transpose()?).into_operation()?;
                wf.request(&operation.name, Request::Call(call)).await.map(drop)
            })
        }));
        self
    }
}

impl<'a, R: 'a> IntoFuture for WorkflowCall<'a, R> {
    type Output = Result<R>;
    type IntoFuture = BoxFuture<'a, Result<R>>;

    fn into_future(self) -> Self::IntoFuture {
        async move { decode(self.reply, self.execution.request(self.request?, self.undo).await?) }
            .boxed()
    }
}
