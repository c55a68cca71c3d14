//! Converts literals and parameters to the type of the field that they are compared with.

use std::collections::BTreeSet;

use callboard_types::{CallError, limits::QUERY_LIST_VALUES_MAX};

use super::times;
use crate::{
    error::{Result, excerpt, invalid_argument},
    field::{Field, Location},
    filter::Test,
    json,
    like::Pattern,
    parameters::{NOW, Parameter, Parameters, is_from_caller},
    syntax::{Operand, Predicate, Statement},
    value::{Type, Value},
};

/// The most bytes of values that a query binds. Without it, each use of a large parameter would add a copy.
const BOUND_BYTES_MAX: usize = 4 * 1024 * 1024;

pub(super) struct Operands<'a> {
    statement: &'a Statement,
    parameters: &'a Parameters,
    /// True while a declaration is checked. A parameter is then missing, or has a sample value of its type.
    pub is_check: bool,
    bound_bytes: usize,
}

impl<'a> Operands<'a> {
    pub(super) fn new(
        statement: &'a Statement,
        parameters: &'a Parameters,
        is_check: bool,
    ) -> Self {
        Self { statement, parameters, is_check, bound_bytes: 0 }
    }

    fn get(&mut self, operand: &Operand) -> Result<Option<Parameter>> {
        let parameter = match operand {
            Operand::Literal(value, _) => Some(Parameter::single(value.clone())),
            Operand::Parameter(name) => self.parameters.get(name).cloned(),
            computed => Some(Parameter::single(times::evaluate(self, computed)?)),
        };
        let values = parameter.iter().flat_map(|it| &it.values);
        self.bound_bytes += values.map(Value::size).sum::<usize>();
        if self.bound_bytes > BOUND_BYTES_MAX {
            return Err(self.error(
                operand,
                &format!("makes the query's values exceed {BOUND_BYTES_MAX} bytes"),
            ));
        }
        Ok(parameter)
    }

    /// Returns the value of a literal or of a parameter that is no list, or `None` if it is not known yet.
    pub(super) fn single(&self, operand: &Operand) -> Result<Option<Value>> {
        match operand {
            Operand::Literal(value, _) => Ok(Some(value.clone())),
            Operand::Parameter(name) => match self.parameters.get(name) {
                Some(it) if it.is_list => {
                    Err(self.error(operand, "is a list, but a single value is needed"))
                }
                given => Ok(given.map(|it| it.values.first().cloned().unwrap_or(Value::Null))),
            },
            computed => times::evaluate(self, computed).map(Some),
        }
    }

    pub(super) fn search_text(&self, operand: &Operand) -> Result<String> {
        match self.single(operand)? {
            None => Ok("sample".to_owned()),
            Some(Value::Null) => Ok(String::new()),
            Some(value) => {
                value.into_text().ok_or_else(|| self.error(operand, "must be a text to search for"))
            }
        }
    }

    pub(super) fn is_time(&self, operand: &Operand) -> bool {
        match operand {
            Operand::Literal(..) => false,
            Operand::Parameter(name) => self
                .parameters
                .get(name)
                .is_some_and(|it| matches!(it.values[..], [Value::Time(_), ..])),
            Operand::Shifted(_) | Operand::Truncated(_) => true,
        }
    }

    pub(super) fn error(&self, operand: &Operand, problem: &str) -> CallError {
        match operand {
            Operand::Shifted(_) | Operand::Truncated(_) => self.error(operand.origin(), problem),
            Operand::Literal(_, at) => self.statement.error(*at, format!("the value {problem}")),
            Operand::Parameter(name) => {
                let message = format!("the parameter :{name} {problem}");
                match self.statement.parameters.get(name) {
                    Some(used) if self.is_check || name == NOW => {
                        self.statement.error(used.at, message)
                    }
                    _ => invalid_argument(message).with("field", name),
                }
            }
        }
    }

    pub(super) fn limit(&mut self, operand: &Operand) -> Result<u64> {
        let Some(given) = self.get(operand)? else { return Ok(u64::MAX) };
        let count = given.values.first().filter(|_| !given.is_list).and_then(Value::to_count);
        count.ok_or_else(|| {
            self.error(
                operand,
                "must be a whole number that is not negative, because it is the LIMIT",
            )
        })
    }

    /// Evaluates a test that has no field.
    pub(super) fn evaluate(&mut self, left: &Operand, predicate: &Predicate) -> Result<bool> {
        if matches!(predicate, Predicate::IsNull) {
            return Ok(self.get(left)?.is_none_or(|it| it.is_null));
        }
        let has_time = predicate.operands().into_iter().chain([left]).any(|it| self.is_time(it));
        let target = Target {
            name: "the other value",
            value_type: if has_time { Type::Time } else { Type::Any },
            field: None,
        };
        let values = self.values(left, &target, true)?;
        Ok(self.test(predicate, &target)?.matches(&values))
    }

    pub(super) fn test(&mut self, predicate: &Predicate, target: &Target<'_>) -> Result<Test> {
        let never = Test::In(BTreeSet::new());
        Ok(match predicate {
            Predicate::IsNull => Test::In([Value::Null].into()),
            Predicate::Equals(operand) => {
                Test::In(self.values(operand, target, is_identity(operand))?.into_iter().collect())
            }
            Predicate::In(operands) => {
                let mut set = BTreeSet::new();
                for operand in operands {
                    set.extend(self.values(operand, target, true)?);
                }
                Test::In(set)
            }
            Predicate::Range(low, high) => self.range([low, high], target)?.unwrap_or(never),
            Predicate::StartsWith(operand) | Predicate::Like(operand) => {
                let value_type = match target.value_type {
                    Type::FoldedText => Type::FoldedText,
                    _ => Type::Text,
                };
                let target = Target { value_type, ..*target };
                let Some(Value::Text(text)) = self.values(operand, &target, false)?.pop() else {
                    return Ok(never);
                };
                Test::Like(match predicate {
                    Predicate::Like(_) => {
                        Pattern::parse(&text).map_err(|why| self.error(operand, &why))?
                    }
                    _ => Pattern::starts_with(text),
                })
            }
        })
    }

