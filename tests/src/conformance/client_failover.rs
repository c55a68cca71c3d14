//! Failover scenarios. A client with several nodes retries on another node, with the same request id, when one node
//! cannot serve a call.

use std::{collections::BTreeSet, time::Duration};

use callboard_proto::types::v1::Retry;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{
    Scenario,
    balancer::Balancer,
    calls::{add_command, server_error},
    check::{Check, Failure, ensure, same},
    fixture::{Fixture, START_TIMEOUT},
    gateway::{Event, IncomingCall, Transport},
    program::{Mode, Program, Role},
    server::FakeServer,
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["client failover", Client, Cluster:
    "a call on a broken connection fails over with the same id" => broken,
    "a call to an unavailable node fails over with the same id" => refused,
    "all calls in flight on a crashed node are retried on another node" => crashed,
    "calls that a stopping node accepted still get their replies" => stops,
    "an unreachable node fails no call" => absent,
    "a call to an unresponsive node fails over within the default timeout" => silent,
    "later calls keep using the node that responded" => stays,
    "a client with only a load balancer's address reconnects through it" => balanced,
];

/// How long a client may wait for an unresponsive node. This leaves a third of the default timeout for the retry.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(20);

const BOTH: [Transport; 2] = [Transport::Stream, Transport::Unary];

/// A client program and its two nodes.
struct Failover {
    servers: [FakeServer; 2],
    program: Program,
    next_id: u64,
}

impl Failover {
    async fn start(fixture: &Fixture) -> Result<Self, Failure> {
        let servers = [fixture.server().await?, fixture.server().await?];
        Self::with(fixture, servers)
    }

    fn with(fixture: &Fixture, servers: [FakeServer; 2]) -> Result<Self, Failure> {
        let list = format!("{},{}", servers[0].address(), servers[1].address());
        let program = fixture.program_at(Role::Client, Mode::Default, &list)?;
        Ok(Failover { servers, program, next_id: 1 })
    }

    async fn invoke(&mut self, transport: Transport) -> Result<u64, Failure> {
        let id = self.next_id;
        self.next_id += 1;
        self.program.commands(&[add_command(id, transport)]).await?;
        Ok(id)
    }

    /// Waits for the next call at the given node.
    async fn call_at(&mut self, node: usize) -> Result<IncomingCall, Failure> {
        self.call_within(node, START_TIMEOUT).await
    }

    async fn call_within(
        &mut self,
        node: usize,
        wait_max: Duration,
    ) -> Result<IncomingCall, Failure> {
        loop {
            match timeout(wait_max, self.servers[node].events.recv()).await {
                Ok(Some(Event::Call(call))) => return Ok(*call),
                Ok(Some(Event::Cancelled(_))) => {}
                _ => return Err(Failure(format!("node {node} received no call in time"))),
            }
        }
    }

    /// Waits for the next call at either node. Returns the node's index and the call.
    async fn call(&mut self) -> Result<(usize, IncomingCall), Failure> {
        let [one, two] = &mut self.servers;
        let either = async {
            loop {
                // A killed node's channel returns `None`. Match only `Some`, to keep waiting for the other node.
                let (node, event) = tokio::select! {
                    Some(event) = one.events.recv() => (0, event),
                    Some(event) = two.events.recv() => (1, event),
                };
                if let Event::Call(call) = event {
                    return (node, *call);
                }
            }
        };
        timeout(START_TIMEOUT, either)
            .await
            .map_err(|_| Failure("neither node received a call".to_owned()))
    }

    async fn ok(&mut self, id: u64) -> Result<Value, Failure> {
        let result = self.program.result().await?;
        let right = result["id"].as_u64() == Some(id) && result.get("error").is_none();
        ensure(right, format!("command {id} should have succeeded: {result}"))?;
        Ok(result["ok"].clone())
    }

    async fn end(mut self) -> Check {
        self.program.no_more_commands();
        let status = self.program.wait_for_exit(START_TIMEOUT).await?;
        ensure(status.success(), format!("the client program exited with {status}"))
    }
}

fn identity(call: &IncomingCall) -> (String, i64) {
    (call.request.request_id.clone(), call.request.created_at_ms)
}

async fn broken(fixture: Fixture) -> Check {
    let mut client = Failover::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport).await?;
        let (node, first) = client.call().await?;
        let before = identity(&first);
        first.break_connection().await;
        let second = client.call_at(1 - node).await?;
        same("request id and created_at_ms", identity(&second), before)?;
        same("transport", second.transport, transport)?;
        second.reply(&json!("done")).await;
        same("the reply", client.ok(id).await?, json!("done"))?;
    }
    client.end().await
}

async fn refused(fixture: Fixture) -> Check {
    let mut client = Failover::start(&fixture).await?;
    let reasons = [
        ("SHUTTING_DOWN", Retry::Safe),
        ("LEASE_LOST", Retry::SameId),
        ("NOT_OWNER", Retry::Safe),
        ("STORE_UNAVAILABLE", Retry::SameId),
    ];
    for transport in BOTH {
        for (reason, retry) in reasons {
            let id = client.invoke(transport).await?;
            let (node, first) = client.call().await?;
            let before = identity(&first);
            first.error(server_error(reason, 14, retry)).await;
            let second = client.call_at(1 - node).await?;
            same("request id and created_at_ms", identity(&second), before)?;
            second.reply(&json!(reason)).await;
            same("the reply", client.ok(id).await?, json!(reason))?;
        }
    }
    client.end().await
}

