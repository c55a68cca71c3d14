//! Tests commits that PostgreSQL runs as a single statement.

use std::sync::Arc;

use callboard_statestore::{
    ActorCommit, BroadcastChange, BroadcastStep, CommitBatch, CommitResult, DeadLetterRow, Error,
    HistoryAt, HistoryCutoff, HistoryInsert, InboxInsert, ShardClaim, StateStore,
};
use callboard_statestore_sql::SqlStore;
use callboard_types::{Epoch, Millis, Revision, ShardId};
use sqlx::{Connection, Executor, PgConnection};

use super::{
    Database, Kind, Postgres, open,
    proxy::{Fault, Proxy},
    start_commit, until,
};
use crate::{batch, claim, commit, ended, id, pack, revision, sending, sequences, turn};

async fn proxied() -> (Database, Proxy, Arc<SqlStore>) {
    let database = Kind::Postgres.database();
    let (proxy, url) = Proxy::start(&database).await;
    (database, proxy, open(&url).await)
}

async fn commit_all(store: &SqlStore, batch: CommitBatch) {
    let expected = vec![CommitResult::Committed; batch.len()];
    assert_eq!(store.commit(batch).await.expect("commit"), expected);
}

fn accepted(sequence: u64) -> InboxInsert {
    InboxInsert { id: id("a"), shard: 0, epoch: Epoch(1), sequence, call: "call".into() }
}

fn broadcast(number: u64, step: BroadcastStep) -> BroadcastChange {
    BroadcastChange { shard: claim().shard, epoch: Epoch(1), id: number.to_string(), step }
}

fn published(sequence: u64) -> BroadcastChange {
    broadcast(sequence, BroadcastStep::Record { sequence, at: Millis(1), item: "message".into() })
}

fn past_state(revision: u64) -> HistoryInsert {
    HistoryInsert { revision: Revision(revision), at: Millis(5), state: None, tags: "".into() }
}

/// Builds a batch with every kind of write. Each round, starting at 1, completes the work of the earlier rounds.
fn every_write(round: u64) -> CommitBatch {
    let dead_letter = DeadLetterRow {
        id: round.to_string(),
        source: id("a"),
        payload: "why".into(),
        died_at: Millis(1),
    };
    let busy = ActorCommit {
        spill: vec![pack(1_000), pack(60_000)],
        inbox_done: vec![round - 1, round + 100],
        dead_letters: vec![dead_letter],
        history: vec![past_state(round)],
        history_cutoff: Some(HistoryCutoff { below: Revision(round), before: Millis(1) }),
        ..sending("a", round - 1, round)
    };
    let mut deleted = turn(&format!("deleted-{round}"), 0, b"");
    deleted.record.deleted = true;
    CommitBatch {
        actors: vec![busy, deleted],
        inbox: vec![accepted(round), accepted(round + 100)],
        outbox_done: vec![ended(round - 1)],
        broadcasts: vec![
            published(round + 1),
            broadcast(round, BroadcastStep::Advance { cursor: "k".into() }),
            broadcast(round - 1, BroadcastStep::Advance { cursor: "z".into() }),
            broadcast(round - 1, BroadcastStep::Done),
        ],
    }
}

