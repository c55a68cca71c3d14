//! A position in a list of tokens, with the grammar of paths and operands.

use std::{collections::BTreeMap, fmt::Display};

use callboard_types::{
    CallError,
    limits::{QUERY_BYTES_MAX, QUERY_DEPTH_MAX, QUERY_TERMS_MAX},
};

use super::{
    Operand, ParameterUse, Path, Segment,
    lexer::{Kind, Token, tokens},
    time,
};
use crate::{
    error::{Result, error_at, excerpt},
    value::{Number, Value},
};

/// SQL that the language lacks, by the token at which the parser stops.
const UNSUPPORTED: &[(&[&str], &str)] = &[
    (
        &["INNER", "RIGHT", "FULL", "CROSS"],
        "only JOIN and LEFT JOIN are supported; both keep rows that have no matching actor",
    ),
    (&["OFFSET"], "OFFSET is not supported; pass the cursor of the previous page"),
    (&["DISTINCT"], "DISTINCT is supported only in COUNT(DISTINCT field); use GROUP BY"),
    (&["SELECT", "WITH", "EXISTS"], "subqueries and multiple statements are not supported"),
    (&["UNION", "INTERSECT", "EXCEPT"], "UNION, INTERSECT and EXCEPT are not supported"),
    (
        &["INSERT", "UPDATE", "DELETE", "DROP"],
        "queries are read-only; call an action to change an actor",
    ),
    (
        &["ILIKE"],
        "ILIKE is not supported; use SEARCH, or LIKE on a field that is indexed with `nocase`",
    ),
    (
        &["+", "-", "/"],
        "arithmetic is not supported, except for a time and an INTERVAL; if this is part of a name, put the name in `backticks`",
    ),
];

