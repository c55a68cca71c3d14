//! Reads scalars and enums. Numbers are parsed from their original text, so that no precision is lost.

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use callboard_proto::json::Json;
use prost_reflect::{EnumDescriptor, Kind, MapKey, Value};

use super::{Error, NULL_VALUE};

const PADDING_OPTIONAL: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::Indifferent);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, PADDING_OPTIONAL);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, PADDING_OPTIONAL);

/// Reads a value of any kind except a message.
pub(super) fn read(kind: &Kind, json: Json) -> Result<Value, Error> {
    Ok(match (kind, json) {
        (Kind::String, Json::String(text)) => Value::String(text),
        (Kind::String, other) => return Err(expected("a string", &other)),
        (Kind::Bool, Json::Bool(value)) => Value::Bool(value),
        (Kind::Bool, other) => return Err(expected("true or false", &other)),
        (Kind::Bytes, Json::String(text)) => {
            let bytes = STANDARD.decode(&text).or_else(|_| URL_SAFE.decode(&text));
            Value::Bytes(bytes.map_err(|_| Error::new("the string is not valid base64"))?.into())
        }
        (Kind::Bytes, other) => return Err(expected("a base64 string", &other)),
        (Kind::Int32 | Kind::Sint32 | Kind::Sfixed32, json) => {
            Value::I32(integer(&json, "a 32-bit signed integer")?)
        }
        (Kind::Int64 | Kind::Sint64 | Kind::Sfixed64, json) => {
            Value::I64(integer(&json, "a 64-bit signed integer")?)
        }
        (Kind::Uint32 | Kind::Fixed32, json) => {
            Value::U32(integer(&json, "a 32-bit unsigned integer")?)
        }
        (Kind::Uint64 | Kind::Fixed64, json) => {
            Value::U64(integer(&json, "a 64-bit unsigned integer")?)
        }
        (Kind::Float, json) => Value::F32(float(&json, "a 32-bit floating-point number")?),
        (Kind::Double, json) => Value::F64(float(&json, "a 64-bit floating-point number")?),
        (Kind::Enum(descriptor), json) => Value::EnumNumber(enum_number(descriptor, &json)?),
        (Kind::Message(_), other) => return Err(expected("an object", &other)),
    })
}

/// Reads a map key. In JSON, map keys are always strings.
pub(super) fn map_key(kind: &Kind, text: String) -> Result<MapKey, Error> {
    let json = match (kind, text.parse()) {
        (Kind::Bool, Ok(value)) => Json::Bool(value),
        _ => Json::String(text),
    };
    let key = read(kind, json).map_err(|error| Error::new(format!("in a map key: {error}")))?;
    key.into_map_key().ok_or_else(|| Error::new("the map has an invalid key type"))
}

/// Returns the error for a value of the wrong type or range.
pub(super) fn expected(what: &str, found: &Json) -> Error {
    const SHOWN_CHARS_MAX: usize = 40;
    let start = |text: &str| text.chars().take(SHOWN_CHARS_MAX).collect::<String>();
    let actual = match found {
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        Json::String(text) => format!("{:?}", start(text)),
        other => start(&other.to_string()),
    };
    Error::new(format!("expected {what}, found {actual}"))
}

fn enum_number(descriptor: &EnumDescriptor, json: &Json) -> Result<i32, Error> {
    let name = descriptor.full_name();
    match json {
        Json::Null if name == NULL_VALUE => Ok(0),
        Json::String(text) => match descriptor.get_value_by_name(text) {
            Some(value) => Ok(value.number()),
            None => Err(expected(&format!("a value of the enum {name}"), json)),
        },
        _ => integer(json, "the name or number of an enum value"),
    }
}

/// Returns the text of a number or string, since ProtoJSON allows any number to be quoted.
fn number_text(json: &Json) -> Option<&str> {
    match json {
        Json::Number(number) => Some(number.get()),
        Json::String(text) => Some(text),
        _ => None,
    }
}

fn integer<T: TryFrom<i128>>(json: &Json, what: &str) -> Result<T, Error> {
    let whole = number_text(json).and_then(|text| text.parse().ok().or_else(|| whole_number(text)));
    whole.and_then(|whole| T::try_from(whole).ok()).ok_or_else(|| expected(what, json))
}

/// Returns the exact value of a number such as `1.0` or `1.5e3`, if it is an integer.
fn whole_number(text: &str) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if !whole.ends_with(|last: char| last.is_ascii_digit()) {
        return None;
    }
    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let shift = exponent.parse::<i32>().ok()?.checked_sub(i32::try_from(fraction.len()).ok()?)?;
    let factor = 10_i128.checked_pow(shift.unsigned_abs())?;
    if shift >= 0 {
        return digits.checked_mul(factor);
    }
    (digits % factor == 0).then(|| digits / factor)
}

fn float<T: std::str::FromStr + Into<f64> + Copy>(json: &Json, what: &str) -> Result<T, Error> {
    let value = number_text(json).and_then(|text| {
        let value: T = text.parse().ok()?;
        // A number that is too large parses as infinity. Accept infinity only if it is spelled out.
        let overflows = value.into().is_infinite() && text.bytes().any(|it| it.is_ascii_digit());
        (!overflows).then_some(value)
    });
    value.ok_or_else(|| expected(what, json))
}
