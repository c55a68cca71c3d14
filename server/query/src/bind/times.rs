//! Resolves the arguments of `DATE_TRUNC` and of intervals.

use jiff::tz::TimeZone;

use super::operands::Operands;
use crate::{
    clock::{TimeStep, apply},
    error::{Result, excerpt},
    parameters::NOW,
    syntax::{Operand, Shift, Truncation},
    value::{
        Type, Value,
        calendar::{Buckets, Unit, parse_interval, parse_zone},
    },
};

pub(super) fn buckets(operands: &Operands<'_>, truncation: &Truncation) -> Result<Buckets> {
    let unit =
        read(operands, &truncation.unit, Unit::EXPECTED, |it| Unit::parse(&it.into_text()?))?;
    let zone = truncation.zone.as_ref().map(|operand| {
        read(operands, operand, "a time zone such as 'Europe/Berlin' or '+05:30'", |it| match it {
            Value::Text(name) if !name.trim().is_empty() => parse_zone(&name),
            Value::Text(_) | Value::Null => Some(TimeZone::UTC),
            _ => None,
        })
    });
    let zone = zone.transpose()?.flatten();
    Ok(Buckets { unit: unit.unwrap_or(Unit::Day), zone: zone.unwrap_or(TimeZone::UTC) })
}

/// Computes an operand that has `DATE_TRUNC` or an interval. It is null if it starts from null.
pub(super) fn evaluate(operands: &Operands<'_>, operand: &Operand) -> Result<Value> {
    let start =
        read(operands, operand.origin(), &Type::Time.describe(), |it| Type::Time.convert(it))?;
    let steps = steps(operands, operand)?;
    let start = match start {
        Some(Value::Time(nanos)) => nanos,
        Some(other) => return Ok(other),
        None => 0,
    };
    apply(start, &steps).map(Value::Time).ok_or_else(|| {
        operands.error(operand, "is moved to a time outside the years -9999 to 9999")
    })
}

/// Returns the value of `:now` and the steps from there, if the operand starts from `:now`.
pub(super) fn from_now(
    operands: &Operands<'_>,
    operand: &Operand,
) -> Result<Option<(i128, Vec<TimeStep>)>> {
    if !matches!(operand.origin(), Operand::Parameter(name) if name == NOW) {
        return Ok(None);
    }
    let now = operands.single(operand.origin())?.and_then(|it| it.to_time());
    Ok(now.zip(Some(steps(operands, operand)?)))
}

fn steps(operands: &Operands<'_>, operand: &Operand) -> Result<Vec<TimeStep>> {
    let (inner, step) = match operand {
        Operand::Literal(..) | Operand::Parameter(_) => return Ok(Vec::new()),
        Operand::Shifted(it) => (&it.0, TimeStep::Add(interval(operands, &it.1)?)),
        Operand::Truncated(it) => (&it.0, TimeStep::Truncate(buckets(operands, &it.1)?)),
    };
    let mut steps = steps(operands, inner)?;
    steps.push(step);
    Ok(steps)
}

fn interval(operands: &Operands<'_>, shift: &Shift) -> Result<jiff::Span> {
    let interval = match shift.unit {
        Some(unit) => read(operands, &shift.amount, &format!("a whole number of {unit}s"), |it| {
            let Value::Number(number) = Type::Number.convert(it)? else { return None };
            parse_interval(&format!("{} {unit}s", number.to_integer::<i64>()?))
        }),
        // A protobuf duration arrives as text such as "1.5s".
        None => read(operands, &shift.amount, "an interval such as '7 days'", |it| {
            parse_interval(&it.into_text()?)
        }),
    };
    let interval = interval?.unwrap_or_default();
    Ok(if shift.is_subtracted { -interval } else { interval })
}

/// Converts a literal or a parameter. Returns `None` if its value is not known yet.
fn read<T>(
    operands: &Operands<'_>,
    operand: &Operand,
    expected: &str,
    convert: impl Fn(Value) -> Option<T>,
) -> Result<Option<T>> {
    let Some(value) = operands.single(operand)? else { return Ok(None) };
    let actual = excerpt(&value.to_json());
    let error = || operands.error(operand, &format!("must be {expected}, but is {actual}"));
    convert(value).map(Some).ok_or_else(error)
}
