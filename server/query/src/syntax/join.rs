//! The grammar of the FROM and JOIN clauses.

use callboard_types::limits::QUERY_LOOKUPS_MAX;

use super::{Join, KEY, Parser, Path, Statement, lexer::Kind};
use crate::error::{Result, excerpt};

/// The words that can start a join, including the unsupported kinds.
const JOIN_STARTS: &[&str] = &["JOIN", "LEFT", "INNER", "RIGHT", "FULL", "CROSS"];

/// Parses both clauses into the statement.
pub(super) fn parse(parser: &mut Parser<'_>, statement: &mut Statement) -> Result<()> {
    if parser.accept("FROM") {
        let (name, at) = type_name(parser, "FROM")?;
        if parser.peek(0).is(",") {
            return Err(parser.error("FROM names one type; add others as JOIN Type ON field"));
        }
        let after_alias = parser.peek(1 + usize::from(parser.peek(0).is("AS")));
        let has_alias = after_alias.is_any(JOIN_STARTS) && !parser.peek(0).is_any(JOIN_STARTS);
        let is_clause = parser.peek(0).is_any(&["WHERE", "GROUP", "ORDER", "LIMIT"]);
        let alias = (has_alias && !is_clause).then(|| alias(parser)).transpose()?;
        let has_join = parser.peek(0).is_any(JOIN_STARTS);
        statement.qualifier = has_join.then(|| alias.unwrap_or_else(|| name.clone()));
        statement.from = Some((name, at));
    }
    while parser.peek(0).is_any(&["JOIN", "LEFT"]) {
        if statement.columns.is_empty() {
            return Err(parser.error(
                "JOIN needs a list of columns instead of SELECT *; `_state` selects a whole state",
            ));
        }
        if statement.joins.len() == QUERY_LOOKUPS_MAX {
            return Err(parser.error(format!("a query may have at most {QUERY_LOOKUPS_MAX} joins")));
        }
        let at = parser.peek(0).at;
        let join = join(parser)?;
        let mut taken = statement.joins.iter().map(|it| &it.alias).chain(&statement.qualifier);
        if taken.any(|it| *it == join.alias) {
            let name = excerpt(&join.alias);
            let message = format!("the name {name:?} is used twice; write JOIN {name} AS other");
            return Err(parser.error_at(at, message));
        }
        statement.joins.push(join);
    }
    Ok(())
}

fn join(parser: &mut Parser<'_>) -> Result<Join> {
    if parser.accept("LEFT") {
        parser.accept("OUTER");
    }
    parser.require("JOIN")?;
    parser.has_new_syntax = true;
    let (actor_type, _) = type_name(parser, "JOIN")?;
    let has_alias =
        parser.peek(0).is("AS") || (!parser.peek(0).is("ON") && parser.peek(1).is("ON"));
    let alias = if has_alias { alias(parser)? } else { actor_type.clone() };
    parser.require("ON")?;
    let left = parser.field()?;
    if !parser.accept("=") && !parser.accept("==") {
        return Ok(Join { actor_type, alias, key: left });
    }
    let right = parser.field()?;
    let is_key = |path: &Path| path.within(&alias).is_some_and(|it| it.to_string() == KEY);
    let key = match (is_key(&left), is_key(&right)) {
        (true, false) => right,
        (false, true) => left,
        _ => {
            let name = excerpt(&alias);
            let message = format!(
                "a join finds actors by their key; write ON field, or ON field = {name}._key"
            );
            return Err(parser.error_at(left.at, message));
        }
    };
    Ok(Join { actor_type, alias, key })
}

fn alias(parser: &mut Parser<'_>) -> Result<String> {
    parser.accept("AS");
    parser.name("an alias")
}

/// Parses a type's name. A name such as `shop.order-v2` consists of several adjacent tokens.
fn type_name(parser: &mut Parser<'_>, keyword: &str) -> Result<(String, usize)> {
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
        let message = format!("expected the name of a type after {keyword}");
        return Err(parser.error_at(first.at, message));
    }
    Ok((name, first.at))
}
