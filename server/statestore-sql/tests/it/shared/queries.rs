//! Tests the locks, query plans, connections and backups of indexes and logs.

use std::time::Duration;

use bytes::Bytes;
use callboard_statestore::{
    ActorCommit, Error, IndexBackfill, IndexChange, LogEntry, LogRead, Scan, StateStore,
};
use callboard_statestore_sql::{SharedOptions, SqlStore, SqliteOptions, dump::Loader};
use callboard_types::{Millis, Revision};
use tempfile::TempDir;

use super::{
    Database, Kind, kind::flavor, mysql_server::Mysql, name, open, open_with, options,
    start_commit, time_limits::back_up, until,
};
use crate::{batch, commit, id, turn};

const PAGE: LogRead =
    LogRead { after: 0, before: u64::MAX, not_before: Millis(0), newest_first: false, limit: 10 };

fn scan(from: (&'static str, &'static str), to: (&'static str, &'static str)) -> Scan {
    Scan {
        system: "default".into(),
        actor_type: "Counter".into(),
        index: Some(1),
        from: (from.0.into(), from.1.into()),
        to: (to.0.into(), to.1.into()),
        descending: false,
        limit: 10,
    }
}

fn change(value: &'static str, present: bool) -> IndexChange {
    IndexChange { index: 1, value: value.into(), present }
}

fn backfill(key: &str, revision: u64, value: &'static str) -> IndexBackfill {
    IndexBackfill {
        id: id(key),
        shard: 0,
        revision: Revision(revision),
        entries: vec![(1, value.into())],
    }
}

fn entry(position: u64) -> LogEntry {
    LogEntry { position, at: Millis(position.cast_signed()), data: "entry".into() }
}

async fn values(store: &SqlStore) -> Vec<Bytes> {
    let mut snapshot = store.snapshot().await.expect("snapshot");
    let page = snapshot.scan(&scan(("", ""), ("z", ""))).await.expect("scan");
    page.rows.into_iter().map(|row| row.value).collect()
}

/// Makes every transaction that inserts the value "slow" stall. Returns a function that checks if one is stalled.
fn slow_inserts(kind: Kind, database: &Database) -> impl Fn() -> bool {
    let trigger = "CREATE TRIGGER slow AFTER INSERT ON index_entry FOR EACH ROW";
    let stalled = if matches!(kind, Kind::MySql | Kind::Galera) {
        database.sql(&format!("{trigger} SET @slept = sleep(2 * (NEW.value = 'slow'))"));
        "information_schema.processlist WHERE state = 'User sleep' AND db"
    } else {
        database.sql(&format!(
            "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(2); RETURN NULL; END \
             $$; {trigger} WHEN (NEW.value = 'slow') EXECUTE FUNCTION slow()"
        ));
        "pg_stat_activity WHERE wait_event = 'PgSleep' AND datname"
    };
    move || database.sql(&format!("SELECT count(*) FROM {stalled} = '{}'", name(database))) == "1"
}

async fn a_backfill_and_a_commit_overlap(kind: Kind) {
    let database = kind.empty_database();
    let builder = open(&database.at_next_host()).await;
    let owner = open(&database.at_next_host()).await;
    let is_stalled = slow_inserts(kind, &database);
    let mut first = turn("a", 0, b"");
    first.record.revision = Revision(0);
    commit(&owner, vec![first, turn("b", 0, b"")]).await;
    // The commit begins before the backfill's entry is visible, and must delete it nevertheless.
    for revision in [0, 1] {
        let overlapping = async {
            until("the backfill has inserted", &is_stalled).await;
            let index = vec![change("slow", false), change("new", true)];
            commit(&owner, vec![ActorCommit { index, ..turn("a", revision, b"") }]).await;
        };
        let filling = builder.backfill_index(vec![backfill("a", revision, "slow")]);
        tokio::join!(biased; filling, overlapping).0.expect("backfill");
        assert_eq!(values(&builder).await, ["new"], "revision {revision}");
    }
    // A row that a commit has locked still needs its entries if it keeps its revision.
    let mut same = ActorCommit { index: vec![change("slow", true)], ..turn("a", 2, b"") };
    same.record.revision = Revision(2);
    let committing = start_commit(&builder, batch(vec![same]));
    until("the commit has locked its row", &is_stalled).await;
    owner
        .backfill_index(vec![backfill("a", 2, "x"), backfill("b", 1, "y")])
        .await
        .expect("backfill");
    committing.await.expect("the task ends").expect("commit");
    assert_eq!(values(&owner).await, ["new", "slow", "x", "y"]);
}

