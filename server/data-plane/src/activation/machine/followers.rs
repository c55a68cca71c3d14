//! Holds the tells that an actor has sent ahead, until their predecessors have been delivered.
//!
//! Such a tell is a *follower*. It enters the mailbox when its predecessor has settled, so it neither overtakes a tell that
//! must be retried nor delays other callers. Rejecting a follower is always safe, because its sender sends it again.

use std::collections::VecDeque;

use callboard_types::{CallError, ErrorKind, limits};
use hashbrown::HashMap;

use super::{Effect, Env, QueuedCall, RunningTurn, Work, reply_to_all};
use crate::{activation::named_timers::is_timer_call, priority::Priority};

/// The maximum number of followers that one actor holds.
const HELD_MAX: usize = 512;
/// How long a follower may be held, in milliseconds. Its sender can neither discard it nor shut down meanwhile.
const HELD_MS_MAX: u64 = 1_000;
/// The number of followers in an actor's first run.
const RUN_LIMIT_FIRST: usize = 16;

#[derive(Debug)]
pub(super) struct Followers {
    /// The followers, by the hash of their predecessor's request id.
    held: HashMap<u64, QueuedCall>,
    /// The most followers in the next run. It doubles with each run, and restarts when a host has not run one of them.
    run_limit: usize,
    /// The number of deliveries that must succeed before followers join runs again.
    suspects: usize,
}

impl Default for Followers {
    fn default() -> Self {
        Self { held: HashMap::new(), run_limit: RUN_LIMIT_FIRST, suspects: 0 }
    }
}

impl Followers {
    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.held.len() >= HELD_MAX
    }

    /// Returns how many followers the next run may take.
    pub(super) fn ready(&self) -> usize {
        if self.suspects > 0 { 0 } else { self.held.len().min(self.run_limit) }
    }

    /// Makes the turns of a lost run go one at a time. The results of the first ones may have been lost with the host, so
    /// any of them may have crashed it.
    pub(super) fn on_run_lost(&mut self, turns: usize) {
        self.suspects = self.suspects.max(turns);
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut QueuedCall> {
        self.held.values_mut()
    }

    pub(super) fn hold(&mut self, item: QueuedCall, fx: &mut Vec<Effect>) {
        if let Some(replaced) = self.held.insert(item.call.after, item) {
            reject(replaced, fx);
        }
    }

    /// Removes and returns the follower of a call that has been delivered.
    pub(super) fn release(&mut self, predecessor: u64) -> Option<QueuedCall> {
        self.run_limit = self.run_limit.max(1);
        self.suspects = self.suspects.saturating_sub(1);
        self.held.remove(&predecessor)
    }

    /// Takes back a follower that its host has not run. Returns it if its predecessor has been delivered meanwhile.
    pub(super) fn take_back(
        &mut self,
        mut item: QueuedCall,
        fx: &mut Vec<Effect>,
    ) -> Option<QueuedCall> {
        self.run_limit = 0;
        item.attempts = 0;
        if !item.awaits_predecessor {
            return Some(item);
        }
        self.hold(item, fx);
        None
    }

    /// Adds up to `max` followers to a new run, each directly after its predecessor. The senders get equal shares.
    pub(super) fn extend_run(
        &mut self,
        env: Env<'_>,
        run: &mut VecDeque<RunningTurn>,
        max: usize,
        mut turn_id: impl FnMut() -> u64,
    ) {
        let is_interactive =
            |turn: &RunningTurn| turn.item.call.priority() == Priority::Interactive;
        let first = run.iter().rposition(is_interactive).map_or(0, |at| at + 1);
        let mut bytes: usize = run.iter().map(|turn| turn.item.call.argument.data.len()).sum();
        let turns = run.split_off(first);
        let senders = turns.iter().filter(|turn| self.held.contains_key(&turn.item.id_hash));
        let share = max.div_ceil(senders.count().max(1));
        let mut left = max;
        for turn in turns {
            run.push_back(turn);
            for _ in 0..share.min(left) {
                let last = &run[run.len() - 1].item;
                let Some(next) = self.held.get(&last.id_hash) else { break };
                bytes += next.call.argument.data.len();
                if bytes > limits::PAYLOAD_BYTES_MAX || !can_share_run(env, last, next) {
                    break;
                }
                let mut item = self.held.remove(&last.id_hash).expect("it was just found");
                item.attempts = 1;
                run.push_back(RunningTurn {
                    is_conditional: true,
                    ..RunningTurn::new(turn_id(), item)
                });
                left -= 1;
            }
        }
        self.run_limit = (self.run_limit * 2).min(limits::RUN_TURNS_MAX);
    }

    /// Rejects the followers that have waited too long, or all of them if the actor is about to leave this node.
    pub(super) fn reject_overdue(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        self.reject_if(|item, _| env.quiet || env.now.millis_after(item.arrived) > HELD_MS_MAX, fx);
    }

    /// Rejects the followers whose predecessors have left without being delivered. Call it only between runs.
    pub(super) fn reject_orphans(&mut self, mailbox: &VecDeque<QueuedCall>, fx: &mut Vec<Effect>) {
        if self.held.is_empty() {
            return;
        }
        let mut reached = Vec::with_capacity(self.held.len());
        for mut last in mailbox.iter().map(|item| item.id_hash) {
            while reached.len() < self.held.len()
                && let Some(next) = self.held.get(&last)
            {
                reached.push(last);
                last = next.id_hash;
            }
        }
        if reached.len() < self.held.len() {
            self.reject_if(|item, _| !reached.contains(&item.call.after), fx);
        }
    }

    pub(super) fn reject_all(&mut self, fx: &mut Vec<Effect>) {
        self.reject_if(|_, _| true, fx);
    }

    pub(super) fn reject_if(
        &mut self,
        matches: impl Fn(&mut QueuedCall, &mut Vec<Effect>) -> bool,
        fx: &mut Vec<Effect>,
    ) {
        for (_, item) in self.held.extract_if(|_, item| matches(item, fx)).collect::<Vec<_>>() {
            reject(item, fx);
        }
    }
}

fn can_share_run(env: Env<'_>, last: &QueuedCall, next: &QueuedCall) -> bool {
    let is_plain = |item: &QueuedCall| {
        matches!(item.work, Work::Turn { alone: false, .. }) && !env.streams(&item.call.action)
    };
    let name = &env.definition.name;
    // A lost run counts against its first turn, so a follower must not be able to crash that turn's retry.
    last.attempts == 1
        && is_plain(last)
        && is_plain(next)
        && !is_timer_call(&next.call)
        && last.follows_changes(name) == next.follows_changes(name)
}

pub(super) fn reject(mut item: QueuedCall, fx: &mut Vec<Effect>) {
    item.call.begun = item.is_begun();
    let error = item.call.refused_for(too_early());
    reply_to_all(item, Err(error), fx);
}

pub(super) fn too_early() -> CallError {
    let text = "the call must wait for an earlier call from its sender; it was not run. Its sender will retry it";
    CallError::new(ErrorKind::OutOfOrder, text)
}
