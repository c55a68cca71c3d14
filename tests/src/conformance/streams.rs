//! Host scenarios for streaming actions and reply metadata: message order, flow control, cancellation and timeouts.

use std::time::Duration;

use callboard_proto::host::v1::{
    CancelTurn, TurnMessage, TurnRun, TurnWindow, host_frame, node_frame, turn_result,
};
use serde_json::{Value, json};

use super::{
    Scenario,
    action_stream::entries,
    check::{Check, Failure, ensure, read_json, same},
    fixture::Fixture,
    session::{Session, error, is_cancelled, run, state, turn},
    settings,
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["streaming", Host, Streaming:
    "messages arrive in order, and the state arrives with the result" => in_order,
    "no message is sent while the flow-control window is exhausted" => window,
    "a cancelled stream cleans up and changes nothing, even under backpressure" => cancelled,
    "an error or an oversized message ends a stream without changing the state" => failing,
    "time under backpressure does not count towards the turn timeout" alone => held_back,
    "reply metadata is sent with replies and errors" => metadata,
];

const TYPE: &str = "ConformanceStream";
const WIDE: u32 = 1 << 20;
/// The bytes that each message consumes from the window in addition to its data.
const MESSAGE_COST: u32 = 64;

/// Builds a run with one turn, for an actor that no other turn uses.
fn single_turn_run(turn_id: u64, action: &str, argument: &Value, window_bytes: u32) -> TurnRun {
    let mut run = run(&format!("k{turn_id}"), None, [turn(turn_id, action, argument)]);
    TYPE.clone_into(&mut run.actor.get_or_insert_default().r#type);
    run.turns[0].window_bytes = window_bytes;
    run
}

/// Waits for the next message, and checks that it is message `n` of the given turn.
async fn message(session: &mut Session, turn_id: u64, n: u64) -> Result<TurnMessage, Failure> {
    let message = session
        .take("a message", |frame| match frame {
            host_frame::Frame::Message(message) => Some(message.clone()),
            _ => None,
        })
        .await?;
    same("the message's turn", message.turn_id, turn_id)?;
    same("the message", read_json("a message", message.payload.as_ref())?, json!(n.to_string()))?;
    Ok(message)
}

async fn grant(session: &Session, turn_id: u64, bytes: u32) {
    session.send([node_frame::Frame::Window(TurnWindow { turn_id, bytes })]).await;
}

/// Checks that the host sends no unexpected frame while it runs a turn of another actor.
async fn expect_no_frames(session: &mut Session, other_turn: u64) -> Check {
    session.check_works(other_turn).await?;
    session.ping().await?;
    ensure(session.left_over().is_empty(), format!("unexpected frames: {:?}", session.left_over()))
}

async fn in_order(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let session = &mut host.session;
    let (_, register) = session.handshake().await?;
    for action in &settings::definition(&register, TYPE)?.actions {
        same(&format!("{} streams", action.name), action.streaming, action.name == "count")?;
    }
    session.run(single_turn_run(1, "count", &json!({"to": 3}), WIDE)).await;
    let first = message(session, 1, 1).await?;
    same("the first metadata", first.reply_metadata, entries(&[("first", "yes")]))?;
    for n in 2..=3 {
        same("later metadata", message(session, 1, n).await?.reply_metadata, entries(&[]))?;
    }
    let result = session.result(1).await?;
    same("the state", state(&result)?, Some(json!({"total": 3})))?;
    same("the outcome", result.outcome, Some(turn_result::Outcome::Reply(Default::default())))?;
    same("the last metadata", result.reply_metadata, entries(&[("last", "yes")]))?;

    session.run(single_turn_run(2, "count", &json!({"to": 5}), 0)).await;
    let unread = session.result(2).await?;
    same("the state of a turn without a reader", state(&unread)?, Some(json!({"total": 5})))?;
    same("its metadata", unread.reply_metadata, entries(&[("first", "yes"), ("last", "yes")]))?;
    expect_no_frames(session, 3).await
}

async fn window(fixture: Fixture) -> Check {
    // Each message is one digit in quotes.
    const EACH: u32 = 3 + MESSAGE_COST;
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    session.run(single_turn_run(1, "count", &json!({"to": 3}), EACH + 1)).await;
    message(session, 1, 1).await?;
    message(session, 1, 2).await?;
    expect_no_frames(session, 2).await?;
    grant(session, 1, EACH - 1).await;
    expect_no_frames(session, 3).await?;
    grant(session, 1, 1).await;
    message(session, 1, 3).await?;
    same("the state", state(&session.result(1).await?)?, Some(json!({"total": 3})))?;
    grant(session, 1, WIDE).await;
    expect_no_frames(session, 4).await
}

async fn cancelled(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    for (turn_id, window_bytes) in [(1, 1), (2, 0)] {
        session
            .run(single_turn_run(turn_id, "count", &json!({"to": 1_u64 << 50}), window_bytes))
            .await;
        fixture.log().wait_for(&format!("count of k{turn_id} begins")).await?;
        if window_bytes > 0 {
            message(session, turn_id, 1).await?;
        }
        session.send([node_frame::Frame::Cancel(CancelTurn { turn_id })]).await;
        let result = session.result(turn_id).await?;
        ensure(is_cancelled(&result) && result.state.is_none(), format!("{result:?}"))?;
        fixture.log().wait_for(&format!("count of k{turn_id} cleans up")).await?;
    }
    expect_no_frames(session, 3).await
}

async fn failing(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    session.run(single_turn_run(1, "count", &json!({"to": 1, "fail": true}), WIDE)).await;
    message(session, 1, 1).await?;
    let result = session.result(1).await?;
    same("the reason", error(&result)?.reason.as_str(), "ON_PURPOSE")?;
    same("the metadata", result.reply_metadata, entries(&[("last", "yes")]))?;
    session.run(single_turn_run(2, "count", &json!({"to": 1, "pad": WIDE}), WIDE)).await;
    same("the reason", error(&session.result(2).await?)?.reason.as_str(), "PAYLOAD_TOO_LARGE")?;
    expect_no_frames(session, 3).await
}

async fn held_back(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    session.check_works(2).await?;
    let mut run = single_turn_run(1, "count", &json!({"to": 2}), 1);
    run.turns[0].timeout_ms = 3_000;
    session.run(run).await;
    message(session, 1, 1).await?;
    // Simulate a reader that stalls for longer than the turn's timeout.
    tokio::time::sleep(Duration::from_millis(3_500)).await;
    grant(session, 1, WIDE).await;
    message(session, 1, 2).await?;
    same("the state", state(&session.result(1).await?)?, Some(json!({"total": 2})))
}

async fn metadata(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    for (turn_id, fail) in [(1, false), (2, true)] {
        host.session.run(single_turn_run(turn_id, "attach", &json!({"fail": fail}), 0)).await;
        let result = host.session.result(turn_id).await?;
        same("whether the turn failed", error(&result).is_ok(), fail)?;
        same("the metadata", result.reply_metadata, entries(&[("last", "yes")]))?;
    }
    Ok(())
}
