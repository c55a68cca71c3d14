//! Creates the tables for index entries and actor logs. It does not touch existing tables, so it blocks no commit.

use sea_orm::ExprTrait as _;
use sea_orm_migration::prelude::*;

use crate::{
    Engine, Table,
    entities::{index_entry, log_entry, log_trim},
    table::index,
};

#[derive(DeriveMigrationName)]
pub(crate) struct Migration(pub(crate) Engine);

#[async_trait::async_trait]
impl MigrationTrait for Migration {
    fn use_transaction(&self) -> Option<bool> {
        Some(self.0.migrates_in_transaction())
    }

    async fn up(&self, manager: &SchemaManager) -> Result<(), DbErr> {
        use log_entry::Column::{AppendedAt, DataBytes, Position, System, Type};
        let engine = self.0;
        engine.use_range_keys(manager.get_connection()).await?;
        let mut entries = Table::of(index_entry::Entity).create(engine);
        if engine == Engine::Sqlite {
            // All columns are in the key, so a table with row ids would store each entry twice.
            entries.extra("WITHOUT ROWID");
        }
        let mut log = Table::of(log_entry::Entity).create(engine);
        // The index for expiry. With the position, entries of the same age expire in order. With the size, a type's total
        // can be computed from the index alone.
        let mut age = index("log_entry_age", &[System, Type, AppendedAt, Position, DataBytes]);
        if engine == Engine::MySql {
            // MySQL has no IF NOT EXISTS for a separate index.
            log.index(&mut age);
        }
        for table in [entries, log, Table::of(log_trim::Entity).create(engine)] {
            manager.create_table(table).await?;
        }
        if engine == Engine::MySql {
            return Ok(());
        }
        // The condition is always true, but only statements that repeat it can use the index. A planner without statistics
        // could otherwise prefer this index to the primary key, and read a whole type to find one actor's entries.
        manager.create_index(age.and_where(Expr::col(DataBytes).gte(0)).take()).await
    }

    async fn down(&self, _: &SchemaManager) -> Result<(), DbErr> {
        // The previous release works with this schema, so a rollback does not need to revert it.
        Err(DbErr::Migration(
            "this migration cannot be reverted, because that would drop the actors' logs"
                .to_owned(),
        ))
    }
}
