//! Tests the clock of `callboard dev --ephemeral`, which tests can advance.

mod fixture;

use callboard_host::{definition, json};
use callboard_proto::{
    gateway::v1::{InvokeMode, InvokeRequest},
    host::v1::{Broadcast, Effect, TimerChange, Workflow, node_frame::Frame},
    types::v1::{
        ActorTypeDefinition, ChannelSubscription, Deliver, Durability, RetryPolicy, TimerDefinition,
    },
};
use callboard_tests::local::caller::{actor, call, now_ms};
use serde_json::Value;

use fixture::{JSON, TestNode, http, result};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

fn job(durability: Durability) -> ActorTypeDefinition {
    definition("Job", durability, &["fail", "start", "a", "b", "c", "d"])
}

/// Returns a one-way call to the job whose key is the action's name.
fn tell(action: &str, delay_ms: u64) -> Effect {
    let target = Some(actor("Job", action));
    let payload = Some(json("1"));
    Effect { target, action: action.into(), payload, delay_ms, ..Effect::default() }
}

fn tells(effects: impl Into<Vec<Effect>>) -> Workflow {
    Workflow { effects: effects.into(), ..Workflow::default() }
}

fn one_way(action: &str, delay_ms: u64) -> InvokeRequest {
    InvokeRequest { mode: InvokeMode::Async.into(), delay_ms, ..call("Job", "2", action, "1") }
}

#[track_caller]
fn assert_error((status, body): (u16, Value), expected: u16, text: &str) {
    let has_text = body["message"].as_str().is_some_and(|message| message.contains(text));
    assert!(status == expected && has_text, "{status} {body}");
}

#[tokio::test]
async fn a_timer_that_sets_itself_hourly_fires_24_times_in_a_day_and_never_early() {
    let node = TestNode::ephemeral().await;
    node.host(job(Durability::Durable), |_| {
        let call = Some(Effect { target: None, ..tell("a", HOUR) });
        Workflow { timers: vec![TimerChange { name: "hourly".into(), call }], ..tells([]) }
    })
    .await;
    node.invoke("start").await;
    node.advance(55 * MINUTE).await;
    assert_eq!(node.count("a"), 0);
    node.advance(5 * MINUTE).await;
    assert_eq!(node.count("a"), 1);
    assert_eq!(node.advance(23 * HOUR).await["offset_ms"], DAY);
    let hours: Vec<u64> = node.turns().iter().map(|(_, offset)| offset.div_ceil(HOUR)).collect();
    assert_eq!(hours, Vec::from_iter(0..=24));
}

#[tokio::test]
async fn delayed_calls_run_in_chronological_order_from_an_advanced_clock() {
    for durability in [Durability::Durable, Durability::Snapshot, Durability::Volatile] {
        let node = TestNode::ephemeral().await;
        node.host(job(durability), |action| match action {
            "start" => tells([tell("d", 4 * DAY), tell("a", DAY)]),
            "a" => tells([tell("c", 2 * DAY)]),
            _ => tells([]),
        })
        .await;
        node.advance(100 * DAY).await;
        node.invoke("start").await;
        node.caller().invoke(one_way("b", 2 * DAY)).await.expect("accepted");
        node.advance(10 * DAY).await;
        let days: Vec<_> = node
            .turns()
            .iter()
            .map(|(name, offset)| format!("{name} {}", offset.div_ceil(DAY)))
            .collect();
        assert_eq!(days, ["start 100", "a 101", "b 102", "c 103", "d 104"], "{durability:?}");
    }
}

#[tokio::test]
async fn a_daily_schedule_fires_seven_times_in_a_week() {
    let node = TestNode::ephemeral().await;
    node.host(job(Durability::Durable), |_| tells([])).await;
    // Start at midnight, so that the result does not depend on the time of day.
    node.advance(30 * DAY - now_ms().unsigned_abs() % DAY).await;
    node.cli(&[
        "schedule",
        "create",
        "daily",
        "Job/1",
        "a",
        "--cron",
        "0 9 * * *",
        "--zone",
        "UTC",
    ])
    .await;
    node.advance(7 * DAY).await;
    assert_eq!(node.count("a"), 7);
}

