//! The grammar of the WHERE and HAVING clauses.

use callboard_types::limits::{INDEX_FIELDS_MAX, QUERY_DEPTH_MAX, QUERY_LIST_VALUES_MAX};

use super::{Condition, Operand, Parser, Predicate, lexer::Kind, statement, time::DATE_TRUNC};
use crate::{error::Result, value::Value};

const COMPARISONS: &[&str] = &["=", "==", "!=", "<>", "<", "<=", ">", ">="];
/// The tokens that can follow a condition.
const AFTER_CONDITION: &[&str] = &["AND", "OR", ")", ";", "GROUP", "HAVING", "ORDER", "LIMIT"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clause {
    Where,
    Having,
}

pub(super) fn parse(parser: &mut Parser<'_>, clause: Clause, depth: usize) -> Result<Condition> {
    let parse_and = |parser: &mut Parser<'_>| {
        parser.separated("AND", |parser| factor(parser, clause, depth)).map(Condition::All)
    };
    parser.separated("OR", parse_and).map(Condition::Any)
}

fn factor(parser: &mut Parser<'_>, clause: Clause, depth: usize) -> Result<Condition> {
    if depth > QUERY_DEPTH_MAX {
        return Err(
            parser.error(format!("conditions may be nested at most {QUERY_DEPTH_MAX} levels deep"))
        );
    }
    if !parser.peek(1).is_any(COMPARISONS) && parser.accept("NOT") {
        return Ok(Condition::Not(Box::new(factor(parser, clause, depth + 1)?)));
    }
    if parser.accept("(") {
        let inner = parse(parser, clause, depth + 1)?;
        parser.require(")")?;
        return Ok(inner);
    }
    parser.count_term()?;
    let (test, is_negated) = match clause {
        _ if parser.at_operand() => operand_test(parser, clause)?,
        Clause::Where if parser.at_call("SEARCH") => (search(parser)?, false),
        Clause::Where if parser.at_call(DATE_TRUNC) => {
            return Err(parser.error(
                "a condition cannot start with DATE_TRUNC; compare the field with the start of a bucket, as in \
                 _created >= DATE_TRUNC('day', :now)",
            ));
        }
        Clause::Having if statement::at_function(parser) => {
            let expression = statement::expression(parser)?;
            let (predicate, is_negated) = predicate(parser)?;
            (Condition::Column(expression, predicate), is_negated)
        }
        _ => field_test(parser)?,
    };
    Ok(if is_negated { Condition::Not(Box::new(test)) } else { test })
}

/// Parses `SEARCH(field, ..., text)`.
fn search(parser: &mut Parser<'_>) -> Result<Condition> {
    parser.accept_new("SEARCH");
    parser.require("(")?;
    let mut fields = Vec::new();
    while fields.is_empty() || !parser.at_operand() {
        if fields.len() == INDEX_FIELDS_MAX {
            return Err(parser.error(format!("SEARCH accepts at most {INDEX_FIELDS_MAX} fields")));
        }
        if parser.at_operand() {
            return Err(parser.expected("the fields to search, as in SEARCH(title, body, :text)"));
        }
        fields.push(parser.field()?);
        if !parser.accept(",") {
            return Err(parser.expected(
                "a comma and the search text, as in SEARCH(title, :text) or SEARCH(title, 'jam')",
            ));
        }
    }
    let text = parser.value()?;
    parser.require(")")?;
    Ok(Condition::Search(fields, text))
}

fn field_test(parser: &mut Parser<'_>) -> Result<(Condition, bool)> {
    let mut path = parser.field()?;
    if parser.peek(usize::from(parser.peek(0).is("NOT"))).is("CONTAINS") {
        path = path.elements();
    }
    let (predicate, is_negated) = predicate(parser)?;
    Ok((Condition::Field(path, predicate), is_negated))
}

/// Parses a test that starts with a value, such as `:p IS NULL` or `10 < price`.
fn operand_test(parser: &mut Parser<'_>, clause: Clause) -> Result<(Condition, bool)> {
    let left = parser.operand()?;
    if !parser.peek(0).is_any(COMPARISONS) {
        let (predicate, is_negated) = predicate(parser)?;
        return Ok((Condition::Constant(left, predicate), is_negated));
    }
    let operator = parser.advance().text;
    if parser.at_operand() {
        let (predicate, is_negated) = comparison(operator, parser.operand()?);
        return Ok((Condition::Constant(left, predicate), is_negated));
    }
    let (mirrored, is_negated) = match comparison(operator, left) {
        (Predicate::Range(low, high), _) => (Predicate::Range(high, low), false),
        symmetric => symmetric,
    };
    let test = match clause == Clause::Having && statement::at_function(parser) {
        true => Condition::Column(statement::expression(parser)?, mirrored),
        false => Condition::Field(parser.field()?, mirrored),
    };
    Ok((test, is_negated))
}

fn comparison(operator: &str, operand: Operand) -> (Predicate, bool) {
    match operator {
        "<" | "<=" => (Predicate::Range(None, Some((operand, operator == "<="))), false),
        ">" | ">=" => (Predicate::Range(Some((operand, operator == ">=")), None), false),
        _ => (Predicate::Equals(operand), matches!(operator, "!=" | "<>")),
    }
}

/// Parses the rest of a test. Also returns whether the test is negated.
fn predicate(parser: &mut Parser<'_>) -> Result<(Predicate, bool)> {
    let next = parser.peek(0);
    if next.is_any(COMPARISONS) {
        parser.advance();
        return Ok(comparison(next.text, parser.operand()?));
    }
    // A field without a test, as in `WHERE paid`, means `paid = TRUE`.
    if next.kind == Kind::End || next.is_any(AFTER_CONDITION) {
        return Ok((Predicate::Equals(Operand::Literal(Value::Bool(true), next.at)), false));
    }
    if parser.accept("IS") {
        let is_negated = parser.accept("NOT");
        if parser.peek(0).is_any(&["TRUE", "FALSE"]) {
            return Ok((Predicate::Equals(parser.operand()?), is_negated));
        }
        parser.require("NULL")?;
        return Ok((Predicate::IsNull, is_negated));
    }
    let is_negated = parser.accept("NOT");
    let predicate = if parser.accept("IN") {
        Predicate::In(list(parser)?)
    } else if parser.accept("BETWEEN") {
        let low = parser.operand()?;
        parser.require("AND")?;
        Predicate::Range(Some((low, true)), Some((parser.operand()?, true)))
    } else if parser.accept("STARTS") {
        parser.require("WITH")?;
        Predicate::StartsWith(parser.operand()?)
    } else if parser.accept("LIKE") {
        Predicate::Like(parser.operand()?)
    } else if parser.accept("CONTAINS") {
        Predicate::Equals(parser.operand()?)
    } else {
        return Err(
            parser.expected("a comparison, IN, BETWEEN, IS NULL, STARTS WITH, LIKE or CONTAINS")
        );
    };
    Ok((predicate, is_negated))
}

fn list(parser: &mut Parser<'_>) -> Result<Vec<Operand>> {
    let start = parser.peek(0);
    if start.is(":") {
        return Ok(vec![parser.operand()?]);
    }
    parser.require("(")?;
    if parser.accept(")") {
        return Ok(Vec::new());
    }
    let values = parser.separated(",", Parser::operand)?;
    if values.len() > QUERY_LIST_VALUES_MAX {
        return Err(parser.error_at(
            start.at,
            format!("a list may have at most {QUERY_LIST_VALUES_MAX} values"),
        ));
    }
    parser.require(")")?;
    Ok(values)
}
