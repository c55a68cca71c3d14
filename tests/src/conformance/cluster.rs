//! Scenarios for a host with several nodes. The host keeps an independent session to each node, and follows topology
//! changes.

use callboard_proto::{
    host::v1::{Drained, Draining, Hello, Topology, host_frame, node_frame},
    types::v1::NodeAddress,
};

use super::{
    Scenario,
    check::{Check, Failure, ensure, same},
    fixture::{Fixture, START_TIMEOUT},
    lifecycle::{EXIT_TIMEOUT, let_finish, start_waiting, wait_for_drain},
    program::{Mode, Program, Role},
    server::FakeServer,
    session::{End, Session},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["cluster", Host, Cluster:
    "a session is opened to every node that Welcome names" => every_node,
    "every configured address is used, whichever answers first" => every_address,
    "the host reconnects to a lost node without affecting other sessions" => comes_back,
    "a node that joins gets a session" => joins,
    "only the session of a removed node is drained" => removed,
    "an older Topology changes nothing" => older_topology,
    "Draining from one node does not affect other sessions" => one_drains,
    "SIGTERM drains every session before the program ends" => drain_all,
    "a node with two addresses gets one session" => two_names,
    "an unreachable node does not delay other sessions" => unreachable,
    "the host's credits are divided among its sessions" => credits,
    "turns of one node do not wait for those of another" => independent,
    "sidecar mode stays on the configured node" => sidecar,
];

/// A host program and the nodes of a cluster, numbered from 1.
struct Cluster {
    servers: Vec<FakeServer>,
    sessions: Vec<Session>,
    program: Program,
    hello: Hello,
}

impl Cluster {
    /// Starts `count` nodes and a host. The host is configured with the first node, and discovers the others from its
    /// Welcome.
    async fn start(fixture: &Fixture, count: usize) -> Result<Self, Failure> {
        let mut servers = Vec::new();
        for _ in 0..count {
            servers.push(fixture.server().await?);
        }
        let first = servers[0].address().to_string();
        let program = fixture.program_at(Role::Host, Mode::Default, &first)?;
        let nodes = addresses(&servers);
        let mut sessions = Vec::new();
        let mut hello = None;
        for (id, server) in (1..).zip(&mut servers) {
            let mut session = server.session(START_TIMEOUT).await?;
            let (received_hello, _) = session.handshake_as(id, nodes.clone()).await?;
            hello.get_or_insert(received_hello);
            sessions.push(session);
        }
        let hello = hello.ok_or_else(|| Failure("a cluster needs a node".to_owned()))?;
        Ok(Cluster { servers, sessions, program, hello })
    }

    /// Checks that every session runs turns.
    async fn works(&mut self, turn_id: u64) -> Check {
        for session in &mut self.sessions {
            session.check_works(turn_id).await?;
        }
        Ok(())
    }

    /// Waits for the next session to a node, and completes its handshake.
    async fn session_of(&mut self, index: usize) -> Result<(Session, Hello), Failure> {
        let nodes = addresses(&self.servers);
        let mut session = self.servers[index].session(START_TIMEOUT).await?;
        let (hello, _) = session.handshake_as(index as u64 + 1, nodes).await?;
        Ok((session, hello))
    }

    async fn send_topology(&self, index: usize, version: u64, nodes: Vec<NodeAddress>) {
        let topology = Topology { nodes, view_version: version };
        self.sessions[index].send([node_frame::Frame::Topology(topology)]).await;
    }
}

pub(super) fn addresses(servers: &[FakeServer]) -> Vec<NodeAddress> {
    let name = |server: &FakeServer| server.address().to_string();
    (1..).zip(servers).map(|(node_id, s)| NodeAddress { node_id, address: name(s) }).collect()
}

pub(super) async fn credit(session: &mut Session) -> Result<u32, Failure> {
    session
        .take("Credit", |frame| match frame {
            host_frame::Frame::Credit(credit) => Some(credit.turns),
            _ => None,
        })
        .await
}

async fn every_node(fixture: Fixture) -> Check {
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(fixture.server().await?);
    }
    let first = servers[0].address().to_string();
    let _program = fixture.program_at(Role::Host, Mode::Default, &first)?;
    let nodes = addresses(&servers);
    let mut offered = None;
    let mut sessions = Vec::new();
    for (id, server) in (1..).zip(&mut servers) {
        let mut session = server.session(START_TIMEOUT).await?;
        let (hello, register) = session.handshake_as(id, nodes.clone()).await?;
        let first = offered.get_or_insert((hello.instance_id.clone(), register.types.clone()));
        same("instance_id and types", (hello.instance_id, register.types), first.clone())?;
        session.check_works(1).await?;
        sessions.push(session);
    }
    for (session, server) in sessions.iter_mut().zip(&servers) {
        session.check_works(2).await?;
        ensure(!server.has_session(), "a node got a second session")?;
    }
    Ok(())
}

