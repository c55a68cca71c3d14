//! The changes that can be applied to schedules. They are encoded in commands, so a variant is never removed, reordered
//! or changed.

use std::sync::Arc;

use callboard_types::{CallError, ErrorKind, Millis};
use serde::{Deserialize, Serialize};

use super::{
    NextTime, Schedule, Schedules, Spec, When, call_hash,
    delayed_calls::DELAYED_CALLS_VERSION,
    one_shot_hash,
    record::{Details, TRIGGERS_MAX, Trigger},
    requests::{Idempotent, REQUESTS_VERSION, SETTING_VERSION},
    unknown_schedule,
};
use crate::machine::command::ANNOTATIONS_VERSION;
use crate::machine::schedules::SCHEDULES_BYTES_MAX;

/// The command version that adds [`Change::Renew`], which restarts a schedule with an unchanged spec.
pub(crate) const RENEWAL_VERSION: u32 = 5;
/// The approximate size of a change or of its error, excluding names and specs, in bytes.
const CHANGE_BYTES: usize = 512;
/// The approximate size of the largest possible schedule, in bytes. The reply to a change contains the whole schedule,
/// whose size is unknown when the batch is built, so this size is assumed. A small underestimate is harmless, because a
/// batch uses only a quarter of the message size limit.
const REPLY_BYTES: usize = 28 * 1024;

/// The result of a change: the schedule after the change, or `None` if it was removed or the proposer does not need it.
pub type ChangeResult = Result<Option<Arc<Schedule>>, CallError>;

/// One change to a schedule. The proposer has already validated the spec and computed the times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Creates a schedule. Repeating the same change has no effect.
    Create(Create),
    /// Replaces a schedule's spec.
    Update(Update),
    /// Pauses a schedule.
    Pause(ScheduleName),
    /// Resumes a paused schedule.
    Resume(Resume),
    /// Fires a schedule once, in addition to its regular times.
    Trigger(ManualTrigger),
    /// Deletes a schedule.
    Delete(ScheduleName),
    /// Records that a firing has completed.
    Completion(Completion),
    /// Records occurrences that were too late to fire.
    MissedOccurrences(MissedOccurrences),

    // The following variants need command version 4.
    /// Creates a schedule, at most once per request id.
    CreateFor(Idempotent<Create>),
    /// Deletes a schedule, at most once per request id.
    DeleteFor(Idempotent<ScheduleName>),

    // The following variants need command version 5.
    /// Replaces a schedule's spec and restarts its timing from now, even if the spec is unchanged.
    Renew(Update),

    // The following variants need command version 6.
    /// Creates a schedule, or replaces the schedule with this name and restarts its timing from now. Applied at most
    /// once per request id.
    SetFor(Idempotent<Create>),

    // The following variants need command version 7.
    /// Creates a delayed call, at most once per request id.
    Later(Create),
    /// Records that a delayed call has completed. A hash of its action and argument is kept to detect retries.
    LaterCompletion(Completion),

    // The following variants need command version 12.
    /// Like `LaterCompletion`, but hashes a JSON argument by its value instead of its bytes.
    LaterCompletionByValue(Completion),
}

/// The parameters of a new schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Create {
    /// The schedule's system, which must exist.
    pub system: String,
    /// The schedule's name.
    pub name: String,
    /// The schedule's target and timing.
    pub spec: Spec,
    /// The first occurrence, or `None` if there is none.
    pub first: Option<NextTime>,
    /// True to create the schedule paused.
    pub paused: bool,
    /// True for a delayed call. The schedule's name is then derived from the call's request id, so that a retry within
    /// the outcome window does not run the call again.
    pub once: bool,
    /// The maximum number of schedules in the system.
    pub limit: u64,
}

/// A replacement of a schedule's spec.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The schedule to update.
    pub schedule: ScheduleName,
    /// The new spec.
    pub spec: Spec,
    /// The first occurrence of the new spec.
    pub first: Option<NextTime>,
    /// The generation that the schedule must have for the update to apply, or 0 for any generation.
    pub if_generation: u64,
}

