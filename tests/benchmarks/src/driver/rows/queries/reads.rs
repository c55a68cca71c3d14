//! Measures the latency of queries and of live queries.

use std::time::Duration;

use callboard_proto::{
    gateway::v1::{
        InvokeRequest, InvokeResponse, StreamActionRequest, StreamActionResponse,
        gateway_service_client::GatewayServiceClient, invoke_request::Argument,
        invoke_response::Reply, stream_action_response::Item,
    },
    types::v1::ActorId,
};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tonic::Streaming;

use super::{Auction, BY_END, BY_PRICE, Lot, QUERY, timestamp};
use crate::{
    driver::{
        Bench,
        rounds::{Series, Target, interleave},
        table::{Row, thousands},
    },
    error::Error,
    host::actors::{self, ADD, DURABLE},
    measure, wire,
};

/// The number of pages that one round reads.
const PAGES: usize = 200;
/// The smallest store in which every measured page is full.
const LOTS_MIN: u64 = 1_000;
/// The open lot with the highest price among [`LOTS_MIN`] lots. Every subscriber sees it.
const TOP_LOT: u64 = 996;
/// The number of writes in one round of the live row.
const WRITES: usize = 5;
/// The pause before each write, so that the node has finished with the previous change.
const WRITE_PAUSE: Duration = Duration::from_millis(300);
const STREAMS_PER_CONNECTION: usize = 10;
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads pages of 100 whole states from random places in a store, and in a larger store.
pub(crate) async fn page(bench: &Bench) -> Result<Vec<Row>, Error> {
    let counts = [bench.scale.actors, bench.scale.stored].map(|count| count.max(LOTS_MIN));
    let mut auctions = Vec::new();
    let mut builds = Vec::new();
    for count in counts {
        let mut auction = Auction::start(bench, count).await?;
        builds.push(auction.host(Some(BY_END)).await?);
        auctions.push(auction);
    }
    let sample = async |at: usize| read_pages(&auctions[at], counts[at]).await;
    let samples = interleave(bench.rounds, counts.len(), sample).await?;
    Auction::stop_all(auctions).await?;
    let mut rows = Vec::new();
    for ((count, took), samples) in counts.into_iter().zip(builds).zip(&samples) {
        let name = format!("query-page, {} actors", thousands(count as f64));
        rows.extend([
            Row::figure(name, format!("indexed in {took:.1?}")),
            Series::of(samples, |it| it.0).row(
                "  page of 100, p50",
                "ms",
                Some(Target::AtMost(10.0)),
            ),
            Series::of(samples, |it| it.1).row("  page of 100, p99", "ms", None),
        ]);
    }
    let ratios = Series::ratios(&samples[1], &samples[0], |it| it.0);
    rows.push(ratios.row("large store over small: p50", "x", Some(Target::AtMost(1.1))));
    Ok(rows)
}

/// Returns the p50 and the p99 in milliseconds.
async fn read_pages(auction: &Auction, lots: u64) -> Result<(f64, f64), Error> {
    let mut gateway = auction.gateway();
    let mut times = Vec::new();
    for _ in 0..PAGES {
        let request = query(&timestamp(rand::random_range(0..lots - LOTS_MIN / 2)).into());
        let begun = measure::now();
        let reply = gateway.invoke(request).await?.into_inner();
        times.push(begun.elapsed().as_secs_f64() * 1e3);
        let page: Value = serde_json::from_str(&text(reply))?;
        if page["rows"].as_array().map(Vec::len) != Some(100) {
            return Err(Error::failed("a page did not have 100 rows"));
        }
    }
    times.sort_by(f64::total_cmp);
    Ok((times[PAGES / 2], times[PAGES * 99 / 100]))
}

/// Measures the time from sending a write until the last subscriber has the change.
pub(crate) async fn live(bench: &Bench) -> Result<Vec<Row>, Error> {
    let variants = [
        ("1 subscriber", 1, 1),
        ("1,000 subscribers of one query", 1_000, 1),
        ("1,000 different queries", 1_000, 1_000),
    ];
    let mut auction = Auction::start(bench, LOTS_MIN).await?;
    auction.host(Some(BY_PRICE)).await?;
    let sample = async |at: usize| deliver(&auction, variants[at].1, variants[at].2).await;
    let samples = interleave(bench.rounds, variants.len(), sample).await?;
    auction.node.stop().await?;
    let mut rows = Vec::new();
    for ((name, subscribers, _), times) in variants.into_iter().zip(&samples) {
        let target = Some(Target::AtMost(250.0));
        rows.push(Series::of(times, |ms| *ms).row(format!("query-live, {name}"), "ms", target));
        if subscribers > 1 {
            rows.push(Series::ratios(times, &samples[0], |ms| *ms).row(
                "  over 1 subscriber",
                "x",
                None,
            ));
        }
    }
    Ok(rows)
}

/// Returns the median of a round, in milliseconds. The subscribers use `queries` different parameter values.
async fn deliver(auction: &Auction, subscribers: usize, queries: usize) -> Result<f64, Error> {
    let subscribe = async |first: usize| {
        let mut gateway = GatewayServiceClient::new(wire::connect(auction.node.address()).await?);
        let mut streams = Vec::new();
        for number in (first..subscribers).take(STREAMS_PER_CONNECTION) {
            let call = Some(query(&(number % queries).into()));
            let mut stream =
                gateway.stream_action(StreamActionRequest { call }).await?.into_inner();
            receive(&mut stream, "rows").await?;
            streams.push(stream);
        }
        Ok::<_, Error>(streams)
    };
    let mut connections =
        try_join_all((0..subscribers).step_by(STREAMS_PER_CONNECTION).map(&subscribe)).await?;
    let mut times = Vec::new();
    for _ in 0..WRITES {
        sleep(WRITE_PAUSE).await;
        let begun = measure::now();
        let reply = auction.gateway().invoke(actors::call(DURABLE, TOP_LOT, ADD)).await?;
        let bids = serde_json::from_str::<Value>(&text(reply.into_inner()))?["bid"].as_u64();
        let price = Lot { number: TOP_LOT, bids: bids.unwrap_or(0) }.price();
        for stream in connections.iter_mut().flatten() {
            receive(stream, &price).await?;
        }
        times.push(begun.elapsed());
    }
    Ok(Series::of(times, |time| time.as_secs_f64() * 1e3).median())
}

/// Waits for the next message, which must contain `expected`.
pub(crate) async fn receive(
    stream: &mut Streaming<StreamActionResponse>,
    expected: &str,
) -> Result<(), Error> {
    let next = timeout(MESSAGE_TIMEOUT, stream.message()).await.unwrap_or(Ok(None))?;
    if let Some(Item::Message(message)) = next.and_then(|next| next.item)
        && text(message).contains(expected)
    {
        return Ok(());
    }
    Err(Error::failed(format!("a subscriber did not receive {expected}")))
}

fn query(start: &Value) -> InvokeRequest {
    InvokeRequest {
        actor: Some(ActorId { r#type: DURABLE.into(), ..ActorId::default() }),
        action: QUERY.into(),
        argument: Some(Argument::JsonText(json!({ "start": start }).to_string())),
        ..InvokeRequest::default()
    }
}

pub(crate) fn text(response: InvokeResponse) -> String {
    match response.reply {
        Some(Reply::JsonText(text)) => text,
        Some(Reply::Payload(payload)) => String::from_utf8_lossy(&payload.data).into_owned(),
        Some(Reply::Json(_)) | None => String::new(),
    }
}
