//! The syntax tree of queries, and the parsers of queries, index declarations and paths.

mod condition;
mod lexer;
mod parser;
mod statement;

use std::{collections::BTreeMap, fmt};

use callboard_types::CallError;

use crate::{error::error_at, value::Value};
pub(crate) use parser::Parser;

/// A parsed query.
#[derive(Debug, Default)]
pub(crate) struct Statement {
    pub text: String,
    /// Empty for `SELECT *`.
    pub columns: Vec<Column>,
    /// The type's name and its offset in the text.
    pub from: Option<(String, usize)>,
    pub condition: Option<Condition>,
    pub group_by: Vec<Path>,
    /// The terms, with true for descending ones. Aliases are resolved.
    pub order_by: Vec<(Expression, bool)>,
    pub limit: Option<Operand>,
    pub parameters: BTreeMap<String, ParameterUse>,
}

#[derive(Debug)]
pub(crate) struct ParameterUse {
    /// The offset of the first use.
    pub at: usize,
    /// True if the query tests the parameter for null.
    pub is_optional: bool,
}

#[derive(Debug)]
pub(crate) struct Column {
    pub name: String,
    pub has_alias: bool,
    pub expression: Expression,
}

/// A field or an aggregate. `COUNT(*)` is represented as `COUNT(_key)`.
#[derive(Clone, Debug)]
pub(crate) struct Expression {
    pub function: Option<Function>,
    pub path: Path,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Count,
    Sum,
    Min,
    Max,
    Avg,
}

/// The path of a field as it was written. It has at least one segment.
#[derive(Clone, Debug)]
pub(crate) struct Path {
    pub segments: Vec<Segment>,
    pub at: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub name: String,
    /// True if `[]` follows the name.
    pub each: bool,
}

#[derive(Debug)]
pub(crate) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Field(Path, Predicate),
    /// A test that does not depend on the row, such as `:status IS NULL`.
    Constant(Operand, Predicate),
}

#[derive(Debug)]
pub(crate) enum Predicate {
    IsNull,
    Equals(Operand),
    In(Vec<Operand>),
    /// The lower and the upper bound, with true for inclusive ones.
    Range(Option<(Operand, bool)>, Option<(Operand, bool)>),
    StartsWith(Operand),
    Like(Operand),
}

#[derive(Debug)]
pub(crate) enum Operand {
    /// A value and its offset in the text.
    Literal(Value, usize),
    Parameter(String),
}

/// The name of the actor's key in paths.
pub(crate) const KEY: &str = "_key";
/// The name of the whole state in paths.
pub(crate) const STATE: &str = "_state";
/// The name of the actor's tags in paths.
pub(crate) const TAGS: &str = "_tags";

impl Statement {
    pub(crate) fn error(&self, at: usize, message: impl fmt::Display) -> CallError {
        error_at(&self.text, at, message)
    }

    /// Returns true if the rows of the result are groups instead of actors.
    pub(crate) fn is_grouped(&self) -> bool {
        !self.group_by.is_empty() || self.columns.iter().any(|it| it.expression.function.is_some())
    }
}

impl Predicate {
    pub(crate) fn operands(&self) -> Vec<&Operand> {
        match self {
            Self::IsNull => Vec::new(),
            Self::Equals(it) | Self::StartsWith(it) | Self::Like(it) => vec![it],
            Self::In(list) => list.iter().collect(),
            Self::Range(low, high) => low.iter().chain(high).map(|it| &it.0).collect(),
        }
    }
}

impl Path {
    pub(crate) fn of<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let segments = names.into_iter().map(|name| Segment { name: name.to_owned(), each: false });
        Self { segments: segments.collect(), at: 0 }
    }

    pub(crate) fn last_name(&self) -> &str {
        self.segments.last().map_or("", |it| &it.name)
    }

    /// Returns the path of the list's elements, unless the path leads through a list already.
    pub(crate) fn elements(mut self) -> Self {
        if !self.segments.iter().any(|it| it.each)
            && let Some(last) = self.segments.last_mut()
        {
            last.each = true;
        }
        self
    }
}

/// Formats the path so that it can be parsed again.
impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, Segment { name, each }) in self.segments.iter().enumerate() {
            f.write_str(if position > 0 { "." } else { "" })?;
            if name.starts_with(lexer::starts_word) && name.chars().all(lexer::continues_word) {
                f.write_str(name)?;
            } else {
                write!(f, "`{}`", name.replace('`', "``"))?;
            }
            f.write_str(if *each { "[]" } else { "" })?;
        }
        Ok(())
    }
}
