//! Converts host protocol messages into the data plane's types. See [`crate::convert`] for the conversions that other
//! services share.

mod runs;
mod streams;
mod workflow;

use std::collections::HashMap;

use bytes::Bytes;
use callboard_proto::{
    host::v1::{TurnCall, TurnMessage, TurnResult, turn_result},
    types::v1 as pb,
};
use callboard_statestore::StateBlob;
use callboard_transport::status;
use callboard_types::{
    Action, ActorId, CallError, Durability, ErrorKind, Kind, Millis, TypeDefinition, TypeSettings,
    annotations::{Annotations, JsonSchemas},
    error::MARK_REPLY,
    host_settings::{ActionSettings, HostSettings},
    limits,
    queries::{LOG_ACTION, QUERY_ACTION},
    settings::{Deliver, History, Pool, RECEIVE_ACTION, Subscription, Timer},
};

use crate::{
    activation::machine::TurnCompletion, budget::Budget, call::StreamedMessage,
    workers::SessionCall,
};

pub use runs::{called_by, expand_workflow, protect_starts};
pub use streams::expand_stream;
pub use workflow::check_action;

pub use crate::convert::*;

pub(super) fn tags_from_proto(tags: HashMap<String, String>) -> Bytes {
    if tags.is_empty() {
        return Bytes::new();
    }
    let mut pairs: Vec<(String, String)> = tags.into_iter().collect();
    pairs.sort();
    postcard::to_vec(&pairs).expect("plain data always encodes").into()
}

/// Converts a host's turn result, and generates the request ids of its side effects. A result without an outcome
/// violates the protocol and fails the turn.
#[must_use]
pub fn turn_completion(result: TurnResult, now: Millis) -> TurnCompletion {
    let outcome = match result.outcome {
        Some(turn_result::Outcome::Reply(payload)) => Some(Ok(payload_from_proto(Some(payload)))),
        Some(turn_result::Outcome::Error(error)) => Some(Err(host_error(error))),
        Some(turn_result::Outcome::Cancelled(_)) => None,
        None => Some(Err(CallError::new(
            ErrorKind::InvalidHostAnswer,
            "the host returned a turn result without an outcome; nothing was applied. Update the host's SDK",
        ))),
    };
    TurnCompletion {
        outcome,
        state: result.state.map(|state| StateBlob {
            content_type: state.content_type,
            type_url: state.type_url,
            // Copy the state, because a slice would keep the whole message in memory for as long as the actor is
            // active.
            data: Bytes::copy_from_slice(&state.data),
        }),
        tags: result.tags.map(|tags| tags_from_proto(tags.values)),
        workflow: result.workflow.and_then(|from| workflow::workflow(from, now)),
        metadata: (!result.reply_metadata.is_empty()).then(|| Box::new(result.reply_metadata)),
        stack_trace: result.stack_trace,
    }
}

/// Converts a message of a streaming action.
#[must_use]
pub fn streamed_message(message: TurnMessage, memory: &Budget) -> StreamedMessage {
    StreamedMessage::new(
        message.turn_id,
        payload_from_proto(message.payload),
        message.reply_metadata,
        memory,
    )
}

/// Converts the error of a failed turn.
///
/// Most errors are attributed to the action. A platform error counts as an uncaught exception, for example if it comes
/// from a call that the action made. Two kinds remain platform errors: an exceeded size limit, and a host that did not
/// understand the turn.
fn host_error(mut error: pb::CallError) -> CallError {
    // Remove any reply metadata. If the action rethrew another actor's error, that metadata was addressed to the action
    // and must not reach its caller.
    error.reply_metadata.clear();
    error.metadata.retain(|name, _| !name.starts_with(MARK_REPLY));
    // Report an oversized state or payload as a platform error, not as a crash. A crashed action may be retried, but a
    // retry would only exceed the size limit again.
    let too_large = [ErrorKind::StateTooLarge, ErrorKind::PayloadTooLarge].map(ErrorKind::reason);
    if (error.crashed || !error.from_actor) && too_large.contains(&error.reason.as_str()) {
        return status::from_proto(pb::CallError { from_actor: false, ..error });
    }
    if error.from_actor {
        return status::from_proto(error);
    }
    let original = status::from_proto(error.clone());
    if original.is_host_mismatch() {
        return original;
    }
    // The action has rethrown the error of a nested call. This advice was about that call, and requests no retry of the
    // action.
    if error.retry() == pb::Retry::SameId {
        error.set_retry(pb::Retry::Never);
    }
    status::from_proto(pb::CallError { from_actor: true, crashed: true, ..error })
}

