//! A JSON value type that preserves numbers exactly, with conversions to `google.protobuf.Value`, which has only
//! doubles.

use std::{collections::BTreeMap, fmt};

use prost_types::{ListValue, NullValue, Struct, Value as ProtoValue, value::Kind};
use serde::{
    Serialize, Serializer,
    de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Number, value::RawValue};

/// The maximum nesting depth of a received `google.protobuf.Value`.
const DEPTH_MAX: usize = 64;
/// The maximum nesting depth of a `google.protobuf.Value` to send. Protobuf decoders allow 100 nested messages, and
/// each JSON object uses three.
const SENT_DEPTH_MAX: usize = 32;
/// 2^53, up to which a double represents every integer exactly.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

/// A JSON value. Objects are written in the order of their keys.
#[derive(Clone, Debug, Default)]
pub enum Json {
    /// `null`.
    #[default]
    Null,
    /// True or false.
    Bool(bool),
    /// A number with all its digits.
    Number(Box<RawValue>),
    /// Text.
    String(String),
    /// An array.
    Array(Vec<Json>),
    /// An object. If a field name is repeated, the last value wins.
    Object(BTreeMap<String, Json>),
}

impl Json {
    /// Parses JSON text.
    ///
    /// # Errors
    /// Fails, with the position, if the text is invalid or nested too deeply.
    pub fn parse(text: &str) -> Result<Self, serde_json::Error> {
        let mut reader = serde_json::Deserializer::from_str(text);
        let json = Reader(&mut Numbers(text)).deserialize(&mut reader)?;
        reader.end()?;
        Ok(json)
    }

    /// Converts a `google.protobuf.Value` to JSON. Whole numbers are written without a fraction, so that
    /// `{"amount": 1}` round-trips.
    ///
    /// # Errors
    /// Fails if the value contains NaN or infinity, or is nested too deeply.
    pub fn from_value(value: ProtoValue) -> Result<Self, String> {
        Self::from_nested(value, 0)
    }

    fn from_nested(value: ProtoValue, depth: usize) -> Result<Self, String> {
        if depth > DEPTH_MAX {
            return Err(format!("the JSON nests deeper than {DEPTH_MAX} levels"));
        }
        Ok(match value.kind {
            None | Some(Kind::NullValue(_)) => Self::Null,
            Some(Kind::BoolValue(value)) => Self::Bool(value),
            Some(Kind::StringValue(value)) => Self::String(value),
            Some(Kind::NumberValue(value)) => Self::Number(number_text(value)?),
            Some(Kind::ListValue(list)) => {
                let items = list.values.into_iter().map(|item| Self::from_nested(item, depth + 1));
                Self::Array(items.collect::<Result<_, _>>()?)
            }
            Some(Kind::StructValue(fields)) => {
                let fields = fields.fields.into_iter();
                let fields =
                    fields.map(|(name, item)| Ok((name, Self::from_nested(item, depth + 1)?)));
                Self::Object(fields.collect::<Result<_, String>>()?)
            }
        })
    }

    /// The value as a `google.protobuf.Value`. A number that a double cannot hold becomes a string, as 64-bit integers
    /// are in ProtoJSON.
    #[must_use]
    pub fn into_value(self) -> ProtoValue {
        let kind = match self {
            Self::Null => Kind::NullValue(NullValue::NullValue.into()),
            Self::Bool(value) => Kind::BoolValue(value),
            Self::String(value) => Kind::StringValue(value),
            Self::Number(number) => match exact_double(number.get()) {
                Some(double) => Kind::NumberValue(double),
                None => Kind::StringValue(number.get().to_owned()),
            },
            Self::Array(items) => Kind::ListValue(ListValue {
                values: items.into_iter().map(Self::into_value).collect(),
            }),
            Self::Object(fields) => {
                let fields = fields.into_iter().map(|(name, item)| (name, item.into_value()));
                Kind::StructValue(Struct { fields: fields.collect() })
            }
        };
        ProtoValue { kind: Some(kind) }
    }

