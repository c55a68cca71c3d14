//! Tests how calls are handled while the node shuts down.

use super::*;
use crate::workers::Message;

#[tokio::test]
async fn a_node_that_stops_does_not_wait_for_hosts_that_are_not_there() {
    let mut harness = Harness::new(counter(Durability::Durable));
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    let mut accepted = harness.call_with("1", "add", |call| call.asynchronous = true);
    harness.outcome(&mut accepted).await.expect("accepted");
    let mut waiter = harness.call("2", "add");
    let (done, mut drained) = oneshot::channel();
    harness.round(vec![Message::Drain(done)]);
    let ended = |harness: &mut Harness| {
        harness.advance(TICK_MS);
        drained.try_recv().ok()
    };
    harness.until("the end of the drain", ended).await;
    let refusal = harness.outcome(&mut waiter).await.expect_err("it was not run");
    assert_eq!(refusal.kind, ErrorKind::ShuttingDown);
    let shard = ShardId { system: "default".into(), actor_type: "Counter".into(), number: 0 };
    let kept = harness.gates.store.inbox(&shard, 0, 10).await.expect("read");
    assert_eq!(kept.len(), 1, "the call is stored for the next incarnation");
}
