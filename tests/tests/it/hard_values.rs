//! Puts awkward values into every text field of every request, and checks that the node responds and keeps serving. The
//! requests are generated from the protocol's descriptors, so new fields are covered automatically.

use std::{fmt, time::Duration};

use callboard_proto::{
    host::v1::{ConnectRequest, HostFrame, host_frame::Frame},
    types::v1::Durability,
};
use callboard_tests::{
    local::{
        LocalNode,
        caller::{call, text},
        host::{counter, definition, hello},
    },
    mysql::Mysql,
    postgres::Postgres,
};
use callboard_transport::status;
use callboard_types::{CallError, ErrorKind};
use futures::{StreamExt as _, stream};
use prost::Message as _;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use tonic::{Code, Request, Status, transport::Channel};

use crate::requests::{message, methods, send};

/// The number of concurrent requests.
const AT_A_TIME: usize = 16;
/// The response timeout. It is longer than any legitimate wait.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);

/// Returns awkward strings: empty, very long, or with control characters, SQL or unusual Unicode.
fn hard_values() -> Vec<String> {
    let lone_surrogates = String::from_utf16_lossy(&[0xd83d, 0x61, 0xde00]);
    let plain = [
        "",
        " ",
        "a\0b",
        "'; DROP TABLE actors; --\"`\\",
        "%_*?[a-z]$1",
        "two\r\nlines\n",
        "\u{202e}\u{421}ounter\u{301}\u{feff}",
        "$outcome",
        "../../etc",
    ];
    let long = "x".repeat(1024 * 1024);
    plain.into_iter().map(ToOwned::to_owned).chain([lone_surrogates, long]).collect()
}

/// The path from a request to one of its text fields. The last element is the text field.
type FieldPath = Vec<FieldDescriptor>;

/// One request to be sent.
struct TestRequest {
    method: MethodDescriptor,
    place: FieldPath,
    hard: String,
}

impl fmt::Display for TestRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.place.iter().map(FieldDescriptor::name).collect();
        let shown: String = self.hard.chars().take(20).collect();
        write!(f, "{} with {} = {shown:?}", self.method.full_name(), names.join("."))
    }
}

/// Collects the path of every text field of a message. It does not recurse into a message type that is already on the
/// path.
fn collect_text_fields(
    message: &MessageDescriptor,
    way: &mut FieldPath,
    found: &mut Vec<FieldPath>,
) {
    for field in message.fields() {
        way.push(field.clone());
        match field.kind() {
            Kind::String | Kind::Bytes => found.push(way.clone()),
            Kind::Message(inner) if way.iter().all(|on| *on.parent_message() != inner) => {
                collect_text_fields(&inner, way, found);
            }
            _ => {}
        }
        way.pop();
    }
}

/// Sends a request and waits for the first response or the end of the stream. For a host session, it sends `Hello`
/// first.
async fn ask(channel: Channel, asked: &TestRequest) -> Result<(), CallError> {
    let method = &asked.method;
    let request = message(&method.input(), &asked.place, &asked.hard).encode_to_vec();
    let mut messages = vec![request];
    if method.name() == "Connect" {
        let hello = Some(Frame::Hello(hello(1)));
        let first = ConnectRequest { frames: vec![HostFrame { frame: hello }] };
        messages.insert(0, first.encode_to_vec());
    }
    let answered = async {
        let mut answers = send(channel, method, Request::new(messages)).await?;
        // Read a host stream to its end, which follows the last request. Other streams may never end.
        while answers.message().await?.is_some() && method.name() == "Connect" {}
        Ok::<(), Status>(())
    };
    let answered = tokio::time::timeout(ANSWERED_WITHIN, answered).await;
    let answered = answered.unwrap_or_else(|_| panic!("no answer to {asked}"));
    answered.map_err(|status| {
        assert_ne!(status.code(), Code::Unknown, "the connection broke at {asked}: {status}");
        status::from_status(&status)
    })
}

/// Sends all requests to a node, checks that it still serves, and returns the number of requests.
async fn send_all_requests(mut node: LocalNode) -> usize {
    let counter_type = || definition("Counter", Durability::Durable, &["add", "total?"]);
    let host = node.host(counter_type()).await;
    host.answer_all(counter);
    let values = hard_values();
    let mut requests = Vec::new();
    for method in methods() {
        let mut found = Vec::new();
        collect_text_fields(&method.input(), &mut Vec::new(), &mut found);
        for place in found {
            let request_with = |hard: &String| TestRequest {
                method: method.clone(),
                place: place.clone(),
                hard: hard.clone(),
            };
            requests.extend(values.iter().map(request_with));
        }
    }
    let count = requests.len();
    let channel = node.channel().await;
    let answers = stream::iter(requests).map(|asked| {
        let channel = channel.clone();
        async move {
            let answer = ask(channel, &asked).await;
            (asked, answer)
        }
    });
    let mut answers = std::pin::pin!(answers.buffer_unordered(AT_A_TIME));
    while let Some((asked, answer)) = answers.next().await {
        let Err(error) = answer else { continue };
        let failed = [ErrorKind::Internal, ErrorKind::StoreUnavailable].contains(&error.kind);
        assert!(!failed, "{asked}: {error}");
    }
    let caller = node.caller().await;
    caller.invoke(call("Counter", "probe", "add", "1")).await.expect("the node serves on");
    node.restart().await;
    node.host(counter_type()).await.answer_all(counter);
    let total = node.caller().await.invoke(call("Counter", "probe", "total", "")).await;
    assert_eq!(text(&total.expect("it serves on what it kept")), "1");
    count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_text_in_a_request_stops_a_node_on_sqlite() {
    let sent = Box::pin(send_all_requests(LocalNode::start().await)).await;
    assert!(sent > 1_000, "only {sent} requests were sent");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_text_in_a_request_stops_a_node_on_postgres() {
    let database = tokio::task::spawn_blocking(|| Postgres::shared().database());
    let database = database.await.expect("a database");
    let node = LocalNode::start_with(|config| config.store.url = database).await;
    let sent = Box::pin(send_all_requests(node)).await;
    assert!(sent > 1_000, "only {sent} requests were sent");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_text_in_a_request_stops_a_node_on_mariadb() {
    let node = LocalNode::start_with(|config| config.store.url = Mysql::mariadb().database()).await;
    Box::pin(send_all_requests(node)).await;
}
