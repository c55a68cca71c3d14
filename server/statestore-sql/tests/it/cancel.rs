//! Tests callers that cancel their requests.

use std::{
    future::Future,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use callboard_statestore::{CommitResult, StateStore};
use tempfile::TempDir;

use super::{batch, commit, id, open, pack, revision, turn};
use callboard_types::Millis;

/// A submitted commit is applied entirely, and one that was never submitted leaves nothing. The store keeps working in
/// both cases.
#[tokio::test]
async fn a_caller_that_stops_waiting_neither_loses_nor_repeats_a_commit() {
    let dir = TempDir::new().expect("a directory");
    let store = open(dir.path()).await;
    for round in 0..200_u64 {
        let before = revision(&store, "a").await;
        let mut one = turn("a", before, &round.to_le_bytes());
        one.spill = vec![pack(i64::try_from(before).expect("small"))];
        {
            // Polls the future a few times and then drops it, wherever the writer happens to be.
            let mut committing = pin!(store.commit(batch(vec![one])));
            for _ in 0..round % 5 {
                // The writer has its own thread and may finish first. A finished future must not be polled again.
                let polled = committing.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                if let Poll::Ready(results) = polled {
                    assert_eq!(results.expect("commit"), [CommitResult::Committed]);
                    break;
                }
                tokio::task::yield_now().await;
            }
        }
        // The writer runs requests in order, so this commit finishes after the dropped one, if that was submitted.
        commit(&store, vec![turn("fence", round, b"")]).await;
        let after = revision(&store, "a").await;
        assert!(after == before || after == before + 1, "{before} -> {after}");
        assert_eq!(after == before, round % 5 == 0, "a polled commit is submitted");
        let created = Millis(i64::try_from(before).expect("small"));
        let packs = store.spilled(&[(id("a"), created)]).await.expect("spilled");
        assert_eq!(packs[0].len() as u64, after - before);
    }
}

/// Aborting tasks at arbitrary points leaves no open transaction and no held lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborted_tasks_leave_the_store_in_order() {
    let dir = TempDir::new().expect("a directory");
    let store = open(dir.path()).await;
    let mut tasks = vec![];
    for caller in 0..16 {
        let store = Arc::clone(&store);
        tasks.push(tokio::spawn(async move {
            let key = format!("actor-{caller}");
            for previous in 0.. {
                let turns = vec![turn(&key, previous, b"x")];
                let results = store.commit(batch(turns)).await.expect("commit");
                assert_eq!(results, [CommitResult::Committed]);
                store.load(&[id(&key)]).await.expect("load");
            }
        }));
    }
    while revision(&store, "actor-0").await < 20 {}
    for task in &tasks {
        task.abort();
    }
    for task in tasks {
        assert!(task.await.expect_err("endless").is_cancelled());
    }
    for caller in 0..16 {
        let key = format!("actor-{caller}");
        // Waits for any commit of this actor that was submitted before the abort.
        commit(&store, vec![turn(&format!("fence-{caller}"), 0, b"")]).await;
        let stored = revision(&store, &key).await;
        commit(&store, vec![turn(&key, stored, b"after")]).await;
        assert_eq!(revision(&store, &key).await, stored + 1);
    }
}
