//! Maps the arguments of a tool, which are always an object, to an actor's key and an action's argument.

use std::borrow::Cow;

use callboard_types::CallError;
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::{Value, json, value::RawValue};

use crate::{error::invalid, openapi::tools::Standalone};

/// The field for an argument that is not an object.
const ARGUMENT: &str = "argument";

/// The form of a tool's arguments.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) schema: Value,
    /// The field that holds the caller's part of the key.
    key_field: Option<&'static str>,
    layout: Layout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    /// The other fields are the action's argument.
    Fields,
    /// The field [`ARGUMENT`] is the action's argument.
    Wrapped,
    /// The action has no argument.
    Empty,
}

impl Input {
    /// `key` is the description of the key, if the caller supplies one.
    pub(super) fn new(argument: &Standalone, key: Option<&str>) -> Self {
        let is_free = |name: &&str| argument.root["properties"].get(name).is_none();
        let free_name = ["key", "actorKey"].into_iter().find(is_free);
        let layout = match free_name {
            _ if argument.is_null() => Layout::Empty,
            Some(_) if argument.is_plain_object() => Layout::Fields,
            _ => Layout::Wrapped,
        };
        let key_field = key.and(free_name.filter(|_| layout == Layout::Fields).or(Some("key")));
        let empty = json!({ "type": "object", "properties": {}, "additionalProperties": false });
        let mut schema = if layout == Layout::Fields { argument.root.clone() } else { empty };
        let mut required = Vec::from_iter(key_field.map(Value::from));
        if layout == Layout::Wrapped {
            schema["properties"][ARGUMENT] = argument.root.clone();
            required.extend((!argument.may_be_null()).then(|| ARGUMENT.into()));
        }
        if let Some((name, description)) = key_field.zip(key) {
            schema["properties"][name] =
                json!({ "type": "string", "minLength": 1, "description": description });
        }
        required.extend(schema["required"].as_array().into_iter().flatten().cloned());
        if !required.is_empty() {
            schema["required"] = required.into();
        }
        Self { schema: argument.around(schema), key_field, layout }
    }

    /// Returns the form of the tools that take only the id of a run.
    pub(super) fn of_run() -> Self {
        let id = json!({ "type": "string", "minLength": 1, "description": "The id of the run." });
        let schema = json!({ "type": "object", "properties": { "id": id }, "required": ["id"], "additionalProperties": false });
        Self { schema, key_field: Some("id"), layout: Layout::Empty }
    }

    /// Returns the caller's part of the key, and the action's argument as JSON.
    pub(super) fn split(
        &self,
        arguments: Option<&RawValue>,
    ) -> Result<(String, String), CallError> {
        let text = arguments.map_or("{}", RawValue::get);
        let Fields(fields) = serde_json::from_str(text)
            .map_err(|_| invalid("the tool's arguments must be an object; nothing was run"))?;
        let mut key = None;
        let mut wrapped = None;
        let mut object = String::new();
        for (Name(name), value) in fields {
            let earlier = match self.layout {
                _ if Some(&*name) == self.key_field => key.replace(value),
                Layout::Wrapped if name == ARGUMENT => wrapped.replace(value),
                Layout::Fields => {
                    let comma = if object.is_empty() { "" } else { "," };
                    object.extend([
                        comma,
                        &serde_json::to_string(&name).unwrap_or_default(),
                        ":",
                        value.get(),
                    ]);
                    None
                }
                _ => return Err(self.unknown_field(&name)),
            };
            if earlier.is_some() {
                return Err(invalid(format!("the field `{name}` is repeated; nothing was run")));
            }
        }
        let argument = match self.layout {
            Layout::Fields => ["{", &object, "}"].concat(),
            _ => wrapped.map_or("null", RawValue::get).to_owned(),
        };
        Ok((
            self.key_field.map(|field| key_in(field, key)).transpose()?.unwrap_or_default(),
            argument,
        ))
    }

    fn unknown_field(&self, name: &str) -> CallError {
        let known = self.schema["properties"].as_object().into_iter().flat_map(|it| it.keys());
        let known = Vec::from_iter(known);
        invalid(format!(
            "the tool has no field {name:.128?}; its fields are {known:?}. Nothing was run"
        ))
    }
}

/// Reads a key. Models often write a numeric key as a number.
fn key_in(field: &str, value: Option<&RawValue>) -> Result<String, CallError> {
    let key = value.map(RawValue::get).and_then(|text| {
        match text.bytes().all(|it| it.is_ascii_digit()) {
            true => Some(text.to_owned()),
            false => serde_json::from_str::<String>(text).ok(),
        }
    });
    let missing = || {
        invalid(format!("the field `{field}` must be a string that is not empty; nothing was run"))
    };
    key.filter(|key| !key.is_empty()).ok_or_else(missing)
}

/// The fields of an object, in their order and with their text.
struct Fields<'a>(Vec<(Name<'a>, &'a RawValue)>);

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Fields<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}
