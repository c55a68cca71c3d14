//! Tests the errors of opening a shared store, concurrent opening by several nodes, and the store's metadata.

use callboard_statestore::{
    BroadcastChange, BroadcastStep, CommitBatch, CommitResult, Error, ShardClaim, StateStore,
};
use callboard_statestore_sql::SqlStore;
use callboard_types::{Epoch, Millis};

use super::{Kind, name, open, options, proxy::Proxy, refusal};
use crate::{claim, commit, id, revision, turn};

async fn a_wrong_password_or_database_is_named_at_once(kind: Kind) {
    let url = kind.database();
    let why = refusal(&url.replace(":callboard@", ":hunter2@")).await;
    assert!(why.contains("password") && !why.contains("hunter2"), "{why}");
    let why = refusal(&url.replace(name(&url), "absent")).await;
    assert!(why.contains("\"absent\" does not exist") || why.contains("Unknown database"), "{why}");
}

async fn nodes_that_open_an_empty_database_at_once_all_find_it_ready(kind: Kind) {
    let url = kind.empty_database();
    let opening = (0..5).map(|_| tokio::spawn(SqlStore::open_shared(options(&url))));
    for (number, store) in (0..).zip(opening.collect::<Vec<_>>()) {
        let store = store.await.expect("task").expect("open");
        let shard = callboard_types::ShardId { number, ..claim().shard };
        store.claim(&[ShardClaim { shard, ..claim() }]).await.expect("claim");
        let mut one = turn(&format!("of-{number}"), 0, b"1");
        one.shard = number;
        commit(&store, vec![one]).await;
    }
    assert_eq!(url.sql("SELECT count(*) FROM actors"), "5");
    assert_eq!(url.sql("SELECT count(*) FROM seaql_migrations"), "3");
}

async fn a_table_of_another_application_is_named_and_not_taken_over(kind: Kind) {
    let url = kind.empty_database();
    url.sql("CREATE TABLE inbox (id INT PRIMARY KEY, note TEXT)");
    let why = refusal(&url).await;
    assert!(why.contains("table inbox of another application"), "{why}");
}

async fn data_of_a_newer_release_is_refused_unless_it_says_that_this_one_will_do(kind: Kind) {
    let url = kind.empty_database();
    let store = open(&url).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    store.close().await;
    let set =
        |name, value| format!("UPDATE store_meta SET value = '{value}' WHERE name = '{name}'");
    url.sql(&set("schema_version", 900));
    for table in ["actors", "broadcast", "broadcast_done"] {
        url.sql(&format!("ALTER TABLE {table} ADD COLUMN newer bigint NOT NULL DEFAULT 0"));
    }
    let store = open(&url).await;
    assert_eq!(revision(&store, "a").await, 1);
    commit(&store, vec![turn("a", 1, b"2"), turn("b", 0, b"1")]).await;
    let record = BroadcastStep::Record { sequence: 1, at: Millis(1), item: "hello".into() };
    for step in [record, BroadcastStep::Done] {
        let change =
            BroadcastChange { shard: claim().shard, epoch: Epoch(1), id: "m".into(), step };
        let batch = CommitBatch { broadcasts: vec![change], ..CommitBatch::default() };
        assert_eq!(store.commit(batch).await.expect("commit"), [CommitResult::Committed]);
    }
    store.close().await;
    url.sql(&set("minimum_version", 899));
    let why = refusal(&url).await;
    assert!(why.contains("newer release") && why.contains("899"), "{why}");
    assert!(why.contains(name(&url)), "{why}");
}

async fn the_store_belongs_to_the_cluster_that_named_it_first(kind: Kind) {
    let url = kind.database();
    let first = open(&url).await;
    let second = open(&url).await;
    assert_eq!(first.cluster_id().await.expect("read"), None);
    first.bind_cluster("ours").await.expect("record");
    second.bind_cluster("ours").await.expect("the same");
    let Err(Error::Refused(why)) = second.bind_cluster("theirs").await else {
        panic!("another cluster was bound to the store");
    };
    assert!(why.contains("ours") && why.contains("theirs"), "{why}");
    assert!(why.contains(name(&url)) && !why.contains("callboard:callboard"), "{why}");
    assert_eq!(second.cluster_id().await.expect("read").as_deref(), Some("ours"));
    // The rejection does not put the store into a failed state.
    commit(&second, vec![turn("a", 0, b"1")]).await;
}

async fn the_highest_epoch_of_every_shard_can_be_listed(kind: Kind) {
    let url = kind.database();
    let first = open(&url).await;
    let second = open(&url).await;
    let shard_claim = |number, epoch| {
        let shard = callboard_types::ShardId { number, ..claim().shard };
        ShardClaim { shard, epoch: Epoch(epoch), ..claim() }
    };
    first.claim(&[shard_claim(1, 5), shard_claim(2, 900)]).await.expect("claim");
    second.claim(&[shard_claim(1, 7), shard_claim(2, 8)]).await.expect("claim");
    let mut epochs = first.highest_epochs().await.expect("list");
    epochs.sort_by_key(|(shard, _)| shard.number);
    let numbers: Vec<_> = epochs.iter().map(|(shard, epoch)| (shard.number, epoch.0)).collect();
    assert_eq!(numbers, [(0, 1), (1, 7), (2, 900)]);
}

async fn a_new_connection_to_the_data_of_another_cluster_is_not_used(kind: Kind) {
    let database = kind.database();
    let (proxy, url) = Proxy::start(&database).await;
    let store = open(&url).await;
    store.bind_cluster("ours").await.expect("record");
    proxy.cut_all();
    database.sql("UPDATE store_meta SET value = 'theirs' WHERE name = 'cluster_id'");
    let read = store.load(&[id("a")]).await;
    assert!(matches!(&read, Err(Error::Unavailable(why)) if why.contains("theirs")), "{read:?}");
}

on_each!([postgres Postgres, serializable Serializable, as_cockroach AsCockroach, as_yugabyte AsYugabyte, mysql MySql] (
    a_wrong_password_or_database_is_named_at_once,
    nodes_that_open_an_empty_database_at_once_all_find_it_ready,
    a_table_of_another_application_is_named_and_not_taken_over,
    data_of_a_newer_release_is_refused_unless_it_says_that_this_one_will_do,
    the_store_belongs_to_the_cluster_that_named_it_first,
    the_highest_epoch_of_every_shard_can_be_listed,
    a_new_connection_to_the_data_of_another_cluster_is_not_used,
));
