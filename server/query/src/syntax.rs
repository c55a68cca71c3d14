//! The syntax tree of queries, and the parsers of queries, index declarations and paths.

mod condition;
mod join;
mod lexer;
mod parser;
mod statement;
mod time;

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
    /// The name that may precede the type's own fields in a query with a join.
    pub qualifier: Option<String>,
    pub joins: Vec<Join>,
    pub condition: Option<Condition>,
    /// Aliases are resolved.
    pub group_by: Vec<Expression>,
    pub having: Option<Condition>,
    pub order_by: Vec<OrderTerm>,
    pub limit: Option<Operand>,
    pub parameters: BTreeMap<String, ParameterUse>,
    /// True if the text has syntax that release 0.1.0 cannot parse.
    pub has_new_syntax: bool,
}

/// A lookup of the actors whose keys are in a field.
#[derive(Debug)]
pub(crate) struct Join {
    pub actor_type: String,
    pub alias: String,
    pub key: Path,
}

#[derive(Debug)]
pub(crate) struct OrderTerm {
    /// Aliases are resolved.
    pub expression: Expression,
    pub descending: bool,
    /// True if null counts as the highest value instead of the lowest.
    pub moves_nulls: bool,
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

/// A field, its time bucket, or an aggregate. `COUNT(*)` is represented as `COUNT(_key)`.
#[derive(Clone, Debug)]
pub(crate) struct Expression {
    pub function: Option<Function>,
    pub path: Path,
    pub truncation: Option<Truncation>,
}

/// The unit and the time zone of `DATE_TRUNC`.
#[derive(Clone, Debug)]
pub(crate) struct Truncation {
    pub unit: Operand,
    pub zone: Option<Operand>,
}

/// An interval that is added to a time, or subtracted from it.
#[derive(Clone, Debug)]
pub(crate) struct Shift {
    pub is_subtracted: bool,
    /// A number if there is a unit, and otherwise a text such as "7 days".
    pub amount: Operand,
    pub unit: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Count,
    CountDistinct,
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
    /// True if the first name is a field of the state even if it starts with `_`. This excludes `_key`, `_state` and
    /// `_tags`.
    pub is_quoted: bool,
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
    /// A test of an aggregate or a time bucket, in HAVING.
    Column(Expression, Predicate),
    /// A text search in these fields.
    Search(Vec<Path>, Operand),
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

#[derive(Clone, Debug)]
pub(crate) enum Operand {
    /// A value and its offset in the text.
    Literal(Value, usize),
    Parameter(String),
    Shifted(Box<(Operand, Shift)>),
    Truncated(Box<(Operand, Truncation)>),
}

/// The name of the actor's key in paths.
pub(crate) const KEY: &str = "_key";
/// The name of the whole state in paths.
pub(crate) const STATE: &str = "_state";
/// The name of the actor's tags in paths.
pub(crate) const TAGS: &str = "_tags";
/// The name of the actor's creation time in paths.
pub(crate) const CREATED: &str = "_created";
/// The name of the time of the actor's last change in paths.
pub(crate) const UPDATED: &str = "_updated";
/// The name of a search result's relevance in paths.
pub(crate) const SCORE: &str = "_score";

impl Statement {
    pub(crate) fn error(&self, at: usize, message: impl fmt::Display) -> CallError {
        error_at(&self.text, at, message)
    }

    /// Returns true if the rows of the result are groups instead of actors.
    pub(crate) fn is_grouped(&self) -> bool {
        !self.group_by.is_empty() || self.columns.iter().any(|it| it.expression.function.is_some())
    }

    /// Resolves an alias, or the name of a computed or looked-up column.
    pub(crate) fn column_named(&self, path: &Path) -> Option<&Expression> {
        let [only] = &path.segments[..] else { return None };
        let column = self.columns.iter().find(|it| it.name == only.name && !only.each)?;
        let expression = &column.expression;
        let is_looked_up = self.joins.iter().any(|it| expression.path.within(&it.alias).is_some());
        (column.has_alias || is_looked_up || !expression.is_field()).then_some(expression)
    }
}

impl Expression {
    pub(crate) fn field(path: Path) -> Self {
        Self { function: None, path, truncation: None }
    }

    pub(crate) fn is_field(&self) -> bool {
        self.function.is_none() && self.truncation.is_none()
    }
}

impl Operand {
    /// Returns the literal or the parameter that a time expression starts from.
    pub(crate) fn origin(&self) -> &Self {
        match self {
            Self::Shifted(shifted) => shifted.0.origin(),
            Self::Truncated(truncated) => truncated.0.origin(),
            Self::Literal(..) | Self::Parameter(_) => self,
        }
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
        Self { segments: segments.collect(), at: 0, is_quoted: true }
    }

    pub(crate) fn first_name(&self) -> &str {
        self.segments.first().map_or("", |it| &it.name)
    }

    /// Returns the path after its first name, if that is `name` and more names follow.
    pub(crate) fn within(&self, name: &str) -> Option<Self> {
        let (first, rest) = self.segments.split_first()?;
        let is_within = first.name == name && !first.each && !rest.is_empty();
        is_within.then(|| Self { segments: rest.to_vec(), at: self.at, is_quoted: false })
    }

    /// Returns true if the first name looks like one of the node's, but is not `_key`, `_state` or `_tags`.
    pub(crate) fn has_underscore(&self) -> bool {
        let name = self.first_name();
        name.starts_with('_') && ![KEY, STATE, TAGS].contains(&name)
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
            let is_word =
                name.starts_with(lexer::starts_word) && name.chars().all(lexer::continues_word);
            if is_word && !(position == 0 && self.is_quoted && self.has_underscore()) {
                f.write_str(name)?;
            } else {
                write!(f, "`{}`", name.replace('`', "``"))?;
            }
            f.write_str(if *each { "[]" } else { "" })?;
        }
        Ok(())
    }
}
