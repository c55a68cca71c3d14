//! Tests a store whose database is replaced while its connections stay open.

use std::sync::Arc;

use callboard_statestore::{Error, StateStore};
use callboard_statestore_sql::SqlStore;
use callboard_types::NodeId;

use super::{Database, Kind, open};
use crate::{batch, commit, revision, turn};

async fn in_use(kind: Kind) -> (Database, Arc<SqlStore>) {
    let database = kind.database();
    let store = open(&database).await;
    store.bind_cluster("old").await.expect("bind");
    store.track_marks("old", NodeId(1), 0).await.expect("track");
    commit(&store, vec![turn("a", 0, b"1")]).await;
    (database, store)
}

/// Does what a restore does: it writes fence rows with the same epochs, under another cluster id.
fn give_to(database: &Database, cluster: &str) {
    database.sql(&format!(
        "UPDATE store_meta SET value = '{cluster}' WHERE name = 'cluster_id'; UPDATE shard_fence SET epoch = epoch"
    ));
}

async fn assert_locked_out(database: &Database, store: &SqlStore) {
    for attempt in 0..3 {
        let written = store.commit(batch(vec![turn("a", 1, b"2")])).await;
        assert!(matches!(written, Err(Error::Unavailable(_))), "attempt {attempt}: {written:?}");
    }
    give_to(database, "old");
    assert_eq!(revision(store, "a").await, 1);
    commit(store, vec![turn("a", 1, b"2")]).await;
}

async fn no_commit_succeeds_after_a_check_has_found_another_cluster(kind: Kind) {
    let (database, store) = in_use(kind).await;
    give_to(&database, "new");
    assert_eq!(store.advance_mark().await.expect("check").cluster.as_deref(), Some("new"));
    assert_locked_out(&database, &store).await;
}

async fn a_commit_that_failed_during_a_restore_does_not_succeed_afterwards(kind: Kind) {
    let (database, store) = in_use(kind).await;
    database.sql("ALTER TABLE shard_fence RENAME TO absent");
    let written = store.commit(batch(vec![turn("a", 1, b"2")])).await;
    database.sql("ALTER TABLE absent RENAME TO shard_fence");
    assert!(matches!(written, Err(Error::Unavailable(_))), "{written:?}");
    give_to(&database, "new");
    assert_locked_out(&database, &store).await;
}

on_each!(
    no_commit_succeeds_after_a_check_has_found_another_cluster,
    a_commit_that_failed_during_a_restore_does_not_succeed_afterwards,
);