#[tokio::test]
async fn every_kind_of_write_commits_in_one_round_trip_also_through_a_session_pooler() {
    let server = Postgres::shared();
    let pooler = server.pooler("session");
    for host in [server.host(), pooler.host()] {
        let database = Kind::Postgres.database();
        let (proxy, url) = Proxy::start(&database.replace(server.host(), host)).await;
        let store = open(&url).await;
        // The first commit prepares the statement and raises the spill table's bound.
        commit_all(&store, every_write(1)).await;
        for round in 2..=5 {
            // This changes the version of the fence row.
            store.raise_low_water(&[claim()], Millis(round)).await.expect("raise");
            proxy.take_round_trips();
            commit_all(&store, every_write(round.cast_unsigned())).await;
            assert_eq!(proxy.take_round_trips(), 1, "round {round}");
        }
        let shard = claim().shard;
        let actors = store.list("default", "Counter", "", "", 10).await.expect("list");
        assert_eq!(Vec::from_iter(actors.iter().map(|row| row.revision.0)), [5]);
        assert_eq!(sequences(&store).await, [5]);
        let calls = store.inbox(&shard, 0, 10).await.expect("inbox");
        assert_eq!(Vec::from_iter(calls.iter().map(|row| row.sequence)), [5]);
        let history =
            store.history(&id("a"), HistoryAt::Below(Revision(9)), 10).await.expect("history");
        assert_eq!(Vec::from_iter(history.iter().map(|row| row.revision.0)), [5]);
        let messages = store.broadcasts(&shard, 0, 10).await.expect("broadcasts");
        assert_eq!(Vec::from_iter(messages.iter().map(|row| &*row.cursor)), ["k", ""]);
        assert_eq!(store.dead_letters("default", "", "", 10).await.expect("read").len(), 5);
        let packs =
            store.spilled(&[1_000, 60_000].map(|at| (id("a"), Millis(at)))).await.expect("spilled");
        assert_eq!(Vec::from_iter(packs.iter().map(Vec::len)), [5, 5]);
    }
}

#[tokio::test]
async fn a_statement_that_arrives_after_it_was_reported_as_failed_writes_nothing() {
    let (database, proxy, store) = proxied().await;
    for round in 1..=3 {
        commit_all(&store, every_write(round)).await;
    }
    let tables =
        ["actors", "inbox", "outbox", "history", "dead_letter", "broadcast", "broadcast_done"];
    let contents = || database.sql(&tables.map(|table| format!("TABLE {table};")).concat());
    let before = contents();
    proxy.next(Fault::Delay);
    let answer = store.commit(every_write(4)).await;
    assert!(matches!(answer, Err(Error::Unavailable(_))), "{answer:?}");
    proxy.deliver().await;
    assert_eq!(contents(), before);
    commit_all(&store, every_write(4)).await;
    assert_eq!(store.spilled(&[(id("a"), Millis(1_000))]).await.expect("spilled")[0].len(), 4);
}

/// After an unknown outcome, the data plane claims the shard again with the same epoch, and then trusts the rows.
#[tokio::test]
async fn a_statement_that_arrives_after_a_repeated_claim_writes_nothing() {
    let (database, proxy, store) = proxied().await;
    proxy.next(Fault::Hold);
    let committing = start_commit(&store, batch(vec![turn("a", 0, b"1")]));
    proxy.holds().await;
    let again = open(&database).await;
    // Keeps the stepwise transaction that follows the statement from committing.
    proxy.next(Fault::CutBefore);
    proxy.release();
    let answer = committing.await.expect("commit");
    assert!(matches!(answer, Err(Error::Unavailable(_))), "{answer:?}");
    assert_eq!(revision(&again, "a").await, 0);
}

async fn until_blocked(database: &Database, sessions: &str) {
    const BLOCKED: &str = "SELECT count(*) FROM pg_stat_activity \
        WHERE wait_event_type = 'Lock' AND datname = current_database()";
    until("the sessions wait for locks", || database.sql(BLOCKED) == sessions).await;
}

#[tokio::test]
async fn a_statement_that_waited_for_a_fence_row_checks_its_new_version() {
    let (database, proxy, store) = proxied().await;
    let mut other = PgConnection::connect(&database).await.expect("connect");
    other.execute("BEGIN; UPDATE shard_fence SET epoch = epoch").await.expect("rewrite");
    let committing = start_commit(&store, batch(vec![turn("a", 0, b"1")]));
    until_blocked(&database, "1").await;
    proxy.next(Fault::CutBefore);
    other.execute("COMMIT").await.expect("commit");
    committing.await.expect("task").expect_err("the stepwise transaction was cut");
    assert_eq!((proxy.hits(), revision(&store, "a").await), (1, 0));
}

