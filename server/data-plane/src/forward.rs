//! Forwards calls to actors on other nodes, and queues calls whose shard has no owner.
//!
//! A call stays in the forwarding queue of the node that received it until it has a reply. [`ForwardQueue`] takes calls
//! from a gateway, or from a worker that does not own the actor's shard. [`Forwarder`] finds the owner in the newest
//! cluster view, holds the call while there is none, and fails it at its deadline.
//!
//! A call that another node forwarded is never queued here. It is rejected with `NotOwner`, and that node looks up the
//! owner again, so calls cannot be forwarded in a loop.

mod peer;
mod peers;
mod queue;
pub(crate) mod wire;

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use callboard_types::{CallError, Durability, ErrorKind, NodeId, Tick, limits, shard::key_hash};
use tokio::sync::{Notify, mpsc, oneshot};

pub(crate) use peers::{Client, Peers};
pub use queue::Forwarder;

use crate::{
    call::{Link, ReplyTo},
    catalog::{Catalog, CatalogReader},
    deliveries::outcome_call,
    demand::Demand,
    replies::ReplyBuffer,
    workers::{RoutedCall, Workers},
};

/// The delays before a rejected call is sent to the same owner again, in milliseconds: for the first, second and later
/// retries. A change of the cluster view ends the delay.
const PAUSE_MS: [u64; 3] = [50, 250, 1_000];

/// How long a delivery waits in the queue for its shard to have an owner, in milliseconds. It is short because calls
/// with waiting callers have priority.
const DELIVERY_TIMEOUT_MS: u64 = 5_000;

/// Cancelled stream calls, as (sink id, stream id).
pub(crate) type Cancelled = Arc<HashSet<(u64, u64)>>;

/// A handle that adds calls to the forwarding queue. It is cheap to clone and never blocks.
#[derive(Clone, Debug)]
pub struct ForwardQueue {
    inbox: mpsc::Sender<ForwardEvent>,
    /// The number of queued calls.
    held: Arc<QueueCount>,
}

/// Counts the calls in the forwarding queue.
#[derive(Debug, Default)]
struct QueueCount {
    count: AtomicUsize,
    /// Notified when the count drops to zero.
    idle: Notify,
}

/// An input to the forwarder.
#[derive(Debug)]
pub(crate) enum ForwardEvent {
    /// New calls to forward.
    Calls(Vec<PendingForward>),
    /// The listed calls were cancelled, and other callers may have disconnected.
    CallersGone(Cancelled),
    /// Calls that a peer's task has returned for rerouting.
    Returned(Vec<PendingForward>),
    /// Count the actors whose calls wait for an owner.
    Demand(oneshot::Sender<Demand>),
}

/// A call in the forwarding queue.
#[derive(Debug)]
pub(crate) struct PendingForward {
    /// The call. If it has been sent before, the shard map in `routed.actor_type` names the owner that it was last sent
    /// to.
    pub(crate) routed: RoutedCall,
    /// The number of times that an owner has rejected the call.
    pub(crate) returns: u32,
    /// After a rejection, the earliest time to send the call to the same owner again.
    pub(crate) not_before: Tick,
    /// True if another node may have run the call.
    pub(crate) sent: bool,
    /// True if an owner has already rejected the call once because its descriptors changed.
    pub(crate) refreshed: bool,
    /// The time at which a delivery stops waiting for an owner and is left to its sender to retry. Deliveries need this
    /// limit because they have no deadline.
    pub(crate) expires_at: Tick,
    /// The call's slot in the queue, or `None` if the queue was full.
    slot: Option<QueueSlot>,
}

impl PendingForward {
    /// Returns true if resending the call could apply it twice. This is the case if the action can change state and the
    /// actor is not durable, because only durable actors store the outcomes that deduplicate calls.
    pub(crate) fn is_unsafe_to_resend(&self) -> bool {
        let definition = &self.routed.actor_type.definition;
        let call = &self.routed.call;
        let action = definition.actions.get(&call.action).filter(|_| !call.activates_only);
        definition.durability != Durability::Durable && action.is_some_and(|found| !found.read_only)
    }

