//! Parses durations and intervals given on the command line.

use std::time::Duration;

/// The calendar units, each with its length in months. They have no fixed duration. `M` is ambiguous: it stands for a
/// month, but users may type it for a minute.
const CALENDAR: [(&str, u32); 7] =
    [("M", 1), ("month", 1), ("months", 1), ("y", 12), ("yr", 12), ("year", 12), ("years", 12)];

/// The time between two occurrences of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interval {
    /// A fixed duration.
    Fixed(Duration),
    /// A number of calendar months.
    Months(u32),
}

/// Reads a duration such as `500ms`, `15m` or `1h 30m`.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    for unit in units(text) {
        if unit == "M" {
            return Err("the unit M is ambiguous; write 1m for a minute, or 30d for a month".into());
        }
        if months_of(unit).is_some() {
            return Err("months and years vary in length; use days instead, for example 30d".into());
        }
    }
    humantime::parse_duration(text).map_err(|error| error.to_string())
}

/// Reads an interval: a duration, or months and years as `1month` or `1year 6months`.
pub(crate) fn interval(text: &str) -> Result<Interval, String> {
    if units(text).any(|unit| unit == "M") {
        return Err("the unit M is ambiguous; write 1m for a minute, or 1month for a month".into());
    }
    if !units(text).any(|unit| months_of(unit).is_some()) {
        return parse(text).map(Interval::Fixed);
    }
    let unclear = || {
        "months and years must be whole numbers and cannot be combined with other units, for example 1month \
             or 1year 6months"
    };
    let packed: String = text.split_whitespace().collect();
    let mut rest = packed.as_str();
    let mut months = 0_u32;
    while !rest.is_empty() {
        let digits = rest.find(|one: char| !one.is_ascii_digit()).unwrap_or(rest.len());
        let (count, after) = rest.split_at(digits);
        let letters = after.find(|one: char| !one.is_alphabetic()).unwrap_or(after.len());
        let (unit, after) = after.split_at(letters);
        let unit_months = months_of(unit).ok_or_else(unclear)?;
        let count: u32 = count.parse().map_err(|_| unclear())?;
        months = count
            .checked_mul(unit_months)
            .and_then(|more| months.checked_add(more))
            .ok_or_else(unclear)?;
        rest = after;
    }
    Ok(Interval::Months(months))
}

fn units(text: &str) -> impl Iterator<Item = &str> {
    text.split(|one: char| !one.is_alphabetic()).filter(|unit| !unit.is_empty())
}

fn months_of(unit: &str) -> Option<u32> {
    CALENDAR.iter().find(|(name, _)| *name == unit).map(|(_, months)| *months)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_accept_only_fixed_length_units() {
        assert_eq!(parse("1h 30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(parse("500ms"), Ok(Duration::from_millis(500)));
        for unclear in ["1M", "1month", "2 months", "1y", "1year", "1d 1M"] {
            let error = parse(unclear).expect_err(unclear);
            assert!(error.contains("30d"), "{error}");
        }
        assert!(parse("soon").is_err() && parse("5").is_err() && parse("-5m").is_err());
    }

    #[test]
    fn intervals_may_be_months_of_the_calendar() {
        assert_eq!(interval("1m"), Ok(Interval::Fixed(Duration::from_secs(60))));
        for (text, months) in
            [("1month", 1), ("3 months", 3), ("1y", 12), ("1year 6months", 18), ("2years", 24)]
        {
            assert_eq!(interval(text), Ok(Interval::Months(months)), "{text}");
        }
        let error = interval("1M").expect_err("unclear");
        assert!(error.contains("1m ") && error.contains("1month"), "{error}");
        for wrong in ["1month 2d", "month", "1.5months", "-1month", "99999999999months", "1month2"]
        {
            interval(wrong).expect_err(wrong);
        }
    }
}
