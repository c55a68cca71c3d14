//! A JSON value that keeps the order of its fields and the digits of its numbers.

use std::fmt::{self, Write as _};

use indexmap::IndexMap;
use serde::{
    Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::{Result, codec::codec_error};

/// Deeper values stay text, which bounds the recursion. Serde does not read deeper either.
pub(crate) const DEPTH_MAX: usize = 128;

/// One segment of the path to a nested value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Field(String),
    Item(usize),
}

/// Returns the path as text without its list indexes, such as `.lines[].price`.
pub(crate) fn pattern(path: &[Step]) -> String {
    let text = |step: &Step| match step {
        Step::Field(name) => format!(".{name}"),
        Step::Item(_) => "[]".to_owned(),
    };
    path.iter().map(text).collect()
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Tree {
    /// The JSON text of a number, a boolean or null.
    Literal(String),
    Text(String),
    Array(Vec<Tree>),
    /// Two objects are equal regardless of their order.
    Object(IndexMap<String, Tree>),
}

impl Tree {
    pub(crate) fn parse(data: &[u8]) -> Result<Self> {
        let data = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data);
        serde_json::from_slice(data).and_then(|raw| Self::read(raw, 0)).map_err(codec_error)
    }

    fn read(raw: &RawValue, depth: usize) -> serde_json::Result<Self> {
        let text = raw.get();
        let literal = || Self::Literal(text.to_owned());
        Ok(match text.as_bytes().first() {
            Some(b'{') if depth < DEPTH_MAX => raw.deserialize_map(Fields { depth })?,
            Some(b'[') if depth < DEPTH_MAX => {
                let items = serde_json::from_str::<Vec<&RawValue>>(text)?.into_iter();
                Self::Array(
                    items.map(|item| Self::read(item, depth + 1)).collect::<Result<_, _>>()?,
                )
            }
            // A string with half of a surrogate pair is not valid in Rust.
            Some(b'"') => serde_json::from_str(text).map_or_else(|_| literal(), Self::Text),
            _ => literal(),
        })
    }

    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        if let Self::Object(fields) = self { fields.get(name) } else { None }
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = (&String, &Self)> {
        let fields = if let Self::Object(fields) = self { Some(fields) } else { None };
        fields.into_iter().flatten()
    }

    pub(crate) fn items(&self) -> &[Self] {
        if let Self::Array(items) = self { items } else { &[] }
    }

    pub(crate) fn at(&self, path: &[Step]) -> Option<&Self> {
        path.iter().try_fold(self, |value, step| match step {
            Step::Field(name) => value.field(name),
            Step::Item(index) => value.items().get(*index),
        })
    }

    pub(crate) fn at_mut(&mut self, path: &[Step]) -> Option<&mut Self> {
        path.iter().try_fold(self, |value, step| match (value, step) {
            (Self::Object(fields), Step::Field(name)) => fields.get_mut(name),
            (Self::Array(items), Step::Item(index)) => items.get_mut(*index),
            _ => None,
        })
    }

    /// Replaces the value at the path, or adds it to its object.
    pub(crate) fn set(&mut self, path: &[Step], value: Self) {
        if let Some(old) = self.at_mut(path) {
            *old = value;
        } else if let Some((Step::Field(name), parent)) = path.split_last()
            && let Some(Self::Object(fields)) = self.at_mut(parent)
        {
            fields.insert(name.clone(), value);
        }
    }

    /// Returns a value that hardly any type accepts. If it has no effect in a field, the field is not read.
    pub(crate) fn nonsense() -> Self {
        Self::Literal(r#"[[{"?":[]}]]"#.to_owned())
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Literal(text) if text == "null")
    }

    /// Returns text that is equal for equal values, regardless of the order of their fields.
    pub(crate) fn canonical(&self) -> String {
        format!("{self:#}")
    }
}

/// Writes compact JSON. The alternate form sorts the fields.
impl fmt::Display for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text| serde_json::to_string(text).map_err(|_| fmt::Error);
        match self {
            Self::Literal(text) => f.write_str(text),
            Self::Text(text) => f.write_str(&quoted(text)?),
            Self::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    f.write_str(if index > 0 { "," } else { "" })?;
                    item.fmt(f)?;
                }
                f.write_char(']')
            }
            Self::Object(fields) => {
                let mut fields = Vec::from_iter(fields);
                if f.alternate() {
                    fields.sort_unstable_by_key(|(name, _)| *name);
                }
                f.write_char('{')?;
                for (index, (name, value)) in fields.into_iter().enumerate() {
                    write!(f, "{}{}:", if index > 0 { "," } else { "" }, quoted(name)?)?;
                    value.fmt(f)?;
                }
                f.write_char('}')
            }
        }
    }
}

struct Fields {
    depth: usize,
}

impl<'de> Visitor<'de> for Fields {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Tree, A::Error> {
        let mut fields = IndexMap::new();
        while let Some((name, raw)) = entries.next_entry()? {
            fields.insert(name, Tree::read(raw, self.depth + 1).map_err(serde::de::Error::custom)?);
        }
        Ok(Tree::Object(fields))
    }
}
