//! Tests the bond between a cluster and its database: old nodes after a recovery, a database that is restored to an
//! earlier point, and the limit on connections.

use std::process::Command;

use callboard_proto::types::v1::{Durability, IndexDefinition, QueryDefinition};
use callboard_tests::{
    local::{
        Definition, ScriptedHost,
        caller::{call, text},
        host::{counter, definition},
    },
    postgres::{self, Postgres},
};
use serde_json::Value;
use tonic::transport::Endpoint;

use super::{
    Client, Fleet, Hosts, RECOVERY_TIMEOUT,
    fleet::{self, Member, SECRET, problems},
};
use crate::data::{Operator, line};

/// The number of lots and of counters.
const KEYS: usize = 12;

fn lots(is_indexed: bool) -> Definition {
    let index = IndexDefinition { name: "byPrice".into(), fields: "price".into() };
    let sql = "SELECT _key FROM Lot WHERE price >= 0 ORDER BY price".into();
    let query = QueryDefinition { name: "all".into(), sql, ..Default::default() };
    Definition {
        indexes: Vec::from_iter(is_indexed.then_some(index)),
        queries: Vec::from_iter(is_indexed.then_some(query)),
        ..definition("Lot", Durability::Durable, &["set"])
    }
}

async fn connect(gateway: &str, definition: Definition) -> ScriptedHost {
    let channel = Endpoint::from_shared(format!("http://{gateway}")).expect("a URI").connect_lazy();
    let mut host = ScriptedHost::connect(channel, 64).await;
    host.register("default", vec![definition]).await.expect("registered");
    host
}

