//! The actions, queries and workflows that a type offers as tools of the MCP endpoint.

use serde::{Deserialize, Serialize};

use crate::{
    CallError, ErrorKind,
    access::{Principal, placeholder_values},
    annotations::JsonSchemas,
};

/// The suffix of the tool that reads the status of a workflow's run.
pub const STATUS_SUFFIX: &str = "_status";
/// The suffix of the tool that cancels a workflow's run.
pub const CANCEL_SUFFIX: &str = "_cancel";
/// The placeholder for the text that a tool's caller supplies.
const KEY: &str = "key";

/// One tool. It is part of a Raft command, so changing a field requires a new command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tool {
    /// The name within the system.
    pub name: String,
    /// The description, or empty for the comment of the protobuf method.
    pub description: String,
    /// The text of a [`KeyPattern`].
    pub key: String,
    /// The action as this release defines it, or `None` for a query. The type's own definition is that of the latest
    /// registration, which may be a canary's or an old host's.
    pub action: Option<ToolAction>,
}

/// The signature of a tool's action. For a workflow, it is that of the action `run`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ToolAction {
    /// The full name of the argument's protobuf message, or empty.
    pub input_type: String,
    /// The full name of the reply's protobuf message, or empty.
    pub output_type: String,
    /// The schemas of a JSON action.
    pub schemas: JsonSchemas,
    /// True if the action changes nothing.
    pub read_only: bool,
}

/// The pattern from which a tool's caller gets an actor's key, such as `{subject}:{key}`.
#[derive(Clone, Debug)]
pub struct KeyPattern {
    prefix: String,
    /// The name of each placeholder, and the text after it.
    placeholders: Vec<(String, String)>,
}

impl KeyPattern {
    /// Parses a pattern. An empty text means `{key}`.
    ///
    /// # Errors
    /// Returns the broken rule. The rules keep the keys of different callers apart.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = if text.is_empty() { "{key}" } else { text };
        let mut pieces = text.split('{');
        let prefix = pieces.next().unwrap_or_default().to_owned();
        let mut placeholders: Vec<(String, String)> = Vec::new();
        for piece in pieces {
            let (name, suffix) = piece.split_once('}').ok_or("a brace is not closed")?;
            let is_claim = name.strip_prefix("claim:").is_some_and(|claim| !claim.is_empty());
            if !is_claim && name != "subject" && name != KEY {
                return Err(format!(
                    "{{{name}}} is not a placeholder; use {{subject}}, {{claim:NAME}} or {{key}}"
                ));
            }
            match placeholders.last() {
                Some((last, _)) if last == KEY => {
                    return Err("{key} must be the last placeholder".into());
                }
                Some((_, between)) if between.is_empty() => {
                    return Err("placeholders need a separator, as in {subject}:{key}".into());
                }
                _ => placeholders.push((name.to_owned(), suffix.to_owned())),
            }
        }
        Ok(Self { prefix, placeholders })
    }

    /// Returns true if the tool's caller supplies a part of the key.
    #[must_use]
    pub fn takes_key(&self) -> bool {
        self.placeholders.last().is_some_and(|(name, _)| name == KEY)
    }

    /// Returns the texts before and after the part that the caller supplies. Without such a part, the first is the key.
    ///
    /// # Errors
    /// Returns `PermissionDenied` if the caller does not have exactly one usable value for a placeholder.
    pub fn around_key(&self, caller: Option<&Principal>) -> Result<(String, &str), CallError> {
        let mut before = self.prefix.clone();
        for (at, (name, suffix)) in self.placeholders.iter().enumerate() {
            if name == KEY {
                return Ok((before, suffix));
            }
            // With a separator inside a value, two callers could reach the same key.
            let separator = suffix.chars().next().filter(|_| at + 1 < self.placeholders.len());
            let values = caller.and_then(|caller| placeholder_values(name, caller));
            let mut values = values.into_iter().flatten();
            let problem = match (values.next(), values.next()) {
                (None | Some(""), _) => "the caller has no such value. Sign in with a token".into(),
                (_, Some(_)) => "the caller has several such values".into(),
                (Some(value), None) => match separator.filter(|it| value.contains(*it)) {
                    Some(it) => format!("the caller's value contains the separator {it:?}"),
                    None => {
                        before.extend([value, suffix]);
                        continue;
                    }
                },
            };
            let text = format!("the tool's actor key is made from {{{name}}}, but {problem}");
            return Err(CallError::new(ErrorKind::PermissionDenied, text));
        }
        Ok((before, ""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn around(pattern: &str, name: &str) -> Option<(String, String)> {
        let caller = Principal { name: name.into(), ..Principal::default() };
        let pattern = KeyPattern::parse(pattern).unwrap();
        let (before, after) = pattern.around_key(Some(&caller)).ok()?;
        Some((before, after.to_owned()))
    }

    #[test]
    fn two_callers_never_reach_the_same_key() {
        assert_eq!(around("u/{subject}:{key}!", "jwt:a"), Some(("u/a:".into(), "!".into())));
        assert_eq!(around("{subject}:{key}", "jwt:a:b"), None);
        assert_eq!(around("{subject}", "jwt:a:b"), Some(("a:b".into(), String::new())));
        assert_eq!(around("{claim:org}:{key}", "jwt:a"), None);
        for ambiguous in ["{subject}{key}", "{key}:{subject}", "{user}", "{subject", "{claim:}"] {
            assert!(KeyPattern::parse(ambiguous).is_err(), "{ambiguous}");
        }
    }
}
