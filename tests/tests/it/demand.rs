//! Tests what an autoscaler relies on: the demand for hosts, and hosts that run only some of their types.

use std::time::Duration;

use callboard_data_plane::ports::Hosting;
use callboard_proto::{
    control::v1::{
        GetDemandRequest, GetDemandResponse, demand_service_client::DemandServiceClient,
    },
    gateway::v1::{InvokeMode, InvokeRequest, gateway_service_client::GatewayServiceClient},
    host::v1::{Decline, Effect, TimerChange, Workflow, host_frame, node_frame},
    types::v1::{Deliver, Durability, Kind, RetryPolicy, TimerDefinition},
};
use callboard_tests::{
    local::{
        Caller, Definition, LocalNode, ScriptedHost,
        caller::{actor, call, json},
        host::{counter, definition, hello},
    },
    mesh::Mesh,
};
use callboard_types::{CallError, NodeState, shard_of};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::{
    channels::{news, subscriber_type},
    insight::{crash, get, until},
};

/// The demand that [`store_due_work`] creates.
pub(crate) const STORED_DEMAND: &str =
    "Accepted 0+2, Scheduled 0+1, Subscribed 0+1, Timed 0+1, Told 0+1";

fn durable(name: &str) -> Definition {
    definition(name, Durability::Durable, &["add", "list*"])
}

fn one_way(actor_type: &str, key: &str) -> InvokeRequest {
    InvokeRequest { mode: InvokeMode::Async.into(), ..call(actor_type, key, "add", "1") }
}

/// Connects a host with the label "callboard.types".
async fn host(
    channel: &Channel,
    label: &str,
    types: Vec<Definition>,
) -> Result<ScriptedHost, CallError> {
    let mut hello = hello(100);
    hello
        .labels
        .extend([("name".into(), "shop-0".into()), ("callboard.types".into(), label.into())]);
    let mut host = ScriptedHost::try_connect(channel.clone(), hello).await?;
    host.register("default", types).await?;
    Ok(host)
}

async fn demand_if(
    channel: &Channel,
    what: &str,
    is_wanted: impl Fn(&GetDemandResponse) -> bool,
) -> GetDemandResponse {
    until(what, async || {
        let found = DemandServiceClient::new(channel.clone()).get_demand(GetDemandRequest {}).await;
        found.ok().map(tonic::Response::into_inner).filter(&is_wanted)
    })
    .await
}

