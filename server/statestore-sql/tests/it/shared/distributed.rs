//! Runs the statements for CockroachDB and YugabyteDB on PostgreSQL. The scripts in `distributed/` make it imitate them.

use std::{sync::Arc, time::Duration};

use callboard_migrations::{Engine, SPILL_TABLES};
use callboard_statestore::{ActorCommit, CommitResult, Error, StateStore};
use callboard_statestore_sql::SharedOptions;
use callboard_types::Millis;

use super::{
    Kind, open, open_with, options,
    proxy::{Fault, Proxy},
    start_commit, until,
};
use crate::{batch, claim, commit, id, pack, revision, turn};

/// Returns SQL that runs `body` before each write to the actors table.
fn before_write(body: &str) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NEW; END $$; \
         CREATE OR REPLACE TRIGGER hook BEFORE INSERT ON actors FOR EACH ROW EXECUTE FUNCTION hook()"
    )
}

async fn the_product_decides_the_isolation_level(kind: Kind) {
    let database = kind.empty_database();
    let expected = if kind == Kind::AsYugabyte { "repeatable read" } else { "serializable" };
    for level in ["read-committed", "serializable"] {
        let store = open(&format!("{}?isolation={level}", &*database)).await;
        database.sql(&before_write(&format!(
            "ASSERT current_setting('transaction_isolation') = '{expected}'"
        )));
        commit(&store, vec![turn(level, 0, b"1")]).await;
    }
}

async fn an_interrupted_migration_is_completed(kind: Kind) {
    let database = kind.empty_database();
    commit(&*open(&database).await, vec![turn("a", 0, b"1")]).await;
    database.sql("DELETE FROM seaql_migrations; DELETE FROM store_meta; DROP TABLE spill_100; DROP INDEX outbox_due");
    assert_eq!(revision(&*open(&database).await, "a").await, 1);
    assert_eq!(
        database.sql(
            "SELECT count(*) FROM pg_indexes WHERE indexname IN ('spill_100_find', 'outbox_due')"
        ),
        "2"
    );
}

async fn the_failure_of_a_member_is_retryable(kind: Kind) {
    let database = kind.empty_database();
    let store = open(&database).await;
    for code in ["40003", "58C01", "XX000"] {
        database.sql(&before_write(&format!("RAISE SQLSTATE '{code}'")));
        let result = store.commit(batch(vec![turn("a", 0, b"1")])).await;
        assert!(
            matches!(&result, Err(Error::Unavailable(why)) if why.contains(code)),
            "{result:?}"
        );
    }
    database.sql("DROP TRIGGER hook ON actors");
    commit(&store, vec![turn("a", 0, b"1")]).await;
}

async fn the_size_is_not_queried(kind: Kind) {
    let database = kind.database();
    let size = open(&database).await.size().await;
    assert!(matches!(size, Err(Error::Rejected(_))), "{size:?}");
}

async fn outcomes_survive_the_concurrent_expiry_of_their_table(kind: Kind) {
    // With this window, each spill table covers one second, so both packs go to the same table.
    const OLD: i64 = 1_000;
    const NEW: i64 = OLD + SPILL_TABLES as i64 * 1_000;
    let options =
        |url: &str| SharedOptions { outcome_window: Duration::from_secs(80), ..options(url) };
    let spill =
        |previous, until| ActorCommit { spill: vec![pack(until)], ..turn("a", previous, b"1") };
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let writer = open_with(options(&database)).await;
    let cleaner = open_with(options(&url)).await;
    commit(&writer, vec![spill(0, OLD)]).await;
    cleaner.raise_low_water(&[claim()], Millis(OLD + 5_000)).await.expect("raise");

    proxy.next(Fault::Hold);
    let expiry = tokio::spawn({
        let cleaner = Arc::clone(&cleaner);
        async move { cleaner.expire().await }
    });
    proxy.holds().await;
    let committing = start_commit(&writer, batch(vec![spill(1, NEW)]));
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    until("the commit waits for the expiry", || database.sql(waiting) == "1").await;
    proxy.release();
    expiry.await.expect("task").expect("expire");
    assert_eq!(committing.await.expect("task").expect("commit"), [CommitResult::Committed]);

    while cleaner.expire().await.expect("expire") {}
    let found =
        cleaner.spilled(&[(id("a"), Millis(OLD)), (id("a"), Millis(NEW))]).await.expect("read");
    assert_eq!([found[0].len(), found[1].len()], [0, 1]);
}

on_each!([as_cockroach AsCockroach, as_yugabyte AsYugabyte] (
    the_product_decides_the_isolation_level,
    an_interrupted_migration_is_completed,
    the_failure_of_a_member_is_retryable,
    the_size_is_not_queried,
    outcomes_survive_the_concurrent_expiry_of_their_table,
));

#[test]
fn dumps_wait_for_the_clock_skew() {
    let database = Kind::Postgres.empty_database();
    let begin = Engine::Yugabyte.begin_dump().join("; ");
    assert!(database.sql(&format!("{begin}; SHOW transaction_deferrable")).ends_with("on"));
    let [wait, begin] = Engine::Cockroach.begin_dump() else { panic!("expected two statements") };
    database.sql(wait);
    // PostgreSQL has no such clause.
    assert_eq!(*begin, "BEGIN AS OF SYSTEM TIME '-1ms'");
}