async fn crashed(fixture: Fixture) -> Check {
    const CALLS: usize = 20;
    let mut client = Failover::start(&fixture).await?;
    for transport in BOTH {
        let mut ids = BTreeSet::new();
        for _ in 0..CALLS {
            ids.insert(client.invoke(transport).await?);
        }
        let (node, call) = client.call().await?;
        // Hold the calls. Dropping one would fail it, and the client would fail over before the kill.
        let mut held = vec![call];
        while held.len() < CALLS {
            held.push(client.call_at(node).await?);
        }
        let before: BTreeSet<_> = held.iter().map(identity).collect();
        client.servers[node].kill();
        let mut after = BTreeSet::new();
        for _ in 0..CALLS {
            let call = client.call_at(1 - node).await?;
            after.insert(identity(&call));
            call.reply(&json!("done")).await;
        }
        same("request ids and created_at_ms", after, before)?;
        for _ in 0..CALLS {
            let result = client.program.result().await?;
            ensure(result["ok"] == json!("done"), format!("a call failed: {result}"))?;
            ids.remove(&result["id"].as_u64().unwrap_or_default());
        }
        same("commands without a result", ids, BTreeSet::new())?;
        client.servers[node].restart().await?;
    }
    client.end().await
}

async fn stops(fixture: Fixture) -> Check {
    let mut client = Failover::start(&fixture).await?;
    for transport in BOTH {
        let taken = client.invoke(transport).await?;
        let (node, held) = client.call().await?;
        let late = client.invoke(transport).await?;
        let refused = client.call_at(node).await?;
        refused.error(server_error("SHUTTING_DOWN", 14, Retry::Safe)).await;
        client.call_at(1 - node).await?.reply(&json!("elsewhere")).await;
        same("the reply", client.ok(late).await?, json!("elsewhere"))?;
        held.reply(&json!("here")).await;
        same("the reply", client.ok(taken).await?, json!("here"))?;
    }
    client.end().await
}

async fn absent(fixture: Fixture) -> Check {
    for dead in 0..2 {
        let mut servers = [fixture.server().await?, fixture.server().await?];
        servers[dead].kill();
        let mut client = Failover::with(&fixture, servers)?;
        for transport in BOTH {
            let id = client.invoke(transport).await?;
            client.call_at(1 - dead).await?.reply(&json!(1)).await;
            client.ok(id).await?;
        }
        client.end().await?;
    }
    Ok(())
}

async fn silent(fixture: Fixture) -> Check {
    let mut client = Failover::start(&fixture).await?;
    let mut ids = BTreeSet::from([client.invoke(Transport::Stream).await?]);
    let (node, streamed) = client.call().await?;
    ids.insert(client.invoke(Transport::Unary).await?);
    let (other, mut unary) = client.call().await?;
    if other != node {
        // Each transport has its own client, and the unary client started at the other node. Make it fail over.
        unary.error(server_error("SHUTTING_DOWN", 14, Retry::Safe)).await;
        unary = client.call_at(node).await?;
    }
    let before = BTreeSet::from([identity(&streamed), identity(&unary)]);
    client.servers[node].freeze();
    let mut after = BTreeSet::new();
    for _ in BOTH {
        let call = client.call_within(1 - node, FAILOVER_TIMEOUT).await?;
        after.insert(identity(&call));
        call.reply(&json!("elsewhere")).await;
        let result = client.program.result().await?;
        ensure(result["ok"] == json!("elsewhere"), format!("a call failed: {result}"))?;
        ids.remove(&result["id"].as_u64().unwrap_or_default());
    }
    same("request ids and created_at_ms", after, before)?;
    same("commands without a result", ids, BTreeSet::new())?;
    client.end().await
}

async fn stays(fixture: Fixture) -> Check {
    let mut client = Failover::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport).await?;
        let (node, first) = client.call().await?;
        first.break_connection().await;
        client.call_at(1 - node).await?.reply(&json!(0)).await;
        client.ok(id).await?;
        for reason in ["MAILBOX_FULL", "NO_HOST", "OUTCOME_UNKNOWN"] {
            let id = client.invoke(transport).await?;
            let call = client.call_at(1 - node).await?;
            call.error(server_error(reason, 14, Retry::SameId)).await;
            // Another node would return the same error, so the client must stay with this node.
            client.call_at(1 - node).await?.reply(&json!(reason)).await;
            same("the reply", client.ok(id).await?, json!(reason))?;
        }
    }
    client.end().await
}

async fn balanced(fixture: Fixture) -> Check {
    let servers = [fixture.server().await?, fixture.server().await?];
    let balancer = Balancer::start(&servers).await?;
    let program = fixture.program_at(Role::Client, Mode::Default, &balancer.address)?;
    let mut client = Failover { servers, program, next_id: 1 };
    for transport in BOTH {
        let id = client.invoke(transport).await?;
        let (node, first) = client.call().await?;
        client.servers[node].kill();
        let second = client.call_at(1 - node).await?;
        same("request id and created_at_ms", identity(&second), identity(&first))?;
        second.reply(&json!("done")).await;
        same("the reply", client.ok(id).await?, json!("done"))?;
        client.servers[node].restart().await?;
    }
    client.end().await
}
