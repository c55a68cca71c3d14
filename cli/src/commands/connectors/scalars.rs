//! Converts YAML and TOML to JSON without changing what was typed.
//!
//! Both formats guess the type of a value without quotes, which turns the store `0042` into 42 and the version `1.10`
//! into 1.1. Most settings are text, so a value stays text unless its setting is listed here.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::Value;
use serde_saphyr::{NonFiniteFloatPolicy, Spanned};
use toml::de::{DeTable, DeValue};

const NUMBERS: [&str; 5] =
    ["max_ids", "max_pending", "prefetch", "reject_statuses", "subject_token"];
const BOOLEANS: [&str; 11] = [
    "base64",
    "deliver_tombstones",
    "exclusive",
    "exists",
    "lag_group",
    "ordering",
    "reply",
    "skip_tombstones",
    "tls",
    "tls_first",
    "unauthenticated",
];
/// The settings that cannot be unset, so that YAML's `~` is text.
const REQUIRED_TEXT: [&str; 13] = [
    "constant",
    "equals",
    "exchange",
    "field",
    "group",
    "header",
    "key_field",
    "not_equals",
    "prefix",
    "queue",
    "secret",
    "source",
    "stream",
];
/// The sections whose names the user chooses. All their values are text.
const FREE_SECTIONS: [&str; 2] = ["extensions", "headers"];
/// The settings that also take a number or boolean as text.
const SELECTORS: [&str; 3] = ["filter", "id", "key"];

/// Chooses between a value as its format reads it, and as it was typed. `path` has the names that lead to it.
fn choose(read: Value, typed: &str, path: &[&str]) -> Value {
    // The first two names are the section and the connector.
    let settings = path.get(2..).unwrap_or_default();
    let Some((name, parents)) = settings.split_last() else { return read };
    let is_free = parents.last().is_some_and(|it| FREE_SECTIONS.contains(it));
    let is_kept = match &read {
        Value::Null => typed != "~" || !(is_free || REQUIRED_TEXT.contains(name)),
        _ if is_free => false,
        Value::Number(_) if NUMBERS.contains(name) => true,
        Value::Bool(_) if BOOLEANS.contains(name) => true,
        _ => {
            SELECTORS.contains(&settings[0])
                && *name != "secret"
                && serde_json::to_string(&read).is_ok_and(|it| it == typed)
        }
    };
    if is_kept { read } else { typed.into() }
}

pub(super) fn from_toml(table: DeTable<'_>, text: &str) -> Value {
    toml_value(&DeValue::Table(table), text, text, &[])
}

fn toml_value(value: &DeValue<'_>, typed: &str, text: &str, path: &[&str]) -> Value {
    let child = |it: &toml::Spanned<DeValue<'_>>, path: &[&str]| {
        toml_value(it.get_ref(), text.get(it.span()).unwrap_or_default(), text, path)
    };
    let read = match value {
        DeValue::String(text) => return text.as_ref().into(),
        DeValue::Array(items) => return items.iter().map(|it| child(it, path)).collect(),
        DeValue::Table(fields) => {
            let fields = fields.iter().map(|(name, it)| (name.get_ref().as_ref(), it));
            return fields.map(|(name, it)| (name, child(it, &[path, &[name]].concat()))).collect();
        }
        DeValue::Boolean(it) => Some((*it).into()),
        DeValue::Integer(it) => i64::from_str_radix(it.as_str(), it.radix()).ok().map(Value::from),
        DeValue::Float(it) => {
            it.as_str().parse().ok().and_then(serde_json::Number::from_f64).map(Value::from)
        }
        DeValue::Datetime(_) => None,
    };
    read.map_or_else(|| typed.into(), |read| choose(read, typed, path))
}

pub(super) fn from_yaml(text: &str) -> Result<Vec<Value>, serde_saphyr::Error> {
    let options = serde_saphyr::options! {
        strict_booleans: true,
        with_snippet: false,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
    };
    let documents: Vec<Node> = serde_saphyr::from_multiple_with_options(text, options)?;
    Ok(documents.iter().map(|it| it.to_json("", text, &[])).collect())
}

/// A YAML value, with the places of its children in the text.
enum Node {
    Text(String),
    /// A value whose type was guessed, or `None` for a number that JSON does not have.
    Guessed(Option<Value>),
    List(Vec<Spanned<Node>>),
    Map(Vec<(String, Spanned<Node>)>),
}

impl Node {
    fn to_json(&self, typed: &str, text: &str, path: &[&str]) -> Value {
        let child = |it: &Spanned<Self>, path: &[&str]| {
            let span = it.defined.span();
            let range = span
                .byte_offset()
                .zip(span.byte_len())
                .map(|(start, length)| start as usize..(start + length) as usize);
            it.value.to_json(
                range.and_then(|range| text.get(range)).unwrap_or_default(),
                text,
                path,
            )
        };
        match self {
            Self::Text(text) => text.as_str().into(),
            Self::Guessed(Some(read)) => choose(read.clone(), typed, path),
            Self::Guessed(None) => typed.into(),
            Self::List(items) => items.iter().map(|it| child(it, path)).collect(),
            Self::Map(fields) => fields
                .iter()
                .map(|(name, it)| (name, child(it, &[path, &[name]].concat())))
                .collect(),
        }
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Text(text.into()))
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Guessed(Some(Value::Null)))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Guessed(Some(value.into())))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::Guessed(Some(value.into())))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::Guessed(Some(value.into())))
    }

    fn visit_i128<E>(self, _: i128) -> Result<Node, E> {
        Ok(Node::Guessed(None))
    }

    fn visit_u128<E>(self, _: u128) -> Result<Node, E> {
        Ok(Node::Guessed(None))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        Ok(Node::Guessed(serde_json::Number::from_f64(value).map(Value::from)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Node::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Node, A::Error> {
        std::iter::from_fn(|| fields.next_entry().transpose())
            .collect::<Result<_, _>>()
            .map(Node::Map)
    }
}
