//! Decimals as text. Some SDKs write them as JSON numbers, which must not pass through a float.

use std::{
    fmt::{self, Display},
    str::FromStr,
};

use serde::{
    Deserializer,
    de::{Error, MapAccess, Visitor},
};

use super::{Decimal, Format};

/// Asks `serde_json` for the text of a value, as `RawValue` does. Unlike `RawValue`, the visitor also works in flattened
/// structs and tagged enums, where serde has already parsed the value.
const RAW_VALUE: &str = "$serde_json::private::RawValue";
const EXPECTED: &str = r#"a decimal, such as "19.90""#;
/// The largest exponent that is written out for a type that cannot read exponents.
const EXPANDED_EXPONENT_MAX: usize = 64;

impl<T: FromStr + Display> Format<Decimal> for T {
    fn write(&self) -> Result<String, String> {
        let text = self.to_string();
        Digits::of(&text).map(|_| text).ok_or_else(|| format!("expected {EXPECTED}"))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = from.deserialize_newtype_struct(RAW_VALUE, TextVisitor)?;
        let digits =
            Digits::of(&text).ok_or_else(|| Error::custom(format_args!("expected {EXPECTED}")))?;
        let value = text.parse().ok().or_else(|| digits.without_exponent()?.parse().ok());
        let exact = value.filter(|value: &T| Digits::of(&value.to_string()) == Some(digits));
        exact.ok_or_else(|| Error::custom("the type cannot hold all digits of the decimal"))
    }
}

/// A decimal in a form that is equal for equal values.
#[derive(Default, PartialEq, Eq, Hash)]
pub(crate) struct Digits {
    is_negative: bool,
    /// The digits without leading and trailing zeros.
    significant: String,
    exponent: i64,
}

impl Digits {
    pub(super) fn of(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all_digits = format!("{whole}{fraction}");
        if all_digits.is_empty() || !all_digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let leading = all_digits.trim_end_matches('0');
        Some(match leading.trim_start_matches('0') {
            "" => Self::default(),
            significant => Self {
                is_negative: mantissa.starts_with('-'),
                significant: significant.to_owned(),
                exponent: exponent + whole.len() as i64 - leading.len() as i64,
            },
        })
    }

    fn without_exponent(&self) -> Option<String> {
        let places = usize::try_from(self.exponent.abs()).ok();
        let places = places.filter(|places| *places <= EXPANDED_EXPONENT_MAX)?;
        let sign = if self.is_negative { "-" } else { "" };
        if self.exponent >= 0 {
            return Some(format!("{sign}0{}{}", self.significant, "0".repeat(places)));
        }
        let padded = format!("{:0>width$}", self.significant, width = places + 1);
        let (whole, fraction) = padded.split_at(padded.len() - places);
        Some(format!("{sign}{whole}.{fraction}"))
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut raw: A) -> Result<String, A::Error> {
        match raw.next_entry::<String, String>()? {
            Some((name, text)) if name == RAW_VALUE => {
                Ok(serde_json::from_str(&text).unwrap_or(text))
            }
            _ => Err(Error::custom(format_args!("expected {EXPECTED}"))),
        }
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, parsed: D) -> Result<String, D::Error> {
        parsed.deserialize_any(self)
    }

    fn visit_str<E>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }

    fn visit_i64<E>(self, number: i64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_u64<E>(self, number: u64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<String, E> {
        Err(E::custom(
            "serde rounds numbers in a flattened struct or a tagged enum; send the decimal as a string",
        ))
    }
}
