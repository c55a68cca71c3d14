//! Creates the tables for index entries and actor logs. It does not touch existing tables, so it blocks no commit.

use sea_orm_migration::{prelude::*, sea_orm::ExprTrait};

use crate::{
    dialect::{Dialect, number},
    tables::{IndexEntry, LogEntry, LogTrim},
};

/// The width of an index value in MySQL. A scan bound can be slightly longer than the longest value, and must fit too.
const MYSQL_VALUE_BYTES: u32 = 1_280;

#[derive(DeriveMigrationName)]
pub(crate) struct Migration;

#[async_trait::async_trait]
#[expect(
    elided_lifetimes_in_paths,
    reason = "the trait hides the lifetime, and a named one would not match it"
)]
impl MigrationTrait for Migration {
    // A transaction leaves no partial schema after a crash.
    fn use_transaction(&self) -> Option<bool> {
        Some(true)
    }

    async fn up(&self, manager: &SchemaManager) -> Result<(), DbErr> {
        let dialect = Dialect(manager.get_database_backend());
        for table in [dialect.index_entry(), dialect.log_entry(), dialect.log_trim()] {
            manager.create_table(table).await?;
        }
        if dialect.is_mysql() {
            return Ok(());
        }
        // The condition is always true, but only statements that repeat it can use the index. A planner without statistics
        // could otherwise prefer this index to the primary key, and read a whole type to find one actor's entries.
        manager
            .create_index(log_age().and_where(Expr::col(LogEntry::DataBytes).gte(0)).take())
            .await
    }

    async fn down(&self, _: &SchemaManager) -> Result<(), DbErr> {
        // The previous release works with this schema, so a rollback does not need to revert it.
        Err(DbErr::Migration(
            "this migration cannot be reverted, because that would drop the actors' logs"
                .to_owned(),
        ))
    }
}

impl Dialect {
    fn index_entry(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(IndexEntry::IndexId)
            .col(IndexEntry::Value)
            .col(IndexEntry::Key)
            .primary()
            .take();
        let value = match self.is_mysql() {
            true => {
                ColumnDef::new(IndexEntry::Value).var_binary(MYSQL_VALUE_BYTES).not_null().take()
            }
            false => self.bytes(IndexEntry::Value),
        };
        let mut table = self
            .table(IndexEntry::Table)
            .col(number(IndexEntry::IndexId))
            .col(value)
            .col(self.name(IndexEntry::Key))
            .primary_key(&mut key)
            .take();
        if !self.is_shared() {
            // All columns are in the key, so a table with row ids would store each entry twice.
            table.extra("WITHOUT ROWID");
        }
        table
    }

    fn log_entry(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(LogEntry::System)
            .col(LogEntry::Type)
            .col(LogEntry::Key)
            .col(LogEntry::Position)
            .primary()
            .take();
        let mut table = self
            .table(LogEntry::Table)
            .col(self.name(LogEntry::System))
            .col(self.name(LogEntry::Type))
            .col(self.name(LogEntry::Key))
            .col(number(LogEntry::Position))
            .col(number(LogEntry::AppendedAt))
            .col(number(LogEntry::DataBytes))
            .col(self.bytes(LogEntry::Data))
            .primary_key(&mut key)
            .take();
        if self.is_mysql() {
            // MySQL has no IF NOT EXISTS for a separate index.
            table.index(&mut log_age());
        }
        table
    }

    fn log_trim(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(LogTrim::System)
            .col(LogTrim::Type)
            .col(LogTrim::Key)
            .col(LogTrim::EndPosition)
            .primary()
            .take();
        self.table(LogTrim::Table)
            .col(self.name(LogTrim::System))
            .col(self.name(LogTrim::Type))
            .col(self.name(LogTrim::Key))
            .col(number(LogTrim::StartPosition))
            .col(number(LogTrim::EndPosition))
            .primary_key(&mut key)
            .take()
    }
}

/// Defines the index for expiry. With the position, entries of the same age expire in order. With the size, a type's total
/// can be computed from the index alone.
fn log_age() -> IndexCreateStatement {
    Index::create()
        .name("log_entry_age")
        .if_not_exists()
        .table(LogEntry::Table)
        .col(LogEntry::System)
        .col(LogEntry::Type)
        .col(LogEntry::AppendedAt)
        .col(LogEntry::Position)
        .col(LogEntry::DataBytes)
        .take()
}