pub(crate) struct Parser<'a> {
    text: &'a str,
    tokens: Vec<Token<'a>>,
    next: usize,
    terms: usize,
    pub(super) parameters: BTreeMap<String, ParameterUse>,
    pub(super) has_new_syntax: bool,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(text: &'a str) -> Result<Self> {
        if text.len() > QUERY_BYTES_MAX {
            let message =
                format!("the text has {} bytes, but the limit is {QUERY_BYTES_MAX}", text.len());
            return Err(error_at(text, 0, message));
        }
        let tokens = tokens(text)?;
        let parameters = BTreeMap::new();
        Ok(Self { text, tokens, next: 0, terms: 0, parameters, has_new_syntax: false })
    }

    pub(super) fn peek(&self, ahead: usize) -> Token<'a> {
        self.tokens[(self.next + ahead).min(self.tokens.len() - 1)]
    }

    pub(super) fn advance(&mut self) -> Token<'a> {
        let token = self.peek(0);
        self.next += 1;
        token
    }

    /// Consumes the next token if it is this keyword or symbol.
    pub(crate) fn accept(&mut self, text: &str) -> bool {
        let is_match = self.peek(0).is(text);
        self.next += usize::from(is_match);
        is_match
    }

    /// Like [`accept`](Self::accept), for a keyword that release 0.1.0 does not have.
    pub(super) fn accept_new(&mut self, text: &str) -> bool {
        let is_match = self.accept(text);
        self.has_new_syntax |= is_match;
        is_match
    }

    /// Returns true if a call of this function follows.
    pub(super) fn at_call(&self, function: &str) -> bool {
        self.peek(0).is(function) && self.peek(1).is("(")
    }

    pub(super) fn require(&mut self, text: &str) -> Result<()> {
        if self.accept(text) { Ok(()) } else { Err(self.expected(text)) }
    }

    pub(crate) fn require_end(&self, expected: &str) -> Result<()> {
        if self.peek(0).kind == Kind::End { Ok(()) } else { Err(self.expected(expected)) }
    }

    pub(crate) fn error_at(&self, at: usize, message: impl Display) -> CallError {
        error_at(self.text, at, message)
    }

    pub(super) fn error(&self, message: impl Display) -> CallError {
        self.error_at(self.peek(0).at, message)
    }

    pub(super) fn expected(&self, what: &str) -> CallError {
        let token = self.peek(0);
        match UNSUPPORTED.iter().find(|(words, _)| token.is_any(words)) {
            Some((_, advice)) => self.error(advice),
            None if token.kind == Kind::End => {
                self.error(format!("expected {what}, but the text ends"))
            }
            None => self.error(format!("expected {what}, found {}", excerpt(token.text))),
        }
    }

    pub(super) fn count_term(&mut self) -> Result<()> {
        self.terms += 1;
        if self.terms > QUERY_TERMS_MAX {
            return Err(self.error(format!(
                "a query may have at most {QUERY_TERMS_MAX} conditions and columns"
            )));
        }
        Ok(())
    }

    /// Parses one or more items with a separator between them.
    pub(crate) fn separated<T>(
        &mut self,
        separator: &str,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.accept(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub(super) fn name(&mut self, what: &str) -> Result<String> {
        match self.peek(0).kind {
            Kind::Word | Kind::QuotedName => Ok(self.advance().content()),
            _ => Err(self.expected(what)),
        }
    }

    pub(crate) fn path(&mut self) -> Result<Path> {
        let Token { at, kind, .. } = self.peek(0);
        let segments = self.separated(".", |parser| {
            if parser.peek(0).is("*") && parser.peek(0).at > at {
                return Err(
                    parser.error("name the fields, or write _state instead of * for a whole state")
                );
            }
            let name = parser.name("a field name")?;
            let each = parser.accept("[");
            if each && !parser.accept("]") {
                return Err(parser.error(
                    "expected ]; write list[] for all elements of a list, and map.key for a map",
                ));
            }
            Ok(Segment { name, each })
        })?;
        if segments.len() > QUERY_DEPTH_MAX {
            return Err(
                self.error_at(at, format!("a path may have at most {QUERY_DEPTH_MAX} names"))
            );
        }
        Ok(Path { segments, at, is_quoted: kind == Kind::QuotedName })
    }

    /// Parses a path in a query. A keyword is a field name only if the token after it can follow a field.
    pub(super) fn field(&mut self) -> Result<Path> {
        const KEYWORDS: &[&str] = &[
            "SELECT", "DISTINCT", "EXISTS", "FROM", "WHERE", "GROUP", "ORDER", "LIMIT", "AND", "OR",
        ];
        const AFTER_FIELD: &[&str] = &[
            "AS", "FROM", "WHERE", "GROUP", "ORDER", "LIMIT", "ASC", "DESC", "IS", "IN", "NOT",
            "BETWEEN", "STARTS", "LIKE", "CONTAINS", "AND", "OR", "JOIN", "LEFT", "HAVING",
            "NULLS",
        ];
        let after = self.peek(1);
        let can_follow = match after.kind {
            Kind::Symbol | Kind::End => !after.is_any(&["*", "("]),
            _ => after.is_any(AFTER_FIELD),
        };
        if self.peek(0).is("(") && after.is("SELECT") {
            self.advance();
            return Err(self.expected("a field name"));
        }
        if self.peek(0).is_any(KEYWORDS) && !can_follow {
            return Err(self.expected("a field name"));
        }
        self.refuse_function()?;
        self.path()
    }

    fn refuse_function(&self) -> Result<()> {
        if self.peek(0).kind != Kind::Word || !self.peek(1).is("(") {
            return Ok(());
        }
        Err(self.error(format!(
            "the function {} is not supported here; SELECT, HAVING and ORDER BY accept COUNT, SUM, MIN, MAX, AVG and \
             DATE_TRUNC, WHERE accepts SEARCH, and the current time is :now",
            excerpt(self.peek(0).text)
        )))
    }

    pub(super) fn at_operand(&self) -> bool {
        let token = self.peek(0);
        matches!(token.kind, Kind::String | Kind::Number)
            || token.is_any(&[":", "TRUE", "FALSE", "NULL"])
    }

    pub(super) fn operand(&mut self) -> Result<Operand> {
        time::operand(self)
    }

    /// Parses a literal or a parameter.
    pub(super) fn value(&mut self) -> Result<Operand> {
        let token = self.peek(0);
        if self.accept(":") {
            let name = self.separated(".", |parser| parser.name("a parameter name"))?.join(".");
            let first = ParameterUse { at: token.at, is_optional: false };
            let is_tested = self.peek(0).is("IS");
            self.parameters.entry(name.clone()).or_insert(first).is_optional |= is_tested;
            return Ok(Operand::Parameter(name));
        }
        self.refuse_function()?;
        let value = match token.kind {
            Kind::String => Value::Text(token.content()),
            Kind::Number => Value::Number(Number::parse(token.text).ok_or_else(|| {
                self.error(
                    "the number is malformed, or has too many digits or too large an exponent",
                )
            })?),
            _ if token.is_any(&["TRUE", "FALSE"]) => Value::Bool(token.is("TRUE")),
            _ if token.is("NULL") => {
                return Err(
                    self.error("nothing can be compared with NULL; write IS NULL or IS NOT NULL")
                );
            }
            Kind::Word | Kind::QuotedName if !token.is("SELECT") => {
                return Err(self.error(format!(
                    "expected a value, but {} is a field name; write a string in single quotes, as in '{}', or a \
                     parameter as :name",
                    excerpt(token.text),
                    excerpt(&token.content())
                )));
            }
            _ => {
                // Move to the SELECT of a subquery, so that the error is about that keyword.
                self.next += usize::from(token.is("(") && self.peek(1).is("SELECT"));
                return Err(self.expected("a value or a :parameter"));
            }
        };
        self.advance();
        Ok(Operand::Literal(value, token.at))
    }
}
