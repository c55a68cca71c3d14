//! Measures the time from a token's `write` in the Rust SDK until a reader has it as a server-sent event.

use std::{sync::LazyLock, time::Duration};

use callboard::{
    ActionResult, ActorType, Call, Client, Connection, Context, Host, streams::StreamType,
};
use futures::future::try_join_all;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::TcpStream,
};

use crate::{
    driver::{Bench, process::Node, table::Row},
    error::Error,
    measure,
};

const REPLIES: StreamType = StreamType::new("Reply");
const MODEL: &str = "Model";
const STREAMS: u32 = 1_000;
/// The time between two tokens of a stream.
const PAUSE: Duration = Duration::from_millis(20);
/// The number of streams, one after another, whose first token is timed.
const FIRST_TOKENS: u32 = 200;
/// What precedes the time in a token's JSON.
const STAMP: &str = r#""writtenUs":"#;

pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let folder = tempfile::tempdir_in(bench.folder.path())?;
    let node = super::start_node(bench, &folder).await?;
    let connection = Connection::new(node.address());
    let host = Host::builder()
        .connection(connection.clone())
        .configure(|options| options.credits = 2 * STREAMS)
        .actor(ActorType::json(MODEL).action("answer", answer))
        .stream(REPLIES)
        .start()
        .map_err(failed)?;
    host.registered().await.map_err(failed)?;
    let client = Client::new(connection).map_err(failed)?;

    let mut first = Vec::new();
    for number in 0..FIRST_TOKENS {
        first.extend(reply(&node, &client, format!("first-{number}"), 1).await?);
    }

    let tokens = bench.scale.paced * 50;
    let before = node.cpu()?;
    let replies = (0..STREAMS).map(async |number| {
        // Replies start within one second.
        tokio::time::sleep(Duration::from_secs(1) * number / STREAMS).await;
        reply(&node, &client, format!("many-{number}"), tokens).await
    });
    let delays = try_join_all(replies).await?.concat();
    let node_us = (node.cpu()? - before).as_secs_f64() * 1e6 / delays.len() as f64;
    host.drain().await;
    node.stop().await?;
    Ok(vec![
        row("streams, first token", first, 20.0),
        row("streams, 1,000 at 50 tokens/s", delays, 250.0).with_node_us(Some(node_us)),
    ])
}

/// Writes tokens at a steady rate. Each carries the time at which it was due, so a late writer counts as a delay. For
/// the first token, this includes opening the stream.
async fn answer(ctx: &mut Context<()>, (key, tokens): (String, u32)) -> ActionResult {
    let begun = clock();
    let out = ctx.write_stream(REPLIES, &key).await?;
    for number in 0..tokens {
        let due = begun + PAUSE * number;
        if let Some(early) = due.checked_sub(clock()) {
            tokio::time::sleep(early).await;
        }
        out.write(&json!({ "writtenUs": due.as_micros() as u64, "text": " token" })).await?;
    }
    Ok(())
}

/// Follows a stream while a turn writes it. Returns the delay of each token, in microseconds.
async fn reply(node: &Node, client: &Client, key: String, tokens: u64) -> Result<Vec<u64>, Error> {
    let mut socket = TcpStream::connect(node.address()).await?;
    let request = format!(
        "GET /v1/default/Reply/{key}/read HTTP/1.1\r\nhost: localhost\r\naccept: text/event-stream\r\n\r\n"
    );
    socket.write_all(request.as_bytes()).await?;
    let mut lines = BufReader::new(socket).lines();
    while !next_line(&mut lines).await?.contains("absent") {}
    let call = Call::<()>::json(MODEL, &key, "answer", &(&key, tokens));
    let written = async { client.call(call.timeout(Duration::from_mins(5))).await.map_err(failed) };
    let read = tokio::spawn(read_delays(lines));
    written.await?;
    let delays = read.await.map_err(failed)??;
    if delays.len() as u64 != tokens {
        return Err(Error::failed(format!("{key} has {} of {tokens} tokens", delays.len())));
    }
    Ok(delays)
}

async fn read_delays(mut lines: Lines<BufReader<TcpStream>>) -> Result<Vec<u64>, Error> {
    let mut delays = Vec::new();
    loop {
        let line = next_line(&mut lines).await?;
        let now = clock().as_micros() as u64;
        for rest in line.split(STAMP).skip(1) {
            let digits = rest.split([',', '}']).next().unwrap_or_default();
            delays.push(now.saturating_sub(digits.parse().map_err(failed)?));
        }
        if line.contains(r#""ended""#) && !line.contains(r#""more":true"#) {
            return Ok(delays);
        }
    }
}

async fn next_line(lines: &mut Lines<BufReader<TcpStream>>) -> Result<String, Error> {
    let line = tokio::time::timeout(Duration::from_mins(1), lines.next_line()).await;
    line.map_err(failed)??.ok_or_else(|| Error::failed("a reader was disconnected"))
}

/// Returns the time since its first call.
fn clock() -> Duration {
    static START: LazyLock<std::time::Instant> = LazyLock::new(measure::now);
    let start = *START;
    measure::now() - start
}

fn row(name: &str, mut delays_us: Vec<u64>, most_ms: f64) -> Row {
    delays_us.sort_unstable();
    let [p50, p99] = [50, 99].map(|percent| delays_us[delays_us.len() * percent / 100] as f64);
    let row = Row::figure(name, format!("p99 {:.1} ms", p99 / 1e3));
    let row = row.with_target(format!("≤ {most_ms} ms"), p99 / 1e3 <= most_ms);
    Row { p50_us: Some(p50), p99_us: Some(p99), ..row }
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn failed(error: impl ToString) -> Error {
    Error::failed(error.to_string())
}
