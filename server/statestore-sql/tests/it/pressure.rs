//! Tests a full disk, the write-ahead log under load, and changes to the outcome window.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use callboard_statestore::{
    BroadcastChange, BroadcastStep, CommitBatch, CommitResult, Error, StateStore,
};
use callboard_statestore_sql::{SqlStore, SqliteOptions};
use callboard_types::Millis;
use tempfile::TempDir;

use super::{batch, claim, commit, id, open, pack, revision, turn};

async fn open_with_log_limit(dir: &Path, bytes: u64) -> Arc<SqlStore> {
    let mut options = SqliteOptions::new(dir);
    options.wal_limit = bytes;
    let store = SqlStore::open_sqlite(options).await.expect("open");
    store.claim(&[claim()]).await.expect("claim");
    Arc::new(store)
}

#[tokio::test]
async fn a_full_disk_refuses_commits_changes_nothing_and_recovers() {
    let dir = TempDir::new().expect("a directory");
    let mut options = SqliteOptions::new(dir.path());
    options.max_pages = 400;
    let store = SqlStore::open_sqlite(options.clone()).await.expect("open");
    store.claim(&[claim()]).await.expect("claim");
    let mut stored = 0;
    let refused = loop {
        let mut one = turn(&format!("actor-{stored}"), 0, &[1; 50_000]);
        one.spill = vec![pack(1_000)];
        match store.commit(batch(vec![one])).await {
            Ok(_) => stored += 1,
            Err(error) => break error,
        }
        assert!(stored < 100, "the limit was not reached");
    };
    assert!(matches!(refused, Error::Unavailable(_)), "{refused:?}");
    assert!(refused.to_string().contains("full"), "{refused}");
    let key = format!("actor-{stored}");
    assert_eq!(revision(&store, &key).await, 0);
    let packs = store.spilled(&[(id(&key), Millis(1_000))]).await.expect("spilled");
    assert!(packs[0].is_empty());
    // A commit that needs no extra space still succeeds, and the failed commit succeeds once there is space.
    commit(&store, vec![turn("actor-0", 1, b"small")]).await;
    store.close().await;
    options.max_pages = 0;
    let store = SqlStore::open_sqlite(options).await.expect("open again");
    commit(&store, vec![turn(&key, 0, &[1; 50_000])]).await;
    assert_eq!(revision(&store, "actor-0").await, 2);
}

#[tokio::test]
async fn the_log_stays_bounded_while_commits_never_pause() {
    const LIMIT: u64 = 4 * 1_024 * 1_024;
    let dir = TempDir::new().expect("a directory");
    let store = open_with_log_limit(dir.path(), LIMIT).await;
    // Four callers ensure that a commit is always queued while another one runs.
    let caller = |caller: u64, store: Arc<SqlStore>, log: PathBuf| async move {
        let state = vec![3; 20_000];
        let mut written = 0;
        let mut largest = 0;
        let mut revision = 0;
        // The callers write fifty times the limit in total, so a log that never restarted would far exceed the bound.
        while written < 50 * LIMIT / 4 {
            let key = |n| format!("actor-{caller}-{n}");
            let turns = (0..16).map(|n| turn(&key(n), revision, &state));
            commit(&store, turns.collect()).await;
            revision += 1;
            written += 16 * 20_000;
            largest = fs::metadata(&log).expect("a log").len().max(largest);
        }
        (largest, revision)
    };
    let log = dir.path().join("store.db-wal");
    let start = |n| tokio::spawn(caller(n, Arc::clone(&store), log.clone()));
    let callers: Vec<_> = (0..4).map(start).collect();
    let mut last = 0;
    for caller in callers {
        let (largest, revision) = caller.await.expect("caller");
        assert!(largest < 6 * LIMIT, "the log grew to {largest} bytes");
        last = revision;
    }
    store.close().await;
    let store = open(dir.path()).await;
    assert_eq!(revision(&store, "actor-3-7").await, last);
}

#[tokio::test]
async fn the_log_stays_bounded_while_large_channel_messages_are_recorded() {
    const LIMIT: u64 = 4 * 1_024 * 1_024;
    let dir = TempDir::new().expect("a directory");
    let store = open_with_log_limit(dir.path(), LIMIT).await;
    for sequence in 1..=50 * LIMIT / 100_000 {
        let item = Bytes::from(vec![sequence.to_le_bytes()[0]; 100_000]);
        for step in
            [BroadcastStep::Record { sequence, at: Millis(1_000), item }, BroadcastStep::Done]
        {
            let shard = claim().shard;
            let epoch = claim().epoch;
            let broadcasts = vec![BroadcastChange { shard, epoch, id: sequence.to_string(), step }];
            let results = store.commit(CommitBatch { broadcasts, ..CommitBatch::default() }).await;
            assert_eq!(results.expect("commit"), [CommitResult::Committed]);
        }
        let size = fs::metadata(dir.path().join("store.db-wal")).expect("a log").len();
        assert!(size < 25 * LIMIT, "the log grew to {size} bytes");
    }
}

