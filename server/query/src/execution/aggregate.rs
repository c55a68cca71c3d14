//! The state of one aggregate in one group.

use std::{collections::HashSet, num::NonZeroU64};

use bigdecimal::{BigDecimal, RoundingMode};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    syntax::Function,
    value::{Number, Type, Value, sortable},
};

/// The significant digits of an average, unless its sum has more. Every SDK reads this many into a plain double.
const AVERAGE_DIGITS_MIN: u64 = 15;

#[derive(Clone, Debug)]
pub(super) enum Aggregate {
    Count(u64),
    /// The hashes of the values, which are long enough not to collide.
    CountDistinct(HashSet<u128>),
    Min(Option<Value>),
    Max(Option<Value>),
    Sum(Option<BigDecimal>),
    /// The sum and the count.
    Avg(BigDecimal, u64),
}

impl Aggregate {
    pub(super) fn new(function: Function) -> Self {
        match function {
            Function::Count => Self::Count(0),
            Function::CountDistinct => Self::CountDistinct(HashSet::new()),
            Function::Min => Self::Min(None),
            Function::Max => Self::Max(None),
            Function::Sum => Self::Sum(None),
            Function::Avg => Self::Avg(BigDecimal::default(), 0),
        }
    }

    /// Adds a value `times` times. Returns false if it cannot be added to a sum.
    pub(super) fn add(&mut self, value: &Value, times: u64) -> bool {
        let amount = || match Type::Number.convert(value.clone())? {
            Value::Number(Number::Finite(number)) if times == 1 => Some(number),
            Value::Number(Number::Finite(number)) => Some(number * BigDecimal::from(times)),
            _ => None,
        };
        match self {
            Self::Count(count) => *count += times,
            Self::CountDistinct(hashes) => {
                hashes.insert(xxh3_128(&sortable::encode(value, false)));
            }
            Self::Min(least) if least.as_ref().is_none_or(|it| value < it) => {
                *least = Some(value.clone());
            }
            Self::Max(most) if most.as_ref().is_none_or(|it| value > it) => {
                *most = Some(value.clone());
            }
            Self::Min(_) | Self::Max(_) => {}
            Self::Sum(sum) => {
                let Some(amount) = amount() else { return false };
                *sum.get_or_insert_default() += amount;
            }
            Self::Avg(sum, count) => {
                let Some(amount) = amount() else { return false };
                *sum += amount;
                *count += times;
            }
        }
        true
    }

    /// Returns the approximate memory, in bytes.
    pub(super) fn size(&self) -> usize {
        let heap = match self {
            Self::CountDistinct(hashes) => hashes.len() * size_of::<u128>(),
            Self::Min(Some(value)) | Self::Max(Some(value)) => value.size(),
            Self::Sum(Some(sum)) | Self::Avg(sum, _) => {
                sum.as_bigint_and_scale().0.bits() as usize / 8
            }
            _ => 0,
        };
        size_of::<Self>() + heap
    }

    pub(super) fn result(&self) -> Value {
        match self {
            Self::Count(count) => Value::integer(*count),
            Self::CountDistinct(hashes) => Value::integer(hashes.len() as u64),
            Self::Min(value) | Self::Max(value) => value.clone().unwrap_or(Value::Null),
            Self::Sum(Some(sum)) => Value::Number(Number::Finite(sum.clone())),
            Self::Sum(None) | Self::Avg(_, 0) => Value::Null,
            Self::Avg(sum, count) => {
                let digits = NonZeroU64::new(sum.normalized().digits().max(AVERAGE_DIGITS_MIN));
                let average = sum / BigDecimal::from(*count);
                let digits = digits.unwrap_or(NonZeroU64::MIN);
                Value::Number(Number::Finite(
                    average.with_precision_round(digits, RoundingMode::HalfEven),
                ))
            }
        }
    }
}
