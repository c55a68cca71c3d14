//! The schedule API for the rest of the node: creates and changes schedules through Raft, and reads them from the local
//! replica.
//!
//! The state machine only stores due times and compares occurrence numbers. This module computes the times, using the
//! clock of the node that proposes the change. Changes from concurrent callers are batched: see `batch`.

mod batch;
mod check;
mod clock_set_back;
mod firing_result;
mod firings;
mod late;
mod times;
pub(crate) mod zones;

use std::sync::Arc;

use callboard_types::{
    ActorId, CallError, DELAYED_CALL_ID_ENTRY, ErrorKind, Millis, NodeId, Occurrence, limits,
};
use tokio::sync::watch;
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    Options,
    machine::{
        Command,
        command::CreateSystem,
        schedules::{
            Argument, Change, ChangeResult, NextTime, Overlap, Schedule, Spec, When,
            change::{
                Create, ManualTrigger, RACED, RENEWAL_VERSION, Resume, ScheduleName, Update,
                over_quota,
            },
            delayed_calls::DELAYED_CALLS_VERSION,
            requests::{Idempotent, REQUESTS_VERSION, SETTING_VERSION, never_fires},
            spec::CALENDAR_VERSION,
        },
    },
    propose::Proposer,
    store_probe::StoreProbe,
};

pub(crate) use batch::Batcher;
pub use firings::Firings;
pub(crate) use late::LateScanner;
pub use times::next_cron_time;
pub use zones::version as time_zones;

use late::DispatchedOccurrences;
use times::Times;

/// The maximum number of attempts to compute a schedule's times while the schedule is being changed concurrently.
const ATTEMPTS: usize = 5;
/// The maximum length of the error message stored with a schedule, in bytes.
const ERROR_BYTES_MAX: usize = 256;
/// The maximum number of items in one page of a list.
pub const PAGE_MAX: usize = 1_000;

/// The schedules of the cluster. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Schedules {
    node: NodeId,
    proposer: Proposer,
    batcher: Batcher,
    dispatched: DispatchedOccurrences,
    /// The maximum number of schedules per system, unless the system has a lower quota.
    limit: u64,
    store: Option<Arc<dyn StoreProbe>>,
}

/// A page of schedules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The schedules, sorted by name.
    pub schedules: Vec<Arc<Schedule>>,
    /// The name after which the next page begins, or `None` on the last page.
    pub next: Option<Arc<str>>,
}

impl Schedules {
    pub(crate) fn new(
        node: NodeId,
        proposer: Proposer,
        batcher: Batcher,
        options: &Options,
    ) -> Self {
        Self {
            node,
            proposer,
            batcher,
            dispatched: DispatchedOccurrences::default(),
            limit: options.schedules_per_system,
            store: options.store.clone(),
        }
    }

    /// Returns the maximum number of schedules for a system.
    fn limit_of(&self, system: &str) -> u64 {
        let state = self.proposer.replicated.read();
        let quota = state.machine.quotas().get(system).and_then(|limits| limits.schedules);
        quota.map_or(self.limit, |quota| quota.min(self.limit))
    }

    /// Returns the number of schedules in a system.
    pub(crate) fn count(&self, system: &str) -> u64 {
        self.proposer.replicated.read().machine.schedules().count(system) as u64
    }

    pub(crate) fn dispatched(&self) -> &DispatchedOccurrences {
        &self.dispatched
    }

    /// Creates a schedule, and its system if necessary. Nothing changes if an identical schedule exists, or if the
    /// non-empty request id has been used before. Returns `None` if an earlier attempt created the schedule and it has
    /// since fired or been deleted.
    ///
    /// # Errors
    /// A validation error if the spec is invalid, `ScheduleConflict` if a different schedule has this name,
    /// `QuotaExceeded`, or `StoreUnavailable` if the change was not committed in time and can be retried.
    pub async fn create(
        &self,
        system: &str,
        name: &str,
        spec: Spec,
        paused: bool,
        request_id: &str,
    ) -> ChangeResult {
        check::name(name)?;
        check::spec(&spec)?;
        let spec = self.downgrade_spec(self.prefer_stored_spec(system, name, spec))?;
        let replace = self.is_same_delay_due(system, name, &spec)?;
        self.create_or_set(system, name, spec, paused, request_id, replace).await
    }

