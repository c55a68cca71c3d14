//! Scenarios for the control frames Ping and CancelTurn, and for turn concurrency.

use std::time::Duration;

use tokio::time::Instant;

use callboard_proto::host::v1::{CancelTurn, TurnCallResult, node_frame, turn_call_result};
use serde_json::{Value, json};

use super::{
    Scenario,
    check::{Check, ensure, json as payload, same},
    fixture::Fixture,
    session::{Session, is_cancelled, reply, run, turn},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["control", Host, Core:
    "Ping is answered at once" => ping,
    "Ping is answered while an action keeps its thread busy" alone => ping_while_busy,
    "CancelTurn aborts a waiting turn, and the next one runs" => cancel,
    "CancelTurn ends a turn that has not begun" => cancel_queued,
    "CancelTurn after the result changes nothing" => cancel_late,
    "CancelTurn of an unknown turn is ignored" => cancel_unknown,
    "different actors run at the same time" => concurrent,
    "a second run of an actor waits for the first" => sequential,
    "a duplicate turn is answered once" => duplicate,
];

async fn ping(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    for _ in 0..10 {
        session.ping().await?;
    }
    Ok(())
}

async fn ping_while_busy(fixture: Fixture) -> Check {
    const BUSY_MS: u64 = 4_000;
    const SLOWEST: Duration = Duration::from_millis(3_000);
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    session.check_works(1).await?;
    let start = Instant::now();
    session.run(run("k", None, [turn(2, "block", &json!({"ms": BUSY_MS}))])).await;
    let mut slowest = Duration::ZERO;
    let mut count = 0;
    while !session.has_result(2) && start.elapsed() < Duration::from_secs(10) {
        let sent = Instant::now();
        session.ping().await?;
        slowest = slowest.max(sent.elapsed());
        count += 1;
        // This sleep only limits the ping rate. It is not used for synchronisation.
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    same("the reply", reply(&session.result(2).await?)?, json!({}))?;
    let busy = start.elapsed();
    ensure(busy >= Duration::from_millis(BUSY_MS * 9 / 10), format!("busy for {busy:?} only"))?;
    ensure(slowest < SLOWEST, format!("the slowest of {count} Pongs took {slowest:?}"))
}

fn cancel_turn(turn_id: u64) -> node_frame::Frame {
    node_frame::Frame::Cancel(CancelTurn { turn_id })
}

async fn cancel(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "add", &json!({"amount": 1})),
        turn(2, "wait", &json!({})),
        turn(3, "add", &json!({"amount": 1})),
    ];
    session.run(run("k", Some(&json!({"total": 1})), turns)).await;
    same("the turn before", reply(&session.result(1).await?)?, json!({"total": 2}))?;
    session.ping().await?;
    ensure(!session.has_result(2), "wait ended without being cancelled")?;
    session.send([cancel_turn(2)]).await;
    let result = session.result(2).await?;
    ensure(is_cancelled(&result), format!("the outcome is not Cancelled: {:?}", result.outcome))?;
    same("the state of a cancelled turn", result.state, None)?;
    same("the turn after", reply(&session.result(3).await?)?, json!({"total": 3}))
}

async fn cancel_queued(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "wait", &json!({})),
        turn(2, "add", &json!({"amount": 100})),
        turn(3, "add", &json!({"amount": 1})),
    ];
    session.run(run("k", Some(&json!({"total": 1})), turns)).await;
    session.send([cancel_turn(2), cancel_turn(1)]).await;
    for id in 1..=2 {
        let result = session.result(id).await?;
        ensure(is_cancelled(&result), format!("turn {id}: {:?}", result.outcome))?;
    }
    same("the turn after", reply(&session.result(3).await?)?, json!({"total": 2}))
}

async fn cancel_late(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let result = session.run_turn("k", None, turn(1, "add", &json!({"amount": 1}))).await?;
    same("the reply", reply(&result)?, json!({"total": 1}))?;
    session.send([cancel_turn(1)]).await;
    session.check_works(2).await?;
    session.ping().await?;
    while session.has_result(1) {
        let again = session.result(1).await?;
        same("the repeated reply", reply(&again)?, json!({"total": 1}))?;
    }
    Ok(())
}

async fn cancel_unknown(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    session.send([cancel_turn(77), cancel_turn(0), cancel_turn(u64::MAX)]).await;
    session.check_works(1).await?;
    ensure(session.left_over().is_empty(), format!("unexpected frames: {:?}", session.left_over()))
}

/// Returns an argument that makes the action `call` invoke `read` on another actor.
fn call_argument() -> Value {
    json!({"type": "Other", "key": "o", "action": "read", "argument": {}})
}

async fn answer_call(session: &Session, turn_id: u64, call_index: u32) {
    let outcome = Some(turn_call_result::Outcome::Reply(payload(&json!({"total": 5}))));
    let result = TurnCallResult { turn_id, call_index, outcome };
    session.send([node_frame::Frame::CallResult(result)]).await;
}

async fn concurrent(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    for id in 1..=20 {
        session.run(run(&format!("k{id}"), None, [turn(id, "call", &call_argument())])).await;
    }
    for _ in 1..=20 {
        session.call().await?;
    }
    // While twenty turns wait for their calls, the host must still serve another actor.
    session.check_works(21).await?;
    for id in (1..=20).rev() {
        answer_call(session, id, 0).await;
        let result = session.result(id).await?;
        same("the reply", reply(&result)?, json!({"reply": {"total": 5}}))?;
    }
    Ok(())
}

async fn sequential(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    session.run(run("k", None, [turn(1, "call", &call_argument())])).await;
    session.call().await?;
    let second = run("k", Some(&json!({"total": 10})), [turn(2, "add", &json!({"amount": 1}))]);
    session.run(second).await;
    session.check_works(3).await?;
    session.ping().await?;
    ensure(!session.has_result(2), "the second run of the actor overtook the first")?;
    answer_call(session, 1, 0).await;
    same("the first result", session.any_result().await?.turn_id, 1)?;
    same("the second run's reply", reply(&session.result(2).await?)?, json!({"total": 11}))
}

async fn duplicate(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let waiting = run("k", None, [turn(1, "call", &call_argument())]);
    session.run(waiting.clone()).await;
    session.call().await?;
    session.run(waiting.clone()).await;
    answer_call(session, 1, 0).await;
    session.result(1).await?;
    session.run(waiting).await;
    let next = turn(2, "add", &json!({"amount": 1}));
    let result = session.run_turn("k", Some(&json!({"total": 1})), next).await?;
    same("the turn after the duplicates", reply(&result)?, json!({"total": 2}))?;
    session.ping().await?;
    ensure(session.left_over().is_empty(), format!("duplicate results: {:?}", session.left_over()))
}
