//! Reads and rearranges encoded protobuf messages without fully decoding them.

use std::ops::Range;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, MessageDescriptor};

/// The maximum depth at which maps are sorted. It equals the recursion limit of decoders.
const SORTED_DEPTH_MAX: usize = 100;

/// One encoded value of a field.
struct Record {
    number: u32,
    /// The byte range of the record, including its tag.
    whole: Range<usize>,
    /// The offset of the content, if the record is length-delimited.
    content: Option<usize>,
}

/// Returns the record at offset `start`, or `None` at the end of the data or if the bytes are malformed.
fn record_at(data: &[u8], start: usize) -> Option<Record> {
    let mut rest = data.get(start..).filter(|rest| !rest.is_empty())?;
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    let mut content = rest;
    skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
    let has_length = wire_type == WireType::LengthDelimited && decode_varint(&mut content).is_ok();
    let content = has_length.then(|| data.len() - content.len());
    Some(Record { number, whole: start..data.len() - rest.len(), content })
}

/// Returns the value of the string field at `path`, a list of field numbers. As in any decoder, the last occurrence
/// wins and a missing field is empty. Returns `None` if the message is malformed or the field is not text.
#[must_use]
pub fn text_field<'a>(data: &'a [u8], path: &[u32]) -> Option<&'a str> {
    let mut bytes = &[][..];
    find_last(data, path, &mut bytes)?;
    std::str::from_utf8(bytes).ok()
}

fn find_last<'a>(data: &'a [u8], path: &[u32], found: &mut &'a [u8]) -> Option<()> {
    let Some((number, rest)) = path.split_first() else {
        *found = data;
        return Some(());
    };
    let mut at = 0;
    while at < data.len() {
        let record = record_at(data, at)?;
        at = record.whole.end;
        if record.number == *number {
            find_last(&data[record.content?..at], rest, found)?;
        }
    }
    Some(())
}

/// Sorts the entries of all maps in an encoded message, since most encoders write them in arbitrary order. The meaning
/// of the message does not change.
pub fn sort_maps(message: &MessageDescriptor, data: &mut [u8]) {
    sort_within(message, data, SORTED_DEPTH_MAX);
}

/// Sorts maps in place, down to `depth` levels of messages. This includes a message that is packed in an `Any`.
fn sort_within(message: &MessageDescriptor, data: &mut [u8], depth: usize) {
    let Some(deeper) = depth.checked_sub(1) else { return };
    let type_in_any = (message.full_name() == "google.protobuf.Any").then(|| {
        let name = text_field(data, &[1])?.rsplit('/').next()?;
        message.parent_pool().get_message_by_name(name)
    });
    let mut at = 0;
    let mut entries = Vec::new();
    while let Some(record) = record_at(data, at) {
        at = record.whole.end;
        let Some((content, field)) = record.content.zip(message.get_field(record.number)) else {
            continue;
        };
        match (&field.kind(), &type_in_any) {
            (Kind::Message(inner), _) | (Kind::Bytes, Some(Some(inner))) => {
                sort_within(inner, &mut data[content..at], deeper);
            }
            _ => {}
        }
        if field.is_map() {
            entries.push(record);
        }
    }
    let are_in_same_map = |one: &Record, next: &Record| {
        one.number == next.number && one.whole.end == next.whole.start
    };
    for map in entries.chunk_by_mut(are_in_same_map).filter(|map| map.len() > 1) {
        let start = map[0].whole.start;
        // The sort must be stable, because the last of two entries with the same key wins.
        map.sort_by_cached_key(|entry| key_of(data, entry));
        let sorted =
            map.iter().map(|entry| &data[entry.whole.clone()]).collect::<Vec<_>>().concat();
        data[start..][..sorted.len()].copy_from_slice(&sorted);
    }
}

/// Returns the encoded key of a map entry.
fn key_of<'a>(data: &'a [u8], entry: &Record) -> Option<&'a [u8]> {
    let entry = &data[entry.content?..entry.whole.end];
    let records = std::iter::successors(record_at(entry, 0), |one| record_at(entry, one.whole.end));
    records.filter(|record| record.number == 1).last().map(|key| &entry[key.whole])
}
