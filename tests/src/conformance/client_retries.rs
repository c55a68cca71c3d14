//! Scenarios for when a client must and must not retry a call. They cover both transports.

use std::time::Duration;

use tokio::time::Instant;

use callboard_proto::types::v1::Retry;
use serde_json::json;

use super::{
    Scenario,
    calls::{Client, server_error},
    check::{Check, ensure, same},
    fixture::{Fixture, START_TIMEOUT},
    gateway::{IncomingCall, Transport},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["client retries", Client, Core:
    "RETRY_SAFE and RETRY_SAME_ID are retried with the same id" => retried,
    "RETRY_NEVER is not retried" => never,
    "a retry waits for retry_after_ms and reports the call's age" alone => retry_after,
    "retries back off" alone => backs_off,
    "the deadline bounds the retries" alone => deadline,
    "a retry_after_ms beyond the deadline ends the call early" => beyond_deadline,
    "a call is retried with the same id after the connection breaks" => broken,
    "a call is retried with the same id after the server crashes" => crashed,
    "a call to an unreachable server fails at the deadline" alone => unreachable,
    "a cancelled call is not retried" => cancelled,
];

const BOTH: [Transport; 2] = [Transport::Stream, Transport::Unary];

/// Returns the fields that must be identical in every attempt of a call.
fn identity(call: &IncomingCall) -> (String, i64) {
    (call.request.request_id.clone(), call.request.created_at_ms)
}

async fn retried(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    let reasons = [
        ("MAILBOX_FULL", 8, Retry::Safe),
        ("SYSTEM_OVER_QUOTA", 8, Retry::Safe),
        ("OUTCOME_UNKNOWN", 14, Retry::SameId),
        ("NO_HOST", 14, Retry::Safe),
        ("TURN_ABANDONED", 10, Retry::SameId),
        ("LEASE_LOST", 14, Retry::SameId),
        ("NOT_OWNER", 14, Retry::Safe),
        ("DESCRIPTOR_CHANGED", 14, Retry::Safe),
    ];
    for transport in BOTH {
        for key in [json!({}), json!({"idempotency_key": format!("mine {}", transport.name())})] {
            let id = client.invoke(transport, key).await?;
            let mut first = None;
            for (reason, code, retry) in reasons {
                let call = client.call().await?;
                let expected = first.get_or_insert_with(|| identity(&call)).clone();
                same("request id and created_at_ms", identity(&call), expected)?;
                same("transport", call.transport, transport)?;
                call.error(server_error(reason, code, retry)).await;
            }
            let last = client.call().await?;
            same("request id and created_at_ms", Some(identity(&last)), first)?;
            last.reply(&json!("done")).await;
            same("the reply", client.ok(id).await?, json!("done"))?;
        }
    }
    client.no_more_calls().await
}

async fn never(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        for retry in [Retry::Never, Retry::Unspecified] {
            let id = client.invoke(transport, json!({})).await?;
            // Other gRPC clients would retry this code, but only the `retry` field may decide.
            client.call().await?.error(server_error("SCRIPTED", 8, retry)).await;
            let failure = client.failed(id).await?;
            same("reason", failure["reason"].as_str(), Some("SCRIPTED"))?;
        }
    }
    client.no_more_calls().await
}

async fn retry_after(fixture: Fixture) -> Check {
    const AFTER: Duration = Duration::from_millis(900);
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport, json!({})).await?;
        let mut error = server_error("MAILBOX_FULL", 8, Retry::Safe);
        error.retry_after_ms = u32::try_from(AFTER.as_millis()).unwrap_or(u32::MAX);
        let call = client.call().await?;
        let start = Instant::now();
        call.error(error).await;
        let call = client.call().await?;
        let waited = call.at.duration_since(start);
        let least = AFTER - Duration::from_millis(5);
        ensure(waited >= least, format!("retried after {waited:?}"))?;
        let age = call.request.age_ms.map(Duration::from_millis);
        ensure(age >= Some(least), format!("age_ms is {age:?} after {waited:?}"))?;
        call.reply(&json!(1)).await;
        client.ok(id).await?;
    }
    Ok(())
}

async fn backs_off(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport, json!({})).await?;
        let mut call = client.call().await?;
        let start = call.at;
        for attempt in 1.. {
            let elapsed = call.at.duration_since(start);
            if elapsed > Duration::from_secs(2) {
                break;
            }
            // Without backoff, thousands of attempts would fit into two seconds.
            ensure(attempt < 200, format!("{attempt} attempts in {elapsed:?}"))?;
            call.error(server_error("NO_HOST", 14, Retry::Safe)).await;
            call = client.call().await?;
        }
        call.reply(&json!(1)).await;
        client.ok(id).await?;
    }
    Ok(())
}

