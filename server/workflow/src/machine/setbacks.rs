//! Decides whether a run whose execution has gone wrong gets another one at once, after a delay, or is blocked.

use callboard_types::{Tick, shard::key_hash};

use super::{ending::End, lifecycle::warn};
use crate::{
    context::Context,
    state::{Blocked, RunState},
};

/// The number of consecutive lost executions without progress after which a run is blocked.
const LOSSES_MAX: u32 = 5;
/// The value of [`RunState::crashes`] at which a run is blocked.
const CRASHES_MAX: u32 = 10;
/// The value from which its executions are delayed.
const CRASHES_SUSPECT: u32 = 3;
/// A crash this soon after a request or a response counts twice, in milliseconds.
const SUDDEN_CRASH_MS: u64 = 1_000;
/// The shortest delay of a suspect's execution, and the range of its variation, in milliseconds.
const SUSPECT_DELAY_MS: (u64, u64) = (500, 4_000);
/// How long hosts have to tell a new owner of the attempts whose start was not stored, in milliseconds.
const TAKEOVER_DELAY_MS: u64 = 2_500;
/// The longest delay that a busy host can request, in milliseconds.
const BUSY_DELAY_MAX_MS: u64 = 60_000;

/// The setbacks since a run last made progress.
#[derive(Debug, Default)]
pub(super) struct Setbacks {
    losses: u32,
    /// True if the run has been sent to another host because of its current problem.
    is_rerouted: bool,
    /// True from a takeover until the first execution is prepared, which needs a connected host.
    awaits_hosts: bool,
    /// The earliest time of the next execution.
    pub(super) delayed_until: Option<Tick>,
}

impl Setbacks {
    /// Returns the end of the wait.
    pub(super) fn await_hosts(&mut self, owned_since: Tick) -> Tick {
        self.awaits_hosts = true;
        *self.delayed_until.insert(owned_since.plus_millis(TAKEOVER_DELAY_MS))
    }

    /// Honours the delay that the host's error has requested.
    pub(super) fn on_busy_host(&mut self, cx: &Context<'_>, wait_ms: u64) {
        if wait_ms > 0 {
            self.delayed_until = Some(cx.now.tick.plus_millis(wait_ms.min(BUSY_DELAY_MAX_MS)));
        }
    }

    /// Spreads the runs of a crashed host over time, so that the next crash counts against few of them.
    pub(super) fn on_prepared(&mut self, cx: &Context<'_>, state: &RunState) {
        if std::mem::take(&mut self.awaits_hosts) {
            let until = cx.served_since.plus_millis(TAKEOVER_DELAY_MS);
            self.delayed_until = self.delayed_until.max(Some(until));
        }
        if state.crashes >= CRASHES_SUSPECT {
            let variation =
                key_hash(&format!("{}{}", state.crashes, state.token)) % SUSPECT_DELAY_MS.1;
            let until = cx.now.tick.plus_millis(SUSPECT_DELAY_MS.0 + variation);
            self.delayed_until = self.delayed_until.max(Some(until));
        }
    }

    /// Returns the end to apply.
    pub(super) fn review(&mut self, cx: &mut Context<'_>, state: &mut RunState, end: End) -> End {
        match &end {
            End::Crashed(busy_ms) => return on_crash(cx, state, *busy_ms),
            End::Lost(cause) => {
                cx.changes.problem = Some(Box::new(cause.clone()));
                self.losses += 1;
                let text = "hosts have repeatedly failed to run the function; check their logs";
                let mut lost = Blocked::new("HOST_FAILED", text.into());
                lost.exception = Some(cause.clone());
                let blocked = state.blocked.clone().or((self.losses >= LOSSES_MAX).then_some(lost));
                return blocked.map_or(End::Yielded, End::Blocked);
            }
            End::Blocked(blocked) => cx.changes.problem = Some(Box::new(blocked.to_failure())),
            End::Undecodable(_) => {}
            _ => return end,
        }
        self.is_rerouted = cx.has_other_hosts && !self.is_rerouted;
        cx.changes.avoid_host = self.is_rerouted;
        if !self.is_rerouted {
            return end;
        }
        if let End::Blocked(blocked) = &end {
            warn_of_fallback(cx, state, &blocked.reason);
        }
        End::Yielded
    }
}

/// An old run is meant to return to its own code. After a bug, however, a run silently lacks the new version's changes.
fn warn_of_fallback(cx: &mut Context<'_>, state: &mut RunState, reason: &str) {
    let is_old_run = matches!(reason, "CODE_CHANGED" | "ARGUMENTS_CHANGED" | "VALUE_NOT_RESTORED");
    let has_one_version = cx.build != 0 && cx.builds == [cx.build];
    if !is_old_run && !has_one_version {
        let text = format!(
            "one version of the code could not continue the run ({reason}), so the node has tried another version; \
             `callboard failures` has the cause"
        );
        warn(cx, state, "VERSION_SKIPPED", text);
    }
}

/// Returns true if other code has been deployed since a run was blocked with these [`Blocked::builds`].
pub(super) fn has_deployed(cx: &Context<'_>, builds: &[u32]) -> bool {
    let is_replaced =
        !cx.builds.is_empty() && builds.first().is_some_and(|it| !cx.builds.contains(it));
    is_replaced || cx.builds.iter().any(|it| !builds.contains(it))
}

fn on_crash(cx: &mut Context<'_>, state: &mut RunState, busy_ms: Option<u64>) -> End {
    cx.changes.problem = Some(Box::new(End::disconnected()));
    let busy_ms = busy_ms.filter(|_| !cx.is_draining);
    if let Some(busy_ms) = busy_ms {
        state.crashes += if busy_ms < SUDDEN_CRASH_MS { 2 } else { 1 };
        cx.changes.must_save = true;
    }
    if state.crashes < CRASHES_MAX || busy_ms.is_none() {
        return state
            .blocked
            .clone()
            .filter(|it| it.builds.is_none())
            .map_or(End::Yielded, End::Blocked);
    }
    let text = "hosts have repeatedly crashed while they ran the function; check their logs. The run continues after a \
                deploy, or after `callboard workflows retry`";
    let mut blocked = Blocked::new("HOST_FAILED", text.into());
    blocked.exception = Some(End::disconnected());
    blocked.builds = (cx.build != 0).then(|| [&[cx.build], cx.builds].concat());
    End::Blocked(blocked)
}
