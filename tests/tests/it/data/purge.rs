//! Tests that `callboard purge` deletes all data of one customer and no data of another.

use callboard_proto::{gateway::v1::InvokeRequest, types::v1::Durability};
use callboard_statestore::{HistoryAt, StateStore as _};
use callboard_statestore_sql::{SqlStore, SqliteOptions};
use callboard_tests::local::{
    Definition,
    caller::call,
    flow::{serve_workflows, workflow_type},
};
use callboard_types::{ActorId, Revision};

use super::{line, shop};
use crate::dead_letters::DeadLetterClient;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_customer_is_deleted_by_tag_or_prefix_with_history_schedules_letters_and_replies() {
    for whose in ["--tag of=acme", "--prefix acme-"] {
        let (mut node, operator) = shop("", "").await;
        serve_workflows(
            node.host(Definition {
                history_revisions: 9,
                ..workflow_type("Log", Durability::Durable)
            })
            .await,
        );
        let caller = node.caller().await;
        for name in ["acme", "acme2"] {
            let key = format!("{name}-1");
            let tags = format!(r#""tags":{{"of":"{name}"}}"#);
            operator.import(&(line("Log", &key, &tags) + &line("Draft", &key, &tags))).await;
            operator.ok(&format!("schedule create {name} Log/{key} note --every 1h")).await;
            for request in [
                call("Log", &key, "tell", "Log/post/0+deaf"),
                call("Log", "post", "tell", &format!("Log/{key}/0+deaf")),
                InvokeRequest { delay_ms: 3_600_000, ..call("Log", &key, "note", "later") },
            ] {
                caller.invoke(request).await.expect("taken");
            }
        }
        let noted = call("Log", "acme-1", "note", "secret");
        caller.invoke(noted.clone()).await.expect("noted");
        DeadLetterClient::at(node.channel().await).until(4).await;
        let everything = async || {
            let mut names = Vec::new();
            for what in ["actors", "schedule", "dead-letters"] {
                names.extend(
                    operator.ok(&format!("-o name {what} list")).await.lines().map(str::to_owned),
                );
            }
            names
        };
        let mut expected = everything().await;
        let listed = operator.ok(&format!("-o name purge {whose} --dry-run")).await;
        operator
            .fails(
                &format!("purge {whose}"),
                2,
                &["2 actors, 2 schedules and 2 dead letters", "--yes"],
            )
            .await;
        operator.fails("purge --yes", 2, &["--tag"]).await;
        operator.fails("purge --prefix= --yes", 2, &["--prefix"]).await;
        operator.fails(&format!("purge --system= {whose} --yes"), 2, &["--system"]).await;
        operator.fails("purge --type Log --key typo", 2, &["Log/typo has no stored state"]).await;
        assert_eq!(everything().await, expected);

        operator.ok(&format!("purge {whose} --yes")).await;
        caller.invoke(noted).await.expect("a late retry is answered, and not applied again");
        assert!(!listed.contains("acme2"), "{listed}");
        expected.retain(|name| listed.lines().all(|gone| gone != name));
        assert_eq!((everything().await, expected.len()), (expected.clone(), 7));
        node.stop().await;
        let store = SqlStore::open_sqlite(SqliteOptions::new(node.data())).await.expect("open");
        let id = ActorId::parse("default", "Log", "acme-1").expect("a name");
        assert_eq!(store.history(&id, HistoryAt::Below(Revision(99)), 9).await.expect("read"), []);
        let row = format!("{:?}", store.load(&[id]).await.expect("read"));
        assert!(!row.contains("secret") && !row.contains("acme"), "{row}");
    }
}
