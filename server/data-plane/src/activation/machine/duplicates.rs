//! Recognises the calls that an actor has already run, and replies to them.

use callboard_types::{CallError, DELAYED_CALL_ID_ENTRY, ErrorKind, Millis, limits};

use super::{
    Effect, Env, accepted,
    fingerprints::{fingerprint_of, is_outcome_of},
    send_outcome,
};
use crate::{
    activation::{
        delivery_markers::{DeliveryMarker, QueuePosition},
        outcome::{OutcomeLookup, Outcomes, StoredOutcome},
    },
    call::{Call, id_timestamp},
};

/// Looks up a call's request id among the actor's outcomes. Returns `None` for a delivery that its sender has already
/// confirmed, if its outcome may be missed because this attempt has another creation time.
///
/// The fast lookup uses the call's creation time. A caller may send a different time with a retry, so the time is used
/// in only two cases. Either the request id contains it, or the call comes from an outbox, where a node sets it.
/// Delayed calls are excluded from the second case, because a caller may have used the same id for an immediate call.
pub(super) fn find_outcome(
    outcomes: &mut Outcomes,
    call: &Call,
    env: Env<'_>,
) -> Option<OutcomeLookup> {
    let id = &call.request_id;
    let has_id_time = id_timestamp(id) == call.created_at;
    let by_time =
        has_id_time || call.delivery && !call.metadata.contains_key(DELAYED_CALL_ID_ENTRY);
    let lookup = match QueuePosition::of(call).and_then(|it| outcomes.has_confirmed(it)) {
        Some(false) if !outcomes.has_marker(id) => OutcomeLookup::New,
        Some(true) if !has_id_time && !outcomes.has_marker(id) => {
            // A type that is created again reuses sequence numbers. Its tells pass once the queue marker has expired.
            outcomes.prune(env.low_water, env.wall);
            return None;
        }
        _ if by_time => outcomes.find(id, call.created_at),
        _ => outcomes.find_chosen(id),
    };
    if matches!(lookup, OutcomeLookup::InMemory(_) | OutcomeLookup::Marked(_)) {
        outcomes.on_repeated(id);
    }
    Some(lookup)
}

/// Rejects a call that is too old to be deduplicated, or whose creation time is too far in the future.
pub(super) fn check_age(env: Env<'_>, created_at: Millis) -> Result<(), CallError> {
    if created_at.0 == 0 {
        // The creation time is unknown, so all stored outcomes are searched instead.
        return Ok(());
    }
    if env.wall == Millis(0) {
        let text = "the node does not have the cluster time yet; the call was not run. Retry it with the same request id";
        return Err(CallError::new(ErrorKind::LeaseLost, text));
    }
    let oldest = env.low_water.max(env.wall.plus(-env.definition.outcomes_ms()));
    if created_at < oldest {
        return Err(CallError::new(
            ErrorKind::RequestExpired,
            "the call is older than the outcome retention window, so it is unknown whether an earlier \
                 attempt was applied. This attempt was not run. Read the actor's state before calling again",
        )
        .with("window_ms", env.definition.outcomes_ms()));
    }
    if created_at > env.wall.plus(limits::CREATED_AHEAD_MS) {
        return Err(CallError::new(
            ErrorKind::RequestExpired,
            "the call's created_at is in the future; the call was not run. Correct the caller's clock",
        )
        .with("ahead_max_ms", limits::CREATED_AHEAD_MS));
    }
    Ok(())
}

pub(super) fn reply_from_outcome(found: &StoredOutcome, call: Call, fx: &mut Vec<Effect>) {
    let outcome = if !is_outcome_of(found, fingerprint_of(&call), &call) {
        Err(CallError::id_reused(&call.request_id))
    } else {
        match found.to_outcome() {
            // An asynchronous caller gets an acceptance instead of the reply, but it does get a stored error.
            Ok(_) if call.asynchronous => Ok(accepted(true)),
            known => known,
        }
    };
    send_outcome(call.reply_to, call.deadline, outcome, fx);
}

/// Replies to a call whose request id has a delivery marker. The sender only needs to know that the delivery ran. Other
/// callers get the outcome from the store, if it is still retained.
pub(super) fn reply_from_marker(mark: DeliveryMarker, call: Call, fx: &mut Vec<Effect>) {
    let ran = StoredOutcome::from_marker(&call.request_id, mark);
    reply_from_outcome(&ran, call, fx);
}
