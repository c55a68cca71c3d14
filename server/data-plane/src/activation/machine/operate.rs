//! Executes an operator's commands, such as delete and restore, between two turns of the actor.

use callboard_types::{CallError, Durability, ErrorKind, Kind, Tick};

use super::{Activation, Effect, Env, Phase, QueuedCall, Work};
use crate::{
    activation::operate::{AdminOperation, PastState},
    call::{Call, Payload, Reply, ReplyTo},
};

/// The delay before a postponed deactivation is checked again, in milliseconds.
const DEACTIVATE_RECHECK_MS: u64 = 50;

impl Activation {
    /// Executes the operation at the front of the mailbox. No turn may be running. Returns false if it has to wait.
    pub(super) fn run_admin_operation(
        &mut self,
        env: Env<'_>,
        operation: AdminOperation,
        fx: &mut Vec<Effect>,
    ) -> bool {
        let Some(busy) = self.busy.as_mut() else { return false };
        if busy.mailbox.front().is_none_or(|item| item.checking) {
            return false;
        }
        let execute = match operation {
            AdminOperation::Checkpoint => Self::checkpoint,
            AdminOperation::Deactivate => return self.deactivate(env, fx),
            AdminOperation::Delete => Self::delete,
            AdminOperation::Restore => Self::restore,
            AdminOperation::Import { .. } => Self::import,
            AdminOperation::Purge => Self::purge,
            AdminOperation::ImportLog => Self::import_log,
            AdminOperation::Project => Self::project,
            AdminOperation::Clear => Self::clear,
            AdminOperation::Switch => Self::switch,
        };
        let item = busy.mailbox.pop_front().expect("the mailbox is not empty");
        execute(self, env, item, fx);
        true
    }

    /// Commits the unsaved state of a snapshot actor as if it were durable. The reply waits for the commit.
    fn checkpoint(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let durability = env.definition.durability;
        let saves = durability == Durability::Snapshot && self.is_dirty();
        let durable = durability != Durability::Volatile;
        let reply = Reply { revision: self.state.revision(), durable, ..Reply::default() };
        self.settle(env, item, Ok(reply), (saves, Vec::new()), fx);
    }

    /// Deactivates the actor once all other queued calls have run. Later calls create a new activation.
    /// Returns true if it only moved the request behind other calls, so that the caller can continue with the mailbox.
    fn deactivate(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> bool {
        let Some(busy) = self.busy.as_mut() else { return false };
        let is_deactivation =
            |item: &QueuedCall| item.work == Work::Admin(AdminOperation::Deactivate);
        if !busy.mailbox.iter().all(|item| is_deactivation(item) || item.timer.is_some()) {
            busy.mailbox.rotate_left(1);
            return true;
        }
        if !busy.settled.is_empty() || !busy.waits.is_empty() || !self.stale_rows.is_empty() {
            return false;
        }
        if self.is_dirty() {
            if self.snapshot.is_scheduled() {
                self.snapshot.schedule(env.now);
                self.arm(env.now, fx);
            }
            return false;
        }
        if self.outcomes.awaits_confirmation(env.now) || self.outcomes.save_confirmed() {
            // Postpone the deactivation until the delivery markers can be removed. A marker that is left in the row
            // stays for days, and an actor can hold only a limited number of markers.
            self.arm(env.now.plus_millis(DEACTIVATE_RECHECK_MS), fx);
            return false;
        }
        let mut busy = self.busy.take().unwrap_or_default();
        busy.followers.reject_all(fx);
        for item in busy.mailbox.into_iter().filter(is_deactivation) {
            let reply = Reply { revision: self.state.revision(), ..Reply::default() };
            super::reply_to_all(item, Ok(reply), fx);
        }
        // Prevent any further turn from starting.
        self.phase = Phase::Loading;
        fx.push(Effect::Deactivate);
        false
    }

    /// Deletes the actor and leaves a tombstone, which preserves the revision and the stored outcomes.
    pub(super) fn delete(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let durability = env.definition.durability;
        let existed = self.state.exists();
        let durable = durability != Durability::Volatile;
        if existed {
            self.state.advance(env, true);
            self.reset_to_deleted(env);
            if durability == Durability::Durable {
                self.record_outcome(env, &item, &Ok(Payload::default()), None, None);
            }
        }
        let reply = Reply { revision: self.state.revision(), durable, ..Reply::default() };
        self.settle(env, item, Ok(reply), (durable && existed, Vec::new()), fx);
    }

    /// Clears the actor's state and marks the newest revision as a deletion. The next call starts with a fresh actor.
    pub(super) fn reset_to_deleted(&mut self, env: Env<'_>) {
        self.state.delete();
        self.snapshot.cancel();
        self.init.require_again(env);
        self.init.delay_until(env.now);
        self.timers.stop();
        self.outcomes.timers.cancel_all();
        self.last_used = Tick::default();
    }

    fn restore(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        if env.definition.durability != Durability::Durable {
            let text = "actors of this type have no state history; nothing was changed";
            let error = CallError::new(ErrorKind::UnknownRevision, text);
            return self.settle(env, item, Err(error), (false, Vec::new()), fx);
        }
        let past = match PastState::decode(&item.call.argument.data) {
            Ok(past) => past,
            Err(error) => {
                let text =
                    format!("failed to decode the state to restore: {error}; nothing was changed");
                let error = CallError::new(ErrorKind::InvalidArgument, text);
                return self.settle(env, item, Err(error), (false, Vec::new()), fx);
            }
        };
        self.state.replace(env, past.state, past.tags);
        self.record_outcome(env, &item, &Ok(Payload::default()), None, None);
        let reply = Reply { revision: self.state.revision(), durable: true, ..Reply::default() };
        self.settle(env, item, Ok(reply), (true, Vec::new()), fx);
    }

    /// Queues a deactivation, as if an operator had requested it.
    pub(super) fn queue_deactivation(&mut self, env: Env<'_>) {
        let mut call = AdminOperation::Deactivate.call(
            Payload::default(),
            String::new(),
            (env.now, env.wall),
            ReplyTo::Discard,
        );
        // Mark it as accepted, so that it runs even though no caller waits for it.
        call.asynchronous = true;
        call.deadline = Tick::NEVER;
        let work = Work::Admin(AdminOperation::Deactivate);
        self.busy_mut().mailbox.push_back(QueuedCall::new(call, work, env.now));
    }

    /// Returns true if the newest revision is a deletion.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.state.is_deleted()
    }
}

/// Returns the kind of work for an admin operation, or `None` if the action is not one or the type is a pool.
pub(super) fn admin_work_of(kind: Kind, call: &Call) -> Option<Work> {
    let operation = AdminOperation::from_action(&call.action)?;
    // Pool instances are managed by Callboard, not by operators.
    (kind != Kind::Pooled).then_some(Work::Admin(operation))
}
