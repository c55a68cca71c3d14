//! Handles Callboard's internal actions, whose names begin with `$`. They run in the activation, without a host.

use callboard_types::{CallError, Durability, ErrorKind, Millis, Tick, limits};

use super::{
    Activation, Admission, Effect, Env, QueuedCall, accepted, refuse, send_outcome, unknown_action,
};
use crate::{
    activation::{
        operate::{OUTBOX_ACTION, STOP_ACTION, WITHDRAW_ACTION, cancel_reply},
        outcome::{OutcomeLookup, StoredOutcome},
        outcome_cache::CACHE_TTL_MS,
    },
    call::{Call, Outcome, ReplyTo, id_timestamp},
    deliveries::{
        OUTCOME_ACTION,
        confirm::{self, CONFIRM_ACTION, Confirmation},
    },
};

/// A request for the outcome of a call that has not arrived yet, or whose outcome is being looked up in the store. In a
/// workflow, it can also be a call that waits for the result of the run, and in a stream a reader.
#[derive(Debug)]
pub(super) struct OutcomeRequest {
    /// The `$outcome` call.
    pub(super) call: Call,
    /// True while the store lookup is in progress.
    pub(super) looking_up: bool,
}

impl Activation {
    /// Handles a call whose action begins with `$`.
    pub(super) fn on_internal(
        &mut self,
        env: Env<'_>,
        call: Call,
        fx: &mut Vec<Effect>,
    ) -> Admission {
        match call.action.as_str() {
            CONFIRM_ACTION => {
                for confirmed in confirm::read(&call.argument.data) {
                    self.confirm(env, &confirmed);
                }
                fx.push(Effect::Reply { to: call.reply_to, outcome: Ok(accepted(false)) });
                Admission::Taken
            }
            OUTCOME_ACTION => self.on_outcome_request(env, call, fx),
            WITHDRAW_ACTION => {
                fx.push(match postcard::from_bytes(&call.argument.data) {
                    Ok((sequence, due_at)) => {
                        Effect::Withdraw { sequence, due_at, to: call.reply_to }
                    }
                    Err(_) => Effect::Reply { to: call.reply_to, outcome: Ok(cancel_reply(false)) },
                });
                Admission::Taken
            }
            OUTBOX_ACTION => {
                fx.push(Effect::CountOutbox(call.reply_to));
                Admission::Taken
            }
            STOP_ACTION => {
                let id = String::from_utf8_lossy(&call.argument.data).into_owned();
                let stopped = !self.is_built_in() && self.stop_call(env, &id, fx);
                let reply = cancel_reply(stopped);
                fx.push(Effect::Reply { to: call.reply_to, outcome: Ok(reply) });
                Admission::Taken
            }
            callboard_workflow::MESSAGE_ACTION => {
                let text = format!("type {} is an actor, not a workflow", env.definition.name);
                refuse(call.reply_to, CallError::new(ErrorKind::InvalidArgument, text), fx)
            }
            _ => {
                let error = unknown_action(env.definition, &call.action);
                refuse(call.reply_to, error, fx)
            }
        }
    }

    /// Records that the sender of a delivery has deleted its outbox row. This does not trigger a commit. The next
    /// commit removes the delivery marker. If no turn causes a commit, an extra commit is made before the actor is
    /// deactivated.
    pub fn confirm(&mut self, env: Env<'_>, confirmed: &Confirmation) {
        let Confirmation { request_id, restamped } = confirmed;
        self.outcomes.confirm_delivery(request_id, *restamped, env.wall);
        if !restamped {
            self.unflag_accepted(request_id);
        }
    }

    /// Makes sure that a queued delivery adds no marker when it runs. Its sender has already confirmed it and will not
    /// confirm it again, so the marker would never be removed.
    fn unflag_accepted(&mut self, request_id: &str) {
        let items = self.busy.iter_mut().flat_map(|busy| busy.items_mut());
        for item in items.filter(|item| item.call.asynchronous && item.call.delivery) {
            item.call.delivery &= item.call.request_id != request_id;
        }
    }

    /// Confirms a delivery that this node's own worker sent and will not send again.
    pub fn confirm_delivery(&mut self, env: Env<'_>, request_id: &str) {
        self.outcomes.confirm_delivery(request_id, false, env.wall);
    }

    /// Handles an `$outcome` call: replies with a known outcome, joins the call in flight, or waits for the call until
    /// the deadline.
    fn on_outcome_request(&mut self, env: Env<'_>, call: Call, fx: &mut Vec<Effect>) -> Admission {
        self.last_used = env.now;
        let waits = self.busy.as_ref().map_or(0, |busy| busy.waits.len());
        if waits >= env.definition.mailbox_limit as usize {
            let text = "too many callers are waiting at this actor for the result of a pipe or forward. Retry with \
                the same request id";
            let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(50);
            return refuse(call.reply_to, error.with("limit", env.definition.mailbox_limit), fx);
        }
        self.wait_for_outcome(env, call, fx);
        Admission::Taken
    }

