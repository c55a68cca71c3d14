//! Escapes user data so that it cannot control the terminal.
//!
//! Keys, messages and states may contain escape sequences that move the cursor or erase a line, line breaks that forge
//! an output line, and Unicode marks that reorder the displayed text.

use std::{
    fmt::Write as _,
    io::{self, Write},
};

pub(crate) use callboard_types::text::is_hidden;

/// Escapes all hidden characters, including line breaks, so that the result is a single line.
pub(crate) fn visible(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match is_hidden(character) {
            true => escaped.extend(character.escape_default()),
            false => escaped.push(character),
        }
    }
    escaped
}

/// Escapes hidden characters but keeps line breaks. Use it only when the CLI itself inserted the line breaks.
pub(crate) fn visible_lines(text: &str) -> String {
    text.split('\n').map(visible).collect::<Vec<_>>().join("\n")
}

/// Escapes hidden characters with JSON syntax, which preserves the value of a JSON document. Line feeds and tabs are
/// kept: the JSON serializer has already escaped those inside strings, so the remaining ones are indentation.
pub(crate) fn visible_json(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match is_hidden(character) && !matches!(character, '\n' | '\t') {
            true => _ = write!(escaped, "\\u{:04x}", u32::from(character)),
            false => escaped.push(character),
        }
    }
    escaped
}

/// A writer that applies [`visible_json`] to everything. Each write must end at a character boundary, as those of
/// `write!` and `serde_json` do.
pub(crate) struct Escaping<W>(pub(crate) W);

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(visible_json(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::visible;

    #[test]
    fn a_name_cannot_wipe_a_line_or_look_like_two() {
        assert_eq!(visible("Zoë \"quoted\" 名"), "Zoë \"quoted\" 名");
        assert_eq!(visible("a\u{1b}[2K\nb\u{202e}c"), "a\\u{1b}[2K\\nb\\u{202e}c");
    }
}
