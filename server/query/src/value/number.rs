//! Exact decimal numbers.

use std::fmt;

use bigdecimal::{BigDecimal, ToPrimitive as _, Zero as _};

/// The longest number, in characters, and the largest exponent. They bound the cost of arithmetic. Stored index entries
/// depend on both.
const CHARS_MAX: usize = 1_000;
const EXPONENT_MAX: u32 = 1_000;
/// The most zeros that are written instead of an exponent.
const PADDING_MAX: i64 = 40;

/// A number. The infinities come from protobuf's floating-point fields.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Number {
    NegativeInfinity,
    Finite(BigDecimal),
    Infinity,
}

impl Number {
    /// Parses decimal notation. Returns `None` for other text and for numbers beyond the limits.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.len() > CHARS_MAX {
            return None;
        }
        if let Ok(integer) = text.parse::<i64>() {
            return Some(Self::Finite(integer.into()));
        }
        match text {
            "Infinity" => return Some(Self::Infinity),
            "-Infinity" => return Some(Self::NegativeInfinity),
            _ => {}
        }
        // The grammar is checked here, so that stored entries do not depend on what a library version tolerates.
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent =
            exponent.parse::<i32>().ok().filter(|it| it.unsigned_abs() <= EXPONENT_MAX)?;
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = [whole, fraction].concat();
        if !digits.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let size =
            BigDecimal::new(digits.parse().ok()?, fraction.len() as i64 - i64::from(exponent));
        Some(Self::Finite(if text.starts_with('-') { -size } else { size }))
    }

    /// Returns `units` divided by 10 to the power of `scale`.
    pub(crate) fn scaled(units: i128, scale: i64) -> Self {
        Self::Finite(BigDecimal::new(units.into(), scale))
    }

    /// Multiplies by 10 to the power of `scale`, and drops the remaining fraction.
    pub(crate) fn to_units(&self, scale: i64) -> Option<i128> {
        let Self::Finite(number) = self else { return None };
        // The result would not fit, and a large power of ten is slow to compute.
        let zeros = scale - number.as_bigint_and_scale().1;
        if zeros > i64::from(i128::MAX.ilog10()) && !number.is_zero() {
            return None;
        }
        number.with_scale(scale).into_bigint_and_exponent().0.to_i128()
    }

    pub(crate) fn to_integer<T: TryFrom<i128>>(&self) -> Option<T> {
        let integer = self.to_units(0).filter(|whole| Self::scaled(*whole, 0) == *self)?;
        integer.try_into().ok()
    }
}

/// Returns the digits and the exponent with which a nonzero number's magnitude is `0.DIGITS * 10^exponent`.
pub(super) fn significand(number: &BigDecimal) -> (String, i64) {
    let (units, scale) = number.as_bigint_and_scale();
    let mut digits = units.magnitude().to_str_radix(10);
    let exponent = digits.len() as i64 - scale;
    digits.truncate(digits.trim_end_matches('0').len());
    (digits, exponent)
}

/// Equal numbers have the same text. Index entries and the keys of projection actors depend on it.
impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = match self {
            Self::NegativeInfinity => return f.write_str("-Infinity"),
            Self::Infinity => return f.write_str("Infinity"),
            Self::Finite(number) if number.is_zero() => return f.write_str("0"),
            Self::Finite(number) => number,
        };
        let sign = if *number < BigDecimal::zero() { "-" } else { "" };
        let (digits, exponent) = significand(number);
        let trailing = exponent - digits.len() as i64;
        if trailing > PADDING_MAX || exponent < -PADDING_MAX {
            write!(f, "{sign}{digits}e{trailing}")
        } else if trailing >= 0 {
            write!(f, "{sign}{digits}{}", "0".repeat(trailing as usize))
        } else if exponent <= 0 {
            write!(f, "{sign}0.{}{digits}", "0".repeat(-exponent as usize))
        } else {
            let (whole, fraction) = digits.split_at(exponent as usize);
            write!(f, "{sign}{whole}.{fraction}")
        }
    }
}
