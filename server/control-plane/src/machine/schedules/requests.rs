//! Idempotent schedule changes, which are applied at most once per request id.
//!
//! A caller whose reply was lost retries with the same request id, possibly long after the first attempt was applied.
//! By then the schedule may have fired or been deleted, and its name may belong to another schedule.

use callboard_types::{CallError, ErrorKind, Millis};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    Schedules,
    change::{ChangeResult, Create, ScheduleName, Update},
};

/// The command version that adds request ids to schedule changes.
pub(crate) const REQUESTS_VERSION: u32 = 4;
/// The command version that allows a request to replace a schedule.
pub(crate) const SETTING_VERSION: u32 = 6;

/// A change that is applied at most once per request id. This type is encoded in commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotent<T> {
    /// A hash of the request id.
    pub request: u128,
    /// The change.
    pub change: T,
}

/// Tags that distinguish create requests from delete requests. They are part of hashes that are stored in snapshots.
const CREATED: u8 = 1;
const DELETED: u8 = 2;

impl Schedules {
    /// Returns true if the request created a schedule, whether or not the schedule still exists.
    #[must_use]
    pub fn was_created(&self, system: &str, name: &str, request: u128) -> bool {
        self.requests.contains(hash(CREATED, system, name, request))
    }
}

impl Idempotent<Create> {
    /// Creates the schedule. If `replace` is true, an existing schedule with the same name is replaced. A retry changes
    /// nothing and returns the schedule that currently has the name, if there is one.
    pub(super) fn run(self, all: &mut Schedules, now: Millis, replace: bool) -> ChangeResult {
        let Self { request, change } = self;
        let hash = hash(CREATED, &change.system, &change.name, request);
        if all.requests.contains(hash) {
            return Ok(all.get(&change.system, &change.name).cloned());
        }
        if change.first.is_none() {
            return Err(never_fires());
        }
        let replaces = replace && all.get(&change.system, &change.name).is_some();
        let schedule = if replaces { change.replace(all, now)? } else { change.run(all, now)? };
        all.requests.insert(now, hash);
        Ok(schedule)
    }
}

impl Create {
    /// Replaces the spec of the existing schedule with this name. Also pauses or resumes it, according to `paused`.
    fn replace(self, all: &mut Schedules, now: Millis) -> ChangeResult {
        let Self { system, name, spec, first, paused, .. } = self;
        let schedule_name = ScheduleName { system, name };
        Update { schedule: schedule_name.clone(), spec, first, if_generation: 0 }
            .run(all, now, true)?;
        schedule_name.edit(all, |schedule| {
            if schedule.paused_at().is_some() != paused {
                schedule.details().paused_at = paused.then_some(now);
            }
            Ok(())
        })
    }
}

impl Idempotent<ScheduleName> {
    pub(super) fn run(self, all: &mut Schedules, now: Millis) {
        let Self { request, change } = self;
        let hash = hash(DELETED, &change.system, &change.name, request);
        if !all.requests.contains(hash) {
            change.delete(all);
            all.requests.insert(now, hash);
        }
    }
}

fn hash(what: u8, system: &str, name: &str, request: u128) -> u128 {
    let request = request.to_le_bytes();
    xxh3_128(&[&[what], &request[..], system.as_bytes(), &[0], name.as_bytes()].concat())
}

/// Returns the error for a schedule that would never fire. The proposer cannot reject such a request by itself: it may
/// be a late retry of a request that succeeded, and only the state machine can tell.
pub fn never_fires() -> CallError {
    let text = "the schedule would never fire; nothing was done";
    CallError::new(ErrorKind::InvalidArgument, text)
}