#[tokio::test]
async fn a_lookup_waits_for_a_statement_that_is_still_running() {
    let (database, proxy, store) = proxied().await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    let mut other = PgConnection::connect(&database).await.expect("connect");
    other.execute("BEGIN; SELECT 1 FROM actors FOR UPDATE").await.expect("lock");
    let committing = start_commit(&store, batch(vec![turn("a", 1, b"2")]));
    until_blocked(&database, "1").await;
    proxy.cut_all();
    until_blocked(&database, "2").await;
    other.execute("ROLLBACK").await.expect("unlock");
    assert_eq!(committing.await.expect("task").expect("commit"), [CommitResult::Committed]);
    assert_eq!(revision(&store, "a").await, 2);
}

#[tokio::test]
async fn a_failed_revision_check_whose_response_is_lost_is_not_acknowledged() {
    let (_database, proxy, store) = proxied().await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    proxy.next(Fault::CutAfter);
    let answer = store.commit(batch(vec![turn("a", 0, b"stale"), sending("b", 0, 1)])).await;
    assert!(matches!(answer, Err(Error::OutcomeUnknown(_))), "{answer:?}");
    assert_eq!((revision(&store, "b").await, sequences(&store).await), (0, vec![]));
}

#[tokio::test]
async fn a_batch_waits_only_for_earlier_requests_of_its_own_shards() {
    let (_database, proxy, store) = proxied().await;
    let shard_claim = |number| ShardClaim { shard: ShardId { number, ..claim().shard }, ..claim() };
    store.claim(&Vec::from_iter((0..9).map(shard_claim))).await.expect("claim");
    let turns = |turns: &[(u32, u64)]| {
        let one = |&(shard, previous): &(u32, u64)| ActorCommit {
            shard,
            ..turn(&shard.to_string(), previous, b"x")
        };
        commit_all(&store, batch(turns.iter().map(one).collect()))
    };
    proxy.next(Fault::Hold);
    let unrelated = async {
        proxy.holds().await;
        turns(&[(4, 0), (5, 0), (6, 0), (7, 0)]).await;
        proxy.release();
    };
    // The third batch shares no shard with the held one, but must not overtake the second.
    tokio::join!(biased; turns(&[(0, 0), (1, 0), (2, 0)]), turns(&[(0, 1), (8, 0)]), turns(&[(8, 1)]), unrelated);
}

#[tokio::test]
async fn a_statement_that_was_planned_on_empty_tables_does_not_scan_them_later() {
    const ROWS: u64 = 500;
    let database = Kind::Postgres.empty_database();
    let store = open(&database).await;
    database.sql(
        "VACUUM ANALYZE actors, shard_fence, inbox, outbox, history, broadcast, broadcast_done",
    );
    commit_all(&store, every_write(1)).await;
    let numbers = || 1_000..1_000 + ROWS;
    let actor =
        |n: u64| ActorCommit { history: vec![past_state(1)], ..sending(&n.to_string(), 0, n) };
    let filler = CommitBatch {
        inbox: numbers().map(accepted).collect(),
        broadcasts: numbers().map(published).collect(),
        ..batch(numbers().map(actor).collect())
    };
    commit_all(&store, filler).await;
    for round in 2..=5 {
        commit_all(&store, every_write(round)).await;
    }
    store.close().await;
    let written = "SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 'dead_letter'";
    until("the statistics are published", || database.sql(written) == "5").await;
    let scanned = database.sql(&format!(
        "SELECT relname FROM pg_stat_user_tables WHERE seq_tup_read >= {ROWS} \
         UNION ALL SELECT indexrelname FROM pg_stat_user_indexes WHERE idx_tup_read >= {ROWS}"
    ));
    assert_eq!(scanned, "");
}
