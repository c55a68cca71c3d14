//! Rules for actor logs.

use std::{ops::Range, sync::Arc};

use callboard_types::{Millis, call_history::stored_id};

use super::{Fixture, claimed, commit, id, load, turn};
use crate::{
    ActorCommit, CallLog, CommitBatch, CommitResult, Error, LogEntry, LogRead, StateStore,
};

const ALL: LogRead =
    LogRead { after: 0, before: u64::MAX, not_before: Millis(0), newest_first: false, limit: 100 };

fn entry(position: u64) -> LogEntry {
    LogEntry {
        position,
        at: Millis(position.cast_signed() * 10),
        data: format!("{position:08}").into(),
    }
}

fn logging(key: &str, previous: u64, append: Range<u64>, log_trim: Range<u64>) -> ActorCommit {
    ActorCommit { log: append.map(entry).collect(), log_trim, ..turn(key, previous, b"") }
}

async fn positions(store: &Arc<dyn StateStore>, key: &str, read: LogRead) -> (Vec<u64>, bool) {
    let (entries, more) = store.read_log(&id(key), read).await.expect("read");
    entries.iter().for_each(|found| assert_eq!(*found, entry(found.position)));
    (entries.iter().map(|found| found.position).collect(), more)
}

async fn bytes(store: &Arc<dyn StateStore>) -> u64 {
    store.log_bytes("default", "Counter").await.expect("size")
}

/// Pages honour their bounds, and report exactly whether more entries match.
pub async fn actor_logs_are_read_from_either_end(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    commit(&store, vec![logging("a", 0, 1..4, 0..0), logging("a ", 0, 1..9, 0..0)]).await;
    commit(&store, vec![logging("a", 1, 4..6, 0..0)]).await;
    let store = fixture.reopened().await;
    let newest = LogRead { newest_first: true, limit: 2, ..ALL };
    for (read, expected, more) in [
        (LogRead { limit: 5, ..ALL }, vec![1, 2, 3, 4, 5], false),
        (LogRead { limit: 2, after: 1, ..ALL }, vec![2, 3], true),
        (LogRead { after: 2, before: 5, ..ALL }, vec![3, 4], false),
        (LogRead { after: u64::MAX, ..ALL }, vec![], false),
        (LogRead { limit: 0, ..ALL }, vec![], true),
        (LogRead { not_before: Millis(41), ..ALL }, vec![5], false),
        (newest, vec![5, 4], true),
        (LogRead { before: 3, ..newest }, vec![2, 1], false),
        (LogRead { not_before: Millis(40), ..newest }, vec![5, 4], false),
    ] {
        assert_eq!(positions(&store, "a", read).await, (expected, more), "{read:?}");
    }
    assert_eq!(positions(&store, "A", ALL).await, (vec![], false));
}

/// Large entries end a page early, and arrive whole.
pub async fn actor_log_pages_end_at_their_byte_limit(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let mut log: Vec<_> =
        (1..8).map(|n| LogEntry { data: vec![7; 250_000].into(), ..entry(n) }).collect();
    log[0].data.clear();
    commit(&store, vec![ActorCommit { log: log.clone(), ..turn("a", 0, b"") }]).await;
    assert!(store.read_log(&id("a"), ALL).await.expect("read") == (log[..6].to_vec(), true));
    let rest = store.read_log(&id("a"), LogRead { after: 2, ..ALL }).await.expect("read");
    assert!(rest == (log[2..].to_vec(), false));
}

