//! Reads the description of a principal in whose name an admin makes a request.

use std::sync::Arc;

use callboard_types::{
    CallError, ErrorKind,
    access::{ANONYMOUS, Principal},
    queries::RUN_AS_ENTRY,
};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::jwt::{GROUP, claims_of};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Description {
    principal: String,
    groups: Vec<String>,
    claims: Map<String, Value>,
}

/// Parses a principal's name, or a JSON object with the fields `principal`, `groups` and `claims`.
///
/// # Errors
/// Returns `InvalidArgument` if the text is malformed.
pub fn described_principal(text: &str) -> Result<Principal, CallError> {
    let invalid = |why: &str| {
        CallError::new(ErrorKind::InvalidArgument, format!("{RUN_AS_ENTRY} is invalid: {why}"))
    };
    let text = text.trim();
    let description = match text.starts_with('{') {
        true => serde_json::from_str(text).map_err(|error| invalid(&error.to_string()))?,
        false => Description { principal: text.to_owned(), ..Description::default() },
    };
    let name = description.principal.trim();
    let has_kind = name.split_once(':').is_some_and(|(kind, subject)| {
        ["jwt", "key", "cert"].contains(&kind) && !subject.is_empty()
    });
    if !has_kind && name != ANONYMOUS {
        return Err(invalid("write the principal with its kind, such as jwt:ada or key:web"));
    }
    let group = |name: &String| format!("{GROUP}{}", name.strip_prefix(GROUP).unwrap_or(name));
    Ok(Principal {
        name: name.to_owned(),
        groups: description.groups.iter().map(group).collect(),
        claims: Arc::new(claims_of(&description.claims)),
        ..Principal::default()
    })
}