/// Waits for a demand, given as a list of "TYPE RUNNING+WAITING".
pub(crate) async fn demand(channel: &Channel, wanted: &str) -> GetDemandResponse {
    demand_if(channel, &format!("the demand is {wanted:?}"), |found| {
        let types =
            found.types.iter().map(|it| format!("{} {}+{}", it.r#type, it.running, it.waiting));
        found.silent_nodes.is_empty() && types.collect::<Vec<_>>().join(", ") == wanted
    })
    .await
}

fn stored_types() -> Vec<Definition> {
    let mut subscribed = subscriber_type("Subscribed", Durability::Durable, Deliver::Every);
    subscribed.set_kind(Kind::Named);
    ["Accepted", "Scheduled", "Timed", "Told"]
        .map(durable)
        .into_iter()
        .chain([subscribed])
        .collect()
}

/// Stores every kind of work for types without a host, including some that is not due.
pub(crate) async fn store_due_work(channel: &Channel) {
    let caller = Caller::new(channel.clone());
    let mut host = host(channel, "Timed", stored_types()).await.expect("connected");
    let add = Effect { action: "add".into(), payload: Some(json("1")), ..Effect::default() };
    let tell = |key, delay_ms| Effect { target: Some(actor("Told", key)), delay_ms, ..add.clone() };
    let workflow = Workflow {
        effects: vec![tell("a", 0), tell("a", 0), tell("later", 3_600_000)],
        timers: vec![TimerChange { name: "next".into(), call: Some(add.clone()) }],
        ..Workflow::default()
    };
    let (set, ()) = tokio::join!(caller.invoke(call("Timed", "a", "add", "1")), async {
        let turn = host.turn().await;
        host.drain().await;
        crate::named_timers::answer(&host, &turn, workflow).await;
    });
    set.expect("committed");
    host.close().await;
    for key in ["a", "a", "b"] {
        caller.invoke(one_way("Accepted", key)).await.expect("accepted");
    }
    for (key, delay_ms) in [("a", 1), ("later", 3_600_000)] {
        caller
            .invoke(InvokeRequest { delay_ms, ..one_way("Scheduled", key) })
            .await
            .expect("scheduled");
    }
    GatewayServiceClient::new(channel.clone()).publish(news("1")).await.expect("published");
    demand(channel, STORED_DEMAND).await;
}

/// Connects a host to each node, and returns how long the stored work then took.
pub(crate) async fn run_stored_work(channels: &[Channel]) -> Duration {
    let start = Instant::now();
    let mut turns = Vec::new();
    for channel in channels {
        turns.push(host(channel, "", stored_types()).await.expect("connected").answer_all(counter));
    }
    let total =
        || turns.iter().map(|it| it.load(std::sync::atomic::Ordering::Acquire)).sum::<usize>();
    until("all due calls have run", async || (total() >= 8).then_some(())).await;
    demand(&channels[0], "").await;
    start.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_work_is_demand_after_a_restart_without_hosts() {
    let mut node = LocalNode::start_with(|config| config.cluster.host_grace_ms = 1).await;
    store_due_work(&node.channel().await).await;
    node.restart().await;
    demand(&node.channel().await, STORED_DEMAND).await;
    let metrics = get(node.node().admin_address(), "/metrics", "").await;
    let gauge = r#"callboard_type_actors_waiting{system="default",type="Accepted"} 2"#;
    assert!(metrics.contains(gauge), "{metrics}");
    run_stored_work(&[node.channel().await]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_demand_on_any_node_until_their_callers_leave() {
    let mesh = Mesh::start(3).await;
    let channel = mesh.channel(1).await;
    let mut pool = definition("Pool", Durability::Volatile, &["add"]);
    pool.set_kind(Kind::Pooled);
    let types = vec![durable("Far"), pool, durable("Streamed"), durable("Unowned")];
    let _host = host(&channel, "Other", types).await.expect("connected");
    mesh.script().hosting(1, "Far", Hosting::NoneForGood).await;
    mesh.script().give("Unowned", shard_of("a", 64), 0);
    let [two, three] = [2, 3].map(|node| mesh.key_on("Far", node, 0));
    let mut calls = tokio::task::JoinSet::new();
    for (name, key) in
        [("Far", &*two), ("Far", &two), ("Far", &three), ("Pool", ""), ("Unowned", "a")]
    {
        let caller = Caller::new(channel.clone());
        let call = call(name, key, "add", "1");
        calls.spawn(async move { drop(caller.invoke(call).await) });
    }
    let caller = Caller::new(channel.clone());
    calls.spawn(async move {
        drop(caller.read(call("Streamed", "a", "list", "1")).await.expect("opened").rest().await);
    });
    let found =
        demand(&mesh.channel(2).await, "Far 0+2, Pool 0+1, Streamed 0+1, Unowned 0+1").await;
    assert_eq!(found.nodes, [1, 2, 3]);
    drop(calls);
    demand(&channel, "").await;

    mesh.script().set_state(2, NodeState::Draining);
    mesh.freeze(3, true);
    demand_if(&channel, "only node 1 serves", |it| it.nodes == [1] && it.silent_nodes == [3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_reports_its_running_and_failed_turns_and_a_retry_delay_is_no_demand() {
    let node = LocalNode::start().await;
    let channel = node.channel().await;
    let caller = node.caller().await;
    let mut job = durable("Job");
    job.actions[0].retry =
        Some(RetryPolicy { pause_ms: 600_000, pause_max_ms: 600_000, ..RetryPolicy::default() });
    let mut host = ScriptedHost::connect(channel.clone(), 1).await;
    host.register("default", vec![job]).await.expect("registered");
    for key in ["a", "b", "c"] {
        caller.invoke(one_way("Job", key)).await.expect("accepted");
    }
    assert_eq!(demand(&channel, "Job 1+2").await.sessions[0].running, 1);
    demand_if(&channel, "the turn ages", |it| it.sessions[0].longest_turn_ms > 0).await;
    let turn = host.turn().await;
    host.reply(&turn, "1", None).await;
    let turn = host.turn().await;
    host.fail(&turn, "SOLD_OUT").await;
    let turn = host.turn().await;
    crash(&host, &turn, "a bug", "").await;
    let session = demand(&channel, "").await.sessions.remove(0);
    assert_eq!((session.running, session.turns, session.failed_turns), (0, 3, 1));
    host.close().await;
    assert_eq!(
        demand_if(&channel, "the host is gone", |it| it.sessions.is_empty()).await.types,
        []
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn init_and_interval_timers_never_wait_for_a_host() {
    let node = LocalNode::start().await;
    let channel = node.channel().await;
    let mut ticking = durable("Ticking");
    ticking.timers = vec![TimerDefinition { action: "add".into(), interval_ms: 10 }];
    let types = [definition("Starting", Durability::Durable, &["init"]), ticking];
    let types = types.map(|it| Definition { kind: Kind::Named.into(), ..it });
    let host = host(&channel, "", types.into()).await.expect("connected");
    let found = demand(&channel, "Starting 1+0, Ticking 1+0").await;
    assert!(found.types.iter().all(|it| it.background == 1), "{found:?}");
    host.close().await;
    let has_ended = |found: &GetDemandResponse| found.types.iter().all(|it| it.running == 0);
    assert_eq!(demand_if(&channel, "the turns are lost", has_ended).await.types, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_label_types_splits_one_program_into_two_pools() {
    let node = LocalNode::start().await;
    let channel = node.channel().await;
    let caller = node.caller().await;
    let types = || ["Cart", "Encode", "Render"].map(durable).to_vec();
    host(&channel, "\"!Render, ! Encode,\"\r", types())
        .await
        .expect("connected")
        .answer_all(counter);
    caller.invoke(one_way("Render", "a")).await.expect("the type is registered");
    caller.invoke(call("Cart", "a", "add", "1")).await.expect("served");
    let main = demand(&channel, "Render 0+1").await.sessions.remove(0);
    assert_eq!((main.name.as_str(), main.turns), ("shop-0", 1));
    assert_eq!(main.types, ["default/Cart"]);
    assert_eq!(main.excluded_types, ["default/Encode", "default/Render"]);

    let _pool = host(&channel, "Render,Encode", types()).await.expect("connected");
    assert_eq!(demand(&channel, "Render 1+0").await.sessions[1].excluded_types, ["default/Cart"]);
    let error = host(&channel, "Render;Encode", types()).await.expect_err("refused");
    assert!(error.message.contains("label \"callboard.types\""), "{error}");
}

#[tokio::test]
async fn a_declined_call_waits_for_a_host_with_capacity_and_keeps_its_attempts() {
    let node = LocalNode::start().await;
    let channel = node.channel().await;
    let caller = node.caller().await;
    let mut full = host(&channel, "Render", vec![durable("Render")]).await.expect("registered");
    full.credit(2).await;
    for _ in 0..2 {
        caller.invoke(one_way("Render", "a")).await.expect("accepted");
    }
    let mut decline_next = async || loop {
        if let node_frame::Frame::Run(run) = full.next().await.expect("the session is open") {
            assert_eq!(run.turns.len(), 1, "a queued turn would use up the limit");
            let turn_ids = vec![run.turns[0].turn_id];
            break full.send(vec![host_frame::Frame::Decline(Decline { turn_ids })]).await;
        }
    };
    for _ in 0..5 {
        decline_next().await;
    }
    let mut free = host(&channel, "Render", vec![durable("Render")]).await.expect("registered");
    let keep_declining = async {
        for _ in 0..100 {
            decline_next().await;
        }
    };
    tokio::select! {
        turn = free.turn() => assert_eq!(turn.attempt, 1),
        () = keep_declining => panic!("the call was never offered to the free host"),
    }
}
