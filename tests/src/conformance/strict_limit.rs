//! Scenarios for a host whose nodes ask it to enforce its concurrency limit, as they do in a task pool.

use callboard_proto::host::v1::host_frame::Frame;
use serde_json::json;

use super::{
    Scenario,
    check::{Check, Failure, ensure, same},
    cluster::{addresses, credit},
    fixture::{Fixture, START_TIMEOUT},
    lifecycle::{let_finish, start_waiting},
    program::{Mode, Program, Role},
    server::FakeServer,
    session::{Session, run, turn},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["strict limit", Host, Cluster:
    "a full host declines runs, and one more after a turn has ended" => declines,
    "the turns of a lost session no longer count" => lost_session,
];

/// A host with a limit of 2, whose second node has started the turns 1 and 2.
struct FullHost {
    servers: [FakeServer; 2],
    idle: Session,
    busy: Session,
    _program: Program,
}

impl FullHost {
    async fn start(fixture: &Fixture) -> Result<Self, Failure> {
        let fixture = fixture.with_env(&["CALLBOARD_HOST_CONCURRENCY=2"]);
        let mut servers = [fixture.server().await?, fixture.server().await?];
        let first = servers[0].address().to_string();
        let nodes = addresses(&servers);
        let program = fixture.program_at(Role::Host, Mode::Default, &first)?;
        let mut idle = servers[0].session(START_TIMEOUT).await?;
        idle.strict_limit = true;
        idle.handshake_as(1, nodes.clone()).await?;
        let mut busy = servers[1].session(START_TIMEOUT).await?;
        busy.strict_limit = true;
        if busy.handshake_as(2, nodes).await?.0.credits != 2 {
            same("the credits of the second session", credit(&mut busy).await?, 2)?;
        }
        start_waiting(&mut busy, "a", 1).await?;
        start_waiting(&mut busy, "b", 2).await?;
        let mut host = Self { servers, idle, busy, _program: program };
        ensure(is_declined(&mut host.idle, 10).await?, "a third turn ran")?;
        Ok(host)
    }
}

/// Sends a run of two turns, starting with this id.
async fn is_declined(session: &mut Session, id: u64) -> Result<bool, Failure> {
    let ids = [id, id + 1];
    session.run(run("c", None, ids.map(|id| turn(id, "add", &json!({"amount": 1}))))).await;
    let answer = session.take("a result, or Decline with both turns", |frame| match frame {
        Frame::Decline(decline) if decline.turn_ids == ids => Some(true),
        Frame::Result(result) if result.turn_id == ids[1] => Some(false),
        _ => None,
    });
    answer.await
}

/// Repeats a run until it is accepted. The host may release a turn's capacity just after it has sent the result.
async fn until_accepted(session: &mut Session) -> Check {
    for id in (100..20_000).step_by(2) {
        if !is_declined(session, id).await? {
            return ensure(!session.has_result(10), "a declined turn ran");
        }
    }
    Err(Failure("the host has capacity, but declines every run".to_owned()))
}

async fn declines(fixture: Fixture) -> Check {
    let mut host = FullHost::start(&fixture).await?;
    let_finish(&mut host.busy, 1).await?;
    ensure(is_declined(&mut host.busy, 20).await?, "one node can keep the others from the host")?;
    until_accepted(&mut host.idle).await?;
    let_finish(&mut host.busy, 2).await
}

async fn lost_session(fixture: Fixture) -> Check {
    let mut host = FullHost::start(&fixture).await?;
    host.busy.half_close();
    let _reconnected = host.servers[1].session(START_TIMEOUT).await?;
    until_accepted(&mut host.idle).await
}
