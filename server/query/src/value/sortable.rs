//! Encodes values as bytes that sort like the values. This is a stored format.
//!
//! No encoding is a prefix of another. Encodings can therefore be concatenated, and inverting all bits reverses their
//! order. The first byte is below 0x80 unless the encoding is inverted.

use bigdecimal::{BigDecimal, num_bigint::Sign};

use super::{Number, Value, number::significand};

const NULL: u8 = 0x10;
const FALSE: u8 = 0x20;
const TRUE: u8 = 0x21;
const NEGATIVE_INFINITY: u8 = 0x30;
const NEGATIVE: u8 = 0x31;
const ZERO: u8 = 0x32;
const POSITIVE: u8 = 0x33;
const INFINITY: u8 = 0x34;
const TIME: u8 = 0x40;
const TEXT: u8 = 0x50;
const OTHER: u8 = 0x60;
/// Precedes a keyed hash, which replaces a value on an encrypted store.
pub(crate) const HASH: u8 = 0x70;
/// The lowest and the highest first byte of values that are not null.
pub(crate) const NOT_NULL: (u8, u8) = (FALSE, OTHER);

/// Ends digits and text.
const END: u8 = 0;
/// In text, the bytes `END` and `ESCAPE` are written as `ESCAPE` and the byte plus one.
const ESCAPE: u8 = 1;
/// Enough for the nanoseconds of 10,000 years on either side of 1970.
const TIME_BYTES: usize = 9;

pub(crate) fn encode(value: &Value, descending: bool) -> Vec<u8> {
    let mut out = Vec::new();
    append(&mut out, value, descending);
    out
}

pub(crate) fn append(out: &mut Vec<u8>, value: &Value, descending: bool) {
    let start = out.len();
    match value {
        Value::Null => out.push(NULL),
        Value::Bool(value) => out.push(if *value { TRUE } else { FALSE }),
        Value::Number(Number::NegativeInfinity) => out.push(NEGATIVE_INFINITY),
        Value::Number(Number::Infinity) => out.push(INFINITY),
        Value::Number(Number::Finite(number)) if number.sign() == Sign::NoSign => out.push(ZERO),
        Value::Number(Number::Finite(number)) => {
            let is_negative = number.sign() == Sign::Minus;
            let (digits, exponent) = significand(number);
            out.push(if is_negative { NEGATIVE } else { POSITIVE });
            // Here and for times, adding half of the range makes a signed number sort correctly as unsigned bytes.
            out.extend(((exponent + 0x8000) as u16).to_be_bytes());
            out.extend(digits.bytes().chain([END]));
            invert_if(is_negative, &mut out[start + 1..]);
        }
        Value::Time(nanos) => {
            out.push(TIME);
            out.extend(&(nanos + (1 << (TIME_BYTES * 8 - 1))).to_be_bytes()[16 - TIME_BYTES..]);
        }
        Value::Text(text) => append_text(out, TEXT, text),
        Value::Other(json) => append_text(out, OTHER, json),
    }
    invert_if(descending, &mut out[start..]);
}

fn append_text(out: &mut Vec<u8>, tag: u8, text: &str) {
    out.reserve(text.len() + 2);
    out.push(tag);
    for byte in text.bytes() {
        match byte {
            END | ESCAPE => out.extend([ESCAPE, byte + 1]),
            _ => out.push(byte),
        }
    }
    out.push(END);
}

/// Returns the bytes that the encodings of all strings with this prefix start with.
pub(crate) fn text_prefix(prefix: &str) -> Vec<u8> {
    let mut out = Vec::new();
    append_text(&mut out, TEXT, prefix);
    out.pop();
    out
}

/// Decodes a string in ascending encoding. Also returns the bytes after it.
pub(crate) fn decode_text(encoded: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut text = Vec::new();
    let mut bytes = encoded.strip_prefix(&[TEXT])?.iter();
    loop {
        match *bytes.next()? {
            END => return Some((text, bytes.as_slice())),
            ESCAPE => text.push(bytes.next()?.checked_sub(1)?),
            byte => text.push(byte),
        }
    }
}