    /// Looks up the requested outcome, or waits if the row is not loaded or the call has not arrived.
    pub(super) fn wait_for_outcome(&mut self, env: Env<'_>, call: Call, fx: &mut Vec<Effect>) {
        if call.action != OUTCOME_ACTION {
            // The caller waits for the result of a run, or reads a stream.
            return self.keep_waiting(call, false, fx);
        }
        let id = &call.request_id;
        let is_same_call =
            |item: &&mut QueuedCall| item.call.delivery && item.call.request_id == *id;
        let in_flight = self.busy.as_mut().and_then(|busy| busy.items_mut().find(is_same_call));
        if let Some(item) = in_flight {
            let deadline = call.deadline;
            item.link_waiters.push((call.reply_to, deadline));
            return self.arm(deadline, fx);
        }
        let remembered = self.outcome_cache.as_ref().and_then(|ends| ends.find(id)).cloned();
        if let Some(outcome) = remembered {
            return send_outcome(call.reply_to, call.deadline, outcome, fx);
        }
        if self.is_loading() {
            return self.keep_waiting(call, false, fx);
        }
        // Look up a recent request id by its embedded timestamp. For an older id, search all outcomes, because renewing
        // an outcome stores it under a later timestamp.
        let id_time = Some(id_timestamp(id))
            .filter(|id_time| id_time.plus(limits::OUTCOME_WINDOW_MS / 4) > env.wall);
        match self.outcomes.find(id, id_time.unwrap_or_default()) {
            OutcomeLookup::InMemory(found) => {
                self.outcomes.renew(&found, env.wall);
                send_outcome(call.reply_to, call.deadline, found.to_outcome(), fx);
            }
            OutcomeLookup::AskStore(id_time) => self.look_up_outcome(call, id_time, fx),
            OutcomeLookup::Marked(mark) => self.look_up_outcome(call, mark.created_at, fx),
            OutcomeLookup::New if self.is_outcome_expired(env, id) => {
                refuse(call.reply_to, outcome_not_kept(), fx);
            }
            OutcomeLookup::New => self.keep_waiting(call, false, fx),
        }
    }

    /// Returns true if the request id is so old that its outcome would have expired.
    fn is_outcome_expired(&self, env: Env<'_>, request_id: &str) -> bool {
        let id_time = id_timestamp(request_id);
        let kept_for = match env.definition.durability {
            Durability::Durable => env.definition.outcomes_ms(),
            Durability::Snapshot | Durability::Volatile => {
                i64::try_from(CACHE_TTL_MS).unwrap_or(i64::MAX)
            }
        };
        id_time.0 > 0 && id_time.plus(kept_for) < env.wall
    }

    fn look_up_outcome(&mut self, call: Call, created_at: Millis, fx: &mut Vec<Effect>) {
        fx.push(Effect::LookUp { request_id: call.request_id.clone(), created_at });
        self.keep_waiting(call, true, fx);
    }

    pub(super) fn keep_waiting(&mut self, call: Call, looking_up: bool, fx: &mut Vec<Effect>) {
        self.arm(call.deadline, fx);
        self.busy_mut().waits.push(OutcomeRequest { call, looking_up });
    }

    /// Retries the outcome requests that arrived before the row was loaded.
    pub(super) fn retry_outcome_requests(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut() else { return };
        for wait in std::mem::take(&mut busy.waits) {
            self.wait_for_outcome(env, wait.call, fx);
        }
    }

    /// Handles the result of a store lookup for an outcome request.
    pub(super) fn on_outcome_found(
        &mut self,
        env: Env<'_>,
        request_id: &str,
        found: &Result<Option<StoredOutcome>, String>,
        fx: &mut Vec<Effect>,
    ) {
        let Some(busy) = self.busy.as_mut().filter(|busy| !busy.waits.is_empty()) else { return };
        let awaits_this_lookup =
            |wait: &mut OutcomeRequest| wait.looking_up && wait.call.request_id == request_id;
        let waits: Vec<OutcomeRequest> = busy.waits.extract_if(.., awaits_this_lookup).collect();
        if let (false, Ok(Some(found))) = (waits.is_empty(), found) {
            self.outcomes.renew(found, env.wall);
        }
        for OutcomeRequest { mut call, .. } in waits {
            match found {
                Ok(Some(found)) => {
                    send_outcome(call.reply_to, call.deadline, found.to_outcome(), fx);
                }
                Ok(None) => {
                    let ran = matches!(
                        self.outcomes.find(request_id, id_timestamp(request_id)),
                        OutcomeLookup::Marked(_)
                    );
                    if ran || self.is_outcome_expired(env, request_id) {
                        refuse(call.reply_to, outcome_not_kept(), fx);
                    } else {
                        // The call has not arrived yet. No second lookup is needed: the waiters join the call when it
                        // arrives.
                        call.begun = true;
                        self.keep_waiting(call, false, fx);
                    }
                }
                Err(error) => {
                    let text = format!("stored outcomes of the actor cannot be read: {error}");
                    refuse(call.reply_to, CallError::new(ErrorKind::Internal, text), fx);
                }
            }
        }
    }

    /// Removes and returns the waiters for a delivery that has just arrived, with their deadlines.
    pub(super) fn take_waiters_for(&mut self, call: &Call) -> Vec<(ReplyTo, Tick)> {
        let Some(busy) = self.busy.as_mut().filter(|busy| !busy.waits.is_empty()) else {
            return Vec::new();
        };
        let id = &call.request_id;
        let waited = busy.waits.extract_if(.., |wait| call.delivery && wait.call.request_id == *id);
        waited.map(|wait| (wait.call.reply_to, wait.call.deadline)).collect()
    }

    /// Caches the final outcome of a delivery that is not stored, and sends it to the callers that already wait for it.
    pub(super) fn cache_outcome(
        &mut self,
        env: Env<'_>,
        call: &Call,
        outcome: &Outcome,
        fx: &mut Vec<Effect>,
    ) {
        for (to, deadline) in self.take_waiters_for(call) {
            send_outcome(to, deadline, outcome.clone(), fx);
        }
        let ends = self.outcome_cache.get_or_insert_with(Box::default);
        ends.add(&call.request_id, outcome, env.now);
    }
}

fn outcome_not_kept() -> CallError {
    CallError::new(
        ErrorKind::OutcomeNotKept,
        "the call was piped or forwarded to an actor that no longer stores the call's outcome. The call was or will \
         be applied, and this request does not run it again. Read the actor's state to see the result",
    )
}
