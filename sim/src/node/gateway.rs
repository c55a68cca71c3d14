//! The forwarding queue. A gateway keeps each request until an owner has replied to it.

use std::{collections::BTreeMap, rc::Rc};

use callboard_types::{ErrorKind, NodeState, ShardOwner};

use super::{Facts, Stage, control::Control};
use crate::{
    coverage::Seen,
    message::{Attempt, Ended, Outgoing, Request},
};

/// The time after which an attempt is considered lost, in microseconds.
const ATTEMPT_TIMEOUT: u64 = 800_000;
/// The delay before a redirected call is sent to the same owner again, in microseconds.
const PAUSE: u64 = 100_000;
/// The maximum number of redirects per call.
pub(crate) const REDIRECTS_MAX: u32 = 2;

#[derive(Debug)]
struct Kept {
    request: Rc<Request>,
    /// The number of attempts so far.
    number: u32,
    redirects: u32,
    /// The log index that the node must have applied before the next attempt.
    view: u64,
    not_before: u64,
    /// The time at which the current attempt was sent, if there is one.
    sent: Option<u64>,
}

/// A node's gateway.
#[derive(Debug)]
pub(super) struct Gateway {
    life: u64,
    next: u64,
    kept: BTreeMap<u64, Kept>,
}

impl Gateway {
    pub(super) fn new(life: u64) -> Self {
        Self { life, next: 0, kept: BTreeMap::new() }
    }

    /// Queues a call.
    pub(super) fn take(&mut self, request: Rc<Request>) {
        self.next += 1;
        let kept = Kept { request, number: 0, redirects: 0, view: 0, not_before: 0, sent: None };
        self.kept.insert(self.next, kept);
    }

    /// Returns the attempts that can be sent now, as (node, attempt).
    pub(super) fn route(
        &mut self,
        facts: &Facts,
        control: &Control,
        stage: &mut Stage<'_>,
    ) -> Vec<(usize, Attempt)> {
        let (now, view) = (stage.now, control.applied());
        let mut sent = Vec::new();
        self.kept.retain(|custody, kept| {
            let request = &kept.request;
            if now >= request.deadline {
                let end = Ended::Failed(ErrorKind::DeadlineExceeded);
                tell(request.operation, end, kept.redirects, stage);
                return false;
            }
            if kept.sent.is_some_and(|at| now >= at + ATTEMPT_TIMEOUT) {
                kept.sent = None;
            }
            if kept.sent.is_some() || kept.view > view || now < kept.not_before {
                return true;
            }
            let Some(to) = owner(control, request.shard) else {
                return true;
            };
            kept.sent = Some(now);
            kept.view = view;
            kept.number += 1;
            let attempt = Attempt {
                custody: *custody,
                number: kept.number,
                gateway: facts.me,
                life: self.life,
                request: Rc::clone(request),
                view,
            };
            sent.push((to, attempt));
            true
        });
        sent
    }

    /// Handles the result of an attempt.
    pub(super) fn on_end(&mut self, custody: u64, number: u32, end: Ended, stage: &mut Stage<'_>) {
        let Some(kept) = self.kept.get_mut(&custody) else { return };
        let Ended::Redirected { view } = end else {
            let kept = self.kept.remove(&custody).expect("the call is queued");
            return tell(kept.request.operation, end, kept.redirects, stage);
        };
        if kept.number != number {
            return;
        }
        // A redirect carries the receiver's log index. If that is newer, the call is retried as soon as this node has
        // caught up; otherwise after a pause.
        kept.sent = None;
        kept.redirects += 1;
        kept.not_before = if view > kept.view { stage.now } else { stage.now + PAUSE };
        kept.view = kept.view.max(view);
        if kept.redirects > REDIRECTS_MAX {
            let kept = self.kept.remove(&custody).expect("the call is queued");
            let redirects = kept.redirects - 1;
            tell(kept.request.operation, Ended::Failed(ErrorKind::NotOwner), redirects, stage);
        } else {
            stage.coverage.saw(Seen::Redirected);
        }
    }
}

/// Returns a shard's owner, unless the shard is moving or the owner is down.
fn owner(control: &Control, (type_id, number): (u32, u32)) -> Option<usize> {
    let machine = control.machine();
    let owner: ShardOwner = *machine.type_by_id(type_id)?.shards.get(number as usize)?;
    let state = machine.member(owner.node)?.state();
    let served = state != NodeState::Down && !owner.is_moving();
    served.then(|| usize::try_from(owner.node.0 - 1).expect("few nodes"))
}

fn tell(operation: u32, end: Ended, redirects: u32, stage: &mut Stage<'_>) {
    stage.history.redirects.push(redirects);
    stage.out.push(Outgoing::Tell { operation, end });
}
