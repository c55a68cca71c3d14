//! Tests the query plans of the statements. SQLite has no statistics here or in production, so its plans are the same.

use callboard_statestore::{Error, HistoryAt};
use callboard_types::{ActorId, Millis, Revision, ShardId};
use sea_orm::{DbBackend, Statement};

use super::*;
use crate::{
    columns::Row,
    maintenance::{self, Executor, Task},
    reads::Reads,
    writes,
};

/// Records the text of each statement, and returns no rows.
#[derive(Default)]
struct Texts(Vec<String>);

impl Executor for Texts {
    type Error = Error;

    fn backend(&self) -> DbBackend {
        DbBackend::Sqlite
    }

    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>, Error> {
        self.0.push(statement.sql.clone());
        Ok(Vec::new())
    }

    async fn write(&mut self, rows: &Write<'_>) -> Result<(), Error> {
        self.0.push(write(rows));
        Ok(())
    }
}

/// Returns a function that explains statements in a new database.
async fn planner() -> impl Fn(&str) -> Vec<String> {
    let folder = tempfile::TempDir::new().expect("a directory");
    let options = crate::SqliteOptions::new(folder.path());
    let dir = crate::sqlite::data_dir::DataDir::lock(folder.path()).expect("hold");
    let pool = crate::sqlite::connect::open(&dir, &options).await.expect("open");
    pool.close().await.expect("close");
    let connection = rusqlite::Connection::open(dir.database()).expect("connect");
    move |text| {
        let _kept = &folder;
        let mut statement = connection.prepare(&format!("EXPLAIN QUERY PLAN {text}")).expect(text);
        statement.raw_query().mapped(|row| row.get(3)).collect::<Result<_, _>>().expect("plan")
    }
}

#[tokio::test]
async fn statements_read_index_ranges_and_sort_at_most_their_page() {
    let plan = planner().await;
    let reads = Reads(DbBackend::Sqlite);
    let id = ActorId { system: "s".into(), actor_type: "t".into(), key: "k".into() };
    let shard = ShardId { system: "s".into(), actor_type: "t".into(), number: 1 };
    let mut statements = Texts::default();
    Task::ExpireLog("s".into(), "t".into(), Millis(1)).run(&mut statements).await.expect("expire");
    maintenance::expire_broadcast_ids(&mut statements, Millis(1)).await.expect("expire");
    maintenance::drop_index_part(&mut statements, 1, None).await.expect("drop");
    let history = |at| reads.history(&id, at, 5).statement.sql;
    let maintenance = statements.0.into_iter().zip([
        "log_entry_age (system=? AND type=? AND appended_at<?)",
        "key=? AND position>? AND position<?",
        "broadcast_done_age (came_at<?)",
        "shard=? AND id=?",
        "(index_id=?)",
        "value=? AND key=?",
    ]);
    let others = [
        (write(&writes::known_actors(&[]).write(Action::Update)), "type=? AND key=?"),
        (find_packs(&writes::pack_search(3, &[])), "wide=? AND until_ms>? AND until_ms<?"),
        (reads.actors(("s", "t"), "", "", 5).statement.sql, "type=? AND key>?"),
        (
            reads.keys(&shard, "", 5).statement.sql,
            "actors_shard (shard=? AND system=? AND type=? AND key>?)",
        ),
        (reads.log_bytes("s", "t").statement.sql, "COVERING INDEX log_entry_age"),
        (reads.inbox(&shard, 0, 5).statement.sql, "shard=? AND sequence>?"),
        (reads.immediate(&shard, 0, 5).statement.sql, "shard=? AND sequence>?"),
        (
            reads.due(&shard, (Millis(1), 0), Millis(2), 5).statement.sql,
            "shard=? AND (due_at,sequence)>(?,?)",
        ),
        (reads.outbox_bounds(&shard, Millis(1)).statement.sql, "outbox_due"),
        (history(HistoryAt::Below(Revision(1))), "key=? AND revision<?"),
        (history(HistoryAt::Time(Millis(1))), "key=? AND settled_at<?"),
        (
            reads.dead_letters(("s", ""), "", 5).statement.sql,
            "dead_letter_system (system=? AND id>?)",
        ),
        (
            reads.dead_letters(("s", "t"), "", 5).statement.sql,
            "dead_letter_type (system=? AND type=? AND id>?)",
        ),
    ];
    for (text, range) in maintenance.chain(others) {
        let plan = plan(&text);
        // The steps after the first scan of `sized` work on one page.
        let on_tables = Vec::from_iter(plan.iter().take_while(|step| *step != "SCAN sized"));
        let is_slow = |step: &&String| {
            step.contains("TEMP B-TREE") || step.starts_with("SCAN") && *step != "SCAN CONSTANT ROW"
        };
        assert!(on_tables.iter().any(|step| step.contains(range)), "{text}: {plan:#?}");
        assert!(!on_tables.iter().any(is_slow), "{text}: {plan:#?}");
    }
}

#[tokio::test]
async fn queries_read_index_ranges_in_order() {
    let plan = planner().await;
    for descending in [false, true] {
        for (text, range) in [
            (scan(ScanBy::Actors, descending), "type=? AND key>? AND key<?"),
            (scan(ScanBy::Values, descending), "index_id=? AND value>? AND value<?"),
            (scan(ScanBy::Keys, descending), "value=? AND key>? AND key<?"),
            (read_log(descending), "key=? AND position>? AND position<?"),
        ] {
            let plan = plan(&text);
            let is_lookup = |step: &String| step.ends_with("key=?)") || step.contains("SUBQUERY");
            assert!(plan[0].contains(range) && plan[1..].iter().all(is_lookup), "{plan:#?}");
        }
    }
}
