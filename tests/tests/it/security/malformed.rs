//! Tests malformed messages. The node must reject them and keep serving, even on the same connection.

use std::time::Duration;

use callboard_proto::{
    gateway::v1::{
        GetStateRequest, InvokeRequest, PublishRequest,
        gateway_service_client::GatewayServiceClient, invoke_request::Argument, publish_request,
    },
    types::v1::Durability,
};
use callboard_tests::local::{
    LocalNode,
    caller::{actor, call, json, text},
    host::{counter, definition},
};
use callboard_transport::status::from_status;
use callboard_types::ErrorKind;
use prost_reflect::MethodDescriptor;
use tonic::{Code, Request, Status, transport::Channel};

use crate::requests::{self, methods};

/// The time limit for the response to a malformed message.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);
/// A nesting depth that would overflow the stack of a recursive parser.
const DEEP: usize = 400_000;

/// Returns `DEEP` nested JSON arrays.
fn deep_json() -> String {
    "[".repeat(DEEP) + &"]".repeat(DEEP)
}

/// Encodes a length-delimited protobuf field.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut made = vec![number << 3 | 2];
    let mut length = bytes.len();
    while length > 127 {
        made.push(u8::try_from(length & 127).expect("seven bits") | 128);
        length >>= 7;
    }
    made.push(u8::try_from(length).expect("seven bits"));
    made.extend_from_slice(bytes);
    made
}

/// Returns malformed or meaningless protobuf messages, each with a description.
fn junk() -> Vec<(&'static str, Vec<u8>)> {
    let mut nested = Vec::new();
    for _ in 0..3_000 {
        nested = field(1, &nested);
    }
    vec![
        ("messages in messages", nested),
        ("groups in groups", vec![0x0b; 100_000]),
        ("a field of four gigabytes", vec![0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f]),
        ("a number that never ends", vec![0xff; 100_000]),
        ("text that is none", field(1, &[0xff, 0xfe, 0xc0])),
        ("another kind of field", vec![0x09, 1, 2, 3, 4, 5, 6, 7, 8]),
        ("nothing but unknown fields", [0xf8, 0x7f, 1].repeat(10_000)),
    ]
}

/// Sends raw bytes to a method and waits for the first response.
async fn send(channel: &Channel, method: &MethodDescriptor, bytes: Vec<u8>) -> Result<(), Status> {
    requests::send(channel.clone(), method, Request::new(vec![bytes]))
        .await?
        .message()
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_survives_malformed_bytes_and_keeps_the_connection() {
    let node = LocalNode::start().await;
    let counter_type = definition("Counter", Durability::Durable, &["add"]);
    node.host(counter_type).await.answer_all(counter);
    let channel = node.channel().await;
    let junk = junk();
    for method in methods() {
        for (what, bytes) in &junk {
            let name = method.full_name();
            let answer = send(&channel, &method, bytes.clone());
            let answer = tokio::time::timeout(ANSWERED_WITHIN, answer);
            let answer = answer.await.unwrap_or_else(|_| panic!("{name} never answers {what}"));
            let code = answer.map_or_else(|status| status.code(), |()| Code::Ok);
            assert_ne!(code, Code::Unknown, "{name} broke the connection at {what}");
        }
    }
    let mut gateway = GatewayServiceClient::new(channel);
    gateway.invoke(call("Counter", "a", "add", "1")).await.expect("the connection goes on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deeply_nested_json_is_rejected_from_any_source() {
    let node = LocalNode::start().await;
    let document = definition("Document", Durability::Durable, &["put"]);
    node.host(document).await.answer_all(|_, _| (deep_json(), Some(deep_json())));
    let mut gateway = GatewayServiceClient::new(node.channel().await);
    let put =
        |argument| InvokeRequest { argument: Some(argument), ..call("Document", "a", "put", "") };
    let refused = gateway.invoke(put(Argument::JsonText(deep_json()))).await.expect_err("no");
    assert_eq!(from_status(&refused).kind, ErrorKind::InvalidArgument);
    let message = Some(publish_request::Message::JsonText(deep_json()));
    let news = PublishRequest { channel: "news".into(), message, ..PublishRequest::default() };
    let refused = gateway.publish(news).await.expect_err("no");
    assert_eq!(from_status(&refused).kind, ErrorKind::InvalidArgument);
    // The node does not validate an actor's raw bytes. A request for them as a JSON value gets no value, but the bytes
    // are still returned.
    gateway.invoke(put(Argument::Payload(json("1")))).await.expect("bytes are passed on");
    let as_value = put(Argument::Json(prost_types::Value::default()));
    gateway.invoke(as_value).await.expect_err("no value nests so deep");
    let actor = Some(actor("Document", "a"));
    let ask = GetStateRequest { actor, as_json: true, as_json_text: true };
    let kept = gateway.get_state(ask).await.expect("shown").into_inner();
    assert_eq!((kept.state.map(|state| state.data.len()), kept.json), (Some(2 * DEEP), None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_grpc_timeout_is_ignored_and_an_expired_one_is_reported() {
    let node = LocalNode::start().await;
    let counter_type = definition("Counter", Durability::Durable, &["add"]);
    node.host(counter_type).await.answer_all(counter);
    let mut gateway = GatewayServiceClient::new(node.channel().await);
    let mut add = async |timeout: &str| {
        let mut request = Request::new(call("Counter", "a", "add", "1"));
        request.metadata_mut().insert("grpc-timeout", timeout.parse().expect("a header"));
        gateway.invoke(request).await
    };
    let odd = ["99999999H", "-1S", "soon", "", "5", "S", "123456789012345678901S", "1.5S"];
    for (timeout, total) in odd.into_iter().zip(1..) {
        let reply = add(timeout).await.unwrap_or_else(|status| panic!("{timeout:?}: {status}"));
        assert_eq!(text(reply.get_ref()), total.to_string(), "{timeout:?}");
    }
    let over = add("0S").await.expect_err("no time is left");
    assert!([Code::DeadlineExceeded, Code::Cancelled].contains(&over.code()), "{over}");
    add("10S").await.expect("the node serves on");
}
