//! Routing scenarios in which a node fails, or is not the node that the client expects.

use std::{slice, time::Duration};

use callboard_proto::{
    gateway::v1::Routes,
    types::v1::{CallError, Retry},
};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::cluster::{
    CLUSTER_ID, Cluster, OWNER, POLL_INTERVAL, PRIMARY, ROUTED, STANDBY, UNROUTED, number, routes,
};
use crate::conformance::{
    balancer::Balancer,
    calls::{Client, server_error},
    check::{Check, ensure, same},
    fixture::{Fixture, START_TIMEOUT},
    gateway::{IncomingCall, Transport},
};

/// Refuses a call as a stopping node does, and returns its number.
async fn refuse(call: IncomingCall) -> u64 {
    let id = number(&call);
    call.error(server_error("SHUTTING_DOWN", 14, Retry::Safe)).await;
    id
}

fn identity(call: &IncomingCall) -> (String, i64) {
    (call.request.request_id.clone(), call.request.created_at_ms)
}

pub(super) async fn unreachable(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture).await?;
    cluster.server(OWNER).freeze();
    cluster.server(STANDBY).kill();
    for owner in [OWNER, STANDBY] {
        cluster.announce(vec![routes(ROUTED, &[owner])]).await?;
        for _ in 0..5 {
            // The timeout is shorter than the 5 s after which the client gives up on the frozen node.
            let command = json!({"type": ROUTED, "key": "k", "timeout_ms": 4500});
            let id = cluster.invoke_with(command).await?;
            cluster.complete_at(PRIMARY, id).await?;
        }
    }
    cluster.server(STANDBY).restart().await?;
    cluster.identify(STANDBY, CLUSTER_ID, STANDBY);
    cluster.move_to(STANDBY).await?;
    cluster.end().await
}

pub(super) async fn shared_address(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture).await?;
    let shared = cluster.server(OWNER).address().to_string();
    cluster.advertise(PRIMARY, &shared);
    cluster.announce(vec![routes("Shared", &[OWNER])]).await?;
    cluster.served_by(PRIMARY, "Shared", "k").await?;
    // This takes as long as a connection to the shared address would.
    cluster.move_to(STANDBY).await?;
    cluster.served_by(PRIMARY, "Shared", "k").await?;
    same("streams to the shared address", cluster.routing(OWNER).counts().identity_requests, 0)?;
    cluster.end().await
}

pub(super) async fn wrong_identity(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture).await?;
    cluster.identify(OWNER, CLUSTER_ID, STANDBY);
    cluster.identify(STANDBY, "another cluster", STANDBY);
    for owner in [OWNER, STANDBY] {
        cluster.announce(vec![routes(ROUTED, &[owner])]).await?;
        let deadline = Instant::now() + START_TIMEOUT;
        while cluster.routing(owner).counts().closed_streams == 0 {
            ensure(Instant::now() < deadline, format!("no stream to node {owner} was closed"))?;
            cluster.served_by(PRIMARY, ROUTED, "k").await?;
            sleep(POLL_INTERVAL).await;
        }
        cluster.served_by(PRIMARY, ROUTED, "k").await?;
    }
    cluster.end().await
}

pub(super) async fn broken(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture).await?;
    // On the primary stream, the second status would be the calls' final error.
    for status in [Status::unavailable("broken"), Status::permission_denied("not here")] {
        cluster.identify(OWNER, CLUSTER_ID, OWNER);
        cluster.move_to(OWNER).await?;
        let mut held = Vec::new();
        for _ in 0..8 {
            held.push(cluster.hold(OWNER, ROUTED, "k").await?);
        }
        let before: Vec<_> = held.iter().map(|call| (number(call), identity(call))).collect();
        // Without an identity, the owner stays unused however long the retries take.
        cluster.routing(OWNER).set_identity(None);
        held.remove(0).fail_connection(status).await;
        let mut later = Vec::new();
        for (id, expected) in before {
            let retry = cluster.expect(PRIMARY, id).await?;
            same("request id and created_at_ms", identity(&retry), expected)?;
            later.push(cluster.invoke(ROUTED, "k").await?);
            cluster.complete(retry).await?;
        }
        for id in later {
            cluster.complete_at(PRIMARY, id).await?;
        }
    }
    cluster.end().await
}

pub(super) async fn stopping(fixture: Fixture) -> Check {
    let mut cluster = Cluster::routed(&fixture).await?;
    let accepted = cluster.hold(OWNER, ROUTED, "k").await?;
    let second = cluster.hold(OWNER, ROUTED, "k").await?;
    let unrelated = cluster.hold(OWNER, ROUTED, "unrelated").await?;
    let second = refuse(second).await;
    let unrelated = refuse(unrelated).await;
    cluster.complete_at(PRIMARY, unrelated).await?;
    cluster.announce(vec![routes(ROUTED, &[PRIMARY])]).await?;

    let third = cluster.invoke(ROUTED, "k").await?;
    let cancelled = cluster.invoke(ROUTED, "k").await?;
    cluster.invoke_with(json!({"type": ROUTED, "key": "k", "timeout_ms": 500})).await?;
    let result = cluster.program.result().await?;
    same("the error of a waiting call", &result["error"]["reason"], "DEADLINE_EXCEEDED")?;
    cluster.program.commands(&[json!({"op": "cancel", "id": cancelled})]).await?;
    let result = cluster.program.result().await?;
    same("the error of a waiting call", &result["error"]["reason"], "CANCELLED")?;
    // This fails if any of the waiting calls has been sent.
    cluster.served_by(PRIMARY, UNROUTED, "while calls wait").await?;

    cluster.complete(accepted).await?;
    cluster.complete_at(PRIMARY, second).await?;
    cluster.complete_at(PRIMARY, third).await?;
    cluster.routing(OWNER).until("the stream is closed", |seen| seen.closed_streams > 0).await?;
    cluster.end().await
}

