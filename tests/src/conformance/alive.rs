//! Scenarios for long turns and actor deletion: heartbeats, logging of timeouts, and self-deletion.

use std::{collections::BTreeMap, time::Duration};

use callboard_proto::host::v1::{CancelTurn, Workflow, host_frame, node_frame};
use serde_json::json;
use tokio::time::Instant;

use super::{
    Scenario,
    check::{Check, Failure, ensure, same},
    fixture::Fixture,
    session::{Session, is_cancelled, reply, run, turn},
    typed::{run_typed_turn, typed},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["alive", Host, Core:
    "heartbeats reach the node, at most one a second" [TypedState] => heartbeat,
    "time in the host's queue does not count towards the turn timeout" alone => waiting,
    "the host logs a turn that timed out" => too_long,
    "an actor can delete itself and still reply" [TypedState] => deleted,
];

/// Waits for the next TurnsAlive frame or result. Returns its turn ids, and true if it is a result.
async fn next_heartbeat_or_result(session: &mut Session) -> Result<(Vec<u64>, bool), Failure> {
    let what = "a result or a heartbeat";
    session
        .take(what, |frame| match frame {
            host_frame::Frame::Alive(alive) => Some((alive.turn_ids.clone(), false)),
            host_frame::Frame::Result(result) => Some((vec![result.turn_id], true)),
            _ => None,
        })
        .await
}

async fn heartbeat(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let start = Instant::now();
    session.run(typed("k", None, [turn(1, "beat", &json!({"ms": 5_500}))])).await;
    let mut heartbeats = 0;
    loop {
        let (turns, ended) = next_heartbeat_or_result(session).await?;
        same("the turn", turns, vec![1])?;
        if ended {
            break;
        }
        heartbeats += 1;
    }
    let most = 1 + start.elapsed().as_secs();
    let text = format!("{heartbeats} heartbeats in {:?}; expected 2 to {most}", start.elapsed());
    ensure((2..=most).contains(&heartbeats), text)
}

async fn waiting(fixture: Fixture) -> Check {
    const TIMEOUT: Duration = Duration::from_secs(3);
    // With this many turns, a host with a small thread pool queues some turns for longer than their timeout, and must
    // send heartbeats for them. In a single-threaded runtime the turns interleave instead, and each finishes in time.
    const TURNS: u64 = 60;
    let mut host = fixture.host().await?;
    let (hello, _) = host.session.handshake().await?;
    let session = &mut host.session;
    session.check_works(5000).await?;
    let count = TURNS.min(hello.credits.into());
    let mut since = BTreeMap::new();
    for id in 1..=count {
        let mut block = turn(id, "block", &json!({"ms": 500}));
        block.timeout_ms = 3_000;
        session.run(run(&format!("k{id}"), None, [block])).await;
        since.insert(id, Instant::now());
    }
    while !since.is_empty() {
        let (turns, ended) = next_heartbeat_or_result(session).await?;
        for id in turns {
            // Like a node, ignore a heartbeat for a turn that has completed.
            let Some(start) = since.get_mut(&id) else { continue };
            let silent = start.elapsed();
            ensure(
                silent < TIMEOUT,
                format!("turn {id} of {count} sent no heartbeat for {silent:?}"),
            )?;
            *start = Instant::now();
            if ended {
                since.remove(&id);
            }
        }
    }
    Ok(())
}

async fn too_long(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let mut wait = turn(1, "wait", &json!({}));
    wait.timeout_ms = 1_000;
    wait.attempt = 4711;
    session.run(run("too-long", None, [wait])).await;
    fixture.log().wait_for_all(&["Conformance", "too-long", "wait", "4711"]).await?;
    session.send([node_frame::Frame::Cancel(CancelTurn { turn_id: 1 })]).await;
    let result = session.result(1).await?;
    let over =
        is_cancelled(&result) || super::session::error(&result)?.reason == "DEADLINE_EXCEEDED";
    ensure(over, format!("unexpected outcome of a timed-out turn: {:?}", result.outcome))
}

async fn deleted(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let result = run_typed_turn(&mut host.session, None, turn(1, "leave", &json!({}))).await?;
    same("the reply", reply(&result)?, json!({"count": 1}))?;
    let expected = Workflow { delete: true, ..Workflow::default() };
    same("the workflow", result.workflow, Some(expected))
}
