//! The admission checks that apply only to deliveries. A rejected delivery is retried by its sender.

use callboard_types::{CallError, ErrorKind};

use super::{Activation, Effect, Env, Work, followers::too_early, refuse, send_outcome};
use crate::{
    activation::{delivery_markers::MARKERS_MAX, outcome::id_hash},
    call::Call,
    deliveries::result::is_delivered,
};

/// Returns the delivery if it should be queued. If its outcome is not stored, an earlier attempt may still be in memory.
/// The delivery then receives that attempt's outcome and does not run.
pub(super) fn check(
    actor: &mut Activation,
    env: Env<'_>,
    mut call: Call,
    (keeps_outcome, work): (bool, Work),
    fx: &mut Vec<Effect>,
) -> Option<Call> {
    if !keeps_outcome {
        call = join_earlier_attempt(actor, call, fx)?;
    } else if actor.outcomes.marker_count() >= MARKERS_MAX {
        // Markers normally expire in a commit, and an actor that rejects every delivery may never commit.
        actor.outcomes.prune(env.low_water, env.wall);
    }
    let error = if matches!(work, Work::Turn { .. }) && !env.hosted {
        let text = "no host of the actor's type is connected to the node that owns the actor; the call was not run";
        CallError::new(ErrorKind::NoHost, text)
    } else if keeps_outcome && actor.outcomes.marker_count() >= MARKERS_MAX {
        let text = "the actor is tracking too many completed deliveries that their senders have not confirmed \
            yet; the call was not run. Its sender will retry it";
        CallError::new(ErrorKind::MailboxFull, text).with("limit", MARKERS_MAX)
    } else {
        return Some(call);
    };
    let error = call.refused_for(error);
    refuse(call.reply_to, error, fx);
    None
}

fn join_earlier_attempt(actor: &mut Activation, call: Call, fx: &mut Vec<Effect>) -> Option<Call> {
    if let Some(ended) = actor.outcome_cache.as_ref().and_then(|it| it.find(&call.request_id)) {
        send_outcome(call.reply_to, call.deadline, ended.clone(), fx);
        return None;
    }
    let is_tell = call.lineage.is_some() && !call.asynchronous && !actor.is_built_in();
    let hash = id_hash(&call.request_id);
    let mut pending = actor.busy.iter_mut().filter(|_| is_tell).flat_map(|busy| busy.all_mut());
    let earlier = pending.find(|it| it.id_hash == hash && it.call.request_id == call.request_id);
    match earlier.filter(|it| it.call.delivery) {
        Some(earlier) => earlier.joined.push((call.reply_to, call.deadline)),
        None => return Some(call),
    }
    None
}

/// Returns true if a follower must wait for its predecessor, and false if the predecessor has been delivered.
///
/// # Errors
/// Fails if the predecessor is unknown or has failed, or if the follower cannot be held.
pub(super) fn must_wait(
    actor: &mut Activation,
    predecessor: u64,
    needs_store: bool,
) -> Result<bool, CallError> {
    // Followers leave half of the markers to the other deliveries.
    if needs_store || actor.outcomes.marker_count() + actor.depth() >= MARKERS_MAX / 2 {
        return Err(too_early());
    }
    if let Some(busy) = actor.busy.as_mut() {
        if let Some(settled) = busy.settled.iter().rfind(|it| it.item.id_hash == predecessor) {
            return is_delivered(&settled.outcome).then_some(false).ok_or_else(too_early);
        }
        if !busy.followers.is_full() && busy.all_mut().any(|it| it.id_hash == predecessor) {
            return Ok(true);
        }
    }
    actor.completed.contains(predecessor).then_some(false).ok_or_else(too_early)
}

/// Returns the error for a delayed attempt whose sender has already confirmed the delivery.
pub(super) fn superseded() -> CallError {
    let text =
        "the sender has already completed this delivery or a later one; this attempt was not run";
    CallError::new(ErrorKind::RequestExpired, text)
}
