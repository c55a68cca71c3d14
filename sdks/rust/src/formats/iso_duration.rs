//! Durations as ISO 8601 text. Python writes days and one leading sign, and Java writes a sign for each unit.

use std::{fmt, time::Duration};

use chrono::TimeDelta;
use serde::{
    Deserialize, Deserializer,
    de::{
        Error, MapAccess, SeqAccess, Visitor,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
};

use super::{Format, IsoDuration};

const EXPECTED: &str = r#"an ISO 8601 duration without months or years, such as "PT1H30M""#;
/// The length of each unit in nanoseconds. Years and months have no fixed length, so only zero of them is accepted.
const DATE_UNITS: [(char, i128); 4] = [('Y', 0), ('M', 0), ('W', 7 * DAY), ('D', DAY)];
const TIME_UNITS: [(char, i128); 3] = [('H', HOUR), ('M', MINUTE), ('S', SECOND)];
const SECOND: i128 = 1_000_000_000;
const MINUTE: i128 = 60 * SECOND;
const HOUR: i128 = 60 * MINUTE;
const DAY: i128 = 24 * HOUR;

impl Format<IsoDuration> for Duration {
    fn write(&self) -> Result<String, String> {
        Ok(text(self.as_nanos().cast_signed()))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let nanos = from.deserialize_any(NanosVisitor)?;
        if nanos < 0 {
            return Err(Error::custom("a Duration cannot be negative; use chrono::TimeDelta"));
        }
        let (seconds, rest) = split(nanos)?;
        Ok(Self::new(seconds, rest))
    }
}

impl Format<IsoDuration> for TimeDelta {
    fn write(&self) -> Result<String, String> {
        Ok(text(i128::from(self.num_seconds()) * SECOND + i128::from(self.subsec_nanos())))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (seconds, rest) = split(from.deserialize_any(NanosVisitor)?)?;
        Self::new(seconds, rest).ok_or_else(too_long)
    }
}

/// Returns the whole seconds, rounded down, and the remaining nanoseconds.
fn split<T: TryFrom<i128>, E: Error>(nanos: i128) -> Result<(T, u32), E> {
    let seconds = nanos.div_euclid(SECOND).try_into().map_err(|_| too_long())?;
    Ok((seconds, nanos.rem_euclid(SECOND) as u32))
}

fn too_long<E: Error>() -> E {
    E::custom("the duration is too long for its type")
}

fn text(nanos: i128) -> String {
    let mut text = if nanos < 0 { "-PT" } else { "PT" }.to_owned();
    let length = nanos.abs();
    for (count, unit) in [(length / HOUR, 'H'), (length % HOUR / MINUTE, 'M')] {
        if count > 0 {
            text += &format!("{count}{unit}");
        }
    }
    if length % MINUTE > 0 || length == 0 {
        let seconds = format!("{}.{:09}", length % MINUTE / SECOND, length % SECOND);
        text += seconds.trim_end_matches('0').trim_end_matches('.');
        text.push('S');
    }
    text
}

pub(super) fn parse(text: &str) -> Option<i128> {
    let (sign, text) = without_sign(text);
    let parts =
        text.strip_prefix('P').filter(|parts| !parts.is_empty() && !parts.ends_with('T'))?;
    let (date, time) = parts.split_once('T').unwrap_or((parts, ""));
    sum(date, &DATE_UNITS)?.checked_add(sum(time, &TIME_UNITS)?)?.checked_mul(sign)
}

fn without_sign(text: &str) -> (i128, &str) {
    text.strip_prefix('-').map_or((1, text), |rest| (-1, rest))
}

fn sum(mut text: &str, units: &[(char, i128)]) -> Option<i128> {
    let mut total = 0_i128;
    for &(letter, unit) in units {
        if let Some((number, rest)) = text.split_once(letter) {
            total = total.checked_add(multiply(number, unit)?)?;
            text = rest;
        }
    }
    text.is_empty().then_some(total)
}

/// Multiplies a decimal number by a unit, if the result is a whole number of nanoseconds.
fn multiply(number: &str, unit: i128) -> Option<i128> {
    let (sign, number) = without_sign(number);
    let (whole, fraction) = number.split_once(['.', ',']).unwrap_or((number, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits = format!("{whole}{fraction}");
    let count: i128 = digits.parse().ok().filter(|_| !digits.starts_with(['+', '-']))?;
    let divisor = 10_i128.checked_pow(fraction.len().try_into().ok()?)?;
    let product = count.checked_mul(unit)?;
    (product % divisor == 0 && (unit > 0 || count == 0)).then_some(sign * product / divisor)
}

struct NanosVisitor;

impl<'de> Visitor<'de> for NanosVisitor {
    type Value = i128;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<i128, E> {
        parse(text).ok_or_else(|| E::custom(format_args!("expected {EXPECTED}")))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<i128, A::Error> {
        let (seconds, nanos) = <(i64, u32)>::deserialize(SeqAccessDeserializer::new(items))?;
        Ok(i128::from(seconds) * SECOND + i128::from(nanos))
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<i128, A::Error> {
        Ok(Duration::deserialize(MapAccessDeserializer::new(fields))?.as_nanos().cast_signed())
    }
}
