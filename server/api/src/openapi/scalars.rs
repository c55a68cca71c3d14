//! JSON Schemas of scalars and well-known types. Request schemas also include the bounds that the node enforces.

use callboard_schema::json::WellKnown;
use prost_reflect::{Kind, MessageDescriptor};
use serde_json::{Value, json};

use super::schemas::Side;

const BASE64: &str = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$";
const DURATION: &str = r"^-?[0-9]{1,11}(\.[0-9]{1,9})?s$";
/// Excludes a lower-case `t` and `z`, which the `date-time` format allows but ProtoJSON does not.
const UPPER_CASE: &str = "^[^tz]*$";

pub(super) fn scalar(kind: &Kind, side: Side) -> Value {
    let (name, format) = match kind {
        Kind::Double => ("number", "double"),
        Kind::Float => ("number", "float"),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => ("integer", "int32"),
        Kind::Uint32 | Kind::Fixed32 => ("integer", "int64"),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => ("string", "int64"),
        Kind::Uint64 | Kind::Fixed64 => ("string", "uint64"),
        Kind::Bytes => ("string", "byte"),
        Kind::Bool => return json!({ "type": "boolean" }),
        Kind::String | Kind::Enum(_) | Kind::Message(_) => return json!({ "type": "string" }),
    };
    let mut schema = json!({ "type": name, "format": format });
    if side == Side::Reply {
        return schema;
    }
    let (minimum, maximum) = match kind {
        Kind::Float => (json!(f32::MIN), json!(f32::MAX)),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => (json!(i32::MIN), json!(i32::MAX)),
        Kind::Uint32 | Kind::Fixed32 => (json!(0), json!(u32::MAX)),
        Kind::Double => return schema,
        _ => {
            schema["pattern"] = text_pattern(kind).unwrap_or_default().into();
            return schema;
        }
    };
    (schema["minimum"], schema["maximum"]) = (minimum, maximum);
    schema
}

/// Returns the pattern for a value that is written as a string, such as a map key or a 64-bit integer. `None` means any
/// string.
pub(super) fn text_pattern(kind: &Kind) -> Option<String> {
    let signed = |max: u64| format!("^(-?({})|-{})$", up_to(max), max + 1);
    Some(match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => signed(i32::MAX.unsigned_abs().into()),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => signed(i64::MAX.unsigned_abs()),
        Kind::Uint32 | Kind::Fixed32 => format!("^({})$", up_to(u32::MAX.into())),
        Kind::Uint64 | Kind::Fixed64 => format!("^({})$", up_to(u64::MAX)),
        Kind::Bool => "^(true|false)$".to_owned(),
        Kind::Bytes => BASE64.to_owned(),
        _ => return None,
    })
}

/// Returns a regular expression for the numbers from 0 to `max`. The `maximum` keyword cannot be used, because it does
/// not apply to strings.
fn up_to(max: u64) -> String {
    let digits = max.to_string();
    let shorter = format!("0|[1-9][0-9]{{0,{}}}", digits.len() - 2);
    // A number of the same length is smaller if it has a smaller digit after a common prefix.
    let smaller = digits.bytes().enumerate().filter_map(|(at, digit)| {
        let lowest = u8::from(at == 0);
        let rest = digits.len() - at - 1;
        let highest = (digit - b'0').checked_sub(1).filter(|highest| *highest >= lowest)?;
        Some(format!("{}[{lowest}-{highest}][0-9]{{{rest}}}", &digits[..at]))
    });
    [shorter].into_iter().chain(smaller).chain([digits.clone()]).collect::<Vec<_>>().join("|")
}

/// Returns the schema of a well-known type that has a special JSON form, or `None` for any other message.
pub(super) fn well_known(message: &MessageDescriptor, side: Side) -> Option<Value> {
    Some(match (WellKnown::of(message)?, side) {
        (WellKnown::Timestamp, Side::Reply) => json!({ "type": "string", "format": "date-time" }),
        (WellKnown::Timestamp, Side::Request) => {
            json!({ "type": "string", "format": "date-time", "pattern": UPPER_CASE })
        }
        (WellKnown::Duration, Side::Reply) => json!({ "type": "string", "examples": ["1.5s"] }),
        (WellKnown::Duration, Side::Request) => {
            json!({ "type": "string", "pattern": DURATION, "examples": ["1.5s"] })
        }
        (WellKnown::FieldMask, _) => json!({ "type": "string" }),
        (WellKnown::Struct, _) => json!({ "type": "object", "additionalProperties": true }),
        (WellKnown::ListValue, _) => json!({ "type": "array", "items": {} }),
        (WellKnown::Value, _) => json!({}),
        (WellKnown::Any, _) => any(),
        (WellKnown::Wrapper, _) => scalar(&message.get_field(1)?.kind(), side),
    })
}

pub(super) fn any() -> Value {
    json!({
        "type": "object",
        "properties": { "@type": {
            "type": "string",
            "description": "The type URL of the message whose fields follow: a well-known type, or one that the proto imports.",
        } },
        "additionalProperties": true,
        "if": { "minProperties": 1 },
        "then": { "required": ["@type"] },
        "examples": [{ "@type": "type.googleapis.com/google.protobuf.Duration", "value": "1.5s" }],
    })
}
