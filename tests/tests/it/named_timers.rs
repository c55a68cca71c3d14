//! Tests named timers, which a turn sets, replaces or cancels in its own commit, and the list of an actor's pending
//! calls.

use std::process::Command;

use callboard_proto::{
    control::v1::{
        Actor, CancelCallRequest, DeleteActorRequest, GetActorRequest, PendingCall,
        actors_service_client::ActorsServiceClient,
    },
    host::v1::{
        Effect, TimerChange, Turn, TurnResult, Workflow, host_frame::Frame, turn_result::Outcome,
    },
    types::v1::{self as pb, Durability, RetryPolicy},
};
use callboard_tests::local::{
    Definition, LocalNode, ScriptedHost,
    caller::{actor, call, json},
    host::definition,
};
use callboard_types::{CallError, limits};
use tokio::task::spawn_blocking;

use crate::node::callboard;

const HOUR: u64 = 3_600_000;

fn lot() -> Definition {
    definition("Lot", Durability::Durable, &["bid", "close", "peek?"])
}

fn calls(action: &str, argument: &str, delay_ms: u64) -> Effect {
    Effect { action: action.into(), payload: Some(json(argument)), delay_ms, ..Effect::default() }
}

fn set(name: &str, argument: &str, delay_ms: u64) -> TimerChange {
    TimerChange { name: name.into(), call: Some(calls("close", argument, delay_ms)) }
}

fn cancel(name: &str) -> TimerChange {
    TimerChange { name: name.into(), call: None }
}

fn changing(timers: Vec<TimerChange>) -> Workflow {
    Workflow { timers, ..Workflow::default() }
}

pub(crate) async fn answer(host: &ScriptedHost, turn: &Turn, workflow: Workflow) {
    let outcome = Some(Outcome::Reply(json("1")));
    let workflow = Some(workflow);
    let result = TurnResult { turn_id: turn.turn_id, outcome, workflow, ..TurnResult::default() };
    host.send(vec![Frame::Result(result)]).await;
}

/// Runs one turn of `Lot/1` that returns the given workflow.
async fn bid(
    node: &LocalNode,
    host: &mut ScriptedHost,
    workflow: Workflow,
) -> Result<(), CallError> {
    let caller = node.caller().await;
    let serving = async {
        let turn = host.turn().await;
        assert_eq!(turn.action, "bid", "{turn:?}");
        answer(host, &turn, workflow).await;
    };
    tokio::join!(caller.invoke(call("Lot", "1", "bid", "1")), serving).0.map(drop)
}

async fn described(node: &LocalNode) -> Actor {
    let request = GetActorRequest { actor: Some(actor("Lot", "1")), ..GetActorRequest::default() };
    let found = ActorsServiceClient::new(node.channel().await).get_actor(request).await;
    found.ok().and_then(|found| found.into_inner().actor).unwrap_or_default()
}

async fn pending(node: &LocalNode) -> Vec<PendingCall> {
    described(node).await.pending
}