async fn a_snapshot_outlasts_the_timeouts_of_commits(kind: Kind) {
    let database = kind.database();
    let store =
        open_with(SharedOptions { lease: Duration::from_secs(4), ..options(&database) }).await;
    let mut snapshot = store.snapshot().await.expect("snapshot");
    tokio::time::sleep(Duration::from_secs(3)).await;
    snapshot.scan(&scan(("", ""), ("z", ""))).await.expect("the transaction is still open");
}

async fn restore(from: &SqlStore, to: &SqlStore) {
    let mut loader = Loader::begin(to).await.expect("an empty store");
    for piece in back_up(from, Duration::ZERO).await {
        loader.load(&piece).await.expect("load");
    }
    loader.end().await.expect("the restore completes");
}

async fn a_backup_has_logs_and_trims_but_no_index_entries(kind: Kind) {
    let [first, last] = [(); 2].map(|()| TempDir::new().expect("a directory"));
    let source = crate::open(first.path()).await;
    let log = (1..=2_000).map(entry).collect();
    let index = vec![change("x", true)];
    commit(&source, vec![ActorCommit { log, index, ..turn("a", 0, b"") }]).await;
    commit(&source, vec![ActorCommit { log_trim: 1..2_000, ..turn("a", 1, b"") }]).await;
    let database = kind.database();
    let mut shared = SqlStore::open_shared(options(&database)).await.expect("open");
    restore(&source, &shared).await;
    if kind == Kind::AsCockroach {
        // PostgreSQL has no AS OF SYSTEM TIME. With this search path, it reports its real version and gets its own BEGIN.
        let url = format!("{}?options=-csearch_path%3Dpublic", &*database);
        shared = SqlStore::open_shared(options(&url)).await.expect("open");
    }
    let local = SqlStore::open_sqlite(SqliteOptions::new(last.path())).await.expect("open");
    restore(&shared, &local).await;
    for store in [shared, local] {
        assert_eq!(
            store.read_log(&id("a"), PAGE).await.expect("read"),
            (vec![entry(2_000)], false)
        );
        assert!(values(&store).await.is_empty());
        assert_eq!(store.log_bytes("default", "Counter").await.expect("size"), 10_000);
        while store.delete_trimmed_logs().await.expect("delete") {}
        assert_eq!(store.log_bytes("default", "Counter").await.expect("size"), 5);
    }
}

on_each!([
    postgres Postgres, serializable Serializable, as_cockroach AsCockroach, as_yugabyte AsYugabyte, pgbouncer Pooled,
    mysql MySql, galera Galera
] (
    a_backfill_and_a_commit_overlap,
    a_snapshot_outlasts_the_timeouts_of_commits,
    a_backup_has_logs_and_trims_but_no_index_entries,
));

/// Returns SQL that inserts actors with equal index values and one long log, for the numbers from 10,000 to 49,999.
fn filler(quote: char) -> String {
    let digits =
        (1..10).fold("SELECT 0 AS d".to_owned(), |all, d| format!("{all} UNION SELECT {d}"));
    let numbers = format!(
        "FROM (WITH t AS ({digits}) SELECT a.d * 10000 + b.d * 1000 + c.d * 100 + e.d * 10 + f.d AS n FROM t a, t b, t c, \
         t e, t f WHERE a.d BETWEEN 1 AND 4) AS numbers ORDER BY n"
    );
    format!(
        "INSERT INTO actors ({quote}system{quote}, type, {quote}key{quote}, shard, revision, updated_at, spilled_until, \
         type_url, tags, outcomes) SELECT 'default', 'Counter', concat(n), 0, 1, 0, 0, '', '', '' {numbers}; \
         INSERT INTO index_entry SELECT 1, 'm', concat(n) {numbers}; \
         INSERT INTO log_entry SELECT 'default', 'Counter', 'a', n, n, 0, '' {numbers}; \
         INSERT INTO log_trim VALUES ('default', 'Counter', 'a', 1, 20000)"
    )
}

