//! The forwarding queue. A gateway keeps each request until an owner has replied to it.

use std::{collections::BTreeMap, rc::Rc};

use callboard_types::{ErrorKind, NodeState, ShardOwner};

use super::{NodeInfo, SimContext, control::Control};
use crate::{
    coverage::Seen,
    message::{Attempt, CallResult, Outgoing, Request},
};

/// The time after which an attempt is considered lost, in microseconds.
const ATTEMPT_TIMEOUT: u64 = 800_000;
/// The delay before a redirected call is sent to the same owner again, in microseconds.
const PAUSE: u64 = 100_000;
/// The maximum number of redirects per call.
pub(crate) const REDIRECTS_MAX: u32 = 2;

#[derive(Debug)]
struct QueuedCall {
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
    incarnation: u64,
    next: u64,
    queued: BTreeMap<u64, QueuedCall>,
}

impl Gateway {
    pub(super) fn new(incarnation: u64) -> Self {
        Self { incarnation, next: 0, queued: BTreeMap::new() }
    }

    /// Queues a call.
    pub(super) fn take(&mut self, request: Rc<Request>) {
        self.next += 1;
        let queued =
            QueuedCall { request, number: 0, redirects: 0, view: 0, not_before: 0, sent: None };
        self.queued.insert(self.next, queued);
    }

    /// Returns the attempts that can be sent now, as (node, attempt).
    pub(super) fn route(
        &mut self,
        facts: &NodeInfo,
        control: &Control,
        stage: &mut SimContext<'_>,
    ) -> Vec<(usize, Attempt)> {
        let now = stage.now;
        let view = control.applied();
        let mut sent = Vec::new();
        self.queued.retain(|call_id, queued| {
            let request = &queued.request;
            if now >= request.deadline {
                let end = CallResult::Failed(ErrorKind::DeadlineExceeded);
                respond(request.operation, end, queued.redirects, stage);
                return false;
            }
            if queued.sent.is_some_and(|at| now >= at + ATTEMPT_TIMEOUT) {
                queued.sent = None;
            }
            if queued.sent.is_some() || queued.view > view || now < queued.not_before {
                return true;
            }
            let Some(to) = owner(control, request.shard) else {
                return true;
            };
            queued.sent = Some(now);
            queued.view = view;
            queued.number += 1;
            let attempt = Attempt {
                call_id: *call_id,
                number: queued.number,
                gateway: facts.me,
                incarnation: self.incarnation,
                request: Rc::clone(request),
                view,
            };
            sent.push((to, attempt));
            true
        });
        sent
    }

    /// Handles the result of an attempt.
    pub(super) fn on_end(
        &mut self,
        call_id: u64,
        number: u32,
        end: CallResult,
        stage: &mut SimContext<'_>,
    ) {
        let Some(queued) = self.queued.get_mut(&call_id) else { return };
        let CallResult::Redirected { view } = end else {
            let queued = self.queued.remove(&call_id).expect("the call is queued");
            return respond(queued.request.operation, end, queued.redirects, stage);
        };
        if queued.number != number {
            return;
        }
        // A redirect carries the receiver's log index. If that is newer, the call is retried as soon as this node has
        // caught up; otherwise after a pause.
        queued.sent = None;
        queued.redirects += 1;
        queued.not_before = if view > queued.view { stage.now } else { stage.now + PAUSE };
        queued.view = queued.view.max(view);
        if queued.redirects > REDIRECTS_MAX {
            let queued = self.queued.remove(&call_id).expect("the call is queued");
            let redirects = queued.redirects - 1;
            respond(
                queued.request.operation,
                CallResult::Failed(ErrorKind::NotOwner),
                redirects,
                stage,
            );
        } else {
            stage.coverage.record(Seen::Redirected);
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

fn respond(operation: u32, end: CallResult, redirects: u32, stage: &mut SimContext<'_>) {
    stage.history.redirects.push(redirects);
    stage.out.push(Outgoing::Respond { operation, end });
}
