//! Subjects and routing keys that depend on the emitted event.

use serde::Deserialize;

use crate::{
    error::SendError,
    event::{Outgoing, RESERVED_METADATA},
};

/// Text with the placeholders `{key}`, `{type}` and `{metadata.NAME}`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Template(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Key,
    Type,
    Metadata(String),
}

impl TryFrom<String> for Template {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let invalid = || {
            format!(
                "{text:?} may contain only the placeholders {{key}}, {{type}} and {{metadata.NAME}}"
            )
        };
        let mut parts = Vec::new();
        let mut rest = text.as_str();
        while let Some((before, after)) = rest.split_once('{') {
            let (name, after) = after.split_once('}').ok_or_else(invalid)?;
            parts.push(Part::Text(before.to_owned()));
            parts.push(match name.trim() {
                "key" => Part::Key,
                "type" => Part::Type,
                name => Part::Metadata(name.strip_prefix("metadata.").ok_or_else(invalid)?.into()),
            });
            rest = after;
        }
        parts.push(Part::Text(rest.to_owned()));
        Ok(Self(parts))
    }
}

impl Template {
    /// Fails if a placeholder never has a value, so that every event would be rejected.
    pub(crate) fn check(&self) -> Result<(), String> {
        for part in &self.0 {
            let Part::Metadata(name) = part else { continue };
            let lower = name.to_ascii_lowercase();
            if name.is_empty()
                || lower.starts_with("callboard-")
                || RESERVED_METADATA.contains(&&*lower)
            {
                return Err(format!(
                    "{{metadata.{name}}} never has a value; use {{key}}, or an entry that the actor sets"
                ));
            }
        }
        Ok(())
    }

    /// Fills in the placeholders. Separators, wildcards and spaces are percent-encoded, so a value stays one token.
    pub(crate) fn render(&self, event: &Outgoing) -> Result<String, SendError> {
        let mut text = String::new();
        for part in &self.0 {
            let (name, value) = match part {
                Part::Text(literal) => {
                    text.push_str(literal);
                    continue;
                }
                Part::Key => ("key", Some(&event.key)),
                Part::Type => ("type", Some(&event.actor_type)),
                Part::Metadata(name) => (name.as_str(), event.headers.get(name)),
            };
            let value = value.filter(|value| !value.is_empty()).ok_or_else(|| {
                SendError::Rejected(format!("the event has no value for the placeholder {name:?}"))
            })?;
            push_token(&mut text, value);
        }
        Ok(text)
    }
}

fn push_token(text: &mut String, value: &str) {
    for character in value.chars() {
        if character.is_control() || character.is_whitespace() || ".*>#%".contains(character) {
            text.extend(character.to_string().bytes().map(percent_encoding::percent_encode_byte));
        } else {
            text.push(character);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_cannot_add_tokens_or_wildcards_to_a_subject() {
        let template = Template::try_from("orders.{key}.paid".to_owned()).unwrap();
        let event = Outgoing { key: "é.> \r\n".into(), ..Outgoing::default() };
        assert_eq!(template.render(&event).unwrap(), "orders.é%2E%3E%20%0D%0A.paid");
        assert!(matches!(template.render(&Outgoing::default()), Err(SendError::Rejected(_))));
    }
}
