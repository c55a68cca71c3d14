//! The attempts that may still be running, although their operations have moved on: a body has ignored its stop, or its
//! host has gone silent. They are stored as JSON in the run's state, and fields may only be added.
//!
//! While the node waits for a straggler, it keeps its permit, and delays its next attempt, compensations and clean-ups.

use callboard_proto::host::v1::StepUpdate;
use callboard_types::limits;
use serde::{Deserialize, Serialize};

use super::operations::Operations;
use crate::{
    context::Context,
    message::{Message, Waiter},
    pending::Pending,
    value::is_default,
};

/// The interval at which a straggler's updates are stored, in milliseconds.
const SAVE_INTERVAL_MS: u64 = 3_000;
/// A timer that is later than this shows that the run was unavailable, also to the host. In milliseconds.
const OUTAGE_MS: u64 = 2_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Straggler {
    name: String,
    token: String,
    execution: u32,
    attempt: u32,
    /// When it began.
    since: i64,
    /// True if the step has a compensation.
    pub(super) undo: bool,
    /// True if the attempt can outlive its host.
    is_remote: bool,
    /// Until when compensations and clean-ups wait.
    pub(super) undo_at: Option<i64>,
    /// When the attempt is lost without a further update. `None` once the node no longer waits for it.
    lost_at: Option<i64>,
    /// When the node stops waiting in any case.
    until: i64,
    permit: Option<Waiter>,
    /// True if the step's limit has a concurrency.
    #[serde(skip_serializing_if = "is_default")]
    needs_permit: bool,
    /// True if the step is a clean-up itself.
    #[serde(skip_serializing_if = "is_default")]
    is_shielded: bool,
    /// True if a later attempt has begun.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) is_repeated: bool,
}

/// The stragglers of a run, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stragglers(Vec<Straggler>);

impl Straggler {
    fn new(cx: &Context<'_>, token: &str, pending: &Pending) -> Self {
        Self {
            name: pending.name.clone(),
            token: token.to_owned(),
            execution: pending.execution,
            attempt: pending.attempts,
            since: pending.attempt_since(),
            undo: pending.undo,
            is_remote: pending.is_remote,
            needs_permit: pending.peer.is_some() && pending.concurrency() > 0,
            is_shielded: pending.shielded || pending.is_compensation(),
            until: cx.now.after(pending.timeout_ms.max(limits::STEP_OVERRUN_WAIT_MIN_MS)),
            ..Self::default()
        }
    }

    fn is_subject_of(&self, update: &StepUpdate) -> bool {
        (self.execution, self.attempt) == (update.execution, update.attempt)
            && self.name == update.name
            && self.token == update.token
    }

    fn renew(&mut self, cx: &mut Context<'_>) {
        self.lost_at = Some(cx.now.after(limits::STEP_SILENCE_MAX_MS).min(self.until));
        cx.changes.must_save = true;
    }

    fn release(&mut self, cx: &mut Context<'_>) {
        cx.changes.must_save = true;
        if let Some(Waiter { actor, ticket }) = self.permit.take() {
            cx.send(actor, &Message::Release(ticket));
        }
    }
}

impl Stragglers {
    /// Returns the step, the attempt and the latest end of each wait for a straggler.
    pub fn awaited(&self) -> impl Iterator<Item = (&str, u32, i64)> {
        self.0.iter().filter(|it| it.lost_at.is_some()).map(|it| (&*it.name, it.attempt, it.until))
    }

    /// Returns the token, the name and the beginning of each awaited straggler.
    pub(super) fn running(&self) -> impl Iterator<Item = (&str, &str, i64)> {
        self.0.iter().filter(|it| it.lost_at.is_some()).map(|it| (&*it.token, &*it.name, it.since))
    }

    /// Stops waiting for all stragglers.
    pub(super) fn clear(&mut self, cx: &mut Context<'_>) {
        self.0.drain(..).for_each(|mut it| it.release(cx));
    }

    /// Adds a stopped attempt, which takes over the operation's permit.
    pub(super) fn add_running(&mut self, cx: &mut Context<'_>, token: &str, pending: &mut Pending) {
        if pending.execution == 0 {
            return;
        }
        let mut straggler = Straggler::new(cx, token, pending);
        straggler.undo_at =
            (!pending.is_compensation()).then(|| cx.now.after(limits::UNDO_WAIT_MAX_MS));
        straggler.permit = pending
            .peer
            .take()
            .map(|actor| Waiter { actor, ticket: std::mem::take(&mut pending.ticket) });
        straggler.renew(cx);
        self.add(cx, straggler);
    }

    /// Adds an attempt whose host may yet return.
    pub(super) fn add_lost(&mut self, cx: &mut Context<'_>, token: &str, pending: &Pending) {
        self.add(cx, Straggler::new(cx, token, pending));
    }

    fn add(&mut self, cx: &mut Context<'_>, straggler: Straggler) {
        if self.0.len() >= limits::RUN_PENDING_MAX {
            let oldest = self.0.iter().position(|it| it.lost_at.is_none()).unwrap_or(0);
            self.0.remove(oldest).release(cx);
        }
        self.0.push(straggler);
    }