/// Neither an excluded actor nor a reused position changes a log, and the store remains usable.
pub async fn actor_log_entries_are_never_overwritten(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    commit(&store, vec![logging("a", 0, 1..3, 0..0)]).await;
    let batch =
        |first| CommitBatch { actors: vec![first, turn("b", 0, b"")], ..CommitBatch::default() };
    let reused = store.commit(batch(logging("a", 1, 2..4, 1..2))).await;
    assert!(matches!(reused, Err(Error::Rejected(_))), "{reused:?}");
    assert_eq!(load(&store, "b").await, None);
    let results = store.commit(batch(logging("a", 0, 2..4, 1..2))).await.expect("commit");
    assert!(matches!(
        results[..],
        [CommitResult::RevisionMismatch { .. }, CommitResult::Committed]
    ));
    assert_eq!(positions(&store, "a", ALL).await.0, [1, 2]);
}

/// A trim of any length applies at once, and its space is freed even after the type was removed.
pub async fn actor_logs_are_trimmed(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    commit(&store, vec![logging("a", 0, 1..4, 1..3)]).await;
    let one = bytes(&store).await;
    assert!((8..100).contains(&one), "{one}");
    commit(&store, vec![logging("a", 1, 4..6, 3..4)]).await;
    assert_eq!((positions(&store, "a", ALL).await.0, bytes(&store).await), (vec![4, 5], 2 * one));

    commit(&store, vec![logging("long", 0, 1..5_000, 0..0)]).await;
    commit(&store, vec![logging("long", 1, 0..0, 1..2_500)]).await;
    commit(&store, vec![logging("long", 2, 5_000..5_001, 2_500..4_999)]).await;
    commit(&store, (0..80).map(|n| logging(&n.to_string(), 0, 1..3, 0..0)).collect()).await;
    commit(&store, (0..80).map(|n| logging(&n.to_string(), 1, 0..0, 1..1 << 40)).collect()).await;
    let store = fixture.reopened().await;
    store.forget_shards("default", "Counter").await.expect("forget");
    let mut more = true;
    while more {
        assert_eq!(positions(&store, "long", ALL).await, (vec![4_999, 5_000], false));
        assert_eq!(
            positions(&store, "9", LogRead { newest_first: true, ..ALL }).await,
            (vec![], false)
        );
        more = store.delete_trimmed_logs().await.expect("delete");
    }
    assert_eq!(bytes(&store).await, 4 * one);
}

/// Expiry deletes the old entries of one type.
pub async fn actor_logs_expire_by_age(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    commit(&store, vec![logging("a", 0, 1..1_202, 0..0), logging("b", 0, 1..900, 0..0)]).await;
    assert!(!store.expire_log("default", "Other", Millis(i64::MAX)).await.expect("expire"));
    assert_eq!(store.log_bytes("default", "Other").await.expect("size"), 0);
    while store.expire_log("default", "Counter", Millis(12_000)).await.expect("expire") {}
    assert_eq!(positions(&store, "a", ALL).await, (vec![1_200, 1_201], false));
    assert_eq!(positions(&store, "b", ALL).await, (vec![], false));
}

/// The call history is a second log of a commit, whose positions have gaps. It is written only if the actor is.
pub async fn a_commit_also_writes_the_call_history(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let calls_id = stored_id(&id("a"));
    let recording = |previous, positions: &[u64], trim| {
        let entries = positions.iter().copied().map(entry).collect();
        let calls = Some(Box::new(CallLog { id: calls_id.clone(), entries, trim }));
        ActorCommit { calls, ..logging("a", previous, previous + 1..previous + 2, 0..0) }
    };
    commit(&store, vec![recording(0, &[1, 40], 0..0)]).await;
    let stale = CommitBatch { actors: vec![recording(0, &[50], 0..45)], ..CommitBatch::default() };
    store.commit(stale).await.expect("commit");
    let read = store.read_log(&calls_id, ALL).await.expect("read");
    assert_eq!(read, (vec![entry(1), entry(40)], false));

    commit(&store, vec![recording(1, &[1 << 30], 0..1 << 30)]).await;
    let read = store.read_log(&calls_id, ALL).await.expect("read");
    assert_eq!(read, (vec![entry(1 << 30)], false));
    assert_eq!(positions(&store, "a", ALL).await, (vec![1, 2], false));
}
