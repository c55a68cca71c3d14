//! Tests that are specific to PostgreSQL: settings, roles and poolers.

use std::{net::TcpStream, os::fd::AsFd, time::Duration};

use callboard_statestore::{Error, StateStore};
use callboard_statestore_sql::{SharedOptions, SqlStore};

use super::{Postgres, name, open, options, proxy::Proxy, refusal, server::sql};
use crate::{batch, commit, revision, turn};

#[tokio::test]
async fn weak_durability_is_refused_wherever_it_is_set() {
    let url = Postgres::shared().database();
    let database = name(&url);
    for value in ["off", "local", "remote_write"] {
        sql(&url, &format!("ALTER DATABASE {database} SET synchronous_commit = {value}"));
        let why = refusal(&url).await;
        assert!(why.contains(&format!("synchronous_commit={value}")), "{why}");
    }
    sql(&url, &format!("ALTER DATABASE {database} SET synchronous_commit = remote_apply"));
    SqlStore::open_shared(SharedOptions::new(&url)).await.expect("strong").close().await;
    // A role's settings are checked too.
    sql(&url, &format!("ALTER DATABASE {database} RESET synchronous_commit"));
    sql(&url, "CREATE ROLE hasty LOGIN SUPERUSER PASSWORD 'hasty'");
    sql(&url, "ALTER ROLE hasty SET synchronous_commit = off");
    let hasty = url.replace("callboard:callboard", "hasty:hasty");
    assert!(refusal(&hasty).await.contains("synchronous_commit=off"));
}

/// These settings apply to the whole server, so the test starts its own.
#[tokio::test]
async fn a_server_with_unsafe_disk_settings_is_rejected() {
    let server = Postgres::start();
    let url = server.database();
    for (setting, weak, strong) in [("fsync", "off", "on"), ("full_page_writes", "off", "on")] {
        let set = |value: &str| {
            server.sql(&format!("ALTER SYSTEM SET {setting} = {value}"));
            server.sql("SELECT pg_reload_conf()");
            while server.sql(&format!("SHOW {setting}")) != value {}
        };
        set(weak);
        let why = refusal(&url).await;
        assert!(why.contains(&format!("{setting}={weak}")), "{why}");
        assert!(why.contains("storage_syncs=true"), "{why}");
        open(&format!("{url}?storage_syncs=true")).await.close().await;
        set(strong);
    }
    server.sql("ALTER SYSTEM SET data_sync_retry = on");
    server.halt();
    server.restart();
    let why = refusal(&url).await;
    assert!(why.contains("data_sync_retry=on"), "{why}");
}

#[tokio::test]
async fn unsupported_databases_and_invalid_options_are_refused() {
    let url = Postgres::shared().database();
    assert!(refusal("oracle://localhost/x").await.contains("postgres://"));
    let latin = format!("{}_latin", name(&url));
    sql(&url, &format!("CREATE DATABASE {latin} TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'"));
    assert!(refusal(&url.replace(name(&url), &latin)).await.contains("LATIN1"));
    for options in [
        SharedOptions { writers: 0, ..SharedOptions::new(&url) },
        SharedOptions { readers: 65, ..SharedOptions::new(&url) },
        SharedOptions { lease: Duration::from_millis(10), ..SharedOptions::new(&url) },
    ] {
        assert!(!format!("{options:?}").contains("callboard:callboard"), "a password in a log");
        let refused = SqlStore::open_shared(options).await;
        assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
    }
    // No server is listening on this port.
    let (proxy, _) = Proxy::start(&url).await;
    let nobody = format!("postgres://a:b@127.0.0.1:{}/c", free_port(&proxy));
    let refused = SqlStore::open_shared(SharedOptions::new(nobody)).await;
    assert!(matches!(refused, Err(Error::Unavailable(_))), "{refused:?}");
}

fn free_port(taken: &Proxy) -> u16 {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
    let port = listener.local_addr().expect("bound").port();
    assert_ne!(port, taken.port());
    port
}

#[tokio::test]
async fn a_plain_role_with_any_password_will_do_and_waits_its_turn_for_connections() {
    let server = Postgres::shared();
    let password = "p@ss/w:rd?#% &";
    let admin = server.database();
    sql(
        &admin,
        &format!(
            "CREATE ROLE modest LOGIN PASSWORD '{password}'; REVOKE CREATE ON SCHEMA public FROM PUBLIC"
        ),
    );
    let url = admin.replace("callboard:callboard", &format!("modest:{password}"));
    assert!(refusal(&url).await.contains("grant it CREATE"));
    sql(&admin, "GRANT CREATE ON SCHEMA public TO modest");
    let store = open(&url).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    sql(&admin, "ALTER ROLE modest CONNECTION LIMIT 0");
    sql(
        &admin,
        "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'modest'",
    );
    let opened = SqlStore::open_shared(options(&url)).await.unwrap_err();
    for error in [opened, store.commit(batch(vec![turn("a", 1, b"2")])).await.unwrap_err()] {
        assert!(
            matches!(&error, Error::Unavailable(why) if why.contains("too many connections")),
            "{error}"
        );
    }
    sql(&admin, "ALTER ROLE modest CONNECTION LIMIT -1");
    commit(&store, vec![turn("a", 1, b"2")]).await;
}