async fn every_address(fixture: Fixture) -> Check {
    let mut servers = [fixture.server().await?, fixture.server().await?, fixture.server().await?];
    servers[0].kill();
    let list = servers.iter().map(|server| server.address().to_string()).collect::<Vec<_>>();
    let _program = fixture.program_at(Role::Host, Mode::Default, &list.join(","))?;
    let mut sessions = Vec::new();
    for (id, server) in (2..).zip(&mut servers[1..]) {
        let mut session = server.session(START_TIMEOUT).await?;
        session.handshake_as(id, Vec::new()).await?;
        session.check_works(1).await?;
        sessions.push(session);
    }
    servers[0].restart().await?;
    let mut late = servers[0].session(START_TIMEOUT).await?;
    late.handshake_as(1, Vec::new()).await?;
    late.check_works(1).await?;
    for session in &mut sessions {
        session.check_works(2).await?;
    }
    Ok(())
}

async fn comes_back(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture, 2).await?;
    for round in 1..=2 {
        start_waiting(&mut cluster.sessions[0], "held", 10 * round).await?;
        cluster.servers[1].kill();
        cluster.sessions[0].check_works(10 * round + 1).await?;
        cluster.servers[1].restart().await?;
        let (session, hello) = cluster.session_of(1).await?;
        same("instance_id", &hello.instance_id, &cluster.hello.instance_id)?;
        cluster.sessions[1] = session;
        let_finish(&mut cluster.sessions[0], 10 * round).await?;
        cluster.works(10 * round + 2).await?;
        ensure(!cluster.servers[0].has_session(), "the other node got another session")?;
    }
    Ok(())
}

async fn joins(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture, 2).await?;
    cluster.servers.push(fixture.server().await?);
    cluster.send_topology(1, 4, addresses(&cluster.servers)).await;
    let (session, hello) = cluster.session_of(2).await?;
    same("instance_id", &hello.instance_id, &cluster.hello.instance_id)?;
    cluster.sessions.push(session);
    cluster.works(1).await
}

async fn removed(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture, 3).await?;
    start_waiting(&mut cluster.sessions[1], "k", 1).await?;
    let mut nodes = addresses(&cluster.servers);
    nodes.remove(1);
    cluster.send_topology(0, 5, nodes).await;
    let mut leaving = cluster.sessions.remove(1);
    wait_for_drain(&mut leaving).await?;
    leaving.send([node_frame::Frame::Drained(Drained {})]).await;
    let_finish(&mut leaving, 1).await?;
    same("the end of the session", leaving.wait_for_end().await?, End::HalfClosed)?;
    leaving.half_close();
    cluster.works(2).await?;
    ensure(!cluster.servers[1].has_session(), "the removed node got another session")
}

async fn older_topology(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture, 2).await?;
    let nodes = addresses(&cluster.servers);
    cluster.send_topology(0, 9, nodes.clone()).await;
    cluster.works(1).await?;
    cluster.send_topology(1, 8, nodes[..1].to_vec()).await;
    // A Pong on the same session proves that the host has processed the Topology frame.
    cluster.sessions[1].ping().await?;
    cluster.works(2).await?;
    for session in &cluster.sessions {
        let left = session.left_over();
        ensure(left.is_empty(), format!("the host reacted to an outdated topology: {left:?}"))?;
    }
    Ok(())
}

async fn one_drains(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture, 2).await?;
    start_waiting(&mut cluster.sessions[0], "a", 1).await?;
    start_waiting(&mut cluster.sessions[1], "b", 1).await?;
    let draining = node_frame::Frame::Draining(Draining { grace_ms: 10_000 });
    cluster.sessions[1].send([draining]).await;
    let_finish(&mut cluster.sessions[1], 1).await?;
    cluster.sessions[1].half_close();
    let (session, hello) = cluster.session_of(1).await?;
    same("instance_id", &hello.instance_id, &cluster.hello.instance_id)?;
    cluster.sessions[1] = session;
    let_finish(&mut cluster.sessions[0], 1).await?;
    cluster.works(2).await?;
    ensure(!cluster.servers[0].has_session(), "the other node got another session")
}

