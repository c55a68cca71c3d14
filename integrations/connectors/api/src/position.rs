//! Positions in a log, as users write them.

use std::{fmt, str::FromStr};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// A position in a Kafka topic or a JetStream stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Position {
    /// The oldest event that the broker has.
    #[default]
    Earliest,
    /// The next event that is published.
    Latest,
    /// The first event at or after this time, in Unix milliseconds.
    Time(i64),
    /// An offset or sequence number in one partition.
    Offset(u64),
    /// The offsets that this Kafka consumer group has committed.
    Group(String),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("earliest") {
            return Ok(Self::Earliest);
        }
        if text.eq_ignore_ascii_case("latest") {
            return Ok(Self::Latest);
        }
        if let Some(group) = text.strip_prefix("group:").map(str::trim).filter(|it| !it.is_empty())
        {
            return Ok(Self::Group(group.into()));
        }
        if let Ok(offset) = text.parse() {
            return Ok(Self::Offset(offset));
        }
        match text.parse::<Timestamp>().or_else(|_| format!("{text}T00:00:00Z").parse()) {
            Ok(time) => Ok(Self::Time(time.as_millisecond().max(0))),
            Err(_) => Err(format!(
                "{text:?} is not a position; write earliest, latest, group:NAME, or a time with its UTC offset, such \
                 as 2026-01-31T08:00:00Z"
            )),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Earliest => f.write_str("earliest"),
            Self::Latest => f.write_str("latest"),
            Self::Time(ms) => Timestamp::from_millisecond(*ms).unwrap_or(Timestamp::MAX).fmt(f),
            Self::Offset(offset) => offset.fmt(f),
            Self::Group(name) => write!(f, "group:{name}"),
        }
    }
}

impl TryFrom<String> for Position {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Position> for String {
    fn from(position: Position) -> Self {
        position.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_an_offset_unless_it_is_a_date() {
        let midnight = Position::Time(1_769_817_600_000);
        for text in ["2026-01-31", " 2026-01-31 01:00:00+01:00", &midnight.to_string()] {
            assert_eq!(text.parse(), Ok(midnight.clone()), "{text}");
        }
        assert!("2026-01-31T08:00:00".parse::<Position>().unwrap_err().contains("UTC offset"));
    }
}
