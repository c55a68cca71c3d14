//! Runs a turn on a JSON endpoint.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use callboard::raw;
use callboard_proto::types::v1::{CallError, Retry};
use tokio::sync::Semaphore;

use super::{
    callbacks::{Callbacks, Grant, RunningTurn},
    execution::Execution,
    redeploy::Names,
    result::{Before, TurnResult},
    turn::{Turn, WorkflowExecution},
    value::Value,
    version_check::VersionCheck,
};
use crate::{
    endpoint::{Endpoint, Fault},
    errors::{unreadable_argument, unreadable_state},
    exchange::{Exchange, OnClose},
    hosting::RunTurn,
    payload,
};

/// The minor version of the host protocol whose workflow requests have a JSON form.
const PROTOCOL_MINOR: u32 = 5;
/// The metadata entry that makes the node count the error of an execution as a crash of its host.
const DISCONNECTED_ENTRY: &str = "hostDisconnected";

/// Relays the turns of one manifest's types.
pub(super) struct Relay {
    /// The state version of each type.
    pub(super) versions: HashMap<String, u32>,
    pub(super) names: Arc<Names>,
    pub(super) version_check: Option<VersionCheck>,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) limit: Arc<Semaphore>,
    pub(super) callbacks: Arc<Callbacks>,
}

impl Relay {
    fn before<'a>(&self, input: &'a raw::TurnInput) -> Result<Before<'a>, CallError> {
        let stored = input.state.as_ref();
        let unreadable = |cause: String| unreadable_state(&cause);
        Ok(Before {
            state: Value::read(stored).map_err(unreadable)?,
            state_version: stored.map_or(Ok(0), payload::state_version).map_err(unreadable)?,
            declared_version: self
                .versions
                .get(&input.handle.actor().r#type)
                .copied()
                .unwrap_or_default(),
            tags: &input.tags,
        })
    }

    /// Sends an execution only once, because the node would take a second call of the function for part of the first.
    async fn execute(
        &self,
        execution: &Execution,
        grant: Grant,
        body: Bytes,
        before: &Before<'_>,
    ) -> Result<raw::TurnOutput, Fault> {
        let endpoint = Arc::clone(&self.endpoint);
        let response = raw::spawn_on_drop(async move {
            let RunningTurn { exchange, execution, names, .. } = &*grant.turn;
            let execution = execution.as_ref().expect("the turn is an execution");
            tokio::select! {
                response = exchange.send(&endpoint, body, OnClose::Fail) => response,
                fault = execution.relay(exchange, names) => Err(fault),
            }
        });
        let output = match response.await {
            Err(fault @ Fault::Closed(_)) => {
                let mut error = fault.into_error(&self.endpoint.url);
                error.metadata.insert(DISCONNECTED_ENTRY.into(), "true".into());
                return Ok(raw::TurnOutput::error(error));
            }
            response => read_result(&response?, before)?,
        };
        let has_effects = output.workflow.as_ref().is_some_and(|it| *it != <_>::default());
        let mistake = if has_effects || output.state.is_some() || output.tags.is_some() {
            "returned a state, tags or side effects from a workflow; use its operations instead"
        } else if output.outcome.is_ok() && !execution.is_finished() {
            "returned a workflow's result before its request `finish` was accepted"
        } else {
            return Ok(output);
        };
        Err(Fault::BadResponse(mistake.to_owned()))
    }
}

impl RunTurn for Relay {
    async fn run(&self, input: &raw::TurnInput) -> Result<raw::TurnOutput, CallError> {
        let before = self.before(input)?;
        let turn = input.handle.turn();
        let argument =
            Value::read(turn.payload.as_ref()).map_err(|cause| unreadable_argument(&cause))?;
        let exchange = Exchange::begin(&self.limit, input.handle.clone()).await;
        if let Some(check) = self.version_check.as_ref().filter(|_| turn.execution.is_some()) {
            let checked = Box::pin(check.run(&exchange)).await;
            checked.map_err(|fault| fault.into_error(&self.endpoint.url))?;
        }
        let grant = self.callbacks.grant(exchange, Arc::clone(&self.names));
        let running = Arc::clone(&grant.turn);
        let exchange = &running.exchange;
        let request = Turn {
            actor: input.handle.actor().into(),
            action: &turn.action,
            argument: argument.as_ref(),
            state: before.state.as_ref(),
            state_version: before.state_version,
            tags: before.tags,
            metadata: turn.metadata.iter().collect(),
            caller: turn.caller.as_ref().map(Into::into),
            read_only: turn.read_only,
            request_id: &turn.request_id,
            idempotency_key: input.handle.idempotency_key(),
            attempt: turn.attempt,
            created_at_ms: turn.created_at_ms,
            timeout_ms: exchange.timeout.as_millis(),
            clock_offset_ms: input.handle.clock_offset().as_millis(),
            epoch: input.handle.epoch(),
            revision: turn.revision,
            callback_url: &grant.url,
            execution: turn.execution.as_ref().map(|_| WorkflowExecution {
                value_bytes_max: input.handle.payload_bytes_max(),
                protocol_minor: PROTOCOL_MINOR,
            }),
        };
        let body = serde_json::to_vec(&request).expect("plain data encodes").into();
        let result = if let Some(execution) = &running.execution {
            // The box keeps the future of an ordinary turn small.
            Box::pin(self.execute(execution, grant, body, &before)).await
        } else {
            let response = exchange.send(&self.endpoint, body, OnClose::Resend);
            response.await.and_then(|body| read_result(&body, &before))
        };
        let mut output = result
            .unwrap_or_else(|fault| raw::TurnOutput::error(fault.into_error(&self.endpoint.url)));
        if running.has_called() {
            output.outcome = output.outcome.map_err(propagated);
        }
        self.names.prepare_result(exchange, &output).await;
        Ok(output)
    }
}

/// Converts the error of a turn that has made nested calls. It must not tell the caller that nothing was run.
fn propagated(mut error: CallError) -> CallError {
    if (error.crashed || !error.from_actor) && error.retry() == Retry::Safe {
        error.set_retry(Retry::SameId);
    }
    callboard::Error::from(error).into_turn_error()
}

fn read_result(body: &[u8], before: &Before<'_>) -> Result<raw::TurnOutput, Fault> {
    let body = crate::without_bom(body);
    let result = super::parse::<TurnResult>(body).and_then(|result| result.into_output(before));
    result.map_err(|cause| Fault::of_body(body, "a valid result", &cause))
}
