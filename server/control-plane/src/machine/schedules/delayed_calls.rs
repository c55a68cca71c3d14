//! Deduplicates delayed calls. A call runs once per request id, and the id cannot be reused with a different action or
//! argument.
//!
//! A delayed call is a schedule whose name is derived from the request id. After the call has run, only a hash remains.
//! The hash's upper half identifies the schedule's name, and its lower half identifies the action and argument.

use callboard_types::{CallError, DELAYED_CALL_ID_ENTRY, Millis, json_hash};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::{
    Schedule, Schedules, Spec,
    change::{ChangeResult, Create},
};

/// The first command version that remembers the action and argument of a completed delayed call.
pub(crate) const DELAYED_CALLS_VERSION: u32 = 7;

impl Create {
    /// Creates a delayed call. A request with the same id, action and argument is a retry and has no effect, even if
    /// its time or metadata differ. Actors recognise retries in the same way. Reusing the id for a different call is
    /// rejected.
    pub(super) fn run_later(self, all: &mut Schedules, now: Millis) -> ChangeResult {
        let call_hash = hash(&self.system, &self.name, &self.spec);
        let existing = all.get(&self.system, &self.name).cloned();
        let before = match &existing {
            Some(existing) => Some(existing.delayed_call_hash()),
            None => all.removed.starting_with(upper(call_hash)),
        };
        match before {
            Some(before) if before == call_hash => Ok(existing),
            Some(before) if before == hash_by_value(&self.system, &self.name, &self.spec) => {
                Ok(existing)
            }
            Some(_) => Err(CallError::id_reused(request_id(&self.spec))),
            None => self.run(all, now),
        }
    }
}

impl Schedule {
    /// Returns the hash that identifies this delayed call after it has run.
    pub(super) fn delayed_call_hash(&self) -> u128 {
        hash(&self.system, &self.name, &self.spec())
    }

    /// Like `delayed_call_hash`, but also matches a retry whose argument is equal as JSON.
    pub(super) fn delayed_call_hash_by_value(&self) -> u128 {
        hash_by_value(&self.system, &self.name, &self.spec())
    }
}

/// Returns the request id that the caller gave to a delayed call.
fn request_id(spec: &Spec) -> &str {
    let entry = spec.metadata.iter().find(|(name, _)| name == DELAYED_CALL_ID_ENTRY);
    entry.map_or("", |(_, id)| id)
}

/// Hashes a delayed call. The result is stored in snapshots, so the algorithm must not change.
fn hash(system: &str, name: &str, spec: &Spec) -> u128 {
    hash_with(system, name, spec, &spec.argument.data)
}

/// Hashes a delayed call, using the value of a JSON argument. The result is stored in snapshots from command version
/// 12, so the algorithm must not change.
fn hash_by_value(system: &str, name: &str, spec: &Spec) -> u128 {
    match json_hash::of_payload(&spec.argument.content_type, &spec.argument.data) {
        Some(value) => hash_with(system, name, spec, &value.to_le_bytes()),
        None => hash(system, name, spec),
    }
}

fn hash_with(system: &str, name: &str, spec: &Spec, argument: &[u8]) -> u128 {
    let name_hash = xxh3_64(&[system.as_bytes(), &[0], name.as_bytes()].concat());
    let mut call = Xxh3::new();
    for part in [spec.action.as_bytes(), spec.argument.content_type.as_bytes()] {
        call.update(part);
        call.update(&[0]);
    }
    call.update(argument);
    u128::from(name_hash) << 64 | u128::from(call.digest())
}

fn upper(hash: u128) -> u64 {
    u64::try_from(hash >> 64).unwrap_or_default()
}
