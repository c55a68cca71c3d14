//! The grammar of a query's clauses.

use super::{
    Column, Expression, Function, KEY, Parser, Path, STATE, Statement, TAGS, condition, lexer::Kind,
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
        if parser.accept("FROM") {
            statement.from = Some(type_name(&mut parser)?);
        }
        if parser.accept("WHERE") {
            statement.condition = Some(condition::parse(&mut parser, 0)?);
        }
        if parser.accept("GROUP") {
            if statement.columns.is_empty() {
                return Err(parser.error("GROUP BY needs a list of columns instead of SELECT *"));
            }
            parser.require("BY")?;
            statement.group_by = parser.separated(",", |parser| statement.group_term(parser))?;
        }
        if parser.accept("ORDER") {
            parser.require("BY")?;
            statement.order_by = parser.separated(",", |parser| statement.order_term(parser))?;
        }
        if parser.accept("LIMIT") {
            statement.limit = Some(parser.operand()?);
        }
        while parser.accept(";") {}
        parser.require_end(
            "the next clause (FROM, WHERE, GROUP BY, ORDER BY, LIMIT, in this order) or the end",
        )?;
        statement.parameters = parser.parameters;
        Ok(statement)
    }

    fn group_term(&self, parser: &mut Parser<'_>) -> Result<Path> {
        parser.count_term()?;
        let path = parser.field()?;
        let column = self.column_named(&path).filter(|it| it.function.is_none());
        Ok(column.map_or(path, |it| it.path.clone()))
    }

    fn order_term(&self, parser: &mut Parser<'_>) -> Result<(Expression, bool)> {
        let mut term = expression(parser)?;
        if term.function.is_none() {
            term = self.column_named(&term.path).cloned().unwrap_or(term);
        } else if !self.is_grouped() {
            return Err(parser.error_at(term.path.at, "ordering by an aggregate needs GROUP BY"));
        }
        Ok((term, !parser.accept("ASC") && parser.accept("DESC")))
    }

    /// Resolves an alias or the name of an aggregate.
    fn column_named(&self, path: &Path) -> Option<&Expression> {
        let [only] = &path.segments[..] else { return None };
        let column = self.columns.iter().find(|it| it.name == only.name && !only.each)?;
        (column.has_alias || column.expression.function.is_some()).then_some(&column.expression)
    }
}

fn select(parser: &mut Parser<'_>) -> Result<Vec<Column>> {
    if parser.peek(0).is_any(CLAUSES) {
        return Ok(Vec::new());
    }
    parser.require("SELECT")?;
    if parser.accept("*") {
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
    let function = FUNCTIONS.iter().find(|it| Some(it.1) == expression.function);
    let name = match (function, expression.path.last_name()) {
        _ if has_alias => parser.name("a column name")?,
        (Some((name, _)), _) => (*name).to_owned(),
        (None, name @ (KEY | STATE | TAGS)) if expression.path.segments.len() == 1 => {
            name[1..].to_owned()
        }
        (None, name) => name.to_owned(),
    };
    Ok(Column { name, has_alias, expression })
}

fn expression(parser: &mut Parser<'_>) -> Result<Expression> {
    parser.count_term()?;
    let called = FUNCTIONS.iter().find(|it| parser.peek(0).is(it.0) && parser.peek(1).is("("));
    let Some(&(_, function)) = called else {
        return Ok(Expression { function: None, path: parser.field()? });
    };
    let at = parser.advance().at;
    parser.require("(")?;
    let counts_rows = function == Function::Count && (parser.accept("*") || parser.accept("1"));
    let path = if counts_rows { Path { at, ..Path::of([KEY]) } } else { parser.field()? };
    parser.require(")")?;
    Ok(Expression { function: Some(function), path })
}

/// Parses a type's name. A name such as `shop.order-v2` consists of several adjacent tokens.
fn type_name(parser: &mut Parser<'_>) -> Result<(String, usize)> {
    let first = parser.peek(0);
    if first.kind == Kind::QuotedName {
        return Ok((parser.advance().content(), first.at));
    }
    let mut name = String::new();
    while let next = parser.peek(0)
        && next.at == first.at + name.len()
        && (matches!(next.kind, Kind::Word | Kind::Number) || next.is_any(&["-", "."]))
    {
        name.push_str(parser.advance().text);
    }
    if name.is_empty() {
        parser.accept("(");
        return Err(parser.expected("the name of a type"));
    }
    if name.eq_ignore_ascii_case("WHERE") {
        return Err(parser.error_at(first.at, "expected the name of a type after FROM"));
    }
    let after_alias = parser.peek(1 + usize::from(parser.peek(0).is("AS")));
    let joins = !parser.peek(0).is_any(CLAUSES) && after_alias.is_any(&["JOIN", "INNER", "LEFT"]);
    if joins || parser.peek(0).is(",") {
        return Err(parser.error("JOIN is not supported; combine types in a projection"));
    }
    Ok((name, first.at))
}
