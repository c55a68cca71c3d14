//! The grammar of a query's clauses.

use super::{
    Column, Expression, Function, KEY, OrderTerm, Parser, Path, STATE, Statement, TAGS,
    condition::{self, Clause},
    join,
    lexer::Kind,
    time::{self, DATE_TRUNC},
};
use crate::error::{Result, excerpt};

const FUNCTIONS: [(&str, Function); 5] = [
    ("count", Function::Count),
    ("sum", Function::Sum),
    ("min", Function::Min),
    ("max", Function::Max),
    ("avg", Function::Avg),
];
const CLAUSES: &[&str] = &["FROM", "WHERE", "GROUP", "ORDER", "LIMIT"];

impl Statement {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut parser = Parser::new(text)?;
        let columns = select(&mut parser)?;
        let mut statement = Self { text: text.to_owned(), columns, ..Self::default() };
        join::parse(&mut parser, &mut statement)?;
        statement.unqualify_columns();
        if parser.accept("WHERE") {
            statement.condition = Some(condition::parse(&mut parser, Clause::Where, 0)?);
        }
        if parser.accept("GROUP") {
            if statement.columns.is_empty() {
                return Err(parser.error("GROUP BY needs a list of columns instead of SELECT *"));
            }
            parser.require("BY")?;
            statement.group_by = parser.separated(",", |parser| statement.group_term(parser))?;
        }
        if parser.peek(0).is("HAVING") && !statement.is_grouped() {
            return Err(parser.error("HAVING filters groups; add GROUP BY, or use WHERE"));
        }
        if parser.accept_new("HAVING") {
            statement.having = Some(condition::parse(&mut parser, Clause::Having, 0)?);
        }
        if parser.accept("ORDER") {
            parser.require("BY")?;
            statement.order_by = parser.separated(",", |parser| statement.order_term(parser))?;
        }
        if parser.accept("LIMIT") {
            statement.limit = Some(parser.value()?);
        }
        while parser.accept(";") {}
        parser.require_end(
            "the next clause (FROM, JOIN, WHERE, GROUP BY, HAVING, ORDER BY, LIMIT, in this order) or the end",
        )?;
        statement.parameters = parser.parameters;
        statement.has_new_syntax = parser.has_new_syntax;
        Ok(statement)
    }

    /// Gives `Ticket._key` the name that `_key` has.
    fn unqualify_columns(&mut self) {
        let Some(qualifier) = &self.qualifier else { return };
        for position in 0..self.columns.len() {
            let column = &self.columns[position];
            let is_qualified = column.expression.path.within(qualifier).is_some();
            if is_qualified && !column.has_alias && [KEY, STATE, TAGS].contains(&&*column.name) {
                let name = column.name[1..].to_owned();
                if self.columns.iter().all(|it| it.name != name) {
                    self.columns[position].name = name;
                }
            }
        }
    }

    fn group_term(&self, parser: &mut Parser<'_>) -> Result<Expression> {
        let term = expression(parser)?;
        if term.function.is_some() {
            return Err(parser.error_at(term.path.at, "rows cannot be grouped by an aggregate"));
        }
        let column = self.column_named(&term.path);
        let column = column.filter(|it| term.is_field() && it.function.is_none());
        Ok(column.cloned().unwrap_or(term))
    }

    fn order_term(&self, parser: &mut Parser<'_>) -> Result<OrderTerm> {
        let mut term = expression(parser)?;
        if term.is_field() {
            term = self.column_named(&term.path).cloned().unwrap_or(term);
        } else if term.function.is_some() && !self.is_grouped() {
            return Err(parser.error_at(term.path.at, "ordering by an aggregate needs GROUP BY"));
        }
        let descending = !parser.accept("ASC") && parser.accept("DESC");
        let moves_nulls = match parser.accept_new("NULLS") {
            false => false,
            true if parser.accept("FIRST") => descending,
            true if parser.accept("LAST") => !descending,
            true => return Err(parser.expected("FIRST or LAST")),
        };
        Ok(OrderTerm { expression: term, descending, moves_nulls })
    }
}

fn select(parser: &mut Parser<'_>) -> Result<Vec<Column>> {
    if parser.peek(0).is_any(CLAUSES) {
        return Ok(Vec::new());
    }
    parser.require("SELECT")?;
    if parser.accept("*") {
        if parser.peek(0).is(",") {
            return Err(
                parser.error("* cannot be combined with columns; select _key and _state instead")
            );
        }
        return Ok(Vec::new());
    }
    let columns = parser.separated(",", column)?;
    for (position, column) in columns.iter().enumerate() {
        if columns[..position].iter().any(|it| it.name == column.name) {
            let message =
                format!("two columns are named {:?}; rename one with AS", excerpt(&column.name));
            return Err(parser.error_at(column.expression.path.at, message));
        }
    }
    Ok(columns)
}

fn column(parser: &mut Parser<'_>) -> Result<Column> {
    let expression = expression(parser)?;
    let has_alias = parser.accept("AS");
    let function = match expression.function {
        Some(Function::CountDistinct) => Some(Function::Count),
        other => other,
    };
    let function = FUNCTIONS.iter().find(|it| Some(it.1) == function);
    let name = match (function, expression.path.last_name()) {
        _ if has_alias => parser.name("a column name")?,
        _ if expression.truncation.is_some() => DATE_TRUNC.to_owned(),
        (Some((name, _)), _) => (*name).to_owned(),
        (None, name @ (KEY | STATE | TAGS)) if expression.path.segments.len() == 1 => {
            name[1..].to_owned()
        }
        (None, name) => name.to_owned(),
    };
    Ok(Column { name, has_alias, expression })
}

/// Returns true if an aggregate or a time bucket follows.
pub(super) fn at_function(parser: &Parser<'_>) -> bool {
    FUNCTIONS.iter().map(|it| it.0).chain([DATE_TRUNC]).any(|name| parser.at_call(name))
}

pub(super) fn expression(parser: &mut Parser<'_>) -> Result<Expression> {
    if parser.at_call(DATE_TRUNC) {
        let (path, truncation) = time::truncation(parser, |parser| parser.field())?;
        return Ok(Expression { function: None, path, truncation: Some(truncation) });
    }
    parser.count_term()?;
    let Some(&(_, mut function)) = FUNCTIONS.iter().find(|it| parser.at_call(it.0)) else {
        return parser.field().map(Expression::field);
    };
    let at = parser.advance().at;
    parser.require("(")?;
    let precedes_name = matches!(parser.peek(1).kind, Kind::Word | Kind::QuotedName);
    if function == Function::Count && precedes_name && parser.accept_new("DISTINCT") {
        function = Function::CountDistinct;
    }
    let counts_rows = function == Function::Count && (parser.accept("*") || parser.accept("1"));
    let path = if counts_rows { Path { at, ..Path::of([KEY]) } } else { parser.field()? };
    parser.require(")")?;
    Ok(Expression { function: Some(function), path, truncation: None })
}