/// Registers lots without an index, and stores some.
async fn store_lots(gateway: &str) {
    let host = connect(gateway, lots(false)).await;
    let lot = |n| line("Lot", &format!("l{n}"), &format!(r#""state":{{"price":{n}}}"#));
    Operator::at(&gateway).import(&(0..KEYS).map(lot).collect::<String>()).await;
    host.close().await;
}

/// Queries each node until it answers. Every answer must list every lot.
async fn query_everywhere(fleet: &Fleet) {
    for gateway in fleet.gateways() {
        let answers = || {
            let mut command = Command::new(crate::node::callboard());
            command.args([
                "--server",
                &gateway,
                "--timeout",
                "2s",
                "-o",
                "jsonl",
                "query",
                "Lot",
                "all",
            ]);
            let output = command.output().expect("the binary runs");
            let rows = String::from_utf8_lossy(&output.stdout).matches("QueryRow").count();
            assert!(!output.status.success() || rows == KEYS, "{output:?}");
            output.status.success()
        };
        fleet::eventually("the query is answered", answers).await;
    }
}

/// Adds to every counter and returns the totals.
async fn add(fleet: &Fleet, action: &str, amount: &str) -> Vec<String> {
    let client = Client::new(&fleet.gateways());
    let mut totals = Vec::new();
    for key in 0..KEYS {
        let reply = client.invoke_with_retries(call("Counter", &format!("c{key}"), action, amount));
        totals.push(text(&reply.await.expect("served")));
    }
    totals
}

/// A copy of all tables of a database, in another schema.
struct Dump(String);

impl Dump {
    fn take(store: &str) -> Self {
        let copy = Self::for_each_table("CREATE TABLE dump.%1$I AS TABLE public.%1$I");
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; CREATE SCHEMA dump";
        postgres::sql(
            store,
            &format!("{begin}; DO $$ DECLARE name text; BEGIN {copy}; END $$; COMMIT"),
        );
        Self(store.to_owned())
    }

    /// Replaces the rows in one transaction, which closes no connection of a node. Retries after a deadlock with a node.
    fn restore(&self) {
        let reload =
            "LOCK public.%1$I; DELETE FROM public.%1$I; INSERT INTO public.%1$I TABLE dump.%1$I";
        let reload = Self::for_each_table(reload);
        let attempt =
            format!("BEGIN {reload}; RETURN; EXCEPTION WHEN deadlock_detected THEN NULL; END");
        postgres::sql(
            &self.0,
            &format!("DO $$ DECLARE name text; BEGIN LOOP {attempt}; END LOOP; END $$"),
        );
    }

    fn for_each_table(statement: &str) -> String {
        let tables = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'";
        format!("FOR name IN {tables} LOOP EXECUTE format('{statement}', name); END LOOP")
    }
}

async fn until_restore_is_reported(fleet: &mut Fleet) {
    for at in 0..fleet.gateways().len() {
        let reported = |status: &Value| problems(status) == ["DATABASE_RESTORED"];
        fleet.until_at(at, "the restore is reported", reported).await;
    }
    let logs: String = (0..fleet.gateways().len()).map(|at| fleet.member(at).log()).collect();
    assert!(logs.contains("the database was restored to an earlier point"), "{logs}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_nodes_follow_a_database_that_is_restored_to_an_earlier_point() {
    let mut fleet = Fleet::start(3).await;
    let gateways = fleet.gateways();
    let _hosts = Hosts::start(&gateways).await;
    store_lots(&gateways[0]).await;
    add(&fleet, "add", "5").await;
    let dump = Dump::take(fleet.store());
    let _lots = connect(&gateways[0], lots(true)).await;
    query_everywhere(&fleet).await;
    assert_eq!(add(&fleet, "add", "2").await, ["7"; KEYS]);
    until_marks_have_advanced(&fleet).await;

    dump.restore();
    query_everywhere(&fleet).await;
    until_restore_is_reported(&mut fleet).await;
    assert_eq!(add(&fleet, "total", "0").await, ["5"; KEYS], "no actor keeps its newer state");
    assert_eq!(add(&fleet, "add", "1").await, ["6"; KEYS]);
}

/// Waits until every node has advanced its mark twice since the dump, so that it has seen the first advance confirmed.
async fn until_marks_have_advanced(fleet: &Fleet) {
    let advanced = "SELECT count(*) FROM store_meta now LEFT JOIN dump.store_meta old USING (name) \
        WHERE CASE WHEN name LIKE 'mark%' THEN now.value::bigint > coalesce(old.value::bigint, 0) + 1 END";
    let all = fleet.gateways().len().to_string();
    fleet::eventually("the marks advance", || postgres::sql(fleet.store(), advanced) == all).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsaved_state_does_not_overwrite_a_restored_row() {
    let mut fleet = Fleet::start(1).await;
    let gateway = fleet.gateways().remove(0);
    let snapshots = Definition {
        snapshot_interval_ms: 3_600_000,
        ..definition("Counter", Durability::Snapshot, &["add", "total?"])
    };
    connect(&gateway, snapshots).await.serve(|turn, state| {
        let (reply, next) = counter(turn, state);
        (reply, next, None)
    });
    add(&fleet, "total", "0").await;
    let dump = Dump::take(fleet.store());
    assert_eq!(add(&fleet, "add", "2").await, ["2"; KEYS]);
    until_marks_have_advanced(&fleet).await;
    dump.restore();
    until_restore_is_reported(&mut fleet).await;
    assert_eq!(add(&fleet, "total", "0").await, ["0"; KEYS]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_starting_node_rebuilds_the_indexes_that_a_restored_database_lacks() {
    let mut fleet = Fleet::start(1).await;
    let gateway = fleet.gateways().remove(0);
    store_lots(&gateway).await;
    let dump = Dump::take(fleet.store());
    let _lots = connect(&gateway, lots(true)).await;
    query_everywhere(&fleet).await;
    fleet.kill(0);
    dump.restore();
    fleet.start_again(0).await;
    query_everywhere(&fleet).await;
    until_restore_is_reported(&mut fleet).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_serves_from_an_outdated_copy_of_the_database() {
    let mut fleet = Fleet::start(3).await;
    let status = fleet.until(RECOVERY_TIMEOUT, "it answers", |_| true).await;
    let copy = Fleet::start(1).await.store().to_owned();
    let cluster = status["clusterId"].as_str().expect("an id");
    let rename = format!("UPDATE store_meta SET value = '{cluster}' WHERE name = 'cluster_id'");
    postgres::sql(&copy, &format!("DELETE FROM store_meta WHERE name LIKE 'mark%'; {rename}"));

    let mut new = Member::new();
    let peer = fleet.member(0).peer().to_owned();
    new.spawn(&[("cluster.peers", &peer), ("cluster.secret", SECRET), ("store.url", &copy)]);
    fleet.terminate(2);
    fleet.start_with(2, &[("store.url", &copy)]);
    let is_blocked = |status: &Value| {
        status["health"]["ready"] == false
            && status.to_string().contains("another copy of the database")
    };
    fleet.until_at(2, "the member refuses the copy", is_blocked).await;
    assert_eq!(tokio::task::block_in_place(|| new.exit_code()), Some(1));
    assert!(new.log().contains("outdated copy"), "{}", new.log());
    fleet.until_at(0, "no node has joined", |status| fleet::nodes(status).len() == 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_nodes_exit_after_a_recovery_and_do_not_start_again() {
    let mut old = Fleet::start(3).await;
    let _hosts = Hosts::start(&old.gateways()).await;
    add(&old, "add", "5").await;
    let operator = Operator::at(&old.gateways()[0]);
    operator.ok("backup backup").await;
    let former = operator.json("cluster status").await["clusterId"].clone();

    let mut new = Fleet::stopped_on(1, old.store().to_owned());
    let backup = operator.path("backup");
    // The second recovery uses a backup from before the first.
    for _ in 0..2 {
        new.member(0).delete_data();
        let output = new.run_as(0, &["restore", backup.to_str().expect("text")]);
        assert!(output.status.success(), "{output:?}");
    }
    let settings = old.settings();
    let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, value.as_str())).collect();
    for at in 0..3 {
        assert_eq!(old.member(at).exit_code(), Some(1));
        let again = old.member(at).fails(&settings);
        for text in [old.member(at).log(), String::from_utf8_lossy(&again.stderr).into_owned()] {
            assert!(text.contains("a recovery has replaced that cluster"), "{text}");
        }
    }

    let mut new = new.started().await;
    let _hosts = Hosts::start(&new.gateways()).await;
    assert_eq!(add(&new, "add", "1").await, ["6"; KEYS]);
    let operator = Operator::at(&new.gateways()[0]);
    assert_ne!(operator.json("cluster status").await["clusterId"], former);
    let token = operator.ok("cluster token -o name").await;
    let mut joining = Member::new();
    let peer = new.member(0).peer().to_owned();
    joining.spawn(&[
        ("cluster.peers", &peer),
        ("cluster.join_token", token.trim()),
        ("store.url", new.store()),
    ]);
    tokio::task::block_in_place(|| joining.wait_until_ready());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_node_that_cannot_reach_the_database_serves_nothing_after_a_recovery() {
    let server = tokio::task::block_in_place(Postgres::shared);
    let pooler = server.pooler("session");
    let database = server.database();
    let old = Fleet::stopped_on(1, database.replace(server.host(), pooler.host())).started().await;
    let _hosts = Hosts::start(&old.gateways()).await;
    add(&old, "add", "5").await;
    drop(pooler);

    let output = Fleet::stopped_on(1, database).run_as(0, &["cluster", "recover"]);
    assert!(output.status.success(), "{output:?}");
    let operator = Operator::at(&old.gateways()[0]);
    operator.fails("--timeout 2s invoke Counter/c0 total", 4, &["no database host"]).await;
    let schedule = "--timeout 2s schedule create hourly Counter/c0 add --every 1h";
    operator.fails(schedule, 4, &["cannot use its database"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_with_queries_and_a_backup_fit_into_the_default_pool_of_pgbouncer() {
    let server = tokio::task::block_in_place(Postgres::shared);
    let pooler = server.pooler("session");
    let store = server.database().replace(server.host(), pooler.host());
    let fleet = Fleet::stopped_on(3, store).started().await;
    let gateways = fleet.gateways();
    store_lots(&gateways[0]).await;
    let _lots = connect(&gateways[0], lots(true)).await;
    query_everywhere(&fleet).await;
    let operators: Vec<Operator> = gateways.iter().map(Operator::at).collect();
    let queries = operators.iter().cycle().take(24).map(|operator| operator.ok("query Lot all"));
    futures::future::join_all(queries).await;
    operators[0].ok("backup --full backup").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_to_its_limit_on_connections() {
    let server = tokio::task::block_in_place(Postgres::shared);
    let database = server.database();
    let mut fleet = Fleet::stopped_on(1, database.clone());
    fleet.start_all_with(&[("store.max_connections", "5")]);
    let gateway = fleet.gateways().remove(0);
    store_lots(&gateway).await;
    let _lots = connect(&gateway, lots(true)).await;
    query_everywhere(&fleet).await;
    let operator = Operator::at(&gateway);
    futures::future::join_all((0..12).map(|_| operator.ok("query Lot all"))).await;
    let count = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'callboard'";
    let open: u32 = postgres::sql(&database, count).parse().expect("a number");
    assert!((4..=5).contains(&open), "{open} connections");
}
