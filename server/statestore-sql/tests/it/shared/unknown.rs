//! Tests commits whose response is lost.

use std::time::Duration;

use callboard_statestore::{CommitBatch, CommitResult, Error, InboxInsert, ShardClaim, StateStore};
use callboard_statestore_sql::{SharedOptions, SqlStore};
use callboard_types::{Epoch, Millis, NodeId, Tick};

use super::{
    Kind, commit_with_retries, open, open_with,
    proxy::{Fault, Proxy},
    revision_with_retries,
};
use crate::{batch, claim, commit, ended, id, pack, revision, sending, sequences, turn};

async fn a_commit_that_reached_the_server_is_known_to_be_committed(kind: Kind) {
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let store = open(&url).await;
    for round in 0..10 {
        proxy.next(Fault::CutAfter);
        commit(&store, vec![turn("a", round, b"1"), turn("b", round, b"1")]).await;
        assert_eq!(revision(&store, "a").await, round + 1);
    }
    assert_eq!(proxy.hits(), 10);
}

async fn a_commit_that_never_reached_the_server_is_known_to_have_changed_nothing(kind: Kind) {
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let store = open(&url).await;
    for round in 0..10 {
        proxy.next(Fault::CutBefore);
        let mut one = turn("a", round, b"1");
        one.spill = vec![pack(1_000)];
        let lost = store.commit(batch(vec![one.clone()])).await;
        assert!(matches!(lost, Err(Error::Unavailable(_))), "{lost:?}");
        assert_eq!(revision(&store, "a").await, round);
        commit(&store, vec![one]).await;
        let packs = store.spilled(&[(id("a"), Millis(1_000))]).await.expect("spilled");
        assert_eq!(packs[0].len() as u64, round + 1);
    }
    assert_eq!(proxy.hits(), 10);
}