/// Runs the operations whose cost must not depend on the amount of data, and calls `check` after each.
async fn use_short_ranges(store: &SqlStore, round: u64, mut check: impl FnMut(&str)) {
    let mut snapshot = store.snapshot().await.expect("snapshot");
    for descending in [false, true] {
        for range in [
            scan(("", ""), ("z", "")),
            scan(("a", ""), ("m", "")),
            scan(("m", ""), ("m\0", "")),
            scan(("m", "2"), ("z", "z")),
            scan(("a", ""), ("m", "4")),
            scan(("m", "30000"), ("m", "30002")),
        ] {
            for index in [Some(1), None] {
                let range = Scan { descending, index, ..range.clone() };
                snapshot.scan(&range).await.expect("scan");
                check(&format!("{range:?}"));
            }
        }
        for (after, before) in [(0, u64::MAX), (0, 40_000), (30_000, 30_002), (49_998, u64::MAX)] {
            let read = LogRead { after, before, newest_first: descending, ..PAGE };
            store.read_log(&id("a"), read).await.expect("read");
            check(&format!("{read:?}"));
        }
    }
    let log = vec![entry(50_000 + round)];
    let index = vec![change("m", false), change("n", true)];
    commit(
        store,
        vec![ActorCommit { log, index, log_trim: 20_000..20_002, ..turn("a", round, b"") }],
    )
    .await;
    check("commit");
    store
        .backfill_index(vec![backfill("a", round + 1, "m"), backfill("30000", 1, "m")])
        .await
        .expect("backfill");
    check("backfill");
    store.expire_log("default", "Counter", Millis(45_000)).await.expect("expire");
    check("expiry");
    store.delete_trimmed_logs().await.expect("delete");
    check("deferred trim");
    store.drop_index(1).await.expect("drop");
    check("drop");
}

#[tokio::test]
async fn postgres_reads_short_ranges_with_plans_for_empty_tables() {
    let database = Kind::Postgres.empty_database();
    let store = open(&database).await;
    for table in ["actors", "index_entry", "log_entry", "log_trim"] {
        database
            .sql(&format!("ALTER TABLE {table} SET (autovacuum_enabled = off); ANALYZE {table}"));
    }
    use_short_ranges(&store, 0, |_| {}).await;
    database.sql(&filler('"'));
    use_short_ranges(&store, 1, |_| {}).await;
    store.close().await;
    let sessions = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()";
    until("the statistics are published", || database.sql(sessions) == "1").await;
    let scanned = database.sql(
        "SELECT relname FROM pg_stat_user_tables WHERE seq_tup_read > 8000 UNION ALL SELECT indexrelname FROM \
         pg_stat_user_indexes WHERE idx_tup_read > 8000 OR indexrelname = 'actors_shard' AND idx_scan > 1",
    );
    assert_eq!(scanned, "");
}

#[tokio::test]
async fn mysql_reads_short_ranges_and_never_from_a_replica() {
    let server = Mysql::start(flavor());
    let store = open(server.url()).await;
    server.sql(&format!("USE {}; {}", name(server.url()), filler('`')));
    let rows_read = || -> u64 {
        let counters = server.sql("SHOW GLOBAL STATUS LIKE 'Handler_read%'");
        counters.split_whitespace().filter_map(|word| word.parse::<u64>().ok()).sum()
    };
    let mut before = rows_read();
    let mut slow = Vec::new();
    let check = |operation: &str| {
        let now = rows_read();
        let rows = now - std::mem::replace(&mut before, now);
        slow.extend((rows > 8_000).then(|| format!("{operation} read {rows} rows")));
    };
    use_short_ranges(&store, 0, check).await;
    assert!(slow.is_empty(), "{slow:#?}");

    server.halt();
    server.restart();
    store.read_log(&id("a"), PAGE).await.expect("a dead connection is replaced");
    server.sql("SET GLOBAL read_only = ON");
    assert!(matches!(store.snapshot().await, Err(Error::Unavailable(_))));
}
