//! The grammar of `DATE_TRUNC` and of intervals.

use super::{Operand, Parser, Shift, Truncation, lexer::Kind};
use crate::error::Result;

pub(super) const DATE_TRUNC: &str = "date_trunc";
const INTERVAL_UNITS: [&str; 8] =
    ["millisecond", "second", "minute", "hour", "day", "week", "month", "year"];

/// Parses a literal or a parameter, or a time that is computed from one.
pub(super) fn operand(parser: &mut Parser<'_>) -> Result<Operand> {
    let mut operand = match parser.at_call(DATE_TRUNC) {
        true => Operand::Truncated(Box::new(truncation(parser, self::operand)?)),
        false => parser.value()?,
    };
    while parser.peek(0).is_any(&["+", "-"]) && parser.peek(1).is("INTERVAL") {
        operand = Operand::Shifted(Box::new((operand, shift(parser)?)));
    }
    Ok(operand)
}

/// Parses `DATE_TRUNC(unit, time, zone)`, whose second argument is parsed by `time`.
pub(super) fn truncation<T>(
    parser: &mut Parser<'_>,
    time: fn(&mut Parser<'_>) -> Result<T>,
) -> Result<(T, Truncation)> {
    parser.count_term()?;
    parser.accept_new(DATE_TRUNC);
    parser.require("(")?;
    let unit = parser.value()?;
    parser.require(",")?;
    let time = time(parser)?;
    let zone = parser.accept(",").then(|| parser.value()).transpose()?;
    parser.require(")")?;
    Ok((time, Truncation { unit, zone }))
}

fn shift(parser: &mut Parser<'_>) -> Result<Shift> {
    parser.count_term()?;
    let is_subtracted = parser.advance().is("-");
    parser.accept_new("INTERVAL");
    let is_number = parser.peek(0).kind == Kind::Number;
    let amount = parser.value()?;
    let unit = INTERVAL_UNITS
        .into_iter()
        .find(|unit| parser.accept(unit) || parser.accept(&format!("{unit}s")));
    if is_number && unit.is_none() {
        return Err(parser.expected("a unit such as MINUTES, HOURS or DAYS"));
    }
    Ok(Shift { is_subtracted, amount, unit })
}
