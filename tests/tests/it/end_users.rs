//! Tests the permissions of end users, under rules that restrict each caller to its own actors and channels.

use std::process::Command;

use callboard_proto::{
    control::v1::{
        CreateApiKeyRequest, CreateScheduleRequest, DeleteScheduleRequest, GetScheduleRequest,
        ResumeScheduleRequest, Role, Rule, ScheduleSpec,
        access_service_client::AccessServiceClient, schedule_spec,
        schedules_service_client::SchedulesServiceClient,
    },
    gateway::v1::{
        InvokeMode, InvokeRequest, PublishRequest, SubscribeRequest,
        gateway_service_client::GatewayServiceClient,
    },
    host::v1::{Effect, Turn, TurnResult, Workflow, host_frame::Frame, turn_result::Outcome},
    types::v1::{self as pb, Durability},
};
use callboard_tests::local::{
    Caller, LocalNode, ScriptedHost,
    caller::{actor, call, json, text},
    host::definition,
};
use callboard_transport::status::from_status;
use callboard_types::{CallError, ErrorKind};
use tokio::task::spawn_blocking;

use crate::{
    access::{ADMIN, node_with_auth, with_token},
    node::callboard,
};

const SECRET: &str = "postgres://shop:hunter2@db";

/// Creates an API key with rules given as (role, type, key), and returns its secret.
async fn key(node: &LocalNode, name: &str, rules: &[(Role, &str, &str)]) -> String {
    let rule = |(role, actor_type, key): &(Role, &str, &str)| Rule {
        role: (*role).into(),
        r#type: (*actor_type).into(),
        key: (*key).into(),
        ..Rule::default()
    };
    let rules = rules.iter().map(rule).collect();
    let request =
        with_token(CreateApiKeyRequest { name: name.into(), lasts_ms: 0, rules }, Some(ADMIN));
    let made = AccessServiceClient::new(node.channel().await).create_api_key(request).await;
    made.expect("a key").into_inner().secret
}

/// Connects a host of the type `Lot`, whose action `close` is internal.
async fn lots(node: &LocalNode) -> ScriptedHost {
    let mut lot = definition("Lot", Durability::Durable, &["close", "bid"]);
    lot.actions[0].internal = true;
    let mut host = ScriptedHost::connect_as(node.channel().await, ADMIN).await.expect("welcome");
    host.register("default", vec![lot]).await.expect("registered");
    host
}

fn schedule(name: &str, action: &str, delay_ms: u64) -> CreateScheduleRequest {
    let spec = ScheduleSpec {
        target: Some(actor("Lot", "1")),
        action: action.into(),
        argument: Some(schedule_spec::Argument::Payload(json("4711"))),
        when: Some(schedule_spec::When::DelayMs(delay_ms)),
        ..ScheduleSpec::default()
    };
    CreateScheduleRequest {
        name: name.into(),
        spec: Some(spec),
        ..CreateScheduleRequest::default()
    }
}

