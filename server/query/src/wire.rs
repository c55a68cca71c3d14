//! Reads fields of encoded protobuf messages by number, without descriptors.
//!
//! [`WirePath`] and its parts are stored in index layouts. Variants may be appended, but not changed or reordered.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, key_len,
    skip_field,
};
use serde::{Deserialize, Serialize};

use crate::value::{Found, Number, Value, time};

/// The location and the encoding of a field within a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WirePath {
    /// The full name of the outermost message.
    pub message: String,
    pub hops: Vec<Hop>,
    pub leaf: Leaf,
    /// True if the last field has implicit presence, so that its absence means zero instead of null.
    pub has_default: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Hop {
    Field(u32),
    /// Every element of a repeated field.
    Each(u32),
    /// The entry of a map whose key has this text.
    Entry {
        number: u32,
        key_leaf: Leaf,
        key: String,
    },
}

/// The encoding of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Leaf {
    Bool,
    Int32,
    Int64,
    Unsigned,
    ZigZag,
    Fixed32,
    Fixed64,
    SignedFixed32,
    SignedFixed64,
    Float,
    Double,
    Enum,
    String,
    Bytes,
    Timestamp,
    Duration,
    /// A `google.protobuf.Value`.
    Dynamic,
    Composite,
}

/// One occurrence of a field.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    pub number: u32,
    pub wire_type: WireType,
    pub content: &'a [u8],
    /// The record including its tag.
    pub whole: &'a [u8],
}

/// Iterates over the records of a message. If the message is malformed, the last item is `None`.
pub(crate) fn records(mut data: &[u8]) -> impl Iterator<Item = Option<Record<'_>>> {
    std::iter::from_fn(move || {
        let record = (!data.is_empty()).then(|| first_record(data))?;
        data = record.map_or(&[], |it| &data[it.whole.len()..]);
        Some(record)
    })
}

fn first_record(data: &[u8]) -> Option<Record<'_>> {
    let mut rest = data;
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    let content = take_content(&mut rest, number, wire_type)?;
    Some(Record { number, wire_type, content, whole: &data[..data.len() - rest.len()] })
}

fn take_content<'a>(rest: &mut &'a [u8], number: u32, wire_type: WireType) -> Option<&'a [u8]> {
    if wire_type == WireType::LengthDelimited {
        let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
        return rest.split_off(..length);
    }
    let start = *rest;
    skip_field(wire_type, number, rest, DecodeContext::default()).ok()?;
    let end_tag = if wire_type == WireType::StartGroup { key_len(number) } else { 0 };
    start.get(..start.len().checked_sub(rest.len() + end_tag)?)
}

fn occurrences(data: &[u8], number: u32) -> impl Iterator<Item = Option<Record<'_>>> {
    records(data).filter(move |record| record.is_none_or(|it| it.number == number))
}

/// Appends a string or a message as the value of a field.
pub(crate) fn append(out: &mut Vec<u8>, field: &prost_reflect::FieldDescriptor, content: &[u8]) {
    if field.is_group() {
        encode_key(field.number(), WireType::StartGroup, out);
        out.extend(content);
        encode_key(field.number(), WireType::EndGroup, out);
    } else {
        encode_key(field.number(), WireType::LengthDelimited, out);
        encode_varint(content.len() as u64, out);
        out.extend(content);
    }
}

impl Record<'_> {
    pub(crate) fn can_be_message(&self) -> bool {
        matches!(self.wire_type, WireType::LengthDelimited | WireType::StartGroup)
    }
}

impl WirePath {
    /// Returns the values at this path. A malformed message has none.
    pub(crate) fn read(&self, data: &[u8]) -> Vec<Value> {
        self.find(data).values
    }

    pub(crate) fn find(&self, data: &[u8]) -> Found<Value> {
        let mut found = Found::default();
        self.collect(data, &self.hops, &mut found).map(|()| found).unwrap_or_default()
    }

