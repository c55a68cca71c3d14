//! Maps the path, query and body of a request to the fields of a message, and a reply to the body of the response.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use callboard_data_plane::transcode;
use callboard_proto::{gateway::v1::InvokeResponse, json::Json};
use callboard_schema::json::{self, WellKnown};
use callboard_types::CallError;
use http::header::CONTENT_TYPE;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, Value};

use super::{request::RestRequest, response::Content};
use crate::{
    error::{HttpError, invalid},
    services::{
        method::reply_conversion_error,
        parameter::Parameter,
        rule::{self, FieldPath, Rule, dotted},
    },
};

/// Builds the request message. `bound` has the fields that the path sets, with their values.
pub(super) fn request(
    req: &RestRequest,
    rule: &Rule,
    bound: &[(&FieldPath, String)],
    body: Bytes,
) -> Result<DynamicMessage, HttpError> {
    let mut message = from_body(req, rule, body)?;
    // Path values override the body, because `google.api.http` maps only the remaining fields to the body.
    for (path, text) in bound {
        set_text(&mut message, path, None, text.clone())?;
    }
    let mut query_fields = QueryFields::default();
    for (name, text) in &req.query {
        let parameter = Parameter::resolve(&rule.method.input, name)
            .map_err(|why| invalid(format!("invalid query parameter: {why}")))?;
        let path = &parameter.path;
        if rule.body.as_ref().is_some_and(|body| overlap(path, body)) {
            return Err(
                invalid(format!("the field {name} belongs in the body, not in the query")).into()
            );
        }
        match bound.iter().find(|(field, _)| overlap(path, field)) {
            Some((field, value)) if *field == path && value == text => continue,
            Some(_) if text.is_empty() && rule.method.key.as_ref() == Some(path) => continue,
            Some(_) => {
                let text = format!(
                    "the path and the query give {name} different values; remove the query parameter"
                );
                return Err(invalid(text).into());
            }
            None => query_fields.add(name, path)?,
        }
        check_subscript(&mut message, name, &parameter)?;
        set_text(&mut message, path, parameter.subscript, text.clone())?;
    }
    Ok(message)
}

fn from_body(req: &RestRequest, rule: &Rule, body: Bytes) -> Result<DynamicMessage, HttpError> {
    let input = &rule.method.input;
    let mut message = DynamicMessage::new(input.clone());
    match rule.body.as_deref() {
        Some(path) if rule.takes_bytes() => {
            let content_type = Value::String(req.header(CONTENT_TYPE).to_owned());
            for (name, value) in [("content_type", content_type), ("data", Value::Bytes(body))] {
                let set = nested_message(&mut message, path)?.try_set_field_by_name(name, value);
                set.map_err(|_| {
                    invalid(format!(
                        "the registered google.api.HttpBody has no valid field `{name}`"
                    ))
                })?;
            }
        }
        Some([]) => message = transcode::message_from_text(input, req.json(&body)?)?,
        Some(path) => set(&mut message, path, transcode::parsed(req.json(&body)?)?)?,
        None if matches!(body.trim_ascii(), b"" | b"{}") => {}
        None => {
            return Err(invalid(
                "this request must not have a body; pass its fields as query parameters",
            )
            .into());
        }
    }
    Ok(message)
}

/// Returns true if the two field paths are equal, or if one is a prefix of the other.
fn overlap(one: &[FieldDescriptor], other: &[FieldDescriptor]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// The singular fields that the query has set. They are tracked by field number, so that a field's JSON name and proto
/// name are treated as the same field.
#[derive(Default)]
struct QueryFields {
    fields: HashSet<Vec<u32>>,
    /// The messages that contain those fields.
    parents: HashSet<Vec<u32>>,
}

impl QueryFields {
    fn add(&mut self, name: &str, path: &[FieldDescriptor]) -> Result<(), CallError> {
        let numbers: Vec<u32> = path.iter().map(FieldDescriptor::number).collect();
        let prefixes = || (1..=numbers.len()).map(|end| &numbers[..end]);
        if self.parents.contains(&numbers) || prefixes().any(|it| self.fields.contains(it)) {
            return Err(duplicate_error(name));
        }
        self.parents.extend(prefixes().take(numbers.len() - 1).map(<[u32]>::to_vec));
        if path.last().is_some_and(|field| !field.is_list() && !field.is_map()) {
            self.fields.insert(numbers);
        }
        Ok(())
    }
}

fn duplicate_error(name: &str) -> CallError {
    invalid(format!("the query sets {name} more than once"))
}

/// Validates the brackets after a parameter name. A map field requires a map key, as in `notes[lang]=en`. A repeated
/// field accepts the forms that query libraries produce: `ids[]=7`, or `ids[0]=7` with consecutive indexes.
fn check_subscript(
    message: &mut DynamicMessage,
    name: &str,
    Parameter { path, subscript }: &Parameter<'_>,
) -> Result<(), CallError> {
    let Some((field, parents)) = path.split_last() else { return Ok(()) };
    match *subscript {
        None if field.is_map() => Err(invalid(format!(
            "invalid query parameter: {name} is a map; write {name}[KEY]=VALUE"
        ))),
        Some(index) if field.is_list() && !index.is_empty() => {
            let list = nested_message(message, parents)?.get_field(field);
            if index == list.as_list().map_or(0, <[Value]>::len).to_string() {
                return Ok(());
            }
            let field = dotted(path);
            Err(invalid(format!(
                "invalid query parameter: {name:?} is not the next item of the list {field}; number the items in \
                 order from 0, or write {field}=A&{field}=B"
            )))
        }
        _ => Ok(()),
    }
}

/// Returns the nested message at `path`, which must consist of singular message fields.
fn nested_message<'a>(
    message: &'a mut DynamicMessage,
    path: &[FieldDescriptor],
) -> Result<&'a mut DynamicMessage, CallError> {
    path.iter().try_fold(message, |message, field| {
        let inner = field_mut(message, field)?.as_message_mut();
        Ok(inner.expect("a field path leads through messages"))
    })
}