    /// Creates a schedule, or replaces the spec of the schedule with this name. A caller can thus set a reminder
    /// without knowing whether one exists. A delay is measured from now. Repeating a request id has no effect, as for
    /// [`create`](Self::create).
    ///
    /// # Errors
    /// The same as [`create`](Self::create), except for `ScheduleConflict`.
    pub async fn set(
        &self,
        system: &str,
        name: &str,
        spec: Spec,
        paused: bool,
        request_id: &str,
    ) -> ChangeResult {
        check::name(name)?;
        check::spec(&spec)?;
        let spec = self.downgrade_spec(spec)?;
        if !self.proposer.cluster_supports(SETTING_VERSION) && self.get(system, name).is_some() {
            match self.update(system, name, spec.clone(), 0).await {
                // The schedule was removed before the update was applied, so create it.
                Err(error) if error.kind == ErrorKind::UnknownSchedule => {}
                updated => return updated.map(Some),
            }
        }
        self.create_or_set(
            system,
            name,
            spec,
            paused,
            request_id,
            self.proposer.cluster_supports(SETTING_VERSION),
        )
        .await
    }

    async fn create_or_set(
        &self,
        system: &str,
        name: &str,
        spec: Spec,
        paused: bool,
        request_id: &str,
        replace: bool,
    ) -> ChangeResult {
        let request = self.request_hash(request_id)?;
        // If an identical schedule exists, skip the commit, unless the request has an id. The id must be recorded, so
        // that a retry is still recognised after the schedule has been removed.
        if request.is_none()
            && !replace
            && let Some(known) = self.get(system, name).filter(|known| known.spec() == spec)
        {
            return Ok(Some(known));
        }
        let now = self.proposer.advanced_now()?;
        let first = first_time(system, name, &spec, now, self.proposer.latest());
        if let (Err(refusal), None) = (&first, request) {
            return Err(refusal.clone());
        }
        let create = Create {
            system: system.into(),
            name: name.into(),
            spec,
            first: first.as_ref().ok().copied(),
            paused,
            once: false,
            limit: self.limit_of(system),
        };
        let result = self.commit_create(create, request, replace).await;
        let Err(refusal) = first else {
            return result;
        };
        // The spec has no future due time. It was proposed anyway, because it may be a late retry, which only the state
        // machine can recognise. If it was rejected, return the local error, which is more specific.
        result
            .map_err(|error| if error.kind == ErrorKind::InvalidArgument { refusal } else { error })
    }

    /// Schedules a single delayed call. Returns the name of its schedule; the same request id gives the same name.
    /// `delay_ms` is 0 if the caller specified an absolute time.
    ///
    /// # Errors
    /// A validation error if the call is invalid, `RequestIdReused` if the request id was used for a different call,
    /// `QuotaExceeded`, or `StoreUnavailable` if the change was not committed in time and can be retried.
    pub async fn once(
        &self,
        request_id: &str,
        call: &Occurrence,
        delay_ms: u64,
    ) -> Result<String, CallError> {
        let ActorId { system, actor_type, key } = &call.target;
        let (content_type, type_url, data) = call.argument.clone();
        let mut metadata = call.metadata.clone();
        metadata.sort();
        let mut spec = Spec {
            system: String::new(),
            actor_type: actor_type.to_string(),
            key: key.to_string(),
            action: call.action.to_string(),
            argument: Argument { content_type, type_url, data: data.to_vec() },
            metadata,
            when: match delay_ms {
                1..=check::INTERVAL_MAX_MS => When::After(delay_ms),
                _ => When::At(call.at.due),
            },
            jitter_ms: 0,
            overlap: if call.accept_only { Overlap::Allow } else { Overlap::Skip },
            // An accepted call must run, however late.
            window_ms: u64::MAX,
            starts_at: None,
            ends_at: None,
            max_firings: None,
        };
        check::once(&spec)?;
        // Include the actor in the name, because a request id is unique only within one actor.
        let name_parts = [actor_type.as_bytes(), &[0], key.as_bytes(), &[0], request_id.as_bytes()];
        let name = format!("call-{:032x}", xxh3_128(&name_parts.concat()));
        let id_entry = (DELAYED_CALL_ID_ENTRY.to_owned(), request_id.to_owned());
        // Add the request id to the metadata, unless an earlier version already stored this call without it. A retry
        // must produce the same spec as the stored one.
        let known = self.get(system, &name).map(|known| known.spec());
        if known.as_ref().is_none_or(|known| known.metadata.contains(&id_entry)) {
            spec.metadata.push(id_entry);
            spec.metadata.sort();
        }
        let spec = known.iter().fold(spec, Spec::with_equal_argument_of);
        let requested_at = call.at.due.plus(-i64::try_from(delay_ms).unwrap_or(i64::MAX));
        let first = Times::of(system, &name, &spec, requested_at)?.first(call.at.due);
        let create = Create {
            system: system.to_string(),
            name: name.clone(),
            spec,
            first,
            paused: false,
            once: true,
            limit: self.limit_of(system),
        };
        match self.commit_create(create, None, false).await {
            // A cluster with members of an older version reports a reused request id as a conflict.
            Err(error) if error.kind == ErrorKind::ScheduleConflict => {
                Err(CallError::id_reused(request_id))
            }
            made => made.map(|_| name),
        }
    }

