//! Tracks an actor's `init` action, which must succeed before the actor runs any other turn.

use callboard_types::{Durability, Revision, Tick};

use super::{Env, QueuedCall, Work};
use crate::call::Call;

/// The progress of one activation's initialisation.
#[derive(Debug)]
pub(super) struct Init {
    pending: bool,
    /// The earliest time for the next attempt.
    not_before: Tick,
    /// The number of consecutive attempts for which no host returned a result.
    attempts: u32,
}

impl Init {
    pub(super) fn new(env: Env<'_>) -> Self {
        let pending = env.definition.init_action().is_some();
        Self { pending, not_before: Tick::default(), attempts: 0 }
    }

    /// Returns true if the type has an `init` action that has not succeeded yet.
    pub(super) fn is_pending(&self) -> bool {
        self.pending
    }

    /// Makes `init` run again, because the actor's state was deleted or is being reloaded.
    pub(super) fn require_again(&mut self, env: Env<'_>) {
        self.pending = env.definition.init_action().is_some();
    }

    /// Stops waiting for `init` if a new version of the type no longer has that action.
    pub(super) fn skip_if_removed(&mut self, env: Env<'_>) {
        self.pending = self.pending && env.definition.init_action().is_some();
    }

    /// Moves the next attempt `millis` earlier, because the test clock has skipped that time.
    pub(super) fn skip_time(&mut self, millis: u64) {
        self.not_before = self.not_before.minus_millis(millis);
    }

    pub(super) fn delay_until(&mut self, at: Tick) {
        self.not_before = at;
    }

    /// Returns the time of the next attempt, if that time is still in the future.
    pub(super) fn delayed_until(&self, now: Tick) -> Option<Tick> {
        (self.not_before > now).then_some(self.not_before)
    }

    /// Returns the call for the next attempt, or `None` if `init` does not need to run.
    pub(super) fn next_attempt(&mut self, env: Env<'_>, revision: Revision) -> Option<QueuedCall> {
        if !self.pending {
            return None;
        }
        let action = env.definition.init_action()?.to_owned();
        self.attempts += 1;
        let request_id = request_id(env, revision);
        let call = Call { request_id, created_at: env.wall, ..Call::of(action) };
        Some(QueuedCall { attempts: self.attempts, ..QueuedCall::new(call, Work::Init, env.now) })
    }

    pub(super) fn on_declined(&mut self) {
        self.attempts = self.attempts.saturating_sub(1);
    }

    pub(super) fn on_success(&mut self) {
        self.pending = false;
        self.attempts = 0;
    }

    pub(super) fn on_failure(&mut self) {
        self.attempts = 0;
    }
}

/// Returns the request id of the `init` turn.
///
/// If a durable actor's `init` runs again before it is committed, it gets the same id, so the calls that it makes are
/// applied only once. The revision of a non-durable actor can repeat in a later activation, so its request id includes
/// the current time.
fn request_id(env: Env<'_>, revision: Revision) -> String {
    let id = format!("init-{}-{}", env.epoch, revision.next());
    match env.definition.durability {
        Durability::Durable => id,
        Durability::Snapshot | Durability::Volatile => format!("{id}-{}", env.wall.0),
    }
}
