//! Interval timers: actions that an actor runs periodically while it is in memory.
//!
//! A firing is a call without a caller. It is dropped with the activation, and its outcome is not stored. A timer skips
//! a firing if its previous one is still waiting or running, so each timer has at most one firing in the activation.

use callboard_types::Tick;

use super::{Activation, Effect, Env, Phase, QueuedCall, Work};
use crate::{
    activation::named_timers::is_timer_call,
    call::{Call, Metadata, Reply},
};

/// The metadata key that marks a call as a timer firing. Its value is the action.
pub const TIMER_ENTRY: &str = "callboard-timer";

/// A running interval timer.
#[derive(Debug)]
struct IntervalTimer {
    interval_ms: u64,
    next: Tick,
}

/// The running interval timers of one actor, in the order in which its type declares them.
#[derive(Debug, Default)]
pub(super) struct IntervalTimers(Box<[IntervalTimer]>);

impl IntervalTimers {
    pub(super) fn are_running(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn stop(&mut self) {
        self.0 = Box::default();
    }

    /// Moves the next firings `millis` earlier, because the test clock has skipped that time.
    pub(super) fn skip_time(&mut self, millis: u64) {
        for timer in &mut self.0 {
            timer.next = timer.next.minus_millis(millis);
        }
    }

    /// Returns when the next timer is due, or [`Tick::NEVER`] if there are no timers.
    pub(super) fn next_firing(&self) -> Tick {
        self.0.iter().map(|timer| timer.next).min().unwrap_or(Tick::NEVER)
    }

    /// Starts the type's timers. Returns false if they are already running with the same intervals.
    fn start(&mut self, env: Env<'_>) -> bool {
        let intervals = env.definition.settings.timers.iter().map(|timer| timer.interval_ms);
        if self.0.iter().map(|timer| timer.interval_ms).eq(intervals.clone()) {
            return false;
        }
        let start =
            |interval_ms| IntervalTimer { interval_ms, next: env.now.plus_millis(interval_ms) };
        self.0 = intervals.map(start).collect();
        true
    }

    /// Returns the indexes of the timers that are due, and schedules their next firings.
    fn take_due(&mut self, now: Tick) -> Vec<u8> {
        let mut due = Vec::new();
        for (timer, number) in self.0.iter_mut().zip(0_u8..) {
            if timer.next <= now {
                let interval_us = timer.interval_ms.saturating_mul(1_000).max(1);
                let passed = now.micros_since(timer.next) / interval_us + 1;
                timer.next = timer.next.plus_millis(passed.saturating_mul(timer.interval_ms));
                due.push(number);
            }
        }
        due
    }
}

impl Activation {
    /// Completes the call at the front of the mailbox without running it, if its named timer was replaced or cancelled.
    /// Returns true if it did.
    pub(super) fn drop_replaced_timer(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> bool {
        let timers = &self.outcomes.timers;
        let is_replaced = |item: &mut QueuedCall| {
            is_timer_call(&item.call) && !item.checking && !timers.is_current(&item.call.request_id)
        };
        let Some(item) = self.busy.as_mut().and_then(|busy| busy.mailbox.pop_front_if(is_replaced))
        else {
            return false;
        };
        // A retried dead letter has an inbox row, which a commit must delete.
        let has_row = item.sequence.is_some();
        self.settle(env, item, Ok(Reply::default()), (has_row, Vec::new()), fx);
        true
    }

    /// Starts the timers once the actor is ready, and restarts them when the type's intervals change.
    pub(super) fn start_timers(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        if env.definition.settings.timers.is_empty() {
            return self.timers.stop();
        }
        if self.phase == Phase::Active && !self.init.is_pending() && self.timers.start(env) {
            self.arm(self.timers.next_firing(), fx);
        }
    }

    /// Queues a firing for each due timer. Firings are skipped, and not made up later, while the node must not start
    /// work or no host is connected.
    pub(super) fn fire_timers(&mut self, env: Env<'_>) {
        if !self.timers.are_running() || self.phase != Phase::Active || self.init.is_pending() {
            return;
        }
        if !env.hosted
            && let Some(busy) = self.busy.as_mut()
        {
            // Drop the queued firings, which would keep the actor in memory although no host can run them.
            busy.mailbox.retain(|item| item.timer.is_none());
        }
        let due = self.timers.take_due(env.now);
        if env.quiet || !env.hosted {
            return;
        }
        for number in due {
            if !self.busy.as_ref().is_some_and(|busy| busy.has_firing(number))
                && let Some(item) = firing(env, number)
            {
                self.busy_mut().mailbox.push_back(item);
            }
        }
    }
}

fn firing(env: Env<'_>, number: u8) -> Option<QueuedCall> {
    let timer = env.definition.settings.timers.get(usize::from(number))?;
    let action = env.definition.actions.get(&timer.action)?;
    let alone = env.definition.speculation_off || action.speculation_off;
    let work = Work::Turn { read_only: action.read_only, alone };
    let call = Call {
        // The id is unique: the tick distinguishes firings within an incarnation of the node, and the epoch
        // distinguishes incarnations.
        request_id: format!("timer-{}-{number}-{}", env.epoch, env.now.0),
        created_at: env.wall,
        metadata: Metadata::from([(TIMER_ENTRY.to_owned(), timer.action.clone())]),
        asynchronous: true,
        ..Call::of(timer.action.as_str())
    };
    Some(QueuedCall { timer: Some(number), ..QueuedCall::new(call, work, env.now) })
}