#[tokio::test]
async fn retries_of_tells_and_of_accepted_and_delayed_calls_end_in_dead_letters() {
    let node = TestNode::ephemeral().await;
    let mut job = job(Durability::Durable);
    job.actions[0].retry = Some(RetryPolicy {
        attempts_max: 4,
        pause_ms: HOUR,
        pause_max_ms: DAY,
        reasons: Vec::new(),
    });
    node.host(job, |_| tells([tell("fail", 0)])).await;
    node.advance(365 * DAY).await;
    node.invoke("start").await;
    for delay_ms in [0, MINUTE] {
        node.caller().invoke(one_way("fail", delay_ms)).await.expect("accepted");
    }
    for (ms, attempts) in [(30 * MINUTE, 1), (2 * HOUR, 2), (DAY, 4)] {
        node.advance(ms).await;
        assert_eq!(node.count("fail"), 3 * attempts);
    }
    let letters = node.cli(&["-o", "jsonl", "dead-letters", "list"]).await;
    assert_eq!(letters.lines().count(), 3, "{letters}");
}

#[tokio::test]
async fn an_interval_timer_stops_when_its_actor_is_deactivated() {
    for durability in [Durability::Durable, Durability::Snapshot, Durability::Volatile] {
        let node = TestNode::ephemeral().await;
        let mut job = job(durability);
        job.timers = vec![TimerDefinition { action: "a".into(), interval_ms: 2 * HOUR }];
        job.idle_timeout_ms = 11 * HOUR;
        node.host(job, |_| tells([])).await;
        for firings in [5, 10] {
            node.invoke("start").await;
            node.advance(365 * DAY).await;
            assert_eq!(node.count("a"), firings, "{durability:?}");
        }
    }
}

#[tokio::test]
async fn an_advance_of_zero_waits_for_tells_and_broadcasts() {
    let node = TestNode::ephemeral().await;
    let mut job = job(Durability::Durable);
    let deliver = Deliver::Every.into();
    job.subscriptions =
        vec![ChannelSubscription { channel: "news".into(), action: "c".into(), deliver }];
    node.host(job, |action| match action {
        "a" => tells([tell("b", 0)]),
        "b" => {
            let news = Broadcast { channel: "news".into(), ..Broadcast::default() };
            Workflow { broadcasts: vec![news], ..tells([]) }
        }
        "c" => tells([Effect { action: "d".into(), ..tell("b", 0) }]),
        _ => tells([]),
    })
    .await;
    for round in 1..=10 {
        node.caller().invoke(one_way("a", 0)).await.expect("accepted");
        assert_eq!(node.advance(0).await["offset_ms"], 0);
        assert_eq!(node.count("d"), 2 * round, "both actors receive the broadcast");
    }
}

#[tokio::test]
async fn a_running_turn_and_its_session_survive_a_year() {
    let node = TestNode::ephemeral().await;
    let mut session = node.session(job(Durability::Durable)).await;
    let serving = async {
        let run = loop {
            if let Frame::Run(run) = session.next().await.expect("a frame") {
                break run;
            }
        };
        node.advance(365 * DAY).await;
        session.send(vec![result(&run.turns[0], tells([]))]).await.expect("sent");
    };
    tokio::join!(node.invoke("start"), serving);
}