    /// Follows `hops` from `data`, and adds the values at their end to `out`. Returns `None` if the data is malformed.
    fn collect(&self, data: &[u8], hops: &[Hop], out: &mut Found<Value>) -> Option<()> {
        let Some((hop, rest)) = hops.split_first() else {
            out.values.push(self.leaf.decode(data)?);
            return Some(());
        };
        let scalar = self.leaf.scalar_wire_type().filter(|_| rest.is_empty());
        match (hop, scalar) {
            (Hop::Field(number), Some(_)) => {
                out.values.push(self.leaf.last(data, *number, self.has_default)?);
            }
            (Hop::Field(number), None) => {
                let merged = merged(data, *number)?;
                out.has_gap |= merged.is_none();
                return merged.map_or(Some(()), |message| self.collect(&message, rest, out));
            }
            (Hop::Each(number), _) => {
                out.has_gap |= occurrences(data, *number).next().is_none();
                for record in occurrences(data, *number) {
                    let Record { wire_type, mut content, .. } = record?;
                    // A scalar with another wire type is a packed list if length-delimited, and is otherwise ignored.
                    let Some(packed) = scalar.filter(|it| *it != wire_type) else {
                        self.collect(content, rest, out)?;
                        continue;
                    };
                    while wire_type == WireType::LengthDelimited && !content.is_empty() {
                        out.values.push(self.leaf.decode(take_content(
                            &mut content,
                            *number,
                            packed,
                        )?)?);
                    }
                }
            }
            (Hop::Entry { number, key_leaf, key }, _) => {
                let entry = map_entry(data, *number, *key_leaf, key)?;
                out.has_gap |= entry.is_none();
                return entry.map_or(Some(()), |entry| self.collect(entry, rest, out));
            }
        }
        Some(())
    }

    /// Returns the values within each element of the path's `depth`-th list.
    pub(crate) fn read_per_element(&self, data: &[u8], depth: usize) -> Vec<Vec<Value>> {
        let lists = self.hops.iter().enumerate().filter(|it| matches!(it.1, Hop::Each(_)));
        let end = lists.take(depth).last().map_or(0, |it| it.0 + 1);
        let (outer, inner) = self.hops.split_at(end);
        if inner.is_empty() {
            return self.read(data).into_iter().map(|it| vec![it]).collect();
        }
        let mut elements = Vec::new();
        let mut read = |element: &[u8]| {
            let mut found = Found::default();
            self.collect(element, inner, &mut found).map(|()| elements.push(found.values))
        };
        visit_messages(data, outer, &mut read).map(|()| elements).unwrap_or_default()
    }
}

/// Calls `visit` for each message at the end of `hops`. Returns `None` if the data is malformed.
fn visit_messages(
    data: &[u8],
    hops: &[Hop],
    visit: &mut dyn FnMut(&[u8]) -> Option<()>,
) -> Option<()> {
    let Some((hop, rest)) = hops.split_first() else { return visit(data) };
    let mut enter = |message: &[u8]| visit_messages(message, rest, visit);
    match hop {
        Hop::Field(number) => merged(data, *number)?.map_or(Some(()), |it| enter(&it)),
        Hop::Each(number) => occurrences(data, *number).try_for_each(|it| enter(it?.content)),
        Hop::Entry { number, key_leaf, key } => {
            map_entry(data, *number, *key_leaf, key)?.map_or(Some(()), enter)
        }
    }
}

/// Returns a message field if it is set. Decoders merge its occurrences, which equals concatenating them. The outer
/// `None` means that the data is malformed.
fn merged(data: &[u8], number: u32) -> Option<Option<Cow<'_, [u8]>>> {
    let mut merged: Option<Cow<'_, [u8]>> = None;
    for record in occurrences(data, number) {
        match &mut merged {
            Some(earlier) => earlier.to_mut().extend(record?.content),
            None => merged = Some(record?.content.into()),
        }
    }
    Some(merged)
}

/// Returns the last entry of a map that has this key. The outer `None` means that the data is malformed.
fn map_entry<'a>(
    data: &'a [u8],
    number: u32,
    key_leaf: Leaf,
    key: &str,
) -> Option<Option<&'a [u8]>> {
    let mut last_match = None;
    for record in occurrences(data, number) {
        let entry = record?.content;
        let matches = match key_leaf.last(entry, 1, true)? {
            Value::Text(text) => text == key,
            other => other.to_json() == key,
        };
        last_match = if matches { Some(entry) } else { last_match };
    }
    Some(last_match)
}

impl Leaf {
    pub(crate) fn is_integer(self) -> bool {
        use Leaf::{
            Fixed32, Fixed64, Int32, Int64, SignedFixed32, SignedFixed64, Unsigned, ZigZag,
        };
        [Int32, Int64, Unsigned, ZigZag, Fixed32, Fixed64, SignedFixed32, SignedFixed64]
            .contains(&self)
    }

