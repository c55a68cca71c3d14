//! The attempts that hosts report, although the run has not stored their start.

use std::collections::BTreeMap;

use callboard_proto::host::v1::StepUpdate;
use callboard_types::limits;
use prost::Message as _;

use super::history::History;

/// The maximum total size of a run's unclaimed updates, in bytes.
const UNCLAIMED_BYTES_MAX: usize = 4 * limits::PAYLOAD_BYTES_MAX;

/// The first attempts whose start was never stored. The next request for such a step takes the attempt over.
#[derive(Debug, Default)]
pub(super) struct Unclaimed {
    updates: BTreeMap<String, StepUpdate>,
    /// The number of a crashed execution that may have started an eager step.
    pub(super) eager_execution: Option<u32>,
}

impl Unclaimed {
    pub(super) fn is_empty(&self) -> bool {
        self.updates.is_empty() && self.eager_execution.is_none()
    }

    /// Drops the repeated reports of operations that have ended.
    pub(super) fn retain_new(&mut self, history: &History) {
        self.updates.retain(|name, _| history.get(name).is_none());
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.updates.contains_key(name)
    }

    pub(super) fn take(&mut self, name: &str) -> Option<StepUpdate> {
        self.updates.remove(name)
    }

    /// Drops an update for which there is no room.
    pub(super) fn add(&mut self, mut update: StepUpdate) {
        let bytes: usize = self.updates.values().map(StepUpdate::encoded_len).sum();
        if self.updates.len() >= limits::RUN_PENDING_MAX || bytes > UNCLAIMED_BYTES_MAX {
            return;
        }
        if let Some(earlier) = self.take(&update.name) {
            update.checkpoint = update.checkpoint.or(earlier.checkpoint);
            update.report = update.report.or(earlier.report);
        }
        self.updates.insert(update.name.clone(), update);
    }
}
