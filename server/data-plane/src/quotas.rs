//! Tracks each system's usage of this node and enforces the node's share of its quota.
//!
//! All types of a system share one [`Usage`], so a call finds it through its type. A call updates a few atomic counters
//! and takes no lock. Nothing is counted for a system without a quota. New work from clients that exceeds the quota is
//! rejected with a retry delay. Work that was accepted earlier, such as a side effect, has priority. It may also use
//! the next second's allowance, and is retried later if that is used up too.
//!
//! Nodes exchange their usage once a second. Each node may use the part of the quota that the other nodes leave unused.
//! It may always use at least the quota divided by the number of nodes.

mod rate_limit;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use arc_swap::ArcSwapOption;
use callboard_types::{
    Amounts, CallError, ClusterView, ErrorKind, NodeState, Quotas, Tick, limits,
};
use metrics::counter;

use rate_limit::{RateLimit, SECOND};

/// Requests and deliveries that exceeded a quota, by `limit`.
pub const REFUSALS_TOTAL: &str = "callboard_quota_refusals_total";

/// One system's usage of this node.
#[derive(Debug)]
pub struct Usage {
    system: Arc<str>,
    /// This node's share of the quota, or `None` if the system has no quota.
    part: ArcSwapOption<NodeShare>,
    /// The rate limiter's timestamp, which each admitted call advances. See [`RateLimit`].
    filled: AtomicU64,
    /// The retry time that was given to the last rejected caller.
    next_retry: AtomicU64,
    /// The number of calls admitted since the quota was set.
    admitted: AtomicU64,
    /// `seen` is the value of `admitted` at the last sample. `per_second` is the number of calls in the second before
    /// that sample.
    seen: AtomicU64,
    per_second: AtomicU64,
    running: AtomicU64,
    streams: AtomicU64,
    /// False until the stored actors have been counted.
    counted: AtomicBool,
    /// The number of actors and their bytes at the last count of the store.
    actors: AtomicU64,
    stored_bytes: AtomicU64,
    /// `created` is the number of actors that calls have created on this node. `known` is how many of them are
    /// certainly included in `actors`. A new actor may not be stored yet when a count starts, so `known` is the value
    /// that `created` had one count earlier.
    created: AtomicU64,
    known: AtomicU64,
    /// The value of `created` when the last count started.
    marked: AtomicU64,
}

/// This node's share of a quota.
#[derive(Clone, Debug, PartialEq, Eq)]
struct NodeShare {
    /// The whole quota.
    limits: Amounts,
    /// The number of nodes that share the quota.
    nodes: u64,
    /// The usage on the other nodes, if they have reported it.
    others: Option<Amounts>,
    pace: RateLimit,
}

/// The kind of resource that a [`Permit`] counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PermitKind {
    Call,
    Stream,
}

/// A permit that counts a call or a stream against its system's quota until it is dropped.
#[derive(Debug)]
pub struct Permit {
    usage: Arc<Usage>,
    counted: PermitKind,
}

/// The permits of one stream, which counts against every system that it calls.
#[derive(Debug, Default)]
pub struct StreamPermits(Vec<Permit>);

/// The quota usage on other nodes, by system. A missing system has no usage.
pub type RemoteUsage = HashMap<String, Amounts>;

/// The usage of every system.
#[derive(Clone, Debug, Default)]
pub struct Systems {
    by_name: Arc<HashMap<Arc<str>, Arc<Usage>>>,
    /// The quotas that apply.
    quotas: Arc<Quotas>,
    nodes: u64,
}

// === impl Usage ===

impl Usage {
    fn new(system: &Arc<str>) -> Self {
        Self {
            system: Arc::clone(system),
            part: ArcSwapOption::empty(),
            filled: AtomicU64::new(0),
            next_retry: AtomicU64::new(0),
            admitted: AtomicU64::new(0),
            seen: AtomicU64::new(0),
            per_second: AtomicU64::new(0),
            running: AtomicU64::new(0),
            streams: AtomicU64::new(0),
            counted: AtomicBool::new(false),
            actors: AtomicU64::new(0),
            stored_bytes: AtomicU64::new(0),
            created: AtomicU64::new(0),
            known: AtomicU64::new(0),
            marked: AtomicU64::new(0),
        }
    }