/// Decodes exactly one value, in either direction.
pub(crate) fn decode(encoded: &[u8]) -> Option<Value> {
    let mut bytes = encoded.to_vec();
    invert_if(*encoded.first()? >= 0x80, &mut bytes);
    let tag = bytes[0];
    Some(match tag {
        NULL => Value::Null,
        FALSE | TRUE => Value::Bool(tag == TRUE),
        NEGATIVE_INFINITY => Value::Number(Number::NegativeInfinity),
        INFINITY => Value::Number(Number::Infinity),
        ZERO => Value::integer(0),
        NEGATIVE | POSITIVE => {
            invert_if(tag == NEGATIVE, &mut bytes[1..]);
            let (exponent, digits) = bytes[1..].split_first_chunk()?;
            let digits = str::from_utf8(digits.strip_suffix(&[END])?).ok()?;
            let scale = digits.len() as i64 - (i64::from(u16::from_be_bytes(*exponent)) - 0x8000);
            let size = BigDecimal::new(digits.parse().ok()?, scale);
            Value::Number(Number::Finite(if tag == NEGATIVE { -size } else { size }))
        }
        TIME => {
            let shifted = bytes[1..].iter().fold(0, |high, byte| high << 8 | i128::from(*byte));
            Value::Time(shifted - (1 << (TIME_BYTES * 8 - 1)))
        }
        TEXT | OTHER => {
            bytes[0] = TEXT;
            let text = String::from_utf8(decode_text(&bytes)?.0).ok()?;
            if tag == TEXT { Value::Text(text) } else { Value::Other(text) }
        }
        _ => return None,
    })
}

/// Returns the lowest and the highest first byte of values of the same kind.
pub(crate) fn kind_bounds(value: &Value) -> (u8, u8) {
    match value {
        Value::Null => (NULL, NULL),
        Value::Bool(_) => (FALSE, TRUE),
        Value::Number(_) => (NEGATIVE_INFINITY, INFINITY),
        Value::Time(_) => (TIME, TIME),
        Value::Text(_) => (TEXT, TEXT),
        Value::Other(_) => (OTHER, OTHER),
    }
}

/// Splits after `count` values, or at the end if the bytes were cut before that.
pub(crate) fn split_values(bytes: &[u8], count: usize) -> (&[u8], &[u8]) {
    let end = (0..count).try_fold(0, |at, _| Some(at + first_length(bytes.get(at..)?)?));
    bytes.split_at(end.unwrap_or(usize::MAX).min(bytes.len()))
}

/// Returns the length of the first value, which may exceed that of `bytes` if they were cut.
pub(crate) fn first_length(bytes: &[u8]) -> Option<usize> {
    let mask = if *bytes.first()? < 0x80 { 0 } else { 0xff };
    let (header, end) = match bytes[0] ^ mask {
        TEXT | OTHER => (1, END),
        POSITIVE => (3, END),
        NEGATIVE => (3, !END),
        TIME => return Some(1 + TIME_BYTES),
        _ => return Some(1),
    };
    Some(header + bytes.get(header..)?.iter().position(|byte| byte ^ mask == end)? + 1)
}

pub(crate) fn invert_if(condition: bool, bytes: &mut [u8]) {
    if condition {
        bytes.iter_mut().for_each(|byte| *byte = !*byte);
    }
}

/// Returns the lowest bytes above everything that starts with `prefix`. No encoding or key starts with 0xff.
pub(crate) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    match prefix.iter().rposition(|byte| *byte != 0xff) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat(),
        None => vec![0xff],
    }
}

/// Returns the lowest bytes above `bytes`.
pub(crate) fn successor(bytes: &[u8]) -> Vec<u8> {
    [bytes, &[0]].concat()
}
