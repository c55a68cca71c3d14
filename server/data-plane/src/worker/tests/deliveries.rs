//! Tests deliveries with the real writer and reader: a crash at each step, and recovery by the next owner.

use super::*;
use crate::{
    activation::{
        outcome::StoredOutcome,
        workflow::{SideEffect, Workflow},
    },
    deliveries::{
        confirm::{self, Confirmation},
        machine::CONFIRM_BATCH_DELAY_MS,
    },
    workers::{Message, RoutedCall},
};

/// Builds a turn result with one side effect, which calls `add` on the Counter with the key `target`.
fn result_with_effect(harness: &mut Harness, turn: &Turn, target: &str) -> Message {
    let message = harness.result_message(turn, "told");
    let Message::Results { session, mut results } = message else { panic!("results") };
    let effect = SideEffect {
        target: ActorId::parse("default", "Counter", target).expect("a valid name"),
        action: "add".into(),
        argument: Payload::default(),
        delay_ms: 0,
        due_at: Millis(0),
        metadata: Metadata::new(),
        request_id: uuid::Uuid::now_v7().to_string(),
    };
    let flow = Workflow { effects: vec![effect], ..Workflow::default() };
    results[0].1.workflow = Some(Ok(Box::new(flow)));
    Message::Results { session, results }
}

impl Harness {
    /// Passes messages and delivery results to the worker until `found` returns a value.
    async fn run_until<T>(
        &mut self,
        what: &str,
        mut found: impl FnMut(&mut Self) -> Option<T>,
    ) -> T {
        for _ in 0..2_000 {
            if let Some(found) = found(self) {
                return found;
            }
            let mut ends = Vec::new();
            while let Ok(end) = self.worker.delivery_results.try_recv() {
                ends.push(end);
            }
            self.worker.on_delivery_results(&mut ends);
            let message = tokio::time::timeout(Duration::from_millis(5), self.worker.inbox.recv());
            let message = message.await.ok().flatten();
            self.round(message.into_iter().collect());
        }
        panic!("timed out waiting for {what}")
    }

    async fn rows(&self) -> usize {
        let shard = ShardId { system: "default".into(), actor_type: "Counter".into(), number: 0 };
        let early = (Millis(i64::MIN), 0);
        self.gates.store.outbox(&shard, early, Millis(i64::MAX), 10).await.expect("read").len()
    }

    /// Waits for the host's next turn, which must be the side effect's turn on actor `b`.
    async fn effect_turn(&mut self) -> Turn {
        let frame = self.run_until("the effect's turn", Self::frame).await;
        let Frame::Run(run) = frame else { panic!("not a run: {frame:?}") };
        assert_eq!(run.actor.expect("set").key, "b");
        run.turns.into_iter().next().expect("one turn")
    }

    /// Runs a turn of actor `a` that sends a one-way call to actor `b`, and waits for the reply from `a`.
    async fn tell(&mut self) {
        let mut waiter = self.call("1", "add");
        let turn = self.run().await.remove(0);
        let message = result_with_effect(self, &turn, "b");
        self.round(vec![message]);
        let reply = self.run_until("the reply", |_| waiter.try_recv().ok()).await;
        assert!(reply.expect("a reply").durable);
    }

    /// Runs the side effect's turn until the delivery result is ready, but does not pass that result to the worker.
    async fn deliver_without_result(&mut self) {
        let turn = self.effect_turn().await;
        self.answer(&turn, "b");
        let has_result =
            |harness: &mut Self| (!harness.worker.delivery_results.is_empty()).then_some(());
        self.until("the delivery result", has_result).await;
    }

    /// Runs the worker until no delivery is in progress.
    async fn until_idle(&mut self) {
        let idle =
            |harness: &mut Self| (!harness.worker.executor.deliveries.is_busy()).then_some(());
        self.run_until("the end of all deliveries", idle).await;
    }

    /// Simulates a crash of the owner: the shard moves away and back, which discards its in-memory state.
    fn crash(&mut self, epoch: u64) {
        self.set_owner(ShardOwner::new(OTHER, Epoch(epoch)));
        self.set_owner(ShardOwner::new(ME, Epoch(epoch + 1)));
    }
}