    /// Sets the quota and the number of nodes that share it.
    fn set_quota(&self, limits: Option<&Amounts>, nodes: u64) {
        let current = self.part.load();
        let others = current.as_deref().and_then(|part| part.others);
        let part = limits.map(|limits| NodeShare::of(*limits, nodes, others));
        if current.as_deref() == part.as_ref() {
            return;
        }
        if part.is_none() {
            self.counted.store(false, Relaxed);
        }
        self.part.store(part.map(Arc::new));
    }

    /// Sets the usage on the other nodes, or `None` if it is unknown.
    pub(crate) fn set_others(&self, others: Option<Amounts>) {
        self.part.rcu(|part| {
            part.as_deref().map(|part| Arc::new(NodeShare::of(part.limits, part.nodes, others)))
        });
    }

    /// Admits a new call from a client. Returns a permit if the system has a quota.
    ///
    /// # Errors
    /// Returns `SystemOverQuota` with a retry delay.
    pub fn admit(self: &Arc<Self>, now: Tick) -> Result<Option<Permit>, CallError> {
        let part = self.part.load();
        let Some(part) = part.as_deref() else { return Ok(None) };
        let permit = self.enter(part, PermitKind::Call)?;
        self.take(part, now, SECOND)?;
        Ok(Some(permit))
    }

    /// Admits a call that was accepted earlier: an effect, a schedule firing or a channel message.
    ///
    /// # Errors
    /// Returns `SystemOverQuota`, after which the call must be retried.
    pub fn admit_accepted(&self, now: Tick) -> Result<(), CallError> {
        let part = self.part.load();
        part.as_deref().map_or(Ok(()), |part| self.take(part, now, 2 * SECOND))
    }

    /// Counts a synchronous call from one actor to another. The call is never rejected, because the calling turn is
    /// already running. It still uses up the rate, so fewer other calls are admitted.
    pub fn charge(&self, now: Tick) {
        if let Some(part) = self.part.load().as_deref() {
            self.admitted.fetch_add(1, Relaxed);
            let now = nanos(now);
            let charge = |filled| Some(part.pace.charge(filled, now));
            let _always = self.filled.try_update(Relaxed, Relaxed, charge);
        }
    }

    fn take(&self, part: &NodeShare, now: Tick, ahead: u64) -> Result<(), CallError> {
        let now = nanos(now);
        let take = |filled| part.pace.take(filled, now, ahead).ok();
        if let Err(filled) = self.filled.try_update(Relaxed, Relaxed, take) {
            let wait = part.pace.take(filled, now, ahead).err().unwrap_or_default();
            let line_up = |turn| Some(part.pace.next_retry(turn, now + wait));
            let turn = self.next_retry.try_update(Relaxed, Relaxed, line_up).unwrap_or_default();
            let wait_ms =
                part.pace.next_retry(turn, now + wait).saturating_sub(now).div_ceil(1_000_000);
            let limit = part.limits.calls_per_second.unwrap_or_default();
            let wait_ms = u32::try_from(wait_ms).unwrap_or(u32::MAX);
            return Err(self.refusal("calls_per_second", limit, wait_ms));
        }
        self.admitted.fetch_add(1, Relaxed);
        Ok(())
    }

    fn enter(self: &Arc<Self>, part: &NodeShare, counted: PermitKind) -> Result<Permit, CallError> {
        let (limit, others, name) = match counted {
            PermitKind::Call => {
                let others = part.others.and_then(|others| others.concurrent_calls);
                (part.limits.concurrent_calls, others, "concurrent_calls")
            }
            PermitKind::Stream => {
                let others = part.others.and_then(|others| others.streams);
                (part.limits.streams, others, "streams")
            }
        };
        // If the limit is exceeded, dropping the permit undoes the increment.
        let permit = Permit { usage: Arc::clone(self), counted };
        let before = permit.count().fetch_add(1, Relaxed);
        match limit {
            Some(limit) if before >= part.share(limit, others) => {
                Err(self.refusal(name, limit, limits::QUOTA_RETRY_MS))
            }
            _ => Ok(permit),
        }
    }

