//! The checks that can reject a call at the actor's owner: shutdown, addressing, limits and quotas.

use callboard_types::{
    CallError, Durability, ErrorKind, Tick, is_firing_id, limits,
    workflows::{SIGNAL_WITH_START, START_NEW},
};

use crate::{
    activation::{changes, run::signal_with_start},
    budget::{Budget, MemoryCategory},
    call::{Outcome, Reply, ReplyTo},
    worker::{
        errors::{not_served, shutting_down},
        executor::Executor,
        shards::Shards,
    },
    workers::RoutedCall,
};

/// Checks whether the worker, which holds `calls_held` calls, may take this call.
pub(super) fn check(
    executor: &Executor,
    calls_held: usize,
    routed: &RoutedCall,
) -> Result<(), CallError> {
    if executor.cx.round.draining {
        check_draining(routed)?;
    }
    check_key_field(routed)?;
    check_public(&executor.cx.shards, routed)?;
    if calls_held >= limits::WORKER_IN_FLIGHT_MAX {
        let text =
            "the node has reached its limit of pending calls; the call was not run. Retry it later";
        let error = CallError::new(ErrorKind::MailboxFull, text);
        return Err(error.with("limit", limits::WORKER_IN_FLIGHT_MAX).retry_after(100));
    }
    check_memory(executor, routed)
}

fn check_draining(routed: &RoutedCall) -> Result<(), CallError> {
    match &routed.call.reply_to {
        // The peer keeps the call until the shard has moved.
        to if to.is_peer() => Err(not_served(&routed.call)),
        // Running turns may still make calls, because a rejection would become their stored outcome.
        ReplyTo::Turn { .. } | ReplyTo::Delivery(_) => Ok(()),
        _ => Err(shutting_down()),
    }
}

/// Checks that the argument's `actor_id` field matches the called actor. Pipes, forwards, changes and channel messages
/// are exempt, because their argument was not written for this particular actor.
fn check_key_field(routed: &RoutedCall) -> Result<(), CallError> {
    let call = &routed.call;
    if call.hops.is_some()
        || changes::generation_of(call).is_some()
        || matches!(call.reply_to, ReplyTo::Scan(_))
    {
        return Ok(());
    }
    crate::key_field::check(&routed.actor_type, &call.action, &call.argument, &routed.key)
}

/// Prepares the argument of a call to a workflow. The key of `startNew` is not the id of the run.
pub(super) fn normalise_argument(
    budget: &Budget,
    routed: &mut RoutedCall,
) -> Result<(), CallError> {
    let RoutedCall { actor_type, key, call, .. } = routed;
    let normalised = match call.action.as_str() {
        START_NEW => None,
        SIGNAL_WITH_START => Some(signal_with_start::normalised(actor_type, &call.argument, key)?),
        action => crate::key_field::normalised(actor_type, action, &call.argument, key),
    };
    if let Some(mut argument) = normalised {
        argument.data = budget.hold(MemoryCategory::Calls, argument.data);
        call.argument = argument;
    }
    Ok(())
}

/// Rejects a client's call to an action that any connected host declares internal. The gateway's check is not enough
/// during a deploy, because it may use an older host's definition in which the action is public.
fn check_public(shards: &Shards, routed: &RoutedCall) -> Result<(), CallError> {
    let view = &routed.actor_type.view;
    let call = &routed.call;
    let Some(actor_type) = shards.actor_type(view.id) else { return Ok(()) };
    let check = |action: &str| actor_type.internal_at_hosts.check_public(&view.name, action);
    let checked = match call.action == SIGNAL_WITH_START && view.definition.is_workflow() {
        false => check(&call.action),
        // An old gateway does not check the permissions for the two parts.
        true if shards.catalog().view.before_version_15 => {
            let text = "signalWithStart needs release 0.3.0 on all nodes; upgrade them first";
            return Err(CallError::new(ErrorKind::ProtocolVersion, text));
        }
        true => signal_with_start::actions(&call.argument)?.iter().try_for_each(|it| check(it)),
    };
    checked.or_else(|error| {
        let is_internal = call.lineage.is_some()
            || matches!(call.reply_to, ReplyTo::Scan(_))
            || is_firing_id(&call.request_id);
        if is_internal { Ok(()) } else { Err(error) }
    })
}

fn check_memory(executor: &Executor, routed: &RoutedCall) -> Result<(), CallError> {
    if executor.table.len() >= limits::ACTIVATIONS_MAX {
        let text =
            "the node has reached its limit of active actors; the call was not run. Retry it later";
        let error = CallError::new(ErrorKind::MailboxFull, text);
        return Err(error.with("limit", limits::ACTIVATIONS_MAX).retry_after(1_000));
    }
    let budget = &executor.cx.budget;
    if budget.is_at(100) {
        return Err(budget.full());
    }
    if budget.backlog_is_full() && would_join_backlog(executor, routed) {
        return Err(budget.full_backlog());
    }
    Ok(())
}

fn would_join_backlog(executor: &Executor, routed: &RoutedCall) -> bool {
    let is_stored =
        routed.call.asynchronous && routed.actor_type.definition.durability == Durability::Durable;
    is_stored
        && (executor.cx.budget.is_at(limits::MEMORY_STORES_PERCENT)
            || executor.backlog.of_actor(routed.shard_key(), &routed.key) > 0)
}

/// Charges the system's quota for a call that did not pass a gateway: a delivery, or a call that a turn is waiting for.
///
/// # Errors
/// `SystemOverQuota` for a delivery, which is retried later.
pub(super) fn charge_quota(routed: &RoutedCall, now: Tick) -> Result<(), CallError> {
    let usage = routed.actor_type.usage();
    if routed.call.delivery {
        return usage.admit_accepted(now);
    }
    if routed.call.lineage.is_some() {
        usage.charge(now);
    }
    Ok(())
}

/// Returns the outcome for a change that the projection must not run now, or `None` for any other call.
pub(super) fn outcome_of_change(shards: &Shards, routed: &RoutedCall) -> Option<Outcome> {
    let call = &routed.call;
    let generation = changes::generation_of(&routed.call)?;
    let actor_type = shards.actor_type(routed.actor_type.view.id)?;
    let projection = &actor_type.runtime.queries.projection;
    let current = actor_type.runtime.compiled.derivations.generation;
    if generation < current {
        // A rebuild has made the change obsolete.
        return Some(Ok(Reply::default()));
    }
    let is_expected = || projection.feeds.iter().any(|feed| feed.source.action == call.action);
    let (kind, text) = if let Some(problem) = call.metadata.get(changes::PROBLEM_ENTRY) {
        (
            ErrorKind::InvalidArgument,
            format!("the change cannot be sent to the projection: {problem}"),
        )
    } else if generation > current || projection.clearing.is_some() {
        (ErrorKind::ProjectionFailed, "the projection is being cleared for a rebuild".to_owned())
    } else if !actor_type.definition().actions.contains_key(&call.action) && is_expected() {
        (
            ErrorKind::ProjectionFailed,
            format!("no host of the projection has the action {}", call.action),
        )
    } else {
        return None;
    };
    Some(Err(CallError::new(kind, text)))
}
