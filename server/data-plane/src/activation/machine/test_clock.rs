//! Lets the test clock skip an activation's waiting times. Call deadlines and turn timeouts stay in real time.

use callboard_types::Tick;

use super::{Activation, Effect, Env, QueuedCall, Work};
use crate::call::{Call, ReplyTo};

impl Activation {
    /// Moves interval timers, retries, snapshots and the idle timeout `millis` earlier. Requests an immediate wake-up,
    /// which replaces all earlier requests.
    pub fn skip_time(&mut self, env: Env<'_>, millis: u64, fx: &mut Vec<Effect>) {
        self.last_used = self.last_used.minus_millis(millis);
        self.timers.skip_time(millis);
        self.init.skip_time(millis);
        self.snapshot.skip_time(millis);
        self.outcomes.skip_time(millis);
        if let Some(cache) = &mut self.outcome_cache {
            cache.skip_time(millis);
        }
        let mailbox = self.busy.iter_mut().flat_map(|busy| &mut busy.mailbox);
        for item in mailbox.filter(|item| item.not_before != Tick::default()) {
            item.not_before = item.not_before.minus_millis(millis);
            item.due = item.not_before;
        }
        self.armed = Tick::NEVER;
        self.arm(env.now, fx);
    }

    /// Returns a call that must complete before the test clock moves on.
    ///
    /// A call for which a client is waiting does not count, so a test can advance the clock during such a call.
    #[must_use]
    pub fn unfinished_call(&self, now: Tick) -> Option<&Call> {
        let busy = self.busy.as_ref()?;
        let may_run = self.init.delayed_until(now).is_none();
        let is_parked = self.workflow_run().is_some_and(|run| run.is_parked());
        (busy.run.iter().map(|running| &running.item).filter(|_| !is_parked))
            .chain(busy.settled.iter().map(|settled| &settled.item))
            .chain(busy.mailbox.iter().filter(|item| may_run && item.not_before <= now))
            .find(|item| is_background(item) || self.is_workflow())
            .map(|item| &*item.call)
    }

    /// Returns true if the actor is being loaded, or saved outside a turn.
    #[must_use]
    pub fn waits_for_store(&self) -> bool {
        self.is_loading() || self.snapshot.is_saving() || self.outcomes.is_saving()
    }

    /// Returns the next time at which the test clock must stop for this actor.
    #[must_use]
    pub fn next_due(&self, env: Env<'_>) -> Tick {
        let fires = env.hosted && !self.init.is_pending();
        let firing = fires.then(|| self.timers.next_firing());
        let idle_at = self.last_used.plus_millis(env.definition.idle_timeout_ms);
        // An actor that has outlived its idle timeout is checked again at its next wake-up.
        let check_at = if idle_at > env.now { idle_at } else { self.armed };
        let eviction = (!env.keep_in_memory && !self.is_busy()).then_some(check_at);
        let mailbox = self.busy.iter().flat_map(|busy| &busy.mailbox);
        let retry = mailbox.map(|item| item.not_before).filter(|at| *at > env.now).min();
        [firing, eviction, retry, self.init.delayed_until(env.now)]
            .into_iter()
            .flatten()
            .fold(self.snapshot.next_wake_up(env.now), Tick::min)
    }
}

fn is_background(item: &QueuedCall) -> bool {
    let call = &item.call;
    let is_side_effect = matches!(call.reply_to, ReplyTo::Delivery(_) | ReplyTo::Scan(_));
    call.asynchronous || is_side_effect || item.work == Work::Init
}