pub(super) async fn backoff(fixture: Fixture) -> Check {
    // With the most jitter, the client returns after 0.5, 1.5, 3.5 and 7.5 s.
    const PERIOD: Duration = Duration::from_secs(5);
    const REFUSALS_MAX: usize = 4;
    let mut cluster = Cluster::routed(&fixture).await?;
    let start = Instant::now();
    let mut refusals = 0;
    while start.elapsed() < PERIOD {
        let id = cluster.invoke(ROUTED, "k").await?;
        let (node, call) = cluster.next_call().await?;
        if node == OWNER {
            refusals += 1;
            call.error(server_error("LEASE_LOST", 14, Retry::SameId)).await;
            cluster.complete_at(PRIMARY, id).await?;
        } else {
            same("the node that replaces the owner", node, PRIMARY)?;
            cluster.complete(call).await?;
        }
        sleep(POLL_INTERVAL).await;
    }
    ensure(refusals <= REFUSALS_MAX, format!("the owner refused {refusals} calls in {PERIOD:?}"))?;
    cluster.move_to(OWNER).await?;
    cluster.end().await
}

pub(super) async fn removed(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture).await?;
    let relay = Balancer::start(slice::from_ref(cluster.server(OWNER))).await?;
    cluster.advertise(OWNER, &relay.address);
    cluster.move_to(OWNER).await?;
    let held = cluster.hold(OWNER, ROUTED, "k").await?;
    cluster.nodes.retain(|node| node.node_id != OWNER);
    cluster.announce(Vec::new()).await?;
    let waiting = cluster.invoke(ROUTED, "k").await?;
    cluster.served_by(PRIMARY, ROUTED, "unrelated").await?;
    cluster.complete(held).await?;
    cluster.complete_at(PRIMARY, waiting).await?;
    relay.until_disconnected().await?;
    cluster.end().await
}

pub(super) async fn silent(fixture: Fixture) -> Check {
    let mut cluster = Cluster::routed(&fixture).await?;
    let slow = cluster.hold(OWNER, ROUTED, "k").await?;
    // Five probes take longer than the 4 s for which a node may be silent.
    let goal = cluster.routing(OWNER).counts().identity_requests + 5;
    cluster
        .routing(OWNER)
        .until("five probes arrive", |seen| seen.identity_requests >= goal)
        .await?;
    cluster.complete(slow).await?;

    let lost = cluster.hold(OWNER, ROUTED, "k").await?;
    // The node still answers HTTP/2 pings, so only a probe can detect its silence.
    cluster.routing(OWNER).set_identity(None);
    let retry = cluster.expect(PRIMARY, number(&lost)).await?;
    same("request id and created_at_ms", identity(&retry), identity(&lost))?;
    cluster.complete(retry).await?;
    cluster.end().await
}

pub(super) async fn failover(fixture: Fixture) -> Check {
    let mut cluster = Cluster::routed(&fixture).await?;
    let direct = cluster.hold(OWNER, ROUTED, "k").await?;
    let accepted = cluster.hold(PRIMARY, UNROUTED, "accepted").await?;
    let refused = refuse(cluster.hold(PRIMARY, UNROUTED, "refused").await?).await;
    cluster.complete_at(STANDBY, refused).await?;
    cluster.primary = STANDBY;
    cluster.served_by(STANDBY, ROUTED, "after the failover").await?;

    let stale = Routes { nodes: cluster.nodes.clone(), types: vec![routes(ROUTED, &[OWNER])] };
    cluster.routing(PRIMARY).announce(&stale);
    cluster.complete(accepted).await?;
    cluster.served_by(STANDBY, ROUTED, "after stale routes").await?;

    // The direct stream has stayed ready.
    cluster.served_by(OWNER, ROUTED, "k").await?;
    cluster.complete(direct).await?;
    cluster.announce(stale.types).await?;
    cluster.served_by(OWNER, ROUTED, "after new routes").await?;
    cluster.end().await
}

pub(super) async fn may_have_run(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    let full = server_error("MAILBOX_FULL", 8, Retry::Safe);
    for transport in [Transport::Stream, Transport::Unary] {
        for breaks in [true, false] {
            let id = client.invoke(transport, json!({})).await?;
            let first = client.call().await?;
            if breaks {
                first.break_connection().await;
            } else {
                first.error(server_error("OUTCOME_UNKNOWN", 14, Retry::SameId)).await;
            }
            client.call().await?.error(full.clone()).await;
            // The delay exceeds the deadline, so this attempt is the last.
            client.call().await?.error(CallError { retry_after_ms: 60_000, ..full.clone() }).await;
            same("the final error's retry", &client.failed(id).await?["retry"], "SAME_ID")?;
        }
    }
    client.no_more_calls().await
}
