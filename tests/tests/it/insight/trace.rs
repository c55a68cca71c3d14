//! Tests live traces: their filters, contents and limits.

use callboard_proto::control::v1::{
    EndedTurn, TraceTurnsRequest, TraceTurnsResponse, TracedValue,
    insight_service_client::InsightServiceClient,
};
use callboard_tests::local::{LocalNode, caller::call, host::counter};
use callboard_types::limits;
use tonic::{Code, Status, Streaming, transport::Channel};

use super::{add, counters, crash, until};

/// Returns a request to trace `Counter`, with time and rate limits that the tests do not reach.
pub(super) fn of_counters() -> TraceTurnsRequest {
    TraceTurnsRequest {
        r#type: "Counter".into(),
        rate: 1_000,
        lasts_ms: 300_000,
        ..Default::default()
    }
}

pub(super) async fn begin(
    channel: Channel,
    asked: TraceTurnsRequest,
) -> Result<Streaming<TraceTurnsResponse>, Status> {
    let mut trace = InsightServiceClient::new(channel).trace_turns(asked).await?.into_inner();
    assert_eq!(trace.message().await?, Some(TraceTurnsResponse::default()));
    Ok(trace)
}

pub(super) async fn to_its_end(mut trace: Streaming<TraceTurnsResponse>) -> Vec<EndedTurn> {
    let mut turns = Vec::new();
    while let Some(message) = trace.message().await.expect("it ends well") {
        turns.extend(message.turns);
    }
    turns
}

fn json(value: Option<&TracedValue>) -> &str {
    value.map_or("none", |value| if value.cut { "cut" } else { &value.json })
}

#[tokio::test]
async fn a_trace_shows_the_turns_that_it_asks_for_in_order_and_ends_at_its_count() {
    let node = LocalNode::start().await;
    node.host(counters()).await.answer_all(counter);
    let one = TraceTurnsRequest {
        key: "a".into(),
        values: true,
        value_bytes: 3,
        count: 3,
        ..of_counters()
    };
    let reads = TraceTurnsRequest { action: "total".into(), count: 1, ..of_counters() };
    let one = begin(node.channel().await, one).await.expect("begun");
    let reads = begin(node.channel().await, reads).await.expect("begun");
    let stream = node.caller().await.stream().await;
    let total = call("Counter", "a", "total", "0");
    stream
        .send(vec![
            (1, add("b", "9")),
            (2, add("a", "2")),
            (3, total),
            (4, add("a", "1000")),
            (5, add("a", "1")),
        ])
        .await;
    let turns = to_its_end(one).await;
    let shown = turns.iter().map(|it| {
        [&it.argument, &it.reply, &it.state_before, &it.state_after].map(|it| json(it.as_ref()))
    });
    let expected = [["2", "2", "none", "2"], ["0", "2", "2", "2"], ["cut", "cut", "2", "cut"]];
    assert_eq!(shown.collect::<Vec<_>>(), expected);
    assert!(turns[0].commit_micros > 0 && turns[0].host_micros > 0, "{:?}", turns[0]);
    let read = to_its_end(reads).await;
    assert_eq!((read.len(), read[0].action.as_str(), &read[0].reply), (1, "total", &None));
}

#[tokio::test]
async fn a_trace_can_select_errors_or_slow_turns() {
    let node = LocalNode::start().await;
    let mut host = node.host(counters()).await;
    let caller = node.caller().await;
    let errors = TraceTurnsRequest { errors: true, count: 1, ..of_counters() };
    let slow = |micros, lasts_ms| TraceTurnsRequest {
        slower_than_micros: micros,
        count: 1,
        lasts_ms,
        ..of_counters()
    };
    let errors = begin(node.channel().await, errors).await.expect("begun");
    let any = begin(node.channel().await, slow(1, 300_000)).await.expect("begun");
    let none = begin(node.channel().await, slow(600_000_000, 2_000)).await.expect("begun");
    for key in ["good", "bad"] {
        let (_, ()) = tokio::join!(caller.invoke(add(key, "1")), async {
            let turn = host.turn().await;
            match key {
                "good" => host.reply(&turn, "1", Some("1")).await,
                _ => crash(&host, &turn, "no", "at bank.py:3").await,
            }
        });
    }
    let keys = |turns: &[EndedTurn]| {
        turns.iter().filter_map(|it| Some(it.actor.clone()?.key)).collect::<Vec<_>>()
    };
    let failed = to_its_end(errors).await;
    assert_eq!(
        (keys(&failed), failed[0].stack_trace.as_str()),
        (vec!["bad".to_owned()], "at bank.py:3")
    );
    assert_eq!(keys(&to_its_end(any).await), ["good"]);
    assert_eq!(to_its_end(none).await, [], "it ends at its time");
}

#[tokio::test]
async fn turns_over_the_rate_limit_are_counted_as_dropped() {
    let node = LocalNode::start().await;
    node.host(counters()).await.answer_all(counter);
    let asked = TraceTurnsRequest { rate: 1, count: 1_000, ..of_counters() };
    let mut trace = begin(node.channel().await, asked).await.expect("begun");
    let stream = node.caller().await.stream().await;
    stream.send((0..400).map(|number| (number, add("a", "1"))).collect()).await;
    let mut shown = 0;
    let mut dropped = 0;
    while shown + dropped < 400 {
        let message = trace.message().await.expect("it goes on").expect("it goes on");
        (shown, dropped) = (shown + message.turns.len() as u64, dropped + message.dropped);
    }
    assert!(shown > 0 && dropped > 0 && shown + dropped == 400, "{shown} and {dropped}");
}

#[tokio::test]
async fn traces_per_node_are_limited_and_a_closed_trace_frees_its_slot() {
    let node = LocalNode::start().await;
    let _host = node.host(counters()).await;
    let channel = node.channel().await;
    let over = begin(channel.clone(), TraceTurnsRequest { rate: 1_001, ..of_counters() }).await;
    assert!(over.expect_err("refused").message().contains("at most 1000"));
    let mut traces = Vec::new();
    for _ in 0..limits::TRACES_MAX {
        traces.push(begin(channel.clone(), of_counters()).await.expect("begun"));
    }
    let refused =
        begin(channel.clone(), of_counters()).await.expect_err("the trace limit is reached");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    traces.pop();
    until("a trace slot is free", async || begin(channel.clone(), of_counters()).await.ok()).await;
}
