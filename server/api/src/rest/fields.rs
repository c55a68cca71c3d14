//! Between the parts of an HTTP exchange and the fields of messages, as a rule says.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use callboard_data_plane::transcode;
use callboard_proto::{gateway::v1::InvokeResponse, json::Json};
use callboard_types::CallError;
use http::header::CONTENT_TYPE;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, Value};
use serde_json::value::RawValue;

use super::{request::Asked, response::Content};
use crate::{
    failure::{Failure, invalid},
    services::rule::{self, Rule, field_path},
};

/// The request message: from the body, the query, and the `values` in the path, which count most.
pub(super) fn request(
    asked: &Asked,
    rule: &Rule,
    values: Vec<String>,
    body: Bytes,
) -> Result<DynamicMessage, Failure> {
    let input = &rule.method.input;
    let mut message = DynamicMessage::new(input.clone());
    match rule.body.as_deref() {
        Some(path) if rule.takes_bytes() => {
            let content_type = Value::String(asked.header(CONTENT_TYPE).to_owned());
            for (name, value) in [("content_type", content_type), ("data", Value::Bytes(body))] {
                let set = within(&mut message, path).try_set_field_by_name(name, value);
                set.map_err(|_| {
                    invalid(format!("the registered google.api.HttpBody has no {name}"))
                })?;
            }
        }
        Some([]) => message = transcode::message_from_text(input, asked.json(&body)?)?,
        Some(path) => set(&mut message, path, transcode::parsed(asked.json(&body)?)?)?,
        None if matches!(body.trim_ascii(), b"" | b"{}") => {}
        None => {
            return Err(invalid("this request has no body: its fields go into the query").into());
        }
    }
    let mut given = HashSet::new();
    for (name, text) in &asked.query {
        let entry = name.strip_suffix(']').and_then(|name| name.split_once('['));
        let (name, key) = entry.unwrap_or((name, ""));
        let path =
            field_path(input, name).map_err(|why| invalid(format!("in the query: {why}")))?;
        if rule.body.as_ref().is_some_and(|body| path.starts_with(body)) {
            return Err(invalid(format!("{name} belongs in the body, not in the query")).into());
        }
        let numbers: Vec<u32> = path.iter().map(FieldDescriptor::number).collect();
        if !path.last().is_some_and(FieldDescriptor::is_list) && !given.insert((numbers, key)) {
            return Err(invalid(format!("the query has {name} twice")).into());
        }
        set_text(&mut message, &path, key, text.clone())?;
    }
    for (path, text) in rule.variables.iter().zip(values) {
        set_text(&mut message, path, "", text)?;
    }
    Ok(message)
}

/// The message that a path of single messages leads to.
fn within<'a>(message: &'a mut DynamicMessage, path: &[FieldDescriptor]) -> &'a mut DynamicMessage {
    path.iter().fold(message, |message, field| {
        message.get_field_mut(field).as_message_mut().expect("`field_path` leads through messages")
    })
}

/// Sets a field by the rules of ProtoJSON; lists and maps grow.
fn set(
    message: &mut DynamicMessage,
    path: &[FieldDescriptor],
    json: Json,
) -> Result<(), CallError> {
    let Some((field, parents)) = path.split_last() else { return Ok(()) };
    let member = Json::Object(BTreeMap::from([(field.json_name().to_owned(), json)]));
    let mut read = transcode::message_from_json(field.parent_message(), member)?;
    let parent = within(message, parents);
    let Some(value) = read.take_field(field) else {
        parent.clear_field(field);
        return Ok(());
    };
    match (parent.get_field_mut(field), value) {
        (Value::List(list), Value::List(more)) => list.extend(more),
        (Value::Map(map), Value::Map(more)) => map.extend(more),
        (place, value) => *place = value,
    }
    Ok(())
}

/// The same from a URL; `key` is that of an entry of a map.
pub(super) fn set_text(
    message: &mut DynamicMessage,
    path: &[FieldDescriptor],
    key: &str,
    text: String,
) -> Result<(), CallError> {
    let Some(field) = path.last() else { return Ok(()) };
    let json = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let value = scalar(&entry.map_entry_value_field().kind(), text);
            Json::Object(BTreeMap::from([(key.to_owned(), value)]))
        }
        kind if field.is_list() => Json::Array(vec![scalar(&kind, text)]),
        kind => scalar(&kind, text),
    };
    set(message, path, json)
}

/// ProtoJSON takes everything as a string but truth and the numbers of enums.
fn scalar(kind: &Kind, text: String) -> Json {
    let message = kind.as_message().map(prost_reflect::MessageDescriptor::full_name);
    if *kind == Kind::Bool || message == Some("google.protobuf.BoolValue") {
        match text.to_ascii_lowercase().as_str() {
            "true" | "1" => return Json::Bool(true),
            "false" | "0" => return Json::Bool(false),
            _ => {}
        }
    }
    match (kind, message) {
        (Kind::Enum(_), _) if let Ok(number @ Json::Number(_)) = Json::parse(&text) => number,
        // A plus that was not encoded has become a space, which neither of them has.
        (Kind::Bytes, _) | (_, Some("google.protobuf.Timestamp")) => {
            Json::String(text.replace(' ', "+"))
        }
        (_, Some("google.protobuf.FieldMask")) => {
            Json::String(in_camel_case(&text.replace(' ', "")))
        }
        _ => Json::String(text),
    }
}

/// The query may name fields as the proto does, and so may a mask in it.
fn in_camel_case(names: &str) -> String {
    let mut words = names.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |all, word| match word.split_at_checked(1) {
        Some((initial, rest)) if word.starts_with(char::is_lowercase) => {
            all + &initial.to_uppercase() + rest
        }
        _ => all + "_" + word,
    })
}

/// The body of the response.
pub(super) fn response(rule: &Rule, reply: InvokeResponse) -> Result<Content, CallError> {
    if rule.answers_bytes() {
        let mut message = rule.method.message(reply)?;
        let body = within(&mut message, rule.response_body.as_slice());
        let data = body.get_field_by_name("data");
        let data = data.as_deref().and_then(Value::as_bytes).cloned().unwrap_or_default();
        return Ok(Content::Bytes(rule::text(body, "content_type"), data));
    }
    let text = rule.method.json(reply)?;
    let Some(field) = &rule.response_body else { return Ok(Content::Json(text)) };
    let members: HashMap<String, &RawValue> = serde_json::from_slice(&text).unwrap_or_default();
    let unset = if rule::held_by(field).is_some() { "{}" } else { "null" };
    Ok(Content::Json(members.get(field.json_name()).map_or(unset, |member| member.get()).into()))
}
