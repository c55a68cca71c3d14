//! Applies an import, a purge or a step of a projection's build to one actor.

use callboard_types::{CallError, Durability, ErrorKind, Kind, Millis, Tick};

use super::{
    Activation, Effect, Env, QueuedCall, TurnCompletion, Work, completion::payload_of,
    retries::cancelled_by_operator,
};
use crate::{
    activation::{
        call_history::RecentCalls,
        operate::{AdminOperation, ImportOutcome, PastState, octets},
    },
    call::{Reply, ReplyTo},
    derived::{RebuildStep, Times},
};

impl Activation {
    /// Imports a state and its tags. Different existing data is a conflict, unless the operation replaces it.
    pub(super) fn import(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let PastState { state, tags, .. } = match PastState::decode(&item.call.argument.data) {
            Ok(imported) => imported,
            Err(error) => {
                let text =
                    format!("failed to decode the imported state: {error}; nothing was changed");
                let error = CallError::new(ErrorKind::InvalidArgument, text);
                return self.settle(env, item, Err(error), (false, Vec::new()), fx);
            }
        };
        let (without_times, times) = Times::split(&tags, Millis(0));
        let tags = tags.slice_ref(without_times);
        let same_state = match (self.state.blob(), state.as_ref()) {
            (Some(current), Some(imported)) => {
                payload_of(current).is_equal_to(&payload_of(imported))
            }
            (current, imported) => current == imported,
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
            if times != Times::default() {
                self.state.set_times(times);
            }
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
        let needs_commit = changes || self.is_dirty();
        self.settle(env, item, Ok(reply), (needs_commit, Vec::new()), fx);
    }

    /// Replaces or extends the log, and replies with its last position.
    pub(super) fn import_log(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let log = self.state.log_mut();
        let imported = postcard::from_bytes(&item.call.argument.data)
            .map_err(|error| CallError::new(ErrorKind::InvalidArgument, error.to_string()))
            .and_then(|import| log.import(import, env.derivations.log.max_entries));
        if let Err(error) = imported {
            return self.settle(env, item, Err(error), (false, Vec::new()), fx);
        }
        let payload = octets(log.last_position().to_be_bytes().into());
        self.state.advance(env, true);
        self.record_outcome(env, &item, &Ok(payload.clone()), None, None);
        let reply =
            Reply { payload, revision: self.state.revision(), durable: true, ..Reply::default() };
        self.settle(env, item, Ok(reply), (true, Vec::new()), fx);
    }

    /// Commits the unchanged state as a new revision if a projection lacks it. Every revision is sent to such projections.
    pub(super) fn project(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let feed =
            env.derivations.feeds.iter().find(|it| *item.call.argument.data == it.id.to_be_bytes());
        if let Some(Err(error)) = feed.map(|feed| &feed.format) {
            return self.settle(env, item, Err(error.clone()), (false, Vec::new()), fx);
        }
        let sends = feed.is_some_and(|feed| self.state.is_new_to(feed.id));
        if sends {
            self.state.advance(env, true);
        }
        self.settle(env, item, Ok(Reply::default()), (sends, Vec::new()), fx);
    }

    /// Deletes a projection's actor. A call that arrives late does nothing, because the actor may have new data by then.
    pub(super) fn clear(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let generation = env.derivations.generation.to_be_bytes();
        if env.derivations.rebuild == Some(RebuildStep::Clearing)
            && *item.call.argument.data == generation
        {
            return self.delete(env, item, fx);
        }
        self.settle(env, item, Ok(Reply::default()), (false, Vec::new()), fx);
    }

    /// Replaces the state of a projection's actor with that of the new generation, or deletes the actor if the generation
    /// does not have it. A call that arrives twice or late does nothing.
    pub(super) fn switch(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let generation = env.derivations.generation;
        let is_wanted = *item.call.argument.data == generation.to_be_bytes();
        if is_wanted && env.derivations.rebuild == Some(RebuildStep::Filling) {
            let text = "the rebuild has not reached its last step at the actor's node";
            let error = CallError::new(ErrorKind::ProjectionFailed, text);
            return self.settle(env, item, Err(error), (false, Vec::new()), fx);
        }
        let switches = is_wanted
            && env.derivations.rebuild == Some(RebuildStep::Switching)
            && !self.state.has_switched_to(generation);
        if switches {
            let is_kept = self.state.switch_to(env, generation);
            self.state.advance(env, true);
            if !is_kept {
                self.reset_to_deleted(env);
            }
        }
        self.settle(env, item, Ok(Reply::default()), (switches, Vec::new()), fx);
    }

    /// Deactivates an actor that was loaded only for an import or a build. Otherwise these would fill the memory and start
    /// the timers of actors that were never called.
    pub(super) fn deactivate_after_bulk(&mut self, env: Env<'_>) {
        use AdminOperation::{Clear, Import, ImportLog, Project, Switch};
        let Some(busy) = self.busy.as_ref().filter(|busy| !busy.mailbox.is_empty()) else { return };
        let is_bulk = |item: &QueuedCall| {
            matches!(item.work, Work::Admin(Import { .. } | ImportLog | Project | Clear | Switch))
        };
        if !env.keep_in_memory && busy.mailbox.iter().all(is_bulk) {
            self.queue_deactivation(env);
        }
    }

    /// Marks the running and waiting calls as cancelled, because a purge has arrived. They would need a host, and their
    /// side effects could create the actor again. Changes for a projection still run.
    pub(super) fn cancel_for_purge(&mut self, fx: &mut Vec<Effect>) {
        self.abandon_run(fx);
        self.busy_mut().followers.reject_all(fx);
        let waiting = self.busy.iter_mut().flat_map(|busy| &mut busy.mailbox);
        for item in waiting.filter(|item| matches!(item.work, Work::Turn { .. } | Work::Read)) {
            if item.change_generation().is_none() {
                item.is_purged = true;
                // Neither a retry delay nor the backlog may move the call behind the purge.
                item.not_before = Tick::default();
                item.moves_to_backlog = false;
            }
        }
    }

    /// Ends the first call in the mailbox if a purge has cancelled it. Returns false if there is no such call.
    pub(super) fn drop_purged(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> bool {
        let is_purged = |item: &mut QueuedCall| item.is_purged && !item.checking;
        let Some(mut item) = self.busy.as_mut().and_then(|it| it.mailbox.pop_front_if(is_purged))
        else {
            return false;
        };
        item.stopped = true;
        if item.work.mutates() {
            // The outcome is stored, so that a retry does not run the call after the purge.
            self.end_turn(env, item, TurnCompletion::failed(cancelled_by_operator()), fx);
        } else {
            self.settle(env, item, Err(cancelled_by_operator()), (false, Vec::new()), fx);
        }
        true
    }

    /// Ends the first call in the mailbox if it is a channel message for a deleted actor. The broadcast chose its actors
    /// before the deletion, and must not create this one again. Returns false if there is no such call.
    pub(super) fn drop_broadcast(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> bool {
        // The only actor of a NAMED type receives messages whether it exists or not.
        if !self.state.is_deleted() || env.definition.kind == Kind::Named {
            return false;
        }
        let is_broadcast = |item: &mut QueuedCall| matches!(item.call.reply_to, ReplyTo::Scan(_));
        let Some(item) = self.busy.as_mut().and_then(|it| it.mailbox.pop_front_if(is_broadcast))
        else {
            return false;
        };
        self.settle(env, item, Ok(Reply::default()), (false, Vec::new()), fx);
        true
    }

    /// Deletes the actor, its call history and its stored outcomes. An ordinary deletion leaves the outcomes in the
    /// row, where the replies could reveal the deleted state.
    pub(super) fn purge(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let had_calls = self.state.calls().is_some_and(|calls| !calls.is_unused());
        self.state.calls().into_iter().for_each(RecentCalls::clear);
        if self.outcomes.clear_row(env.low_water) || had_calls {
            self.state.forget_deletion();
        }
        self.delete(env, item, fx);
        // Drop timer turns that are already queued and deactivate, or a timer would recreate the actor.
        self.busy_mut().mailbox.retain(|item| item.timer.is_none());
        self.queue_deactivation(env);
    }
}
