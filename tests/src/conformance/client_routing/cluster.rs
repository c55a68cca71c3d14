//! A client program and three fake nodes.

use std::time::Duration;

use callboard_proto::gateway::v1::{NodeIdentity, RouteNode, Routes, TypeRoutes};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::conformance::{
    check::{Check, Failure, ensure, same},
    fixture::{Fixture, START_TIMEOUT},
    gateway::{Event, IncomingCall},
    program::{Mode, Program, Role},
    routes::FakeRouting,
    server::FakeServer,
};

/// The id of the node that receives the client's first call.
pub(super) const PRIMARY: u64 = 1;
/// The id of the node at the other configured address.
pub(super) const STANDBY: u64 = 2;
/// The id of the node that the client knows only from routes.
pub(super) const OWNER: u64 = 3;
pub(super) const CLUSTER_ID: &str = "conformance";
/// The type that scenarios send routes for.
pub(super) const ROUTED: &str = "Counter";
/// A type without routes.
pub(super) const UNROUTED: &str = "Unrouted";
/// The pause between calls that are repeated until the client changes its behaviour.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Cluster {
    pub(super) program: Program,
    /// The nodes that the next routes list.
    pub(super) nodes: Vec<RouteNode>,
    /// The node that sends the routes.
    pub(super) primary: u64,
    servers: [FakeServer; 3],
    last_id: u64,
}

impl Cluster {
    /// Starts the nodes and a client, which opens its primary stream.
    pub(super) async fn start(fixture: &Fixture) -> Result<Self, Failure> {
        let servers = [fixture.server().await?, fixture.server().await?, fixture.server().await?];
        let list = format!("{},{}", servers[0].address(), servers[1].address());
        let program = fixture.program_at(Role::Client, Mode::Default, &list)?;
        let mut cluster =
            Self { program, nodes: Vec::new(), primary: PRIMARY, servers, last_id: 0 };
        if cluster.round_trip(UNROUTED, "first").await? != PRIMARY {
            cluster.servers.swap(0, 1);
        }
        for node_id in [PRIMARY, STANDBY, OWNER] {
            cluster.identify(node_id, CLUSTER_ID, node_id);
            let address = cluster.server(node_id).address().to_string();
            cluster.nodes.push(RouteNode { node_id, address });
        }
        Ok(cluster)
    }

    /// Like `start`, and waits until the client sends all calls of `ROUTED` to `OWNER`.
    pub(super) async fn routed(fixture: &Fixture) -> Result<Self, Failure> {
        let mut cluster = Self::start(fixture).await?;
        cluster.move_to(OWNER).await?;
        Ok(cluster)
    }

    pub(super) fn server(&mut self, node: u64) -> &mut FakeServer {
        &mut self.servers[index(node)]
    }

    pub(super) fn routing(&self, node: u64) -> &FakeRouting {
        &self.servers[index(node)].routing
    }

    /// Sets the identity that a node reports.
    pub(super) fn identify(&self, node: u64, cluster_id: &str, node_id: u64) {
        let identity = NodeIdentity { cluster_id: cluster_id.to_owned(), node_id };
        self.routing(node).set_identity(Some(identity));
    }

    /// Sets a node's address in the next routes.
    pub(super) fn advertise(&mut self, node: u64, address: &str) {
        address.clone_into(&mut self.nodes[index(node)].address);
    }

    /// Sends routes, and returns once the client has read them.
    pub(super) async fn announce(&mut self, types: Vec<TypeRoutes>) -> Check {
        let routing = self.routing(self.primary);
        ensure(routing.counts().route_requests > 0, "the primary stream did not set want_routes")?;
        routing.announce(&Routes { nodes: self.nodes.clone(), types });
        self.served_by(self.primary, UNROUTED, "after routes").await
    }

