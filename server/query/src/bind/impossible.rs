//! Finds comparisons that can never match, whatever the parameters are.

use std::mem::discriminant;

use crate::{
    field::{Field, Location},
    filter::Test,
    syntax::{Operand, Predicate},
    table::Table,
    value::Value,
};

/// Returns an error that says why the test of a field is a mistake.
pub(super) fn check(
    table: &Table,
    field: &Field,
    predicate: &Predicate,
    test: &Test,
) -> Result<(), String> {
    let path = field.path();
    let has_only_literals =
        predicate.operands().iter().all(|it| matches!(it, Operand::Literal(..)));
    let is_integer = field.cast.is_none() && field.wire().is_some_and(|it| it.leaf.is_integer());
    let is_fraction =
        |value: &Value| matches!(value, Value::Number(it) if it.to_integer::<i128>().is_none());
    match (predicate, test) {
        (Predicate::IsNull, _) if *field == Field::KEY => Err("_key is never null".to_owned()),
        (Predicate::IsNull, _) => Ok(()),
        (_, Test::Range(Some((low, _)), Some((high, _))))
            if has_only_literals && discriminant(low) != discriminant(high) =>
        {
            Err("this BETWEEN can never match, because its ends are of different kinds".to_owned())
        }
        (_, Test::Range(Some((low, _)), Some((high, _)))) if has_only_literals && low > high => {
            Err("this BETWEEN can never match; write the lower end first".to_owned())
        }
        (Predicate::Equals(_), Test::In(values))
            if has_only_literals && is_integer && values.iter().any(is_fraction) =>
        {
            Err(format!("{path} is an integer, so it can never equal this number"))
        }
        _ => check_shape(table, field),
    }
}

/// A JSON field has no declared shape, but an index tells whether it is a list.
fn check_shape(table: &Table, field: &Field) -> Result<(), String> {
    let Location::State { steps, wire: None } = &field.location else { return Ok(()) };
    let mut steps = steps.clone();
    let Some(last) = steps.last_mut() else { return Ok(()) };
    last.each = !last.each;
    let is_indexed_as_list = last.each;
    let other = Location::State { steps, wire: None };
    // Words do not tell, because they can come from a list without `[]`.
    let is_indexed = |location: &Location| {
        table.indexes.iter().flat_map(|it| &it.parts).any(|it| it.field.location == *location)
    };
    if is_indexed(&field.location) || !is_indexed(&other) {
        return Ok(());
    }
    let path = field.path();
    let other = other.path();
    Err(match is_indexed_as_list {
        true => format!(
            "{path} is indexed as a list, so this comparison can never match; write {path} CONTAINS, or compare \
             {other}"
        ),
        false => format!(
            "{other} is indexed as a single value, so it has no elements; to find text in it, use SEARCH or LIKE. \
             If it is a list, index {path}"
        ),
    })
}
