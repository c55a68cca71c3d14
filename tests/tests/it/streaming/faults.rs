//! Tests interrupted streams. Each must end with an error, without repeating or skipping a message.

use std::time::Duration;

use callboard_proto::host::v1::{TurnResult, node_frame::Frame as NodeFrame, turn_result::Outcome};
use callboard_tests::local::host::result;
use callboard_types::shard_of;

use super::*;

/// Waits until the node cancels the turn, and confirms the cancellation as an SDK does.
async fn cancelled(host: &mut ScriptedHost, turn: &Turn) {
    while !matches!(host.next().await.expect("the session goes on"), NodeFrame::Cancel(_)) {}
    let outcome = Some(Outcome::Cancelled(Default::default()));
    let result = TurnResult { turn_id: turn.turn_id, outcome, ..TurnResult::default() };
    host.send(vec![Frame::Result(result)]).await;
}

/// Checks that a retry streams from the start, and is the first turn to commit.
async fn assert_retry_starts_over(fixture: &Fixture, request: &InvokeRequest) {
    let (messages, end) = fixture.read(request).await.rest().await;
    assert_eq!(end.expect("committed").revision, 1);
    assert_eq!(messages, ["0", "1"]);
}

#[tokio::test]
async fn a_reader_that_goes_away_cancels_the_turn() {
    for gateway in GATEWAYS {
        let (fixture, mut host) = Fixture::at(gateway).await;
        let (request, reading, turn) = fixture.begin(&mut host).await;
        drop(reading);
        let cancellation =
            tokio::time::timeout(Duration::from_secs(60), cancelled(&mut host, &turn));
        cancellation.await.expect("before the deadline");
        serve(host);
        assert_retry_starts_over(&fixture, &request).await;
    }
}

#[tokio::test]
async fn the_death_of_a_host_ends_a_stream_that_has_begun() {
    for gateway in GATEWAYS {
        let (fixture, mut host) = Fixture::at(gateway).await;
        let (request, reading, _) = fixture.begin(&mut host).await;
        serve(fixture.mesh.host(OWNER, report()).await);
        drop(host);
        assert_eq!(error_of(reading).await, ErrorKind::StreamInterrupted);
        assert_retry_starts_over(&fixture, &request).await;
    }
}

#[tokio::test]
async fn the_death_of_a_host_before_the_first_message_goes_unnoticed() {
    let (fixture, mut host) = Fixture::at(1).await;
    let reading = fixture.read(&fixture.call("rows", 2)).await;
    host.turn().await;
    drop(host);
    serve(fixture.mesh.host(OWNER, report()).await);
    let (messages, end) = reading.rest().await;
    assert_eq!((messages.len(), end.expect("committed").revision), (2, 1));
}

#[tokio::test]
async fn a_host_that_exceeds_its_window_loses_its_session_and_its_result() {
    let (fixture, mut host) = Fixture::at(OWNER).await;
    let (_, mut reading, turn) = fixture.begin(&mut host).await;
    let all = message(&turn, &"1".repeat(turn.window_bytes as usize));
    host.send(vec![all, message(&turn, "2"), result(turn.turn_id, "", Some("2"))]).await;
    reading.message().await;
    assert_eq!(error_of(reading).await, ErrorKind::StreamInterrupted);
    assert_eq!((host.next().await, fixture.revision().await), (None, 0));
}

#[tokio::test]
async fn a_message_over_the_limit_discards_its_turn() {
    let (fixture, mut host) = Fixture::at(1).await;
    let (request, reading, turn) = fixture.begin(&mut host).await;
    let huge = message(&turn, &"1".repeat(limits::PAYLOAD_BYTES_MAX + 1));
    host.send(vec![huge, result(turn.turn_id, "", Some("2"))]).await;
    assert_eq!(error_of(reading).await, ErrorKind::PayloadTooLarge);
    serve(host);
    assert_retry_starts_over(&fixture, &request).await;
}

#[tokio::test]
async fn the_error_of_an_action_comes_after_its_messages() {
    let (fixture, mut host) = Fixture::at(1).await;
    let (_, reading, turn) = fixture.begin(&mut host).await;
    host.send(vec![message(&turn, "1")]).await;
    host.fail(&turn, "NO_MORE").await;
    let (messages, end) = reading.rest().await;
    assert_eq!((messages.len(), end.expect_err("failed").reason()), (1, "NO_MORE"));
}

#[tokio::test]
async fn a_broken_connection_between_nodes_ends_the_stream_and_its_turn() {
    let (fixture, mut host) = Fixture::at(1).await;
    let (request, reading, turn) = fixture.begin(&mut host).await;
    fixture.mesh.cut(OWNER);
    assert_eq!(error_of(reading).await, ErrorKind::StreamInterrupted);
    cancelled(&mut host, &turn).await;
    serve(host);
    assert_retry_starts_over(&fixture, &request).await;
}

#[tokio::test]
async fn a_shard_moves_despite_an_open_stream() {
    let moves = GATEWAYS.map(async |gateway| {
        let (fixture, mut host) = Fixture::at(gateway).await;
        let (request, reading, _) = fixture.begin(&mut host).await;
        fixture.mesh.script().begin_move("Report", shard_of(&fixture.key, 64), 1);
        assert_eq!(error_of(reading).await, ErrorKind::StreamInterrupted);
        assert_retry_starts_over(&fixture, &request).await;
    });
    futures::future::join_all(moves).await;
}

#[tokio::test]
async fn a_node_stops_gracefully_despite_an_open_stream() {
    let stops = [(OWNER, OWNER), (1, OWNER), (1, 1)].map(async |(gateway, stops)| {
        let (fixture, mut host) = Fixture::at(gateway).await;
        let (_, reading, turn) = fixture.begin(&mut host).await;
        let (in_time, ()) = tokio::join!(fixture.mesh.drain(stops), cancelled(&mut host, &turn));
        assert!(in_time);
        assert_eq!(error_of(reading).await, ErrorKind::StreamInterrupted);
    });
    futures::future::join_all(stops).await;
}
