//! Client scenarios for streaming actions and reply metadata.

use callboard_proto::{
    gateway::v1::InvokeResponse,
    types::v1::{CallError, Retry},
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    Scenario,
    action_stream::{IncomingStream, entries},
    calls::{Client, server_error},
    check::{Check, Failure, ensure, same},
    fixture::Fixture,
    gateway::{Event, Transport, status},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["client streaming", Client, Streaming:
    "messages are delivered as they arrive, with their metadata" => incremental_delivery,
    "a reader that stops early cancels its call" => early_cancel,
    "a stream is retried only before its first message" => retries,
    "callers can read the metadata of replies and errors" => metadata,
];

async fn open(client: &mut Client, mut more: Value) -> Result<(u64, IncomingStream), Failure> {
    more["op"] = json!("stream");
    let id = client.invoke(Transport::Stream, more).await?;
    Ok((id, attempt(client).await?))
}

async fn attempt(client: &mut Client) -> Result<IncomingStream, Failure> {
    match client.event().await? {
        Event::Stream(stream) => Ok(*stream),
        other => Err(Failure(format!("expected a call over StreamAction, got {other:?}"))),
    }
}

/// Checks that the next output line of command `id` consists of the given field and value.
async fn expect_line(client: &mut Client, id: u64, field: &str, value: Value) -> Check {
    same("the next line", client.outcome(id).await?, json!({"id": id, field: value}))
}

async fn incremental_delivery(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    let (id, stream) = open(&mut client, json!({"metadata": {"a": "b"}})).await?;
    same("the action", stream.request.action.as_str(), "add")?;
    same("the metadata", &stream.request.metadata, &entries(&[("a", "b")]))?;
    stream.message(&json!(1), &[("first", "yes")]).await;
    expect_line(&mut client, id, "reply_metadata", json!({"first": "yes"})).await?;
    expect_line(&mut client, id, "message", json!(1)).await?;
    stream.message(&json!(2), &[]).await;
    stream.end(&[("last", "yes")]).await;
    expect_line(&mut client, id, "message", json!(2)).await?;
    expect_line(&mut client, id, "reply_metadata", json!({"last": "yes"})).await?;
    client.ok(id).await?;

    let (id, empty) = open(&mut client, json!({"timeout_ms": 90_000})).await?;
    let timeout = empty.request.timeout_ms;
    ensure((30_001..=90_000).contains(&timeout), format!("timeout_ms {timeout}"))?;
    empty.end(&[]).await;
    client.ok(id).await?;
    client.no_more_calls().await
}

async fn early_cancel(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    let (id, stream) = open(&mut client, json!({"take": 1})).await?;
    stream.message(&json!(1), &[]).await;
    expect_line(&mut client, id, "message", json!(1)).await?;
    client.ok(id).await?;
    stream.wait_for_cancel().await?;
    for messages in 0..=1 {
        let (id, stream) = open(&mut client, json!({})).await?;
        for n in 0..messages {
            stream.message(&json!(n), &[]).await;
            expect_line(&mut client, id, "message", json!(n)).await?;
        }
        client.program.commands(&[json!({"op": "cancel", "id": id})]).await?;
        same("reason", client.failed(id).await?["reason"].as_str(), Some("CANCELLED"))?;
        stream.wait_for_cancel().await?;
    }
    client.no_more_calls().await
}

async fn retries(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    let busy = || status(&server_error("MAILBOX_FULL", 8, Retry::Safe));
    let (id, mut stream) = open(&mut client, json!({})).await?;
    let request_id = stream.request.request_id.clone();
    for failure in [busy(), Status::unavailable("the connection broke")] {
        stream.fail(failure).await;
        stream = attempt(&mut client).await?;
        same("the request id", &stream.request.request_id, &request_id)?;
    }
    // Send the messages and the error together, to check that the error does not overtake them.
    for n in 1..=40 {
        stream.message(&json!(n), &[]).await;
    }
    stream.fail(busy()).await;
    for n in 1..=40 {
        expect_line(&mut client, id, "message", json!(n)).await?;
    }
    same("reason", client.failed(id).await?["reason"].as_str(), Some("MAILBOX_FULL"))?;

    // Without the end item, the client cannot know whether the turn committed.
    let (id, stream) = open(&mut client, json!({})).await?;
    stream.message(&json!(1), &[]).await;
    drop(stream);
    expect_line(&mut client, id, "message", json!(1)).await?;
    same("reason", client.failed(id).await?["reason"].as_str(), Some("CONNECTION_LOST"))?;
    client.no_more_calls().await
}

async fn metadata(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    let attached = entries(&[("etag", "7")]);
    let refusal = CallError {
        from_actor: true,
        reply_metadata: attached.clone(),
        ..server_error("STALE", 9, Retry::Never)
    };
    for transport in [Transport::Stream, Transport::Unary] {
        let id = client.invoke(transport, json!({})).await?;
        let response = InvokeResponse { metadata: attached.clone(), ..Default::default() };
        client.call().await?.respond(Ok(response)).await;
        expect_line(&mut client, id, "reply_metadata", json!(attached)).await?;
        client.ok(id).await?;
    }
    // Test only the stream transport, because a gRPC status cannot carry reply metadata.
    let id = client.invoke(Transport::Stream, json!({})).await?;
    client.call().await?.error(refusal).await;
    let error = client.failed(id).await?;
    same("the error's reply metadata", &error["reply_metadata"], &json!(attached))?;
    same("the error's own metadata", &error["metadata"], &json!({}))?;
    client.no_more_calls().await
}
