//! The counter, tested on a real node.

use callboard::{Result, testing::TestNode};

use crate::{host, pb::*};

#[tokio::test]
async fn each_addition_counts_once_and_outlives_its_host() -> Result<()> {
    let mut node = TestNode::start(host()).await?;
    let counter = IncrementorRef::new("u1");
    let add = counter.add(&AddRequest { amount: 2 }).idempotency_key("k1");
    node.client().call(add.clone()).await?;
    node.client().send(counter.cast(&CastRequest { amount: 3 })).await?;
    node.deploy(host()).await?;
    assert_eq!(node.client().call(add).await?, AddResponse { total: 2, language: "rust".into() });
    let total = node.client().call(counter.total(&TotalRequest {})).await?;
    assert_eq!(total, TotalResponse { total: 5, additions: 2 });
    Ok(())
}

#[tokio::test]
async fn a_full_or_stopped_counter_refuses_additions_and_keeps_its_total() -> Result<()> {
    let node = TestNode::start(host()).await?;
    let counter = IncrementorRef::new("u1");
    let add = |amount| node.client().call(counter.add(&AddRequest { amount }));
    add(i64::MAX).await?;
    assert_eq!(add(1).await.unwrap_err().reason(), "COUNTER_OVERFLOW");
    assert_eq!(node.client().call(counter.stop(&StopRequest {})).await?.total, i64::MAX);
    assert_eq!(add(-1).await.unwrap_err().reason(), "COUNTER_STOPPED");
    Ok(())
}
