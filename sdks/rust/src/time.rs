//! Conversions between Rust's time types and the protocol's milliseconds.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[allow(clippy::disallowed_methods, reason = "the SDK does not depend on the server's clock")]
pub(crate) fn now() -> SystemTime {
    SystemTime::now()
}

/// Rounds up, because 0 means "use the default" in the protocol, and a delay must not end early.
pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}

/// Converts a timeout or a retry delay. The result is never 0.
pub(crate) fn timeout_millis(duration: Duration) -> u32 {
    millis(duration).max(1).try_into().unwrap_or(u32::MAX)
}

pub(crate) fn unix_millis(time: SystemTime) -> i64 {
    millis(time.duration_since(UNIX_EPOCH).unwrap_or_default()).try_into().unwrap_or(i64::MAX)
}