#[tokio::test]
async fn a_pooler_in_session_mode_needs_no_configuration() {
    let server = Postgres::shared();
    let pooler = server.pooler("session");
    let url = server.database().replace(server.host(), pooler.host());
    let store = open(&url).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    assert_eq!(revision(&store, "a").await, 1);
    let why = refusal(&url.replace(":callboard@", ":hunter2@")).await;
    assert!(why.contains("authentication failed"), "{why}");
}

#[tokio::test]
async fn a_pooler_in_transaction_mode_is_noticed_and_its_sessions_stay_as_they_were() {
    let server = Postgres::shared();
    let pooler = server.pooler("transaction");
    let url = server.database().replace(server.host(), pooler.host());
    let why = refusal(&url).await;
    assert!(why.contains("pool_mode=transaction"), "{why}");
    let store = open(&format!("{url}?pool_mode=transaction")).await;
    commit(&store, vec![turn("a", 0, b"1")]).await;
    assert_eq!(
        sql(
            &url,
            "SELECT current_setting('statement_timeout'), count(*) FROM pg_prepared_statements"
        ),
        "0|0"
    );
}

/// Turns must use heap-only (HOT) updates. Otherwise each turn would update every index of the table and leave a dead
/// entry in each.
#[tokio::test]
async fn turns_write_no_index_of_the_actors_table() {
    let url = Postgres::shared().database();
    let store = open(&url).await;
    for previous in 0..200 {
        commit(&store, vec![turn("a", previous, b"1"), turn("b", previous, b"1")]).await;
    }
    store.close().await;
    let count = |what| {
        let query = format!("SELECT {what} FROM pg_stat_user_tables WHERE relname = 'actors'");
        sql(&url, &query).parse::<u64>().expect("a number")
    };
    // A session's statistics are published with a delay, at the latest when it ends.
    while count("n_tup_upd") < 398 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let updates = count("n_tup_upd");
    let in_place = count("n_tup_hot_upd");
    assert!(in_place * 10 >= updates * 9, "{in_place} of {updates}");
}

/// Without `TCP_NODELAY`, every commit that spans several packets waits 40 ms for an acknowledgement. Without keepalive,
/// an idle connection to a dead machine stays open for hours.
#[tokio::test]
async fn every_connection_has_tcp_nodelay_and_keepalive() {
    let is_tuned = |socket: &TcpStream| {
        socket.nodelay().expect("open") && socket2::SockRef::from(socket).keepalive().expect("open")
    };
    // Only this store connects to the proxy's port, so these are its sockets.
    let (proxy, url) = Proxy::start(&Postgres::shared().database()).await;
    let store = open(&url).await;
    let options = SharedOptions::new(url);
    let sockets = sockets_connected_to(proxy.port());
    assert_eq!(sockets.len(), options.writers + options.readers);
    assert!(sockets.iter().all(is_tuned));
    // Reopened connections have the same setting.
    drop(sockets);
    proxy.cut_all();
    while store.commit(batch(vec![turn("a", 0, b"1")])).await.is_err() {}
    assert_eq!(revision(&store, "a").await, 1);
    let sockets = sockets_connected_to(proxy.port());
    assert!(!sockets.is_empty());
    assert!(sockets.iter().all(is_tuned));
}

/// Returns this process's connections to a port.
fn sockets_connected_to(port: u16) -> Vec<TcpStream> {
    let files = std::fs::read_dir("/proc/self/fd").expect("listable");
    let numbers: Vec<i32> =
        files.flatten().filter_map(|file| file.file_name().to_str()?.parse().ok()).collect();
    let duplicate = |number: i32| {
        #[expect(unsafe_code, reason = "the test inspects sockets that the driver does not expose")]
        // SAFETY: the descriptor is only duplicated, which fails if it has been closed in the meantime.
        let file = unsafe { std::os::fd::BorrowedFd::borrow_raw(number) };
        file.as_fd().try_clone_to_owned().ok().map(|file| (number, TcpStream::from(file)))
    };
    // A duplicate can reuse a listed descriptor number, so the sockets are deduplicated below.
    let open: Vec<_> = numbers.into_iter().filter_map(duplicate).collect();
    let leads = |socket: &TcpStream| socket.peer_addr().is_ok_and(|peer| peer.port() == port);
    let mut seen = std::collections::HashSet::new();
    open.into_iter()
        .map(|(_, socket)| socket)
        .filter(leads)
        .filter(|socket| seen.insert(socket.local_addr().ok()))
        .collect()
}

#[tokio::test]
async fn a_missing_or_unsupported_password_is_explained_without_showing_it() {
    let server = Postgres::start();
    server.sql("CREATE ROLE shop LOGIN PASSWORD 'secret😀'");
    let why = refusal(&format!("postgres://shop@{}/postgres", server.host())).await;
    assert!(why.contains("failed for user \"shop\""), "{why}");
    let why = refusal(&format!("postgres://shop:secret😀@{}/postgres", server.host())).await;
    assert!(why.contains("SASLprep") && !why.contains('😀'), "{why}");
}
