//! Converts the result of a firing into the schedule change that records it.

use std::sync::Arc;

use callboard_types::{Millis, OccurrenceResult};

use super::{ERROR_BYTES_MAX, times};
use crate::machine::schedules::{Schedule, change::Completion};

/// Builds the change that records a firing's result and the schedule's next due time.
pub(super) fn change(end: &OccurrenceResult, schedule: &Arc<Schedule>, now: Millis) -> Completion {
    let step = times::after_end(schedule, end.number, now);
    let mut error = end.error.as_ref().map(ToString::to_string).unwrap_or_default();
    error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX));
    Completion {
        schedule: end.schedule,
        generation: end.generation,
        number: end.number,
        fired_at: end.fired_at,
        error,
        next: step.next,
        missed: step.missed,
    }
}