fn kind<T>(result: Result<T, tonic::Status>) -> Option<ErrorKind> {
    result.err().map(|status| from_status(&status).kind)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_reaches_only_the_own_actor_and_channel_and_cannot_publish() {
    let node = node_with_auth().await;
    lots(&node).await.answer_all(|_, _| ("1".into(), None));
    let rules = [(Role::Caller, "Lot", "{subject}"), (Role::Subscriber, "#user-{subject}", "")];
    let ann = key(&node, "ann", &rules).await;
    let caller = node.caller().await.with_token(&ann);
    assert_eq!(text(&caller.invoke(call("Lot", "ann", "bid", "1")).await.expect("her own")), "1");
    for other in ["bob", "anne", "{subject}"] {
        let refused = caller.invoke(call("Lot", other, "bid", "1")).await.expect_err(other);
        assert_eq!(refused.kind, ErrorKind::PermissionDenied);
    }

    let feed = key(&node, "feed", &[(Role::Publisher, "#user-*", "")]).await;
    let gateway = GatewayServiceClient::new(node.channel().await);
    let denied = Some(ErrorKind::PermissionDenied);
    let cases = [
        (&ann, "user-ann", denied, None),
        (&ann, "user-bob", denied, denied),
        (&feed, "user-ann", None, denied),
    ];
    for (token, channel, publishing, subscribing) in cases {
        let publish = PublishRequest { channel: channel.into(), ..PublishRequest::default() };
        let published = gateway.clone().publish(with_token(publish, Some(token))).await;
        assert_eq!(kind(published), publishing, "publish to {channel}");
        let subscribe =
            SubscribeRequest { channels: vec![channel.into()], ..SubscribeRequest::default() };
        let subscribed = gateway.clone().subscribe(with_token(subscribe, Some(token))).await;
        assert_eq!(kind(subscribed), subscribing, "subscribe to {channel}");
    }
    let refused =
        node.caller().await.with_token(&feed).invoke(call("Lot", "feed", "bid", "1")).await;
    assert_eq!(refused.err().map(|error| error.kind), denied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_action_stays_internal_when_an_older_host_registers_again() {
    let node = node_with_auth().await;
    let new = lots(&node).await;
    let caller = node.caller().await.with_token(ADMIN);
    new.answer_all(|_, _| ("1".into(), None));
    let mut old = ScriptedHost::connect_as(node.channel().await, ADMIN).await.expect("welcome");
    let public = definition("Lot", Durability::Durable, &["close", "bid"]);
    old.register("default", vec![public]).await.expect("registered");
    old.answer_all(|_, _| ("1".into(), None));
    let refused = caller.invoke(call("Lot", "1", "close", "1")).await.expect_err("internal");
    assert_eq!(refused.kind, ErrorKind::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_actors_and_trusted_schedules_call_an_internal_action() {
    let node = node_with_auth().await;
    let mut host = lots(&node).await;
    let bidder = key(&node, "bidder", &[(Role::Caller, "Lot", "")]).await;
    let close = || call("Lot", "1", "close", "1");
    let ways = [
        close(),
        InvokeRequest { mode: InvokeMode::Async.into(), ..close() },
        InvokeRequest { delay_ms: 1, ..close() },
    ];
    for (token, request) in
        [&bidder, ADMIN].into_iter().flat_map(|it| ways.iter().map(move |way| (it, way)))
    {
        let caller = node.caller().await.with_token(token);
        let refused = caller.invoke(request.clone()).await.expect_err("internal");
        assert!(
            refused.kind == ErrorKind::PermissionDenied && refused.message.contains("internal")
        );
    }
    let mut schedules = SchedulesServiceClient::new(node.channel().await);
    let refused =
        schedules.create_schedule(with_token(schedule("own", "close", 1), Some(&bidder))).await;
    assert_eq!(kind(refused), Some(ErrorKind::PermissionDenied));

    let caller = node.caller().await.with_token(&bidder);
    let unknown = caller.invoke(call("Lot", "1", "bdi", "1")).await.expect_err("misspelt");
    assert!(unknown.message.ends_with("available actions: bid"), "{}", unknown.message);
    let bid = tokio::spawn(async move { caller.invoke(call("Lot", "1", "bid", "1")).await });
    let turn = host.turn().await;
    assert_eq!(turn.action, "bid", "no refused call was run");
    let tell =
        Effect { target: Some(actor("Lot", "1")), action: "close".into(), ..Effect::default() };
    let workflow = Some(Workflow { effects: vec![tell], ..Workflow::default() });
    let outcome = Some(Outcome::Reply(json("1")));
    let result = TurnResult { turn_id: turn.turn_id, outcome, workflow, ..TurnResult::default() };
    host.send(vec![Frame::Result(result)]).await;
    bid.await.expect("it ran").expect("accepted");
    let one_way = host.turn().await;
    assert_eq!(one_way.action, "close");
    host.reply(&one_way, "1", None).await;

    schedules
        .create_schedule(with_token(schedule("noon", "close", 1), Some(ADMIN)))
        .await
        .expect("made");
    assert_eq!(host.turn().await.action, "close");
}

async fn crash(host: &ScriptedHost, turn: &Turn) {
    let error = pb::CallError {
        code: 13,
        message: format!("cannot connect to {SECRET}"),
        metadata: [("url".to_owned(), SECRET.to_owned())].into(),
        from_actor: true,
        crashed: true,
        ..pb::CallError::default()
    };
    let outcome = Some(Outcome::Error(error));
    host.send(vec![Frame::Result(TurnResult {
        turn_id: turn.turn_id,
        outcome,
        ..TurnResult::default()
    })])
    .await;
}

/// Sends the same request through each of the gateway's three invoke methods, and returns the errors.
async fn errors(caller: &Caller, request: &InvokeRequest) -> [CallError; 3] {
    let mut stream = caller.stream().await;
    stream.send(vec![(1, request.clone())]).await;
    let reading = async { caller.read(request.clone()).await?.rest().await.1 };
    [stream.reply().await.1, caller.invoke(request.clone()).await, reading.await]
        .map(|outcome| outcome.expect_err("the action failed"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_text_of_an_exception_reaches_only_callers_who_may_view_failures() {
    let node = node_with_auth().await;
    let mut host = lots(&node).await;
    tokio::spawn(async move {
        loop {
            match host.turn().await {
                turn if turn.payload == Some(json("0")) => host.fail(&turn, "TOO_LOW").await,
                turn => crash(&host, &turn).await,
            }
        }
    });
    let bidder =
        key(&node, "bidder", &[(Role::Caller, "Lot", ""), (Role::Viewer, "Lot", "2")]).await;
    let bidder = node.caller().await.with_token(&bidder);
    for error in errors(&bidder, &call("Lot", "2", "bid", "1")).await {
        assert!(error.message.contains(SECRET), "{error}");
    }
    for error in errors(&bidder, &call("Lot", "1", "bid", "0")).await {
        assert_eq!((error.reason(), error.message.as_str()), ("TOO_LOW", "the action said no"));
    }
    let request = call("Lot", "1", "bid", "1");
    for error in errors(&bidder, &request).await {
        assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
        assert!(error.is_crash() && error.message.contains(&request.request_id), "{error:?}");
        assert_eq!(error.metadata["request_id"], request.request_id);
    }

    let viewer = key(&node, "viewer", &[(Role::Viewer, "", "")]).await;
    let mut failures = Command::new(callboard());
    failures.args(["failures", "--request-id", &request.request_id]);
    failures.env("CALLBOARD_SERVER", node.address().to_string()).env("CALLBOARD_TOKEN", viewer);
    let shown = spawn_blocking(move || failures.output()).await.expect("ended").expect("it runs");
    let shown = String::from_utf8_lossy(&shown.stdout);
    assert!(shown.contains(SECRET) && !shown.contains("TOO_LOW"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changing_a_schedule_does_not_reveal_an_argument_that_the_caller_did_not_send() {
    let node = node_with_auth().await;
    let _host = lots(&node).await;
    let web = key(&node, "web", &[(Role::Scheduler, "Lot", "")]).await;
    let mut schedules = SchedulesServiceClient::new(node.channel().await);
    let argument =
        |schedule: Option<callboard_proto::control::v1::Schedule>| schedule?.spec?.argument;
    for (name, token) in [("payroll", ADMIN), ("own", &web)] {
        let made = schedules
            .create_schedule(with_token(schedule(name, "bid", 3_600_000), Some(token)))
            .await;
        assert!(argument(made.expect("made").into_inner().schedule).is_some(), "{name}");
    }
    let get = GetScheduleRequest { name: "payroll".into(), ..GetScheduleRequest::default() };
    assert!(schedules.get_schedule(with_token(get, Some(&web))).await.is_err());
    for (token, is_shown) in [(web.as_str(), false), (ADMIN, true)] {
        let resume =
            ResumeScheduleRequest { name: "payroll".into(), ..ResumeScheduleRequest::default() };
        let resumed = schedules.resume_schedule(with_token(resume, Some(token))).await;
        assert_eq!(argument(resumed.expect("resumed").into_inner().schedule).is_some(), is_shown);
    }
    let caller = node.caller().await.with_token(&web);
    let later = InvokeRequest { delay_ms: 3_600_000, ..call("Lot", "1", "bid", "1") };
    caller.invoke(later).await.expect("a scheduler makes delayed calls");
    let refused = caller.invoke(call("Lot", "1", "bid", "1")).await.expect_err("and no others");
    assert_eq!(refused.kind, ErrorKind::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_does_not_reveal_the_target_of_another_users_schedule() {
    let node = node_with_auth().await;
    let _host = lots(&node).await;
    let other = key(&node, "other", &[(Role::Caller, "Lot", "2")]).await;
    let mut schedules = SchedulesServiceClient::new(node.channel().await);
    let create = with_token(schedule("reminder", "bid", 3_600_000), Some(ADMIN));
    schedules.create_schedule(create).await.expect("created");
    let delete = DeleteScheduleRequest { name: "reminder".into(), ..Default::default() };
    let refused = schedules.delete_schedule(with_token(delete, Some(&other))).await;
    let refused = from_status(&refused.expect_err("it is not theirs"));
    assert_eq!(refused.kind, ErrorKind::PermissionDenied);
    assert!(!format!("{refused:?}").contains("Lot"), "{refused:?}");
}
