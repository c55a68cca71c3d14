//! The host's tally of calls, for rows whose callers do not wait for a reply: how many calls arrived, and when the last
//! one did.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use callboard_proto::types::v1::Payload;
use serde::{Deserialize, Serialize};

use crate::payload;

static COUNT: AtomicU64 = AtomicU64::new(0);
static LAST_MS: AtomicI64 = AtomicI64::new(0);

/// The calls that a host has counted since it started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// The number of turns of the counted action.
    pub(crate) count: u64,
    /// The time of the latest counted turn, in Unix milliseconds; 0 before the first.
    pub(crate) last_ms: i64,
}

/// Counts a turn. Relaxed ordering is enough, because the host runs all its turns on one thread.
pub(crate) fn count() {
    COUNT.fetch_add(1, Ordering::Relaxed);
    LAST_MS.store(payload::now_ms(), Ordering::Relaxed);
}

/// Returns the tally as a reply payload.
pub(crate) fn reply() -> Payload {
    let tally =
        Tally { count: COUNT.load(Ordering::Relaxed), last_ms: LAST_MS.load(Ordering::Relaxed) };
    let data = serde_json::to_vec(&tally).expect("two numbers are JSON");
    payload::opaque(data.into())
}
