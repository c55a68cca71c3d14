//! Tests the query plans of the statements.

use super::*;

/// Returns a statement's query plan in a new database.
async fn plan(shape: Shape) -> Vec<String> {
    let dir = tempfile::TempDir::new().expect("a directory");
    let options = crate::SqliteOptions::new(dir.path());
    let dir = crate::sqlite::data_dir::DataDir::lock(dir.path()).expect("hold");
    let pool = crate::sqlite::connect::open(&dir, &options).await.expect("open");
    pool.close().await.expect("close");
    let connection = rusqlite::Connection::open(dir.database()).expect("connect");
    let text = format!("EXPLAIN QUERY PLAN {}", build(shape));
    let mut statement = connection.prepare(&text).expect("prepare");
    statement.raw_query().mapped(|row| row.get(3)).collect::<Result<_, _>>().expect("plan")
}

#[tokio::test]
async fn no_statement_reads_a_whole_table_or_sorts() {
    for shape in [
        Shape::UpdateActor,
        Shape::Load,
        Shape::Revision,
        Shape::DeleteInbox,
        Shape::Inbox,
        Shape::FindPacks { slot: 3 },
        Shape::List { after_is_excluded: true },
        Shape::List { after_is_excluded: false },
        Shape::Flow(Flow::Tombstone),
        Shape::Flow(Flow::DeleteOutbox),
        Shape::Flow(Flow::AdvanceBroadcast),
        Shape::Flow(Flow::FinishBroadcast),
        Shape::Flow(Flow::DeleteBroadcast),
        Shape::Flow(Flow::PruneHistoryByRevision),
        Shape::Flow(Flow::PruneHistoryByTime),
        Shape::Flow(Flow::Immediate),
        Shape::Flow(Flow::Delayed),
        Shape::Flow(Flow::OutboxBounds),
        Shape::Flow(Flow::Keys),
        Shape::Flow(Flow::PastBelow),
        Shape::Flow(Flow::PastRevision),
        Shape::Flow(Flow::PastTime),
        Shape::Flow(Flow::DeadLetters { of_type: false }),
        Shape::Flow(Flow::DeadLetters { of_type: true }),
        Shape::Flow(Flow::DeadLetter),
    ] {
        let plan = plan(shape).await;
        let whole = |step: &String| {
            let rows = step.strip_prefix("SCAN ");
            // Scanning a subquery's result is fine, because it has few rows.
            let scans =
                rows.is_some_and(|of| of != "CONSTANT ROW" && !of.starts_with("(subquery-"));
            scans || step.contains("TEMP B-TREE")
        };
        assert!(!plan.iter().any(whole), "{shape:?}: {plan:#?}");
    }
    let spilled = plan(Shape::FindPacks { slot: 3 }).await;
    let by_time = |step: &&String| step.contains("wide=? AND until_ms");
    assert_eq!(spilled.iter().filter(by_time).count(), 2, "{spilled:#?}");
}

#[tokio::test]
async fn keys_of_a_shard_are_read_from_its_own_index() {
    let plan = plan(Shape::Flow(Flow::Keys)).await;
    assert!(
        plan[0].contains("actors_shard (shard=? AND system=? AND type=? AND key>?)"),
        "{plan:?}"
    );
}

#[tokio::test]
async fn queries_read_index_ranges_in_order() {
    for descending in [false, true] {
        for (shape, range) in [
            (Shape::Scan { by: ScanBy::Actors, descending }, "type=? AND key>? AND key<?"),
            (Shape::Scan { by: ScanBy::Values, descending }, "index_id=? AND value>? AND value<?"),
            (Shape::Scan { by: ScanBy::Keys, descending }, "value=? AND key>? AND key<?"),
            (Shape::ReadLog { descending }, "key=? AND position>? AND position<?"),
        ] {
            let plan = plan(shape).await;
            let is_lookup = |step: &String| step.ends_with("key=?)") || step.contains("SUBQUERY");
            assert!(plan[0].contains(range) && plan[1..].iter().all(is_lookup), "{plan:#?}");
        }
    }
}
