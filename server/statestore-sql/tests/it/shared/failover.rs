//! Tests failover of PostgreSQL with a synchronous standby.

use std::time::Duration;

use callboard_statestore::{CommitResult, Error, StateStore};
use callboard_statestore_sql::SharedOptions;

use super::{
    Postgres, commit_with_retries, open, open_with, options, refusal, revision_with_retries,
    start_commit,
};
use crate::{batch, commit, id, revision, turn};

/// Starts a primary and its standby. Also returns a URL that lists both, with the standby first.
async fn pair() -> (Postgres, Postgres, String) {
    let primary = Postgres::start();
    let standby = primary.standby();
    primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'");
    primary.sql("SELECT pg_reload_conf()");
    until(&primary, "SELECT sync_state = 'sync' FROM pg_stat_replication").await;
    let both = format!("{},{}", standby.host(), primary.host());
    let url = primary.url().replace(primary.host(), &both) + "?target_session_attrs=read-write";
    (primary, standby, url)
}

async fn until(server: &Postgres, condition: &str) {
    super::until(condition, || server.sql(condition) == "t").await;
}

/// Returns options with a short lease, because these tests wait for the store's timeouts.
fn short_lease(url: &str) -> SharedOptions {
    SharedOptions { lease: Duration::from_secs(4), ..SharedOptions::new(url) }
}

#[tokio::test]
async fn a_primary_that_was_replaced_and_still_answers_is_neither_written_nor_read() {
    let (primary, standby, url) = pair().await;
    let why = refusal(standby.url()).await;
    assert!(why.contains("standby") && why.contains("Put the primary"), "{why}");
    let store = open_with(short_lease(&url)).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    standby.sql("SELECT pg_promote(false)");
    // Until its promotion completes, the standby still confirms the old primary's commits.
    until(&standby, "SELECT NOT pg_is_in_recovery()").await;
    let (results, _) = commit_with_retries(&store, &batch(vec![turn("a", 1, b"2")])).await;
    assert_eq!(results, [CommitResult::Committed]);
    let stored = |server: &Postgres| server.sql("SELECT revision FROM actors");
    assert_eq!([stored(&primary), stored(&standby)], ["1", "2"]);
    for _ in 0..options("").readers {
        assert_eq!(revision_with_retries(&store, "a").await, 2);
    }

    // The old primary is not used even if it no longer needs a standby and the new primary is down.
    primary.sql("ALTER SYSTEM RESET synchronous_standby_names");
    primary.sql("SELECT pg_reload_conf()");
    standby.halt();
    let named = async {
        loop {
            let refused = store.load(&[id("a")]).await.expect_err("its rows are stale");
            if refused.to_string().contains("former primary") {
                break;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), named).await.expect("the cause is named");
}

/// After a restart, the primary shows a commit that the standby never received.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_that_only_the_primary_has_is_neither_acknowledged_nor_read() {
    let (primary, standby, url) = pair().await;
    let store = open_with(short_lease(&url)).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    standby.halt();
    let committing = tokio::spawn({
        let store = store.clone();
        async move { store.commit(batch(vec![turn("a", 1, b"2")])).await }
    });
    until(&primary, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'").await;
    primary.crash();
    primary.restart();
    assert_eq!(primary.sql("SELECT revision FROM actors"), "2");
    let read = store.load(&[id("a")]).await;
    assert!(matches!(&read, Err(Error::Unavailable(why)) if why.contains("standby")), "{read:?}");
    primary.crash();
    standby.restart();
    standby.sql("SELECT pg_promote(false)");
    let answer = committing.await.expect("commit");
    assert!(matches!(answer, Err(Error::Unavailable(_))), "{answer:?}");
    assert_eq!(revision_with_retries(&store, "a").await, 1);
}

#[tokio::test]
async fn a_read_only_primary_and_an_unresponsive_host_are_skipped() {
    let (primary, standby, url) = pair().await;
    let unresponsive = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let store =
        open(&url.replace('@', &format!("@{},", unresponsive.local_addr().expect("bound")))).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    primary.sql("ALTER SYSTEM SET default_transaction_read_only = on");
    primary.sql("SELECT pg_reload_conf()");
    until(&primary, "SELECT current_setting('transaction_read_only')::bool").await;
    standby.sql("SELECT pg_promote(false)");
    commit_with_retries(&store, &batch(vec![turn("a", 1, b"2")])).await;
    assert_eq!(standby.sql("SELECT revision FROM actors"), "2");
    assert_eq!(revision(&store, "a").await, 2);
}

/// When the wait for the standby is interrupted, the commit becomes visible on the primary alone. After a cancellation,
/// the server even reports success.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_whose_wait_for_the_standby_is_interrupted_stays_pending() {
    const WAITING: &str = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let (primary, standby, url) = pair().await;
    let stepwise = format!("{url}&isolation=serializable");
    let cases = [(&url, "cancel"), (&url, "terminate"), (&stepwise, "cancel")];
    for (previous, (url, interrupt)) in (0..).zip(cases) {
        let store = open_with(short_lease(url)).await;
        standby.halt();
        let committing = start_commit(&store, batch(vec![turn("a", previous, b"1")]));
        until(&primary, &format!("SELECT pg_{interrupt}_backend(pid) {WAITING} LIMIT 1")).await;
        super::until("the commit stalls", || {
            committing.is_finished() || store.stall_cause().is_some()
        })
        .await;
        assert!(!committing.is_finished(), "{interrupt}: {:?}", committing.await);
        standby.restart();
        assert_eq!(committing.await.expect("task").expect("commit"), [CommitResult::Committed]);
        store.close().await;
    }
}
