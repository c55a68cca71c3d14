//! Builds the calls that a running turn makes to other actors, and resolves the targets of its side effects.

use std::sync::Arc;

use callboard_proto::host::v1::{
    StepOperation, WorkflowRequest, step_report::Outcome, workflow_request::Request,
};
use callboard_types::{ActorId, CallError, ErrorKind, Millis, SessionId, Tick, limits, streams};
use callboard_workflow::Asked;

use super::{executor::Executor, round::Round, shards::Shards, table::Entry};
use crate::{
    activation::{
        machine::{CallView, TurnCall, TurnCompletion},
        workflow::invalid_side_effects,
    },
    budget::{Budget, MemoryCategory},
    call::{Call, Lineage, Metadata, ReplyTo, inherit_principal, turn_call_id},
    catalog::Catalog,
    convert,
    insight::{TRACE_CONTEXT, TRACEPARENT},
    session::SessionLink,
    transcode,
    workers::{SessionCall, Slot},
};

/// Handles a call from a running turn to another actor. The calling activation holds the call until its earlier commits
/// are durable, and then sends it.
pub(super) fn on_call(executor: &mut Executor, session: &Arc<SessionLink>, request: SessionCall) {
    let SessionCall { turn_id, call_index, .. } = request;
    let reply_to = ReplyTo::Turn { session: Arc::clone(session), turn_id, call_index };
    let built = executor.table.slot_of_turn(turn_id).and_then(|slot| {
        let caller = executor.actor_id(slot)?;
        let mut request = request;
        let parent = executor.table.get(slot)?.activation.running_as(session.id, turn_id)?;
        continue_span(executor, &caller, &parent, &mut request.metadata);
        let catalog = executor.cx.shards.catalog();
        let round = &executor.cx.round;
        let target = &mut request.target;
        let system = if target.system.is_empty() { &caller.system } else { &target.system };
        let built = if catalog.is_read([system, &target.actor_type, &target.key], &request.action) {
            build_read(round, &caller, parent.call, request)
        } else {
            resolve(catalog, &caller, target)
                .and_then(|()| check_write(catalog, &request))
                .and_then(|()| build(round, caller, parent.call, request))
        };
        Some(built.map(|call| (slot, call)))
    });
    let (slot, TurnCall { target, call }) = match built.unwrap_or_else(|| Err(not_running())) {
        Ok(built) => built,
        Err(error) => return executor.cx.out.reply(reply_to, Err(error)),
    };
    let call = TurnCall { target, call: Call { reply_to, ..call } };
    let result =
        executor.step(slot, |actor, _, fx| actor.on_turn_call(session.id, turn_id, call, fx));
    if let Some(Err(Some(error))) = result {
        tracing::debug!(session = %session.id, %error, "a turn made too many calls");
        session.close();
    }
}

