//! The services that every component of a worker may use, and the routing of calls that start in the worker.

use std::sync::Arc;

use callboard_types::{CallError, ErrorKind};
use tokio::sync::mpsc;

use super::{
    errors::{not_served, too_many_reads},
    round::Round,
    send_buffer::SendBuffer,
    shards::Shards,
};
use crate::{
    activation::machine::TurnCall,
    budget::Budget,
    call::ReplyTo,
    metrics::WorkerMetrics,
    ports::Directory,
    priority::Arrivals,
    workers::{Message, RoutedCall},
};

/// The shared part of a worker. It holds no state of any component.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) round: Round,
    pub(super) shards: Shards,
    pub(super) out: SendBuffer,
    pub(super) budget: Budget,
    pub(super) metrics: WorkerMetrics,
    pub(super) arrivals: Arrivals,
    pub(super) turn_reads: mpsc::Sender<TurnCall>,
    pub(super) directory: Arc<dyn Directory>,
}

impl Context {
    /// Checks the lease against the current time, for output that is about to leave the node.
    pub(super) fn lease_is_valid(&self) -> bool {
        self.round.lease_is_valid(self.shards.view_version())
    }

    /// Returns true if commits are failing, or if the state in memory may no longer be that of the store.
    pub(super) fn store_is_unusable(&self) -> bool {
        self.out.store_is_down() || !self.round.store_leased
    }

    /// If the lease has expired, replaces each buffered reply that is not backed by a commit with an error. Such a
    /// reply could be stale, because another node may own the shard by now. It is harmless if the process pauses after
    /// this check, because the replies were correct at the time of the check.
    ///
    /// Also call this before applying a new cluster view. Otherwise a reply that was computed under the old view could
    /// be sent under a lease that was granted for the new view.
    pub(super) fn withhold_unleased_replies(&mut self) {
        if self.out.has_replies() && !self.lease_is_valid() {
            self.out.withhold_uncommitted_replies();
        }
    }

    /// Rejects a call and counts the rejection.
    pub(super) fn reject(&mut self, to: ReplyTo, error: CallError) {
        self.metrics.refused(error.kind);
        self.out.reply(to, Err(error));
    }

    /// Resolves the target of a call that a turn or a delivery makes, and sends the call there.
    pub(super) fn route(&mut self, TurnCall { target, call }: TurnCall) {
        // Among the calls of turns, only queries and log reads have no request id.
        if call.request_id.is_empty() && matches!(call.reply_to, ReplyTo::Turn { .. }) {
            if let Err(refused) = self.turn_reads.try_send(TurnCall { target, call }) {
                self.reject(refused.into_inner().call.reply_to, too_many_reads());
            }
            return;
        }
        let actor_type = match self.shards.catalog().require(&target.system, &target.actor_type) {
            Ok(found) => Arc::clone(found),
            Err(error) => return self.out.reply(call.reply_to, Err(error)),
        };
        match RoutedCall::route(self.shards.node, actor_type, &target.key, call) {
            Ok(routed) => self.send(routed),
            Err(rejected) => self.out.reply(rejected.0.reply_to, Err(rejected.1)),
        }
    }

    /// Sends a call to this worker, to another worker if its inbox has capacity, or to the forwarding queue.
    pub(super) fn send(&mut self, routed: RoutedCall) {
        let view = &routed.actor_type.view;
        let worker = self.shards.workers.of(view.id, routed.shard);
        let owner = view.shards.get(routed.shard as usize).map(|owner| owner.node);
        if worker == self.shards.worker {
            return self.out.local_calls.push_back(routed);
        }
        if owner != Some(self.shards.node) {
            return self.redirect(routed);
        }
        let sent = self.shards.workers.try_send(worker, Message::Calls(vec![routed]));
        if let Err(Message::Calls(calls)) = sent {
            for routed in calls {
                let error = CallError::new(
                    ErrorKind::MailboxFull,
                    "the worker that serves the actor is overloaded; the call was not run. Retry it",
                );
                self.out.reply(routed.call.reply_to, Err(error.retry_after(50)));
            }
        }
    }

    /// Passes on a call whose shard belongs to another node.
    pub(super) fn redirect(&mut self, routed: RoutedCall) {
        // Two kinds of call are rejected instead of forwarded. A call from another node is rerouted by that node. A
        // call from a broadcast scan is repeated by the shard's next owner.
        let is_scan = matches!(routed.call.reply_to, ReplyTo::Scan(_));
        if is_scan || routed.call.reply_to.is_peer() {
            let error = not_served(&routed.call);
            self.out.reply(routed.call.reply_to, Err(error));
        } else {
            self.out.forward(routed);
        }
    }
}
