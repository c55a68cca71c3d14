//! The representation of schedules in snapshots of format 3. Format 4 also stores the request hashes.

use std::sync::Arc;

use callboard_types::Millis;
use serde::{Deserialize, Serialize};

use super::{DedupState, Schedule, Schedules};

/// The schedule data from which all indices can be rebuilt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSchedules {
    last_number: u64,
    /// The schedules. They are shared with the state machine, so taking a snapshot does not copy them.
    schedules: Vec<Arc<Schedule>>,
    dedup: DedupState,
}

impl Schedules {
    /// Returns the hashes of applied requests, in the form that [`with_requests`](Self::with_requests) takes.
    pub(in crate::machine) fn requests(&self) -> Vec<(Millis, u128)> {
        self.requests.iter().collect()
    }

    pub(in crate::machine) fn with_requests(mut self, requests: Vec<(Millis, u128)>) -> Self {
        self.requests = requests.into_iter().collect();
        self
    }
}

impl From<&Schedules> for StoredSchedules {
    fn from(all: &Schedules) -> Self {
        let batches = all.batches.iter().cloned().collect();
        let removed = all.removed.iter().collect();
        Self {
            last_number: all.last_number,
            schedules: all.by_number.values().cloned().collect(),
            dedup: DedupState { batches, removed },
        }
    }
}

impl From<StoredSchedules> for Schedules {
    fn from(stored: StoredSchedules) -> Self {
        let DedupState { batches, removed: gone } = stored.dedup;
        let mut schedules = Self {
            last_number: stored.last_number,
            refusals: batches.iter().map(|(_, refusals)| refusals.len()).sum(),
            batches: batches.into_iter().collect(),
            removed: gone.into_iter().collect(),
            ..Self::default()
        };
        let mut system: Arc<str> = "".into();
        for schedule in stored.schedules {
            let mut schedule = Arc::unwrap_or_clone(schedule);
            // Share one copy of each system name, as the original state did.
            if schedule.system != system {
                let entry = schedules.names.get_key_value(&schedule.system);
                system = entry
                    .map_or_else(|| Arc::clone(&schedule.system), |(name, _)| Arc::clone(name));
            }
            schedule.system = Arc::clone(&system);
            schedules.put(None, schedule);
        }
        schedules
    }
}
