//! Tests database outages and restarts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard_statestore::{CommitResult, Error, StateStore};

use super::{
    Kind, commit_with_retries, open_with, options, revision_with_retries, start_commit, until,
};
use crate::{batch, claim, commit, id, revision, turn};

async fn an_outage_is_told_as_such_and_ends_with_the_same_data(kind: Kind) {
    let server = kind.start();
    let store = open_with(options(server.url())).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    for round in 1..3 {
        server.halt();
        for _ in 0..3 {
            // A read must fail, and never return an empty state.
            let read = store.load(&[id("a")]).await;
            assert!(matches!(read, Err(Error::Unavailable(_))), "{read:?}");
            let claimed = store.claim(&[claim()]).await;
            assert!(matches!(claimed, Err(Error::Unavailable(_))), "{claimed:?}");
            let written = store.commit(batch(vec![turn("a", round, b"2")])).await;
            assert!(matches!(written, Err(Error::Unavailable(_))), "{written:?}");
            assert!(matches!(store.expire().await, Err(Error::Unavailable(_))));
            let listed = store.list("default", "Counter", "", "", 1).await;
            assert!(matches!(listed, Err(Error::Unavailable(_))), "{listed:?}");
        }
        server.restart();
        // The first attempt succeeds, because dead connections are replaced immediately.
        commit(&store, vec![turn("a", round, b"2")]).await;
        assert_eq!(revision(&store, "a").await, round + 1);
    }
    store.close().await;
}

/// A single-statement commit that is the first request to notice a crash cannot know whether the server received it.
#[tokio::test]
async fn a_commit_that_is_stalled_by_an_outage_names_the_cause() {
    let server = Kind::Postgres.start();
    let store = open_with(options(server.url())).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    // This prepares the statement for existing actors. A failure to prepare it would prove that nothing was committed.
    commit(&store, vec![turn("a", 1, b"2")]).await;
    server.crash();
    let committing = start_commit(&store, batch(vec![turn("a", 2, b"3")]));
    let is_named = || {
        store.stall_cause().is_some_and(|why| why.starts_with("no database host accepts writes:"))
    };
    until("the cause is named", is_named).await;
    server.restart();
    let answer = committing.await.expect("commit");
    assert!(matches!(answer, Err(Error::Unavailable(_))), "{answer:?}");
    assert_eq!(store.stall_cause(), None);
    commit(&store, vec![turn("a", 2, b"3")]).await;
}

/// A restart between two requests causes no failure, except that a single-statement commit is retried once.
async fn a_restart_that_nobody_was_waiting_for_goes_unnoticed(kind: Kind) {
    let server = kind.start();
    let store = open_with(options(server.url())).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    server.halt();
    server.restart();
    let (results, failures) = commit_with_retries(&store, &batch(vec![turn("a", 1, b"2")])).await;
    assert_eq!(results, [CommitResult::Committed]);
    assert!(failures <= u32::from(kind == Kind::Postgres), "{failures}");
    for _ in 0..options("").readers {
        assert_eq!(revision(&store, "a").await, 2);
    }
}

async fn a_database_that_is_killed_under_load_keeps_every_acknowledged_commit(kind: Kind) {
    const CALLERS: usize = 6;
    let server = Arc::new(kind.start());
    let store = open_with(options(server.url())).await;
    let stop = Arc::new(AtomicBool::new(false));
    let acknowledged: Arc<[AtomicU64; CALLERS]> = Arc::new(Default::default());
    let caller = |caller: usize| {
        let store = Arc::clone(&store);
        let stop = Arc::clone(&stop);
        let acknowledged = Arc::clone(&acknowledged);
        tokio::spawn(async move {
            let key = format!("actor-{caller}");
            while !stop.load(Ordering::Relaxed) {
                let previous = acknowledged[caller].load(Ordering::Acquire);
                let one = batch(vec![turn(&key, previous, &[7; 900])]);
                let (results, _) = commit_with_retries(&store, &one).await;
                assert_eq!(results, [CommitResult::Committed], "{key} at {previous}");
                acknowledged[caller].store(previous + 1, Ordering::Release);
            }
        })
    };
    let callers: Vec<_> = (0..CALLERS).map(caller).collect();
    let total = || acknowledged.iter().map(|count| count.load(Ordering::Acquire)).sum::<u64>();
    let mut crashes = 0;
    let mut seen = 0;
    while crashes < 4 {
        while total() < seen + 120 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let crashing = Arc::clone(&server);
        let crash = move || {
            crashing.crash();
            crashing.restart();
        };
        tokio::task::spawn_blocking(crash).await.expect("crash");
        for (caller, count) in acknowledged.iter().enumerate() {
            let told = count.load(Ordering::Acquire);
            let stored = revision_with_retries(&store, &format!("actor-{caller}")).await;
            assert!(stored >= told, "actor-{caller}: {told} acknowledged, {stored} stored");
        }
        (crashes, seen) = (crashes + 1, total());
    }
    stop.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.expect("caller");
    }
    for (caller, count) in acknowledged.iter().enumerate() {
        let stored = revision(&store, &format!("actor-{caller}")).await;
        assert_eq!(stored, count.load(Ordering::Acquire), "actor-{caller}");
    }
}

on_each!([postgres Postgres, mysql MySql] (
    an_outage_is_told_as_such_and_ends_with_the_same_data,
    a_restart_that_nobody_was_waiting_for_goes_unnoticed,
    a_database_that_is_killed_under_load_keeps_every_acknowledged_commit,
));
