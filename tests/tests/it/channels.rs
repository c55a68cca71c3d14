//! Tests channels. A published message must reach external subscribers, and every subscribed actor according to its
//! type's delivery mode.

mod actors;
mod refusals;
mod subscribers;
mod tools;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use callboard_proto::{
    control::v1::{PurgeActorsRequest, data_service_client::DataServiceClient},
    gateway::v1::{
        PublishRequest, PublishResponse, gateway_service_client::GatewayServiceClient,
        publish_request::Message,
    },
    types::v1::{ChannelSubscription, Deliver, Durability, Kind},
};
use callboard_tests::{
    TIMEOUT,
    local::{
        Caller, Definition, LocalNode,
        caller::{actor, call, json, now_ms},
        host::{counter, definition},
    },
    mesh::Mesh,
};
use callboard_transport::status::from_status;
use callboard_types::{CallError, Tick};

/// Returns the definition of a counter type that adds each number published to `news`.
pub(super) fn subscriber_type(name: &str, durability: Durability, deliver: Deliver) -> Definition {
    let subscription = ChannelSubscription {
        channel: "news".to_owned(),
        action: "add".to_owned(),
        deliver: deliver.into(),
    };
    let mut subscriber = definition(name, durability, &["add", "total?"]);
    subscriber.subscriptions = vec![subscription];
    subscriber
}

/// Connects a host of the type to every node. Returns each host's count of completed turns.
async fn hosts(mesh: &Mesh, nodes: u64, definition: &Definition) -> Vec<Arc<AtomicUsize>> {
    let mut answered = Vec::new();
    for node in 1..=nodes {
        answered.push(mesh.host(node, definition.clone()).await.answer_all(counter));
    }
    answered
}

pub(super) fn news(text: &str) -> PublishRequest {
    PublishRequest {
        channel: "news".to_owned(),
        message: Some(Message::Payload(json(text))),
        request_id: uuid::Uuid::now_v7().to_string(),
        created_at_ms: now_ms(),
        timeout_ms: 20_000,
        ..PublishRequest::default()
    }
}

/// Publishes a message through the given node.
pub(super) async fn publish(
    mesh: &Mesh,
    node: u64,
    request: PublishRequest,
) -> Result<PublishResponse, CallError> {
    let mut client = GatewayServiceClient::new(mesh.channel(node).await);
    let answer = client.publish(request).await;
    answer.map(tonic::Response::into_inner).map_err(|status| from_status(&status))
}

/// Creates the actors by committing a total of 0 for each key.
async fn create_actors(mesh: &Mesh, name: &str, keys: &[String]) {
    let mut stream = mesh.caller(1).await.stream().await;
    for batch in keys.chunks(500) {
        let calls = batch.iter().zip(0..);
        stream.send(calls.map(|(key, id)| (id, call(name, key, "add", "0"))).collect()).await;
        for _ in batch {
            stream.reply().await.1.expect("added");
        }
    }
}

/// Returns the total of a counter, or 0 if it has no state.
async fn state(caller: &Caller, name: &str, key: &str) -> i64 {
    let state = caller.state(actor(name, key)).await.expect("read").state;
    let text = state.map(|state| String::from_utf8_lossy(&state.data).into_owned());
    text.map_or(0, |text| text.parse().expect("a number"))
}

