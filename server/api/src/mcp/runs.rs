//! The tools of a workflow. Each returns the run's id and status, so that no call has to wait for a long run.

use std::fmt::Write as _;

use callboard_data_plane::call::generate_id;
use callboard_proto::gateway::v1::{InvokeRequest, invoke_request::Argument};
use callboard_types::{CallError, ErrorKind, workflows};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};

use super::{
    Context,
    result::{self, Output},
    tool::{Operation, Tool},
};
use crate::openapi::tools::Standalone;

/// How long a call waits for the run's result, in milliseconds. Most clients give up after a minute.
const WAIT_MS: u32 = 5_000;

/// The result of a workflow's tools. The fields without `skip_deserializing` come from the actions of the run.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct RunStatus {
    #[serde(skip_deserializing)]
    id: String,
    status: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waiting: Vec<Value>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    result: Option<Box<RawValue>>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Returns the schema of [`RunStatus`].
pub(super) fn schema(result: &Standalone) -> Standalone {
    let text = json!({ "type": "string" });
    let waiting = json!({ "type": "array", "items": { "type": "object" } });
    let properties = json!({ "id": text, "status": text, "waiting": waiting, "result": result.root, "error": text });
    result.with_root(json!({ "type": "object", "properties": properties }))
}

pub(super) async fn call(
    cx: &Context<'_>,
    (tool, output): (&Tool, &Output),
    (mut id, argument): (String, String),
    mut options: InvokeRequest,
) -> Result<String, CallError> {
    let idempotency_key = std::mem::take(&mut options.request_id);
    if tool.operation == Operation::StartRun {
        id = new_id(cx, &idempotency_key);
    }
    options.actor = Some(tool.actor(&cx.auth, &id)?);
    let request = |action: &str, argument: &str| InvokeRequest {
        action: action.to_owned(),
        argument: Some(Argument::JsonText(argument.to_owned())),
        ..options.clone()
    };
    let status =
        || async { cx.call(request(workflows::STATUS, "null")).await.map(|it| parse(&it)) };
    let mut run = match tool.operation {
        Operation::StartRun => parse(&cx.call(request(workflows::START, &argument)).await?),
        Operation::CancelRun => {
            cx.call(request(workflows::CANCEL, "null")).await?;
            RunStatus { status: "compensating".into(), ..RunStatus::default() }
        }
        _ => status().await?,
    };
    // The run exists now, so the caller must receive its id whatever else fails.
    let timeout_ms =
        if options.timeout_ms == 0 { WAIT_MS } else { options.timeout_ms.min(WAIT_MS) };
    match cx.call(InvokeRequest { timeout_ms, ..request(workflows::RESULT, "null") }).await {
        Ok(json) => {
            run = RunStatus {
                status: "completed".into(),
                result: RawValue::from_string(json).ok(),
                ..RunStatus::default()
            };
        }
        Err(error) => {
            run = status().await.unwrap_or(run);
            // The run may have ended after the wait.
            let is_of_wait =
                error.kind == ErrorKind::DeadlineExceeded && error.from_actor.is_none();
            let error = match is_of_wait && !matches!(&*run.status, "running" | "compensating") {
                true => cx
                    .call(request(workflows::RESULT, "null"))
                    .await
                    .map(|it| run.result = RawValue::from_string(it).ok())
                    .err(),
                false => (!is_of_wait).then_some(error),
            };
            run.error = error.map(|error| format!("{}: {}", error.reason(), error.message));
        }
    }
    run.id = id;
    let json = serde_json::to_string(&run).expect("plain data always encodes");
    Ok(if matches!(&*run.status, "failed" | "blocked") {
        result::of_failure(&json)
    } else {
        result::of_reply(&json, output)
    })
}

fn parse(json: &str) -> RunStatus {
    serde_json::from_str(json).unwrap_or_default()
}

/// Returns the id of a new run. A retry with the same idempotency key finds the run that the same caller has started.
fn new_id(cx: &Context<'_>, idempotency_key: &str) -> String {
    if idempotency_key.is_empty() {
        return generate_id(cx.api.gateway.router().clock().now());
    }
    let hash =
        digest(&SHA256, json!([cx.auth.caller.name(), idempotency_key]).to_string().as_bytes());
    hash.as_ref()[..16].iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