    /// Counts a new actor.
    ///
    /// # Errors
    /// Returns `SystemOverQuota` if the system has reached its quota of actors or stored bytes.
    pub fn create_actor(&self) -> Result<(), CallError> {
        let part = self.part.load();
        let Some(part) = part.as_deref() else { return Ok(()) };
        if self.counted.load(Relaxed) {
            let used = [
                ("actors", part.limits.actors, self.actors()),
                ("stored_bytes", part.limits.stored_bytes, self.stored_bytes.load(Relaxed)),
            ];
            for (name, limit, used) in used {
                if let Some(limit) = limit.filter(|limit| used >= *limit) {
                    return Err(self.refusal(name, limit, limits::QUOTA_STORED_RETRY_MS));
                }
            }
        }
        self.created.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Checks that the system is below its quota of stored bytes. Unlike a state, a log can grow without limit.
    pub(crate) fn check_log_growth(&self) -> Result<(), CallError> {
        let limit = self.part.load().as_deref().and_then(|part| part.limits.stored_bytes);
        match limit
            .filter(|limit| self.counted.load(Relaxed) && self.stored_bytes.load(Relaxed) >= *limit)
        {
            // The error is final, because the action has already run and each retry would run it again.
            Some(limit) => Err(CallError {
                kind: ErrorKind::QuotaExceeded,
                ..self.refusal("stored_bytes", limit, 0)
            }),
            None => Ok(()),
        }
    }

    /// Returns the number of stored actors, including those that the last count may have missed.
    fn actors(&self) -> u64 {
        let since = self.created.load(Relaxed).saturating_sub(self.known.load(Relaxed));
        self.actors.load(Relaxed) + since
    }

    fn refusal(&self, quota: &'static str, limit: u64, wait_ms: u32) -> CallError {
        counter!(REFUSALS_TOTAL, "limit" => quota).increment(1);
        let system = self.system.escape_debug();
        let text = format!(
            "system {system} has reached its quota of {limit} {}; nothing was done. Retry later, or raise \
                 the quota with `callboard quotas set`",
            quota.replace('_', " ")
        );
        let error = CallError::new(ErrorKind::SystemOverQuota, text).with("system", system);
        error.with("quota", quota).with("limit", limit).retry_after(wait_ms)
    }

    /// Returns true if the quota limits actors or stored bytes, so the store must be counted.
    pub(crate) fn limits_stored(&self) -> bool {
        let part = self.part.load();
        let limits = part.as_deref().map(|part| part.limits);
        limits.is_some_and(|limits| limits.actors.is_some() || limits.stored_bytes.is_some())
    }

    /// Marks the start of a count of the store. Pass the returned value to [`set_stored`](Self::set_stored) with the
    /// result.
    pub(crate) fn begin_count(&self) -> u64 {
        self.marked.swap(self.created.load(Relaxed), Relaxed)
    }

    pub(crate) fn set_stored(&self, actors: u64, bytes: u64, known: u64) {
        self.actors.store(actors, Relaxed);
        self.known.store(known, Relaxed);
        self.stored_bytes.store(bytes, Relaxed);
        self.counted.store(true, Relaxed);
    }

    /// Updates the calls-per-second figure. Call it once a second.
    pub(crate) fn sample_rate(&self) {
        let admitted = self.admitted.load(Relaxed);
        let before = self.seen.swap(admitted, Relaxed);
        self.per_second.store(admitted.saturating_sub(before), Relaxed);
    }

    /// Returns the system's usage of this node, and its stored usage if that is limited.
    #[must_use]
    pub fn current(&self) -> Amounts {
        let is_counted = self.limits_stored() && self.counted.load(Relaxed);
        Amounts {
            calls_per_second: Some(self.per_second.load(Relaxed)),
            concurrent_calls: Some(self.running.load(Relaxed)),
            streams: Some(self.streams.load(Relaxed)),
            actors: is_counted.then(|| self.actors()),
            stored_bytes: is_counted.then(|| self.stored_bytes.load(Relaxed)),
            schedules: None,
        }
    }
}

/// Converts a tick to the nanoseconds that [`RateLimit`] uses.
fn nanos(now: Tick) -> u64 {
    now.0.saturating_mul(1_000)
}

// === impl NodeShare ===

impl NodeShare {
    fn of(limits: Amounts, nodes: u64, others: Option<Amounts>) -> Self {
        let nodes = nodes.max(1);
        let others_take = others.and_then(|others| others.calls_per_second);
        let pace = RateLimit::of(limits.calls_per_second, others_take, nodes);
        Self { limits, nodes, others, pace }
    }

