//! Tests that the previous release's data is migrated when it is opened, and that a node of that release can still use
//! it.

use std::path::Path;

use callboard_migrations::{Engine, Migrator, MigratorTraitSelf as _};
use callboard_statestore::{CommitBatch, CommitResult, StateStore};
use callboard_statestore_sql::SqlStore;
use callboard_types::{Millis, Revision};
use sea_orm::{ConnectionTrait, Database, DatabaseConnection};
use tempfile::TempDir;

use super::{
    claim, commit, ended, id, open, sending, sequences,
    shared::{self, Postgres},
    turn,
};

/// Returns statements that insert the previous release's version rows and one actor. `empty` is the database's literal
/// for an empty blob.
fn old_rows(empty: &str) -> Vec<String> {
    let set = |name: &str| format!("INSERT INTO store_meta (name, value) VALUES ('{name}', '1')");
    let columns =
        "system, type, key, shard, revision, updated_at, spilled_until, type_url, tags, outcomes";
    let actor = format!(
        "INSERT INTO actors ({columns}) VALUES ('default', 'Counter', 'old', 0, 3, 5, 0, {empty}, {empty}, {empty})"
    );
    vec![set("schema_version"), set("minimum_version"), actor]
}

/// A turn as the previous release commits it, without the new columns.
const OLD_TURN: &str = "UPDATE actors SET revision = revision + 1 WHERE key = 'old'";

async fn run(url: &str, statements: &[String]) {
    let database = Database::connect(url).await.expect("connect");
    execute(&database, statements).await;
    database.close().await.expect("close");
}

async fn execute(database: &DatabaseConnection, statements: &[String]) {
    for statement in statements {
        database.execute_unprepared(statement).await.expect("execute");
    }
}

/// Creates a database in the previous release's format.
async fn create_old(url: &str, empty: &str) {
    let database = Database::connect(url).await.expect("connect");
    let engine = Engine::detect(&database).await.expect("an engine");
    Migrator(engine).up(&database, Some(1)).await.expect("the first migration");
    execute(&database, &old_rows(empty)).await;
    database.close().await.expect("close");
}

/// Checks that the new features work on old data, and that the previous release's turns still work.
async fn check_upgraded(store: &SqlStore, old_turn: impl AsyncFn()) {
    let loaded = store.load(&[id("old")]).await.expect("load").remove(0).expect("a row");
    assert_eq!((loaded.revision, loaded.deleted), (Revision(3), false));
    assert_eq!(store.keys(&claim().shard, "", 10).await.expect("keys"), ["old"]);
    commit(store, vec![sending("old", 3, 1), sending("new", 0, 2)]).await;
    let outbox_done = vec![ended(1)];
    let done = store.commit(CommitBatch { outbox_done, ..CommitBatch::default() }).await;
    assert_eq!(done.expect("commit"), [CommitResult::Committed]);
    assert_eq!(sequences(store).await, [2]);
    let mut deletion = turn("old", 4, b"");
    deletion.record.deleted = true;
    commit(store, vec![deletion]).await;
    assert_eq!(store.keys(&claim().shard, "", 10).await.expect("keys"), ["new"]);
    // An old node ignores tombstones and recreates the actor. The new code must see the actor as live.
    old_turn().await;
    let loaded = store.load(&[id("old")]).await.expect("load").remove(0).expect("a row");
    assert_eq!((loaded.revision, loaded.deleted), (Revision(6), false));
    assert_eq!(store.keys(&claim().shard, "", 10).await.expect("keys"), ["new", "old"]);
    let listed = store.list("default", "Counter", "", "", 10).await.expect("list");
    assert_eq!(listed.len(), 2);
    assert_eq!(listed[1].updated_at, Millis(0));
}

/// Statements that simulate a crash during a migration: it is partly applied, and not recorded.
const HALF_MIGRATED: [&str; 3] = [
    "DROP TABLE history",
    "DELETE FROM seaql_migrations WHERE version LIKE '%_000002_%'",
    "UPDATE store_meta SET value = '1' WHERE name = 'schema_version'",
];

fn half_migrated() -> Vec<String> {
    HALF_MIGRATED.map(ToOwned::to_owned).to_vec()
}

fn file(dir: &Path) -> String {
    format!("sqlite:{}?mode=rwc", dir.join("store.db").display())
}

#[tokio::test]
async fn an_old_data_directory_is_migrated() {
    let dir = TempDir::new().expect("a directory");
    let url = file(dir.path());
    create_old(&url, "''").await;
    let store = open(dir.path()).await;
    check_upgraded(&store, async || run(&url, &[OLD_TURN.to_owned()]).await).await;
    store.close().await;
    run(&url, &half_migrated()).await;
    let store = open(dir.path()).await;
    assert_eq!(sequences(&store).await, [2]);
}

#[tokio::test]
async fn an_old_shared_database_is_brought_up_to_date() {
    let url = Postgres::shared().database();
    create_old(&url, "''::bytea").await;
    let store = shared::open(&url).await;
    check_upgraded(&store, async || run(&url, &[OLD_TURN.to_owned()]).await).await;
    store.close().await;
    run(&url, &half_migrated()).await;
    let store = shared::open(&url).await;
    assert_eq!(sequences(&store).await, [2]);
}