    /// Builds a range test, or returns `None` if a bound is null. A bound that can be read as both text and a number gives
    /// two alternative ranges.
    fn range(
        &mut self,
        given: [&Option<(Operand, bool)>; 2],
        target: &Target<'_>,
    ) -> Result<Option<Test>> {
        let mut as_text = [None, None];
        let mut as_number = [None, None];
        for (side, given) in given.into_iter().enumerate() {
            let Some((operand, inclusive)) = given else { continue };
            self.check_order(operand, target)?;
            let mut readings = self.values(operand, target, false)?;
            let Some(last) = readings.pop() else { return Ok(None) };
            // Text from a URL is only read as the number that it spells.
            let is_untyped = matches!(operand, Operand::Parameter(name) if self.parameters.get(name).is_some_and(|it| it.is_untyped));
            let first = readings.pop().filter(|_| !is_untyped).unwrap_or_else(|| last.clone());
            as_text[side] = Some((first, *inclusive));
            as_number[side] = Some((last, *inclusive));
        }
        let has_one_reading = as_text == as_number;
        let [as_text, as_number] = [as_text, as_number].map(|[low, high]| Test::Range(low, high));
        Ok(Some(match has_one_reading {
            true => as_text,
            false => Test::EitherRange(Box::new([as_text, as_number])),
        }))
    }

    /// Refuses a number as the bound of a string field. It would be compared as text, where "9" follows "10".
    fn check_order(&self, operand: &Operand, target: &Target<'_>) -> Result<()> {
        let value = match operand {
            Operand::Literal(value, _) => Some(value),
            Operand::Parameter(name) => self.parameters.get(name).and_then(|it| it.values.first()),
            Operand::Shifted(_) | Operand::Truncated(_) => None,
        };
        let is_text = matches!(target.value_type, Type::Text | Type::FoldedText);
        if !is_text || !matches!(value, Some(Value::Number(_))) {
            return Ok(());
        }
        let name = target.name;
        let alternative = match target.field {
            Some(field) if field.cast.is_some() => {
                format!(", or replace \"{name} string\" with \"{name} decimal\" in the indexes")
            }
            Some(field) if field.location != Location::Key => {
                format!(", or index the field as \"{name} decimal\"")
            }
            _ => ". A key is always a string; to compare numbers, store the number in the state"
                .to_owned(),
        };
        let problem = format!(
            "is a number, but {name} is a string; use a string to compare them as text{alternative}"
        );
        Err(self.error(operand, &problem))
    }

    /// Returns the converted values of an operand.
    ///
    /// If the field has no type, a parameter's text is followed by the number that it spells, because SDKs send decimals
    /// and large integers as strings. Untyped text may also spell a boolean. The caller's identity is only ever text.
    fn values(
        &mut self,
        operand: &Operand,
        target: &Target<'_>,
        allows_list: bool,
    ) -> Result<Vec<Value>> {
        // The callers "Ann" and "ann" must not see each other's rows.
        if is_identity(operand) && target.value_type == Type::FoldedText {
            let name = target.name;
            let problem = format!(
                "identifies the caller, so it must be compared exactly, but {name} is indexed with nocase; remove \
                 nocase, or compare another field"
            );
            return Err(self.error(operand, &problem));
        }
        let Some(given) = self.get(operand)? else {
            return Ok(vec![Value::Text("sample".to_owned())]);
        };
        if given.is_list && !allows_list {
            return Err(self.error(
                operand,
                "is a list, but a single value is needed; compare with a list using IN",
            ));
        }
        if given.values.len() > QUERY_LIST_VALUES_MAX {
            return Err(
                self.error(operand, &format!("may have at most {QUERY_LIST_VALUES_MAX} values"))
            );
        }
        let mut values = Vec::new();
        for value in given.values {
            let converted =
                target.value_type.convert(value.clone()).filter(|it| match (it, &value) {
                    (Value::Other(_), _) => false,
                    // The callers "7" and "007" must not see each other's rows.
                    (Value::Number(number), Value::Text(text))
                        if is_identity(operand) && target.value_type == Type::Number =>
                    {
                        number.to_string() == *text
                    }
                    _ => true,
                });
            values.push(converted.ok_or_else(|| {
                let expected = target.value_type.describe();
                let actual = excerpt(&value.to_json());
                self.error(
                    operand,
                    &format!(
                        "must be {expected} to be compared with {}, but is {actual}",
                        target.name
                    ),
                )
            })?);
            if let (Type::Any, Value::Text(text)) = (&target.value_type, &value) {
                let is_argument = matches!(operand, Operand::Parameter(_)) && !is_identity(operand);
                let spelled = json::validate(text.as_bytes()).ok();
                values.extend(spelled.and_then(|json| match Value::from_json(json) {
                    it @ (Value::Number(_) | Value::Bool(_)) if given.is_untyped => Some(it),
                    it @ Value::Number(_) if is_argument && json == text => Some(it),
                    _ => None,
                }));
            }
        }
        Ok(values)
    }
}

/// The left side of a comparison.
pub(super) struct Target<'a> {
    pub name: &'a str,
    pub value_type: Type,
    /// `None` if the left side is a literal or a parameter.
    pub field: Option<&'a Field>,
}

fn is_identity(operand: &Operand) -> bool {
    matches!(operand, Operand::Parameter(name) if is_from_caller(name))
}
