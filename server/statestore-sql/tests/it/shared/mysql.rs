//! Tests that are specific to MariaDB and MySQL.

use std::time::Duration;

use callboard_statestore::{Error, StateStore};
use callboard_types::{ActorId, limits};

use super::{
    Kind, commit_with_retries,
    kind::flavor,
    mysql_server::{Flavor, Mysql},
    open, refusal,
};
use crate::{batch, commit, id, revision, turn};

#[tokio::test]
async fn settings_of_the_server_are_refused_at_the_start_and_an_outage_later() {
    let server = Mysql::start(flavor());
    server.sql("CREATE USER guest IDENTIFIED BY 'callboard'; GRANT SELECT ON callboard.* TO guest");
    assert!(
        refusal(&server.url().replace("callboard:", "guest:")).await.contains("Grant it CREATE")
    );
    server.sql("SET GLOBAL default_storage_engine = MyISAM, GLOBAL sql_mode = 'ANSI', GLOBAL autocommit = 0");
    let store = open(server.url()).await;
    let engines = "SELECT DISTINCT engine FROM information_schema.tables \
        WHERE table_schema = 'callboard' AND table_name <> 'seaql_migrations'";
    assert_eq!(server.sql(engines), "InnoDB");
    for (setting, value, cause) in [
        ("innodb_flush_log_at_trx_commit", "2", "innodb_flush_log_at_trx_commit=2"),
        ("max_allowed_packet", "1048576", "16M"),
        ("read_only", "ON", "does not accept writes"),
    ] {
        server.sql(&format!("SET GLOBAL {setting} = {value}"));
        let why = refusal(server.url()).await;
        assert!(why.contains(cause), "{why}");
        server.sql(&format!("SET GLOBAL {setting} = DEFAULT"));
    }
    let others = open(server.url()).await;
    // The first change closes the connection, and the second prevents reconnecting.
    for (change, cause) in [
        ("SET GLOBAL read_only = ON", "does not accept writes"),
        ("SET GLOBAL read_only = OFF, GLOBAL max_connections = 10", "connections"),
    ] {
        server.sql(change);
        let answer = store.commit(batch(vec![turn("a", 0, b"1")])).await;
        assert!(
            matches!(&answer, Err(Error::Unavailable(why)) if why.contains(cause)),
            "{answer:?}"
        );
    }
    others.close().await;
    commit_with_retries(&store, &batch(vec![turn("a", 0, b"1")])).await;
    assert_eq!(server.sql("SELECT count(*) FROM callboard.store_meta"), "2");
}

/// Text columns would treat some of these keys as equal. The long key checks that a statement's derived table, whose
/// column widths are inferred from its rows, truncates nothing.
#[tokio::test]
async fn keys_that_a_collation_confuses_and_batches_beyond_a_packet_stay_whole() {
    let database = Kind::MySql.database();
    let store = open(&database).await;
    let long = "a".repeat(limits::KEY_BYTES_MAX);
    let keys = ["a", "a ", "A", "ä", "a\u{308}", "a\0", "😀", "😁", &long];
    let ids = keys.map(|key| ActorId { key: key.into(), ..id("a") });
    for (previous, size) in [(0, 1), (1, 1_000_000)] {
        let turns = (0..).zip(&ids).map(|(mark, id)| {
            let mut one = turn("a", previous, &vec![mark; size]);
            one.id = id.clone();
            one
        });
        commit(&store, turns.collect()).await;
    }
    for (mark, row) in (0..).zip(store.load(&ids).await.expect("load")) {
        assert!(
            row.and_then(|row| row.state).is_some_and(|state| state.data == vec![mark; 1_000_000]),
            "{mark}"
        );
    }
    assert_eq!(revision(&store, "b").await, 0);
}

/// Migrations are not transactional in MySQL, so a crash can leave one partly applied.
#[tokio::test]
async fn a_schema_that_was_left_half_made_is_finished() {
    let database = Kind::MySql.empty_database();
    open(&database).await.close().await;
    database.sql("DROP TABLE history; DELETE FROM seaql_migrations; DELETE FROM store_meta");
    open(&database).await;
    assert_eq!(database.sql("SELECT count(*) FROM history FORCE INDEX (history_time)"), "0");
}

/// MySQL 8 forgets cached logins at a restart. Without TLS, the next login needs an RSA key exchange.
#[tokio::test]
async fn a_store_without_tls_logs_in_again_after_a_restart() {
    let server = Mysql::start(flavor());
    let store = open(&format!("{}?sslmode=disable", server.url())).await;
    server.halt();
    server.restart();
    let first = batch(vec![turn("a", 0, b"1")]);
    let committed = commit_with_retries(&store, &first);
    tokio::time::timeout(Duration::from_mins(1), committed).await.expect("the store logs in");
    assert_eq!(revision(&store, "a").await, 1);
}

#[tokio::test]
async fn an_unsupported_authentication_plugin_is_refused_with_those_that_work() {
    let server = Mysql::start(Flavor::MariaDb);
    server.sql(
        "INSTALL SONAME 'auth_ed25519'; INSTALL SONAME 'auth_pam_v1'; \
         CREATE USER curve IDENTIFIED VIA ed25519 USING PASSWORD('callboard'); CREATE USER pam IDENTIFIED VIA pam",
    );
    for (user, plugin) in [("curve:", "ed25519"), ("pam:", "dialog")] {
        let why = refusal(&server.url().replace("callboard:", user)).await;
        assert!(why.contains(plugin) && why.contains("mysql_native_password"), "{why}");
    }
}

#[tokio::test]
async fn the_reported_size_follows_the_data() {
    const BYTES: usize = 500_000;
    // Use a dedicated server. InnoDB refreshes statistics one table at a time, so the tables of other tests could delay
    // this test for minutes.
    let server = Mysql::start(flavor());
    let store = open(server.url()).await;
    let empty = store.size().await.expect("a size");
    for key in 0..16 {
        commit(&store, vec![turn(&key.to_string(), 0, &vec![7; BYTES])]).await;
    }
    // Wait for InnoDB to update its statistics in the background. Forcing that with ANALYZE TABLE would also refresh
    // the cache that is under test.
    let grown = async {
        while store.size().await.expect("a size") < empty + 4 * BYTES as u64 {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(2), grown).await.expect("the size grows");
}
