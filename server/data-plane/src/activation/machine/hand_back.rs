//! Hands calls back for rerouting when the actor's shard moves or its epoch ends.
//!
//! This module does not decide the outcome of a call. A turn whose commit is in progress may or may not become durable.
//! The call is handed back with its request id, and the actor's next owner either finds the outcome or runs the call.

use callboard_types::{Tick, limits};

use super::{Activation, Effect, QueuedCall, Work};
use crate::{
    call::{Call, ReplyTo},
    deliveries::outcome_call,
};

impl Activation {
    /// Hands back every call, regardless of its progress, because the epoch has ended. The activation must be dropped
    /// afterwards.
    pub fn hand_back_all(&mut self, now: Tick, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.take() else { return };
        let (items, waits) = busy.cancel_all(fx);
        for item in items {
            hand_back(item, now, fx);
        }
        fx.extend(waits.into_iter().map(|wait| Effect::HandBack(Box::new(wait.call))));
    }

    /// Hands back the waiting calls, because the shard is about to move. Calls that are running or waiting for their
    /// commit stay. A call whose inbox row is being written stays until the row is durable, and then moves with the
    /// shard.
    pub fn hand_back_waiting(&mut self, now: Tick, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut() else { return };
        busy.followers.reject_all(fx);
        let waits = busy.waits.drain(..);
        fx.extend(waits.map(|wait| Effect::HandBack(Box::new(wait.call))));
        for item in std::mem::take(&mut busy.mailbox) {
            if item.is_row_pending() {
                busy.mailbox.push_back(item);
            } else {
                hand_back(item, now, fx);
            }
        }
    }

    /// Cancels the running turns at their host and hands back their calls, because the grace period for the move has
    /// expired.
    pub fn abandon_turns(&mut self, now: Tick, fx: &mut Vec<Effect>) {
        self.abandon_run(fx);
        self.hand_back_waiting(now, fx);
    }

    /// Returns true if the activation has no pending work or unsaved state, so the shard can move.
    #[must_use]
    pub fn can_hand_over(&self) -> bool {
        !self.is_busy() && !self.is_dirty()
    }
}

/// Hands back one copy of the call for each caller that waits for it. An accepted call needs no further copy if it has
/// an inbox row, because the next owner replays that row.
pub(super) fn hand_back(item: QueuedCall, now: Tick, fx: &mut Vec<Effect>) {
    let self_initiated = matches!(item.work, Work::Admin(_)) && item.call.asynchronous;
    if item.work == Work::Init || item.timer.is_some() || self_initiated {
        return;
    }
    let begun = item.is_begun();
    let mut give_back = |call| fx.push(Effect::HandBack(Box::new(call)));
    let mut call = Call { begun, ..*item.call };
    for (to, deadline) in item.link_waiters {
        // Hand back an `$outcome` request, not the delivery itself, whose result goes only to its sender.
        give_back(outcome_call(to, deadline, call.request_id.clone()));
    }
    for (to, deadline) in item.joined {
        let copy = Call { asynchronous: false, ..copy_for_waiter(&call, to, deadline) };
        give_back(copy);
    }
    for (to, deadline) in item.acceptance {
        give_back(copy_for_waiter(&call, to, deadline));
    }
    if matches!(call.reply_to, ReplyTo::Discard) {
        // A call that was accepted only in memory would be lost unless this node hands it back.
        if !call.asynchronous || item.sequence.is_some() {
            return;
        }
        call.deadline = now.plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS);
        // Drop the ordering constraint. The next owner could reject the call as out of order, and no client is waiting
        // to retry it.
        call.after = 0;
    }
    give_back(call);
}

/// Copies a call for another waiter.
fn copy_for_waiter(call: &Call, reply_to: ReplyTo, deadline: Tick) -> Call {
    Call {
        argument: call.argument.clone(),
        request_id: call.request_id.clone(),
        created_at: call.created_at,
        deadline,
        metadata: call.metadata.clone(),
        lineage: call.lineage.clone(),
        asynchronous: call.asynchronous,
        activates_only: call.activates_only,
        from_json: call.from_json,
        after: call.after,
        sequence: call.sequence,
        begun: call.begun,
        tries: call.tries,
        delivery: call.delivery,
        hops: call.hops.clone(),
        reply_to,
        ..Call::of(call.action.as_str())
    }
}
