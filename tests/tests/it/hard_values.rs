//! Whatever a text in a request holds, the node answers and serves on. The requests are made from the protocol's
//! descriptors, so that a field that is added is among them.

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
use tonic::{Code, Request, Status, client::Grpc, transport::Channel};

use crate::requests::{Raw, message, methods, path};

/// Requests that are under way at a time.
const AT_A_TIME: usize = 16;
/// No request waits for anything that could take as long.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);

/// What texts hold that were typed, pasted, cut or made by a program.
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

/// A text field somewhere in a request: the fields that lead to it, itself last.
type Place = Vec<FieldDescriptor>;

/// One request to be sent.
struct Asked {
    method: MethodDescriptor,
    place: Place,
    hard: String,
}

impl fmt::Display for Asked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.place.iter().map(FieldDescriptor::name).collect();
        let shown: String = self.hard.chars().take(20).collect();
        write!(f, "{} with {} = {shown:?}", self.method.full_name(), names.join("."))
    }
}

/// Every text field of a message. Messages inside their own kind are not entered again.
fn places(message: &MessageDescriptor, way: &mut Place, found: &mut Vec<Place>) {
    for field in message.fields() {
        way.push(field.clone());
        match field.kind() {
            Kind::String | Kind::Bytes => found.push(way.clone()),
            Kind::Message(inner) if way.iter().all(|on| *on.parent_message() != inner) => {
                places(&inner, way, found);
            }
            _ => {}
        }
        way.pop();
    }
}

/// Sends a request and waits for the first answer or the end. A host says hello first.
async fn ask(channel: Channel, asked: &Asked) -> Result<(), CallError> {
    let method = &asked.method;
    let request = message(&method.input(), &asked.place, &asked.hard).encode_to_vec();
    let mut messages = vec![request];
    if method.name() == "Connect" {
        let hello = Some(Frame::Hello(hello(1)));
        let first = ConnectRequest { frames: vec![HostFrame { frame: hello }] };
        messages.insert(0, first.encode_to_vec());
    }
    let mut client = Grpc::new(channel).max_decoding_message_size(64 * 1024 * 1024);
    let answered = async {
        client.ready().await.expect("the connection is open");
        let mut answers = client
            .streaming(Request::new(stream::iter(messages)), path(method), Raw)
            .await?
            .into_inner();
        // A host's stream ends when it has said everything; others may go on for ever.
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

/// Sends everything to a node and says how many requests that were.
async fn withstands(mut node: LocalNode) -> usize {
    let counter_type = || definition("Counter", Durability::Durable, &["add", "total?"]);
    let host = node.host(counter_type()).await;
    host.answer_all(counter);
    let values = hard_values();
    let mut requests = Vec::new();
    for method in methods() {
        let mut found = Vec::new();
        places(&method.input(), &mut Vec::new(), &mut found);
        for place in found {
            let of = |hard: &String| Asked {
                method: method.clone(),
                place: place.clone(),
                hard: hard.clone(),
            };
            requests.extend(values.iter().map(of));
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
    let sent = Box::pin(withstands(LocalNode::start().await)).await;
    assert!(sent > 1_000, "{sent} requests are not all of the protocol");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_text_in_a_request_stops_a_node_on_postgres() {
    let database = tokio::task::spawn_blocking(|| Postgres::shared().database());
    let database = database.await.expect("a database");
    let node = LocalNode::start_with(|config| config.store.url = database).await;
    let sent = Box::pin(withstands(node)).await;
    assert!(sent > 1_000, "{sent} requests are not all of the protocol");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_text_in_a_request_stops_a_node_on_mariadb() {
    let node = LocalNode::start_with(|config| config.store.url = Mysql::mariadb().database()).await;
    Box::pin(withstands(node)).await;
}
