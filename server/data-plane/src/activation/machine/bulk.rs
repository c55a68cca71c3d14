//! Applies an import or a purge to one actor.

use callboard_types::{CallError, Durability, ErrorKind};

use super::{Activation, Effect, Env, QueuedCall, Work, completion::payload_of};
use crate::{
    activation::operate::{AdminOperation, ImportOutcome, PastState},
    call::Reply,
};

impl Activation {
    pub(super) fn import(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let PastState { state, tags, .. } = match PastState::decode(&item.call.argument.data) {
            Ok(given) => given,
            Err(error) => {
                let text =
                    format!("failed to decode the imported state: {error}; nothing was changed");
                let error = CallError::new(ErrorKind::InvalidArgument, text);
                return self.settle(env, item, Err(error), (false, Vec::new()), fx);
            }
        };
        let same_state = match (self.state.blob(), state.as_ref()) {
            (Some(own), Some(given)) => payload_of(own).is_equal_to(&payload_of(given)),
            (own, given) => own == given,
        };
        let result = if self.state.exists() && same_state && *self.state.tags() == tags {
            ImportOutcome::Unchanged
        } else if self.state.blob().is_none() && self.state.tags().is_empty() {
            ImportOutcome::Created
        } else if item.work == Work::Admin(AdminOperation::Import { replace: true }) {
            ImportOutcome::Replaced
        } else {
            ImportOutcome::Conflict
        };
        let changes = matches!(result, ImportOutcome::Created | ImportOutcome::Replaced);
        if changes {
            self.state.replace(env, state, tags);
            if env.definition.durability == Durability::Durable {
                self.record_outcome(env, &item, &Ok(result.encode()), None, None);
            }
        }
        let reply = Reply {
            payload: result.encode(),
            revision: self.state.revision(),
            durable: true,
            ..Reply::default()
        };
        // Even if the import changed nothing, a snapshot actor's state may be unsaved. Save it before replying.
        let saves = changes || self.is_dirty();
        self.settle(env, item, Ok(reply), (saves, Vec::new()), fx);
    }

    /// Deactivates an actor that was loaded only for an import. Otherwise a large import would fill the memory and
    /// start the timers of actors that were never called.
    pub(super) fn deactivate_after_import(&mut self, env: Env<'_>) {
        let Some(busy) = self.busy.as_ref().filter(|busy| !busy.mailbox.is_empty()) else { return };
        let imports =
            |item: &QueuedCall| matches!(item.work, Work::Admin(AdminOperation::Import { .. }));
        if !env.keep_in_memory && busy.mailbox.iter().all(imports) {
            self.queue_deactivation(env);
        }
    }

    /// Deletes the actor and its stored outcomes. An ordinary deletion leaves the outcomes in the row, where the
    /// replies could reveal the deleted state.
    pub(super) fn purge(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        if self.outcomes.clear_row(env.low_water) {
            self.state.forget_deletion();
        }
        self.delete(env, item, fx);
        // Drop timer turns that are already queued and deactivate, or a timer would recreate the actor.
        self.busy_mut().mailbox.retain(|item| item.timer.is_none());
        self.queue_deactivation(env);
    }
}
