//! Computes intervals of calendar months: the same day and local time each month, in a time zone. A month that lacks
//! the day uses its last day, so 31 January is followed by 28 February and then 31 March.

use callboard_types::Millis;
use chrono::{DateTime, Datelike, MappedLocalTime, Months as Span, NaiveDateTime, TimeDelta};

use super::cron::end_of_gap;
use crate::schedules::zones::Zone;

/// The maximum delay between computing a schedule's first time and committing the schedule, in milliseconds.
const COMMIT_DELAY_MAX_MS: i64 = 60_000;

/// The calculator for the times of a schedule that repeats by calendar months.
#[derive(Debug)]
pub(super) struct Months {
    /// The local time from which months are counted.
    start: NaiveDateTime,
    /// The number of months between two occurrences.
    every: u32,
    /// The index of the first occurrence: 0 if it is at `start` itself, and 1 otherwise.
    first: u32,
    zone: Zone,
}

impl Months {
    /// Creates a calculator that counts months from `start`. If `at_start` is true, `start` is itself the first
    /// occurrence. Returns `None` if `start` is outside the supported date range.
    pub(super) fn new(start: Millis, at_start: bool, every: u32, zone: Zone) -> Option<Self> {
        let start = zone.local_time(DateTime::from_timestamp_millis(start.0)?.naive_utc());
        Some(Self { start, every: every.max(1), first: u32::from(!at_start), zone })
    }

    /// Returns the first occurrence after `after`.
    pub(super) fn after(&self, after: Millis) -> Option<Millis> {
        let mut number = self.number_before(after)?;
        loop {
            let time = self.at(number)?;
            if time > after {
                return Some(time);
            }
            number += 1;
        }
    }

    /// Shifts the start so that one occurrence falls exactly on `known`, the stored due time. The computed and stored
    /// times can differ slightly, because the first due time is computed just before the schedule's creation time is
    /// recorded.
    pub(super) fn align(&mut self, known: Millis) {
        let Some(before) = self.number_before(known) else { return };
        let off = (before..before + 3)
            .filter_map(|number| Some(known.0 - self.at(number)?.0))
            .find(|off| off.abs() <= COMMIT_DELAY_MAX_MS);
        self.start += TimeDelta::milliseconds(off.unwrap_or(0));
    }

    /// Returns the index of an occurrence that is not later than `time`, or the index of the first occurrence if there
    /// is none.
    fn number_before(&self, time: Millis) -> Option<u32> {
        let local_time = self.zone.local_time(DateTime::from_timestamp_millis(time.0)?.naive_utc());
        let months = |time: NaiveDateTime| i64::from(time.year()) * 12 + i64::from(time.month0());
        // Subtract one month, because the day of the month may not have been reached yet.
        let passed = (months(local_time) - months(self.start) - 1) / i64::from(self.every);
        Some(u32::try_from(passed).unwrap_or(0).max(self.first))
    }

    fn at(&self, number: u32) -> Option<Millis> {
        let local_time =
            self.start.checked_add_months(Span::new(number.checked_mul(self.every)?))?;
        let instant = match self.zone.instants(local_time) {
            MappedLocalTime::Single(instant) | MappedLocalTime::Ambiguous(instant, _) => instant,
            MappedLocalTime::None => end_of_gap(&self.zone, local_time)?.0,
        };
        Some(Millis(instant.timestamp_millis()))
    }
}