/// Identifies a schedule by system and name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleName {
    /// The schedule's system.
    pub system: String,
    /// The schedule's name.
    pub name: String,
}

/// A request to resume a paused schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resume {
    /// The schedule to resume.
    pub schedule: ScheduleName,
    /// The generation from which the proposer computed `next`.
    pub generation: u64,
    /// The number of the occurrence from which the proposer computed `next`, or 0 if there was none.
    pub number: u64,
    /// The next occurrence.
    pub next: Option<NextTime>,
    /// The number of occurrences that were missed during the pause.
    pub missed: u64,
}

/// A manually triggered firing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualTrigger {
    /// The schedule to fire.
    pub schedule: ScheduleName,
    /// A hash of the trigger's request id.
    pub request: u128,
}

/// The completion of a firing. It has no effect unless the occurrence is pending.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Completion {
    /// The schedule's number.
    pub schedule: u64,
    /// The generation that the schedule had when it fired.
    pub generation: u64,
    /// The occurrence's number.
    pub number: u64,
    /// The time at which the call was sent to the actor.
    pub fired_at: Millis,
    /// The call's error message, or an empty string if the call succeeded.
    pub error: String,
    /// The next occurrence. It is ignored if this firing was triggered manually.
    pub next: Option<NextTime>,
    /// The number of occurrences that were missed because of this firing.
    pub missed: u64,
}

/// Occurrences that did not fire in time. The change has no effect unless the first of them is pending.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissedOccurrences {
    /// The schedule's number.
    pub schedule: u64,
    /// The generation.
    pub generation: u64,
    /// The number of the first missed occurrence.
    pub number: u64,
    /// The count of missed occurrences.
    pub missed: u64,
    /// The next occurrence.
    pub next: Option<NextTime>,
}

impl Change {
    /// Applies the change at the proposer's time `now`.
    pub(super) fn run(self, all: &mut Schedules, now: Millis) -> ChangeResult {
        match self {
            Self::Create(create) => create.run(all, now),
            Self::Update(update) => update.run(all, now, false),
            Self::Renew(update) => update.run(all, now, true),
            Self::Pause(schedule_name) => schedule_name.edit(all, |schedule| {
                if schedule.paused_at().is_none() {
                    schedule.details().paused_at = Some(now);
                }
                Ok(())
            }),
            Self::Resume(resume) => resume.run(all),
            Self::Trigger(trigger) => trigger.run(all, now),
            Self::Delete(schedule_name) => {
                schedule_name.delete(all);
                Ok(None)
            }
            Self::Completion(ended) => {
                ended.run(all, now, |call| call_hash(&call.system, &call.name));
                Ok(None)
            }
            Self::Later(create) => create.run_later(all, now),
            Self::LaterCompletion(ended) => {
                ended.run(all, now, Schedule::delayed_call_hash);
                Ok(None)
            }
            Self::LaterCompletionByValue(ended) => {
                ended.run(all, now, Schedule::delayed_call_hash_by_value);
                Ok(None)
            }
            Self::MissedOccurrences(missed) => {
                missed.run(all);
                Ok(None)
            }
            Self::CreateFor(create) => create.run(all, now, false),
            Self::SetFor(create) => create.run(all, now, true),
            Self::DeleteFor(delete) => {
                delete.run(all, now);
                Ok(None)
            }
        }
    }

    /// Returns the command version that nodes must support to apply this change.
    #[must_use]
    pub fn needs_version(&self) -> u32 {
        let spec = self.spec().map_or(3, Spec::needs_version);
        spec.max(match self {
            Self::CreateFor(_) | Self::DeleteFor(_) => REQUESTS_VERSION,
            Self::Renew(_) => RENEWAL_VERSION,
            Self::SetFor(_) => SETTING_VERSION,
            Self::Later(_) | Self::LaterCompletion(_) => DELAYED_CALLS_VERSION,
            Self::LaterCompletionByValue(_) => ANNOTATIONS_VERSION,
            _ => 3,
        })
    }

