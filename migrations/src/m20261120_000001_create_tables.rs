//! Creates the tables of the first release.

use sea_orm_migration::{prelude::*, sea_orm::DbBackend};

use crate::{
    dialect::{Dialect, number},
    tables::{
        Actors, Inbox, SPILL_TABLES, ShardFence, Spill, SpillSlot, StoreMeta, WriterEpoch,
        spill_table,
    },
};

#[derive(DeriveMigrationName)]
pub(crate) struct Migration;

#[async_trait::async_trait]
#[expect(
    elided_lifetimes_in_paths,
    reason = "the trait hides the lifetime, and a named one would not match it"
)]
impl MigrationTrait for Migration {
    // A transaction needs one sync instead of one per table, and leaves no partial schema after a crash.
    fn use_transaction(&self) -> Option<bool> {
        Some(true)
    }

    async fn up(&self, manager: &SchemaManager) -> Result<(), DbErr> {
        let dialect = Dialect(manager.get_database_backend());
        let tables = [
            dialect.with_size(dialect.actors(), Actors::State),
            dialect.with_size(dialect.inbox(), Inbox::Call),
            dialect.shard_fence(),
            spill_slot(dialect),
        ];
        for table in tables {
            manager.create_table(table).await?;
        }
        for slot in 0..SPILL_TABLES {
            manager.create_table(dialect.spill(slot)).await?;
            if !dialect.is_mysql() {
                manager.create_index(spill_index(slot)).await?;
            }
        }
        manager.create_table(dialect.store_meta()).await?;
        if dialect.is_shared() {
            return Ok(());
        }
        manager.create_index(stray_rows()).await?;
        manager.create_table(writer_epoch()).await?;
        let first = Query::insert()
            .into_table(WriterEpoch::Table)
            .columns([WriterEpoch::Id, WriterEpoch::Epoch])
            .values_panic([1.into(), 0.into()])
            .on_conflict(OnConflict::column(WriterEpoch::Id).do_nothing().to_owned())
            .take();
        manager.execute(first).await
    }

    async fn down(&self, _: &SchemaManager) -> Result<(), DbErr> {
        // Reverting would drop every actor. The previous release works with this schema, so a rollback does not need
        // it.
        Err(DbErr::Migration(
            "this migration cannot be reverted, because that would drop all actors".to_owned(),
        ))
    }
}

impl Dialect {
    fn actors(self) -> TableCreateStatement {
        let mut key =
            Index::create().col(Actors::System).col(Actors::Type).col(Actors::Key).primary().take();
        // The large columns come last, so that a revision check does not have to read past them.
        let mut table = self
            .table(Actors::Table)
            .col(self.name(Actors::System))
            .col(self.name(Actors::Type))
            .col(self.name(Actors::Key))
            .col(number(Actors::Shard))
            .col(number(Actors::Revision))
            .col(number(Actors::PrevRevision).default(0))
            .col(number(Actors::UpdatedAt))
            .col(number(Actors::SpilledUntil))
            .col(self.untrusted_text(Actors::ContentType))
            .col(self.untrusted_text(Actors::TypeUrl).not_null())
            .col(self.bytes(Actors::Tags))
            .col(self.bytes(Actors::Outcomes))
            .col(self.nullable_bytes(Actors::State))
            .primary_key(&mut key)
            .take();
        if self.0 == DbBackend::Postgres {
            // Leaves free space in each page for a row's next version, which then needs no new index entries (a HOT
            // update).
            table.extra("WITH (fillfactor = 70)");
        }
        table
    }

    fn inbox(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(Inbox::System)
            .col(Inbox::Type)
            .col(Inbox::Shard)
            .col(Inbox::Sequence)
            .primary()
            .take();
        self.table(Inbox::Table)
            .col(self.name(Inbox::System))
            .col(self.name(Inbox::Type))
            .col(number(Inbox::Shard))
            .col(number(Inbox::Sequence))
            .col(self.name(Inbox::Key))
            .col(self.bytes(Inbox::Call))
            .primary_key(&mut key)
            .take()
    }

    fn shard_fence(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(ShardFence::System)
            .col(ShardFence::Type)
            .col(ShardFence::Shard)
            .primary()
            .take();
        let mut table = self
            .table(ShardFence::Table)
            .col(self.name(ShardFence::System))
            .col(self.name(ShardFence::Type))
            .col(number(ShardFence::Shard))
            .col(number(ShardFence::Epoch))
            .col(number(ShardFence::Node))
            .col(number(ShardFence::LowWater))
            .primary_key(&mut key)
            .take();
        if self.is_mysql() {
            table.col(number(ShardFence::Writes).default(0));
        }
        table
    }

    fn spill(self, slot: usize) -> TableCreateStatement {
        let mut table = self.table(Alias::new(spill_table(slot)));
        // MySQL and SQLite store rows in primary key order, so they get an increasing id that puts new rows at the end.
        // PostgreSQL appends new rows anyway, and needs no id.
        if self.is_mysql() {
            table
                .col(number(Spill::Id).auto_increment().primary_key())
                .index(&mut spill_index(slot));
        } else if self.0 == DbBackend::Sqlite {
            table.col(ColumnDef::new(Spill::Id).integer().not_null().primary_key());
        }
        table
            .col(number(Spill::KeyHash))
            .col(number(Spill::Wide))
            .col(number(Spill::UntilMs))
            .col(number(Spill::FromMs))
            .col(self.name(Spill::System))
            .col(self.name(Spill::Type))
            .col(self.name(Spill::Key))
            .col(self.bytes(Spill::Data))
            .take()
    }

    fn store_meta(self) -> TableCreateStatement {
        let mut value = ColumnDef::new(StoreMeta::Value).text().not_null().take();
        if self.is_mysql() {
            // Set a text collation. If the database's default is binary, the driver would not read the column as text.
            value.extra("COLLATE utf8mb4_general_ci");
        }
        self.table(StoreMeta::Table).col(self.name(StoreMeta::Name).primary_key()).col(value).take()
    }
}

/// Defines a partial index of "stray" actor rows: rows that an upsert inserted although it expected to update an
/// existing row. A commit checks for such rows and never keeps them, so the index is normally empty and the check is
/// cheap.
fn stray_rows() -> IndexCreateStatement {
    Index::create()
        .name("actors_stray")
        .if_not_exists()
        .table(Actors::Table)
        .col(Actors::PrevRevision)
        .and_where(Expr::col(Actors::PrevRevision).ne(0))
        .take()
}

fn spill_index(slot: usize) -> IndexCreateStatement {
    let table = spill_table(slot);
    Index::create()
        .name(format!("{table}_find"))
        .if_not_exists()
        .table(Alias::new(table))
        .col(Spill::KeyHash)
        .col(Spill::Wide)
        .col(Spill::UntilMs)
        .take()
}

fn spill_slot(dialect: Dialect) -> TableCreateStatement {
    dialect
        .table(SpillSlot::Table)
        .col(number(SpillSlot::Slot).primary_key())
        .col(number(SpillSlot::HoldsUntil))
        .take()
}

fn writer_epoch() -> TableCreateStatement {
    Table::create()
        .table(WriterEpoch::Table)
        .if_not_exists()
        .col(number(WriterEpoch::Id).primary_key())
        .col(number(WriterEpoch::Epoch))
        .take()
}
