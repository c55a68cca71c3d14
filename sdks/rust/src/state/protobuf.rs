//! Preserves the fields of a protobuf state that prost drops. Fields with reserved numbers were removed on purpose.

use std::collections::BTreeSet;

use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, UnknownField, Value};

use super::lists;
use crate::{Result, codec::codec_error, tree::Tree};

/// Adds the unknown fields of the stored state to the state after a turn.
pub(super) fn restore(
    message: &MessageDescriptor,
    stored: &[u8],
    after: Vec<u8>,
) -> Result<Vec<u8>> {
    let stored = Value::Message(decode(message, stored)?);
    if nested_unknown(&stored).is_empty() {
        return Ok(after);
    }
    let mut merged = Value::Message(decode(message, &after)?);
    copy_unknown("state", &stored, &mut merged)?;
    Ok(merged.as_message().map_or(after, Message::encode_to_vec))
}

pub(super) fn unknown_names(
    message: &MessageDescriptor,
    stored: &[u8],
) -> Result<BTreeSet<String>> {
    let stored = Value::Message(decode(message, stored)?);
    let fields = nested_unknown(&stored).into_iter();
    Ok(fields.map(|(owner, field)| format!("number {} of {owner}", field.number())).collect())
}

fn decode(message: &MessageDescriptor, data: &[u8]) -> Result<DynamicMessage> {
    DynamicMessage::decode(message.clone(), data).map_err(codec_error)
}

/// Returns the message's own fields that prost does not read, which include extensions.
fn unknown(message: &DynamicMessage) -> Vec<UnknownField> {
    if message.unknown_fields().next().is_none() && message.extensions().next().is_none() {
        return Vec::new();
    }
    // `Empty` declares no fields, so decoding with it yields every field in its wire format.
    let raw_message = decode(&().descriptor(), &message.encode_to_vec());
    let descriptor = message.descriptor();
    let is_known = |number| {
        descriptor.get_field(number).is_some()
            || descriptor.reserved_ranges().any(|range| range.contains(&number))
    };
    let fields = raw_message.iter().flat_map(DynamicMessage::unknown_fields);
    fields.filter(|field| !is_known(field.number())).cloned().collect()
}

/// Returns the unknown fields at any depth, each with the name of its message.
fn nested_unknown(value: &Value) -> Vec<(String, UnknownField)> {
    match value {
        Value::Message(message) => {
            let add_type_name = |field| (message.descriptor().full_name().to_owned(), field);
            let nested = message.fields().flat_map(|(_, value)| nested_unknown(value));
            unknown(message).into_iter().map(add_type_name).chain(nested).collect()
        }
        Value::List(items) => items.iter().flat_map(nested_unknown).collect(),
        Value::Map(entries) => entries.values().flat_map(nested_unknown).collect(),
        _ => Vec::new(),
    }
}

/// Copies unknown fields from `before` to the matching messages in `after`. Both are values of the field `name`.
fn copy_unknown(name: &str, before: &Value, after: &mut Value) -> Result<()> {
    match (before, after) {
        (Value::Message(before), Value::Message(after)) => {
            for (field, value) in after.fields_mut().filter(|(field, _)| before.has_field(field)) {
                let old = before.get_field(&field);
                if !nested_unknown(&old).is_empty() && !is_replaced(&old, value) {
                    copy_unknown(field.name(), &old, value)?;
                }
            }
            let mut encoded = Vec::new();
            unknown(before).iter().for_each(|field| field.encode(&mut encoded));
            after.merge(&*encoded).map_err(codec_error)
        }
        (Value::Map(before), Value::Map(after)) => after.iter_mut().try_for_each(|(key, value)| {
            let old = before.get(key).filter(|old| !is_replaced(old, value));
            old.map_or(Ok(()), |old| copy_unknown(name, old, value))
        }),
        (Value::List(before), Value::List(after)) => {
            let describe = |item| nested_unknown(item).iter().map(|it| format!("{it:?}")).collect();
            let unknown: Vec<String> = before.iter().map(describe).collect();
            let [old, new] = [before, after].map(|list| Vec::from_iter(list.iter().map(known)));
            let origins = lists::origins(&old, &new, &unknown);
            lists::warn_of_loss(name, [&old, &new], &origins, |index| !unknown[index].is_empty());
            after.iter_mut().zip(origins).try_for_each(|(item, origin)| {
                origin.map_or(Ok(()), |index| copy_unknown(name, &before[index], item))
            })
        }
        _ => Ok(()),
    }
}

/// True if a message had an id and now has another one. The new message must not inherit the old one's fields.
fn is_replaced(before: &Value, after: &Value) -> bool {
    let id = |value: &Value| {
        let message = value.as_message().filter(|message| message.has_field_by_name("id"))?;
        Some(known(&*message.get_field_by_name("id")?).canonical())
    };
    id(before).is_some() && id(before) != id(after)
}

/// Describes the declared fields of a value, for comparing list elements. Only text becomes a JSON string.
fn known(value: &Value) -> Tree {
    match value {
        Value::Message(message) => Tree::Object(
            message.fields().map(|(f, value)| (f.name().into(), known(value))).collect(),
        ),
        Value::Map(entries) => {
            Tree::Object(entries.iter().map(|(key, it)| (format!("{key:?}"), known(it))).collect())
        }
        Value::List(items) => Tree::Array(items.iter().map(known).collect()),
        Value::String(text) => Tree::Text(text.clone()),
        scalar => Tree::Literal(format!("{scalar:?}")),
    }
}
