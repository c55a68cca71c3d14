//! The times of restore points. They come from the node's clock, so a time can occur twice if that clock is set back.

use std::time::{Duration, UNIX_EPOCH};

use callboard_types::Millis;
use serde::{Deserialize, Serialize};

/// The largest backward step of the clock that does not begin a new period. Time then stands still until the clock catches
/// up.
const STEP_IGNORED_MS: i64 = 2_000;
/// The maximum number of periods that a backup remembers.
const PERIODS_MAX: usize = 256;

/// A point in a backup's history. Unlike times, moments never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Moment {
    /// The number of the [`Period`].
    pub period: u32,
    /// The time on the node's clock.
    pub time: Millis,
}

/// A range of times during which the clock was not set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// Periods are numbered from 1.
    pub number: u32,
    /// The time of the first restore point.
    pub start: Millis,
    /// The time of the last restore point.
    pub end: Millis,
}

/// The periods of a backup, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timeline(pub(crate) Vec<Period>);

impl Moment {
    /// A moment after every other.
    pub const LATEST: Self = Self { period: u32::MAX, time: Millis(i64::MAX) };

    /// Returns the moment that follows this one when the clock shows `now`.
    pub(crate) fn next(self, now: Millis) -> Self {
        if self.period == 0 || now.plus(STEP_IGNORED_MS) < self.time {
            return Self { period: self.period + 1, time: now };
        }
        Self { period: self.period, time: self.time.max(now) }
    }
}

impl Timeline {
    /// Returns the moment of the last restore point, which has period 0 if there is none.
    pub(crate) fn latest(&self) -> Moment {
        self.0.last().map_or_else(Moment::default, |it| Moment { period: it.number, time: it.end })
    }

    pub(crate) fn extend(&mut self, Moment { period, time }: Moment) {
        match self.0.last_mut() {
            Some(last) if last.number == period => last.end = time,
            _ => self.0.push(Period { number: period, start: time, end: time }),
        }
        if self.0.len() > PERIODS_MAX {
            self.0.remove(0);
        }
    }

    /// Returns the periods, without the times before `oldest`.
    pub(crate) fn since(&self, oldest: Moment) -> Vec<Period> {
        let kept = self.0.iter().filter(|it| it.number >= oldest.period);
        let clip = |period: &Period| match period.number == oldest.period {
            true => Period { start: oldest.time, end: period.end.max(oldest.time), ..*period },
            false => *period,
        };
        kept.map(clip).collect()
    }
}

/// Formats a time as RFC 3339 in UTC, with milliseconds.
#[must_use]
pub fn show_time(time: Millis) -> String {
    let since_epoch = Duration::from_millis(time.0.clamp(0, Millis::LAST.0).unsigned_abs());
    humantime::format_rfc3339_millis(UNIX_EPOCH + since_epoch).to_string()
}

/// Parses a time in RFC 3339, or a relative one such as `10m ago`.
///
/// # Errors
/// Fails if the time has no zone, because a guess could restore the wrong hour.
pub fn parse_time(text: &str) -> Result<Millis, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("now") {
        return Ok(Millis::now());
    }
    if let Some(span) = text.strip_suffix("ago").filter(|span| !span.contains('M')) {
        let span = humantime::parse_duration(span.trim()).map_err(|error| error.to_string())?;
        return Ok(Millis::now().plus(-i64::try_from(span.as_millis()).unwrap_or(i64::MAX)));
    }
    let standard =
        text.to_ascii_uppercase().replace(" UTC", "Z").replace(" +", "+").replace(" -", "-");
    let forms = "expected a time with its zone, such as 2027-01-31T09:00:00Z or 2027-01-31T10:00+01:00, or \"10m ago\"";
    let time: jiff::Timestamp = standard.parse().map_err(|_| forms)?;
    Ok(Millis(time.as_millisecond()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_spellings_of_a_time_agree() {
        for text in [
            "2027-01-31T09:00:00.000Z",
            " 2027-01-31 09:00:00z\r\n",
            "2027-01-31 09:00:00 UTC",
            "2027-01-31T10:00+01:00",
            "2027-01-31 04:00:00 -0500",
        ] {
            assert_eq!(
                parse_time(text).map(show_time).as_deref(),
                Ok("2027-01-31T09:00:00.000Z"),
                "{text}"
            );
        }
        assert!(parse_time("2027-01-31 09:00:00").is_err_and(|why| why.contains("zone")));
    }

    #[test]
    fn only_a_large_step_back_begins_a_period() {
        let first = Moment::default().next(Millis(10_000));
        assert_eq!(first.next(Millis(9_000)), first);
        assert_eq!(first.next(Millis(5_000)), Moment { period: 2, time: Millis(5_000) });
    }
}
