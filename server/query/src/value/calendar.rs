//! Time buckets and intervals.

use jiff::{
    Span, Timestamp,
    civil::{Date, DateTime, Time},
    fmt::temporal::DateTimeParser,
    tz::{Offset, TimeZone, TimeZoneDatabase},
};

use super::{
    Value,
    time::{self, NANOS_PER_SECOND, from_utc, in_utc},
};

const UNITS: [(&str, Unit); 7] = [
    ("minute", Unit::Minute),
    ("hour", Unit::Hour),
    ("day", Unit::Day),
    ("week", Unit::Week),
    ("month", Unit::Month),
    ("quarter", Unit::Quarter),
    ("year", Unit::Year),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
}

/// The division of time into the minutes, days or other units of one time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Buckets {
    pub unit: Unit,
    pub zone: TimeZone,
}

impl Unit {
    pub(crate) const EXPECTED: &str =
        "'minute', 'hour', 'day', 'week', 'month', 'quarter' or 'year'";

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let singular = text.strip_suffix(['s', 'S']).unwrap_or(text);
        UNITS.iter().find(|it| it.0.eq_ignore_ascii_case(singular)).map(|it| it.1)
    }

    pub(crate) fn name(self) -> &'static str {
        UNITS.iter().find(|it| it.1 == self).map_or("", |it| it.0)
    }
}

/// Finds a zone by its name or its offset. It uses the rules in the binary, so that all nodes of a release agree.
pub(crate) fn parse_zone(text: &str) -> Option<TimeZone> {
    // A plus sign that was not escaped in a URL arrives as a space.
    let text = match text.strip_prefix(' ').filter(|it| it.starts_with(['0', '1'])) {
        Some(offset) => format!("+{offset}"),
        None if text.trim().eq_ignore_ascii_case("Z") => return Some(TimeZone::UTC),
        None => text.trim().to_owned(),
    };
    let database = TimeZoneDatabase::bundled();
    // The parser also accepts POSIX rules, in which `UTC+2` means two hours behind UTC.
    let zone = match text.starts_with(['+', '-']) {
        true => DateTimeParser::new().parse_time_zone_with(&database, &text),
        false => database.get(&text),
    };
    zone.ok().filter(|it| !it.is_unknown())
}

impl Buckets {
    /// Returns the start of the bucket that contains a time.
    pub(crate) fn start(&self, nanos: i128) -> Option<i128> {
        let offset = self.offset_at(nanos);
        let local = in_utc(nanos + offset)?;
        let date = local.date();
        let first_day = match self.unit {
            // The offset is kept, so that a repeated hour is a bucket of its own.
            Unit::Minute | Unit::Hour => {
                let minute = if self.unit == Unit::Hour { 0 } else { local.minute() };
                return time::checked(from_utc(date.at(local.hour(), minute, 0, 0)) - offset);
            }
            Unit::Day => date,
            Unit::Week => {
                date.checked_sub(Span::new().days(date.weekday().to_monday_zero_offset())).ok()?
            }
            Unit::Month => date.first_of_month(),
            Unit::Quarter => Date::new(date.year(), (date.month() - 1) / 3 * 3 + 1, 1).ok()?,
            Unit::Year => date.first_of_year(),
        };
        let midnight = first_day.to_datetime(Time::MIN);
        // Where the clocks skip midnight, the day starts after the gap.
        let start = self.zone.to_timestamp(midnight).map(|it| it.as_nanosecond());
        time::checked(start.unwrap_or(from_utc(midnight) - offset))
    }

    /// Formats the start of a bucket with the zone's offset, so that it shows the local date.
    pub(crate) fn present(&self, value: Value) -> Value {
        let Value::Time(nanos) = value else { return value };
        let offset = self.offset_at(nanos);
        let seconds = offset / NANOS_PER_SECOND;
        // RFC 3339 cannot express the offsets with seconds that zones had before 1972.
        let local = in_utc(nanos + offset).filter(|_| seconds != 0 && seconds % 60 == 0);
        let Some(local) = local else { return value };
        let sign = if seconds < 0 { '-' } else { '+' };
        let minutes = seconds.abs() / 60;
        Value::Text(format!("{local}{sign}{:02}:{:02}", minutes / 60, minutes % 60))
    }

    /// Returns the zone's offset in nanoseconds.
    fn offset_at(&self, nanos: i128) -> i128 {
        let nearest = nanos.clamp(Timestamp::MIN.as_nanosecond(), Timestamp::MAX.as_nanosecond());
        let offset = Timestamp::from_nanosecond(nearest).map(|it| self.zone.to_offset(it));
        i128::from(offset.unwrap_or(Offset::UTC).seconds()) * NANOS_PER_SECOND
    }
}

/// Parses an interval such as `7 days`, `1h 30m` or `P7D`.
pub(crate) fn parse_interval(text: &str) -> Option<Span> {
    let text = text.trim();
    text.parse().or_else(|_| text.to_ascii_lowercase().parse()).ok()
}

/// Adds an interval, with the days and months of UTC.
pub(crate) fn add(nanos: i128, interval: Span) -> Option<i128> {
    let time: DateTime = in_utc(nanos)?.checked_add(interval).ok()?;
    Some(from_utc(time))
}
