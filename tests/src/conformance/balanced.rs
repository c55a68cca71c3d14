//! Scenarios for a host whose only configured address is a TCP load balancer.

use std::{collections::BTreeMap, time::Duration};

use callboard_proto::{
    host::v1::{Draining, Topology, node_frame},
    types::v1::NodeAddress,
};
use futures::future::select_all;
use tokio::time::{Instant, timeout};

use super::{
    Scenario,
    balancer::Balancer,
    check::{Check, Failure, ensure},
    fixture::{Fixture, START_TIMEOUT},
    lifecycle::{let_finish, start_waiting},
    program::{Mode, Program, Role},
    server::FakeServer,
    session::Session,
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["load balancer", Host, Cluster:
    "every node is reached through one address, also after a restart or a join" => hidden_nodes,
    "a balancer that always picks the same node is retried with backoff" => sticky,
    "a node that the balancer no longer picks is reached at its own address" => service,
];

/// The pause between two connections that shows a backoff.
const BACKOFF_PAUSE: Duration = Duration::from_millis(1_500);
/// The most connections that a host may open before that pause, in a cluster of two nodes.
const CONNECTIONS_BEFORE_BACKOFF_MAX: usize = 40;

/// A host and the nodes behind its balancer. The node at index 0 has the id 1.
struct Balanced {
    servers: Vec<FakeServer>,
    advertised: Vec<String>,
    /// The registered sessions, by index.
    sessions: BTreeMap<usize, Session>,
    balancer: Balancer,
    _program: Program,
}

impl Balanced {
    /// Starts two nodes that advertise their own addresses. The balancer picks only the first.
    async fn start(fixture: &Fixture) -> Result<Self, Failure> {
        let servers = vec![fixture.server().await?, fixture.server().await?];
        let advertised = servers.iter().map(|server| server.address().to_string()).collect();
        let balancer = Balancer::start(&servers[..1]).await?;
        let program = fixture.program_at(Role::Host, Mode::Default, &balancer.address)?;
        Ok(Self { servers, advertised, sessions: BTreeMap::new(), balancer, _program: program })
    }

    fn nodes(&self) -> Vec<NodeAddress> {
        (1..)
            .zip(self.advertised.clone())
            .map(|(node_id, address)| NodeAddress { node_id, address })
            .collect()
    }

    /// Answers the next connection to any node. The host must close a duplicate without registering.
    async fn accept(&mut self) -> Check {
        let next = self.servers.iter_mut().map(|server| Box::pin(server.session(START_TIMEOUT)));
        let (session, index, _) = select_all(next).await;
        let mut session = session?;
        // The host may cancel a connection that it no longer needs.
        if session.hello().await.is_err() {
            return Ok(());
        }
        session.welcome_as(index as u64 + 1, self.nodes()).await;
        let Ok(register) = session.register().await else {
            return session.wait_for_end().await.map(drop);
        };
        session.registered(register.register_id, None).await;
        ensure(
            self.sessions.insert(index, session).is_none(),
            "the host registered twice with one node",
        )
    }

    /// Waits until every node has a session, and runs a turn on each.
    async fn reach_all(&mut self, turn_id: u64) -> Check {
        let connect = async {
            while self.sessions.len() < self.servers.len() {
                self.accept().await?;
            }
            Check::Ok(())
        };
        timeout(START_TIMEOUT, connect)
            .await
            .map_err(|_| Failure("the host did not reach every node".to_owned()))??;
        for session in self.sessions.values_mut() {
            session.check_works(turn_id).await?;
        }
        Ok(())
    }

    async fn restart(&mut self, index: usize) -> Check {
        self.sessions.remove(&index);
        self.servers[index].restart().await
    }
}

async fn hidden_nodes(fixture: Fixture) -> Check {
    let mut refusing = fixture.server().await?;
    let mut silent = fixture.server().await?;
    refusing.kill();
    silent.freeze();
    let mut cluster = Balanced::start(&fixture).await?;
    cluster.advertised = vec![refusing.address().to_string(), silent.address().to_string()];
    cluster.balancer.route_to(&cluster.servers);
    cluster.reach_all(1).await?;

    cluster.servers.push(fixture.server().await?);
    cluster.advertised.push(refusing.address().to_string());
    cluster.balancer.route_to(&cluster.servers);
    let topology = Topology { nodes: cluster.nodes(), view_version: 5 };
    cluster.sessions[&0].send([node_frame::Frame::Topology(topology)]).await;
    cluster.reach_all(2).await?;

    for (turn_id, index) in [(3, 0), (4, 1)] {
        cluster.restart(index).await?;
        cluster.reach_all(turn_id).await?;
    }

    let mut leaving = cluster.sessions.remove(&2).expect("every node has a session");
    start_waiting(&mut leaving, "k", 5).await?;
    leaving.send([node_frame::Frame::Draining(Draining { grace_ms: 10_000 })]).await;
    let_finish(&mut leaving, 5).await?;
    leaving.half_close();
    cluster.reach_all(6).await
}

async fn sticky(fixture: Fixture) -> Check {
    let mut cluster = Balanced::start(&fixture).await?;
    // The advertised addresses lead to the first node too, as a stale DNS record can.
    cluster.advertised[1] = cluster.advertised[0].clone();
    cluster.accept().await?;
    for _ in 0..CONNECTIONS_BEFORE_BACKOFF_MAX {
        let previous = Instant::now();
        cluster.accept().await?;
        if previous.elapsed() >= BACKOFF_PAUSE {
            cluster.balancer.route_to(&cluster.servers[1..]);
            return cluster.reach_all(1).await;
        }
    }
    Err(Failure(format!(
        "the host opened {CONNECTIONS_BEFORE_BACKOFF_MAX} connections without backing off"
    )))
}

async fn service(fixture: Fixture) -> Check {
    let mut cluster = Balanced::start(&fixture).await?;
    cluster.reach_all(1).await?;
    cluster.balancer.route_to(&cluster.servers[1..]);
    cluster.restart(0).await?;
    cluster.reach_all(2).await
}