/// The server may or may not apply the commit. The store's result must be correct in both cases.
async fn a_commit_whose_connection_is_cut_at_once_is_never_guessed(kind: Kind) {
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let store = open(&url).await;
    for round in 0..40 {
        proxy.next(Fault::CutAtOnce);
        let answer = store.commit(batch(vec![turn("a", round, b"1")])).await;
        let stored = revision(&store, "a").await;
        match answer {
            Ok(results) => {
                assert_eq!((results, stored), (vec![CommitResult::Committed], round + 1));
            }
            Err(Error::Unavailable(_)) => {
                assert_eq!(stored, round);
                commit(&store, vec![turn("a", round, b"1")]).await;
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(proxy.hits(), 40);
}

/// Galera may hide an abort in a request with several statements. That race is too rare to provoke here.
#[tokio::test]
async fn galera_gets_the_statements_of_a_transaction_one_at_a_time() {
    let database = Kind::Galera.database();
    let (proxy, url) = Proxy::start(&format!("{}?sslmode=disable", &*database)).await;
    let store = open(&url).await;
    proxy.next(Fault::CutAfter);
    commit(&store, vec![turn("a", 0, b"1")]).await;
    assert_eq!(proxy.hits(), 1);
    assert_eq!(proxy.scripts(), 0);
}

async fn an_accepted_call_is_looked_up_too(kind: Kind) {
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let store = open(&url).await;
    for (sequence, fault) in (1..).zip([Fault::CutAfter, Fault::CutBefore, Fault::CutAfter]) {
        proxy.next(fault);
        let call = InboxInsert {
            id: id("a"),
            shard: 0,
            epoch: Epoch(1),
            sequence,
            call: sequence.to_string().into(),
        };
        let batch = CommitBatch { actors: vec![], inbox: vec![call], ..CommitBatch::default() };
        let (results, failures) = commit_with_retries(&store, &batch).await;
        assert_eq!(results, [CommitResult::Committed]);
        assert_eq!(failures, u32::from(fault == Fault::CutBefore));
        let rows = store.inbox(&claim().shard, 0, 10).await.expect("inbox");
        assert_eq!(rows.len() as u64, sequence);
    }
}

/// A state and its outbox rows are committed atomically. A batch that only completes deliveries can always be retried.
async fn outbox_rows_commit_atomically_with_their_state(kind: Kind) {
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let store = open(&url).await;
    let faults = [Fault::CutAfter, Fault::CutBefore, Fault::CutAtOnce];
    for (round, fault) in (0..30).zip(faults.into_iter().cycle()) {
        proxy.next(fault);
        let sent = batch(vec![sending("a", round, round + 1)]);
        let (results, failures) = commit_with_retries(&store, &sent).await;
        assert_eq!(results, [CommitResult::Committed]);
        match fault {
            Fault::CutAfter => assert_eq!(failures, 0, "it was committed"),
            Fault::CutBefore => assert_eq!(failures, 1, "it was rolled back"),
            _ => {}
        }
        let last = if round == 0 { vec![1] } else { vec![round, round + 1] };
        assert_eq!(sequences(&store).await, last, "{fault:?}");
        proxy.next(fault);
        let outbox_done = if round == 0 { vec![] } else { vec![ended(round)] };
        let done = CommitBatch { outbox_done, ..CommitBatch::default() };
        let expected = vec![CommitResult::Committed; done.len()];
        assert_eq!(commit_until_available(&store, &done).await, expected);
        assert_eq!(sequences(&store).await, [round + 1], "{fault:?}");
    }
    proxy.next(Fault::None);
    // For a commit without a new revision, only its outbox row shows whether it was applied.
    for (sequence, fault) in (100..).zip([Fault::CutAfter, Fault::CutBefore]) {
        proxy.next(fault);
        let mut same = sending("a", 29, sequence);
        same.previous = same.record.revision;
        let answer = store.commit(batch(vec![same.clone()])).await;
        if fault == Fault::CutBefore {
            assert!(matches!(answer, Err(Error::Unavailable(_))), "{answer:?}");
            commit(&store, vec![same]).await;
        } else {
            assert_eq!(answer.expect("committed"), [CommitResult::Committed]);
        }
        assert_eq!(sequences(&store).await.last(), Some(&sequence));
    }
}

/// Retries a batch until it returns results.
async fn commit_until_available(store: &SqlStore, batch: &CommitBatch) -> Vec<CommitResult> {
    loop {
        match store.commit(batch.clone()).await {
            Ok(results) => return results,
            Err(error) => assert!(matches!(error, Error::Unavailable(_)), "{error}"),
        }
    }
}

/// A node that stalls during a commit, for example through a paused machine or a network failure, loses its locks on
/// fence rows within half of its lease. Anything that it sends later has no effect.
async fn a_stopped_owner_cannot_hold_its_fence_rows(kind: Kind) {
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let lease = Duration::from_secs(10);
    let options = SharedOptions { lease, ..SharedOptions::new(url) };
    let stopped = open_with(options.clone()).await;
    let next = open(&database).await;
    commit(&stopped, vec![turn("a", 0, b"1")]).await;
    proxy.next(Fault::Hold);
    let committing = tokio::spawn({
        let stopped = stopped.clone();
        async move { stopped.commit(batch(vec![turn("a", 1, b"zombie")])).await }
    });
    proxy.holds().await;
    let began = Tick::now();
    let takeover = ShardClaim { epoch: Epoch(2), node: NodeId(2), ..claim() };
    while let Err(error) = next.claim(std::slice::from_ref(&takeover)).await {
        assert!(matches!(error, Error::Unavailable(_)), "{error}");
    }
    // The server's timeouts are below half the lease. The rest is slack for a busy machine.
    let took = Duration::from_micros(Tick::now().micros_since(began));
    assert!(took < lease, "{took:?}");
    assert_eq!(revision(&next, "a").await, 1);
    proxy.release();
    let zombie = committing.await.expect("commit");
    let lost = CommitResult::FenceLost { stored: Epoch(2) };
    if kind == Kind::Postgres {
        // The whole commit was held back, so it had no locks to lose.
        assert_eq!(zombie.expect("commit"), [lost]);
    } else {
        assert!(matches!(zombie, Err(Error::Unavailable(_))), "{zombie:?}");
    }
    let again = stopped.commit(batch(vec![turn("a", 1, b"zombie")])).await;
    assert_eq!(again.expect("commit"), [lost]);
    let mut one = turn("a", 1, b"2");
    one.epoch = Epoch(2);
    commit(&next, vec![one]).await;
    assert_eq!(revision(&next, "a").await, 2);
}

async fn connections_that_are_cut_anywhere_lose_and_repeat_nothing(kind: Kind) {
    const COMMITS: u64 = 100;
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let store = open(&url).await;
    let mut failures = 0;
    for previous in 0..COMMITS {
        let turns = batch(vec![turn("a", previous, b"x"), turn("b", previous, b"x")]);
        // Cuts at increasingly late points of the commit, and sometimes after it has finished.
        let cutting = async {
            tokio::time::sleep(Duration::from_micros(previous % 20 * 250)).await;
            proxy.cut_all();
        };
        let committing = commit_with_retries(&store, &turns);
        let ((results, failed), ()) = tokio::join!(committing, cutting);
        assert_eq!(results, [CommitResult::Committed; 2], "commit {previous}");
        failures += failed;
    }
    assert!(failures > 0, "no connection was cut during a commit");
    assert_eq!(revision_with_retries(&store, "a").await, COMMITS);
    assert_eq!(revision_with_retries(&store, "b").await, COMMITS);
}

on_each!([postgres Postgres, serializable Serializable, as_cockroach AsCockroach, as_yugabyte AsYugabyte, mysql MySql] (
    a_commit_that_reached_the_server_is_known_to_be_committed,
    a_commit_that_never_reached_the_server_is_known_to_have_changed_nothing,
    a_commit_whose_connection_is_cut_at_once_is_never_guessed,
    an_accepted_call_is_looked_up_too,
    outbox_rows_commit_atomically_with_their_state,
    a_stopped_owner_cannot_hold_its_fence_rows,
    connections_that_are_cut_anywhere_lose_and_repeat_nothing,
));
