//! Timestamps as nanoseconds since 1970.
//!
//! `jiff::Timestamp` is not used, because it cannot hold 9999-12-31, which applications store to mean "never".

use jiff::{
    SignedDuration,
    civil::{DateTime, Time, date},
    fmt::temporal::Pieces,
};

pub(crate) const NANOS_PER_SECOND: i128 = 1_000_000_000;
pub(crate) const NANOS_PER_MILLI: i128 = 1_000_000;
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const FRACTION_DIGITS_MAX: usize = 9;

/// Parses a date or a date and time. Without an offset, the time is in UTC.
pub(super) fn parse(text: &str) -> Option<i128> {
    let (text, zone) = text.split_once('[').unwrap_or((text, ""));
    if text.as_bytes().get(4) != Some(&b'-') {
        return None;
    }
    let mut text = text.to_owned();
    if let Some(start) = text.find('.').map(|dot| dot + 1) {
        let digits = text[start..].bytes().take_while(u8::is_ascii_digit).count();
        text.drain(start + digits.min(FRACTION_DIGITS_MAX)..start + digits);
    }
    let pieces = Pieces::parse(&text).ok()?;
    let offset = match pieces.to_numeric_offset() {
        Some(offset) => offset.seconds(),
        None if zone.is_empty() => 0,
        // Stored entries must not depend on the time zone database.
        None => return None,
    };
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::MIN));
    checked(from_utc(local) - i128::from(offset) * NANOS_PER_SECOND)
}

pub(super) fn from_utc(time: DateTime) -> i128 {
    time.duration_since(EPOCH).as_nanos()
}

/// Returns the timestamp if its year has at most four digits.
pub(crate) fn checked(nanos: i128) -> Option<i128> {
    in_utc(nanos).map(|_| nanos)
}

/// Formats a timestamp as in RFC 3339.
pub(super) fn format(nanos: i128) -> String {
    format!("{}Z", in_utc(nanos).unwrap_or(DateTime::MAX))
}

pub(super) fn in_utc(nanos: i128) -> Option<DateTime> {
    let seconds = i64::try_from(nanos / NANOS_PER_SECOND).ok()?;
    EPOCH.checked_add(SignedDuration::new(seconds, (nanos % NANOS_PER_SECOND) as i32)).ok()
}
