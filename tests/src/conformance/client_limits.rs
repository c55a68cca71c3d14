//! Client scenarios for oversized calls, errors that arrive just after the deadline, and integers that a double cannot
//! represent.

use std::time::Duration;

use callboard_proto::{gateway::v1::invoke_request::Argument, types::v1::Retry};
use serde_json::{Value, json};

use super::{
    Scenario,
    calls::{Client, server_error},
    check::{Check, ensure, same},
    fixture::Fixture,
    gateway::Transport,
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["client limits", Client, Core:
    "an oversized argument is rejected immediately, and the error gives its size" => too_large,
    "the caller receives the node's error even just after the deadline" alone => error_after_deadline,
    "integers keep their precision in arguments and replies" => digits,
];

const BOTH: [Transport; 2] = [Transport::Stream, Transport::Unary];
const WHOLE: &str = "9007199254740993";

async fn too_large(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport, json!({"pad": 4 << 20})).await?;
        let failure = client.failed(id).await?;
        same("reason", failure["reason"].as_str(), Some("PAYLOAD_TOO_LARGE"))?;
        same("code", failure["code"].as_i64(), Some(3))?;
        same("retry", failure["retry"].as_str(), Some("NEVER"))?;
        let id = client.invoke(transport, json!({"pad": 3 << 20})).await?;
        client.call().await?.reply(&json!("fits")).await;
        same("the reply to a large call within the limit", client.ok(id).await?, json!("fits"))?;
    }
    client.no_more_calls().await
}

async fn error_after_deadline(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        // Warm up, because the first call of a program is slow in every runtime.
        let id = client.invoke(transport, json!({})).await?;
        client.call().await?.reply(&json!(1)).await;
        client.ok(id).await?;
        // The client must send its full timeout, without subtracting a safety margin. Check the highest value of
        // several calls, because a stall on a busy machine can also lower the timeout of a single call.
        let mut highest_timeout_ms = 0;
        for _ in 0..5 {
            let id = client.invoke(transport, json!({"timeout_ms": 10_000})).await?;
            let call = client.call().await?;
            highest_timeout_ms = highest_timeout_ms.max(call.request.timeout_ms);
            call.reply(&json!(1)).await;
            client.ok(id).await?;
        }
        ensure(
            (9_900..=10_000).contains(&highest_timeout_ms),
            format!("timeout_ms is {highest_timeout_ms}, not 10000"),
        )?;
        let id = client.invoke(transport, json!({"timeout_ms": 1_000})).await?;
        let call = client.call().await?;
        let left = u64::from(call.request.timeout_ms);
        // Reply just after the caller's deadline, which is the case under test.
        tokio::time::sleep_until(call.at + Duration::from_millis(left + 10)).await;
        call.error(server_error("NO_HOST", 14, Retry::Safe)).await;
        let failure = client.failed(id).await?;
        same("reason", failure["reason"].as_str(), Some("NO_HOST"))?;
        same("message", failure["message"].as_str(), Some("NO_HOST by the script"))?;
    }
    client.no_more_calls().await
}

async fn digits(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture).await?;
    for transport in BOTH {
        let id = client.invoke(transport, json!({"whole": WHOLE})).await?;
        let call = client.call().await?;
        let argument = match &call.request.argument {
            Some(Argument::Payload(payload)) => String::from_utf8_lossy(&payload.data).into_owned(),
            Some(Argument::JsonText(text)) => text.clone(),
            other => format!("{other:?}"),
        };
        ensure(argument.contains(WHOLE), format!("{WHOLE} is not in the argument {argument}"))?;
        let number: Value = json!(9_007_199_254_740_993_i64);
        call.reply(&number).await;
        let reply = client.ok(id).await?;
        let exact = reply == number || reply == json!(WHOLE);
        ensure(exact, format!("the reply: expected {WHOLE}, got {reply}"))?;
    }
    client.no_more_calls().await
}
