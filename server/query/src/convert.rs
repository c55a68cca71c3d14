//! Converts JSON values to protobuf by field name. Fields that the target lacks are ignored.

use callboard_proto::json::Json;
use callboard_schema::{
    json::{WellKnown, read_field, read_message},
    wire::sort_maps,
};
use prost::Message as _;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _,
};

use crate::{
    error::excerpt,
    field::{field_named, kind_type, unwrapped},
    value::{Type, Value},
    wire,
};

/// Encodes JSON text as a message.
pub(crate) fn to_message(message: &MessageDescriptor, text: &str) -> Result<Vec<u8>, String> {
    let mut json = Json::parse(text).map_err(|it| it.to_string())?;
    adapt(&Kind::Message(message.clone()), &mut json)?;
    Ok(encode(&read_message(message, json).map_err(|it| it.to_string())?))
}

/// Encodes JSON text as one field of its message. Null leaves the field unset.
pub(crate) fn to_field(field: &FieldDescriptor, text: &str) -> Result<Vec<u8>, String> {
    let mut json = Json::parse(text).map_err(|it| it.to_string())?;
    adapt(&field.kind(), &mut json).map_err(|why| format!("{why}, at {:?}", field.name()))?;
    let mut message = DynamicMessage::new(field.parent_message().clone());
    if let Some(value) = read_field(field, json).map_err(|it| it.to_string())? {
        message.try_set_field(field, value).map_err(|it| it.to_string())?;
    }
    Ok(encode(&message))
}

/// Encodes deterministically, so that a live query does not see a change in an equal row.
fn encode(message: &DynamicMessage) -> Vec<u8> {
    let mut data = message.encode_to_vec();
    sort_maps(&message.descriptor(), &mut data);
    data
}

/// Rewrites JSON into the ProtoJSON of `kind`, where that loses nothing but unknown fields.
fn adapt(kind: &Kind, json: &mut Json) -> Result<(), String> {
    match (unwrapped(kind), &mut *json) {
        (_, Json::Array(items)) => return items.iter_mut().try_for_each(|it| adapt(kind, it)),
        (Kind::Message(entry), Json::Object(fields)) if entry.is_map_entry() => {
            let kind = entry.map_entry_value_field().kind();
            return fields.values_mut().try_for_each(|it| adapt(&kind, it));
        }
        (Kind::Message(message), Json::Object(fields)) if WellKnown::of(&message).is_none() => {
            for (name, mut value) in std::mem::take(fields) {
                let Some(field) = field_named(&message, &name) else { continue };
                adapt(&field.kind(), &mut value)?;
                fields.insert(name, value);
            }
        }
        (Kind::String, Json::Number(number)) => *json = Json::String(number.get().to_owned()),
        (kind @ (Kind::Float | Kind::Double), Json::Number(number)) => {
            check_float(&kind, number.get())?;
        }
        (kind @ (Kind::Float | Kind::Double), Json::String(text)) => check_float(&kind, text)?,
        (kind, Json::Number(_) | Json::String(_)) if kind_type(&kind) == Type::Time => {
            if let Some(time) = Type::Time.convert(Value::from_json(&json.to_string())) {
                *json = Json::parse(&time.to_json()).map_err(|it| it.to_string())?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Refuses an integer that a floating-point field would change. Fractions get the nearest value, as everywhere.
fn check_float(kind: &Kind, text: &str) -> Result<(), String> {
    let Ok(integer) = text.parse::<i128>() else { return Ok(()) };
    let (exact, shortest) = match kind {
        Kind::Float => (integer as f32 as i128, wire::float(integer as f32)),
        _ => (integer as f64 as i128, wire::float(integer as f64)),
    };
    if exact == integer || shortest == Value::integer(integer) {
        return Ok(());
    }
    Err(format!("a floating-point field cannot hold {} exactly", excerpt(text)))
}