/// Returns a field for writing, after setting it to its default if it is unset. Fails if another field of its oneof is
/// set.
fn field_mut<'a>(
    message: &'a mut DynamicMessage,
    field: &FieldDescriptor,
) -> Result<&'a mut Value, CallError> {
    if let Some(oneof) = field.containing_oneof()
        && let Some(other) = oneof.fields().find(|it| it != field && message.has_field(it))
    {
        let other = other.json_name();
        let field = field.json_name();
        let oneof = oneof.full_name();
        let text = format!("{other:?} and {field:?} belong to the oneof {oneof}; set only one");
        return Err(invalid(text));
    }
    Ok(message.get_field_mut(field))
}

/// Sets a field from a ProtoJSON value. Values are appended to lists and maps.
fn set(
    message: &mut DynamicMessage,
    path: &[FieldDescriptor],
    json: Json,
) -> Result<(), CallError> {
    let Some((field, parents)) = path.split_last() else { return Ok(()) };
    let value = json::read_field(field, json).map_err(|error| {
        invalid(format!(
            "the argument is not a valid {}: {error}",
            field.parent_message().full_name()
        ))
    })?;
    let parent = nested_message(message, parents)?;
    let Some(value) = value else { return Ok(()) };
    match (field_mut(parent, field)?, value) {
        (Value::List(list), Value::List(more)) => list.extend(more),
        (Value::Map(map), Value::Map(more)) => {
            for (key, value) in more {
                if map.insert(key, value).is_some() {
                    return Err(duplicate_error(&format!("a key of {}", dotted(path))));
                }
            }
        }
        (place, value) => *place = value,
    }
    Ok(())
}

/// Sets a field from text in a URL. `key` is the key of a map entry.
fn set_text(
    message: &mut DynamicMessage,
    path: &[FieldDescriptor],
    key: Option<&str>,
    text: String,
) -> Result<(), CallError> {
    let Some(field) = path.last() else { return Ok(()) };
    let json = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let value = scalar(&entry.map_entry_value_field().kind(), text);
            Json::Object(BTreeMap::from([(key.unwrap_or_default().to_owned(), value)]))
        }
        kind if field.is_list() => Json::Array(vec![scalar(&kind, text)]),
        kind => scalar(&kind, text),
    };
    set(message, path, json)
}

/// Converts URL text to a JSON value. ProtoJSON accepts a string for every scalar except booleans and enum numbers.
fn scalar(kind: &Kind, text: String) -> Json {
    match kind {
        Kind::Bool => match text.to_ascii_lowercase().as_str() {
            "true" | "1" => Json::Bool(true),
            "false" | "0" => Json::Bool(false),
            _ => Json::String(text),
        },
        Kind::Enum(_) if let Ok(number @ Json::Number(_)) = Json::parse(&text) => number,
        // Restore plus signs that URL decoding turned into spaces. A space is never valid in base64 or in a timestamp.
        Kind::Bytes => Json::String(text.replace(' ', "+")),
        Kind::Message(message) => match (WellKnown::of(message), message.get_field(1)) {
            (Some(WellKnown::Timestamp), _) => Json::String(text.replace(' ', "+")),
            (Some(WellKnown::Wrapper), Some(value)) if value.kind().as_message().is_none() => {
                scalar(&value.kind(), text)
            }
            _ => Json::String(text),
        },
        _ => Json::String(text),
    }
}

/// Converts a reply to the response body.
pub(super) fn response(rule: &Rule, reply: InvokeResponse) -> Result<Content, CallError> {
    if rule.returns_bytes() {
        let message = rule.method.message(reply)?;
        let inner = rule.response_body.as_ref().map(|field| message.get_field(field));
        let body = inner.as_deref().and_then(Value::as_message).unwrap_or(&message);
        let data = body.get_field_by_name("data");
        let data = data.as_deref().and_then(Value::as_bytes).cloned().unwrap_or_default();
        return Ok(Content::Bytes(rule::text(body, "content_type"), data));
    }
    let Some(field) = &rule.response_body else {
        return rule.method.json(reply).map(Content::Json);
    };
    let message = rule.method.message(reply)?;
    if rule::is_null_when_unset(field) && !message.has_field(field) {
        return Ok(Content::Json("null".into()));
    }
    json::write_field(&message, field)
        .map(Content::Json)
        .map_err(|error| reply_conversion_error(&error))
}
