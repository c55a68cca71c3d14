//! The intervals and the clock of sources.

use std::time::{Duration, UNIX_EPOCH};

/// How often a source asks its broker for the lag.
pub(super) const LAG_INTERVAL: Duration = Duration::from_secs(2);
/// How often a source that cannot fetch checks whether it may continue.
pub(super) const IDLE_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the current time in Unix milliseconds.
pub(super) fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().try_into().unwrap_or(i64::MAX)
}
