//! The built-in actions of a workflow, and the messages between its actors.

use callboard_proto::{
    host::v1::{StepUpdate, StepUpdateResult},
    types::v1 as pb,
};
use callboard_types::{
    CallError, ErrorKind, Millis, TypeDefinition,
    access::PRINCIPAL_ENTRY,
    limits,
    workflows::{self, *},
};
use callboard_workflow::{
    Address, Context, LIMITER_PREFIX, Limiter, MESSAGE_ACTION, Message, Metadata, Repeats, Run,
    SEED_ENTRY, STEP_UPDATE_ACTION, Start, Status, Value, Waiter, fork, id_suffix,
};
use prost::Message as _;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Role, WorkflowActor, signal_with_start};
use crate::{
    call::{Call, generate_id},
    deliveries::awaited::{WAITER_ENTRY, value_of},
    transcode::{JSON, PROTOBUF, has_content_type},
};

/// The successful result of an action.
#[derive(Debug)]
pub(in crate::activation) enum Answer {
    Reply(Value),
    /// The caller waits for the run's outcome.
    Wait,
    /// The call is passed on to `start` of the run with this id.
    Start(String),
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Cancellation {
    reason: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fork {
    from: String,
    before: String,
}

#[derive(Serialize)]
struct Started<'a> {
    id: &'a str,
    status: Option<Status>,
    created: bool,
    #[serde(flatten)]
    repeats: Option<Repeats>,
}

/// Returns true if the action's outcome is stored for retries, or `None` if the workflow has no such action. The other
/// actions are idempotent.
pub(in crate::activation) fn is_deduplicated(
    definition: &TypeDefinition,
    action: &str,
) -> Option<bool> {
    if matches!(action, RUN | RESULT | STATUS | CUSTOM_STATUS | MESSAGE_ACTION | STEP_UPDATE_ACTION)
    {
        return Some(false);
    }
    let is_known = action == SIGNAL_WITH_START
        || definition.actions.contains_key(action)
        || workflows::is_undeclared_signal(definition.actions.keys().map(String::as_str), action);
    (is_known && action != EXECUTE).then_some(true)
}

/// Runs a call. `seed` differs from that of every earlier call that has created a run with this id.
pub(in crate::activation) fn handle(
    actor: &mut WorkflowActor,
    cx: &mut Context<'_>,
    call: &Call,
    seed: &str,
) -> Result<Answer, CallError> {
    let id = cx.actor[2];
    let action = call.action.as_str();
    let none = |()| Answer::Reply(Value::default());
    check(actor, cx.actor, call)?;
    match action {
        MESSAGE_ACTION => return on_message(actor, cx, call, seed).map(none),
        STEP_UPDATE_ACTION => return on_update(actor, cx, call).map(Answer::Reply),
        SIGNAL_WITH_START => {
            let pb::SignalWithStart { signal: name, value, input } =
                signal_with_start::parse(&call.argument)?;
            let input = Value(input.unwrap_or_default());
            let is_new = actor.run().is_none() && start(actor, cx, (call, input), None, seed)?;
            let run = actor.run_mut().ok_or_else(|| unknown_run(cx.actor))?;
            signal(run, cx, call, &name, Value(value.unwrap_or_default()))?;
            return Ok(started(actor, id, is_new, None));
        }
        START_NEW => {
            let given = call.metadata.get(SEED_ENTRY).filter(|_| call.caller().is_some());
            let suffix = given.map_or_else(|| generate_id(Millis(cx.now.wall)), |it| id_suffix(it));
            return new_id(id, &suffix).map(Answer::Start);
        }
        START | RUN => {
            let input = value_of(call.argument.clone());
            if let Some((run, sender)) = actor.run().zip(telling_run(call)) {
                run.on_told_to_start(cx, &sender, &input);
            }
            let is_new = start(actor, cx, (call, input), None, seed)?;
            return Ok(if action == RUN { Answer::Wait } else { started(actor, id, is_new, None) });
        }
        FORK => {
            return start_fork(actor, cx, call, seed).map(|it| started(actor, id, true, Some(it)));
        }
        _ => {}
    }
    let run = actor.run_mut().ok_or_else(|| unknown_run(cx.actor))?;
    let by = principal(call);
    let reason = || argument(call).map(|it: Cancellation| it.reason.unwrap_or_default());
    match action {
        RESULT => Ok(Answer::Wait),
        STATUS => Ok(Answer::Reply(run.state().summary(id))),
        CUSTOM_STATUS => Ok(Answer::Reply(run.state().encoded_status())),
        CANCEL => run.cancel(cx, &reason()?, by).map(none),
        TERMINATE => run.terminate(cx, &reason()?, by).map(none),
        RETRY => run.retry(cx, &argument(call)?, by).map(|it| Answer::Reply(Value::json(&it))),
        _ => {
            let name = action.strip_prefix(SIGNAL_PREFIX).unwrap_or(action);
            signal(run, cx, call, name, value_of(call.argument.clone())).map(none)
        }
    }
}

/// Returns the run that has sent a start with a tell.
fn telling_run(call: &Call) -> Option<Address> {
    let is_tell =
        call.metadata.contains_key(SEED_ENTRY) && !call.metadata.contains_key(WAITER_ENTRY);
    let sender = call.caller().filter(|_| is_tell)?;
    Some(Address {
        system: sender.system.to_string(),
        r#type: sender.actor_type.to_string(),
        key: sender.key.to_string(),
    })
}

fn principal(call: &Call) -> &str {
    call.metadata.get(PRINCIPAL_ENTRY).map_or("", String::as_str)
}

fn signal(
    run: &mut Run,
    cx: &mut Context<'_>,
    call: &Call,
    name: &str,
    value: Value,
) -> Result<(), CallError> {
    run.signal(cx, name, value, principal(call)).map_err(|error| match error.kind {
        ErrorKind::QuotaExceeded => retried_if_delivery(call, error),
        _ => error,
    })
}

fn on_update(
    actor: &mut WorkflowActor,
    cx: &mut Context<'_>,
    call: &Call,
) -> Result<Value, CallError> {
    let mut update =
        StepUpdate::decode(call.argument.data.clone()).map_err(|error| invalid(call, &error))?;
    // The call may have waited for the run's new owner.
    let waited_ms = u64::try_from(cx.now.real().saturating_sub(call.created_at.0)).unwrap_or(0);
    update.report_age_ms = update.report_age_ms.map(|it| it.saturating_add(waited_ms));
    let result = match actor.run_mut() {
        Some(run) => run.on_update(cx, update),
        None => StepUpdateResult { stop: true, done: true, ..StepUpdateResult::default() },
    };
    let data = result.encode_to_vec().into();
    Ok(Value(pb::Payload { content_type: PROTOBUF.into(), type_url: String::new(), data }))
}

fn check(actor: &WorkflowActor, [system, _, id]: [&str; 3], call: &Call) -> Result<(), CallError> {
    let action = call.action.as_str();
    if let Role::Unusable(problem) = &actor.role {
        let text = format!("the run {id:?} cannot be used, because {problem}");
        return Err(retried_if_delivery(call, CallError::new(ErrorKind::RunBlocked, text)));
    }
    // The gateway checks the permission only for direct calls.
    if OPERATOR_ACTIONS.contains(&action) && call.delivery && call.lineage.is_none() {
        let text = format!("the action {action} cannot be scheduled; call it directly");
        return Err(CallError::new(ErrorKind::PermissionDenied, text));
    }
    if action == SIGNAL_WITH_START
        && call.caller().map_or(call.delivery, |it| *it.system != *system)
    {
        let text = format!(
            "the action {action} cannot be scheduled, or called by an actor of another system; use `start` and then the signal"
        );
        return Err(CallError::new(ErrorKind::PermissionDenied, text));
    }
    if matches!(action, RUN | RESULT) && call.delivery {
        let text = format!(
            "the action {action} needs a caller that waits for it. Use `start`, or in a workflow use `child`"
        );
        return Err(CallError::new(ErrorKind::InvalidArgument, text));
    }
    Ok(())
}

/// Makes the sender of a delivery keep it, and try again later.
fn retried_if_delivery(call: &Call, error: CallError) -> CallError {
    CallError { kind: if call.delivery { ErrorKind::MailboxFull } else { error.kind }, ..error }
}

pub(in crate::activation) fn unknown_run([_, workflow, id]: [&str; 3]) -> CallError {
    let text = format!(
        "the workflow {workflow} has no run {id:?}: it was never started, was deleted, or its retention has ended"
    );
    CallError::new(ErrorKind::UnknownRun, text)
}

fn check_id(id: &str) -> Result<(), CallError> {
    if !id.starts_with(LIMITER_PREFIX) && id.len() <= limits::KEY_BYTES_MAX {
        return Ok(());
    }
    let limit = limits::KEY_BYTES_MAX;
    let text =
        format!("a run's id must have at most {limit} bytes, and not begin with {LIMITER_PREFIX}");
    Err(CallError::new(ErrorKind::InvalidActorKey, text))
}

fn new_id(prefix: &str, unique: &str) -> Result<String, CallError> {
    let id = format!("{prefix}-{unique}");
    check_id(&id).map(|()| id)
}

fn started(actor: &WorkflowActor, id: &str, is_new: bool, repeats: Option<Repeats>) -> Answer {
    let status = actor.run().map(|run| run.state().status);
    Answer::Reply(Value::json(&Started { id, status, created: is_new, repeats }))
}

/// Starts the run, unless it exists. Returns true if it is new.
fn start(
    actor: &mut WorkflowActor,
    cx: &mut Context<'_>,
    (call, input): (&Call, Value),
    parent: Option<Waiter>,
    seed: &str,
) -> Result<bool, CallError> {
    check_id(cx.actor[2])?;
    if let Some(run) = actor.run_mut() {
        return run.check_input(cx, &input).map(|()| false);
    }
    let mut metadata: Metadata = call.metadata.clone().into_iter().collect();
    metadata.remove(WAITER_ENTRY);
    let given = metadata.remove(SEED_ENTRY).filter(|_| call.caller().is_some());
    let seed = given.unwrap_or_else(|| seed.to_owned());
    actor.role = Role::Run(Run::start(cx, Start { input, metadata, parent, seed }).into());
    Ok(true)
}

/// Returns the id of the run that a call forks.
pub(super) fn fork_source(call: &Call) -> Option<String> {
    let request: Fork = (call.action == FORK).then(|| argument(call).ok())??;
    check_id(&request.from).ok().map(|()| request.from)
}

fn start_fork(
    actor: &mut WorkflowActor,
    cx: &mut Context<'_>,
    call: &Call,
    seed: &str,
) -> Result<Repeats, CallError> {
    let request: Fork = argument(call)?;
    check_id(cx.actor[2]).and(check_id(&request.from))?;
    let Some((_, source)) = actor.source.take().filter(|_| actor.run().is_none()) else {
        let text =
            format!("the run {:?} already exists; choose another id for the fork", cx.actor[2]);
        return Err(CallError::new(ErrorKind::RunConflict, text));
    };
    let source = source.map_err(|error| {
        let text = format!("the journal of the run {:?} cannot be read: {error}", request.from);
        CallError::new(ErrorKind::InvalidArgument, text)
    })?;
    let (run, repeats) = fork(cx, (&request.from, source), &request.before, seed)?;
    actor.role = Role::Run(run.into());
    Ok(repeats)
}

fn on_message(
    actor: &mut WorkflowActor,
    cx: &mut Context<'_>,
    call: &Call,
    seed: &str,
) -> Result<(), CallError> {
    let message =
        serde_json::from_slice(&call.argument.data).map_err(|error| invalid(call, &error))?;
    if matches!((&actor.role, &message), (Role::Absent, Message::Acquire(_))) {
        actor.role = Role::Limiter(Limiter::default());
    }
    match (&mut actor.role, message) {
        (Role::Run(run), message) => run.on_message(cx, message)?,
        (_, Message::StartChild(parent, input) | Message::RetryChild(parent, input, _)) => {
            start(actor, cx, (call, input), Some(parent), seed)?;
        }
        (_, Message::AwaitChild(_)) => return Err(unknown_run(cx.actor)),
        (Role::Limiter(limiter), message) => limiter.on_message(cx, message)?,
        (_, Message::Grant(permit)) => {
            cx.changes.calls.push(Message::Decline(permit.ticket).to(permit.actor));
        }
        _ => {}
    }
    Ok(())
}

/// Reads the JSON argument of a built-in action. A protobuf service calls these actions without one.
fn argument<T: DeserializeOwned + Default>(call: &Call) -> Result<T, CallError> {
    if call.argument.data.is_empty() || !has_content_type(&call.argument.content_type, JSON) {
        return Ok(T::default());
    }
    let parsed: Result<Option<T>, _> = serde_json::from_slice(&call.argument.data);
    parsed.map(Option::unwrap_or_default).map_err(|error| invalid(call, &error))
}

fn invalid(call: &Call, error: &dyn std::error::Error) -> CallError {
    let text = format!("the argument of {} is invalid: {error}", call.action);
    CallError::new(ErrorKind::InvalidArgument, text)
}
