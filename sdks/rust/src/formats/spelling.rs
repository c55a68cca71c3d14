//! Recognizes different spellings of one value, such as `PT24H` and `P1D`.

use chrono::{DateTime, NaiveDateTime, NaiveTime, Utc};
use uuid::Uuid;

use super::{decimal_text::Digits, iso_duration};

/// The value of a text that has several spellings.
#[derive(PartialEq, Eq, Hash)]
pub(crate) enum Meaning {
    Decimal(Digits),
    Nanoseconds(i128),
    Instant(DateTime<Utc>),
    LocalDateTime(NaiveDateTime),
    TimeOfDay(NaiveTime),
    Uuid(Uuid),
}

impl Meaning {
    pub(crate) fn of(text: &str) -> Option<Self> {
        (Digits::of(text).map(Self::Decimal))
            .or_else(|| iso_duration::parse(text).map(Self::Nanoseconds))
            .or_else(|| text.parse().ok().map(Self::Instant))
            .or_else(|| text.parse().ok().map(Self::LocalDateTime))
            .or_else(|| text.parse().ok().map(Self::TimeOfDay))
            .or_else(|| text.parse().ok().map(Self::Uuid))
    }
}
