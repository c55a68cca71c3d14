//! Evaluates cron lines in the local time of a time zone, including daylight saving transitions.
//!
//! When clocks go forward, some local times are skipped. A match in that gap fires at the first instant after the gap.
//! When clocks go back, some local times occur twice. Such a match fires only the first time. There are two exceptions:
//!
//! - A line that matches hour after hour, such as `*/15 * * * *`, does not fire an extra time for the gap, and keeps
//!   firing during the repeated hour.
//! - A line with a wildcard or a step in its minute or hour field, such as `*/15 1-2 * * *`, also keeps firing during
//!   the repeated hour.

use callboard_types::{CallError, ErrorKind, Millis};
use chrono::{DateTime, MappedLocalTime, NaiveDateTime, TimeDelta, TimeZone, Utc};
use croner::{
    Cron,
    parser::{CronParser, Seconds, Year},
};

use crate::schedules::zones::Zone;

/// An upper bound on any time zone's clock change. Some islands have skipped a whole day.
const CLOCK_CHANGE_MAX: TimeDelta = TimeDelta::hours(48);
const NICKNAMES: [&str; 6] = ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@hourly"];

/// A parsed cron line.
#[derive(Debug)]
pub(super) struct Line {
    cron: Cron,
    /// True if the minute or hour field has a wildcard or a step.
    has_wildcard_or_step: bool,
}

/// Parses a cron line: five or six fields, or a nickname such as `@daily`.
pub(super) fn parse(line: &str) -> Result<Line, CallError> {
    let fields = line.split_whitespace().count();
    let nickname = line.trim_start().starts_with('@');
    if nickname && !NICKNAMES.contains(&line.trim().to_ascii_lowercase().as_str())
        || !nickname && fields != 5 && fields != 6
    {
        let text = format!(
            "\"{}\" is not a cron line: write five fields (minute, hour, day of month, month, day of week), six \
             fields (seconds, then those five), or one of @hourly, @daily, @weekly, @monthly, @yearly",
            shown(line)
        );
        return Err(CallError::new(ErrorKind::InvalidArgument, text));
    }
    let parser = CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed).build();
    let cron = parser.parse(line).map_err(|error| {
        let text = format!("the cron line \"{}\" is invalid: {error}", shown(line));
        CallError::new(ErrorKind::InvalidArgument, text)
    })?;
    let mut times = line.split_whitespace().skip(fields.saturating_sub(5)).take(2);
    Ok(Line {
        cron,
        has_wildcard_or_step: !nickname && times.any(|field| field.contains(['*', '?', '/'])),
    })
}

fn shown(text: &str) -> String {
    text.chars().take(100).flat_map(char::escape_debug).collect()
}

/// Returns the first instant after `after` at which the zone's local time matches the line.
pub(super) fn next_match(line: &Line, zone: &Zone, after: Millis) -> Option<Millis> {
    let after = DateTime::from_timestamp_millis(after.0)?;
    let wall = zone.local_time(after.naive_utc());
    let found = match zone.instants(wall) {
        MappedLocalTime::Ambiguous(first, second) if first == after => {
            // `after` is in the first of two repeated hours. Search the rest of that hour before its repetition.
            let (found, at) = find_match(line, zone, wall, after, Pass::First)?;
            match zone.instants(at) {
                MappedLocalTime::Ambiguous(..) => (found, at),
                _ => find_match(line, zone, wall - (second - first).abs(), after, Pass::Second)?,
            }
        }
        MappedLocalTime::Ambiguous(..) => find_match(line, zone, wall, after, Pass::Second)?,
        _ => find_match(line, zone, wall, after, Pass::First)?,
    };
    Some(Millis(found.0.timestamp_millis()))
}

/// Selects one of the two instants at which a repeated local time occurs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    First,
    Second,
}

/// Searches forward from the local time `wall` for the first match after `after`. Returns the instant of the match and
/// its local time.
fn find_match(
    line: &Line,
    zone: &Zone,
    mut wall: NaiveDateTime,
    after: DateTime<Utc>,
    pass: Pass,
) -> Option<(DateTime<Utc>, NaiveDateTime)> {
    loop {
        // Treat the local time as UTC, which has no gaps or repeated times.
        let occurrence =
            line.cron.find_next_occurrence(&Utc.from_utc_datetime(&wall), false).ok()?;
        wall = occurrence.naive_utc();
        // The module documentation gives the rules for repeated and skipped local times.
        let instant = match zone.instants(wall) {
            MappedLocalTime::Single(instant) => Some(instant),
            MappedLocalTime::Ambiguous(first, _) if pass == Pass::First => Some(first),
            MappedLocalTime::Ambiguous(first, second) => {
                let clock_change = second - first;
                let fires_again = line.has_wildcard_or_step
                    || matches(line, wall + clock_change)
                    || matches(line, wall - clock_change);
                fires_again.then_some(second)
            }
            MappedLocalTime::None => {
                let (end, clock_change) = end_of_gap(zone, wall)?;
                (!matches(line, wall + clock_change)).then_some(end)
            }
        };
        if let Some(instant) = instant.filter(|instant| *instant > after) {
            return Some((instant, wall));
        }
    }
}

fn matches(line: &Line, wall: NaiveDateTime) -> bool {
    line.cron.is_time_matching(&Utc.from_utc_datetime(&wall)).unwrap_or(false)
}

/// Returns the first instant after the gap that skips the local time `wall`, and the length of that gap.
pub(super) fn end_of_gap(zone: &Zone, wall: NaiveDateTime) -> Option<(DateTime<Utc>, TimeDelta)> {
    let to_local = |instant: NaiveDateTime| zone.local_time(instant);
    // Binary search for the end of the gap. `before` and `past` are seconds since `low`: `before` stays before the gap,
    // and `past` stays after it.
    let low = wall.checked_sub_signed(CLOCK_CHANGE_MAX)?;
    let mut before = 0;
    let mut past = 2 * CLOCK_CHANGE_MAX.num_seconds();
    while past - before > 1 {
        let middle = before.midpoint(past);
        let reached = to_local(low.checked_add_signed(TimeDelta::seconds(middle))?) > wall;
        if reached { past = middle } else { before = middle }
    }
    let end = low.checked_add_signed(TimeDelta::seconds(past))?;
    let second = TimeDelta::seconds(1);
    Some((end.and_utc(), to_local(end) - to_local(end - second) - second))
}
