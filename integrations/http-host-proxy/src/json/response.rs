//! The responses to a workflow function's requests, and their conversion from the host protocol.

use callboard_proto::{
    host::v1::{self as proto, workflow_response::Response},
    types::v1::Payload,
};
use serde::Serialize;

use super::{failure::Failure, value::Value};

/// The response of `CALLBACK_URL/workflow`.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct WorkflowResponse {
    /// The position of this response in the node's order, from 0. Omitted with `repeat`.
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    /// When the operation ended, in Unix milliseconds. Omitted with `repeat`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_at_ms: Option<i64>,
    /// The principal that sent a received signal. Omitted if authentication is off.
    #[serde(skip_serializing_if = "Option::is_none")]
    sender: Option<String>,
    /// The class with which a step or a child has reported the error.
    #[serde(skip_serializing_if = "Option::is_none")]
    error_class: Option<String>,
    #[serde(flatten)]
    content: Option<Content>,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum Content {
    Repeat(bool),
    Value(Value),
    Error(Failure),
    Attempt {
        number: u32,
        idempotency_key: String,
        /// The last checkpoint of an earlier attempt.
        #[serde(skip_serializing_if = "Option::is_none")]
        checkpoint: Option<Value>,
    },
    StopWithinMs(u32),
    Undo {
        /// The operation to compensate.
        of: String,
        /// The name of the compensating step or call.
        name: String,
        /// False if the operation failed, but may have taken effect.
        completed: bool,
        /// The idempotency key of the step to compensate.
        idempotency_key: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<Value>,
    },
    TimedOut(bool),
    Winner(String),
    Patched(bool),
    IdleCheck {
        number: u32,
        quick: bool,
    },
}

impl WorkflowResponse {
    pub(super) fn repeat() -> Self {
        Self { content: Some(Content::Repeat(true)), ..Self::default() }
    }

    pub(super) fn idle_check(number: u32, quick: bool) -> Self {
        let content = Some(Content::IdleCheck { number, quick });
        Self { ended_at_ms: Some(0), content, ..Self::default() }
    }

    /// Sets the position among the execution's responses.
    pub(super) fn at(self, sequence: u64) -> Self {
        Self { sequence: Some(sequence), ..self }
    }
}

impl TryFrom<proto::WorkflowResponse> for WorkflowResponse {
    type Error = String;

    fn try_from(from: proto::WorkflowResponse) -> Result<Self, String> {
        let read = |value: Option<Payload>| {
            Value::read(value.as_ref()).map_err(|cause| format!("the operation's result {cause}"))
        };
        let content = match from.response {
            None => None,
            Some(Response::Value(value)) => read(Some(value))?.map(Content::Value),
            Some(Response::Error(error)) => Some(Content::Error(error.into())),
            Some(Response::Attempt(proto::StepAttempt { number, idempotency_key, checkpoint })) => {
                // The attempt must start even if a host in another language has left a checkpoint that is not JSON.
                let checkpoint = read(checkpoint).ok().flatten();
                Some(Content::Attempt { number, idempotency_key, checkpoint })
            }
            Some(Response::StopWithinMs(millis)) => Some(Content::StopWithinMs(millis)),
            Some(Response::Undo(proto::UndoOperation { of, name, value, idempotency_key })) => {
                let completed = value.is_some();
                Some(Content::Undo { of, name, completed, idempotency_key, value: read(value)? })
            }
            Some(Response::TimedOut(_)) => Some(Content::TimedOut(true)),
            Some(Response::Winner(branch)) => Some(Content::Winner(branch)),
            Some(Response::Patched(is_new)) => Some(Content::Patched(is_new)),
        };
        let sender = Some(from.sender).filter(|it| !it.is_empty());
        let error_class = Some(from.error_class).filter(|it| !it.is_empty());
        Ok(Self {
            sequence: None,
            ended_at_ms: Some(from.ended_at_ms),
            sender,
            error_class,
            content,
        })
    }
}
