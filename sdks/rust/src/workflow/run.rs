//! A client's handle for one run.

use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt, future::ready};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{Signal, WorkflowRef, execution::fails_run};
use crate::{Call, Client, Codec, Page, Payload, Query, Result, raw::BoxStream};

/// A run of a workflow, which need not exist yet.
#[derive(Clone, Debug)]
pub struct Run<I, R> {
    client: Client,
    workflow: WorkflowRef<I, R>,
    id: String,
}

/// The reply to a start.
#[derive(Clone, Debug, Deserialize)]
pub struct Started {
    /// The run's id.
    pub id: String,
    /// False if the run already existed.
    pub created: bool,
}

/// The progress of a run. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RunStatus {
    /// `running`, `blocked`, `compensating`, `completed`, `failed`, `cancelled` or `terminated`.
    pub status: String,
    /// When the run started.
    pub started_at: i64,
    /// When the run finished.
    pub finished_at: Option<i64>,
    /// The operations in progress.
    pub waiting: Vec<PendingOperation>,
    /// Why the run is blocked, or did not complete.
    pub reason: Option<String>,
}

/// The progress of a run, with its custom status and its diagnostics.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RunDetails {
    /// The result of [`Run::status`].
    #[serde(flatten)]
    pub progress: RunStatus,
    /// The value that the function has set, as JSON.
    pub custom_status: Option<Value>,
    /// Code that a replay may not repeat.
    pub warnings: Vec<RunWarning>,
    /// The number of signals that no wait has received, by name.
    pub unread_signals: HashMap<String, u32>,
    /// True if a step keeps failing.
    pub failing: bool,
}

/// A report of code that a replay may not repeat.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct RunWarning {
    /// The kind of problem, such as `FOREIGN_WAIT`.
    pub reason: String,
    /// The construct, and the remedy.
    pub message: String,
}

/// The status of a watched run.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StatusUpdate<S> {
    /// See [`RunStatus::status`].
    pub status: String,
    /// The value that the function has set. A protobuf message arrives as ProtoJSON.
    pub custom_status: Option<S>,
}

/// An operation that a run waits for.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PendingOperation {
    /// The name, including its scopes.
    pub name: String,
    /// The kind, such as `step` or `signal`.
    pub kind: String,
    /// The operation's progress.
    pub state: String,
    /// When the wait ends, in Unix milliseconds.
    pub due_at: Option<i64>,
}

impl Client {
    /// Returns a handle for the run with this id.
    pub fn workflow<I, R>(&self, workflow: WorkflowRef<I, R>, id: &str) -> Run<I, R> {
        Run { client: self.clone(), workflow, id: id.to_owned() }
    }
}

impl<I, R> Run<I, R> {
    /// Starts the run. A repeated start with the same input changes nothing.
    pub async fn start(&self, input: &I) -> Result<Started> {
        self.client.call(self.workflow.start(&self.id, input)).await
    }

    /// Starts the run, and waits for its result.
    pub async fn run(&self, input: &I) -> Result<R> {
        self.start(input).await?;
        self.result().await
    }

    /// Waits for the result without a time limit. Dropping the future does not affect the run.
    pub async fn result(&self) -> Result<R> {
        let names = [self.workflow.name, &self.id, "result"];
        let call = Call::new(names, Ok(Payload::default()), self.workflow.result.decoder);
        loop {
            // A read is not ordered, so it cannot hold back a later signal.
            match self.client.read(call.clone()).await {
                Err(error) if error.is_platform(&["DEADLINE_EXCEEDED"]) && !fails_run(&error) => {}
                result => return result,
            }
        }
    }

    /// Reads the run's status.
    pub async fn status(&self) -> Result<RunStatus> {
        self.client.call(Call::json(self.workflow.name, &self.id, "status", &())).await
    }

    /// Like [`status`](Self::status), but also reads the run's warnings and unread signals.
    pub async fn details(&self) -> Result<RunDetails> {
        self.client.call(Call::json(self.workflow.name, &self.id, "status", &())).await
    }

    /// Reads the JSON value that the function has set with [`set_status`](super::Workflow::set_status).
    pub async fn custom_status<S: DeserializeOwned>(&self) -> Result<Option<S>> {
        self.client.call(Call::json(self.workflow.name, &self.id, "customStatus", &())).await
    }

    /// Like [`custom_status`](Self::custom_status), with any codec. A status that is not set is read as an empty message.
    pub async fn custom_status_with<S>(&self, codec: Codec<S>) -> Result<S> {
        let names = [self.workflow.name, &self.id, "customStatus"];
        self.client.call(Call::new(names, Ok(Payload::default()), codec.decoder)).await
    }

    /// Returns the status once the run exists, and again after changes, until the stream is dropped.
    pub async fn watch_status<S: DeserializeOwned + Send + 'static>(
        &self,
    ) -> Result<BoxStream<'static, Result<StatusUpdate<S>>>> {
        let query =
            Query::<Page<_>>::json(self.workflow.name, "runStatus", &json!({"id": self.id}));
        let pages = self.client.watch(query).await?;
        Ok(pages.try_filter_map(|mut page| ready(Ok(page.rows.pop()))).boxed())
    }

    /// Starts the run unless it exists, and sends it a signal. An existing run ignores the input.
    pub async fn signal_with_start<T>(
        &self,
        signal: Signal<'_, T>,
        value: &T,
        input: &I,
    ) -> Result<Started> {
        self.client.call(self.workflow.signal_with_start(&self.id, signal, value, input)).await
    }

    /// Sends a signal, which the run keeps until it waits for it.
    pub async fn signal<T>(&self, signal: Signal<'_, T>, value: &T) -> Result<()> {
        self.client.call(self.workflow.signal(&self.id, signal, value)).await
    }

    /// Cancels the run, which then compensates.
    pub async fn cancel(&self, reason: &str) -> Result<()> {
        let argument = json!({"reason": reason});
        self.client.call(Call::json(self.workflow.name, &self.id, "cancel", &argument)).await
    }
}