    /// Returns true if the waiter needs the final reply of a chain of pipes and forwards. Other waiters only need to
    /// know that the first actor ran the call.
    pub(crate) fn follows(&self) -> bool {
        !matches!(self.routed.call.reply_to, ReplyTo::Delivery(_) | ReplyTo::Discard)
    }

    /// Follows a pipe or forward. Replaces this call with an `$outcome` request to the actor that `link` names, and
    /// keeps the waiter and the deadline.
    ///
    /// # Errors
    /// Fails if the linked actor's type is not in this node's catalog. A retry finds the link again.
    pub(crate) fn follow(&mut self, catalog: &Catalog, link: Link) -> Result<(), CallError> {
        let Link { actor, request_id } = link;
        let lookup = catalog.require(&actor.system, &actor.actor_type);
        let actor_type = Arc::clone(lookup.map_err(|unknown| {
            let text = format!(
                "the call was applied and then piped or forwarded to {actor}, which is unknown to this node ({}). \
                 Retry it with the same request id",
                unknown.reason()
            );
            CallError::new(ErrorKind::OutcomeUnknown, text).retry_after(100)
        })?);
        let to = std::mem::replace(&mut self.routed.call.reply_to, ReplyTo::Discard);
        let pool_permit = actor_type.chain_step_permit(&request_id);
        let key = pool_permit.as_ref().map_or_else(|| actor.key.to_string(), |permit| permit.key());
        let mut call = outcome_call(to, self.routed.call.deadline, request_id);
        call.pool_permit = pool_permit;
        let key_hash = key_hash(&key);
        let shard = actor_type.view.shard_of(&key);
        self.routed = RoutedCall { actor_type, key, key_hash, shard, call };
        (self.returns, self.not_before) = (0, Tick(0));
        (self.sent, self.refreshed) = (true, false);
        Ok(())
    }

    /// Records that the owner rejected the call, and delays the next attempt at the same owner.
    pub(crate) fn on_rejected(&mut self, now: Tick) {
        let pause = PAUSE_MS[(self.returns as usize).min(PAUSE_MS.len() - 1)];
        self.returns += 1;
        self.not_before = now.plus_millis(pause);
    }

    /// Fails the call. Its holder must drop it afterwards.
    pub(crate) fn refuse(&mut self, answers: &mut ReplyBuffer, why: fn(&Self) -> CallError) {
        let error = why(self);
        let to = std::mem::replace(&mut self.routed.call.reply_to, ReplyTo::Discard);
        answers.refuse(to, error);
    }
}

/// A slot in the forwarding queue, which is released on drop.
#[derive(Debug)]
struct QueueSlot(Arc<QueueCount>);

impl QueueSlot {
    fn acquire(held: &Arc<QueueCount>) -> Option<Self> {
        let slot = Self(Arc::clone(held));
        (held.count.fetch_add(1, Ordering::AcqRel) < limits::FORWARDS_HELD_MAX).then_some(slot)
    }
}

impl Drop for QueueSlot {
    fn drop(&mut self) {
        if self.0.count.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.idle.notify_waiters();
        }
    }
}

impl ForwardQueue {
    /// Creates the queue and its forwarder. The caller must run the forwarder.
    #[must_use]
    pub(crate) fn new(
        node: NodeId,
        catalog: CatalogReader,
        workers: Workers,
        peers: Peers,
    ) -> (Self, Forwarder) {
        let (inbox, events) = mpsc::channel(limits::WORKER_INBOX_BATCHES);
        let forwarder = Forwarder::new(node, (inbox.clone(), events), catalog, workers, peers);
        (Self { inbox, held: Arc::default() }, forwarder)
    }

    /// Waits until the queue is empty.
    pub async fn idle(&self) {
        loop {
            let idle = self.held.idle.notified();
            if self.held.count.load(Ordering::Acquire) == 0 {
                return;
            }
            idle.await;
        }
    }

    /// Counts the actors whose calls wait for an owner. Returns `None` if the forwarder has stopped.
    pub(crate) async fn demand(&self) -> Option<Demand> {
        let (to, counted) = oneshot::channel();
        self.inbox.send(ForwardEvent::Demand(to)).await.ok()?;
        counted.await.ok()
    }