/// Converts a call that a turn makes.
///
/// # Errors
/// Fails if the target, action, argument, metadata or request id is invalid.
pub fn session_call(call: TurnCall) -> Result<SessionCall, CallError> {
    let target = target(&call.target.unwrap_or_default())?;
    check_size(call.payload.as_ref().map_or(0, |payload| payload.data.len()))?;
    check_metadata(&call.metadata)?;
    if !call.request_id.is_empty() {
        check_request_id(&call.request_id)?;
    }
    if !matches!(call.action.as_str(), QUERY_ACTION | LOG_ACTION) {
        check_not_internal(&call.action)?;
    }
    Ok(SessionCall {
        turn_id: call.turn_id,
        call_index: call.call_index,
        target,
        action: call.action,
        argument: payload_from_proto(call.payload),
        timeout_ms: call.timeout_ms,
        metadata: call.metadata,
        request_id: call.request_id,
    })
}

/// Parses the target of a turn's call. An empty system or key stays empty, and the worker fills it in from the calling
/// actor and the catalog.
fn target(from: &pb::ActorId) -> Result<ActorId, CallError> {
    let key = if from.key.is_empty() { &from.r#type } else { &from.key };
    let mut target = ActorId::parse(system_or_default(&from.system), &from.r#type, key)?;
    if from.system.is_empty() {
        target.system = "".into();
    }
    if from.key.is_empty() {
        target.key = "".into();
    }
    Ok(target)
}

/// Converts a type definition from a host, and fills in the defaults.
///
/// # Errors
/// Returns `InvalidArgument` for an unknown kind or durability, or for invalid actions or settings.
pub fn definition(from: pb::ActorTypeDefinition) -> Result<TypeDefinition, CallError> {
    let mut to = TypeDefinition::new(&from.name);
    let unknown = |what: &str, number: i32| {
        CallError::new(
            ErrorKind::InvalidArgument,
            format!("type {}: {what} {number} is unknown; upgrade the server", from.name),
        )
    };
    to.kind = match pb::Kind::try_from(from.kind) {
        Ok(pb::Kind::Named) => Kind::Named,
        Ok(pb::Kind::Unnamed | pb::Kind::Unspecified) => Kind::Unnamed,
        Ok(pb::Kind::Pooled) => Kind::Pooled,
        Err(_) => return Err(unknown("kind", from.kind)),
    };
    to.durability = match pb::Durability::try_from(from.durability) {
        // A pool has no state.
        Ok(pb::Durability::Unspecified) if to.kind == Kind::Pooled => Durability::Volatile,
        Ok(pb::Durability::Durable | pb::Durability::Unspecified) => Durability::Durable,
        Ok(pb::Durability::Snapshot) => Durability::Snapshot,
        Ok(pb::Durability::Volatile) => Durability::Volatile,
        Err(_) => return Err(unknown("durability", from.durability)),
    };
    to.settings = settings(&from, to.kind)?;
    to.annotations = annotations(&from)?;
    for action in from.actions {
        let name = action.name.clone();
        let action = Action {
            input_type: action.input_type,
            output_type: action.output_type,
            read_only: action.read_only,
            speculation_off: action.speculation_off,
        };
        if to.actions.insert(name.clone(), action).is_some() {
            let message = format!("type {}: action {name} is listed twice", from.name);
            return Err(CallError::new(ErrorKind::InvalidArgument, message));
        }
    }
    let or_default = |given: u64, default: u64| if given == 0 { default } else { given };
    to.idle_timeout_ms = or_default(from.idle_timeout_ms, to.idle_timeout_ms);
    if from.outcomes_ms > limits::OUTCOME_WINDOW_MAX_MS.unsigned_abs() {
        let message = format!("type {}: outcomes can be retained for at most 7 days", from.name);
        return Err(CallError::new(ErrorKind::InvalidArgument, message));
    }
    to.snapshot_interval_ms = match to.durability {
        // For durable types, this field holds the outcome retention.
        Durability::Durable => or_default(from.outcomes_ms, to.snapshot_interval_ms),
        _ => or_default(from.snapshot_interval_ms, to.snapshot_interval_ms),
    };
    to.turn_timeout_ms = or_default(from.turn_timeout_ms, to.turn_timeout_ms);
    if from.mailbox_limit > 0 {
        to.mailbox_limit = from.mailbox_limit;
    }
    to.shards = match (to.kind, from.shards) {
        (Kind::Named, _) => 1,
        (Kind::Pooled, _) => to.settings.pool.map_or(1, |pool| pool.max),
        (Kind::Unnamed, 0) => limits::SHARDS_DEFAULT,
        (Kind::Unnamed, given) => given,
    };
    to.state_type = from.state_type;
    to.service = from.service;
    to.speculation_off = from.speculation_off;
    Ok(to)
}

fn annotations(from: &pb::ActorTypeDefinition) -> Result<Annotations, CallError> {
    let schema = |part: &str, text: &str| {
        let is_schema =
            |json| matches!(json, serde_json::Value::Object(_) | serde_json::Value::Bool(_));
        if text.is_empty() || serde_json::from_str(text).is_ok_and(is_schema) {
            return Ok(text.into());
        }
        let message = format!("type {}: the JSON schema of {part} is not a JSON object", from.name);
        Err(CallError::new(ErrorKind::InvalidArgument, message))
    };
    let state_schema = schema("the state", &from.state_json_schema)?;
    let mut to = Annotations { state_schema, ..Annotations::default() };
    for action in &from.actions {
        to.internal.extend(action.internal.then(|| action.name.clone()));
        let schemas = JsonSchemas {
            argument: schema(&action.name, &action.input_json_schema)?,
            reply: schema(&action.name, &action.output_json_schema)?,
        };
        if schemas != JsonSchemas::default() {
            to.schemas.insert(action.name.clone(), schemas);
        }
    }
    Ok(to)
}

/// Converts the runtime settings that a host declares for a type.
///
/// # Errors
/// Returns `InvalidArgument` if an action's retry policy is out of range.
pub fn host_settings(from: &pb::ActorTypeDefinition) -> Result<HostSettings, CallError> {
    let mut to = HostSettings { state_version: from.state_version, ..HostSettings::default() };
    let of_runs = from.workflow.as_ref().map(|workflow| workflow.retention_ms);
    to.retention_ms = of_runs.or(from.stream.map(|stream| stream.retention_ms)).unwrap_or(0);
    to.signals =
        from.workflow.iter().flat_map(|it| &it.signals).map(|it| it.name.clone()).collect();
    for action in &from.actions {
        let policy = action.retry.as_ref();
        if policy.is_none() && action.turn_timeout_ms == 0 && !action.streaming {
            continue;
        }
        let retry = callboard_workflow::retry_policy(policy);
        let reasons = policy.map(|policy| policy.reasons.clone()).unwrap_or_default();
        let fits = retry.attempts_max <= limits::RETRY_ATTEMPTS_MAX
            && retry.pause_ms.max(retry.pause_max_ms) <= limits::RETRY_PAUSE_MAX_MS
            && reasons.len() <= limits::RETRY_REASONS_MAX;
        if !fits {
            let message = format!(
                "type {}: the retry policy of action {} is out of range: a policy may have at most {} attempts, at \
                 most one day between attempts, and at most {} error reasons to retry",
                from.name,
                action.name,
                limits::RETRY_ATTEMPTS_MAX,
                limits::RETRY_REASONS_MAX
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, message));
        }
        let turn_timeout_ms = action.turn_timeout_ms;
        let settings =
            ActionSettings { retry, reasons, turn_timeout_ms, streaming: action.streaming };
        to.actions.insert(action.name.clone(), settings);
    }
    Ok(to)
}

/// Converts the settings of a definition, and fills in the defaults.
fn settings(from: &pb::ActorTypeDefinition, kind: Kind) -> Result<TypeSettings, CallError> {
    let timer = |timer: &pb::TimerDefinition| Timer {
        action: timer.action.clone(),
        interval_ms: timer.interval_ms,
    };
    let subscription = |given: &pb::ChannelSubscription| {
        let deliver = match pb::Deliver::try_from(given.deliver) {
            Ok(pb::Deliver::Unspecified) if kind == Kind::Named => Deliver::Every,
            Ok(pb::Deliver::Unspecified | pb::Deliver::Active) => Deliver::Active,
            Ok(pb::Deliver::Every) => Deliver::Every,
            Err(_) => {
                let text = format!(
                    "type {}: delivery mode {} is unknown; upgrade the server",
                    from.name, given.deliver
                );
                return Err(CallError::new(ErrorKind::InvalidArgument, text));
            }
        };
        let action = match given.action.as_str() {
            "" => RECEIVE_ACTION.to_owned(),
            action => action.to_owned(),
        };
        Ok(Subscription { channel: given.channel.clone(), action, deliver })
    };
    let bounds = (from.pool_min, from.pool_max);
    let max = if bounds.1 == 0 { limits::POOL_DEFAULT } else { bounds.1 };
    let is_pool = kind == Kind::Pooled || bounds != (0, 0);
    Ok(TypeSettings {
        timers: from.timers.iter().map(timer).collect(),
        subscriptions: from.subscriptions.iter().map(subscription).collect::<Result<_, _>>()?,
        pool: is_pool.then_some(Pool { min: bounds.0, max }),
        history: History { revisions: from.history_revisions, age_ms: from.history_age_ms },
    })
}
