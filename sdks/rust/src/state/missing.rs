//! Reads a JSON state that lacks a map or an `Option` that a new version has added.
//!
//! Serde names a missing field but not its type. This module learns about types from the errors that edited copies of the
//! state cause.

use std::collections::BTreeSet;

use serde_path_to_error::Segment;

use crate::{
    Error, Result,
    codec::{Decoder, Located, codec_error},
    tree::{Step, Tree},
};

/// The most fields that are added to one state. All elements of a collection usually count as one.
const ADDED_FIELDS_MAX: usize = 64;
/// A name that no field or variant has.
const UNUSED_NAME: &str = "\0";

/// Decodes a state that has failed with `error`. A missing map is empty, and a missing `Option` or `Value` is null.
pub(super) fn read_with_added_fields<S>(
    decoder: Decoder<S>,
    data: &[u8],
    error: Error,
) -> Result<S> {
    if !error.message().contains("missing field `") {
        return Err(error);
    }
    let mut draft = Draft { state: Tree::parse(data)?, locate: decoder.locate };
    for _ in 0..ADDED_FIELDS_MAX {
        match draft.with_missing_field() {
            Some(next) => draft = next,
            None => break,
        }
    }
    (decoder.read)("state", draft.state.to_string().as_bytes()).map_err(|error| {
        if !error.message().contains("missing field `") {
            return error;
        }
        codec_error(format!(
            "{}; put #[serde(default)] on the field if it is new, or else convert it in a migration",
            error.message()
        ))
    })
}

/// A state with the fields that have been added so far.
#[derive(Clone)]
struct Draft {
    state: Tree,
    locate: fn(&[u8]) -> Option<Located>,
}

/// One level of the path to the object that lacks a field.
struct Level<'a> {
    /// The step to the next level, or `None` if all elements have the same type.
    step: Option<&'a Step>,
    /// The name and value of the tag, if the next level is a variant of a tagged enum.
    tag: Option<(String, Tree)>,
}

impl Draft {
    /// Adds the first missing field. Returns `None` if no field is missing, or if its type has no empty value.
    fn with_missing_field(&self) -> Option<Self> {
        let error = self.error()?;
        let name = missing_name(&error)?;
        let path = error.path().iter().map(step).collect::<Option<Vec<_>>>()?;
        // In a tagged enum or a flattened struct, serde reports the path of that outer value. A field that is added
        // there has no effect, and the same error returns.
        let object = self
            .state
            .at(&path)
            .filter(|it| matches!(it, Tree::Object(_)) && it.field(&name).is_none())?;
        let levels = self.levels(&path);
        // With `flatten` or `tag`, objects at one path may have different types, which their fields tell apart.
        let field = [&path[..], &[Step::Field(name.clone())]].concat();
        let template = self.error_with(&field, Tree::nonsense()).is_none().then_some(object);
        let add_field = |value: Tree| {
            let mut next = self.clone();
            add(&mut next.state, &levels, template, (&name, &value));
            next
        };
        // Try null first. If the field's type rejects it, serde's message says whether an empty map would fit.
        let with_null = add_field(Tree::Literal("null".to_owned()));
        let problem = with_null.error().map(|error| error.inner().to_string()).unwrap_or_default();
        match problem.strip_prefix("invalid type: null, expected ") {
            Some(expected) => {
                expected.starts_with("a map").then(|| add_field(Tree::Object(Default::default())))
            }
            None => {
                (problem.is_empty() || problem.starts_with("missing field `")).then_some(with_null)
            }
        }
    }