    pub(super) fn delays_attempt(&self, token: &str, name: &str) -> bool {
        self.0.iter().any(|it| it.lost_at.is_some() && it.name == name && it.token == token)
    }

    /// Under a limit, an undo waits as long as any other holder would. `has_permits` is true if the run has permits.
    pub(super) fn delays_undo(&self, has_permits: bool) -> bool {
        let is_limited =
            |it: &Straggler| it.lost_at.is_some() && (has_permits || it.permit.is_some());
        self.0.iter().any(|it| it.undo_at.is_some() || is_limited(it))
    }

    /// A shielded step delays no clean-up, so that its timeout keeps the next one from waiting for it.
    pub(super) fn delays_clean_up(&self) -> bool {
        self.0.iter().any(|it| it.undo_at.is_some() && !it.is_shielded)
    }

    /// Returns a step that is still running, and that a clean-up would therefore overlap.
    pub(super) fn overlapped_by_clean_up(&self) -> Option<&str> {
        self.0.iter().find(|it| it.lost_at.is_some() && !it.is_shielded).map(|it| &*it.name)
    }

    /// Returns true if the update's attempt had a permit of a concurrency, and has lost it.
    pub(super) fn has_lost_permit(&self, update: &StepUpdate) -> bool {
        self.0.iter().any(|it| it.is_subject_of(update) && it.needs_permit && it.permit.is_none())
    }

    /// Returns a step that has been repeated or compensated, although an attempt that no host reports may still run.
    ///
    /// A lost host may be frozen instead of dead, so any attempt counts if it is compensated before its timeout has passed.
    pub(super) fn overtaken(&self, now: i64, has_compensated: bool) -> Option<&str> {
        let is_overtaken = |lost: &&Straggler| {
            let is_undone = lost.undo && has_compensated;
            if lost.is_remote {
                is_undone || lost.is_repeated
            } else {
                is_undone && now < lost.until
            }
        };
        self.0.iter().filter(|it| it.lost_at.is_none()).find(is_overtaken).map(|it| &*it.name)
    }

    pub(super) fn holds(&self, permit: &Waiter) -> bool {
        self.0.iter().any(|it| it.permit.as_ref() == Some(permit))
    }

    pub(super) fn permits_mut(&mut self) -> impl Iterator<Item = &mut Waiter> {
        self.0.iter_mut().filter_map(|it| it.permit.as_mut())
    }

    pub(super) fn contains(&self, update: &StepUpdate) -> bool {
        self.0.iter().any(|it| it.is_subject_of(update))
    }

    /// Applies an update. Returns the straggler if it has ended.
    pub(super) fn on_update(
        &mut self,
        cx: &mut Context<'_>,
        update: &StepUpdate,
    ) -> Option<Straggler> {
        let at = self.0.iter().position(|it| it.is_subject_of(update))?;
        let straggler = &mut self.0[at];
        if update.report.is_some() {
            straggler.release(cx);
            return Some(self.0.remove(at));
        }
        let wanted =
            cx.now.after(limits::STEP_SILENCE_MAX_MS - SAVE_INTERVAL_MS).min(straggler.until);
        if wanted > cx.now.wall && straggler.lost_at < Some(wanted) {
            straggler.renew(cx);
        }
        None
    }

    pub(crate) fn next_due(&self) -> Option<i64> {
        self.0.iter().flat_map(|it| [it.lost_at, it.undo_at]).flatten().min()
    }

    /// Returns a step that is still running at the end of the longest wait.
    pub(super) fn overdue(&self, now: i64) -> Option<&str> {
        self.0.iter().find(|it| it.lost_at == Some(it.until) && it.until <= now).map(|it| &*it.name)
    }

    /// Ends the waits that are due. Returns true if there were any.
    pub(super) fn on_due(&mut self, cx: &mut Context<'_>) -> bool {
        let now = cx.now.wall;
        let mut has_changed = false;
        for straggler in &mut self.0 {
            has_changed |= straggler.undo_at.take_if(|at| *at <= now).is_some();
            let Some(lost_at) = straggler.lost_at.take_if(|at| *at <= now) else { continue };
            if now.abs_diff(lost_at) > OUTAGE_MS && now < straggler.until {
                straggler.renew(cx);
            } else {
                straggler.undo_at = None;
                straggler.release(cx);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Marks the repeated stragglers, and forgets those whose end would change nothing. `has_returned_permits` is true if
    /// permits wait for some.
    pub(super) fn prune(
        &mut self,
        now: i64,
        (token, operations): (&str, &Operations),
        has_returned_permits: bool,
    ) {
        self.0.retain_mut(|it| {
            let is_later = |step: &Pending| step.name == it.name && step.attempts > it.attempt;
            it.is_repeated |= it.token == token && operations.iter().any(is_later);
            let is_needed = || {
                it.undo
                    || it.is_repeated && now < it.until
                    || it.needs_permit
                    || it.lost_at.is_some()
                    || operations.position(&it.name).is_some()
            };
            let has_permit = it.permit.is_some() || has_returned_permits && it.lost_at.is_some();
            has_permit || it.token == token && is_needed()
        });
    }
}
