//! Constructors for the errors that several modules return.

use std::fmt::Display;

use callboard_types::{CallError, ErrorKind};

pub(crate) type Result<T, E = CallError> = std::result::Result<T, E>;

/// The number of characters that an error quotes from a value, or from each side of a position.
const EXCERPT_CHARS_MAX: usize = 40;

pub(crate) fn invalid_query(message: impl Into<String>) -> CallError {
    CallError::new(ErrorKind::InvalidQuery, message)
}

pub(crate) fn invalid_argument(message: impl Into<String>) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, message)
}

pub(crate) fn over_budget(message: impl Into<String>) -> CallError {
    CallError::new(ErrorKind::ScanBudgetExceeded, message)
}

/// Returns an error that shows the line, the column and the surroundings of the byte offset `at`.
pub(crate) fn error_at(text: &str, at: usize, message: impl Display) -> CallError {
    let (before, after) = text.split_at_checked(at).unwrap_or((text, ""));
    let line = before.matches('\n').count() + 1;
    let before = before.rsplit('\n').next().unwrap_or_default().trim_start_matches('\u{feff}');
    let column = before.chars().count() + 1;
    let before = before.chars().skip(column.saturating_sub(EXCERPT_CHARS_MAX));
    let after = after.lines().next().unwrap_or_default().chars().take(EXCERPT_CHARS_MAX);
    let excerpt: String =
        before.chain(after).map(|it| if it.is_control() { ' ' } else { it }).collect();
    invalid_query(format!("{message} (line {line}, column {column}, in `{}`)", excerpt.trim()))
        .with("line", line)
        .with("column", column)
}

/// Adds the name of the declaration that an error is about.
pub(crate) fn within(context: impl Display, mut error: CallError) -> CallError {
    error.message = format!("{context}: {}", error.message);
    error
}

/// Shortens a text for an error message.
pub(crate) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
