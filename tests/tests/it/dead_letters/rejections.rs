//! Tests the dead letters that a host asks for, as a connector does for a bad event.

use callboard_proto::{
    control::v1::{GetOutboxRequest, insight_service_client::InsightServiceClient},
    host::v1::{TurnCall, TurnResult, host_frame, node_frame, turn_call_result, turn_result},
    types::v1 as pb,
};
use callboard_statestore::DeadLetterRow;
use callboard_tests::{
    local::{ScriptedHost, caller::actor},
    mesh::Mesh,
};
use callboard_types::{ActorId, Millis, error::MARK_DEAD_LETTER, limits::DEAD_LETTERS_MAX};

use super::*;
use crate::insight::until;

async fn fail_with_mark(host: &ScriptedHost, turn: &Turn, crashed: bool) {
    let error = pb::CallError {
        code: 2,
        reason: "BAD_EVENT".into(),
        from_actor: true,
        crashed,
        metadata: [(MARK_DEAD_LETTER.into(), String::new())].into(),
        ..pb::CallError::default()
    };
    let outcome = Some(turn_result::Outcome::Error(error));
    let result = TurnResult { turn_id: turn.turn_id, outcome, ..TurnResult::default() };
    host.send(vec![host_frame::Frame::Result(result)]).await;
}

async fn reject_next(host: &mut ScriptedHost) {
    let turn = host.turn().await;
    fail_with_mark(host, &turn, true).await;
}

#[tokio::test]
async fn the_mark_applies_only_to_a_crash_of_the_call_itself() {
    let node = LocalNode::start().await;
    let mut outer = definition("Outer", Durability::Durable, &["note"]);
    outer.actions[0].retry =
        Some(pb::RetryPolicy { reasons: vec!["BAD_EVENT".into()], ..Default::default() });
    let mut host = node.host(outer).await;
    let mut sink = node.host(workflow_type("Out", Durability::Volatile)).await;
    let mut request = call("Outer", "a", "note", "1");
    request.set_mode(InvokeMode::Async);
    node.caller().await.invoke(request).await.expect("accepted");
    let turn = host.turn().await;
    let target = Some(actor("Out", "a"));
    host.call(TurnCall {
        turn_id: turn.turn_id,
        target,
        action: "note".into(),
        ..TurnCall::default()
    })
    .await;
    reject_next(&mut sink).await;
    let Some(node_frame::Frame::CallResult(result)) = host.next().await else {
        panic!("no result")
    };
    let Some(turn_call_result::Outcome::Error(error)) = result.outcome else { panic!("no error") };
    assert_eq!((error.reason.as_str(), error.metadata.get(MARK_DEAD_LETTER)), ("BAD_EVENT", None));

    fail_with_mark(&host, &turn, false).await;
    tokio::time::timeout(TIMEOUT, reject_next(&mut host))
        .await
        .expect("a declared error is retried");
    DeadLetterClient::at(node.channel().await).until(1).await;
}

#[tokio::test]
async fn a_dead_letter_stays_until_a_volatile_target_has_run_its_retry() {
    tokio::join!(retry_at_volatile_target("note"), retry_at_volatile_target("note*"));
}

#[tokio::test]
async fn a_declared_error_from_a_volatile_target_keeps_the_dead_letter() {
    let node = LocalNode::start().await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    let mut host = node.host(workflow_type("Out", Durability::Volatile)).await;
    tell(&node.caller().await, "Out/a/0..1").await;
    reject_next(&mut host).await;
    let letters = DeadLetterClient::at(node.channel().await);
    let id = letters.until(1).await.remove(0).id;
    let (failed, ()) = tokio::join!(letters.retry(&id), async {
        let turn = host.turn().await;
        fail_with_mark(&host, &turn, false).await;
    });
    assert_eq!(failed.expect_err("the action failed").reason(), "BAD_EVENT");
    assert_eq!(letters.list().await.len(), 1);
}

async fn retry_at_volatile_target(action: &str) {
    let node = LocalNode::start().await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    let mut host = node.host(definition("Out", Durability::Volatile, &[action, "count"])).await;
    let caller = node.caller().await;
    tell(&caller, "Out/a/0..1").await;
    reject_next(&mut host).await;
    let letters = DeadLetterClient::at(node.channel().await);
    let id = letters.until(1).await.remove(0).id;
    let (failed, ()) = tokio::join!(letters.retry(&id), reject_next(&mut host));
    assert_eq!(failed.expect_err("the action failed").reason(), "BAD_EVENT");

    letters.retry(&id).await.expect("a slow action does not fail the request");
    letters.retry(&id).await.expect("it is already running");
    assert_eq!(letters.list().await.len(), 1);
    host.answer_all(|_, state| {
        let runs = state.unwrap_or_default() + "1";
        (runs.clone(), Some(runs))
    });
    letters.until(0).await;
    let runs = caller.invoke(call("Out", "a", "count", "1")).await.expect("served");
    assert_eq!(text(&runs), "11", "the retry ran once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_counts_stored_dead_letters_and_lifts_when_they_are_dropped() {
    let mesh = Mesh::start(1).await;
    let store = mesh.store();
    let caller = mesh.caller(1).await;
    let channel = mesh.channel(1).await;
    let source = ActorId::parse("default", "Log", "source").expect("valid");
    let row = |number| DeadLetterRow {
        id: format!("old-{number}"),
        source: source.clone(),
        payload: "old".into(),
        died_at: Millis(1),
    };
    store.insert_dead_letters((0..DEAD_LETTERS_MAX).map(row).collect()).await.expect("stored");
    serve_workflows(mesh.host(1, workflow_type("Log", Durability::Durable)).await);
    let mut host = mesh.host(1, workflow_type("Out", Durability::Volatile)).await;
    let _rejecting = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            reject_next(&mut host).await;
        }
    }));
    let outbox = async || {
        let request = GetOutboxRequest { actor: Some(actor("Log", "source")) };
        InsightServiceClient::new(channel.clone())
            .get_outbox(request)
            .await
            .expect("counted")
            .into_inner()
    };
    let mut told = 0;
    until("the limit holds up a delivery", async || {
        told += 1;
        tell(&caller, "Out/a/0..1").await;
        outbox().await.dead_letters_full.then_some(())
    })
    .await;
    for number in 0..=2 * told {
        store.drop_dead_letter(&row(number).id).await.expect("dropped");
    }
    until("the outbox is empty", async || {
        let depth = outbox().await;
        (depth.moving.is_empty() && depth.stalled.is_empty()).then_some(())
    })
    .await;
}