    async fn commit_create(
        &self,
        create: Create,
        request: Option<u128>,
        replace: bool,
    ) -> ChangeResult {
        let (has_system, is_full) = {
            let state = self.proposer.replicated.read();
            let schedules = state.machine.schedules();
            let system = &create.system;
            let name = &create.name;
            let is_full = schedules.count(system) as u64 >= create.limit
                && schedules.get(system, name).is_none()
                && !request.is_some_and(|request| schedules.was_created(system, name, request));
            (state.machine.has_system(&create.system), is_full)
        };
        // Reject the change locally, so that a flood of requests over the quota does not reach the log.
        if is_full {
            return Err(over_quota(&create.system, create.limit));
        }
        if !has_system && create.first.is_none() {
            // The system does not exist, so no earlier attempt succeeded and this is not a retry.
            return Err(never_fires());
        }
        if !has_system {
            let command = Command::CreateSystem(CreateSystem { name: create.system.clone() });
            self.proposer.propose(&command).await?;
        }
        let change = match request {
            _ if replace => {
                let request = request.unwrap_or_else(|| uuid::Uuid::now_v7().as_u128());
                Change::SetFor(Idempotent { request, change: create })
            }
            Some(request) => Change::CreateFor(Idempotent { request, change: create }),
            None if create.once && self.proposer.cluster_supports(DELAYED_CALLS_VERSION) => {
                Change::Later(create)
            }
            None => Change::Create(create),
        };
        self.change(change).await
    }

    /// Validates and hashes a request id. Returns `None` if it is empty, or if a member does not support request ids.
    fn request_hash(&self, id: &str) -> Result<Option<u128>, CallError> {
        check::request_id(id)?;
        Ok((self.proposer.cluster_supports(REQUESTS_VERSION) && !id.is_empty())
            .then(|| xxh3_128(id.as_bytes())))
    }

    /// Replaces a schedule's spec. Unless `if_generation` is 0, the update is rejected if the schedule has a different
    /// generation.
    ///
    /// # Errors
    /// The same as [`create`](Self::create), and `UnknownSchedule`.
    pub async fn update(
        &self,
        system: &str,
        name: &str,
        spec: Spec,
        if_generation: u64,
    ) -> Result<Arc<Schedule>, CallError> {
        check::name(name)?;
        check::spec(&spec)?;
        let spec = self.downgrade_spec(self.prefer_stored_spec(system, name, spec))?;
        // If the schedule fires after a delay, every update restarts that delay, even if the spec is unchanged.
        let counts =
            matches!(spec.when, When::After(_)) && self.proposer.cluster_supports(RENEWAL_VERSION);
        let unchanged = self.get(system, name).filter(|known| !counts && known.spec() == spec);
        if let Some(unchanged) = unchanged {
            return Ok(unchanged);
        }
        let now = self.proposer.advanced_now()?;
        let first = Some(first_time(system, name, &spec, now, self.proposer.latest())?);
        let update = Update { schedule: named(system, name), spec, first, if_generation };
        let change = if counts { Change::Renew(update) } else { Change::Update(update) };
        self.change(change).await?.ok_or_else(|| removed_error(name))
    }