async fn deadline(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        // Warm up with one call, because the program takes seconds to start on a busy machine.
        let id = client.invoke(transport, json!({})).await?;
        // Skip a late attempt from the previous round.
        let first = loop {
            let call = client.call().await?;
            if call.transport == transport {
                break call;
            }
        };
        first.reply(&json!(1)).await;
        client.ok(id).await?;
        let start = Instant::now();
        let id = client.invoke(transport, json!({"timeout_ms": 1000})).await?;
        let mut allowed = u32::MAX;
        let failure = loop {
            tokio::select! {
                call = client.server.events.recv() => {
                    if let Some(super::gateway::Event::Call(call)) = call && call.transport == transport {
                        let timeout = call.request.timeout_ms;
                        ensure(timeout <= allowed && timeout <= 1000, "timeout_ms grew in a retry")?;
                        allowed = timeout;
                        call.error(server_error("NO_HOST", 14, Retry::Safe)).await;
                    }
                }
                result = client.program.result() => break result?,
            }
        };
        same("the command", failure["id"].as_u64(), Some(id))?;
        let reason = failure["error"]["reason"].as_str().unwrap_or_default();
        let honest = ["NO_HOST", "DEADLINE_EXCEEDED"].contains(&reason);
        ensure(
            honest,
            format!("unexpected result of a call whose attempts all failed: {failure}"),
        )?;
        let waited = start.elapsed();
        ensure(waited < Duration::from_secs(5), format!("ended after {waited:?}"))?;
    }
    // The last attempt may arrive after the result was printed, so do not check for extra calls.
    client.program.no_more_commands();
    let status = client.program.wait_for_exit(START_TIMEOUT).await?;
    ensure(status.success(), format!("the client program exited with {status}"))
}

async fn beyond_deadline(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        // Warm up with one call, so that the program's startup time does not affect the next call.
        let id = client.invoke(transport, json!({})).await?;
        client.call().await?.reply(&json!(1)).await;
        client.ok(id).await?;
        let id = client.invoke(transport, json!({"timeout_ms": 4000})).await?;
        let mut error = server_error("MAILBOX_FULL", 8, Retry::Safe);
        error.retry_after_ms = 60_000;
        client.call().await?.error(error).await;
        let failure = client.failed(id).await?;
        let reason = failure["reason"].as_str().unwrap_or_default();
        let honest = ["MAILBOX_FULL", "DEADLINE_EXCEEDED"].contains(&reason);
        ensure(honest, format!("the result: {failure}"))?;
    }
    client.no_more_calls().await
}

async fn broken(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        let ids = [
            client.invoke(transport, json!({"key": "a"})).await?,
            client.invoke(transport, json!({"key": "b"})).await?,
        ];
        let key = |call: &IncomingCall| call.request.actor.clone().unwrap_or_default().key;
        let mut first = vec![client.call().await?, client.call().await?];
        first.sort_by_key(key);
        let before: Vec<_> = first.iter().map(identity).collect();
        for call in first {
            call.break_connection().await;
        }
        let mut second = vec![client.call().await?, client.call().await?];
        second.sort_by_key(key);
        let after: Vec<_> = second.iter().map(identity).collect();
        same("request ids and created_at_ms", after, before)?;
        for (call, id) in second.into_iter().zip(ids) {
            call.reply(&json!(id)).await;
            same("the reply", client.ok(id).await?, json!(id))?;
        }
    }
    client.no_more_calls().await
}

async fn crashed(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport, json!({})).await?;
        let held = client.call().await?;
        let before = identity(&held);
        client.server.restart().await?;
        let call = client.call().await?;
        same("request id and created_at_ms", identity(&call), before)?;
        call.reply(&json!("back")).await;
        same("the reply", client.ok(id).await?, json!("back"))?;
    }
    Ok(())
}

async fn unreachable(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    client.server.kill();
    for transport in BOTH {
        let start = Instant::now();
        let id = client.invoke(transport, json!({"timeout_ms": 1500})).await?;
        let failure = client.failed(id).await?;
        same("reason", failure["reason"].as_str(), Some("DEADLINE_EXCEEDED"))?;
        same("code", failure["code"].as_i64(), Some(4))?;
        let waited = start.elapsed();
        // The limit is generous, because the first command's time includes the program's startup.
        ensure(waited < Duration::from_secs(12), format!("ended after {waited:?}"))?;
        ensure(waited >= Duration::from_millis(1400), format!("gave up after {waited:?}"))?;
    }
    Ok(())
}

async fn cancelled(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport, json!({})).await?;
        let mut error = server_error("MAILBOX_FULL", 8, Retry::Safe);
        error.retry_after_ms = 8_000;
        client.call().await?.error(error).await;
        client.program.commands(&[json!({"op": "cancel", "id": id})]).await?;
        let failure = client.failed(id).await?;
        same("reason", failure["reason"].as_str(), Some("CANCELLED"))?;
    }
    client.no_more_calls().await
}
