//! Describes the query parameters and headers of operations, and the extra constraints that an HTTP rule places on a
//! request body.

use std::collections::VecDeque;

use callboard_data_plane::convert::DEFAULT_SYSTEM;
use callboard_schema::json::WellKnown;
use callboard_types::limits;
use prost_reflect::{FieldDescriptor, Kind, OneofDescriptor};
use serde_json::{Value, json};

use super::{scalars, schemas::Schemas};
use crate::{
    headers,
    rest::{channels::RESUME, response::LAST_EVENT_ID},
    services::{
        parameter::Parameter,
        rule::{FIELD_DEPTH_MAX, FieldPath, Rule, dotted, is_text, singular_message},
    },
};

/// The maximum number of nested fields considered as query parameters of one operation. Their number can grow
/// exponentially with the depth.
const NESTED_FIELDS_MAX: usize = 2_048;

pub(super) fn parameter(place: &str, name: &str, required: bool, mut schema: Value) -> Value {
    let mut parameter = json!({ "in": place, "name": name, "required": required });
    if let Some(text) = schema.as_object_mut().and_then(|schema| schema.remove("description")) {
        parameter["description"] = text;
    }
    parameter["schema"] = schema;
    parameter
}

pub(super) fn add_description(schema: &mut Value, text: &str) {
    schema["description"] = match schema["description"].as_str() {
        Some(first) => format!("{first}\n\n{text}").into(),
        None => text.into(),
    };
}

/// Restricts a string to a valid actor key or channel name. JSON Schema counts characters, not bytes.
pub(super) fn constrain_name(mut schema: Value, bytes_max: usize) -> Value {
    (schema["minLength"], schema["maxLength"]) = (1.into(), bytes_max.into());
    schema["pattern"] = r"^[^\x00]*$".into();
    add_description(&mut schema, &format!("At most {bytes_max} bytes in UTF-8."));
    schema
}

pub(super) fn channel_name() -> Value {
    let schema = json!({ "type": "string", "description": "The name of the channel." });
    let mut schema = constrain_name(schema, limits::NAME_BYTES_MAX);
    schema["pattern"] = r"^[^\x00-\x1f\x7f-\x9f]*$".into();
    schema
}

// === headers ===

fn header(name: &str, required: bool, pattern: &str, description: &str) -> Value {
    let schema = json!({ "type": "string", "pattern": pattern, "description": description });
    parameter("header", name, required, schema)
}

pub(super) fn system_header(system: &str) -> Option<Value> {
    let schema = json!({ "type": "string", "enum": [system], "default": system });
    (system != DEFAULT_SYSTEM).then(|| parameter("header", headers::SYSTEM, true, schema))
}

pub(super) fn key_header() -> Value {
    let pattern = format!("^[!-~]{{1,{}}}$", limits::KEY_BYTES_MAX);
    header(headers::ACTOR_KEY, true, &pattern, "The key of the actor, percent-encoded.")
}

/// Describes the Idempotency-Key header. It has no example, because tools would send the example key with every
/// request.
pub(super) fn idempotency_header() -> Value {
    let pattern = format!("^[!#-~]{{1,{}}}$", limits::REQUEST_ID_BYTES_MAX);
    let description = "Send the same key with each retry, so that the call is applied only once.";
    header(headers::IDEMPOTENCY_KEY, false, &pattern, description)
}

pub(super) fn timeout_header() -> Value {
    let description = "How long the call may take. The default is 30s.";
    let mut header = header(headers::TIMEOUT, false, "^[1-9][0-9]{0,5}(ms|s|m|h)$", description);
    header["schema"]["examples"] = json!(["30s"]);
    header
}

pub(super) fn prefer_header() -> Value {
    let description = "Makes the server respond with 202 as soon as the call is accepted.";
    let schema = json!({ "type": "string", "enum": ["respond-async"], "description": description });
    parameter("header", "prefer", false, schema)
}

pub(super) fn resume() -> [Value; 2] {
    let pattern = "^[0-9a-f]{1,16}-[0-9a-f]{1,16}-[0-9a-f]{1,16}(/[!-~]*)?$";
    let description = "The id of the last event received. The stream resumes after it.";
    let in_query = "Used if the header Last-Event-ID is missing.";
    let schema = json!({ "type": "string", "pattern": pattern, "description": in_query });
    [header(LAST_EVENT_ID, false, pattern, description), parameter("query", RESUME, false, schema)]
}

// === fields ===

/// Assigns the fields of an operation's request message to the path, the query and the body.
pub(super) struct Fields<'a> {
    rule: &'a Rule,
    /// The fields that the path sets.
    bound: Vec<&'a FieldPath>,
    /// The field with the actor's key, if the query or the body must supply it.
    key: Option<&'a FieldPath>,
}

impl<'a> Fields<'a> {
    /// `key_in_path` is true for `/v1/SYSTEM/TYPE/KEY/ACTION`.
    pub(super) fn new(rule: &'a Rule, key_in_path: bool) -> Self {
        let key = rule.method.key.as_ref();
        let bound: Vec<_> = rule.variables.iter().chain(key.filter(|_| key_in_path)).collect();
        Self { rule, key: key.filter(|key| !bound.contains(key)), bound }
    }

