//! Scenarios for the lifecycle of a host process: reconnects, draining, signals, and invalid input from a node.

use std::time::Duration;

use callboard_proto::{
    host::v1::{
        Draining, Registered, TurnCallResult, Welcome, host_frame, node_frame, turn_call_result,
        turn_run,
    },
    types::v1::Payload,
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    Scenario,
    check::{Check, Failure, ensure, json as payload, same},
    fixture::{Fixture, START_TIMEOUT},
    session::{End, Session, error, reply, run, turn},
};

/// The time within which a signalled program must exit after its work is done.
pub(super) const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["lifecycle", Host, Core:
    "a broken stream is reopened with the same instance id" => broken_stream,
    "the host reconnects after a server crash" => crashed_server,
    "turns of a broken session do not disturb the next one" => turns_of_broken_session,
    "the host waits for a server that starts late" => late_server,
    "after Draining, the host finishes its turns and reconnects" => draining,
    "SIGTERM drains: Drain, the last turns, Drained, exit 0" => drain,
    "after SIGTERM, an idle host exits as soon as it receives Drained" => drain_idle,
    "a second SIGTERM ends the program at once" => second_signal,
    "SIGTERM ends the program while the server is unreachable" => signal_without_server,
    "invalid frames do not end the program" => nonsense,
    "an undecodable state fails the turn and not the program" => bad_state,
    "undecodable bytes end the session but not the program" => garbage,
];

fn call_argument() -> Value {
    json!({"type": "Other", "key": "o", "action": "read", "argument": {}})
}

/// Starts a turn that blocks on a nested call until [`let_finish`] replies to that call.
pub(super) async fn start_waiting(session: &mut Session, key: &str, turn_id: u64) -> Check {
    session.run(run(key, None, [turn(turn_id, "call", &call_argument())])).await;
    session.call().await.map(drop)
}

pub(super) async fn let_finish(session: &mut Session, turn_id: u64) -> Check {
    let outcome = Some(turn_call_result::Outcome::Reply(payload(&json!(1))));
    let answer = TurnCallResult { turn_id, call_index: 0, outcome };
    session.send([node_frame::Frame::CallResult(answer)]).await;
    same("the reply", reply(&session.result(turn_id).await?)?, json!({"reply": 1}))
}

pub(super) async fn wait_for_drain(session: &mut Session) -> Check {
    let permanent = session
        .take("Drain", |frame| match frame {
            host_frame::Frame::Drain(drain) => Some(drain.permanent),
            _ => None,
        })
        .await?;
    same("Drain.permanent", permanent, false)
}

async fn broken_stream(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let (hello, register) = host.session.handshake().await?;
    for id in 1..=3 {
        host.session.send_message(Err(Status::unavailable("the node fell over"))).await;
        let mut session = host.server.session(START_TIMEOUT).await?;
        let (again, registered) = session.handshake().await?;
        same("instance_id", &again.instance_id, &hello.instance_id)?;
        same("the types", &registered.types, &register.types)?;
        session.check_works(id).await?;
        host.session = session;
    }
    // The host must also reconnect after a stream that ends without an error.
    host.session.half_close();
    same("instance_id", host.reconnected().await?, hello.instance_id)?;
    host.session.check_works(9).await
}

async fn crashed_server(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let (hello, _) = host.session.handshake().await?;
    for id in 1..=2 {
        host.server.restart().await?;
        same("instance_id", host.reconnected().await?, hello.instance_id.clone())?;
        host.session.check_works(id).await?;
    }
    Ok(())
}

async fn turns_of_broken_session(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    start_waiting(&mut host.session, "k", 1).await?;
    host.session.run(run("waiting", None, [turn(2, "wait", &json!({}))])).await;
    host.session.send_message(Err(Status::unavailable("gone"))).await;
    host.reconnected().await?;
    // Call the same actors again with different states, as if another host had run them in the meantime. Reuse some
    // turn ids from the previous session, and add some new ones.
    for (id, key) in [(1, "k"), (2, "waiting"), (3, "k"), (4, "waiting")] {
        let add = turn(id, "add", &json!({"amount": 1}));
        let result = host.session.run_turn(key, Some(&json!({"total": id})), add).await?;
        same("the reply", reply(&result)?, json!({"total": id + 1}))?;
    }
    let left = host.session.left_over();
    ensure(left.is_empty(), format!("frames of the broken session: {left:?}"))
}

async fn late_server(fixture: Fixture) -> Check {
    let mut server = fixture.server().await?;
    server.kill();
    let mut program = fixture.program(super::program::Role::Host, &server)?;
    // Wait long enough for several connection attempts to fail.
    tokio::time::sleep(Duration::from_secs(2)).await;
    ensure(program.is_running()?, "the program exited because no server was available")?;
    server.restart().await?;
    let mut session = server.session(START_TIMEOUT).await?;
    session.handshake().await?;
    session.check_works(1).await
}

