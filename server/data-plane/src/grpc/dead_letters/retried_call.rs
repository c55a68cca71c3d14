//! Sends the call of a dead letter to its target again.

use std::{sync::Arc, time::Duration};

use callboard_types::{ActorId, CallError, Durability, ErrorKind, Tick, limits};
use tokio::sync::oneshot;

use crate::{
    activation::changes::generation_of_id,
    call::{Call, Outcome, ReplyTo, generate_id},
    catalog::TypeRuntime,
    deliveries::{CallItem, dead_letter::Origin},
    router::Router,
    workers::RoutedCall,
};

pub(super) struct RetriedCall {
    pub(super) actor_type: Arc<TypeRuntime>,
    pub(super) source: ActorId,
    pub(super) origin: Origin,
    pub(super) item: CallItem,
}

impl RetriedCall {
    /// Returns true if the target stores a call when it accepts it. Other targets would hold it only in memory.
    pub(super) fn is_stored(&self) -> bool {
        self.actor_type.definition.durability == Durability::Durable
    }

    /// Returns once the target has stored the call or has run it successfully.
    pub(super) async fn send(&self, router: &Router) -> Result<(), CallError> {
        self.check_not_state_change()?;
        // Send an ordinary call, which waits for a host. A delivery would also leave a marker at a durable target until
        // its outbox row is deleted, and this call has no outbox row any more.
        let mut outcome = self.attempt(router, false).await;
        if outcome.as_ref().is_err_and(needs_reader) {
            // Only a delivery can wait for a streaming action without reading its messages.
            outcome = self.attempt(router, true).await;
        }
        // No retry policy applies to this call, so any error must keep the dead letter.
        outcome.map(drop)
    }

    /// Refuses a change of a source's state, which would be applied after newer ones. A change that reports a turn can be
    /// retried, because no rebuild could recover it.
    fn check_not_state_change(&self) -> Result<(), CallError> {
        let mut sources = self.actor_type.queries.projection.feeds.iter().map(|feed| &feed.source);
        if generation_of_id(&self.item.request_id).is_none()
            || sources.any(|it| it.action == self.item.action && !it.source_actions.is_empty())
        {
            return Ok(());
        }
        let text = format!(
            "a change cannot be retried, because it would arrive out of order. Run `callboard projections rebuild {}`, and \
             drop the dead letter",
            self.actor_type.view.name
        );
        Err(CallError::new(ErrorKind::InvalidArgument, text))
    }

    async fn attempt(&self, router: &Router, delivery: bool) -> Outcome {
        let (to, outcome) = oneshot::channel();
        let asynchronous = self.is_stored();
        let timeout_ms = if asynchronous {
            limits::CALL_TIMEOUT_DEFAULT_MS
        } else {
            limits::CALL_TIMEOUT_MAX_MS
        };
        let deadline = Tick::now().plus_millis(timeout_ms);
        let attempt = self.item.attempt(&self.source, router.clock().now(), ReplyTo::Unary(to));
        let mut call = Call { asynchronous, delivery, deadline, ..attempt };
        if delivery {
            // The target caches the outcome of a delivery, and would repeat the error of an earlier retry.
            call.request_id = generate_id(call.created_at);
        }
        if self.origin == Origin::Outside {
            call.lineage = None;
        }
        let routed = RoutedCall::route(
            router.node(),
            Arc::clone(&self.actor_type),
            &self.item.target.key,
            call,
        );
        let routed = routed.map_err(|refused| refused.1)?;
        router.send(router.queue_for(&routed), vec![routed]).await;
        let Ok(Ok(outcome)) =
            tokio::time::timeout(Duration::from_millis(timeout_ms), outcome).await
        else {
            let text = "the target did not reply in time; the dead letter is kept. Retry it";
            return Err(CallError::new(ErrorKind::DeadlineExceeded, text));
        };
        outcome
    }
}

fn needs_reader(error: &CallError) -> bool {
    error.kind == ErrorKind::InvalidArgument
        && error.from_actor.is_none()
        && error.metadata.contains_key("streaming")
}
