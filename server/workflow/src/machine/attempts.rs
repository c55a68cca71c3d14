//! The attempts that an execution waits for: those of its own turn, and *detached* ones, which an earlier turn has started.

use std::collections::BTreeMap;

use callboard_proto::{
    host::v1::{StepReport, workflow_response::Response},
    types::v1::RetryPolicy,
};
use callboard_types::{Tick, limits};

use super::{host::HostLink, reports};
use crate::{
    context::Context,
    pending::{Pending, Phase},
    state::RunState,
};

/// How long a cancelled step has to end before its operation does, in milliseconds.
pub(super) const CANCEL_GRACE_MS: u32 = 5_000;
/// The same if only that step delays the end of the run.
const LAST_GRACE_MS: u32 = 500;
/// How long the node waits for a report after the grace period, in milliseconds.
const REPORT_WAIT_MS: u64 = 2_000;
/// An attempt that takes longer than this is saved, so that the run's state shows it. In milliseconds.
const SAVE_AFTER_MS: u64 = 500;
/// The silence after which an attempt is lost if its session has closed, in milliseconds.
const DISCONNECTED_SILENCE_MS: u64 = 5_000;
/// The most silence that one check counts, in milliseconds. A node that was paused could not hear the host.
const SILENCE_PER_CHECK_MS: u64 = 1_000;
/// The silence after which an attempt of this turn counts as delayed, in milliseconds. Its host may be frozen.
const FROZEN_SILENCE_MS: u32 = 3_000;

#[derive(Debug)]
struct Attempt {
    retry: Option<RetryPolicy>,
    save_at: Tick,
    frozen_at: Tick,
    /// When the attempt times out, or, once it is stopped, when its report is overdue.
    deadline: Tick,
    /// Set once the attempt is stopped.
    grace_ms: Option<u32>,
    /// The index of the request that watches the attempt.
    watch: Option<u32>,
    /// True once the host has shown that it runs the attempt, and will continue it without the turn.
    is_detachable: bool,
}

#[derive(Debug, Default)]
pub(super) struct Attempts {
    own: BTreeMap<String, Box<Attempt>>,
    /// For each detached attempt, the milliseconds since its last update.
    detached: BTreeMap<String, u64>,
    checked_at: Option<Tick>,
}

impl Attempts {
    pub(super) fn has_own(&self) -> bool {
        !self.own.is_empty()
    }

    pub(super) fn has_detached(&self) -> bool {
        !self.detached.is_empty()
    }

    /// Returns true if the end of the turn would interrupt no attempt.
    pub(super) fn are_detachable(&self) -> bool {
        self.own.values().all(|it| it.is_detachable)
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.own.contains_key(name)
    }

    pub(super) fn start(&mut self, pending: &Pending, retry: Option<RetryPolicy>, now: Tick) {
        let deadline = now.plus_millis(pending.timeout_ms);
        let save_at = now.plus_millis(SAVE_AFTER_MS);
        let attempt = Attempt {
            retry,
            save_at,
            frozen_at: now.plus_millis(FROZEN_SILENCE_MS.into()),
            deadline,
            grace_ms: None,
            watch: None,
            is_detachable: false,
        };
        self.own.insert(pending.name.clone(), Box::new(attempt));
    }

    /// Notes that the host still has an attempt. For an attempt of this turn, returns whether it is stopped.
    pub(super) fn on_update(&mut self, name: &str, now: Tick) -> Option<bool> {
        self.detached.remove(name);
        let attempt = self.own.get_mut(name)?;
        attempt.is_detachable = true;
        attempt.frozen_at = now.plus_millis(FROZEN_SILENCE_MS.into());
        Some(attempt.grace_ms.is_some())
    }

    pub(super) fn watch(
        &mut self,
        cx: &mut Context<'_>,
        host: &mut HostLink,
        name: &str,
        index: u32,
    ) {
        match self.own.get_mut(name) {
            Some(attempt) if attempt.grace_ms.is_none() => attempt.watch = Some(index),
            other => {
                let stop = other.and_then(|it| it.grace_ms).map(Response::StopWithinMs);
                host.respond(cx, index, stop);
            }
        }
    }

    pub(super) fn next_wake(&self) -> Tick {
        self.own.values().map(|it| it.deadline).min().unwrap_or(Tick::NEVER)
    }

