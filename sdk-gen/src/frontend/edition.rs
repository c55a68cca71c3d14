//! Parses edition 2023 source with a parser that does not support editions. The grammar differs from proto2 only in the
//! first line, in labels and in reserved names. This module rewrites those three parts as proto2, then maps positions
//! back to the original text.

use callboard_schema::editions;
use prost_types::{DescriptorProto, FileDescriptorProto};

use super::text::tokens;
use crate::error::{Diagnostic, Position};

/// The byte offset and text of a word, string or punctuation character.
type Token<'a> = (usize, &'a str);

/// Parses a proto2, proto3 or edition 2023 file, using a `parser` that supports only proto2 and proto3.
pub(super) fn parse(
    name: &str,
    text: &str,
    parser: impl Fn(&str) -> Result<FileDescriptorProto, Diagnostic>,
) -> Result<FileDescriptorProto, Diagnostic> {
    let tokens: Vec<Token<'_>> = tokens(text).collect();
    let [keyword @ (_, "edition"), (_, "="), year, body @ ..] = tokens.as_slice() else {
        return parser(text);
    };
    let mut rewriter = Rewriter::new(name, text);
    if !matches!(year.1, "\"2023\"" | "'2023'") {
        let position = rewriter.position(keyword.0);
        return Err(match year.1.trim_matches(['"', '\'']) {
            bare if bare == year.1 => Diagnostic::new(
                position,
                "the edition must be in quotes",
                "write edition = \"2023\";",
            ),
            other => super::unsupported(position, &format!("edition {other}")),
        });
    }
    rewriter.replace(*keyword, "syntax ");
    rewriter.replace(*year, "\"proto2\"");
    rewriter.body(body)?;
    rewriter.proto2.push_str(&text[rewriter.copied..]);
    let mut file = parser(&rewriter.proto2).map_err(|mut fault| {
        let Position { line, column, .. } = &mut fault.position;
        if *line > 0 && *column > 0 {
            *column = rewriter.column(*line as usize - 1, *column as usize - 1) as u32 + 1;
        }
        fault
    })?;
    for location in file.source_code_info.iter_mut().flat_map(|info| &mut info.location) {
        // Only the start of a span is adjusted, because the end is never read.
        if let [line, column, ..] = location.span.as_mut_slice() {
            *column = rewriter.column(*line as usize, *column as usize) as i32;
        }
    }
    file.syntax = Some(editions::SYNTAX.to_owned());
    file.message_type.iter_mut().for_each(pass_features_to_entries);
    Ok(file)
}

struct Rewriter<'a> {
    name: &'a str,
    text: &'a str,
    /// The offset at which each line of `text` starts.
    lines: Vec<usize>,
    /// The places where the rewrite lengthened each line, as pairs of a column and the number of added bytes.
    growth: Vec<Vec<(usize, usize)>>,
    proto2: String,
    /// The number of bytes of `text` that have been copied to `proto2`.
    copied: usize,
}

impl<'a> Rewriter<'a> {
    fn new(name: &'a str, text: &'a str) -> Self {
        let lines: Vec<usize> =
            [0].into_iter().chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
        let growth = vec![Vec::new(); lines.len()];
        Rewriter { name, text, lines, growth, proto2: String::new(), copied: 0 }
    }

    /// Returns the zero-based line and column of an offset.
    fn line_and_column(&self, at: usize) -> (usize, usize) {
        let line = self.lines.partition_point(|start| *start <= at) - 1;
        (line, at - self.lines[line])
    }

    fn position(&self, at: usize) -> Position {
        let (line, column) = self.line_and_column(at);
        Position { file: self.name.to_owned(), line: line as u32 + 1, column: column as u32 + 1 }
    }

    /// Maps a column in the rewritten text to the column in the original text.
    fn column(&self, line: usize, column: usize) -> usize {
        let growth = self.growth.get(line).into_iter().flatten();
        growth.fold(column, |column, (at, by)| column - column.saturating_sub(*at).min(*by))
    }

    /// Replaces a token. The new text must be at least as long as the old text.
    fn replace(&mut self, (at, old): Token<'_>, new: &str) {
        self.proto2.extend([&self.text[self.copied..at], new]);
        self.copied = at + old.len();
        let (line, column) = self.line_and_column(at);
        self.growth[line].push((column, new.len() - old.len()));
    }

    /// Splits the tokens into statements and rewrites each one. Invalid syntax is left for the parser to report.
    fn body(&mut self, tokens: &[Token<'_>]) -> Result<(), Diagnostic> {
        let mut blocks = Vec::new();
        let mut start = 0;
        let mut depth = 0_usize;
        for (index, (_, token)) in tokens.iter().enumerate() {
            let first = tokens[start].1;
            match *token {
                // Option values can contain braces and semicolons that do not end a statement.
                "[" => depth += 1,
                "{" if depth > 0 || first == "option" => depth += 1,
                "]" | "}" if depth > 0 => depth -= 1,
                ";" | "{" | "}" if depth == 0 => {
                    self.statement(
                        blocks.last().copied().unwrap_or_default(),
                        &tokens[start..=index],
                    )?;
                    if *token == "{" {
                        blocks.push(first);
                    } else if *token == "}" {
                        blocks.pop();
                    }
                    start = index + 1;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Rewrites one statement. `block` is the keyword of the enclosing block.
    fn statement(&mut self, block: &str, tokens: &[Token<'_>]) -> Result<(), Diagnostic> {
        let [(at, first), (_, second), .., (_, last)] = *tokens else {
            return Ok(());
        };
        let refuse = |what: &str, help: &str| {
            Err(Diagnostic::new(self.position(at), format!("editions do not allow {what}"), help))
        };
        let is_name = |word: &str| word.starts_with(|c: char| c == '_' || c.is_alphabetic());
        match first {
            "reserved" if second.starts_with(['"', '\'']) => {
                return refuse("quotes around reserved names", "remove the quotes");
            }
            "reserved" if is_name(second) => {
                for name in tokens[1..].iter().filter(|(_, word)| is_name(word)) {
                    self.replace(*name, &format!("\"{}\"", name.1));
                }
            }
            _ if !matches!(block, "message" | "extend") => {}
            "optional" => {
                return refuse(
                    "label 'optional'",
                    "remove the label; use features.field_presence to control presence",
                );
            }
            "required" => {
                return refuse(
                    "label 'required'",
                    "write [features.field_presence = LEGACY_REQUIRED]",
                );
            }
            "group" => {
                return refuse("groups", "declare a message and a field of its type instead");
            }
            "option" | "reserved" | "extensions" | "repeated" => {}
            "map" if second == "<" => {}
            _ if last == "{" => {}
            _ => self.replace((at, ""), "optional "),
        }
        Ok(())
    }
}

/// Copies the features of each map field to its key and value fields, as protoc does.
fn pass_features_to_entries(message: &mut DescriptorProto) {
    for inner in &mut message.nested_type {
        pass_features_to_entries(inner);
        if !inner.options.as_ref().is_some_and(|options| options.map_entry()) {
            continue;
        }
        let map = message.field.iter().find(|field| field.type_name == inner.name);
        if let Some(mut options) = map.and_then(|field| field.options.clone()) {
            options.uninterpreted_option.retain(|option| {
                option
                    .name
                    .first()
                    .is_some_and(|part| part.name_part == "features" && !part.is_extension)
            });
            inner.field.iter_mut().for_each(|field| field.options = Some(options.clone()));
        }
    }
}
