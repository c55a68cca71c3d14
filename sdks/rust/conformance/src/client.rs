//! The client program: reads commands from standard input, and prints their results.

use std::{collections::HashMap, mem, time::UNIX_EPOCH};

use callboard::{
    ActionResult, Client, ClientOptions, Code, Error, Event, Metadata, PayloadExt, Result,
    Transport,
};
use futures::{
    TryStreamExt,
    future::{AbortHandle, abortable},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader, stdin},
    task::JoinSet,
};

use crate::{actor_json, management, plain::Outgoing};

pub(crate) async fn run() -> ActionResult {
    let stream = Client::from_env()?;
    let unary = Client::new(ClientOptions { transport: Transport::Unary, ..Default::default() })?;
    let mut tasks = JoinSet::new();
    let mut running = HashMap::<Value, AbortHandle>::new();
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let mut command: Value = serde_json::from_str(&line)?;
        let id = command["id"].clone();
        if command["op"] == "cancel" {
            running.get(&id).inspect(|command| command.abort());
            continue;
        }
        if let Some(letters) = command["pad"].as_u64() {
            command["argument"]["pad"] = "x".repeat(letters.try_into()?).into();
        }
        if let Some(digits) = command["whole"].as_str() {
            command["argument"]["whole"] = digits.parse::<i64>()?.into();
        }
        let client = if command["transport"] == "unary" { &unary } else { &stream };
        let outgoing = serde_json::from_value(command.clone())?;
        let (work, handle) = abortable(execute(client.clone(), command, outgoing));
        running.insert(id.clone(), handle);
        tasks.spawn(async move {
            let cancelled = |_| Err(Error::platform(Code::Cancelled, "CANCELLED", "dropped"));
            match work.await.unwrap_or_else(cancelled) {
                Ok(value) => print(&id, "ok", &value),
                Err(error) => print(&id, "error", &error_json(&error)),
            }
        });
    }
    tasks.join_all().await;
    Ok(())
}

async fn execute(client: Client, command: Value, outgoing: Outgoing) -> Result<Value> {
    match command["op"].as_str().unwrap_or_default() {
        "invoke" => {
            let mut reply = client.call_with_details(outgoing.call()).await?;
            print_metadata(&command["id"], &mut reply.metadata);
            Ok(reply.value)
        }
        "send" => {
            let sent = client.send(outgoing.call::<()>()).await?;
            Ok(
                json!({"request_id": sent.request_id, "durable": sent.durable, "schedule": sent.schedule}),
            )
        }
        "publish" => {
            let published = client.publish(outgoing.message()).await?;
            Ok(json!({"request_id": published.request_id, "types": published.types}))
        }
        "stream" => stream(&client, &command, outgoing).await,
        "subscribe" => subscribe(&client, &command).await,
        op => management::execute(client.raw(), op, &command).await,
    }
}

async fn stream(client: &Client, command: &Value, outgoing: Outgoing) -> Result<Value> {
    let mut replies = client.stream(outgoing.call()).await?;
    for _ in 0..command["take"].as_u64().unwrap_or(u64::MAX) {
        let message = replies.try_next().await?;
        print_metadata(&command["id"], &mut replies.metadata);
        let Some(message) = message else { break };
        print(&command["id"], "message", &message);
    }
    Ok(Value::Null)
}

async fn subscribe(client: &Client, command: &Value) -> Result<Value> {
    let channels = command["channels"].as_array().into_iter().flatten();
    let channels: Vec<_> = channels.filter_map(Value::as_str).collect();
    let mut events = client.subscribe(&channels).await?;
    while let Some(event) = events.try_next().await? {
        match event {
            Event::Missed(count) => print(&command["id"], "missed", &count.into()),
            Event::Message(message) => {
                let published = message.published_at.duration_since(UNIX_EPOCH).unwrap_or_default();
                let message = json!({
                    "channel": message.channel, "id": message.id, "metadata": message.metadata,
                    "message": message.payload.json::<Value>()?,
                    "source": actor_json(message.source.as_ref()), "published_at_ms": published.as_millis(),
                });
                print(&command["id"], "message", &message);
            }
        }
    }
    Ok(Value::Null)
}

fn error_json(error: &Error) -> Value {
    json!({
        "reason": error.reason(), "code": error.code() as i32, "message": error.message(),
        "retry": error.retry().as_str_name().trim_start_matches("RETRY_"), "from_actor": error.is_from_actor(),
        "metadata": error.metadata(), "reply_metadata": error.reply_metadata(),
    })
}

fn print_metadata(id: &Value, metadata: &mut Metadata) {
    if !metadata.is_empty() {
        print(id, "reply_metadata", &json!(mem::take(metadata)));
    }
}

fn print(id: &Value, kind: &str, value: &Value) {
    println!("{}", json!({"id": id, kind: value}));
}
