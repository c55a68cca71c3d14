//! Validates subjects, and compares those that may have wildcards.

use crate::error::{Error, Result};

/// Returns true if some subject matches both patterns.
pub(super) fn overlap(a: &str, b: &str) -> bool {
    let mut others = b.split('.');
    for token in a.split('.') {
        match (token, others.next()) {
            (">", Some(_)) | (_, Some(">")) => return true,
            (token, Some(other)) if token == other || token == "*" || other == "*" => {}
            _ => return false,
        }
    }
    others.next().is_none()
}

pub(super) fn check_subject(field: &str, text: &str, forbidden: &[char]) -> Result<()> {
    let is_invalid = |c: &char| c.is_whitespace() || c.is_control() || forbidden.contains(c);
    let problem = match text.chars().find(is_invalid) {
        Some(character) => format!("must not contain {character:?}"),
        None if text.split('.').any(str::is_empty) => "is empty or has an empty token".into(),
        None => return Ok(()),
    };
    Err(Error::Definition(format!("{field}: {text:?} {problem}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_as_on_the_server() {
        for (a, b, expected) in [
            ("a.*.c", "a.b.c", true),
            ("a.>", "*.b.c", true),
            ("a.>", "a", false),
            ("a.*", "a.b.c", false),
            ("a.b", "a.bc", false),
        ] {
            assert_eq!([overlap(a, b), overlap(b, a)], [expected; 2], "{a} {b}");
        }
    }
}