async fn timers(node: &LocalNode) -> Vec<String> {
    pending(node).await.into_iter().map(|call| call.timer).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timer_survives_a_restart_and_fires_once_with_its_latest_argument() {
    let mut node = LocalNode::start().await;
    let mut host = node.host(lot()).await;
    let first =
        vec![set("close", "1", HOUR), set("remind", "2", HOUR / 2), set("spare", "3", 2 * HOUR)];
    bid(&node, &mut host, changing(first)).await.expect("set");
    assert_eq!(timers(&node).await, ["remind", "close", "spare"]);

    drop(host);
    node.restart().await;
    let mut host = node.host(lot()).await;
    let second =
        vec![set("close", "4", HOUR), cancel("remind"), cancel("unknown"), set("close", "5", 20)];
    bid(&node, &mut host, changing(second)).await.expect("replaced");
    let fired = host.turn().await;
    assert_eq!(
        (&fired.payload, fired.metadata["callboard-timer"].as_str()),
        (&Some(json("5")), "close")
    );
    answer(&host, &fired, changing(vec![set("close", "6", 3 * HOUR)])).await;
    bid(&node, &mut host, Workflow::default()).await.expect("nothing else fires");
    assert_eq!(timers(&node).await, ["spare", "close"], "a timer can set itself again");

    let delete = DeleteActorRequest { actor: Some(actor("Lot", "1")) };
    ActorsServiceClient::new(node.channel().await).delete_actor(delete).await.expect("deleted");
    assert_eq!(pending(&node).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timer_that_already_waits_in_the_mailbox_does_not_run_after_it_was_replaced() {
    let node = LocalNode::start().await;
    let mut host = node.host(lot()).await;
    bid(&node, &mut host, changing(vec![set("close", "1", 0), set("late", "2", 0)]))
        .await
        .expect("set");
    let first = host.turn().await;
    // The second timer is already due, and enters the mailbox after this bid.
    let caller = node.caller().await;
    let bidding = tokio::spawn(async move { caller.invoke(call("Lot", "1", "bid", "1")).await });
    while described(&node).await.waiting.is_empty() {}
    answer(&host, &first, Workflow::default()).await;
    let turn = host.turn().await;
    assert_eq!(turn.action, "bid");
    while described(&node).await.waiting.is_empty() {}
    answer(&host, &turn, changing(vec![set("late", "3", HOUR)])).await;
    bidding.await.expect("it ran").expect("the bid moved the timer");
    bid(&node, &mut host, Workflow::default()).await.expect("the replaced call was dropped");
    assert!(timers(&node).await.contains(&"late".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_sees_and_cancels_timers_and_delayed_tells() {
    let node = LocalNode::start().await;
    let mut host = node.host(lot()).await;
    let tell = Effect { target: Some(actor("Lot", "2")), ..calls("close", "1", 2 * HOUR) };
    let workflow = Workflow { effects: vec![tell], ..changing(vec![set("close", "1", HOUR)]) };
    bid(&node, &mut host, workflow).await.expect("set");
    let listed = pending(&node).await;
    let shown: Vec<_> =
        listed.iter().map(|it| (&*it.timer, &*it.target.as_ref().expect("a call").key)).collect();
    assert_eq!(shown, [("close", "1"), ("", "2")]);
    let mut actors = ActorsServiceClient::new(node.channel().await);
    for (call, is_there) in listed.iter().flat_map(|call| [(call, true), (call, false)]) {
        let request = CancelCallRequest {
            actor: Some(actor("Lot", "1")),
            request_id: call.request_id.clone(),
        };
        assert_eq!(
            actors.cancel_call(request).await.expect("answered").into_inner().cancelled,
            is_there
        );
    }
    assert_eq!(pending(&node).await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cli_cancels_a_timer_by_its_name() {
    let node = LocalNode::start().await;
    let mut host = node.host(lot()).await;
    // These timers are due first, so they fill the list of pending calls and hide `close`.
    let earlier = (0..limits::PENDING_SHOWN_MAX).map(|number| set(&number.to_string(), "1", HOUR));
    bid(&node, &mut host, changing(earlier.chain([set("close", "1", 2 * HOUR)]).collect()))
        .await
        .expect("set");
    for expected in [0, 3] {
        let mut command = Command::new(callboard());
        command.args(["actors", "cancel", "Lot/1", "--timer", "close"]);
        command.env("CALLBOARD_SERVER", node.address().to_string());
        let ended =
            spawn_blocking(move || command.output()).await.expect("ended").expect("it runs");
        assert_eq!(ended.status.code(), Some(expected), "{ended:?}");
        let left = described(&node).await;
        assert_eq!((left.pending.len(), left.more_pending), (limits::PENDING_SHOWN_MAX, false));
    }
}

/// Sets the timers `failing` and `waiting`. The first one fails, and its retry is an hour away.
async fn blocked_by_a_retry(node: &LocalNode) -> ScriptedHost {
    let mut lot = lot();
    lot.actions[1].retry =
        Some(RetryPolicy { pause_ms: HOUR, pause_max_ms: HOUR, ..RetryPolicy::default() });
    let mut host = node.host(lot).await;
    bid(node, &mut host, changing(vec![set("failing", "1", 0), set("waiting", "2", 0)]))
        .await
        .expect("set");
    let turn_id = host.turn().await.turn_id;
    let error =
        pb::CallError { code: 13, from_actor: true, crashed: true, ..pb::CallError::default() };
    let outcome = Some(Outcome::Error(error));
    host.send(vec![Frame::Result(TurnResult { turn_id, outcome, ..TurnResult::default() })]).await;
    bid(node, &mut host, Workflow::default()).await.expect("the second timer waits");
    host
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_timers_do_not_wait_for_the_retry_of_one_that_was_replaced_or_cancelled() {
    for change in [cancel("failing"), set("failing", "3", HOUR)] {
        let node = LocalNode::start().await;
        let mut host = blocked_by_a_retry(&node).await;
        bid(&node, &mut host, changing(vec![change])).await.expect("changed");
        assert_eq!(host.turn().await.metadata["callboard-timer"], "waiting");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_cancels_a_call_that_waits_for_a_retry() {
    let node = LocalNode::start().await;
    let mut host = blocked_by_a_retry(&node).await;
    let mut actors = ActorsServiceClient::new(node.channel().await);
    let [failing, waiting] = &pending(&node).await[..] else { panic!("two timers") };
    let request = |call: &PendingCall| CancelCallRequest {
        actor: Some(actor("Lot", "1")),
        request_id: call.request_id.clone(),
    };
    let refused = actors.cancel_call(request(waiting)).await.expect_err("it is behind the other");
    assert!(refused.message().contains("cancel that call first"), "{refused}");
    assert!(actors.cancel_call(request(failing)).await.expect("answered").into_inner().cancelled);
    assert_eq!(timers(&node).await, ["waiting"]);
    assert_eq!(host.turn().await.metadata["callboard-timer"], "waiting");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_turn_with_an_invalid_timer_changes_nothing_and_names_the_cause() {
    let node = LocalNode::start().await;
    let mut host = node.host(lot()).await;
    let full = (0..limits::NAMED_TIMERS_MAX).map(|number| set(&number.to_string(), "1", HOUR));
    bid(&node, &mut host, changing(full.collect())).await.expect("as many as the limit");
    let to = |action| TimerChange { name: "0".into(), call: Some(calls(action, "1", 1)) };
    let cases = [
        (to("clsoe"), "has no action"),
        (to("peek"), "read-only"),
        (set("", "1", 1), "name"),
        (set("one more", "1", 1), "more than 1024 timers"),
    ];
    for (change, cause) in cases {
        let refused = bid(&node, &mut host, changing(vec![change])).await.expect_err(cause);
        assert!(refused.message.contains(cause), "{refused}");
    }
    bid(&node, &mut host, changing(vec![set("one more", "1", 1), cancel("0")]))
        .await
        .expect("room");
    assert_eq!(host.turn().await.metadata["callboard-timer"], "one more");
}