    /// Returns the change's spec, if it has one.
    fn spec(&self) -> Option<&Spec> {
        match self {
            Self::Create(Create { spec, .. })
            | Self::Later(Create { spec, .. })
            | Self::CreateFor(Idempotent { change: Create { spec, .. }, .. })
            | Self::SetFor(Idempotent { change: Create { spec, .. }, .. })
            | Self::Update(Update { spec, .. })
            | Self::Renew(Update { spec, .. }) => Some(spec),
            _ => None,
        }
    }

    /// Returns the system that must exist for this change to apply.
    pub(super) fn needs_system(&self) -> Option<&str> {
        match self {
            Self::Create(create)
            | Self::Later(create)
            | Self::CreateFor(Idempotent { change: create, .. })
            | Self::SetFor(Idempotent { change: create, .. }) => Some(&create.system),
            _ => None,
        }
    }

    /// Returns the system and name of the affected schedule. They are used to build the result of a retried batch.
    pub(super) fn schedule_name(&self) -> Option<(&str, &str)> {
        let schedule_name = match self {
            Self::Create(create)
            | Self::Later(create)
            | Self::CreateFor(Idempotent { change: create, .. })
            | Self::SetFor(Idempotent { change: create, .. }) => {
                return Some((&create.system, &create.name));
            }
            Self::Update(update) | Self::Renew(update) => &update.schedule,
            Self::Pause(schedule_name)
            | Self::Delete(schedule_name)
            | Self::DeleteFor(Idempotent { change: schedule_name, .. }) => schedule_name,
            Self::Resume(resume) => &resume.schedule,
            Self::Trigger(trigger) => &trigger.schedule,
            Self::Completion(_)
            | Self::LaterCompletion(_)
            | Self::LaterCompletionByValue(_)
            | Self::MissedOccurrences(_) => {
                return None;
            }
        };
        Some((&schedule_name.system, &schedule_name.name))
    }

    /// Estimates the size in bytes of the change in a command plus its reply, which contains the resulting schedule.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let names = self.schedule_name().map_or(0, |(system, name)| system.len() + name.len());
        CHANGE_BYTES
            + 2 * names
            + match self {
                Self::Pause(_) | Self::Resume(_) | Self::Trigger(_) => REPLY_BYTES,
                Self::Completion(ended) | Self::LaterCompletion(ended) => ended.error.len(),
                _ => self.spec().map_or(0, |spec| 2 * spec.bytes()),
            }
    }
}

impl ScheduleName {
    /// Applies `edit` to the schedule and returns the resulting schedule.
    pub(super) fn edit(
        &self,
        all: &mut Schedules,
        edit: impl FnOnce(&mut Schedule) -> Result<(), CallError>,
    ) -> ChangeResult {
        let before = all.get(&self.system, &self.name).cloned();
        let before = before.ok_or_else(|| unknown_schedule(&self.system, &self.name))?;
        let mut after = Schedule::clone(&before);
        edit(&mut after)?;
        Ok(Some(if after == *before { before } else { all.put(Some(&before), after) }))
    }

    pub(super) fn delete(&self, all: &mut Schedules) {
        if let Some(removed) = all.get(&self.system, &self.name).cloned() {
            all.remove(&removed);
        }
    }
}

