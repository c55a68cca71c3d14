//! Helpers for user-supplied text: decoding files, and detecting characters that are unsafe to print.

/// Decodes a file as UTF-8 and strips a byte-order mark.
///
/// # Errors
/// Describes the encoding that the file seems to have. The text completes a message such as "FILE is not UTF-8 text: it
/// looks like UTF-16".
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] = bytes.as_slice() {
        return Err("it looks like UTF-16; save it as UTF-8".into());
    }
    let mut text = String::from_utf8(bytes).map_err(|error| {
        let valid_len = error.utf8_error().valid_up_to();
        let line = 1 + error.as_bytes()[..valid_len].iter().filter(|byte| **byte == b'\n').count();
        let byte = error.as_bytes()[valid_len];
        format!("line {line} contains the byte {byte:#04x}, which suggests Latin-1 or a Windows code page; save it \
             as UTF-8")
    })?;
    if text.starts_with('\u{feff}') {
        text.drain(..'\u{feff}'.len_utf8());
    }
    Ok(text)
}

/// Returns true for a character that a terminal would interpret instead of displaying.
#[must_use]
pub fn is_hidden(character: char) -> bool {
    let is_bidi_control = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    character.is_control() || is_bidi_control || matches!(character, '\u{2028}' | '\u{2029}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_stripped_and_line_endings_are_kept() {
        assert_eq!(decode(b"\xef\xbb\xbf{}\r\n".to_vec()), Ok("{}\r\n".into()));
        assert_eq!(decode("é".into()), Ok("é".into()));
        assert_eq!(decode(Vec::new()), Ok(String::new()));
    }

    #[test]
    fn another_encoding_is_named() {
        let utf16 = |bytes: fn(u16) -> [u8; 2], mark: &str| {
            let text = format!("{mark}{{\"a\": 1}}");
            text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
        };
        for mark in ["\u{feff}", ""] {
            for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                let error = decode(utf16(bytes, mark)).expect_err("no UTF-8");
                assert!(error.contains("UTF-16"), "{error}");
            }
        }
        let error = decode(b"{\n\"name\": \"Ren\xe9\"}".to_vec()).expect_err("no UTF-8");
        assert!(error.contains("line 2") && error.contains("Latin-1"), "{error}");
    }
}