async fn drain_all(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture, 2).await?;
    for session in &mut cluster.sessions {
        start_waiting(session, "k", 1).await?;
    }
    cluster.program.signal("TERM").await?;
    for session in &mut cluster.sessions {
        wait_for_drain(session).await?;
        session.send([node_frame::Frame::Drained(Drained {})]).await;
    }
    for session in &mut cluster.sessions {
        session.ping().await?;
        ensure(cluster.program.is_running()?, "the program exited while a turn was running")?;
        let_finish(session, 1).await?;
        same("the end of the session", session.wait_for_end().await?, End::HalfClosed)?;
        session.half_close();
    }
    let status = cluster.program.wait_for_exit(EXIT_TIMEOUT).await?;
    ensure(status.success(), format!("the program exited with {status}"))
}

async fn two_names(fixture: Fixture) -> Check {
    let mut server = fixture.server().await?;
    let address = server.address();
    let both = format!("{address},localhost:{}", address.port());
    let mut program = fixture.program_at(Role::Host, Mode::Default, &both)?;
    let mut kept = server.session(START_TIMEOUT).await?;
    kept.handshake_as(1, Vec::new()).await?;
    let mut second = server.session(START_TIMEOUT).await?;
    second.hello().await?;
    second.welcome_as(1, Vec::new()).await;
    second.wait_for_end().await?;
    ensure(second.left_over().is_empty(), "the second session registered types too")?;
    kept.check_works(1).await?;
    program.signal("TERM").await?;
    wait_for_drain(&mut kept).await?;
    kept.send([node_frame::Frame::Drained(Drained {})]).await;
    kept.wait_for_end().await?;
    kept.half_close();
    let status = program.wait_for_exit(EXIT_TIMEOUT).await?;
    ensure(status.success(), format!("the program exited with {status}"))
}

async fn unreachable(fixture: Fixture) -> Check {
    let mut server = fixture.server().await?;
    let mut gone = fixture.server().await?;
    gone.kill();
    let first = server.address().to_string();
    let mut program = fixture.program_at(Role::Host, Mode::Default, &first)?;
    let mut session = server.session(START_TIMEOUT).await?;
    let node = |node_id, address: &str| NodeAddress { node_id, address: address.to_owned() };
    let nodes = vec![
        node(1, &first),
        node(2, &gone.address().to_string()),
        node(3, "no-such-host.invalid:7070"),
        node(4, "not an address"),
        node(5, ""),
    ];
    session.handshake_as(1, nodes).await?;
    for id in 1..=20 {
        session.check_works(id).await?;
    }
    program.signal("TERM").await?;
    wait_for_drain(&mut session).await?;
    session.send([node_frame::Frame::Drained(Drained {})]).await;
    same("the end of the session", session.wait_for_end().await?, End::HalfClosed)?;
    session.half_close();
    let status = program.wait_for_exit(EXIT_TIMEOUT).await?;
    ensure(status.success(), format!("the program exited with {status}"))
}

async fn credits(fixture: Fixture) -> Check {
    let mut servers = vec![fixture.server().await?, fixture.server().await?];
    let first = servers[0].address().to_string();
    let _program = fixture.program_at(Role::Host, Mode::Default, &first)?;
    let nodes = addresses(&servers);
    let mut one = servers[0].session(START_TIMEOUT).await?;
    let (hello, _) = one.handshake_as(1, nodes.clone()).await?;
    let mut two = servers[1].session(START_TIMEOUT).await?;
    let (second, _) = two.handshake_as(2, nodes).await?;
    let share = credit(&mut one).await?;
    let total = hello.credits;
    let sum = share + second.credits;
    ensure(sum <= total && share > 0, format!("{share} + {} of {total}", second.credits))?;
    two.check_works(1).await?;
    servers[1].kill();
    same("the credits of the only session", credit(&mut one).await?, total)?;
    one.check_works(1).await
}

async fn independent(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture, 2).await?;
    // Send turns of the same actor from two nodes. This happens when an isolated node still waits for a turn after
    // another node has taken over the actor. The first turn must not block the second.
    start_waiting(&mut cluster.sessions[0], "works-2", 1).await?;
    cluster.sessions[1].check_works(2).await?;
    let_finish(&mut cluster.sessions[0], 1).await
}

async fn sidecar(fixture: Fixture) -> Check {
    let mut servers = vec![fixture.server().await?, fixture.server().await?];
    let first = servers[0].address().to_string();
    let _program = fixture.program_at(Role::Host, Mode::Sidecar, &first)?;
    let nodes = addresses(&servers);
    for id in 1..=3 {
        let mut session = servers[0].session(START_TIMEOUT).await?;
        session.handshake_as(1, nodes.clone()).await?;
        let topology = Topology { nodes: nodes.clone(), view_version: 10 + id };
        session.send([node_frame::Frame::Topology(topology)]).await;
        session.check_works(id).await?;
        session.half_close();
    }
    ensure(!servers[1].has_session(), "a sidecar host opened a session to another node")
}
