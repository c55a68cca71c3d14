//! Tests messages that actors publish. A message is published only if its turn commits.

use callboard_proto::{
    control::v1::{
        DeadLetter, ListDeadLettersRequest, RetryDeadLetterRequest,
        dead_letters_service_client::DeadLettersServiceClient,
    },
    host::v1::{
        Broadcast, NextCall, TurnResult, Workflow, host_frame, turn_result, workflow::Next,
    },
    types::v1::{Deliver, Durability, Kind},
};
use callboard_tests::{
    local::{
        Definition,
        caller::{actor, call, json},
        host::definition,
    },
    mesh::Mesh,
};
use callboard_transport::status::from_status;
use callboard_types::ErrorKind;
use tonic::transport::Channel;

use super::{create_actors, hosts, keys, news, publish, subscriber_type, totals};

fn publishing_result(turn_id: u64, amounts: &[&str]) -> host_frame::Frame {
    let message = |amount: &&str| Broadcast {
        channel: "news".to_owned(),
        payload: Some(json(amount)),
        ..Broadcast::default()
    };
    host_frame::Frame::Result(TurnResult {
        turn_id,
        outcome: Some(turn_result::Outcome::Reply(json("\"said\""))),
        state: Some(json("1")),
        tags: None,
        workflow: Some(Workflow {
            broadcasts: amounts.iter().map(message).collect(),
            ..Workflow::default()
        }),
        ..TurnResult::default()
    })
}

