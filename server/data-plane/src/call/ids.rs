//! Generates and parses the request ids that the platform assigns.

use callboard_types::{ActorId, Millis, shard::key_hash};
use xxhash_rust::xxh3::xxh3_64;

/// The suffix of the request id of a delivery whose outcome a workflow waits for.
pub const AWAITED_ID_SUFFIX: &str = "/awaited";

/// Generates a request id that contains the given cluster time: a version 7 UUID.
#[must_use]
pub fn generate_id(now: Millis) -> String {
    let millis = u64::try_from(now.0).unwrap_or(0);
    // The uuid crate would make a system call for each id. This generator is cryptographically secure too.
    let id = uuid::Builder::from_unix_timestamp_millis(millis, &rand::random()).into_uuid();
    id.hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer()).to_owned()
}

/// Returns the time contained in a request id that is a version 7 UUID, or 0 for any other id. The id of a call made by
/// a turn starts with the turn's own id, and so has the same time.
#[must_use]
pub fn id_timestamp(request_id: &str) -> Millis {
    let root = request_id.split_once('/').map_or(request_id, |(root, _)| root);
    Millis::of_uuid_v7(root).unwrap_or_default()
}

/// Hashes a request id for fast comparison. A match must be confirmed by comparing the full id.
#[must_use]
pub fn id_hash(request_id: &str) -> u64 {
    xxh3_64(request_id.as_bytes())
}

/// Builds the id of a call made by a turn from the turn's request id, the call's index and a hash of the calling actor.
/// The actor is included because two actors may run turns with the same id and call the same third actor.
#[must_use]
pub fn turn_call_id(own: &ActorId, parent: &str, call_index: u32) -> String {
    let caller = key_hash(&format!("{}\0{}\0{}", own.system, own.actor_type, own.key));
    format!("{parent}/{call_index}-{caller:016x}")
}

/// Returns true if the id has the format of [`turn_call_id`].
#[must_use]
pub fn is_turn_call_id(request_id: &str) -> bool {
    let suffix = request_id.rsplit_once('/').and_then(|(_, own)| own.split_once('-'));
    suffix.is_some_and(|(index, caller)| {
        index.parse::<u32>().is_ok()
            && caller.len() == 16
            && caller.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}
