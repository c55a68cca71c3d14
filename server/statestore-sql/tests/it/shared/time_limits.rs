//! Tests that backups, restores and migrations can run for longer than a statement timeout that is set in the database.

use std::time::Duration;

use callboard_statestore_sql::{
    SqlStore,
    dump::{Loader, Snapshot},
};
use tokio::sync::mpsc;

use super::{
    Database, Kind, Postgres,
    kind::flavor,
    mysql_server::{Flavor, Mysql},
    name, open, options,
};
use crate::{commit, revision, turn};

/// Longer than the limit of one second that these tests set.
const SLOW: Duration = Duration::from_secs(2);
/// The number of one-megabyte states. Together they exceed a socket's buffers, so the server has to wait for the
/// reader.
const LARGE_STATES: usize = 24;

async fn fill(store: &SqlStore, states: usize) {
    for key in 0..states {
        commit(store, vec![turn(&key.to_string(), 0, &vec![7; 1_000_000])]).await;
    }
}

/// Takes a backup whose reader stalls after the first large chunk.
pub(super) async fn back_up(store: &SqlStore, stall: Duration) -> Vec<Vec<u8>> {
    let mut snapshot = Snapshot::prepare(store).await.expect("connect");
    snapshot.take().await.expect("a snapshot");
    let (to, mut from) = mpsc::channel::<Vec<u8>>(1);
    let read = async {
        let mut pieces = Vec::new();
        let mut stall = Some(stall);
        while let Some(piece) = from.recv().await {
            if let Some(stall) = stall.take_if(|_| piece.len() > 1_000_000) {
                tokio::time::sleep(stall).await;
            }
            pieces.push(piece);
        }
        pieces
    };
    let (sent, pieces) = tokio::join!(snapshot.send(to), read);
    sent.expect("the backup is complete");
    pieces
}

async fn a_slow_backup_completes(store: &SqlStore) {
    let bytes: usize = back_up(store, SLOW).await.iter().map(Vec::len).sum();
    assert!(bytes > LARGE_STATES * 1_000_000, "{bytes}");
}

/// Returns an empty PostgreSQL database with time limits, and the body of a trigger function that is slow on its first
/// call.
fn limited(kind: Kind) -> (Database, String) {
    let database = kind.empty_database();
    for limit in ["statement_timeout", "idle_in_transaction_session_timeout"] {
        Postgres::shared().sql(&format!("ALTER DATABASE {} SET {limit} = '1s'", name(&database)));
    }
    let body = format!(
        "LANGUAGE plpgsql AS $$ BEGIN IF nextval('calls') = 1 THEN PERFORM pg_sleep({}); END IF;",
        SLOW.as_secs()
    );
    (database, body)
}

async fn a_backup_outlasts_the_timeout(kind: Kind) {
    let (database, _) = limited(kind);
    let store = open(&database).await;
    fill(&store, LARGE_STATES).await;
    a_slow_backup_completes(&store).await;
}

async fn a_migration_and_a_restore_outlast_the_timeout(kind: Kind) {
    let source = Kind::Postgres.database();
    let source = open(&source).await;
    fill(&source, 1).await;
    let pieces = back_up(&source, Duration::ZERO).await;

    let (database, slow_once) = limited(kind);
    database.sql(&format!(
        "SET LOCAL statement_timeout = 0; CREATE SEQUENCE calls; \
         CREATE FUNCTION slow_ddl() RETURNS event_trigger {slow_once} END $$; \
         CREATE FUNCTION slow_insert() RETURNS trigger {slow_once} RETURN NULL; END $$; \
         CREATE EVENT TRIGGER slow ON ddl_command_end WHEN TAG IN ('CREATE INDEX') EXECUTE FUNCTION slow_ddl()"
    ));
    let store = SqlStore::open_shared(options(&database)).await.expect("the migration completes");
    assert_eq!(database.sql("SELECT is_called FROM calls"), "t");

    database.sql(
        "SET LOCAL statement_timeout = 0; ALTER SEQUENCE calls RESTART; \
         CREATE TRIGGER slow AFTER INSERT ON actors EXECUTE FUNCTION slow_insert()",
    );
    let mut loader = Loader::begin(&store).await.expect("an empty store");
    for piece in pieces {
        loader.load(&piece).await.expect("the restore continues");
    }
    loader.end().await.expect("the restore completes");
    assert_eq!(revision(&store, "0").await, 1);
    assert_eq!(database.sql("SHOW statement_timeout"), "1s", "other clients keep their limit");
}

on_each!([postgres Postgres, pgbouncer Pooled] (
    a_backup_outlasts_the_timeout,
    a_migration_and_a_restore_outlast_the_timeout,
));

#[tokio::test]
async fn mysql_backups_outlast_the_timeouts() {
    let server = Mysql::start(flavor());
    let store = open(server.url()).await;
    fill(&store, LARGE_STATES).await;
    server.sql(match flavor() {
        Flavor::MariaDb => "SET GLOBAL max_statement_time = 1, GLOBAL net_write_timeout = 1",
        Flavor::MySql => "SET GLOBAL max_execution_time = 1000, GLOBAL net_write_timeout = 1",
    });
    a_slow_backup_completes(&store).await;
}