/// Passes the requests of workflow functions to their runs.
pub(super) fn on_workflow_requests(
    executor: &mut Executor,
    session: SessionId,
    requests: Vec<(WorkflowRequest, Option<Box<CallError>>)>,
) {
    for (mut request, mut rejection) in requests {
        let Some(slot) = executor.table.slot_of_turn(request.turn_id) else { continue };
        if let Some(Request::Call(call) | Request::Tell(call)) = &request.request
            && let Some(target) = call.target.as_ref().filter(|target| target.key.is_empty())
            && let Some(own) = executor.actor_id(slot)
        {
            let system = if target.system.is_empty() { &*own.system } else { &target.system };
            let found = executor.cx.shards.catalog().type_of(system, &target.r#type);
            rejection = rejection.or_else(|| found?.only_key().err().map(Box::new));
        }
        prepare_request(executor, slot, &mut request);
        let json = status_as_json(executor, slot, &request);
        executor.step(slot, |actor, env, fx| {
            let asked = Asked::new(request, rejection, json);
            actor.on_workflow_request(env, session, asked, fx);
        });
    }
}

/// Returns the JSON form of a custom status that is a message with a registered descriptor.
fn status_as_json(executor: &Executor, slot: Slot, request: &WorkflowRequest) -> Option<String> {
    let Some(Request::CustomStatus(value)) = &request.request else { return None };
    let is_message =
        !value.type_url.is_empty() && value.data.len() <= limits::CUSTOM_STATUS_BYTES_MAX;
    let value = is_message.then(|| convert::payload_from_proto(Some(value.clone())))?;
    let workflow = executor.cx.shards.actor_type(executor.table.get(slot)?.type_id)?;
    transcode::text(&workflow.runtime, &value).ok()?
}

/// Counts a request's value against the memory budget, makes a call continue the execution's span, and marks the end of a
/// stream.
fn prepare_request(executor: &Executor, slot: Slot, request: &mut WorkflowRequest) {
    if let Some(Request::Call(call) | Request::Tell(call) | Request::Child(call)) =
        &mut request.request
        && let Some((entry, own)) = executor.table.get(slot).zip(executor.actor_id(slot))
        && let Some((.., turn)) = entry.activation.running()
    {
        continue_span(executor, &own, &turn, &mut call.metadata);
    }
    if let Some(Request::Tell(call)) = &mut request.request
        && let Some(target) = call.target.as_ref().filter(|_| call.action == streams::END)
        && let Some(own) = executor.actor_id(slot)
        && let Some(found) = executor.cx.shards.catalog().type_of(&own.system, &target.r#type)
        && found.definition.is_stream()
    {
        call.metadata.insert(callboard_workflow::ENDS_STREAM_ENTRY.to_owned(), String::new());
    }
    if let Some(request) = &mut request.request {
        count_value(&executor.cx.budget, request);
    }
}

fn count_value(budget: &Budget, request: &mut Request) {
    let value = match request {
        Request::Call(call) | Request::Tell(call) | Request::Child(call) => call.payload.as_mut(),
        Request::Report(report) | Request::Step(StepOperation { report: Some(report), .. }) => {
            let Some(Outcome::Value(value)) = &mut report.outcome else { return };
            Some(value)
        }
        Request::Restart(input) => Some(input),
        _ => None,
    };
    if let Some(value) = value {
        value.data = budget.hold(MemoryCategory::Calls, std::mem::take(&mut value.data));
    }
}

/// Makes a call continue the span of a turn, unless the host has chosen another parent.
fn continue_span(executor: &Executor, own: &ActorId, turn: &CallView<'_>, metadata: &mut Metadata) {
    if let Some(ids) =
        executor.stats.span_ids(turn.call, turn.attempts, [&own.actor_type, &own.key])
    {
        metadata.entry(TRACEPARENT.to_owned()).or_insert_with(|| ids.for_host());
    }
}

/// Resolves the targets of a turn's side effects. If one cannot be resolved, the turn fails.
pub(super) fn resolve_outputs(shards: &Shards, entry: &Entry, end: &mut TurnCompletion) {
    let Some(Ok(flow)) = &mut end.workflow else { return };
    if flow.targets().all(|target| !target.key.is_empty()) {
        return;
    }
    let Some(own) = shards.actor_id(entry) else { return };
    let resolved = flow.targets().try_for_each(|target| resolve(shards.catalog(), &own, target));
    if let Err(error) = resolved {
        end.workflow = Some(Err(invalid_side_effects(error)));
    }
}

/// Fills in the omitted parts of a target: the caller's own system, and the key of a type's only actor.
///
/// # Errors
/// `InvalidActorKey` if the key is missing and the type is keyed.
fn resolve(catalog: &Catalog, own: &ActorId, target: &mut ActorId) -> Result<(), CallError> {
    if target.system.is_empty() {
        target.system = Arc::clone(&own.system);
    }
    if target.key.is_empty() {
        target.key = match catalog.type_of(&target.system, &target.actor_type) {
            Some(found) => found.only_key()?,
            // The type is not registered. The call will wait for a host, or fail without one.
            None => Arc::clone(&target.actor_type),
        };
    }
    Ok(())
}

/// Checks a call whose index says that it writes to a resumable stream.
fn check_write(catalog: &Catalog, request: &SessionCall) -> Result<(), CallError> {
    if request.call_index < streams::FIRST_WRITE_INDEX {
        return Ok(());
    }
    let target = &request.target;
    catalog.require(&target.system, &target.actor_type)?.check_stream_write(target, &request.action)
}

/// Builds a turn's call to another actor. Fails if it would deadlock or make the chain of waiting actors too long.
fn build(
    round: &Round,
    own: ActorId,
    parent: &Call,
    mut request: SessionCall,
) -> Result<TurnCall, CallError> {
    let mut chain = parent.lineage.as_ref().map(|it| it.chain.clone()).unwrap_or_default();
    chain.push(own.clone());
    if chain.contains(&request.target) {
        return Err(CallError::new(
            ErrorKind::CallCycle,
            format!(
                "actor {} is waiting for this turn, so calling it would deadlock; the call was not \
                 made. Reply first, or call asynchronously",
                request.target
            ),
        ));
    }
    if chain.len() > limits::CHAIN_MAX {
        let text = "the chain of calls is too long: too many actors are waiting for nested calls. Make one of the \
                    calls asynchronous";
        let error = CallError::new(ErrorKind::CallCycle, text);
        return Err(error.with("limit", limits::CHAIN_MAX));
    }
    // The call continues the trace of the turn's caller.
    for name in TRACE_CONTEXT {
        if let Some(value) = parent.metadata.get(name)
            && !request.metadata.contains_key(name)
        {
            request.metadata.insert(name.to_owned(), value.clone());
        }
    }
    inherit_principal(&mut request.metadata, &parent.metadata);

    // The call normally inherits its parent's creation time. It gets no creation time in two cases:
    //
    // - The parent is old, such as an accepted call that waited long. The target could reject that time as expired.
    // - The turn chose the request id, which an earlier turn may have used with a different time.
    //
    // Without a creation time, the target searches all of its outcomes and never rejects the call for its age.
    let is_recent = parent.created_at > round.wall.plus(-limits::OUTCOME_WINDOW_MS / 2);
    let inherits_time = is_recent && request.request_id.is_empty();
    let call = Call {
        argument: request.argument,
        request_id: match request.request_id {
            id if id.is_empty() => turn_call_id(&own, &parent.request_id, request.call_index),
            given => given,
        },
        created_at: if inherits_time { parent.created_at } else { Millis(0) },
        deadline: deadline(round, parent, request.timeout_ms),
        metadata: request.metadata,
        lineage: Some(Box::new(Lineage { caller: Some(own), chain })),
        ..Call::of(request.action)
    };
    Ok(TurnCall { target: request.target, call })
}

/// Builds a query or a log read. It enters no mailbox, so an actor can read its own log.
fn build_read(
    round: &Round,
    own: &ActorId,
    parent: &Call,
    mut request: SessionCall,
) -> Result<TurnCall, CallError> {
    if !request.target.system.is_empty() && request.target.system != own.system {
        let text = "a turn can run queries and read logs only in its own system; use a client for other systems";
        return Err(CallError::new(ErrorKind::PermissionDenied, text));
    }
    inherit_principal(&mut request.metadata, &parent.metadata);
    let call = Call {
        argument: request.argument,
        deadline: deadline(round, parent, request.timeout_ms),
        metadata: request.metadata,
        lineage: Some(Box::new(Lineage { caller: Some(own.clone()), chain: Vec::new() })),
        ..Call::of(request.action)
    };
    Ok(TurnCall { target: ActorId { system: Arc::clone(&own.system), ..request.target }, call })
}

fn deadline(round: &Round, parent: &Call, timeout_ms: u32) -> Tick {
    let timeout_ms =
        if timeout_ms == 0 { limits::CALL_TIMEOUT_DEFAULT_MS } else { timeout_ms.into() };
    parent.deadline.min(round.now.plus_millis(timeout_ms))
}

fn not_running() -> CallError {
    CallError::new(ErrorKind::Cancelled, "the turn that made the call is no longer running")
}

#[cfg(test)]
mod tests {
    use callboard_proto::{host::v1::StepReport, types::v1::Payload};

    use super::*;

    #[test]
    fn the_result_of_an_eager_step_counts_against_the_memory_budget() {
        let value = Payload { data: vec![0; 1 << 20].into(), ..Payload::default() };
        let report = StepReport { outcome: Some(Outcome::Value(value)), ..StepReport::default() };
        let mut step = Request::Step(StepOperation { report: Some(report), ..Default::default() });
        let budget = Budget::new(1 << 20);
        count_value(&budget, &mut step);
        assert!(budget.is_at(100));
        drop(step);
        assert!(!budget.is_at(1));
    }
}
