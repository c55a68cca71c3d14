//! Tests external subscribers: clients that receive a channel's messages on a stream.

use callboard_proto::{
    gateway::v1::{
        PublishRequest, SubscribeRequest, SubscribeResponse, channel_message::Body,
        gateway_service_client::GatewayServiceClient, publish_request::Message,
        subscribe_response::Item,
    },
    json::Json,
    types::v1::Payload,
};
use callboard_tests::{TIMEOUT, local::caller::json, mesh::Mesh};
use callboard_transport::status::from_status;
use callboard_types::ErrorKind;
use tonic::Streaming;

use super::{news, publish};

/// Subscribes to `news` on a node. Returns the stream and its initial resume token.
pub(super) async fn subscribe_to_news(
    mesh: &Mesh,
    node: u64,
    resume_token: &str,
) -> (Streaming<SubscribeResponse>, String) {
    let request =
        SubscribeRequest { resume_token: resume_token.to_owned(), ..SubscribeRequest::default() };
    subscribe(mesh, node, request).await
}

async fn subscribe(
    mesh: &Mesh,
    node: u64,
    request: SubscribeRequest,
) -> (Streaming<SubscribeResponse>, String) {
    let mut client = GatewayServiceClient::new(mesh.channel(node).await)
        .max_decoding_message_size(8 * 1024 * 1024);
    let request = SubscribeRequest { channels: vec!["news".to_owned()], ..request };
    let mut stream = client.subscribe(request).await.expect("the stream opens").into_inner();
    match item(&mut stream).await {
        Item::Subscribed(subscribed) => (stream, subscribed.resume_token),
        other => panic!("not the first item: {other:?}"),
    }
}

async fn item(stream: &mut Streaming<SubscribeResponse>) -> Item {
    let message = tokio::time::timeout(TIMEOUT, stream.message()).await.expect("it comes");
    message.expect("goes on").expect("goes on").item.expect("an item")
}

/// Returns the text and the resume token of the next message.
pub(super) async fn next_message(stream: &mut Streaming<SubscribeResponse>) -> (String, String) {
    let Item::Message(message) = item(stream).await else { panic!("not a message") };
    assert_eq!(message.channel, "news");
    let text = match message.body.expect("a body") {
        Body::Payload(payload) => String::from_utf8_lossy(&payload.data).into_owned(),
        Body::Json(value) => match value.kind.expect("a value") {
            prost_types::value::Kind::StringValue(text) => text,
            prost_types::value::Kind::NumberValue(number) => number.to_string(),
            other => panic!("neither: {other:?}"),
        },
        Body::JsonText(text) => text,
    };
    (text, message.resume_token)
}

#[tokio::test]
async fn a_message_reaches_streams_on_all_nodes_without_a_subscribed_type() {
    let mesh = Mesh::start(3).await;
    let (mut here, _) = subscribe_to_news(&mesh, 1, "").await;
    let (mut there, _) = subscribe_to_news(&mesh, 3, "").await;
    assert_eq!(publish(&mesh, 1, news("\"one\"")).await.expect("said").types, 0);
    for stream in [&mut here, &mut there] {
        assert_eq!(next_message(stream).await.0, "one");
    }
    let mut bytes = news("");
    bytes.message = Some(Message::Payload(Payload {
        content_type: "text/plain".to_owned(),
        type_url: String::new(),
        data: "two".into(),
    }));
    publish(&mesh, 2, bytes).await.expect("said");
    for stream in [&mut here, &mut there] {
        assert_eq!(next_message(stream).await.0, "two");
    }
}

#[tokio::test]
async fn numbers_keep_all_their_digits() {
    const MESSAGE: &str = r#"{"cents": 9007199254740993, "rate": 0.1234567890123456789012}"#;
    let mesh = Mesh::start(1).await;
    let as_text = SubscribeRequest { as_json_text: true, ..SubscribeRequest::default() };
    let (mut text, _) = subscribe(&mesh, 1, as_text).await;
    let (mut value, _) = subscribe_to_news(&mesh, 1, "").await;
    let exact = PublishRequest { message: Some(Message::JsonText(MESSAGE.to_owned())), ..news("") };
    publish(&mesh, 1, exact).await.expect("said");
    assert_eq!(next_message(&mut text).await.0, MESSAGE);
    let Item::Message(message) = item(&mut value).await else { panic!("not a message") };
    let Some(Body::Json(json)) = message.body else { panic!("older clients get a JSON value") };
    let strings = r#"{"cents":"9007199254740993","rate":"0.1234567890123456789012"}"#;
    assert_eq!(Json::from_value(json).expect("JSON").to_string(), strings);
}

