//! Decodes the bytes of a proto file and normalises the text for the parser.

/// The reason that a file could not be decoded as text.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DecodeError {
    /// The line, starting at 1, or 0 if the error applies to the whole file.
    pub(super) line: u32,
    pub(super) message: String,
}

/// The suggested fix for any [`DecodeError`].
pub(super) const SAVE_AS_UTF8: &str = "save the file as UTF-8";

/// Decodes a file, removes its byte-order mark and converts all line endings to `\n`. The parser does not treat a lone
/// carriage return as a line ending, so a comment that ends with one would extend to the end of the file.
pub(super) fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let other = |encoding: &str| DecodeError {
        line: 0,
        message: format!("the file is saved as {encoding}, but proto files must be UTF-8"),
    };
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(other("UTF-32")),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => return Err(other("UTF-16")),
        // Detect UTF-16 without a byte-order mark. A proto file starts with an ASCII character, and UTF-16 encodes such
        // a character with one zero byte.
        [0, letter, ..] | [letter, 0, ..] if *letter != 0 => {
            return Err(other("UTF-16 without a byte-order mark"));
        }
        _ => std::str::from_utf8(bytes).map_err(|error| {
            let before = &bytes[..error.valid_up_to()];
            let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
            let byte = bytes.get(error.valid_up_to()).copied().unwrap_or_default();
            DecodeError {
                line: u32::try_from(line).unwrap_or(0),
                message: format!(
                    "the file is not UTF-8: byte 0x{byte:02X} looks like Windows-1252 or Latin-1"
                ),
            }
        })?,
    };
    let text = text.trim_start_matches('\u{feff}');
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// The kind of a token in a proto file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TokenKind {
    /// White space and comments.
    Gap,
    /// A sequence of letters, digits and underscores.
    Word,
    /// A quoted string or one punctuation character.
    Other,
}

/// Returns the kind and length of the first token in `text`. An unterminated token extends to the end of the text.
fn token(text: &str) -> (TokenKind, usize) {
    let end = |found: Option<usize>| found.unwrap_or(text.len());
    let Some(first) = text.chars().next() else {
        return (TokenKind::Gap, 0);
    };
    let is_word = |c: char| c == '_' || c.is_alphanumeric();
    if first.is_whitespace() {
        (TokenKind::Gap, end(text.find(|c: char| !c.is_whitespace())))
    } else if text.starts_with("//") {
        (TokenKind::Gap, end(text.find('\n')))
    } else if let Some(comment) = text.strip_prefix("/*") {
        (TokenKind::Gap, end(comment.find("*/").map(|at| at + 4)))
    } else if is_word(first) {
        (TokenKind::Word, end(text.find(|c: char| !is_word(c))))
    } else if matches!(first, '"' | '\'') {
        let mut escaped = false;
        let close = text.char_indices().skip(1).find(|(_, c)| {
            let closes = !escaped && *c == first;
            escaped = !escaped && *c == '\\';
            closes
        });
        (TokenKind::Other, end(close.map(|(at, _)| at + 1)))
    } else {
        (TokenKind::Other, first.len_utf8())
    }
}

/// Returns the words, strings and punctuation characters of a text, with their offsets.
pub(super) fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let (kind, length) = token(&text[at..]);
            if length == 0 {
                return None;
            }
            at += length;
            if kind != TokenKind::Gap {
                return Some((at - length, &text[at - length..at]));
            }
        }
    })
}

/// Returns one flag for each rpc in the file, in order. The flag is true if the rpc ends with a `{ … }` block, even an
/// empty one. protoc records this in descriptors, but the parser does not.
pub(super) fn rpc_blocks(text: &str) -> Vec<bool> {
    let mut blocks = Vec::new();
    let mut pieces = tokens(text).map(|(_, piece)| piece).peekable();
    while let Some(word) = pieces.next() {
        // Match `rpc NAME (`, because the word `rpc` alone can also be the name or type of a field.
        if word == "rpc" && pieces.next().is_some() && pieces.peek() == Some(&"(") {
            blocks.push(pieces.by_ref().find(|piece| matches!(*piece, ";" | "{")) == Some("{"));
        }
    }
    blocks
}

/// Replaces the options of extension ranges, as in `extensions 7 [declaration = …]`, with spaces. The generator does
/// not need them, and the parser rejects them after a single number.
pub(super) fn without_range_options(text: &str) -> String {
    let mut result = text.to_owned();
    let mut pieces = tokens(text).peekable();
    while let Some((_, word)) = pieces.next() {
        let is_range = word == "extensions"
            && pieces
                .peek()
                .is_some_and(|(_, next)| next.starts_with(|c: char| c.is_ascii_digit()));
        if !is_range {
            continue;
        }
        let mut open = None;
        let mut last = 0;
        for (at, piece) in pieces.by_ref().take_while(|(_, piece)| *piece != ";") {
            open = open.or((piece == "[").then_some(at));
            last = at + piece.len();
        }
        if let Some(open) = open {
            let blank =
                |c: char| if c == '\n' { "\n".to_owned() } else { " ".repeat(c.len_utf8()) };
            let blanks: String = text[open..last].chars().map(blank).collect();
            result.replace_range(open..last, &blanks);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_is_removed_and_line_endings_are_normalised() {
        assert_eq!(decode(b"\xef\xbb\xbfa\r\nb\rc\n").expect("UTF-8"), "a\nb\nc\n");
        assert_eq!(decode("ä".as_bytes()).expect("UTF-8"), "ä");
    }

    #[test]
    fn another_encoding_is_named() {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        for (bytes, name) in [
            (utf16("\u{feff}syntax"), "as UTF-16,"),
            (utf16("syntax"), "UTF-16 without a byte-order mark"),
            (b"\xff\xfe\0\0s\0\0\0".to_vec(), "UTF-32"),
        ] {
            let refused = decode(&bytes).expect_err("not UTF-8");
            assert!(refused.message.contains(name), "{refused:?}");
        }
        let refused = decode(b"// a\n// Stra\xdfe\n").expect_err("not UTF-8");
        assert_eq!(refused.line, 2);
        assert!(refused.message.contains("0xDF"), "{refused:?}");
    }

    #[test]
    fn only_options_of_extension_ranges_are_blanked() {
        let text = "extensions 7 [a = \"];\",\n b = {c: 1}] ; int32 extensions = 8 [x = 1];";
        let blank = "extensions 7           \n             ; int32 extensions = 8 [x = 1];";
        assert_eq!(without_range_options(text), blank);
        let comment = "// extensions 7 [x = 1];\nextensions 4 to max;";
        assert_eq!(without_range_options(comment), comment);
    }

    #[test]
    fn only_rpcs_with_a_block_have_one() {
        let text = "message A { int32 rpc = 1; } service rpc {
          rpc A(stream B) returns (C) { option deprecated = true; } rpc rpc(B) returns (.x.C); rpc D(B) returns (C) {} }";
        assert_eq!(rpc_blocks(text), [true, false, true]);
    }
}