    /// Returns true if this name belongs to an identical schedule that fires after a delay, and that is already due.
    ///
    /// The caller must then replace the schedule instead of treating the request as a duplicate. The existing schedule
    /// is about to fire and be removed, so the new request would otherwise never fire.
    fn is_same_delay_due(&self, system: &str, name: &str, spec: &Spec) -> Result<bool, CallError> {
        let now = self.proposer.advanced_now()?;
        let known = self.get(system, name);
        let rings = known.filter(|known| known.next().is_some_and(|next| next.due() <= now));
        let is_same = rings.is_some_and(|known| known.spec() == *spec);
        Ok(is_same
            && matches!(spec.when, When::After(_))
            && self.proposer.cluster_supports(SETTING_VERSION))
    }

    /// Returns the stored spec if it is equivalent to `spec`, and `spec` otherwise. Equivalent specs can differ in the
    /// formatting of a JSON argument, or in the default catch-up window if an earlier version stored the spec.
    fn prefer_stored_spec(&self, system: &str, name: &str, spec: Spec) -> Spec {
        let Some(known) = self.get(system, name).map(|known| known.spec()) else { return spec };
        let spec = spec.with_equal_argument_of(&known);
        if known == spec.with_fixed_window() { known } else { spec }
    }

    /// Converts the spec to a form that every member supports. Fails if there is no such form.
    fn downgrade_spec(&self, spec: Spec) -> Result<Spec, CallError> {
        if self.proposer.cluster_supports(CALENDAR_VERSION) {
            return Ok(spec);
        }
        if matches!(spec.when, When::Months { .. }) {
            let feature = "a schedule that repeats by calendar months";
            self.proposer.check_version(feature, CALENDAR_VERSION)?;
        }
        Ok(spec.with_fixed_window())
    }

    /// Returns a schedule from this node's replica.
    #[must_use]
    pub fn get(&self, system: &str, name: &str) -> Option<Arc<Schedule>> {
        self.proposer.replicated.read().machine.schedules().get(system, name).cloned()
    }

    /// Returns up to `limit` schedules of a system whose names start with `prefix` and sort after `after`, in name
    /// order.
    #[must_use]
    pub fn list(&self, system: &str, prefix: &str, after: &str, limit: usize) -> Page {
        let limit = limit.clamp(1, PAGE_MAX);
        let state = self.proposer.replicated.read();
        let mut page: Vec<Arc<Schedule>> = state
            .machine
            .schedules()
            .list(system, after, prefix)
            .take(limit + 1)
            .cloned()
            .collect();
        let next = (page.len() > limit).then(|| {
            page.truncate(limit);
            page.last().map(|last| Arc::clone(last.name())).unwrap_or_default()
        });
        Page { schedules: page, next }
    }

    /// Pauses a schedule, so that it does not fire.
    ///
    /// # Errors
    /// `UnknownSchedule`, `InvalidArgument` if the name is invalid, or `StoreUnavailable`, which can be retried.
    pub async fn pause(&self, system: &str, name: &str) -> Result<Arc<Schedule>, CallError> {
        check::name(name)?;
        let paused = self.change(Change::Pause(named(system, name))).await?;
        paused.ok_or_else(|| removed_error(name))
    }

    /// Resumes a paused schedule. Occurrences that were due during the pause count as missed.
    ///
    /// # Errors
    /// The same as [`pause`](Self::pause).
    pub async fn resume(&self, system: &str, name: &str) -> Result<Arc<Schedule>, CallError> {
        check::name(name)?;
        for _ in 0..ATTEMPTS {
            let existing = self.get(system, name);
            let now = self.proposer.advanced_now()?;
            let mut resume = Resume {
                schedule: named(system, name),
                generation: 0,
                number: 0,
                next: None,
                missed: 0,
            };
            if let Some(existing) = &existing {
                resume.generation = existing.generation();
                if let Some(pending) = existing.next() {
                    resume.number = pending.number;
                    let step = Times::of_schedule(existing)
                        .map(|(_, times)| times.after_pause(pending.nominal, now));
                    (resume.next, resume.missed) =
                        step.map_or((None, 0), |step| (step.next, step.missed));
                }
            }
            match self.change(Change::Resume(resume)).await {
                Err(error) if error.metadata.contains_key(RACED) => {}
                resumed => {
                    let resumed = resumed?.ok_or_else(|| removed_error(name))?;
                    let Some(correction) = late::set_back_correction(&resumed, now) else {
                        return Ok(resumed);
                    };
                    self.change(Change::MissedOccurrences(correction)).await?;
                    return self.get(system, name).ok_or_else(|| removed_error(name));
                }
            }
        }
        let text = "failed to resume the schedule because it kept changing concurrently; nothing was done. Try again";
        Err(CallError::new(ErrorKind::ScheduleConflict, text))
    }