    /// Returns the query parameters, outermost fields first. A field becomes a parameter if it can be written as text
    /// and neither the path nor the body sets it. A recursive message is not expanded inside itself.
    ///
    /// The returned flag is false if the list was truncated at the limit.
    pub(super) fn query(&self, schemas: &mut Schemas) -> (Vec<Value>, bool) {
        let mut paths: VecDeque<_> = self.rule.method.input.fields().map(|it| vec![it]).collect();
        let mut parameters = Vec::new();
        let mut nested = 0;
        while let Some(path) = paths.pop_front() {
            let Some(field) = path.last().filter(|_| self.is_free(&path)) else { continue };
            if let Some(parameter) = self.query_parameter(&path, schemas) {
                parameters.push(parameter);
            } else if let Some(inner) = singular_message(field)
                && WellKnown::of(&inner).is_none()
                && path.len() < FIELD_DEPTH_MAX
                && path.iter().all(|outer| *outer.parent_message() != inner)
            {
                nested += inner.fields().len();
                if nested <= NESTED_FIELDS_MAX {
                    paths.extend(inner.fields().map(|field| [&path[..], &[field]].concat()));
                }
            }
        }
        (parameters, nested <= NESTED_FIELDS_MAX)
    }

    /// Returns true if a query parameter may set the field. Returns false if the URL path or the body already sets the
    /// field, or if setting the field would clear another field of the same oneof.
    fn is_free(&self, path: &[FieldDescriptor]) -> bool {
        let mut set = self.bound.iter().copied().chain(&self.rule.body);
        let displaces = |set: &FieldPath| {
            let fork = path.iter().zip(set).find(|(own, other)| own != other);
            fork.is_some_and(|(own, other)| oneof(own).is_some() && oneof(own) == oneof(other))
        };
        !set.any(|set| path.starts_with(set) || displaces(set)) && !self.key.is_some_and(displaces)
    }

    fn query_parameter(&self, path: &FieldPath, schemas: &mut Schemas) -> Option<Value> {
        let field = path.last()?;
        let name = dotted(path);
        let mut schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let value = Some(entry.map_entry_value_field()).filter(|it| is_text(&it.kind()))?;
                let keys = match scalars::text_pattern(&entry.map_entry_key_field().kind()) {
                    Some(pattern) => json!({ "pattern": pattern }),
                    None => json!({ "not": { "pattern": r"\]\[" } }),
                };
                let values = schemas.text(&value);
                let map = json!({ "type": "object", "propertyNames": keys, "additionalProperties": values });
                super::schemas::with_description(map, &field.parent_file(), field.path())
            }
            kind if !is_text(&kind) => return None,
            _ if field.is_list() => {
                let mut items = schemas.text(field);
                let description = items.as_object_mut()?.remove("description");
                let mut list = json!({ "type": "array", "items": items });
                list.as_object_mut()?.extend(description.map(|it| ("description".to_owned(), it)));
                list
            }
            _ => schemas.text(field),
        };
        // Skip the field if its name resolves to another field. For example, the `json_name` "a.b" hides the field `b`
        // inside `a`.
        Parameter::resolve(&self.rule.method.input, &name).ok().filter(|it| it.path == *path)?;
        // Mention each oneof in the description, because OpenAPI cannot express that parameters exclude each other.
        for oneof in path.iter().filter_map(oneof) {
            let text = format!("Set at most one field of the oneof `{}`.", oneof.name());
            add_description(&mut schema, &text);
        }
        let is_key = self.key == Some(path);
        if is_key {
            schema = constrain_name(schema, limits::KEY_BYTES_MAX);
        }
        let mut parameter = parameter("query", &name, is_key, schema);
        if field.is_map() {
            (parameter["style"], parameter["explode"]) = ("deepObject".into(), true.into());
        }
        Some(parameter)
    }

    /// Adds constraints to the schema of a JSON body. The body must contain the actor's key if nothing else supplies
    /// it, and must not set a field that shares a oneof with a path field.
    pub(super) fn constrain_body(&self, body: &[FieldDescriptor], schema: &mut Value) {
        let mut constraints = Vec::new();
        if let Some(key) = self.key.and_then(|key| key.strip_prefix(body)) {
            let text = constrain_name(json!({ "type": "string" }), limits::KEY_BYTES_MAX);
            constraints.push(containing(key, text));
        }
        for bound in self.bound.iter().filter_map(|bound| bound.strip_prefix(body)) {
            for (at, field) in bound.iter().enumerate() {
                let Some(oneof) = oneof(field) else { continue };
                constraints.extend(oneof.fields().filter(|other| other != field).map(|other| {
                    json!({ "not": containing(&[&bound[..at], &[other]].concat(), json!({})) })
                }));
            }
        }
        if !constraints.is_empty() {
            schema["allOf"] = constraints.into();
        }
    }
}

/// Returns the field's oneof. Returns `None` if the oneof has no other member, like the synthetic oneof of an
/// `optional` field.
fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|oneof| oneof.fields().len() > 1)
}

/// Returns the schema of an object whose value at `path` matches the schema `leaf`.
fn containing(path: &[FieldDescriptor], leaf: Value) -> Value {
    path.iter()
        .rev()
        .map(FieldDescriptor::json_name)
        .fold(leaf, |inner, name| json!({ "required": [name], "properties": { name: inner } }))
}