    /// Creates a queue whose events a test can receive.
    #[cfg(test)]
    pub(crate) fn observed() -> (Self, mpsc::Receiver<ForwardEvent>) {
        let (inbox, events) = mpsc::channel(limits::WORKER_INBOX_BATCHES);
        (Self { inbox, held: Arc::default() }, events)
    }

    /// Queues calls whose shard is not on this node or is about to move. Each call gets its owner's reply or an error
    /// by its deadline. Calls from other nodes are rejected immediately, as are all calls while the queue is full.
    pub fn send(&self, calls: Vec<RoutedCall>) {
        let mut answers = ReplyBuffer::default();
        let mut forwards = Vec::with_capacity(calls.len());
        for routed in calls {
            if routed.call.reply_to.is_peer() {
                answers.refuse(routed.call.reply_to, not_owner());
                continue;
            }
            let slot = QueueSlot::acquire(&self.held);
            // The call may have started on this node before its shard moved.
            let sent = routed.call.begun;
            // A delivery has no deadline, so limit its wait for an owner. Its sender retries it.
            let expires_at = match routed.call.delivery {
                true => Tick::now().plus_millis(DELIVERY_TIMEOUT_MS),
                false => Tick::NEVER,
            };
            let returns = 0;
            let not_before = Tick(0);
            let refreshed = false;
            let mut pending =
                PendingForward { routed, returns, not_before, sent, refreshed, expires_at, slot };
            if pending.slot.is_none() {
                pending.refuse(&mut answers, queue_full);
            } else {
                forwards.push(pending);
            }
        }
        if !forwards.is_empty()
            && let Err(unsent) = self.inbox.try_send(ForwardEvent::Calls(forwards))
            && let ForwardEvent::Calls(forwards) = unsent.into_inner()
        {
            for mut pending in forwards {
                pending.refuse(&mut answers, queue_full);
            }
        }
        answers.flush();
    }

    /// Cancels the listed calls, and all calls whose callers have disconnected.
    pub fn callers_gone(&self, cancelled: &HashSet<(u64, u64)>) {
        if self.held.count.load(Ordering::Acquire) > 0 {
            // If the inbox is full, the notice is dropped. The waiting calls are checked again before they are sent.
            let _ = self.inbox.try_send(ForwardEvent::CallersGone(Arc::new(cancelled.clone())));
        }
    }
}

/// Returns the error for a queued call whose deadline has passed.
fn too_late(pending: &PendingForward) -> CallError {
    if pending.sent {
        return CallError::new(
            ErrorKind::DeadlineExceeded,
            "the deadline passed before the actor's node replied; the turn may still commit. Retry the call with the \
             same request id",
        );
    }
    CallError::new(
        ErrorKind::NotOwner,
        "no node served the actor's shard before the deadline; the call was not run. Retry it",
    )
}

fn not_owner() -> CallError {
    CallError::new(
        ErrorKind::NotOwner,
        "this node does not own the actor's shard; the call was not run. Retry it",
    )
}

/// Returns the error for a call that cannot be resent safely. The owner may have run it, and has no stored outcome with
/// which to detect a duplicate.
fn maybe_run(_: &PendingForward) -> CallError {
    CallError::new(
        ErrorKind::OutcomeUnknown,
        "the reply from the actor's node was lost, and the call may have run. It was not resent, because actors of \
         this type store no outcomes and a retry could apply it twice. If applying the call twice is harmless, retry \
         it with the same request id. Otherwise read the actor's state first",
    )
}

fn cancelled(_: &PendingForward) -> CallError {
    CallError::new(
        ErrorKind::Cancelled,
        "the caller cancelled the call; if it was already running, it may still be applied",
    )
}

fn queue_full(pending: &PendingForward) -> CallError {
    let (kind, text) = if pending.sent {
        let text = "this node's forwarding queue is full, and an earlier attempt of the call may have been applied. \
             Retry it later with the same request id";
        (ErrorKind::OutcomeUnknown, text)
    } else {
        let text = "this node's forwarding queue is full; the call was not run. Retry it later";
        (ErrorKind::MailboxFull, text)
    };
    CallError::new(kind, text).with("limit", limits::FORWARDS_HELD_MAX).retry_after(100)
}

#[cfg(test)]
mod tests;