    /// Gives all actors of `ROUTED` to a node, and makes calls until one arrives there.
    pub(super) async fn move_to(&mut self, node: u64) -> Check {
        self.announce(vec![routes(ROUTED, &[node])]).await?;
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let reached = self.round_trip(ROUTED, "warm-up").await?;
            if reached == node {
                return Ok(());
            }
            same("the node that is used until the owner is ready", reached, self.primary)?;
            ensure(Instant::now() < deadline, format!("no call was routed to node {node}"))?;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts a call with the given fields, and returns its number. The number is also in the call's metadata.
    pub(super) async fn invoke_with(&mut self, mut command: Value) -> Result<u64, Failure> {
        self.last_id += 1;
        command["op"] = json!("invoke");
        command["id"] = json!(self.last_id);
        command["action"] = json!("add");
        command["metadata"] = json!({"number": self.last_id.to_string()});
        self.program.commands(&[command]).await?;
        Ok(self.last_id)
    }

    pub(super) async fn invoke(&mut self, r#type: &str, key: &str) -> Result<u64, Failure> {
        self.invoke_with(json!({"type": r#type, "key": key, "timeout_ms": 120_000})).await
    }

    /// Waits for the next call at any node. Returns the node's id and the call.
    pub(super) async fn next_call(&mut self) -> Result<(u64, IncomingCall), Failure> {
        let [primary, standby, owner] = &mut self.servers;
        let any = async {
            loop {
                let (node, event) = tokio::select! {
                    Some(event) = primary.events.recv() => (PRIMARY, event),
                    Some(event) = standby.events.recv() => (STANDBY, event),
                    Some(event) = owner.events.recv() => (OWNER, event),
                };
                if let Event::Call(call) = event {
                    return (node, *call);
                }
            }
        };
        timeout(START_TIMEOUT, any).await.map_err(|_| Failure("no node received a call".to_owned()))
    }

    /// Checks that the next call at any node is the call `id` at `node`.
    pub(super) async fn expect(&mut self, node: u64, id: u64) -> Result<IncomingCall, Failure> {
        let (reached, call) = self.next_call().await?;
        let what = format!("the node and the number of the next call (key {:?})", key(&call));
        same(&what, (reached, number(&call)), (node, id))?;
        Ok(call)
    }

    /// Starts a call that must arrive at `node`, and leaves it unanswered.
    pub(super) async fn hold(
        &mut self,
        node: u64,
        r#type: &str,
        key: &str,
    ) -> Result<IncomingCall, Failure> {
        let id = self.invoke(r#type, key).await?;
        self.expect(node, id).await
    }

    /// Replies to a call, and waits until the program has printed the reply.
    pub(super) async fn complete(&mut self, call: IncomingCall) -> Check {
        let id = number(&call);
        call.reply(&json!("done")).await;
        same("the next result", self.program.result().await?, json!({"id": id, "ok": "done"}))
    }

    /// Combines `expect` and `complete`.
    pub(super) async fn complete_at(&mut self, node: u64, id: u64) -> Check {
        let call = self.expect(node, id).await?;
        self.complete(call).await
    }

    /// Makes a whole call, which must arrive at `node`.
    pub(super) async fn served_by(&mut self, node: u64, r#type: &str, key: &str) -> Check {
        let id = self.invoke(r#type, key).await?;
        self.complete_at(node, id).await
    }

    /// Makes a whole call, and returns the node that received it.
    async fn round_trip(&mut self, r#type: &str, key: &str) -> Result<u64, Failure> {
        let id = self.invoke(r#type, key).await?;
        let (node, call) = self.next_call().await?;
        same("the number of the next call", number(&call), id)?;
        self.complete(call).await?;
        Ok(node)
    }

    /// Checks that direct streams do not keep the program running.
    pub(super) async fn end(mut self) -> Check {
        self.program.no_more_commands();
        let status = self.program.wait_for_exit(START_TIMEOUT).await?;
        ensure(status.success(), format!("the client program exited with {status}"))
    }
}

fn index(node: u64) -> usize {
    (node - PRIMARY) as usize
}

pub(super) fn routes(r#type: &str, owners: &[u64]) -> TypeRoutes {
    TypeRoutes { system: "default".to_owned(), r#type: r#type.to_owned(), owners: owners.to_vec() }
}

pub(super) fn number(call: &IncomingCall) -> u64 {
    call.request.metadata.get("number").and_then(|text| text.parse().ok()).unwrap_or_default()
}

pub(super) fn key(call: &IncomingCall) -> &str {
    call.request.actor.as_ref().map_or("", |actor| &actor.key)
}