    /// Returns this node's share of `limit`.
    fn share(&self, limit: u64, others: Option<u64>) -> u64 {
        let left = others.map_or(0, |others| limit.saturating_sub(others));
        left.max(limit.div_ceil(self.nodes))
    }
}

// === impl Permit ===

impl Permit {
    fn count(&self) -> &AtomicU64 {
        match self.counted {
            PermitKind::Call => &self.usage.running,
            PermitKind::Stream => &self.usage.streams,
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.count().fetch_sub(1, Relaxed);
    }
}

// === impl StreamPermits ===

impl StreamPermits {
    /// Acquires a permit from a system's quota, unless the stream already has one.
    ///
    /// # Errors
    /// Returns `SystemOverQuota` if the system has reached its quota of streams.
    pub fn enter(&mut self, usage: &Arc<Usage>) -> Result<(), CallError> {
        let part = usage.part.load();
        let Some(part) = part.as_deref() else { return Ok(()) };
        if !self.0.iter().any(|permit| Arc::ptr_eq(&permit.usage, usage)) {
            self.0.push(usage.enter(part, PermitKind::Stream)?);
        }
        Ok(())
    }
}

// === impl Systems ===

impl Systems {
    /// Builds the usage map for a new cluster view. Existing systems keep their counters.
    #[must_use]
    pub fn next(previous: &Self, view: &ClusterView) -> Self {
        let nodes = view.nodes.iter().filter(|node| node.state == NodeState::Up).count() as u64;
        // Fast path: systems are never removed, and most view changes affect something else.
        let has_all = previous.by_name.len() == view.systems.len();
        if has_all && previous.nodes == nodes && Arc::ptr_eq(&previous.quotas, &view.quotas) {
            return previous.clone();
        }
        let by_name = view.systems.iter().map(|name| {
            let existing = previous.of(name).cloned();
            let usage = existing.unwrap_or_else(|| Arc::new(Usage::new(name)));
            usage.set_quota(view.quotas.get(name), nodes);
            (Arc::clone(name), usage)
        });
        let by_name = Arc::new(by_name.collect());
        Self { by_name, quotas: Arc::clone(&view.quotas), nodes }
    }

    /// Returns the usage of a type's system, which is always in the cluster view.
    pub(crate) fn require(&self, system: &Arc<str>) -> Arc<Usage> {
        self.of(system).cloned().unwrap_or_else(|| Arc::new(Usage::new(system)))
    }

    /// Admits new work from a client that does not target a type.
    ///
    /// # Errors
    /// Fails like [`Usage::admit`].
    pub fn admit(&self, system: &str, now: Tick) -> Result<Option<Permit>, CallError> {
        self.of(system).map_or(Ok(None), |usage| usage.admit(now))
    }

    /// Returns the usage of a system.
    #[must_use]
    pub fn of(&self, system: &str) -> Option<&Arc<Usage>> {
        self.by_name.get(system)
    }

    /// Iterates over the systems that have a quota.
    pub fn limited(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Usage>)> {
        self.by_name.iter().filter(|(_, usage)| usage.part.load().is_some())
    }
}

#[cfg(test)]
mod tests;
