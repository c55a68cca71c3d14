//! Encoded messages, looked at without decoding them.

use std::ops::Range;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, MessageDescriptor};

/// One value of a field.
struct Record {
    number: u32,
    /// Where it stands, with its tag.
    whole: Range<usize>,
    /// Where its content begins, if it has a length.
    content: Option<usize>,
}

/// The record that begins there; `None` at the end, and where the bytes are none.
fn record_at(data: &[u8], start: usize) -> Option<Record> {
    let mut rest = data.get(start..).filter(|rest| !rest.is_empty())?;
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    let mut content = rest;
    skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
    let has_length = wire_type == WireType::LengthDelimited && decode_varint(&mut content).is_ok();
    let content = has_length.then(|| data.len() - content.len());
    Some(Record { number, whole: start..data.len() - rest.len(), content })
}

/// The value of a string field as every decoder reads it: the last one, or empty. `None` if the bytes are no message, or
/// the field is no text.
#[must_use]
pub fn text_field(data: &[u8], number: u32) -> Option<&str> {
    let (mut at, mut found) = (0, &[][..]);
    while at < data.len() {
        let record = record_at(data, at)?;
        at = record.whole.end;
        if record.number == number {
            found = &data[record.content?..at];
        }
    }
    std::str::from_utf8(found).ok()
}

/// Puts the entries of all maps in order: prost-reflect, which has just encoded the message, writes them in any.
pub fn sort_maps(message: &MessageDescriptor, data: &mut [u8]) {
    let packed = (message.full_name() == "google.protobuf.Any").then(|| {
        let name = text_field(data, 1)?.rsplit('/').next()?;
        message.parent_pool().get_message_by_name(name)
    });
    let (mut at, mut entries) = (0, Vec::new());
    while let Some(record) = record_at(data, at) {
        at = record.whole.end;
        let Some((content, field)) = record.content.zip(message.get_field(record.number)) else {
            continue;
        };
        match (&field.kind(), &packed) {
            (Kind::Message(inner), _) | (Kind::Bytes, Some(Some(inner))) => {
                sort_maps(inner, &mut data[content..at]);
            }
            _ => {}
        }
        if field.is_map() {
            entries.push(record);
        }
    }
    for map in entries.chunk_by(|one, next| one.number == next.number) {
        let mut sorted: Vec<&[u8]> = map.iter().map(|entry| &data[entry.whole.clone()]).collect();
        sorted.sort_unstable();
        let sorted = sorted.concat();
        data[map[0].whole.start..][..sorted.len()].copy_from_slice(&sorted);
    }
}
