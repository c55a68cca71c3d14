//! Tests of the store on shared databases.

use std::{sync::Arc, time::Duration};

use callboard_statestore::{CommitBatch, CommitResult, Error, StateStore};
use callboard_statestore_sql::{SharedOptions, SqlStore};
use callboard_test_support::{daemon, mysql as mysql_server, postgres as server};
use tokio::task::JoinHandle;

use super::claim;

/// Generates a test from each function, for the default kinds of database or for the listed [`Kind`]s.
macro_rules! on_each {
    ($($test:ident),+ $(,)?) => {
        on_each!([postgres Postgres, serializable Serializable, mysql MySql] ($($test),+));
    };
    ([$($name:ident $kind:ident),+] $tests:tt) => {
        $(mod $name { on_each!(@ $kind $tests); })+
    };
    (@ $kind:ident ($($test:ident),+ $(,)?)) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() {
            super::$test($crate::shared::Kind::$kind).await;
        }
    )+};
}

mod certificates;
mod distributed;
mod failover;
mod kill;
mod kind;
mod mysql;
mod opening;
mod outage;
mod postgres;
mod proxy;
mod queries;
mod replaced;
mod single_statement;
mod time_limits;
mod tls;
mod unknown;

pub(super) use kind::{Database, Kind};
pub(super) use server::Postgres;

/// Returns options with timeouts that are long enough for a busy machine.
pub(super) fn options(url: &str) -> SharedOptions {
    SharedOptions { lease: Duration::from_secs(10), ..SharedOptions::new(url) }
}

/// Returns the message of the permanent error that opening the store fails with.
async fn refusal(url: &str) -> String {
    match SqlStore::open_shared(options(url)).await {
        Err(Error::Refused(why)) => why,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

/// Polls until a condition holds.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), polling).await.expect(what);
}

/// Starts a commit in the background.
fn start_commit(
    store: &Arc<SqlStore>,
    batch: CommitBatch,
) -> JoinHandle<Result<Vec<CommitResult>, Error>> {
    let store = Arc::clone(store);
    tokio::spawn(async move { store.commit(batch).await })
}

/// Returns the database name in a URL.
fn name(url: &str) -> &str {
    url.split(['/', '?']).nth(3).expect("a name")
}

/// Opens a store and claims shard 0 at epoch 1.
pub(super) async fn open(url: &str) -> Arc<SqlStore> {
    open_with(options(url)).await
}

async fn open_with(options: SharedOptions) -> Arc<SqlStore> {
    let store = SqlStore::open_shared(options).await.expect("open");
    store.claim(&[claim()]).await.expect("claim");
    Arc::new(store)
}

/// Commits with the data plane's retry logic, and also returns the number of failures. A failed batch is retried. After
/// an unknown outcome, the shard is claimed again, and the stored revision shows whether the batch was applied.
async fn commit_with_retries(store: &SqlStore, batch: &CommitBatch) -> (Vec<CommitResult>, u32) {
    let mut failures = 0;
    loop {
        match store.commit(batch.clone()).await {
            Ok(results) => return (results, failures),
            Err(Error::Unavailable(_)) => {}
            Err(Error::OutcomeUnknown(_)) => {
                while let Err(error) = store.claim(&[claim()]).await {
                    assert!(matches!(error, Error::Unavailable(_)), "{error}");
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                let first = &batch.actors[0];
                let stored = revision_with_retries(store, &first.id.key).await;
                if stored == first.record.revision.0 {
                    return (vec![CommitResult::Committed; batch.len()], failures + 1);
                }
            }
            Err(error) => panic!("{error}"),
        }
        failures += 1;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Reads an actor's revision, retrying while the store is unavailable.
async fn revision_with_retries(store: &SqlStore, key: &str) -> u64 {
    loop {
        match store.load(&[super::id(key)]).await {
            Ok(rows) => return rows[0].as_ref().map_or(0, |row| row.revision.0),
            Err(Error::Unavailable(_)) => {}
            Err(error) => panic!("{error}"),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