#[tokio::test]
async fn callers_with_real_clocks_are_served_and_deduplicated_after_a_year() {
    let node = TestNode::ephemeral().await;
    node.host(job(Durability::Durable), |_| tells([])).await;
    let key = || format!("{JSON}Idempotency-Key: {}\r\n", uuid::Uuid::now_v7());
    let first_call = call("Job", "1", "a", "1");
    let first_key = key();
    for years in 1..=2 {
        let before = now_ms().unsigned_abs();
        let time = node.advance(365 * DAY).await["now_ms"].as_u64().expect("a time");
        assert!((before..=now_ms().unsigned_abs()).contains(&(time - years * 365 * DAY)));
        node.caller().invoke(first_call.clone()).await.expect("served");
        node.invoke("b").await;
        for (action, key) in [("c", first_key.clone()), ("d", key())] {
            let target = format!("POST /v1/default/Job/1/{action}");
            assert_eq!(http(&node.address, &target, &key, "1").await.0, 200);
        }
    }
    assert_eq!(["a", "b", "c", "d"].map(|action| node.count(action)), [1, 2, 1, 2]);
}

#[tokio::test]
async fn work_that_never_finishes_fails_the_advance_with_its_cause() {
    let without_host = async |delay_ms, cause| {
        let node = TestNode::ephemeral().await;
        drop(node.session(job(Durability::Durable)).await);
        node.caller().invoke(one_way("a", delay_ms)).await.expect("accepted");
        assert_error(node.try_advance(DAY).await, 409, cause);
        node.host(job(Durability::Durable), |_| tells([])).await;
        assert!(node.advance(MINUTE).await["offset_ms"].as_u64() <= Some(delay_ms + MINUTE));
        assert_eq!(node.count("a"), 1);
    };
    let with_loop = async {
        let node = TestNode::ephemeral().await;
        node.host(job(Durability::Durable), |action| {
            tells([tell(if action == "a" { "b" } else { "a" }, 0)])
        })
        .await;
        node.invoke("start").await;
        assert_error(node.try_advance(0).await, 409, "TEST_CLOCK_SETTLE_MAX_MS");
    };
    tokio::join!(
        without_host(0, r#"no connected host has the action "a" of Job/2"#),
        without_host(HOUR, "no host of type Job"),
        with_loop
    );
}

#[tokio::test]
async fn bad_requests_and_web_pages_do_not_move_the_clock() {
    let node = TestNode::ephemeral().await;
    let post = async |headers: &str, body: &str| {
        http(&node.admin, "POST /clock/advance", headers, body).await
    };
    for body in
        ["", "{}", "5", r#"{"ms":-1}"#, r#"{"ms":1.5}"#, r#"{"ms":"1"}"#, r#"{"ms":1,"s":1}"#]
    {
        assert_error(post(JSON, body).await, 400, r#"{"ms": N}"#);
    }
    assert_error(post(JSON, &" ".repeat(1_025)).await, 400, "1024 bytes");
    assert_error(node.try_advance(u64::MAX).await, 400, "TEST_CLOCK_OFFSET_MAX_MS");
    let valid = "\u{feff}{\"ms\": 7}\r\n";
    for headers in ["", "Content-Type: text/plain\r\n"] {
        assert_error(post(headers, valid).await, 415, "application/json");
    }
    assert_error(post(&format!("{JSON}Origin: null\r\n"), valid).await, 403, "web pages");
    assert_error(http(&node.admin, "GET /clock/advance", "", "").await, 405, "POST");
    assert_eq!(post("Content-Type: Application/JSON; charset=utf-8\r\n", valid).await.0, 200);
    assert_eq!(http(&node.admin, "GET /clock", "", "").await.1["offset_ms"], 7);
}

#[tokio::test]
async fn only_an_ephemeral_node_with_its_own_store_has_the_clock() {
    let check = async |arguments: &[&str], settings: &[(&str, &str)]| {
        let node = TestNode::start(arguments, settings).await;
        assert_error(node.try_advance(1).await, 404, "callboard dev --ephemeral");
        assert_error(http(&node.admin, "GET /clock", "", "").await, 404, "no test clock");
    };
    check(&["serve"], &[]).await;
    check(&["dev"], &[]).await;
    check(&["dev", "--ephemeral"], &[("CALLBOARD__STORE__URL", "sqlite:kept")]).await;
    check(&["dev", "--ephemeral"], &[("CALLBOARD__CLUSTER__SECRET", &"s".repeat(64))]).await;
}
