//! Timestamps as RFC 3339 text.

use std::{
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

use chrono::{DateTime, Datelike, SecondsFormat, TimeDelta, Utc};
use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, Visitor, value::MapAccessDeserializer},
};

use super::{Format, Timestamp};

const EXPECTED: &str =
    r#"a timestamp with a time zone and at most nanoseconds, such as "2026-12-18T09:30:00Z""#;
const OUT_OF_RANGE: &str = "a timestamp must be in the years 0 to 9999";

impl Format<Timestamp> for DateTime<Utc> {
    fn write(&self) -> Result<String, String> {
        match self.year() {
            0..=9999 => Ok(self.to_rfc3339_opts(SecondsFormat::AutoSi, true)),
            _ => Err(OUT_OF_RANGE.to_owned()),
        }
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(TimestampVisitor)
    }
}

impl Format<Timestamp> for SystemTime {
    fn write(&self) -> Result<String, String> {
        Format::<Timestamp>::write(&to_utc(*self).ok_or(OUT_OF_RANGE)?)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let since = from.deserialize_any(TimestampVisitor)? - DateTime::UNIX_EPOCH;
        let length = since.abs().to_std().map_err(Error::custom)?;
        let time = match since < TimeDelta::zero() {
            true => UNIX_EPOCH.checked_sub(length),
            false => UNIX_EPOCH.checked_add(length),
        };
        time.ok_or_else(|| Error::custom("this system's SystemTime cannot hold the timestamp"))
    }
}

/// Chrono's own conversion panics if the time is out of range.
fn to_utc(time: SystemTime) -> Option<DateTime<Utc>> {
    let since = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => TimeDelta::from_std(after).ok()?,
        Err(before) => -TimeDelta::from_std(before.duration()).ok()?,
    };
    DateTime::UNIX_EPOCH.checked_add_signed(since)
}

struct TimestampVisitor;

impl<'de> Visitor<'de> for TimestampVisitor {
    type Value = DateTime<Utc>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        // Chrono would ignore the digits after the ninth.
        let fraction = text.split_once('.').unwrap_or_default().1;
        let mut excess = fraction.bytes().take_while(u8::is_ascii_digit).skip(9);
        match DateTime::parse_from_rfc3339(text) {
            Ok(time) if excess.all(|digit| digit == b'0') => Ok(time.to_utc()),
            _ => Err(E::custom(format_args!("expected {EXPECTED}"))),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Self::Value, A::Error> {
        let time = SystemTime::deserialize(MapAccessDeserializer::new(fields))?;
        to_utc(time).ok_or_else(|| Error::custom(OUT_OF_RANGE))
    }
}
