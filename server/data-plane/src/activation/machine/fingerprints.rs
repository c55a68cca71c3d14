//! Computes call fingerprints, which distinguish a retry from a different call with the same request id.

use callboard_types::json_hash;

use super::{Env, QueuedCall};
use crate::{
    activation::outcome::{StoredOutcome, fingerprint},
    call::{Call, Payload, is_turn_call_id},
};

/// Returns the fingerprint of a call.
///
/// The argument is ignored for a call made by a turn. A turn that runs again after its host died repeats its calls,
/// possibly with another timestamp in the argument, and must get the original replies.
///
/// The fingerprint may depend only on what an inbox row stores, because a call that is replayed from its row must keep
/// its fingerprint.
pub(super) fn fingerprint_of(call: &Call) -> u64 {
    if is_made_by_turn(call) {
        return fingerprint(&call.action, &Payload::default());
    }
    match json_hash::of_payload(&call.argument.content_type, &call.argument.data) {
        Some(value) => fingerprint(&call.action, &Payload::default()) ^ value,
        None => full_fingerprint(call),
    }
}

/// Returns true if a turn made the call. The id alone is not enough, because a client's idempotency key may look like
/// the id of a turn's call.
fn is_made_by_turn(call: &Call) -> bool {
    call.lineage.is_some() && is_turn_call_id(&call.request_id)
}

fn full_fingerprint(call: &Call) -> u64 {
    fingerprint(&call.action, &call.argument)
}

/// Returns the fingerprint to store with a call's outcome, in a form that every node of the cluster can compute.
pub(super) fn stored_fingerprint(env: Env<'_>, item: &QueuedCall) -> u64 {
    let is_whole = env.full_fingerprints || env.before_version_12 && !is_made_by_turn(&item.call);
    if is_whole { full_fingerprint(&item.call) } else { item.fingerprint }
}

/// Returns true if the stored outcome belongs to this call. Also accepts the fingerprint of earlier releases, which
/// hash the bytes of every argument.
pub(super) fn is_outcome_of(found: &StoredOutcome, expected: u64, call: &Call) -> bool {
    found.fingerprint == expected || found.fingerprint == full_fingerprint(call)
}