impl Create {
    /// Creates the schedule, unless this is a retry. Returns `None` for a delayed call that has already completed.
    pub(super) fn run(self, all: &mut Schedules, now: Millis) -> ChangeResult {
        if let Some(known) = all.get(&self.system, &self.name) {
            let spec = known.spec();
            if spec == self.spec || self.once && known.once && spec.is_same_call(&self.spec) {
                return Ok(Some(Arc::clone(known)));
            }
            return Err(name_conflict(&self.name));
        }
        if self.once && all.removed.contains(call_hash(&self.system, &self.name)) {
            return Ok(None);
        }
        let encoded = self.spec.encode();
        let fired = all.removed.contains(one_shot_hash(&self.system, &self.name, &encoded));
        if !fired && all.count(&self.system) as u64 >= self.limit {
            return Err(over_quota(&self.system, self.limit));
        }
        let system =
            all.names.get_key_value(self.system.as_str()).map(|(name, _)| Arc::clone(name));
        let mut schedule = Schedule {
            number: all.last_number + 1,
            system: system.unwrap_or_else(|| self.system.into()),
            name: self.name.into(),
            spec: encoded.into(),
            generation: 1,
            since: now,
            last_number: 0,
            next: None,
            one_shot: self.spec.is_one_shot(),
            once: self.once,
            details: None,
        };
        if fired {
            // This is a retry after a lost reply, and the schedule has already fired.
            schedule.details().fired = 1;
            return Ok(Some(Arc::new(schedule)));
        }
        schedule.set_next(self.first);
        if self.paused {
            schedule.details().paused_at = Some(now);
        }
        if all.bytes + schedule.bytes() > SCHEDULES_BYTES_MAX {
            return Err(size_limit_exceeded());
        }
        all.last_number += 1;
        Ok(Some(all.put(None, schedule)))
    }
}

impl Update {
    /// Replaces the spec. An unchanged spec has no effect, unless `restart` asks to count its times from `now` again.
    pub(super) fn run(self, all: &mut Schedules, now: Millis, restart: bool) -> ChangeResult {
        let Self { schedule: schedule_name, spec, first, if_generation } = self;
        let total = all.bytes;
        schedule_name.edit(all, |schedule| {
            let encoded = spec.encode();
            // If the schedule is exactly one generation past `if_generation` and has this spec, this is a retry after a
            // lost reply.
            let repeated = if_generation != 0 && schedule.generation == if_generation + 1;
            if *schedule.spec == *encoded && (!restart || repeated) {
                return Ok(());
            }
            if if_generation != 0 && if_generation != schedule.generation {
                let text = format!(
                    "schedule \"{}\" has generation {}, but the update expected generation {if_generation}; read \
                     the schedule again before you change it",
                    schedule_name.name.escape_debug(),
                    schedule.generation
                );
                let error = CallError::new(ErrorKind::ScheduleConflict, text);
                return Err(error.with("generation", schedule.generation));
            }
            let before = schedule.bytes();
            let created_at = schedule.created_at();
            schedule.details().created_at = Some(created_at);
            schedule.since = now;
            schedule.generation += 1;
            schedule.one_shot = spec.is_one_shot();
            schedule.once = false;
            schedule.spec = encoded.into();
            schedule.set_next(first);
            let after = schedule.bytes();
            if after > before && total - before + after > SCHEDULES_BYTES_MAX {
                return Err(size_limit_exceeded());
            }
            Ok(())
        })
    }
}

impl Resume {
    fn run(self, all: &mut Schedules) -> ChangeResult {
        let Self { schedule: schedule_name, generation, number, next, missed } = self;
        schedule_name.edit(all, |schedule| {
            let Some(paused_at) = schedule.paused_at() else {
                return Ok(());
            };
            let pending = schedule.next.map_or(0, |next| next.number);
            if (schedule.generation, pending) != (generation, number) {
                return Err(concurrent_change());
            }
            schedule.details().paused_at = None;
            // Keep an occurrence that was already due when the pause began: it will fire, or is firing now.
            if schedule.next.is_some_and(|next| next.due() > paused_at) && missed > 0 {
                schedule.details().missed += missed;
                schedule.set_next(next);
            }
            Ok(())
        })
    }
}

impl ManualTrigger {
    fn run(self, all: &mut Schedules, now: Millis) -> ChangeResult {
        let request = self.request;
        self.schedule.edit(all, |schedule| {
            if schedule.details.as_ref().is_some_and(|more| more.triggered.contains(&request)) {
                return Ok(());
            }
            if schedule.details().triggers.len() >= TRIGGERS_MAX {
                let text = format!(
                    "the schedule already has {TRIGGERS_MAX} manually triggered runs that have not finished; \
                     nothing was done. Trigger the schedule again after one of those runs finishes"
                );
                return Err(CallError::new(ErrorKind::QuotaExceeded, text));
            }
            schedule.remember_trigger(request);
            schedule.last_number += 1;
            let trigger = Trigger {
                number: schedule.last_number,
                generation: schedule.generation,
                due: now,
            };
            schedule.details().triggers.push(trigger);
            Ok(())
        })
    }
}

