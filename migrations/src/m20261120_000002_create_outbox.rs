//! Creates the tables for the outbox, dead letters, broadcasts and state history.
//!
//! Building the index over existing actors takes a few seconds per million actors. Meanwhile PostgreSQL blocks the
//! commits of nodes that run the previous release, and those nodes retry the commits that time out.

use sea_orm::ExprTrait as _;
use sea_orm_migration::prelude::*;

use crate::{
    Column, Engine, Table,
    entities::{actors, broadcast, broadcast_done, dead_letter, history, outbox},
    table::index,
};

/// The number and SQLSTATE of MySQL's "duplicate key name" error.
const INDEX_EXISTS: &str = "1061 (42000)";

#[derive(DeriveMigrationName)]
pub(crate) struct Migration(pub(crate) Engine);

#[async_trait::async_trait]
impl MigrationTrait for Migration {
    fn use_transaction(&self) -> Option<bool> {
        Some(self.0.migrates_in_transaction())
    }

    async fn up(&self, manager: &SchemaManager) -> Result<(), DbErr> {
        let engine = self.0;
        engine.use_range_keys(manager.get_connection()).await?;
        // SQLite does not support IF NOT EXISTS for columns.
        if !manager.has_column("actors", "deleted").await? {
            let deleted = Column::of(actors::Column::Deleted).define(engine);
            let add = TableAlterStatement::new().table(actors::Entity).add_column(deleted).take();
            manager.alter_table(add).await?;
        }
        let tables = [
            Table::of(outbox::Entity).create_with_size(outbox::Column::Item, engine),
            Table::of(dead_letter::Entity).create_with_size(dead_letter::Column::Letter, engine),
            Table::of(broadcast::Entity).create_with_size(broadcast::Column::Item, engine),
            Table::of(broadcast_done::Entity).create(engine),
            Table::of(history::Entity).create_with_size(history::Column::State, engine),
        ];
        for table in tables {
            manager.create_table(table).await?;
        }
        for index in indexes(engine) {
            match manager.create_index(index).await {
                // An interrupted migration may already have created the index, because MySQL has no transactional DDL.
                // MySQL has no IF NOT EXISTS for indexes either, so ignore the error.
                Err(error)
                    if engine == Engine::MySql && error.to_string().contains(INDEX_EXISTS) => {}
                made => made?,
            }
        }
        Ok(())
    }

    async fn down(&self, _: &SchemaManager) -> Result<(), DbErr> {
        // The previous release works with this schema, so a rollback does not need to revert it.
        Err(DbErr::Migration(
            "this migration cannot be reverted, because that would drop undelivered messages"
                .to_owned(),
        ))
    }
}

/// Returns the secondary indexes.
///
/// PostgreSQL plans statements before it has statistics for a table, and may then pick any index whose leading columns
/// appear in the statement. Indexes therefore start with different columns wherever picking the wrong one would be
/// slow.
fn indexes(engine: Engine) -> [IndexCreateStatement; 6] {
    use actors::Column as Actor;
    use dead_letter::Column as Letter;
    use history::Column as Past;
    use outbox::Column::{DueAt, Sequence, Shard, System, Type};
    let mut due = index("outbox_due", &[System, Type, Shard, DueAt, Sequence]);
    // Index only the delayed rows, if the database supports partial indexes. Nearly all rows are due immediately and
    // are read by primary key, so they do not need a second index entry.
    if engine != Engine::MySql {
        due.and_where(Expr::col(DueAt).gt(0));
    }
    [
        // These columns never change, so updating a row adds no index entry. The shard comes first, so that the planner
        // does not choose this index over the primary key for a lookup by actor id.
        index("actors_shard", &[Actor::Shard, Actor::System, Actor::Type, Actor::Key]),
        due,
        index("dead_letter_system", &[Letter::System, Letter::Id]),
        index("dead_letter_type", &[Letter::System, Letter::Type, Letter::Id]),
        index("broadcast_done_age", &[broadcast_done::Column::CameAt]),
        // This index has the same prefix as the primary key. If the planner picks the wrong one, it scans at most one
        // actor's history.
        index(
            "history_time",
            &[Past::System, Past::Type, Past::Key, Past::SettledAt, Past::Revision],
        ),
    ]
}