#[tokio::test]
async fn a_crash_before_the_first_attempt_leaves_the_row_to_the_next_owner() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    harness.tell().await;
    assert_eq!(harness.rows().await, 1);
    harness.crash(2);
    let turn = harness.effect_turn().await;
    harness.answer(&turn, "b");
    harness.run_until_outbox_empty().await;
}

#[tokio::test]
async fn a_crash_between_delivery_and_acknowledgement_runs_nothing_twice() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    harness.tell().await;
    // The target's commit is durable, but the deletion of the outbox row is not.
    harness.deliver_without_result().await;
    harness.crash(2);
    harness.run_until_outbox_empty().await;
    assert!(harness.frame().is_none_or(|frame| !matches!(frame, Frame::Run(_))), "it ran twice");
}

#[tokio::test]
async fn a_row_deletion_with_an_unknown_result_is_retried() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    harness.tell().await;
    harness.deliver_without_result().await;
    *harness.gates.lose_result.lock() = true;
    harness.run_until_outbox_empty().await;
    assert!(!*harness.gates.lose_result.lock(), "the commit result was lost");
    harness.until_idle().await;
}

impl Harness {
    async fn run_until_outbox_empty(&mut self) {
        for _ in 0..400 {
            if self.rows().await == 0 {
                return;
            }
            let mut rounds = 0;
            self.run_until("a round", |_| {
                rounds += 1;
                (rounds > 1).then_some(())
            })
            .await;
        }
        panic!("the outbox row was never deleted");
    }
}

impl Harness {
    /// Returns true if the stored row of actor `b` has a delivery marker.
    async fn b_is_marked(&self) -> bool {
        let id = ActorId::parse("default", "Counter", "b").expect("a valid name");
        let row = self.gates.store.load(&[id]).await.expect("read").remove(0).expect("it ran");
        let (_, marks): (Vec<StoredOutcome>, &[u8]) =
            postcard::take_from_bytes(&row.outcomes).expect("readable");
        !marks.is_empty()
    }
}

#[tokio::test]
async fn a_target_on_the_same_worker_drops_its_marker_with_its_next_commit() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    harness.tell().await;
    let turn = harness.effect_turn().await;
    harness.answer(&turn, "b");
    harness.run_until_outbox_empty().await;
    harness.until_idle().await;
    assert!(harness.b_is_marked().await, "nothing was committed for the confirmation alone");
    let (to, mut waiter) = oneshot::channel();
    let routed = harness.routed("2", "add", ReplyTo::Unary(to), |_| ());
    let routed = RoutedCall { key: "b".into(), key_hash: key_hash("b"), ..routed };
    harness.round(vec![Message::Calls(vec![routed])]);
    let turn = harness.run().await.remove(0);
    harness.answer(&turn, "b again");
    assert!(harness.outcome(&mut waiter).await.expect("it ran").durable);
    assert!(!harness.b_is_marked().await);
}

#[tokio::test]
async fn a_target_on_another_node_gets_all_confirmations_in_one_call() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    harness.set_owner(ShardOwner::new(OTHER, Epoch(2)));
    for id in ["1", "2"] {
        let confirmed = Confirmation { request_id: id.into(), restamped: false };
        let target = ActorId::parse("default", "Counter", "b").expect("a valid name");
        let Executor { cx, deliveries, .. } = &mut harness.worker.executor;
        deliveries.confirm(cx, target, confirmed);
        assert!(deliveries.local_confirmations.is_empty());
    }
    harness.advance(CONFIRM_BATCH_DELAY_MS - 1);
    assert!(harness.forwarded_ids().is_empty());
    harness.advance(1);
    let [message] = &harness.forwarded_calls()[..] else { panic!("one call") };
    assert_eq!((message.call.action.as_str(), message.key.as_str()), ("$confirm", "b"));
    assert_eq!(confirm::read(&message.call.argument.data).len(), 2);
}