async fn draining(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let (hello, _) = host.session.handshake().await?;
    start_waiting(&mut host.session, "k", 1).await?;
    let leaving = node_frame::Frame::Draining(Draining { grace_ms: 5_000 });
    host.session.send([leaving]).await;
    let_finish(&mut host.session, 1).await?;
    let mut next = host.server.session(START_TIMEOUT).await?;
    let (again, _) = next.handshake().await?;
    same("instance_id", again.instance_id, hello.instance_id)?;
    next.check_works(2).await?;
    host.session.half_close();
    host.session.wait_for_end().await?;
    next.check_works(3).await
}

async fn drain(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    start_waiting(&mut host.session, "k", 1).await?;
    host.program.signal("TERM").await?;
    wait_for_drain(&mut host.session).await?;
    // Simulate a turn that the node sent before it received Drain.
    host.session.check_works(2).await?;
    host.session.send([node_frame::Frame::Drained(Default::default())]).await;
    host.session.ping().await?;
    ensure(host.program.is_running()?, "the program exited while a turn was running")?;
    let_finish(&mut host.session, 1).await?;
    same("the end of the session", host.session.wait_for_end().await?, End::HalfClosed)?;
    host.session.half_close();
    let status = host.program.wait_for_exit(EXIT_TIMEOUT).await?;
    ensure(status.success(), format!("the program exited with {status}"))
}

async fn drain_idle(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    // The Pong proves that the host has processed Registered. A signal before that is handled differently.
    host.session.ping().await?;
    host.program.signal("TERM").await?;
    wait_for_drain(&mut host.session).await?;
    host.session.ping().await?;
    ensure(host.program.is_running()?, "the program did not wait for Drained")?;
    host.session.send([node_frame::Frame::Drained(Default::default())]).await;
    same("the end of the session", host.session.wait_for_end().await?, End::HalfClosed)?;
    host.session.half_close();
    let status = host.program.wait_for_exit(EXIT_TIMEOUT).await?;
    ensure(status.success(), format!("the program exited with {status}"))
}

async fn second_signal(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    start_waiting(&mut host.session, "k", 1).await?;
    host.program.signal("TERM").await?;
    wait_for_drain(&mut host.session).await?;
    host.program.signal("TERM").await?;
    host.program.wait_for_exit(EXIT_TIMEOUT).await.map(drop)
}

async fn signal_without_server(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    host.server.kill();
    drop(host.session);
    host.program.signal("TERM").await?;
    host.program.wait_for_exit(EXIT_TIMEOUT).await.map(drop)
}

async fn nonsense(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let frames = [
        node_frame::Frame::Topology(Default::default()),
        node_frame::Frame::CallResult(TurnCallResult::default()),
        node_frame::Frame::Run(run("empty", None, [])),
        node_frame::Frame::Run(Default::default()),
        node_frame::Frame::Registered(Registered { register_id: 999, ..Default::default() }),
        node_frame::Frame::Welcome(Welcome { protocol_major: 1, ..Default::default() }),
        node_frame::Frame::Drained(Default::default()),
    ];
    for (id, frame) in (1..).zip(frames) {
        host.session.send([frame.clone()]).await;
        // A host may treat the frame as a protocol violation and reconnect.
        if host.session.check_works(id).await.is_err() {
            let back = host.reconnected().await;
            back.map_err(|failure| Failure(format!("after {frame:?}: {failure}")))?;
            host.session.check_works(100 + id).await?;
        }
        ensure(host.program.is_running()?, format!("{frame:?} made the program exit"))?;
    }
    Ok(())
}

async fn bad_state(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [turn(1, "add", &json!({"amount": 1})), turn(2, "read", &json!({}))];
    let mut broken = run("k", None, turns);
    let state = Payload {
        content_type: "application/json".to_owned(),
        type_url: String::new(),
        data: b"{\"total\": ".as_slice().into(),
    };
    broken.state = Some(turn_run::State::StateFull(state));
    session.run(broken).await;
    for id in 1..=2 {
        let result = session.result(id).await?;
        let failure = error(&result)?;
        same("code", failure.code, 13)?;
    }
    session.check_works(3).await
}

async fn garbage(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let (hello, _) = host.session.handshake().await?;
    let bytes: &[u8] = &[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f, 0x01];
    host.session.send_message(Ok(bytes.into())).await;
    // The stream is now unusable. Whether the runtime closes the connection or only fails the RPC, the host must
    // reconnect.
    let again = host
        .reconnected()
        .await
        .map_err(|failure| Failure(format!("after an undecodable message: {failure}")))?;
    same("instance_id", again, hello.instance_id)?;
    host.session.check_works(1).await
}
