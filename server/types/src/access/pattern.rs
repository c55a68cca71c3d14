//! Patterns in access rules: exact text or a prefix that ends in `*`, optionally with placeholders for the caller's
//! claims.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Claim, Part, Principal};
use crate::{
    actor_id::check_field,
    error::{CallError, ErrorKind},
};

/// The character that encloses a placeholder in the stored form. Braces cannot be used, because rules from older
/// releases may contain them as literal text. No release accepts NUL in a pattern.
const DELIMITER: char = '\0';
/// The placeholder for the caller's name without its prefix. For the caller `jwt:alice`, its value is `alice`.
const SUBJECT: &str = "subject";
/// The start of a placeholder for a claim.
const CLAIM: &str = "claim:";

/// A pattern that matches systems, types, actor keys, actions or principals.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Pattern(String);

/// One placeholder of a pattern, and the text after it.
struct Placeholder<'a> {
    name: &'a str,
    suffix: &'a str,
    /// The character that ends the placeholder's value, such as `:` in `{subject}:*`. `None` if the pattern has no `*`
    /// or other placeholder after `suffix`.
    separator: Option<char>,
}

/// Why a placeholder cannot match for a caller.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unresolved<'a> {
    #[error("the caller has no value for {{{0}}}")]
    Missing(&'a str),
    #[error("the caller's value for {{{0}}} contains the separator {1:?}")]
    HasSeparator(&'a str, char),
}

impl Pattern {
    /// Parses a pattern in which braces are literal text. An empty string means `*`.
    ///
    /// # Errors
    /// The text is too long, or has a `*` before its end.
    pub fn literal(field: &str, text: &str, bytes_max: usize) -> Result<Self, CallError> {
        check_field(field, text, bytes_max + 1)?;
        let stem = text.strip_suffix('*').unwrap_or(text);
        if stem.contains('*') {
            let text = format!(
                "the `{field}` pattern may contain a * only at its end, where it matches any suffix"
            );
            return Err(invalid(field, text));
        }
        Ok(if text.is_empty() { Self::any() } else { Self(text.to_owned()) })
    }

    /// Converts `{subject}` and `{claim:NAME}` in a literal pattern into placeholders.
    ///
    /// # Errors
    /// A placeholder has no claim name, or lacks the separator that ends its value.
    pub fn with_placeholders(&self, field: &str) -> Result<Self, CallError> {
        let mut stored = String::new();
        let mut rest = self.0.as_str();
        while let Some((before, name, after)) = next_placeholder(rest) {
            if name == CLAIM {
                return Err(invalid(
                    field,
                    format!(
                        "the `{field}` pattern has a {{claim:}} without a name; write \
                    {{claim:NAME}}"
                    ),
                ));
            }
            if after == "*" || next_placeholder(after).is_some_and(|next| next.0.is_empty()) {
                let text = format!(
                    "the `{field}` pattern needs a separator after {{{name}}}, as in {{{name}}}:*. Without a \
                     separator, a caller whose value is \"al\" would also match names that belong to \"alice\""
                );
                return Err(invalid(field, text));
            }
            stored.push_str(&format!("{before}{DELIMITER}{name}{DELIMITER}"));
            rest = after;
        }
        Ok(Self(stored + rest))
    }

    /// Returns the pattern that matches everything.
    #[must_use]
    pub fn any() -> Self {
        Self("*".to_owned())
    }

    /// Returns the stored form, which is the text itself unless it has placeholders.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the text before a final `*`, if there is one.
    #[must_use]
    pub fn stem(&self) -> Option<&str> {
        self.0.strip_suffix('*')
    }

    /// Returns true if the pattern has placeholders, so that its matches depend on the caller.
    #[must_use]
    pub fn has_placeholders(&self) -> bool {
        self.0.contains(DELIMITER)
    }

    /// Returns true if the pattern has literal text that looks like a placeholder.
    pub(super) fn looks_like_placeholder(&self) -> bool {
        next_placeholder(&self.0).is_some()
    }

    /// Returns true if the pattern matches this text for this caller.
    #[must_use]
    pub fn matches(&self, text: &str, caller: &Principal) -> bool {
        if self.has_placeholders() {
            return self.match_placeholders(text, caller).is_some();
        }
        self.stem().map_or(self.0 == text, |stem| text.starts_with(stem))
    }

    /// Returns true if the pattern matches every name in `part`. Used for allow rules.
    pub(super) fn covers(&self, part: Part<'_>, caller: &Principal) -> bool {
        match part {
            Part::One(text) => self.matches(text, caller),
            Part::All(start) => self.stem().is_some() && self.matches(start, caller),
        }
    }

    /// Returns true if the pattern may match at least one name in `part`. Used for deny rules. If the caller has no
    /// usable value for a placeholder, the rest of the pattern is treated as `*`, so that the rule errs towards
    /// denying.
    pub(super) fn overlaps(&self, part: Part<'_>, caller: &Principal) -> bool {
        let prefix = self.0.split_once(DELIMITER).map(|(prefix, _)| prefix).or(self.stem());
        match (part, prefix) {
            (Part::One(text), Some(prefix)) if self.unresolved(caller).is_some() => {
                text.starts_with(prefix)
            }
            (Part::One(text), _) => self.matches(text, caller),
            (Part::All(start), Some(prefix)) => {
                prefix.starts_with(start) || start.starts_with(prefix)
            }
            (Part::All(start), None) => self.0.starts_with(start),
        }
    }

    /// Returns the text before the first placeholder, and the placeholders.
    fn placeholders(&self) -> (&str, impl Iterator<Item = Placeholder<'_>>) {
        let is_prefix = self.stem().is_some();
        let mut parts = self.stem().unwrap_or(&self.0).split(DELIMITER).peekable();
        let prefix = parts.next().unwrap_or_default();
        let placeholders = std::iter::from_fn(move || {
            let name = parts.next()?;
            let suffix = parts.next()?;
            let more_follows = is_prefix || parts.peek().is_some();
            let separator = suffix.chars().next().filter(|_| more_follows);
            Some(Placeholder { name, suffix, separator })
        });
        (prefix, placeholders)
    }

    /// Matches a text against a pattern with placeholders.
    ///
    /// A placeholder's value ends at the first separator, so that one text cannot match for two different values. For
    /// example, with `{subject}:*`, the text `a:b:c` matches for the subject `a`, but not for the subject `a:b`.
    fn match_placeholders(&self, text: &str, caller: &Principal) -> Option<()> {
        let (prefix, placeholders) = self.placeholders();
        let mut rest = text.strip_prefix(prefix)?;
        for Placeholder { name, suffix, separator } in placeholders {
            let end = match separator {
                Some(separator) => rest.find(separator)?,
                None => rest.strip_suffix(suffix)?.len(),
            };
            let (value, after) = rest.split_at(end);
            if value.is_empty() || !values(name, caller)?.any(|own| own == value) {
                return None;
            }
            rest = after.strip_prefix(suffix)?;
        }
        Some(())
    }

    /// Returns the first placeholder for which the caller has no value, or has a value that cannot match.
    pub(super) fn unresolved(&self, caller: &Principal) -> Option<Unresolved<'_>> {
        self.placeholders().1.find_map(|Placeholder { name, separator, .. }| {
            let Some(mut values) = values(name, caller) else {
                return Some(Unresolved::Missing(name));
            };
            values.find_map(|value| match separator {
                _ if value.is_empty() => Some(Unresolved::Missing(name)),
                Some(it) if value.contains(it) => Some(Unresolved::HasSeparator(name, it)),
                _ => None,
            })
        })
    }
}

/// Formats the pattern as users write it.
impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.split(DELIMITER).enumerate().try_for_each(|(position, part)| match position % 2 {
            0 => f.write_str(part),
            _ => write!(f, "{{{part}}}"),
        })
    }
}

/// Returns the caller's values for a placeholder, or `None` if the caller lacks the claim.
pub(crate) fn values<'a>(
    name: &str,
    caller: &'a Principal,
) -> Option<impl Iterator<Item = &'a str> + use<'a>> {
    let (subject, claimed) = match name.strip_prefix(CLAIM) {
        Some(claim) => (None, caller.claims.get(claim).and_then(Claim::values)?),
        None => (Some(caller.name.split_once(':')?.1), &[][..]),
    };
    Some(subject.into_iter().chain(claimed.iter().map(String::as_str)))
}

/// Splits a text at its first placeholder into the text before it, its name, and the text after it.
fn next_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices('{').find_map(|(start, _)| {
        let (name, after) = text[start + 1..].split_once('}')?;
        (name == SUBJECT || name.starts_with(CLAIM)).then_some((&text[..start], name, after))
    })
}

fn invalid(field: &str, text: String) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, text).with("field", field)
}
