//! The wall clock. Pure functions receive its value as an argument.

use std::time::{Duration, UNIX_EPOCH};

/// A point in time, as the duration since the Unix epoch.
pub(crate) type Time = Duration;

pub(crate) fn now() -> Time {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Formats a time as Kubernetes does.
pub(crate) fn format(time: Time) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + time).to_string()
}