#[tokio::test]
async fn a_broken_stream_resumes_on_the_same_node_or_another() {
    let mesh = Mesh::start(2).await;
    let (mut stream, token) = subscribe_to_news(&mesh, 1, "").await;
    // A publish waits only briefly for other nodes. These subscribers confirm that each message has reached both nodes
    // before the next one is published.
    let mut witnesses =
        [subscribe_to_news(&mesh, 1, "").await.0, subscribe_to_news(&mesh, 2, "").await.0];
    let mut publish_everywhere = async |node: u64, text: &str| {
        publish(&mesh, node, news(text)).await.expect("said");
        for witness in &mut witnesses {
            assert_eq!(next_message(witness).await.0, text);
        }
    };
    publish_everywhere(1, "1").await;
    let (first, after_first) = next_message(&mut stream).await;
    assert_eq!(first, "1");
    drop(stream);
    publish_everywhere(2, "2").await;
    publish_everywhere(1, "3").await;
    let (mut same, _) = subscribe_to_news(&mesh, 1, &after_first).await;
    assert_eq!(next_message(&mut same).await.0, "2");
    assert_eq!(next_message(&mut same).await.0, "3");
    // The initial token replays all messages in order.
    let (mut start, _) = subscribe_to_news(&mesh, 1, &token).await;
    for text in ["1", "2", "3"] {
        assert_eq!(next_message(&mut start).await.0, text);
    }
    // Resuming on a different node may repeat a message that the subscriber already received.
    let (mut moved, _) = subscribe_to_news(&mesh, 2, &after_first).await;
    let mut texts = vec![next_message(&mut moved).await.0, next_message(&mut moved).await.0];
    if texts[0] == "1" {
        texts.remove(0);
        texts.push(next_message(&mut moved).await.0);
    }
    assert_eq!(texts, ["2", "3"]);
    publish(&mesh, 1, news("4")).await.expect("said");
    assert_eq!(next_message(&mut moved).await.0, "4");
    assert_eq!(next_message(&mut same).await.0, "4");
}

#[tokio::test]
async fn a_slow_stream_reports_how_many_messages_it_missed() {
    let mesh = Mesh::start(1).await;
    let (mut slow, _) = subscribe_to_news(&mesh, 1, "").await;
    let padding = " ".repeat(500_000);
    for number in 0..80 {
        let mut large = news("");
        large.message = Some(Message::Payload(json(&format!("\"{number} {padding}\""))));
        publish(&mesh, 1, large).await.expect("a slow subscriber does not block publishing");
    }
    let mut got = Vec::new();
    let mut missed = 0;
    while got.last() != Some(&79) {
        match item(&mut slow).await {
            Item::Missed(lost) => missed += lost.messages,
            Item::Message(message) => {
                let Some(Body::Json(value)) = message.body else { panic!("not JSON") };
                let Some(prost_types::value::Kind::StringValue(text)) = value.kind else {
                    panic!("not a text")
                };
                got.push(text.trim().parse::<u64>().expect("a number"));
            }
            Item::Subscribed(_) => panic!("only once"),
        }
    }
    assert!(missed > 0, "{got:?}");
    assert_eq!(got.len() as u64 + missed, 80);
    assert!(got.is_sorted());
}

#[tokio::test]
async fn a_frozen_node_does_not_block_subscribers_on_other_nodes() {
    let mesh = Mesh::start(2).await;
    let (mut here, _) = subscribe_to_news(&mesh, 1, "").await;
    let (mut there, _) = subscribe_to_news(&mesh, 2, "").await;
    mesh.freeze(2, true);
    publish(&mesh, 1, news("1")).await.expect("said");
    assert_eq!(next_message(&mut here).await.0, "1");
    mesh.freeze(2, false);
    assert_eq!(next_message(&mut there).await.0, "1", "as soon as it is reached again");
}

#[tokio::test]
async fn a_draining_node_ends_its_streams_and_they_resume_on_another_node() {
    let mesh = Mesh::start(2).await;
    let (mut stream, token) = subscribe_to_news(&mesh, 1, "").await;
    publish(&mesh, 2, news("1")).await.expect("said");
    assert_eq!(next_message(&mut stream).await.0, "1");
    mesh.drain(1).await;
    let ended = stream.message().await.expect_err("it ends with an error");
    let ended = from_status(&ended);
    assert_eq!((ended.kind, ended.code()), (ErrorKind::ShuttingDown, 14));
    let (mut next, _) = subscribe_to_news(&mesh, 2, &token).await;
    assert_eq!(next_message(&mut next).await.0, "1");
}
