//! The status that a function sets. It is not in the journal, because each replay sets it again.

use callboard_types::limits;
use serde::{Deserialize, Serialize};

use super::lifecycle::warn;
use crate::{
    context::Context,
    state::{Blocked, RunState},
    value::{JsonText, Value, is_default},
};

/// The stored facts beside [`RunState::custom_status`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredStatus {
    /// How often the function had set a status by then.
    pub(super) count: u64,
    /// The value, unless it is JSON.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) binary: Option<Value>,
    /// The build that has set it, if a replay on that build must set the same value.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) build: Option<u32>,
}

/// The statuses of one execution. Those that a replay repeats are held back, so that callers never see an earlier one.
#[derive(Debug, Default)]
pub(super) struct CustomStatus {
    count: u64,
    unstored: Option<(Option<JsonText>, StoredStatus)>,
}

impl CustomStatus {
    /// `json` is the JSON form of a protobuf value. `is_repeatable` is false while a decision is not stored.
    pub(super) fn set(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        value: Value,
        json: Option<String>,
        is_repeatable: bool,
    ) -> Result<(), Box<Blocked>> {
        let size = value.0.data.len();
        if size > limits::CUSTOM_STATUS_BYTES_MAX || value.check_size().is_err() {
            let limit = limits::CUSTOM_STATUS_BYTES_MAX;
            let text = format!(
                "the custom status has {size} bytes, over the limit of {limit}; deploy code that sets a smaller one"
            );
            return Err(Blocked::new("VALUE_TOO_LARGE", text));
        }
        let text =
            if value.is_json() { String::from_utf8(value.0.data.to_vec()).ok() } else { json };
        let json =
            text.filter(|it| it.len() <= limits::PAYLOAD_BYTES_MAX / 4).and_then(JsonText::new);
        let is_covered = value.0.content_type.is_empty() || value.is_json() && json.is_some();
        self.count += 1;
        let binary = (!is_covered).then_some(value);
        // A proxy can change the order of the requests.
        let build = (is_repeatable && !cx.is_proxied).then_some(cx.build);
        self.unstored = Some((json, StoredStatus { count: self.count, binary, build }));
        if self.count > state.stored_status.count {
            self.store(cx, state);
        }
        Ok(())
    }

    /// Warns if a replay has just set another value in place of the stored one. That reveals a difference in any variable
    /// that the status shows, whatever its cause.
    pub(super) fn check_replay(&self, cx: &mut Context<'_>, state: &mut RunState) {
        let Some((json, status)) = &self.unstored else { return };
        let stored = &state.stored_status;
        if status.count != stored.count || status.build.is_none() || status.build != stored.build {
            return;
        }
        let mut values = json.iter().zip(&state.custom_status);
        if values.any(|(new, old)| !new.has_same_value(old)) {
            let text = "a replay has set another custom status than the first execution. Unless a deploy has changed it, look \
                        for random values, the clock or unordered sets outside steps, and for variables that a step changes";
            warn(cx, state, "STATUS_CHANGED", text.into());
        }
    }

    /// Stores the latest status. Call it when the replay is over, because changed code may have set fewer statuses.
    pub(super) fn store(&mut self, cx: &mut Context<'_>, state: &mut RunState) {
        let Some((json, status)) = self.unstored.take() else { return };
        cx.changes.must_save |=
            json != state.custom_status || status.binary != state.stored_status.binary;
        state.custom_status = json;
        state.stored_status = status;
    }
}
