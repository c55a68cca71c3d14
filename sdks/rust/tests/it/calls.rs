//! The order of calls, and calls whose host drains or disappears.

use std::{sync::Arc, time::Duration};

use callboard::{Client, ClientOptions, Connection, LogRead, Page, Query, Result, Transport};
use futures::future::{poll_immediate, try_join_all};
use tokio::sync::Barrier;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn calls_keep_their_order_although_the_mailbox_overflows() -> Result<()> {
    let node = start(host(log().configure(|definition| definition.mailbox_limit = 8))).await;
    for (key, transport) in [("stream", Transport::Stream), ("unary", Transport::Unary)] {
        let connection = Connection::new(node.address());
        let timeout = Duration::from_mins(4);
        let client = Client::new(ClientOptions { connection, transport, timeout })?;
        try_join_all((0..300).map(|entry| client.call(PUSH.to(key, &entry)))).await?;
        assert_eq!(entries(&node, key).await, Vec::from_iter(0..300));
    }
    Ok(())
}

const ATTEMPT: Action<(), u32> = Action::json("Slow", "attempt");

/// Starts a host whose action meets the test at the barrier twice in its first attempt.
async fn slow_host(node: &TestNode, barrier: &Arc<Barrier>) -> Result<Host> {
    async fn attempt(ctx: &mut Ctx, (): ()) -> ActionResult<u32> {
        let barrier: Arc<Barrier> = ctx.extension()?;
        if ctx.attempt() == 1 {
            barrier.wait().await;
            barrier.wait().await;
        }
        Ok(ctx.attempt())
    }
    let actor = ActorType::json("Slow").extension(barrier.clone()).action(ATTEMPT, attempt);
    let host = host(actor).connection(Connection::new(node.address())).start()?;
    host.registered().await.map(|()| host)
}

#[tokio::test]
async fn a_draining_host_is_unhealthy_and_finishes_its_turn() -> Result<()> {
    let node = start(host(log())).await;
    let barrier = Arc::new(Barrier::new(2));
    let host = slow_host(&node, &barrier).await?;
    let client = node.client().clone();
    assert_eq!(host.health().nodes, [node.address()]);
    let call = tokio::spawn(async move { client.call(ATTEMPT.to("k", &())).await });
    barrier.wait().await;
    assert!(poll_immediate(host.drain()).await.is_none());
    assert_eq!(host.health().reason.as_deref(), Some("the host is shutting down"));
    barrier.wait().await;
    assert_eq!(call.await.unwrap()?, 1);
    host.stopped().await
}

#[tokio::test]
async fn the_turn_of_a_dropped_host_runs_on_another_host() -> Result<()> {
    let node = start(host(log())).await;
    let barrier = Arc::new(Barrier::new(2));
    let first = slow_host(&node, &barrier).await?;
    let client = node.client().clone();
    let call = tokio::spawn(async move { client.call(ATTEMPT.to("k", &())).await });
    barrier.wait().await;
    let _second = slow_host(&node, &barrier).await?;
    drop(first);
    assert_eq!(call.await.unwrap()?, 2);
    Ok(())
}

/// Web frameworks need futures that are `Send`. This fails to compile if one is not.
#[test]
fn all_futures_can_move_between_threads() {
    fn assert_send(_: impl Send) {}
    let client = Client::new(Connection::new("")).unwrap();
    let call = || PUSH.to("k", &1);
    assert_send((client.call(call()), client.send(call()), client.stream(call())));
    assert_send((client.state("Log", "k"), client.subscribe(&[]), host(log()).serve()));
    let query = || Query::<Page<u32>>::json("Log", "all", &());
    assert_send((client.query(query()), client.query_all(query()), client.watch(query())));
    assert_send((
        client.read_log("Log", "k", LogRead::default()),
        client.follow_log("Log", "k", 0),
    ));
}