    /// Waits until this node's schedules have caught up with the leader's.
    ///
    /// # Errors
    /// `StoreUnavailable`, which can be retried.
    pub async fn catch_up(&self) -> Result<(), CallError> {
        batch::commit(&self.proposer, Vec::new()).await.map(drop)
    }

    /// Fires a schedule now. Repeating a non-empty request id does not fire it again.
    ///
    /// # Errors
    /// The same as [`pause`](Self::pause), and `QuotaExceeded` if too many manually triggered firings are pending.
    pub async fn trigger(
        &self,
        system: &str,
        name: &str,
        request_id: &str,
    ) -> Result<Arc<Schedule>, CallError> {
        check::name(name)?;
        let request = match request_id {
            "" => uuid::Uuid::now_v7().as_u128(),
            given => {
                check::request_id(given)?;
                xxh3_128(given.as_bytes())
            }
        };
        let trigger = ManualTrigger { schedule: named(system, name), request };
        let triggered = self.change(Change::Trigger(trigger)).await?;
        triggered.ok_or_else(|| removed_error(name))
    }

    /// Deletes a schedule. Succeeds if the schedule does not exist. Repeating a request id has no effect, even if a new
    /// schedule has taken the name. An empty request id is never treated as a repeat.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is invalid, or `StoreUnavailable`, which can be retried.
    pub async fn delete(
        &self,
        system: &str,
        name: &str,
        request_id: &str,
    ) -> Result<(), CallError> {
        check::name(name)?;
        let schedule_name = named(system, name);
        let change = match self.request_hash(request_id)? {
            Some(request) => Change::DeleteFor(Idempotent { request, change: schedule_name }),
            None => Change::Delete(schedule_name),
        };
        self.change(change).await.map(|_| ())
    }

    /// Returns the times at which a spec would fire, without jitter.
    ///
    /// # Errors
    /// `InvalidArgument` if the spec is invalid, or if `after` is not within the years 1970 to 9999.
    pub fn preview(spec: &Spec, after: Millis, count: usize) -> Result<Vec<Millis>, CallError> {
        check::when(spec)?;
        check::time_in_range("after_ms", after)?;
        times::preview(spec, after, count.clamp(1, PAGE_MAX))
    }

    /// Returns a receiver that is notified whenever any schedule changes.
    #[must_use]
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.proposer.publisher.schedules()
    }

    /// Returns the interface for firing due schedules.
    #[must_use]
    pub fn firings(&self) -> Firings<'_> {
        let Self { node, proposer, batcher, dispatched, .. } = self;
        Firings { node: *node, proposer, batcher, dispatched }
    }

    async fn change(&self, change: Change) -> ChangeResult {
        // A cluster that a recovery has replaced would acknowledge a call that it can never make.
        if self.store.as_ref().is_some_and(|store| !store.is_leased()) {
            let text = "the node cannot use its database, so schedules and delayed calls cannot be changed; nothing was \
                done. `callboard cluster status` shows why";
            return Err(CallError::new(ErrorKind::StoreUnavailable, text));
        }
        self.batcher.change(change).await
    }
}

/// Returns the first due time of a new spec, or an error if it would never fire. Delays are measured from `latest`, the
/// upper bound on the current time, so that they never expire early.
fn first_time(
    system: &str,
    name: &str,
    spec: &Spec,
    now: Millis,
    latest: Millis,
) -> Result<NextTime, CallError> {
    check::not_expired(spec, now)?;
    Times::of(system, name, spec, latest)?.first(now).ok_or_else(|| check::never_fires(spec))
}

fn named(system: &str, name: &str) -> ScheduleName {
    ScheduleName { system: system.into(), name: name.into() }
}

/// Returns the error for a schedule that was removed after a change was applied but before the result was read.
fn removed_error(name: &str) -> CallError {
    let text = format!(
        "the change was applied, but the schedule \"{}\" has since fired or been deleted",
        name.escape_debug()
    );
    CallError::new(ErrorKind::UnknownSchedule, text)
}

const _: () = assert!(limits::REQUEST_ID_BYTES_MAX <= limits::NAME_BYTES_MAX);