    /// Gives up the detached attempts whose hosts are silent. Returns true if there were any.
    pub(super) fn check_detached(&mut self, cx: &mut Context<'_>, state: &mut RunState) -> bool {
        let since = self.checked_at.replace(cx.now.tick).filter(|_| !cx.is_cut_off);
        let passed_ms =
            since.map_or(0, |it| cx.now.tick.millis_after(it).min(SILENCE_PER_CHECK_MS));
        let mut before = std::mem::take(&mut self.detached);
        if state.waiting.iter().filter(|it| it.state == Phase::Running).count() == self.own.len() {
            return false;
        }
        let mut has_lost = false;
        for at in (0..state.waiting.0.len()).rev() {
            let pending = &state.waiting.0[at];
            if pending.state != Phase::Running || self.contains(&pending.name) {
                continue;
            }
            let (name, silent_ms) = match before.remove_entry(&pending.name) {
                Some((name, silent_ms)) => (name, silent_ms + passed_ms),
                None => (pending.name.clone(), 0),
            };
            if silent_ms
                < pending
                    .disconnect
                    .map_or(limits::STEP_SILENCE_MAX_MS, |_| DISCONNECTED_SILENCE_MS)
            {
                self.detached.insert(name, silent_ms);
                continue;
            }
            let counts = !pending.is_host_draining;
            state.stragglers.add_lost(cx, &state.token, pending);
            state.waiting.lose_attempt(cx, at, counts);
            has_lost = true;
        }
        has_lost
    }

    /// Stops the attempts that have timed out or whose operations were stopped. Returns false if the host has not reported
    /// such an attempt in time, so that the whole execution must end.
    pub(super) fn enforce(
        &mut self,
        cx: &mut Context<'_>,
        host: &mut HostLink,
        state: &mut RunState,
        delays_result: bool,
    ) -> bool {
        for pending in state.waiting.iter().filter(|it| it.stop.is_some()) {
            if let Some(attempt) = self.own.get_mut(&pending.name) {
                // If the host sends no updates, only the grace period delays the step's undo.
                let is_brief = delays_result && (pending.execution > 0 || !pending.undo);
                attempt.stop(cx, host, if is_brief { LAST_GRACE_MS } else { CANCEL_GRACE_MS });
            }
        }
        let mut overdue = Vec::new();
        for (name, attempt) in &mut self.own {
            if attempt.save_at <= cx.now.tick {
                attempt.save_at = Tick::NEVER;
                cx.changes.must_save = true;
            }
            if attempt.frozen_at <= cx.now.tick {
                attempt.frozen_at = Tick::NEVER;
                // A host of release 0.2.0 sends no updates.
                let silent = state.waiting.0.iter_mut().find(|it| it.name == *name);
                if let Some(pending) = silent.filter(|it| it.execution > 0) {
                    pending.delay.stall(cx.now.wall - i64::from(FROZEN_SILENCE_MS));
                }
            }
            if attempt.deadline <= cx.now.tick {
                overdue.extend(attempt.grace_ms.map(|_| name.clone()));
                attempt.stop(cx, host, 0);
            }
        }
        for name in &overdue {
            self.report(cx, host, state, name, StepReport::default());
        }
        overdue.is_empty()
    }

    /// Ends an attempt of this turn. An empty report means that its body is still running.
    pub(super) fn report(
        &mut self,
        cx: &mut Context<'_>,
        host: &mut HostLink,
        state: &mut RunState,
        name: &str,
        report: StepReport,
    ) {
        let Some((attempt, at)) = self.own.remove(name).zip(state.waiting.position(name)) else {
            return;
        };
        if let Some(index) = attempt.watch {
            host.respond(cx, index, None);
        }
        if report.outcome.is_none() {
            state.stragglers.add_running(cx, &state.token, &mut state.waiting.0[at]);
        }
        if attempt.grace_ms == Some(0) {
            reports::warn_of_overdue_result(cx, state, at, &report);
        }
        let report = match attempt.grace_ms {
            Some(_) => reports::after_stop(report),
            None if report.after_abort => match reports::after_abort(cx, state, at, report) {
                StepReport { outcome: None, .. } => {
                    return state.waiting.lose_attempt(cx, at, false);
                }
                report => report,
            },
            None => report,
        };
        reports::apply(cx, &mut state.waiting, at, report, attempt.retry.as_ref());
    }
}

impl Attempt {
    fn stop(&mut self, cx: &mut Context<'_>, host: &mut HostLink, grace_ms: u32) {
        if self.grace_ms.is_some() {
            return;
        }
        self.grace_ms = Some(grace_ms);
        self.deadline = cx.now.tick.plus_millis(u64::from(grace_ms) + REPORT_WAIT_MS);
        if let Some(index) = self.watch.take() {
            host.respond(cx, index, Some(Response::StopWithinMs(grace_ms)));
        }
    }
}
