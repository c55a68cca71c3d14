//! Hashes JSON text so that equal values have equal hashes, regardless of spacing, field order, escapes and number
//! notation.
//!
//! Stored outcomes contain these hashes, so the function is frozen. It reads numbers as text, because a JSON library
//! would round them to 64 bits and treat two different amounts as equal.

use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

/// The maximum nesting depth.
const DEPTH_MAX: usize = 128;

/// Hash seeds that distinguish the kinds of values.
const STRING: u64 = 1;
const NUMBER: u64 = 2;
const KEYWORD: u64 = 3;
const ARRAY: u64 = 4;
const OBJECT: u64 = 5;

/// Returns the hash of a JSON value, or `None` if the text is not JSON.
fn of(text: &[u8]) -> Option<u64> {
    let mut reader = Reader(text);
    let hash = reader.value(DEPTH_MAX)?;
    reader.0.trim_ascii_start().is_empty().then_some(hash)
}

/// Returns the hash of a JSON payload, or `None` if its content type or its bytes are not JSON.
#[must_use]
pub fn of_payload(content_type: &str, data: &[u8]) -> Option<u64> {
    is_json(content_type).then(|| of(data)).flatten()
}

/// Returns true if the content type is JSON, with or without parameters.
fn is_json(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default();
    media_type.trim().eq_ignore_ascii_case("application/json")
}

/// Returns true if two values of this content type have the same bytes, or are equal JSON.
#[must_use]
pub fn same(content_type: &str, one: &[u8], other: &[u8]) -> bool {
    one == other || of_payload(content_type, one).is_some_and(|hash| of(other) == Some(hash))
}