/// Waits until every actor has the expected total. Panics on a higher total, which means a duplicate delivery.
async fn totals(mesh: &Mesh, name: &str, keys: &[String], expected: i64) {
    let caller = mesh.caller(1).await;
    let all = async {
        for key in keys {
            loop {
                let total = state(&caller, name, key).await;
                assert!(total <= expected, "{key} received a duplicate: {total}");
                if total == expected {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, all).await.expect("every actor gets the message");
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("key-{number}")).collect()
}

#[tokio::test]
async fn every_stored_actor_gets_each_message_once_on_any_node() {
    let mesh = Mesh::start(3).await;
    hosts(&mesh, 3, &subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let keys = keys(300);
    create_actors(&mesh, "Counter", &keys).await;
    for (node, amount) in [(1, "1"), (2, "10"), (3, "100")] {
        assert_eq!(publish(&mesh, node, news(amount)).await.expect("said").types, 1);
    }
    totals(&mesh, "Counter", &keys, 111).await;
    let state = mesh.caller(2).await.state(actor("Counter", "never-called")).await.expect("read");
    assert!(!state.exists, "an actor without a state gets nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_being_delivered_does_not_bring_back_a_purged_actor() {
    let mesh = Mesh::start(1).await;
    let subscriber = subscriber_type("Counter", Durability::Durable, Deliver::Every);
    let subscriber = Definition { shards: 1, ..subscriber };
    let mut host = mesh.host(1, subscriber.clone()).await;
    let caller = mesh.caller(1).await;
    for key in ["kept", "purged"] {
        let (created, ()) = tokio::join!(caller.invoke(call("Counter", key, "add", "0")), async {
            let turn = host.turn().await;
            host.reply(&turn, "0", Some("0")).await;
        });
        created.expect("created");
    }
    publish(&mesh, 1, news("1")).await.expect("published");
    // The first turn shows that the scan has read both keys.
    host.turn().await;
    host.close().await;
    let actors = vec![actor("Counter", "purged")];
    let mut data = DataServiceClient::new(mesh.channel(1).await);
    data.purge_actors(PurgeActorsRequest { actors }).await.expect("purged");

    hosts(&mesh, 1, &subscriber).await;
    // A shard starts its second message only after every actor has received the first.
    publish(&mesh, 1, news("10")).await.expect("published");
    totals(&mesh, "Counter", &["kept".to_owned()], 11).await;
    assert!(!caller.state(actor("Counter", "purged")).await.expect("read").exists);
}

#[tokio::test]
async fn a_retried_publish_is_delivered_once() {
    let mesh = Mesh::start(2).await;
    hosts(&mesh, 2, &subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let keys = keys(20);
    create_actors(&mesh, "Counter", &keys).await;
    let message = news("1");
    for node in [1, 2, 1, 2] {
        let published = publish(&mesh, node, message.clone()).await.expect("said");
        assert_eq!(published.request_id, message.request_id);
    }
    publish(&mesh, 1, news("10")).await.expect("said");
    totals(&mesh, "Counter", &keys, 11).await;
}

#[tokio::test]
async fn losing_shards_during_a_broadcast_loses_and_duplicates_no_message() {
    let mesh = Mesh::start(3).await;
    let answered =
        hosts(&mesh, 3, &subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let keys = keys(1_500);
    create_actors(&mesh, "Counter", &keys).await;
    let before = answered[1].load(Ordering::Acquire);
    publish(&mesh, 1, news("1")).await.expect("said");
    publish(&mesh, 1, news("10")).await.expect("said");
    while answered[1].load(Ordering::Acquire) < before + 50 {
        tokio::task::yield_now().await;
    }
    for shard in (0..64).filter(|shard| shard % 3 == 1) {
        mesh.script().give("Counter", shard, if shard % 2 == 0 { 1 } else { 3 });
    }
    totals(&mesh, "Counter", &keys, 11).await;
}

#[tokio::test]
async fn a_broadcast_resumes_after_the_node_is_killed() {
    let mut node = LocalNode::start().await;
    let subscriber = subscriber_type("Counter", Durability::Durable, Deliver::Every);
    let mut host = node.host(subscriber.clone()).await;
    let keys = keys(40);
    let add = |key: &String| call("Counter", key, "add", "0");
    for key in &keys {
        let caller = node.caller().await;
        let first = add(key);
        let answer = tokio::spawn(async move { caller.invoke(first).await });
        let turn = host.turn().await;
        host.reply(&turn, "0", Some("0")).await;
        answer.await.expect("no panic").expect("added");
    }
    let mut client = GatewayServiceClient::new(node.channel().await);
    client.publish(news("1")).await.expect("said");
    // Kill the node when only some actors have processed the message. After the restart, it has no record of its
    // progress.
    for _ in 0..10 {
        let turn = host.turn().await;
        host.reply(&turn, "1", Some("1")).await;
    }
    node.stop_hard().await;
    node.host(subscriber).await.answer_all(counter);
    let caller = node.caller().await;
    let all = async {
        for key in &keys {
            while state(&caller, "Counter", key).await != 1 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, all).await.expect("every actor gets the message");
    let mut client = GatewayServiceClient::new(node.channel().await);
    client.publish(news("10")).await.expect("said");
    let all = async {
        for key in &keys {
            while state(&caller, "Counter", key).await != 11 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, all).await.expect("the first one came once");
}

#[tokio::test]
async fn a_shard_move_during_a_broadcast_loses_and_duplicates_no_message() {
    let mesh = Mesh::start(2).await;
    let answered =
        hosts(&mesh, 2, &subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let keys = keys(1_000);
    create_actors(&mesh, "Counter", &keys).await;
    let before = answered[1].load(Ordering::Acquire);
    publish(&mesh, 1, news("1")).await.expect("said");
    while answered[1].load(Ordering::Acquire) < before + 50 {
        tokio::task::yield_now().await;
    }
    for shard in 0..64 {
        mesh.script().begin_move("Counter", shard, 1);
    }
    totals(&mesh, "Counter", &keys, 1).await;
}

#[tokio::test]
async fn the_actor_of_a_named_type_gets_a_message_before_it_has_a_state() {
    let mesh = Mesh::start(2).await;
    let mut named = subscriber_type("Journal", Durability::Durable, Deliver::Unspecified);
    named.kind = Kind::Named.into();
    hosts(&mesh, 2, &named).await;
    publish(&mesh, 2, news("7")).await.expect("said");
    totals(&mesh, "Journal", &["Journal".to_owned()], 7).await;
}

#[tokio::test]
async fn a_type_that_asks_for_active_actors_wakes_no_others() {
    let mesh = Mesh::start(2).await;
    hosts(&mesh, 2, &subscriber_type("Screen", Durability::Volatile, Deliver::Active)).await;
    let keys = keys(40);
    create_actors(&mesh, "Screen", &keys[..20]).await;
    let message = news("1");
    publish(&mesh, 1, message.clone()).await.expect("said");
    publish(&mesh, 2, message).await.expect("said");
    publish(&mesh, 2, news("10")).await.expect("said");
    totals(&mesh, "Screen", &keys[..20], 11).await;
    for key in &keys[20..] {
        let state = mesh.caller(1).await.state(actor("Screen", key)).await.expect("read");
        assert!(!state.exists, "{key} was not active");
    }
}

#[tokio::test]
async fn the_turn_receives_the_publishers_metadata_and_the_channel() {
    let mesh = Mesh::start(2).await;
    let mut named = subscriber_type("Journal", Durability::Durable, Deliver::Every);
    named.kind = Kind::Named.into();
    let mut host = mesh.host(1, named).await;
    let mut message = news("7");
    message.metadata.insert("colour".to_owned(), "red".to_owned());
    publish(&mesh, 2, message).await.expect("said");
    let turn = host.turn().await;
    assert_eq!(turn.action, "add");
    assert_eq!(turn.metadata.get("callboard-channel").map(String::as_str), Some("news"));
    assert_eq!(turn.metadata.get("colour").map(String::as_str), Some("red"));
    assert_eq!(turn.payload.as_ref().map(|p| p.data.clone()), Some("7".into()));
}

#[tokio::test]
async fn a_failed_turn_counts_as_delivered_and_does_not_block_later_messages() {
    let mesh = Mesh::start(1).await;
    let mut host =
        mesh.host(1, subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let keys = ["a".to_owned(), "b".to_owned()];
    for key in &keys {
        let caller = mesh.caller(1).await;
        let first = call("Counter", key, "add", "0");
        let answer = tokio::spawn(async move { caller.invoke(first).await });
        let turn = host.turn().await;
        host.reply(&turn, "0", Some("0")).await;
        answer.await.expect("no panic").expect("added");
    }
    publish(&mesh, 1, news("1")).await.expect("said");
    for _ in &keys {
        let turn = host.turn().await;
        host.fail(&turn, "NOT_TODAY").await;
    }
    publish(&mesh, 1, news("10")).await.expect("said");
    for _ in &keys {
        let turn = host.turn().await;
        assert_eq!(turn.payload.as_ref().map(|p| p.data.clone()), Some("10".into()));
        host.reply(&turn, "10", Some("10")).await;
    }
    totals(&mesh, "Counter", &keys, 10).await;
}

#[tokio::test]
async fn ten_thousand_subscribers_get_each_message_once() {
    let mesh = Mesh::start(2).await;
    hosts(&mesh, 2, &subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let keys = keys(10_000);
    create_actors(&mesh, "Counter", &keys).await;
    for node in [1, 2] {
        publish(&mesh, node, news("1")).await.expect("said");
    }
    totals(&mesh, "Counter", &keys, 2).await;
}

#[tokio::test]
async fn a_node_gets_one_copy_for_all_its_shards() {
    let mesh = Mesh::start(2).await;
    hosts(&mesh, 2, &subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let key = mesh.key_on("Counter", 2, 0);
    create_actors(&mesh, "Counter", std::slice::from_ref(&key)).await;
    // Open the connection and claim every shard first. Otherwise an attempt could time out on a busy machine, and its
    // retry would send a second copy.
    publish(&mesh, 1, news("0")).await.expect("said");
    let before = mesh.bytes_to(2);
    let begun = Tick::now();
    let padded = format!("1{}", " ".repeat(200_000));
    publish(&mesh, 1, news(&padded)).await.expect("said");
    let sent = mesh.bytes_to(2) - before;
    // Allow one more copy for every two seconds that passed. On a busy machine, the node resends the message if it gets
    // no response within that time.
    let attempts = 1 + Tick::now().micros_since(begun) / 2_000_000;
    let most = 100_000 + attempts * 200_000;
    assert!((200_000..most).contains(&sent), "one copy for 32 shards: {sent} bytes");
    // The counter cannot parse the padded message as a number, so that message adds nothing.
    publish(&mesh, 2, news("10")).await.expect("said");
    totals(&mesh, "Counter", &[key], 10).await;
}