#[tokio::test]
async fn a_message_published_by_a_turn_reaches_each_subscribed_actor_once() {
    let mesh = Mesh::start(2).await;
    hosts(&mesh, 2, &subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    let keys = keys(100);
    create_actors(&mesh, "Counter", &keys).await;
    let mut speaker = mesh.host(1, definition("Speaker", Durability::Durable, &["speak"])).await;
    let key = mesh.key_on("Speaker", 1, 0);
    let caller = mesh.caller(2).await;
    let asked = call("Speaker", &key, "speak", "0");
    let again = asked.clone();
    let answer = tokio::spawn(async move { caller.invoke(asked).await });
    let turn = speaker.turn().await;
    speaker.send(vec![publishing_result(turn.turn_id, &["1", "10", "100"])]).await;
    answer.await.expect("no panic").expect("said");
    // A retry of the call returns the stored outcome and publishes nothing.
    mesh.caller(1).await.invoke(again).await.expect("the outcome");
    totals(&mesh, "Counter", &keys, 111).await;
}

#[tokio::test]
async fn an_actors_message_names_its_source_and_reaches_external_subscribers() {
    let mesh = Mesh::start(2).await;
    let (mut outside, _) = super::subscribers::subscribe_to_news(&mesh, 2, "").await;
    let mut named = subscriber_type("Journal", Durability::Durable, Deliver::Every);
    named.kind = Kind::Named.into();
    let mut journal = mesh.host(1, named).await;
    let mut speaker = mesh.host(1, definition("Speaker", Durability::Volatile, &["speak"])).await;
    let key = mesh.key_on("Speaker", 1, 0);
    let caller = mesh.caller(1).await;
    let asked = call("Speaker", &key, "speak", "0");
    let answer = tokio::spawn(async move { caller.invoke(asked).await });
    let turn = speaker.turn().await;
    speaker.send(vec![publishing_result(turn.turn_id, &["7"])]).await;
    answer.await.expect("no panic").expect("said");
    let delivery = journal.turn().await;
    let source = delivery.caller.expect("the turn names its caller");
    assert_eq!((source.r#type.as_str(), source.key), ("Speaker", key));
    assert_eq!(super::subscribers::next_message(&mut outside).await.0, "7");
}

async fn list_dead_letters(letters: &mut DeadLettersServiceClient<Channel>) -> Vec<DeadLetter> {
    let page = letters.list_dead_letters(ListDeadLettersRequest::default()).await;
    page.expect("listed").into_inner().letters
}

#[tokio::test]
async fn a_message_for_too_many_shards_becomes_a_dead_letter_that_can_be_retried() {
    let mesh = Mesh::start(1).await;
    let mut journal = subscriber_type("Journal", Durability::Durable, Deliver::Every);
    journal.kind = Kind::Named.into();
    hosts(&mesh, 1, &journal).await;
    let mut sessions = Vec::new();
    let wide = |number: u32| {
        let mut wide =
            subscriber_type(&format!("Wide{number}"), Durability::Durable, Deliver::Every);
        wide.shards = 4_096;
        wide
    };
    for number in 0..4 {
        sessions.push(mesh.host(1, wide(number)).await);
    }
    let mut speaker = mesh.host(1, definition("Speaker", Durability::Durable, &["speak"])).await;
    let caller = mesh.caller(1).await;
    let asked = call("Speaker", "s", "speak", "0");
    let answer = tokio::spawn(async move { caller.invoke(asked).await });
    let turn = speaker.turn().await;
    speaker.send(vec![publishing_result(turn.turn_id, &["7"])]).await;
    answer.await.expect("no panic").expect("the turn itself is fine");

    let mut letters = DeadLettersServiceClient::new(mesh.channel(1).await);
    let letter = loop {
        match list_dead_letters(&mut letters).await.pop() {
            Some(letter) => break letter,
            None => tokio::time::sleep(std::time::Duration::from_millis(5)).await,
        }
    };
    assert_eq!(letter.error.as_ref().map(|why| why.reason.as_str()), Some("QUOTA_EXCEEDED"));
    assert_eq!((letter.channel.as_str(), letter.target.is_none()), ("news", true));
    assert_eq!(letter.payload.as_ref().map(|message| message.data.clone()), Some("7".into()));
    let retry = || RetryDeadLetterRequest { id: letter.id.clone() };
    let refused = letters
        .retry_dead_letter(retry())
        .await
        .expect_err("there are still too many subscribed shards");
    assert_eq!(from_status(&refused).kind, ErrorKind::QuotaExceeded);
    assert_eq!(list_dead_letters(&mut letters).await, std::slice::from_ref(&letter), "it is kept");

    for number in 0..4 {
        let deaf = Definition { subscriptions: Vec::new(), ..wide(number) };
        sessions.push(mesh.host(1, deaf).await);
    }
    let mut other = letters.clone();
    let both = tokio::join!(letters.retry_dead_letter(retry()), other.retry_dead_letter(retry()));
    for error in [both.0, both.1].into_iter().filter_map(Result::err) {
        assert_eq!(from_status(&error).kind, ErrorKind::UnknownDeadLetter);
    }
    assert_eq!(list_dead_letters(&mut letters).await, []);
    // A shard delivers messages in order, so any duplicate of the retried message would arrive before this one.
    publish(&mesh, 1, news("10")).await.expect("said");
    totals(&mesh, "Journal", &["Journal".to_owned()], 17).await;
}

#[tokio::test]
async fn a_subscriber_that_forwards_to_another_node_does_not_block_later_messages() {
    let mesh = Mesh::start(2).await;
    hosts(&mesh, 2, &definition("Counter", Durability::Durable, &["add", "total?"])).await;
    let targets = [mesh.key_on("Counter", 1, 0), mesh.key_on("Counter", 2, 0)];
    let mut relay = subscriber_type("Relay", Durability::Durable, Deliver::Every);
    relay.kind = Kind::Named.into();
    for node in 1..=2 {
        let targets = targets.clone();
        mesh.host(node, relay.clone()).await.serve(move |_, state| {
            // Forward to the two counters in turn, so that one of the forwarded calls goes to the other node.
            let count: usize = state.map_or(0, |state| state.parse().expect("a number"));
            let target = Some(actor("Counter", &targets[count % 2]));
            let next = Next::Forward(NextCall { target, action: "add".to_owned() });
            let workflow = Workflow { next: Some(next), ..Workflow::default() };
            ("0".to_owned(), Some((count + 1).to_string()), Some(workflow))
        });
    }
    for _ in 0..4 {
        publish(&mesh, 1, news("1")).await.expect("published");
    }
    totals(&mesh, "Counter", &targets, 2).await;
}