    /// Converts the value for a ProtoJSON parser. As in [`into_value`](Self::into_value), numbers that a double cannot
    /// hold become strings. 64-bit fields accept those strings, and no other field can hold such a number.
    #[must_use]
    pub fn into_proto_json(self) -> serde_json::Value {
        match self {
            Self::Null => serde_json::Value::Null,
            Self::Bool(value) => value.into(),
            Self::String(value) => value.into(),
            Self::Number(number) => match exact_double(number.get()) {
                Some(_) => serde_json::from_str::<Number>(number.get())
                    .map_or(serde_json::Value::Null, Into::into),
                None => number.get().into(),
            },
            Self::Array(items) => items.into_iter().map(Self::into_proto_json).collect(),
            Self::Object(fields) => {
                fields.into_iter().map(|(name, item)| (name, item.into_proto_json())).collect()
            }
        }
    }

    /// Returns true if a `google.protobuf.Value` can represent every number exactly and is shallow enough to decode.
    #[must_use]
    pub fn fits_value(&self) -> bool {
        self.fits(SENT_DEPTH_MAX)
    }

    fn fits(&self, deeper: usize) -> bool {
        match self {
            Self::Number(number) => exact_double(number.get()).is_some(),
            Self::Array(items) => deeper > 0 && items.iter().all(|item| item.fits(deeper - 1)),
            Self::Object(fields) => deeper > 0 && fields.values().all(|item| item.fits(deeper - 1)),
            Self::Null | Self::Bool(_) | Self::String(_) => true,
        }
    }

    /// True for `null`.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }
}

/// Formats the value as compact JSON.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

/// Numbers are written verbatim only with the `serde_json` serializer.
impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => serializer.serialize_unit(),
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Number(number) => number.serialize(serializer),
            Self::String(value) => serializer.serialize_str(value),
            Self::Array(items) => serializer.collect_seq(items),
            Self::Object(fields) => serializer.collect_map(fields),
        }
    }
}

fn number_text(value: f64) -> Result<Box<RawValue>, String> {
    #[expect(clippy::cast_possible_truncation, reason = "whole and within 2^53")]
    let number = if value.fract() == 0.0 && value.abs() <= WHOLE_MAX {
        Number::from(value as i64)
    } else {
        Number::from_f64(value).ok_or("JSON has no NaN or infinity")?
    };
    serde_json::value::to_raw_value(&number).map_err(|error| error.to_string())
}

/// Parses a number as a double. Returns `None` if that would lose a written digit.
fn exact_double(text: &str) -> Option<f64> {
    let double: f64 = text.parse().ok().filter(|double: &f64| double.is_finite())?;
    let (digits, exponent) = significant(text);
    // Programs print a double in its shortest form or with extra digits, so accept both. Integers must match the
    // shortest form: 2^60 is an exact double, but most programs print it as a different number.
    let formatted = if text.contains(['.', 'e', 'E']) {
        format!("{:.*e}", digits.len().saturating_sub(1), double)
    } else {
        format!("{double:e}")
    };
    (significant(&formatted) == (digits, exponent)).then_some(double)
}

/// Returns a number's significant digits and the decimal exponent of the first digit.
fn significant(text: &str) -> (String, i64) {
    let text = text.trim_start_matches('-');
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all_digits = format!("{whole}{fraction}");
    let digits = all_digits.trim_start_matches('0');
    if digits.is_empty() {
        return (String::new(), 0);
    }
    let leading = all_digits.len() - digits.len();
    let exponent: i64 = exponent.trim_start_matches('+').parse().unwrap_or(i64::MAX / 2);
    let first =
        exponent + i64::try_from(whole.len()).unwrap_or(0) - i64::try_from(leading).unwrap_or(0);
    (digits.trim_end_matches('0').to_owned(), first)
}

/// Iterates over the number literals in JSON text. The deserializer visits them in the same order, but loses precision.
struct Numbers<'a>(&'a str);

