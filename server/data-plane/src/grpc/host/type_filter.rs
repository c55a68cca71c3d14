//! Parses a host's label "callboard.types", which selects the registered types that the host runs.

use std::collections::HashSet;

use callboard_types::{CallError, actor_id::check_name};

use super::protocol_error;

/// The maximum length of the label, in bytes.
const LABEL_BYTES_MAX: usize = 64 * 1_024;

#[derive(Debug, Default)]
pub(super) struct TypeFilter {
    /// The types to run. Empty means all types.
    only: HashSet<String>,
    /// The types not to run, even if they are in `only`.
    except: HashSet<String>,
}

impl TypeFilter {
    pub(super) fn parse(label: &str) -> Result<Self, CallError> {
        if label.len() > LABEL_BYTES_MAX {
            let error = protocol_error("the host's label \"callboard.types\" is too long");
            return Err(error.with("limit", LABEL_BYTES_MAX));
        }
        let mut filter = Self::default();
        for entry in label.split(',').map(unquote).filter(|entry| !entry.is_empty()) {
            let (names, name) = match entry.strip_prefix('!') {
                Some(name) => (&mut filter.except, unquote(name)),
                None => (&mut filter.only, entry),
            };
            check_name("type", name).map_err(|error| {
                protocol_error(format!(
                    "the host's label \"callboard.types\" must be a list such as Render,Encode or !Render,!Encode: {}",
                    error.message
                ))
            })?;
            names.insert(name.to_owned());
        }
        Ok(filter)
    }

    /// Returns true if the host is reserved for the listed types.
    pub(super) fn is_dedicated(&self) -> bool {
        !self.only.is_empty()
    }

    pub(super) fn runs(&self, name: &str) -> bool {
        (self.only.is_empty() || self.only.contains(name)) && !self.except.contains(name)
    }
}

/// Removes spaces, and the quotes that environment files leave around a value.
fn unquote(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'')
}