    /// Extends the path to all elements of the collections on it, which may have thousands of elements.
    fn levels<'a>(&self, path: &'a [Step]) -> Vec<Level<'a>> {
        let mut is_extended = false;
        let levels = path.iter().enumerate().map(|(depth, step)| {
            let is_collection = self.is_collection(&path[..depth]);
            is_extended |= is_collection;
            let tag = is_extended.then(|| self.tag(&path[..=depth])).flatten();
            Level { step: (!is_collection).then_some(step), tag }
        });
        levels.collect()
    }

    /// True for a list or a map. The parts of a tuple or a struct may have different types.
    fn is_collection(&self, path: &[Step]) -> bool {
        if let Some(Tree::Array(_)) = self.state.at(path) {
            let error = self.error_with(path, Tree::Array(Vec::new()));
            return !error.is_some_and(|error| says(&error, "invalid length"));
        }
        // A struct ignores an unknown field or rejects its name, whereas a map tries to read it.
        let error = self.error_with(path, only_field(UNUSED_NAME, Tree::nonsense()));
        error.is_some_and(|error| {
            error.path().iter().len() > path.len() && !says(&error, "unknown ")
        })
    }

    /// Returns the tag of the value at the path. It is the first field that serde misses, and names a variant.
    fn tag(&self, path: &[Step]) -> Option<(String, Tree)> {
        let name = missing_name(&self.error_with(path, Tree::Object(Default::default()))?)?;
        let mut value = self.state.at(path)?.clone();
        let tag = value.field(&name)?.clone();
        value.set(&[Step::Field(name.clone())], Tree::Text(UNUSED_NAME.to_owned()));
        // With `#[serde(other)]`, the value becomes a variant that lacks nothing.
        let error = self.error_with(path, value);
        error.is_none_or(|error| says(&error, "unknown variant")).then_some((name, tag))
    }

    fn error(&self) -> Option<Located> {
        (self.locate)(self.state.to_string().as_bytes())
    }

    /// Returns the error that this value causes at the path.
    fn error_with(&self, path: &[Step], value: Tree) -> Option<Located> {
        let mut copy = self.clone();
        copy.state.set(path, value);
        copy.error().filter(|error| is_below(error, path))
    }
}

fn only_field(name: &str, value: Tree) -> Tree {
    Tree::Object([(name.to_owned(), value)].into())
}

fn says(error: &Located, start: &str) -> bool {
    error.inner().to_string().starts_with(start)
}

/// True if the error is about the value at the path or one of its parts.
fn is_below(error: &Located, path: &[Step]) -> bool {
    error.path().iter().take(path.len()).map_while(step).eq(path.iter().cloned())
}

fn missing_name(error: &Located) -> Option<String> {
    let problem = error.inner().to_string();
    Some(problem.strip_prefix("missing field `")?.rsplit_once('`')?.0.to_owned())
}

fn step(segment: &Segment) -> Option<Step> {
    match segment {
        Segment::Seq { index } => Some(Step::Item(*index)),
        Segment::Map { key: name } | Segment::Enum { variant: name } => {
            Some(Step::Field(name.clone()))
        }
        Segment::Unknown => None,
    }
}

/// Adds the field to the objects at these levels. If `like` is set, they must have the same fields as it.
fn add(value: &mut Tree, levels: &[Level<'_>], like: Option<&Tree>, field: (&str, &Tree)) {
    let Some((level, deeper)) = levels.split_first() else {
        let names =
            |object: &Tree| BTreeSet::from_iter(object.fields().map(|(name, _)| name.clone()));
        if like.is_none_or(|like| names(like) == names(value))
            && let Tree::Object(fields) = value
        {
            fields.entry(field.0.to_owned()).or_insert_with(|| field.1.clone());
        }
        return;
    };
    let parts = match (level.step, value) {
        (Some(step), value) => Vec::from_iter(value.at_mut(std::slice::from_ref(step))),
        (None, Tree::Object(fields)) => fields.values_mut().collect(),
        (None, Tree::Array(items)) => items.iter_mut().collect(),
        (None, _) => Vec::new(),
    };
    for part in parts {
        if level.tag.as_ref().is_none_or(|(name, tag)| part.field(name) == Some(tag)) {
            add(part, deeper, like, field);
        }
    }
}
