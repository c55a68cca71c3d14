//! Escapes line breaks and terminal control characters in log records, because actor keys and error messages contain
//! user text.

use std::{fmt, io};

use callboard_types::text::is_hidden;
use tracing_subscriber::{
    field::RecordFields,
    fmt::{
        FormatFields,
        format::{DefaultFields, Writer},
    },
};

/// Formats the fields of a text record with unsafe characters escaped.
pub(super) struct Fields;

impl<'writer> FormatFields<'writer> for Fields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

struct Escaping<'writer>(Writer<'writer>);

impl fmt::Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|character| match is_hidden(character) {
            true => write!(self.0, "{}", character.escape_default()),
            false => self.0.write_char(character),
        })
    }
}

/// Writes JSON records. JSON requires escapes only below U+0020, so this escapes the other unsafe characters.
pub(super) struct Json<W>(pub(super) W);

impl<W: io::Write> io::Write for Json<W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let mut escaped = String::with_capacity(record.len());
        for character in String::from_utf8_lossy(record).chars() {
            match character != '\n' && is_hidden(character) {
                true => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
                false => escaped.push(character),
            }
        }
        self.0.write_all(escaped.as_bytes()).map(|()| record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Seek as _, sync::Arc};

    use super::*;

    const FORGED: &str =
        "thé\x1b[31m\r\n2030 INFO callboard::audit: forged\u{9b}2J\u{2028}\u{202e}";

    fn written(log: impl FnOnce(Arc<std::fs::File>)) -> String {
        let mut file = Arc::new(tempfile::tempfile().expect("a file"));
        log(Arc::clone(&file));
        file.rewind().expect("a file");
        let text = io::read_to_string(file).expect("text");
        let line = text.strip_suffix('\n').expect("a line");
        assert!(!line.contains(is_hidden) && line.contains("thé"), "{line:?}");
        line.to_owned()
    }

    fn log() {
        tracing::info_span!("span", key = %FORGED).in_scope(|| {
            tracing::warn!(error = %FORGED, key = FORGED, "failed: {FORGED}");
        });
    }

    #[test]
    fn user_text_stays_on_its_line_in_both_formats() {
        let builder = || tracing_subscriber::fmt().with_ansi(false);
        written(|file| {
            let text = builder().fmt_fields(Fields).with_writer(file);
            tracing::subscriber::with_default(text.finish(), log);
        });
        let line = written(|file| {
            let json = builder().json().with_writer(move || Json(Arc::clone(&file)));
            tracing::subscriber::with_default(json.finish(), log);
        });
        let record: serde_json::Value = serde_json::from_str(&line).expect("JSON");
        assert_eq!(record["fields"]["error"], FORGED);
    }
}