impl<'a> Iterator for Numbers<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let bytes = self.0.as_bytes();
        let mut at = 0;
        let mut quoted = false;
        loop {
            match bytes.get(at)? {
                b'\\' if quoted => at += 1,
                b'"' => quoted = !quoted,
                b'-' | b'0'..=b'9' if !quoted => break,
                _ => {}
            }
            at += 1;
        }
        let number = &self.0[at..];
        let belongs = |one: char| matches!(one, '0'..='9' | '+' | '-' | '.' | 'e' | 'E');
        let end = number.find(|one| !belongs(one)).unwrap_or(number.len());
        self.0 = &number[end..];
        Some(&number[..end])
    }
}

/// Deserializes one value, taking its number literals from the source text.
struct Reader<'a, 'text>(&'a mut Numbers<'text>);

impl Reader<'_, '_> {
    fn number<E: serde::de::Error>(self) -> Result<Json, E> {
        let text = self.0.next().unwrap_or_default().to_owned();
        RawValue::from_string(text).map(Json::Number).map_err(E::custom)
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_, '_> {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Json, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_, '_> {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E: serde::de::Error>(self, _: i64) -> Result<Json, E> {
        self.number()
    }

    fn visit_u64<E: serde::de::Error>(self, _: u64) -> Result<Json, E> {
        self.number()
    }

    fn visit_f64<E: serde::de::Error>(self, _: f64) -> Result<Json, E> {
        self.number()
    }

    fn visit_str<E>(self, value: &str) -> Result<Json, E> {
        Ok(Json::String(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Json, A::Error> {
        let mut array = Vec::new();
        while let Some(item) = items.next_element_seed(Reader(&mut *self.0))? {
            array.push(item);
        }
        Ok(Json::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Json, A::Error> {
        let mut object = BTreeMap::new();
        while let Some(name) = fields.next_key::<String>()? {
            object.insert(name, fields.next_value_seed(Reader(&mut *self.0))?);
        }
        Ok(Json::Object(object))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn through_value(text: &str) -> String {
        let value = Json::parse(text).expect("JSON").into_value();
        Json::from_value(value).expect("JSON again").to_string()
    }

    #[test]
    fn text_keeps_every_digit() {
        let text = r#"{"a":[1,-2.50,1e2,null,true,"x\"9"],"b":{"7":12345678901234567.89,"c":18446744073709551616}}"#;
        assert_eq!(Json::parse(text).expect("JSON").to_string(), text);
        for wrong in ["", "{a: 1}", "1 2", "01", "[1,]", &"[".repeat(1_000_000)] {
            assert!(Json::parse(wrong).is_err());
        }
    }

    #[test]
    fn a_double_stands_for_what_it_shows_and_other_numbers_become_text() {
        for kept in
            ["0", "-7", "0.1", "9007199254740991", "[1,-2.5,null,true,\"x\"]", "{\"a\":{\"b\":1}}"]
        {
            assert_eq!(through_value(kept), kept);
        }
        let same =
            [("1.50", "1.5"), ("1E2", "100"), ("1000000000000000000", "1e+18"), ("-0.0", "0")];
        for (text, shown) in same {
            assert_eq!(through_value(text), shown);
        }
        // As older versions of Java write a double: with more digits than it needs.
        assert_eq!(through_value("1.15292150460684698E18"), "1.152921504606847e+18");
        for text in [
            "9007199254740993",
            "-9223372036854775809",
            "12345678901234567.89",
            "1152921504606846976",
        ] {
            assert_eq!(through_value(text), format!("\"{text}\""));
            assert!(!Json::parse(text).expect("JSON").fits_value());
        }
    }

    #[test]
    fn what_json_cannot_say_is_refused() {
        let number = |value| Json::from_value(ProtoValue { kind: Some(Kind::NumberValue(value)) });
        assert!(number(f64::NAN).is_err() && number(f64::INFINITY).is_err());
        let deep = (0..=DEPTH_MAX).fold(ProtoValue::default(), |inner, _| ProtoValue {
            kind: Some(Kind::ListValue(ListValue { values: vec![inner] })),
        });
        assert!(Json::from_value(deep).is_err());
    }
}
