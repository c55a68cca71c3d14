//! A live trace on a node that owns actors: its filter and its limits.

use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

use callboard_proto::control::v1::{EndedTurn, TraceTurnsRequest};
use callboard_types::{CallError, ErrorKind, Tick, actor_id::check_field, limits};
use tokio::sync::mpsc;

use crate::convert::system_or_default;

const SECOND_US: u64 = 1_000_000;

/// Validates a trace request and fills in the defaults.
///
/// # Errors
/// Returns `InvalidArgument` if a value exceeds its limit.
pub fn check_trace(asked: TraceTurnsRequest) -> Result<TraceTurnsRequest, CallError> {
    fn within<T>(name: &str, asked: T, default: T, most: T) -> Result<T, CallError>
    where
        T: Default + Ord + std::fmt::Display,
    {
        if asked > most {
            let text = format!("the {name} of a trace must be at most {most}, not {asked}");
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("limit", most));
        }
        Ok(if asked == T::default() { default } else { asked })
    }
    use limits::{TRACE_VALUE_BYTES_DEFAULT as BYTES, TRACE_VALUE_BYTES_MAX as BYTES_MAX, *};
    check_field("key", &asked.key, KEY_BYTES_MAX)?;
    check_field("action", &asked.action, KEY_BYTES_MAX)?;
    Ok(TraceTurnsRequest {
        system: system_or_default(&asked.system).to_owned(),
        count: within("count", asked.count, TRACE_TURNS_DEFAULT, TRACE_TURNS_MAX)?,
        rate: within("rate", asked.rate, TRACE_RATE_DEFAULT, TRACE_RATE_MAX)?,
        lasts_ms: within(
            "duration in milliseconds",
            asked.lasts_ms,
            TRACE_DEFAULT_MS,
            TRACE_MAX_MS,
        )?,
        value_bytes: within("value size in bytes", asked.value_bytes, BYTES, BYTES_MAX)?,
        ..asked
    })
}

/// The workers' side of a live trace.
#[derive(Debug)]
pub struct LiveTrace {
    /// The request, as [`check_trace`] returned it.
    pub asked: TraceTurnsRequest,
    ends: Tick,
    left: AtomicU32,
    /// The rate limiter's timestamp. Each admitted turn advances it by `1 / rate` seconds. A turn is dropped if that
    /// would move the timestamp more than a second into the future.
    paid_until: AtomicU64,
    dropped: Arc<AtomicU64>,
    turns: mpsc::Sender<EndedTurn>,
}

/// The reader's side of a live trace. Dropping it ends the trace.
#[derive(Debug)]
pub struct LiveTraceReader {
    /// The turns that workers recorded.
    pub turns: mpsc::Receiver<EndedTurn>,
    dropped: Arc<AtomicU64>,
}

impl LiveTrace {
    /// Starts a trace.
    #[must_use]
    pub fn begin(asked: TraceTurnsRequest, now: Tick) -> (Arc<Self>, LiveTraceReader) {
        let values = if asked.values { 4 * asked.value_bytes as usize } else { 0 };
        let largest = values + limits::STACK_TRACE_BYTES_MAX + limits::ERROR_SHOWN_BYTES_MAX;
        let (turns, seen) = mpsc::channel(limits::TRACE_WAITING_BYTES_MAX / largest);
        let dropped = Arc::<AtomicU64>::default();
        let watch = Self {
            ends: now.plus_millis(asked.lasts_ms),
            left: AtomicU32::new(asked.count),
            paid_until: AtomicU64::new(0),
            dropped: Arc::clone(&dropped),
            turns,
            asked,
        };
        (Arc::new(watch), LiveTraceReader { turns: seen, dropped })
    }

    /// Returns true once the trace has expired, reached its count or lost its reader.
    #[must_use]
    pub fn is_over(&self, now: Tick) -> bool {
        now >= self.ends || self.left.load(Relaxed) == 0 || self.turns.is_closed()
    }

    /// Returns true if a turn matches the trace's filter, ignoring its duration.
    #[must_use]
    pub fn matches(&self, [system, actor_type, key, action]: [&str; 4], failed: bool) -> bool {
        let filter = &self.asked;
        (failed || !filter.errors)
            && filter.r#type == actor_type
            && filter.system == system
            && (filter.key.is_empty() || filter.key == key)
            && (filter.action.is_empty() || filter.action == action)
    }

    /// Applies the rate limit to a turn. Returns false and counts the turn as dropped if it exceeds the rate.
    pub fn admit(&self, now: Tick) -> bool {
        let price = SECOND_US / u64::from(self.asked.rate);
        let pay = |until: u64| Some(until.max(now.0) + price).filter(|at| *at <= now.0 + SECOND_US);
        let admitted = self.paid_until.try_update(Relaxed, Relaxed, pay).is_ok();
        if !admitted {
            self.dropped.fetch_add(1, Relaxed);
        }
        admitted
    }

    /// Sends an admitted turn to the reader, or drops it if the reader's queue is full.
    pub fn send(&self, turn: EndedTurn) {
        let Ok(place) = self.turns.try_reserve() else {
            self.dropped.fetch_add(1, Relaxed);
            return;
        };
        if self.left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            place.send(turn);
        }
    }
}

impl LiveTraceReader {
    /// Returns the number of turns dropped since the previous call.
    #[must_use]
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(asked: TraceTurnsRequest) -> (Arc<LiveTrace>, LiveTraceReader) {
        LiveTrace::begin(check_trace(asked).expect("within the limits"), Tick(0))
    }

    #[test]
    fn a_second_of_the_rate_passes_at_once_and_the_rest_is_counted() {
        let (watch, watched) = begin(TraceTurnsRequest::default());
        let admitted = |at_ms: u64| (0..25).filter(|_| watch.admit(Tick(at_ms * 1_000))).count();
        assert_eq!([admitted(0), admitted(50), admitted(300), admitted(9_000)], [10, 0, 3, 10]);
        assert_eq!([watched.take_dropped(), watched.take_dropped()], [77, 0]);
    }

    #[test]
    fn a_trace_ends_by_count_by_time_and_with_its_reader() {
        let (watch, watched) = begin(TraceTurnsRequest { count: 2, ..Default::default() });
        assert!(!watch.is_over(Tick(59_999_999)) && watch.is_over(Tick(60_000_000)));
        (0..3).for_each(|_| watch.send(EndedTurn::default()));
        assert!(watch.is_over(Tick(0)) && watched.turns.len() == 2);
        let (watch, watched) = begin(TraceTurnsRequest::default());
        drop(watched);
        assert!(watch.is_over(Tick(0)));
    }

    #[test]
    fn few_large_values_are_buffered_for_a_stalled_reader() {
        let value_bytes = limits::TRACE_VALUE_BYTES_MAX;
        let (watch, watched) =
            begin(TraceTurnsRequest { values: true, value_bytes, ..Default::default() });
        (0..20).for_each(|_| watch.send(EndedTurn::default()));
        assert_eq!((watched.turns.len(), watched.take_dropped()), (7, 13));
    }
}