#[tokio::test]
async fn a_long_read_does_not_block_commits_and_the_log_shrinks_after_it() {
    const LIMIT: u64 = 1_024 * 1_024;
    let dir = TempDir::new().expect("a directory");
    let store = open_with_log_limit(dir.path(), LIMIT).await;
    let log_bytes = || fs::metadata(dir.path().join("store.db-wal")).expect("a log").len();
    let mut turns = (0..5_000).map(|n: u64| turn("a", n, &n.to_le_bytes().repeat(10_000)));
    let backup = rusqlite::Connection::open(dir.path().join("store.db")).expect("connect");
    backup.execute_batch("BEGIN; SELECT * FROM actors").expect("take a snapshot");
    while log_bytes() < 4 * LIMIT {
        commit(&store, vec![turns.next().expect("the log grows during the read")]).await;
    }
    drop(backup);
    while log_bytes() > LIMIT {
        commit(&store, vec![turns.next().expect("the log shrinks after the read")]).await;
    }
}

#[tokio::test]
async fn the_log_does_not_grow_in_a_crash_loop() {
    let mut dir = TempDir::new().expect("a directory");
    for crashes in 0..10 {
        let store = open_with_log_limit(dir.path(), 1_500_000).await;
        // Only a further commit could restart the log.
        commit(&store, vec![turn("a", crashes.into(), &vec![crashes; 1_000_000])]).await;
        // Closing the store would remove the log. A copy of its open files is what a killed process leaves.
        let crashed = TempDir::new().expect("a directory");
        for file in ["store.db", "store.db-wal"] {
            fs::copy(dir.path().join(file), crashed.path().join(file)).expect("copy");
        }
        store.close().await;
        dir = crashed;
    }
    let size = fs::metadata(dir.path().join("store.db-wal")).expect("a log").len();
    assert!(size < 4_000_000, "the log grew to {size} bytes");
    assert_eq!(revision(&*open(dir.path()).await, "a").await, 10);
}

#[tokio::test]
async fn a_quiet_store_copies_its_log_to_the_end() {
    let dir = TempDir::new().expect("a directory");
    let store = open(dir.path()).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    let database = dir.path().join("store.db");
    let before = fs::read(&database).expect("read");
    let copied = async {
        while fs::read(&database).expect("read") == before {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    let limit = std::time::Duration::from_secs(30);
    tokio::time::timeout(limit, copied).await.expect("copied without a further commit");
}

#[tokio::test]
async fn packs_are_found_after_the_outcome_window_was_changed() {
    let dir = TempDir::new().expect("a directory");
    let now = 1_700_000_000_000;
    for (opening, seconds) in (0..).zip([600, 60, 3_600, 1]) {
        let mut options = SqliteOptions::new(dir.path());
        options.outcome_window = std::time::Duration::from_secs(seconds);
        let store = SqlStore::open_sqlite(options).await.expect("open");
        store.claim(&[claim()]).await.expect("claim");
        let mut one = turn("a", opening, b"1");
        let at = |opening: u64| now + i64::try_from(opening).expect("small") * 1_000;
        one.spill = vec![pack(at(opening))];
        commit(&store, vec![one]).await;
        while store.expire().await.expect("expire") {}
        for earlier in 0..=opening {
            let queries = [(id("a"), Millis(at(earlier)))];
            let packs = store.spilled(&queries).await.expect("spilled");
            assert_eq!(packs[0].len(), 1, "pack {earlier} with a window of {seconds} s");
        }
        store.close().await;
    }
}

#[tokio::test]
async fn the_log_stays_bounded_while_queries_overlap() {
    const LIMIT: u64 = 1_024 * 1_024;
    let dir = TempDir::new().expect("a directory");
    let store = open_with_log_limit(dir.path(), LIMIT).await;
    let mut held = None;
    let mut largest = 0;
    for revision in 0..400 {
        // Each snapshot lasts until the next one has begun, unless the store delays that one.
        let mut next = store.snapshot();
        let early = tokio::time::timeout(Duration::from_millis(200), &mut next).await;
        drop(held);
        held = Some(if let Ok(begun) = early { begun } else { next.await }.expect("snapshot"));
        commit(&store, vec![turn("a", revision, &vec![revision.to_le_bytes()[0]; 100_000])]).await;
        largest = fs::metadata(dir.path().join("store.db-wal")).expect("a log").len().max(largest);
    }
    assert!(largest < 20 * LIMIT, "the log grew to {largest} bytes");
}
