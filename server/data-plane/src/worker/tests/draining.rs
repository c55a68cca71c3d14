//! Tests how calls are handled while the node shuts down.

use super::*;
use crate::workers::Message;

#[tokio::test]
async fn a_node_that_stops_does_not_wait_for_hosts_that_are_not_there() {
    let mut stage = Stage::new(counter(Durability::Durable));
    stage.agree(ShardOwner::new(ME, Epoch(1)));
    let mut accepted = stage.call_with("1", "add", |call| call.asynchronous = true);
    stage.outcome(&mut accepted).await.expect("accepted");
    let mut waiter = stage.call("2", "add");
    let (done, mut drained) = oneshot::channel();
    stage.round(vec![Message::Drain(done)]);
    let ended = |stage: &mut Stage| {
        stage.pass(TICK_MS);
        drained.try_recv().ok()
    };
    stage.until("the end of the drain", ended).await;
    let refusal = stage.outcome(&mut waiter).await.expect_err("it was not run");
    assert_eq!(refusal.kind, ErrorKind::ShuttingDown);
    let shard = ShardId { system: "default".into(), actor_type: "Counter".into(), number: 0 };
    let kept = stage.doors.store.inbox(&shard, 0, 10).await.expect("read");
    assert_eq!(kept.len(), 1, "the call is stored for the next incarnation");
}
