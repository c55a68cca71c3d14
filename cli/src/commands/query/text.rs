//! Reads the text of an ad-hoc query, and shows where an error is in it.

use std::{
    fs::File,
    io::{self, Read},
};

use callboard_types::{limits::QUERY_BYTES_MAX, text};

use crate::{failure::Failure, output};

/// The number of characters that are shown on each side of an error.
const CONTEXT_CHARS: usize = 60;

/// Reads a query that is given as text, as `@FILE`, or as `-` for stdin.
pub(super) fn read(argument: &str) -> Result<String, Failure> {
    match argument.strip_prefix('@') {
        Some(path) => read_from(path, File::open(path)),
        None if argument == "-" => read_from("stdin", Ok(io::stdin())),
        None if argument.contains(char::is_whitespace) => Ok(argument.to_owned()),
        None => Err(Failure::usage(format!("{argument:?} is not a query"))
            .advice("give \"SELECT ... FROM TYPE\" in quotes, @FILE, or a type and the name of a declared query")),
    }
}

fn read_from(place: &str, source: io::Result<impl Read>) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    source
        .and_then(|source| source.take(QUERY_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| Failure::usage(format!("cannot read {place}: {error}")))?;
    if bytes.len() > QUERY_BYTES_MAX {
        return Err(Failure::usage(format!(
            "{place} exceeds the limit of {QUERY_BYTES_MAX} bytes for a query"
        )));
    }
    let sql = text::decode(bytes)
        .map_err(|error| Failure::usage(format!("{place} is not UTF-8 text: {error}")))?;
    if sql.trim().is_empty() {
        return Err(Failure::usage(format!("{place} is empty; it must contain one query")));
    }
    // A comment ends at a line feed. With other line endings, it would silently hide the rest of the query.
    Ok(sql.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Adds the place of the error and the flag that helps, if there are any.
pub(super) fn explain(failure: Failure, sql: &str) -> Failure {
    let index = |name: &str| failure.metadata_value(name)?.parse::<usize>().ok()?.checked_sub(1);
    let place = index("line").and_then(|line| sql.split('\n').nth(line)).zip(index("column"));
    match (failure.reason(), place) {
        ("INDEX_REQUIRED", _) => {
            failure.advice("declare the index, or add --scan to read all actors of the type")
        }
        ("SCAN_BUDGET_EXCEEDED", _) => {
            failure.advice("narrow the query, or increase --scan-budget")
        }
        (_, Some((line, column))) => failure.with_excerpt(excerpt(line, column)),
        _ => failure,
    }
}

/// Returns the part of a line around a character, and a line with a caret under that character.
fn excerpt(line: &str, at: usize) -> Vec<String> {
    let part = |start: usize, count: usize| {
        let part: String = line.trim_end_matches('\r').chars().skip(start).take(count).collect();
        output::visible(&part.replace('\t', "    "))
    };
    let start = at.saturating_sub(CONTEXT_CHARS);
    let before = format!("{}{}", if start > 0 { "..." } else { "" }, part(start, at - start));
    let rest = if line.chars().skip(at).count() > CONTEXT_CHARS { "..." } else { "" };
    vec![
        format!("{before}{}{rest}", part(at, CONTEXT_CHARS)),
        format!("{}^", " ".repeat(output::width(&before))),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caret_accounts_for_tabs_wide_characters_and_long_lines() {
        assert_eq!(excerpt("?", 0), ["?", "^"]);
        assert_eq!(excerpt("\t'名' ?", 5), ["    '名' ?", "         ^"]);
        let long = excerpt(&format!("{0}?{0}", "x".repeat(500)), 500);
        assert_eq!((long[0].find('?'), long[1].find('^')), (Some(63), Some(63)));
    }
}