    fn scalar_wire_type(self) -> Option<WireType> {
        Some(match self {
            Self::Bool | Self::Int32 | Self::Int64 | Self::Unsigned | Self::ZigZag | Self::Enum => {
                WireType::Varint
            }
            Self::Fixed32 | Self::SignedFixed32 | Self::Float => WireType::ThirtyTwoBit,
            Self::Fixed64 | Self::SignedFixed64 | Self::Double => WireType::SixtyFourBit,
            Self::String | Self::Bytes => WireType::LengthDelimited,
            Self::Timestamp | Self::Duration | Self::Dynamic | Self::Composite => return None,
        })
    }

    /// Reads a scalar field, of which the last occurrence counts.
    fn last(self, message: &[u8], number: u32, has_default: bool) -> Option<Value> {
        match occurrences(message, number).last() {
            Some(record) => self
                .decode(record.filter(|it| Some(it.wire_type) == self.scalar_wire_type())?.content),
            None if !has_default => Some(Value::Null),
            None if matches!(self, Self::String | Self::Bytes) => self.decode(&[]),
            None => self.decode(&[0; 8]),
        }
    }

    fn decode(self, data: &[u8]) -> Option<Value> {
        let varint = || decode_varint(&mut &*data).ok();
        Some(match self {
            Self::Bool => Value::Bool(varint()? != 0),
            Self::Int32 | Self::Enum => Value::integer(varint()? as i32),
            Self::Int64 => Value::integer(varint()? as i64),
            Self::Unsigned => Value::integer(varint()?),
            Self::ZigZag => {
                Value::integer(varint().map(|it| (it >> 1) as i64 ^ -((it & 1) as i64))?)
            }
            Self::Fixed32 => Value::integer(u32::from_le_bytes(*data.first_chunk()?)),
            Self::Fixed64 => Value::integer(u64::from_le_bytes(*data.first_chunk()?)),
            Self::SignedFixed32 => Value::integer(i32::from_le_bytes(*data.first_chunk()?)),
            Self::SignedFixed64 => Value::integer(i64::from_le_bytes(*data.first_chunk()?)),
            Self::Float => float(f32::from_le_bytes(*data.first_chunk()?)),
            Self::Double => float(f64::from_le_bytes(*data.first_chunk()?)),
            Self::String => Value::Text(str::from_utf8(data).ok()?.to_owned()),
            Self::Bytes => Value::Text(STANDARD.encode(data)),
            Self::Timestamp => Value::Time(time::checked(nanoseconds(data)?)?),
            Self::Duration => Value::Number(Number::scaled(nanoseconds(data)?, 9)),
            // The numbers are those of the `kind` oneof in `google.protobuf.Value`.
            Self::Dynamic => match records(data).last().flatten().map(|it| (it.number, it.content))
            {
                Some((2, number)) => Self::Double.decode(number)?,
                Some((3, text)) => Self::String.decode(text)?,
                Some((4, flag)) => Self::Bool.decode(flag)?,
                Some((5, _)) => Value::Other("{}".to_owned()),
                Some((6, _)) => Value::Other("[]".to_owned()),
                _ => Value::Null,
            },
            Self::Composite => Value::Other("{}".to_owned()),
        })
    }
}

/// Converts a float to the shortest decimal that identifies it, so that a stored 0.1 equals the literal 0.1.
pub(crate) fn float(value: impl std::fmt::LowerExp) -> Value {
    match format!("{value:e}").as_str() {
        "inf" => Value::Number(Number::Infinity),
        "-inf" => Value::Number(Number::NegativeInfinity),
        text => {
            Number::parse(text).map_or_else(|| Value::Other("\"NaN\"".to_owned()), Value::Number)
        }
    }
}

/// Reads a `Timestamp` or a `Duration`, which have the same fields.
fn nanoseconds(message: &[u8]) -> Option<i128> {
    let field = |number| {
        occurrences(message, number)
            .last()
            .map_or(Some(0), |it| decode_varint(&mut it?.content).ok())
    };
    Some(i128::from(field(1)? as i64) * time::NANOS_PER_SECOND + i128::from(field(2)? as i32))
}
