//! Notices a restart that loses a field of the input, as after a rollback to code that does not know the field.
//!
//! Only the top level is compared, because a nested object is often a map whose entries come and go.

use serde_json::{Map, Value as Json};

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
    let Some((old, new)) = fields_of(old).zip(fields_of(new)) else { return };
    let is_dropped = |(name, value): &(&String, &Json)| !new.contains_key(*name) && !is_zero(value);
    if let Some((name, _)) = old.iter().find(is_dropped) {
        let text = format!(
            "after a deploy, a restart has dropped the field {name:?} of the input. Unless the function has cleared it, the \
             code lacks that field, and its value is lost"
        );
        warn(cx, state, "FIELD_NOT_RESTORED", text);
    }
}

fn fields_of(input: &Value) -> Option<Map<String, Json>> {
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
