//! Tests that an operator action, such as `$delete`, is committed in the same round that executes it.

use super::*;

async fn check_operator_actions(durability: Durability, operations: &[&str]) {
    for operation in operations {
        let mut harness = Harness::serving(counter(durability));
        let mut added = harness.call("1", "add");
        let turn = harness.run().await.remove(0);
        harness.answer(&turn, "one");
        harness.outcome(&mut added).await.expect("added");
        // No time passes and no other message arrives, so nothing else can make the worker process this actor again.
        let mut used = harness.call("2", operation);
        let reply = harness.outcome(&mut used).await.expect("executed");
        assert!(reply.durable, "{operation}");
        assert_eq!(harness.row().await.revision, reply.revision, "{operation}");
    }
}

#[tokio::test]
async fn an_operator_action_on_an_active_actor_replies_at_once() {
    check_operator_actions(Durability::Durable, &["$delete"]).await;
    check_operator_actions(Durability::Snapshot, &["$checkpoint", "$delete"]).await;
}