impl Completion {
    /// Records the completion. `call_hash_of` computes the hash under which a completed delayed call is remembered.
    fn run(self, all: &mut Schedules, now: Millis, call_hash_of: impl Fn(&Schedule) -> u128) {
        let Some(before) = all.by_number.get(&self.schedule).cloned() else {
            return;
        };
        let mut after = Schedule::clone(&before);
        let is_regular_occurrence = after.next.is_some_and(|next| next.number == self.number)
            && after.generation == self.generation;
        if is_regular_occurrence {
            after.next = None;
        } else if let Some(at) = after.trigger(self.generation, self.number) {
            after.details().triggers.remove(at);
        } else {
            return;
        }
        if after.is_spent() {
            all.remove(&before);
            if after.once {
                all.removed.insert(now, call_hash_of(&before));
            } else if matches!(before.spec().when, When::At(_)) {
                all.removed.insert(now, one_shot_hash(&before.system, &before.name, &before.spec));
            }
            return;
        }
        let details: &mut Details = after.details();
        details.fired += 1;
        details.failed += u64::from(!self.error.is_empty());
        details.last_fired = Some(self.fired_at);
        details.last_error = self.error.into();
        let fired = details.fired;
        let is_last = after.spec().max_firings.is_some_and(|most| fired >= most);
        if is_regular_occurrence {
            after.details().missed += self.missed;
            after.set_next(self.next.filter(|_| !is_last));
        } else if is_last {
            after.next = None;
        }
        all.put(Some(&before), after);
    }
}

impl MissedOccurrences {
    fn run(self, all: &mut Schedules) {
        let Some(before) = all.by_number.get(&self.schedule).cloned() else {
            return;
        };
        let is_pending = before.next.is_some_and(|next| next.number == self.number);
        if !is_pending || before.generation != self.generation {
            return;
        }
        let mut after = Schedule::clone(&before);
        after.details().missed += self.missed;
        after.set_next(self.next);
        all.put(Some(&before), after);
    }
}

impl Schedule {
    /// Returns true if this is a one-shot schedule with no pending occurrence or trigger left.
    fn is_spent(&self) -> bool {
        let triggers = self.details.as_ref().map_or(0, |more| more.triggers.len());
        self.one_shot && self.next.is_none() && triggers == 0
    }
}

fn name_conflict(name: &str) -> CallError {
    let text = format!(
        "schedule \"{}\" already exists with a different definition; update the existing schedule, or choose \
         another name",
        name.escape_debug()
    );
    CallError::new(ErrorKind::ScheduleConflict, text)
}

/// Returns the error for reaching the total size limit of the cluster's schedules.
fn size_limit_exceeded() -> CallError {
    let text = format!(
        "the cluster's schedules have reached the size limit of {SCHEDULES_BYTES_MAX} bytes; nothing was \
             done. Delete some schedules, or make their arguments smaller"
    );
    CallError::new(ErrorKind::QuotaExceeded, text)
}

/// Returns the error for a system that has reached its schedule limit.
pub(crate) fn over_quota(system: &str, limit: u64) -> CallError {
    let text = format!(
        "system {} has reached its limit of {limit} schedules; nothing was created. Delete some schedules, or \
         raise the system's quota or the setting limits.schedules_per_system",
        system.escape_debug()
    );
    CallError::new(ErrorKind::QuotaExceeded, text).with("limit", limit)
}

/// Returns the error for a change whose times were computed from an outdated version of the schedule.
fn concurrent_change() -> CallError {
    let text =
        "the schedule changed while this request was being processed; nothing was done. Try again";
    CallError::new(ErrorKind::ScheduleConflict, text).with(RACED, "true")
}

/// The error metadata key that tells the proposer to recompute the times and retry.
pub(crate) const RACED: &str = "raced";
