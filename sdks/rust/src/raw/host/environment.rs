//! The variables with which an orchestrator configures a host.

use std::{ops::RangeInclusive, time::Duration};

use crate::{Error, Metadata, Result, connection::variable};

/// The most credits that a node accepts.
const CONCURRENCY_MAX: u32 = 65_536;
/// One week.
const DRAIN_SECONDS_MAX: u32 = 604_800;
const LABELS: [(&str, &str); 2] =
    [("name", "CALLBOARD_HOST_NAME"), ("callboard.types", "CALLBOARD_HOST_TYPES")];

/// Reads `CALLBOARD_HOST_CONCURRENCY`.
pub fn concurrency_from_env() -> Result<Option<u32>> {
    whole_number("CALLBOARD_HOST_CONCURRENCY", 1..=CONCURRENCY_MAX)
}

/// Reads `CALLBOARD_HOST_DRAIN_SECONDS`.
pub fn drain_timeout_from_env() -> Result<Option<Duration>> {
    let seconds = whole_number("CALLBOARD_HOST_DRAIN_SECONDS", 0..=DRAIN_SECONDS_MAX)?;
    Ok(seconds.map(|seconds| Duration::from_secs(seconds.into())))
}

/// Adds the labels that the code has not set.
pub(super) fn add_labels(labels: &mut Metadata) {
    for (label, name) in LABELS {
        let value = labels.remove(label).or_else(|| variable(name));
        labels
            .extend(value.filter(|value| !value.is_empty()).map(|value| (label.to_owned(), value)));
    }
}

fn whole_number(name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>> {
    let Some(text) = variable(name) else { return Ok(None) };
    text.parse().ok().filter(|number| range.contains(number)).map(Some).ok_or_else(|| {
        let (min, max) = range.into_inner();
        Error::invalid(format!("{name} must be a whole number from {min} to {max}, not {text:?}"))
    })
}
