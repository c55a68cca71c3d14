//! Tests that a call reaches its actor unchanged, once, and in the order in which its client sent it.

use std::{fs, path::Path};

use callboard_proto::{
    control::v1::{ListActorsRequest, actors_service_client::ActorsServiceClient},
    gateway::v1::{InvokeMode, InvokeRequest, invoke_request::Argument},
    host::v1::{Effect, TurnResult, Workflow, host_frame::Frame, turn_result::Outcome},
    types::v1::{Durability, Payload},
};
use callboard_tests::local::{
    LocalNode, ScriptedHost,
    caller::{actor, call, json, text},
    host::{counter, definition},
};
use callboard_types::{ErrorKind, Millis, Retry};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Posts JSON with an idempotency key. Returns the status and the body.
async fn post(node: &LocalNode, path: &str, key: &str, body: &str) -> (u16, String) {
    let mut connection = tokio::net::TcpStream::connect(node.address()).await.expect("connected");
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n\
         idempotency-key: {key}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    connection.write_all(request.as_bytes()).await.expect("sent");
    let mut response = String::new();
    connection.read_to_string(&mut response).await.expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head and a body");
    (head[9..12].parse().expect("a status"), body.trim().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idempotency_key_is_opaque_and_equal_json_is_the_same_call() {
    let node = LocalNode::start().await;
    node.host(definition("Box", Durability::Durable, &["put"])).await.answer_all(|_, state| {
        let puts = (state.map_or(0, |puts| puts.parse().expect("a count")) + 1_usize).to_string();
        (puts.clone(), Some(puts))
    });
    let hours =
        |hours: i64| callboard_data_plane::call::generate_id(Millis::now().plus(hours * 3_600_000));
    let keys = [
        "896bd71113487e2a513cef2604d98218".to_owned(),
        "c232ab00-9414-11ec-b3c8-9f6bdeced846".to_owned(),
        hours(-5),
        format!("{}/pay", hours(-5)),
        hours(5),
        hours(0),
        "order/1-0123456789abcdef".to_owned(),
    ];
    let path = "/v1/default/Box/1/put";
    for body in [r#"{"item":"thé","count":2}"#, r#"{ "count": 2.0, "item": "th\u00e9" }"#] {
        for (number, key) in (1..).zip(&keys) {
            assert_eq!(
                post(&node, path, key, body).await,
                (200, format!("{number}")),
                "{key} {body}"
            );
            let published = post(&node, "/v1/channels/news", key, body).await;
            assert_eq!(published.0, 200, "{key} {published:?}");
        }
    }
    for key in &keys {
        let (_, refusal) = post(&node, path, key, r#"{"item":"thé","count":3}"#).await;
        assert!(refusal.contains("REQUEST_ID_REUSED"), "{key}: {refusal}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_does_not_overtake_an_earlier_one_that_was_refused() {
    let node = LocalNode::start().await;
    let mut slow = definition("Slow", Durability::Durable, &["add"]);
    slow.mailbox_limit = 1;
    let mut host = node.host(slow).await;
    let caller = node.caller().await;
    let mut calls: Vec<InvokeRequest> = Vec::new();
    for number in ["1", "2", "3"] {
        let after_request_id = calls.last().map(|it| it.request_id.clone()).unwrap_or_default();
        calls.push(InvokeRequest { after_request_id, ..call("Slow", "a", "add", number) });
    }
    let mut stream = caller.stream().await;
    stream.send(vec![(1, calls[0].clone()), (2, calls[1].clone())]).await;
    let (number, refused) = stream.reply().await;
    assert_eq!(
        (number, refused.expect_err("the mailbox is full").kind),
        (2, ErrorKind::MailboxFull)
    );
    let first = host.turn().await;
    host.reply(&first, "1", Some("1")).await;
    stream.reply().await.1.expect("the first call ran");

    let early = caller
        .invoke(calls[2].clone())
        .await
        .expect_err("the mailbox has capacity, but call 2 has not run");
    assert_eq!((early.kind, early.retry()), (ErrorKind::OutOfOrder, Retry::Safe));
    host.answer_all(counter);
    assert_eq!(text(&caller.invoke(calls[1].clone()).await.expect("it follows 1")), "3");
    assert_eq!(text(&caller.invoke(calls[2].clone()).await.expect("it follows 2")), "6");
}

fn wallet_descriptors() -> Vec<u8> {
    let folder = tempfile::tempdir().expect("a folder");
    let source = "syntax = 'proto3'; package bank; import 'callboard/options/v1/options.proto';
        message Ref { int32 cents = 1; string id = 2 [(callboard.options.v1.actor_id) = true]; }
        service Wallet { option (callboard.options.v1.actor) = {}; rpc Pay(Ref) returns (Ref);
            rpc Refund(Ref) returns (Ref) { option (callboard.options.v1.action).internal = true; } }";
    fs::write(folder.path().join("wallet.proto"), source).expect("written");
    let protocol = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../proto"));
    let mut compiler = protox::Compiler::new([folder.path(), protocol]).expect("folders");
    compiler.include_imports(true).open_file("wallet.proto").expect("it compiles");
    compiler.encode_file_descriptor_set()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_actor_id_field_is_the_actors_key_or_the_call_is_refused() {
    let node = LocalNode::start().await;
    let mut wallet = definition("Wallet", Durability::Durable, &["Pay", "Refund"]);
    wallet.service = "bank.Wallet".into();
    (wallet.actions[0].input_type, wallet.actions[0].output_type) =
        ("bank.Ref".into(), "bank.Ref".into());
    let mut host = ScriptedHost::connect(node.channel().await, 10).await;
    host.register_with("default", vec![wallet], wallet_descriptors()).await.expect("registered");
    let caller = node.caller().await;
    let pay = |json: Option<&str>| InvokeRequest {
        argument: json.map(|json| Argument::JsonText(json.into())),
        mode: InvokeMode::Async.into(),
        ..call("Wallet", "ann", "Pay", "")
    };
    let refused = caller.invoke(pay(Some(r#"{"id": "bob"}"#))).await.expect_err("another key");
    assert_eq!(
        (refused.kind, refused.metadata["field"].as_str()),
        (ErrorKind::InvalidArgument, "id")
    );
    // The field appears twice: first as a number, which parsers skip, and then as another actor's key.
    let data = b"\x10\x00\x12\x03bob".as_slice().into();
    let hidden =
        Payload { content_type: "application/protobuf".into(), data, ..Payload::default() };
    let hidden = InvokeRequest { argument: Some(Argument::Payload(hidden)), ..pay(None) };
    assert_eq!(
        caller.invoke(hidden).await.expect_err("malformed").kind,
        ErrorKind::InvalidArgument
    );
    let refund = caller.invoke(call("Wallet", "ann", "Refund", "1")).await;
    assert_eq!(
        refund.expect_err("its proto marks it as internal").kind,
        ErrorKind::PermissionDenied
    );
    let cases: [(_, &[u8]); 3] = [
        (Some(r#"{"cents": 5, "id": "ann"}"#), b"\x08\x05\x12\x03ann"),
        (Some(r#"{"cents": 5}"#), b"\x08\x05\x12\x03ann"),
        (None, b"\x12\x03ann"),
    ];
    for (sent, received) in cases {
        caller.invoke(pay(sent)).await.expect("accepted");
        let turn = host.turn().await;
        assert_eq!(
            turn.payload.as_ref().map(|payload| &payload.data[..]),
            Some(received),
            "{sent:?}"
        );
        host.reply(&turn, "", None).await;
    }

    caller.invoke(pay(None)).await.expect("accepted");
    let tell = |text| Effect {
        target: Some(actor("Wallet", "cy")),
        action: "Pay".into(),
        payload: Some(json(text)),
        ..Effect::default()
    };
    let effects = vec![tell(r#"{"id": "bob"}"#), tell(r#"{"cents": 5}"#)];
    let result = TurnResult {
        turn_id: host.turn().await.turn_id,
        outcome: Some(Outcome::Reply(Payload::default())),
        workflow: Some(Workflow { effects, ..Workflow::default() }),
        ..TurnResult::default()
    };
    host.send(vec![Frame::Result(result)]).await;
    let one_way = host.turn().await.payload.expect("an argument");
    assert_eq!(
        &one_way.data[..],
        b"\x08\x05\x12\x02cy",
        "JSON from an actor is checked and filled too"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_whose_calls_all_failed_is_not_an_actor() {
    let mut node = LocalNode::start().await;
    let chat = || definition("Chat", Durability::Durable, &["add"]);
    let mut host = node.host(chat()).await;
    let caller = node.caller().await;
    let failing = call("Chat", "typo", "add", "1");
    let refusing = async {
        let turn = host.turn().await;
        host.fail(&turn, "NO_SUCH_CHAT").await;
    };
    tokio::join!(caller.invoke(failing.clone()), refusing).0.expect_err("the action refused");
    let keys = async |node: &LocalNode| {
        let request = ListActorsRequest { r#type: "Chat".into(), ..ListActorsRequest::default() };
        let listed = ActorsServiceClient::new(node.channel().await).list_actors(request).await;
        listed.expect("listed").into_inner().actors.len()
    };
    assert_eq!(keys(&node).await, 0);
    assert!(!caller.state(actor("Chat", "typo")).await.expect("read").exists);

    drop(host);
    node.restart().await;
    node.host(chat()).await.answer_all(counter);
    let caller = node.caller().await;
    assert_eq!(caller.invoke(failing).await.expect_err("it is stored").reason(), "NO_SUCH_CHAT");
    assert_eq!(text(&caller.invoke(call("Chat", "typo", "add", "2")).await.expect("it runs")), "2");
    assert_eq!(keys(&node).await, 1);
}
