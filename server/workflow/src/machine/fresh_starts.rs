//! Notices a step that has run twice, because its host did not report the first start before the next execution began.

use callboard_proto::host::v1::StepUpdate;
use serde::{Deserialize, Serialize};

use super::{execution_number, lifecycle::warn};
use crate::{
    context::Context,
    pending::Pending,
    state::RunState,
    value::{digest, is_default},
};

/// The number of starts that are remembered after each interruption, and in total.
const STARTS_MAX: usize = 16;
/// The execution numbers that a new owner skips, because the last one may have used them without a commit.
const SKIPPED_NUMBERS: u32 = 16;
const KEY_BYTES: usize = 8;

/// The first steps that have begun after an interruption. The interrupted execution may have begun them too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FreshStarts {
    /// A hash of each step's token and name, with the number of the execution that has begun it.
    #[serde(skip_serializing_if = "is_default")]
    steps: Vec<(String, u32)>,
    /// The execution numbers that were skipped.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) skipped: u32,
    /// The number of further starts to remember.
    #[serde(skip)]
    wanted: usize,
}

impl FreshStarts {
    /// Call it for a run that was active when its last owner lost it.
    pub(super) fn on_loaded(&mut self) {
        self.skipped = self.skipped.wrapping_add(SKIPPED_NUMBERS);
        self.on_interrupted();
    }

    pub(super) fn on_interrupted(&mut self) {
        self.wanted = STARTS_MAX;
    }

    /// Returns true until a step has begun. The host must ask for that one, so that a report can still prevent it.
    pub(super) fn awaits_first(&self) -> bool {
        self.wanted == STARTS_MAX
    }

    /// Call it when an attempt of a step begins.
    pub(super) fn add(&mut self, token: &str, step: &Pending) {
        if self.wanted == 0 || step.attempts > 1 {
            return;
        }
        self.wanted -= 1;
        let key = key_of(token, &step.name);
        self.steps.retain(|it| it.0 != key);
        self.steps.push((key, step.execution));
        self.steps.drain(..self.steps.len().saturating_sub(STARTS_MAX));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.skipped == 0
    }
}

/// Warns if the update is that of an attempt which the run does not know, and has therefore begun again.
pub(super) fn check(cx: &mut Context<'_>, state: &mut RunState, update: &StepUpdate) {
    let steps = &state.fresh_starts.steps;
    let is_attempt = update.attempt == 1 && !update.missed && update.unstarted.is_empty();
    if steps.is_empty() || !is_attempt || state.stragglers.contains(update) {
        return;
    }
    let key = key_of(&update.token, &update.name);
    if steps.iter().any(|it| it.0 == key && execution_number::precedes(update.execution, it.1)) {
        let text = format!(
            "the step {:?} has begun twice, because its host could not report the first start in time after an interruption. \
             Both had the same idempotency key. Check its effect",
            update.name
        );
        warn(cx, state, "STEP_REPEATED", text);
    }
}

fn key_of(token: &str, name: &str) -> String {
    let mut key = digest(&[token, name]);
    key.truncate(KEY_BYTES);
    key
}