/// The text that is still to be read.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn value(&mut self, depth: usize) -> Option<u64> {
        let depth = depth.checked_sub(1)?;
        if self.skip(b'"') {
            self.string()
        } else if self.skip(b'[') {
            self.items(b']', ARRAY, |reader, hash| Some(pair(hash, reader.value(depth)?)))
        } else if self.skip(b'{') {
            // Summing makes the hash independent of the field order.
            let sum = self.items(b'}', 0, |reader, sum| {
                let name = reader.skip(b'"').then(|| reader.string())??;
                let value = reader.skip(b':').then(|| reader.value(depth))??;
                Some(sum.wrapping_add(pair(name, value)))
            })?;
            Some(pair(OBJECT, sum))
        } else {
            let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
            let (word, rest) = self.0.split_at(self.0.iter().take_while(is_part).count());
            self.0 = rest;
            match word {
                b"true" | b"false" | b"null" => Some(xxh3_64_with_seed(word, KEYWORD)),
                _ => number(std::str::from_utf8(word).ok()?),
            }
        }
    }

    /// Skips white space, and then this byte if it is next.
    fn skip(&mut self, byte: u8) -> bool {
        self.0 = self.0.trim_ascii_start();
        self.0.strip_prefix(&[byte]).map(|rest| self.0 = rest).is_some()
    }

    /// Folds the items of an array or object, up to its closing bracket.
    fn items(
        &mut self,
        end: u8,
        mut hash: u64,
        mut add: impl FnMut(&mut Self, u64) -> Option<u64>,
    ) -> Option<u64> {
        if self.skip(end) {
            return Some(hash);
        }
        loop {
            hash = add(self, hash)?;
            if !self.skip(b',') {
                return self.skip(end).then_some(hash);
            }
        }
    }

    /// Reads a string after its opening quote.
    fn string(&mut self) -> Option<u64> {
        let mut unescaped = Vec::new();
        loop {
            let end = self.0.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
            let literal = &self.0[..end];
            let is_end = self.0[end] == b'"';
            self.0 = &self.0[end + 1..];
            if is_end && unescaped.is_empty() {
                return Some(xxh3_64_with_seed(literal, STRING));
            }
            unescaped.extend_from_slice(literal);
            if is_end {
                return Some(xxh3_64_with_seed(&unescaped, STRING));
            }
            unescaped.extend_from_slice(self.escape()?.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    /// Reads an escape after its backslash.
    fn escape(&mut self) -> Option<char> {
        Some(match *self.0.split_off_first()? {
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            same @ (b'"' | b'\\' | b'/') => char::from(same),
            b'u' => {
                let first = self.code_unit()?;
                if let Some(single) = char::from_u32(first.into()) {
                    return Some(single);
                }
                self.0 = self.0.strip_prefix(b"\\u")?;
                char::decode_utf16([first, self.code_unit()?]).next()?.ok()?
            }
            _ => return None,
        })
    }

    fn code_unit(&mut self) -> Option<u16> {
        u16::from_str_radix(std::str::from_utf8(self.0.split_off(..4)?).ok()?, 16).ok()
    }
}

/// Hashes a number as its sign, its significant digits and a power of ten, so that 100, 100.0 and 1e2 are equal.
fn number(text: &str) -> Option<u64> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (digits, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|it| it.is_ascii_digit()) {
        return None;
    }
    let mut exponent = i64::from(exponent.parse::<i32>().ok()?);
    let fraction = fraction.trim_end_matches('0');
    exponent -= i64::try_from(fraction.len()).ok()?;
    let trimmed_whole = if fraction.is_empty() { whole.trim_end_matches('0') } else { whole };
    exponent += i64::try_from(whole.len() - trimmed_whole.len()).ok()?;
    let integer = trimmed_whole.trim_start_matches('0');
    let fraction = if integer.is_empty() { fraction.trim_start_matches('0') } else { fraction };
    let digits_hash = match (integer, fraction) {
        ("", "") => return Some(NUMBER),
        (digits, "") | ("", digits) => xxh3_64_with_seed(digits.as_bytes(), 0),
        _ => {
            let mut hash = Xxh3::new();
            hash.update(integer.as_bytes());
            hash.update(fraction.as_bytes());
            hash.digest()
        }
    };
    let is_negative = unsigned.len() < text.len();
    Some(pair(pair(NUMBER, digits_hash), (exponent * 2 + i64::from(is_negative)).cast_unsigned()))
}

fn pair(first: u64, second: u64) -> u64 {
    xxh3_64_with_seed(&(u128::from(first) << 64 | u128::from(second)).to_le_bytes(), 0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Groups of texts. Texts are equal within a group and differ between groups.
    const VALUES: &[&[&str]] = &[
        &[r#"{"item":"tea","count":2}"#, "{ \"count\": 2,\r\n\t\"item\": \"tea\" }\n"],
        &[r#"{"item":2,"count":"tea"}"#],
        &[r#"{"a":{"x":1,"y":[]},"b":{}}"#, r#"{"b":{ },"\u0061":{"y":[ ],"x":1.0}}"#],
        &[r#"{"a":{},"b":{"x":1,"y":[]}}"#],
        &["[1,2]", "[ 1 , 2 ]"],
        &["[2,1]"],
        &["[[1],2]"],
        &["[]"],
        &["{}"],
        &["100", "100.0", "1e2", "1E+2", "0.001e5", "1000e-1"],
        &["12.5", "125e-1", "0.125e2", "12.50"],
        &["-100"],
        &["\"100\""],
        &["0", "0.0", "-0", "0e7"],
        &["12345678901234567890123"],
        &["12345678901234567890124"],
        &["0.1"],
        &["0.10000000000000001"],
        &["\"é/😀\\n\"", r#""\u00e9\/\ud83d\uDE00\u000a""#],
        &["\"a b\""],
        &["\"ab\""],
        &["null"],
        &["\"null\""],
    ];

    #[test]
    fn equal_values_have_one_hash_and_different_values_do_not() {
        let mut seen = BTreeSet::new();
        for equal in VALUES {
            let hash = of(equal[0].as_bytes()).expect(equal[0]);
            assert!(seen.insert(hash), "{} equals an earlier value", equal[0]);
            for text in *equal {
                assert_eq!(of(text.as_bytes()), Some(hash), "{text}");
            }
        }
    }

    #[test]
    fn text_that_is_not_json_is_compared_byte_by_byte() {
        let deep = "[".repeat(100_000);
        for text in
            ["", "{", "[1,]", "{\"a\"}", "\"\\u12", "\"\\ud83d\"", "1 2", "1e", "NaN", &deep]
        {
            assert_eq!(of(text.as_bytes()), None, "{text:.20}");
        }
        assert!(same("application/json", b"{", b"{") && !same("application/json", b"{", b"{ "));
        assert!(same("application/json; version=2", b"[1]", b"[ 1 ]"));
        assert!(!same("text/plain", b"[1]", b"[ 1 ]"));
    }

    #[test]
    fn the_hash_is_frozen() {
        assert_eq!(of(br#"{"a":[1.5,true,"x"]}"#), Some(9_538_528_135_196_581_235));
    }
}
