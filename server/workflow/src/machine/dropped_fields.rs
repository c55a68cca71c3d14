//! Notices a restart that loses a field of the input, as after a rollback to code that does not know the field.
//!
//! The node cannot tell such a field from an entry that the function has removed from a map, so it checks only the first
//! restart on other code.

use serde_json::Value as Json;

use super::lifecycle::warn;
use crate::{context::Context, state::RunState, value::Value};

/// `build` identifies the code that has restarted the run.
pub(super) fn check(
    cx: &mut Context<'_>,
    state: &mut RunState,
    build: u32,
    [old, new]: [&Value; 2],
) {
    if std::mem::replace(&mut state.input_build, build) == build {
        return;
    }
    let Some((old, new)) = parse(old).zip(parse(new)) else { return };
    if let Some(name) = find_dropped(&old, &new) {
        let text = format!(
            "after a deploy, a restart has dropped the field {name:?} of the input, or one inside it. Unless the function has \
             cleared it, the code lacks that field, and its value is lost"
        );
        warn(cx, state, "FIELD_NOT_RESTORED", text);
    }
}

/// Returns the outermost name, because callers can read warnings, and the keys of a nested map are data. The parser limits
/// the depth of this recursion.
fn find_dropped<'a>(old: &'a Json, new: &Json) -> Option<&'a String> {
    match (old, new) {
        (Json::Object(old), Json::Object(new)) => {
            old.iter().find_map(|(name, value)| match new.get(name) {
                Some(kept) => find_dropped(value, kept).and(Some(name)),
                None => (!is_zero(value)).then_some(name),
            })
        }
        (Json::Array(old), Json::Array(new)) if old.len() == new.len() => {
            old.iter().zip(new).find_map(|(old, new)| find_dropped(old, new))
        }
        _ => None,
    }
}

fn parse(input: &Value) -> Option<Json> {
    input.is_json().then(|| serde_json::from_slice(&input.0.data).ok())?
}

fn is_zero(value: &Json) -> bool {
    match value {
        Json::Null => true,
        Json::Bool(it) => !it,
        Json::Number(it) => it.as_f64() == Some(0.0),
        Json::String(it) => it.is_empty(),
        Json::Array(it) => it.is_empty(),
        Json::Object(it) => it.is_empty(),
    }
}
