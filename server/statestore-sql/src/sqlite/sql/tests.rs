//! Tests the text of the statements and their query plans.

use super::*;
use crate::{columns::Columns, sqlite::connection::Parameters};

#[test]
fn any_number_of_rows_is_split_without_rest() {
    for count in 0..1_000 {
        let parts: Vec<usize> = chunks(count, 256).collect();
        assert_eq!(parts.iter().sum::<usize>(), count);
        assert!(parts.iter().all(|part| (1..=256).contains(part)));
        assert!(parts.len() <= count / 256 + 2);
    }
}

#[test]
fn the_upsert_expects_the_previous_revision_and_does_not_keep_it() {
    let text = build(Shape::Upsert { rows: 2, begin: false });
    assert!(text.contains(r#"WHERE "actors"."revision" = "excluded"."prev_revision""#), "{text}");
    assert!(text.contains(r#""prev_revision" = 0"#), "{text}");
    assert_eq!(text.matches('?').count(), 2 * ACTOR_COLUMNS.len());
}

/// Returns a statement's query plan in a new database.
async fn plan(shape: Shape) -> Vec<String> {
    let dir = tempfile::TempDir::new().expect("a directory");
    let options = crate::SqliteOptions::new(dir.path());
    let dir = crate::sqlite::data_dir::DataDir::lock(dir.path()).expect("hold");
    let pool = crate::sqlite::connect::open(&dir, &options).await.expect("open");
    let mut connection = crate::sqlite::connect::connection(&pool, 64).await.expect("connect");
    let text = format!("EXPLAIN QUERY PLAN {}", build(shape));
    let rows = connection.rows(text.into(), Parameters::default()).await.expect("plan");
    rows.iter().map(|row| row.text(3).expect("a step").to_owned()).collect()
}

#[tokio::test]
async fn no_statement_reads_a_whole_table_or_sorts() {
    for shape in [
        Shape::UpdateOne,
        Shape::Load { keys: 32 },
        Shape::Revisions { keys: 32 },
        Shape::DeleteInbox { sequences: 8 },
        Shape::Inbox,
        Shape::FindPacks { slot: 3, queries: 2 },
        Shape::List { after_is_excluded: true },
        Shape::List { after_is_excluded: false },
        Shape::Flow(Flow::Tombstones { rows: 32, deleted: true }),
        Shape::Flow(Flow::DeleteOutbox { rows: 128 }),
        Shape::Flow(Flow::AdvanceBroadcast),
        Shape::Flow(Flow::FinishBroadcast { rows: 32 }),
        Shape::Flow(Flow::DeleteBroadcast { rows: 32 }),
        Shape::Flow(Flow::PruneHistoryByRevision { rows: 128 }),
        Shape::Flow(Flow::PruneHistoryByTime { rows: 32 }),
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
    let spilled = plan(Shape::FindPacks { slot: 3, queries: 1 }).await;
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

#[test]
fn power_of_two_chunks_have_few_distinct_sizes() {
    let mut sizes = std::collections::BTreeSet::new();
    for count in 0..1_000 {
        let parts: Vec<usize> = power_of_two_chunks(count, 128).collect();
        assert_eq!(parts.iter().sum::<usize>(), count);
        sizes.extend(parts);
    }
    assert_eq!(sizes.into_iter().collect::<Vec<_>>(), [1, 2, 4, 8, 16, 32, 64, 128]);
}
