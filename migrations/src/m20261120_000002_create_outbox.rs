//! Creates the tables for the outbox, dead letters, broadcasts and state history.
//!
//! Building the index over existing actors takes a few seconds per million actors. Meanwhile PostgreSQL blocks the
//! commits of nodes that run the previous release, and those nodes retry the commits that time out.

use sea_orm_migration::{prelude::*, sea_orm::ExprTrait};

use crate::{
    dialect::{Dialect, number},
    tables::{Actors, Broadcast, BroadcastDone, DeadLetter, History, Outbox},
};

/// The number and SQLSTATE of MySQL's "duplicate key name" error.
const INDEX_EXISTS: &str = "1061 (42000)";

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
        // SQLite does not support IF NOT EXISTS for columns.
        if !manager.has_column("actors", "deleted").await? {
            let add = Table::alter()
                .table(Actors::Table)
                .add_column(number(Actors::Deleted).default(0))
                .take();
            manager.alter_table(add).await?;
        }
        let tables = [
            dialect.with_size(dialect.outbox(), Outbox::Item),
            dialect.with_size(dialect.dead_letter(), DeadLetter::Letter),
            dialect.with_size(dialect.broadcast(), Broadcast::Item),
            dialect.broadcast_done(),
            dialect.with_size(dialect.history(), History::State),
        ];
        for table in tables {
            manager.create_table(table).await?;
        }
        for index in indexes(dialect) {
            match manager.create_index(index).await {
                // An interrupted migration may already have created the index, because MySQL has no transactional DDL.
                // MySQL has no IF NOT EXISTS for indexes either, so ignore the error.
                Err(error) if dialect.is_mysql() && error.to_string().contains(INDEX_EXISTS) => {}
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

impl Dialect {
    fn outbox(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(Outbox::System)
            .col(Outbox::Type)
            .col(Outbox::Shard)
            .col(Outbox::Sequence)
            .primary()
            .take();
        self.table(Outbox::Table)
            .col(self.name(Outbox::System))
            .col(self.name(Outbox::Type))
            .col(number(Outbox::Shard))
            .col(number(Outbox::Sequence))
            .col(number(Outbox::DueAt))
            .col(self.name(Outbox::Key))
            .col(self.bytes(Outbox::Item))
            .primary_key(&mut key)
            .take()
    }

    fn dead_letter(self) -> TableCreateStatement {
        self.table(DeadLetter::Table)
            .col(self.name(DeadLetter::Id).primary_key())
            .col(self.name(DeadLetter::System))
            .col(self.name(DeadLetter::Type))
            .col(self.name(DeadLetter::Key))
            .col(number(DeadLetter::DiedAt))
            .col(self.bytes(DeadLetter::Letter))
            .take()
    }

    fn broadcast(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(Broadcast::System)
            .col(Broadcast::Type)
            .col(Broadcast::Shard)
            .col(Broadcast::Id)
            .primary()
            .take();
        self.table(Broadcast::Table)
            .col(self.name(Broadcast::System))
            .col(self.name(Broadcast::Type))
            .col(number(Broadcast::Shard))
            .col(self.name(Broadcast::Id))
            .col(number(Broadcast::Sequence))
            .col(number(Broadcast::CameAt))
            .col(self.name(Broadcast::Cursor))
            .col(self.bytes(Broadcast::Item))
            .primary_key(&mut key)
            .take()
    }

    fn broadcast_done(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(BroadcastDone::System)
            .col(BroadcastDone::Type)
            .col(BroadcastDone::Shard)
            .col(BroadcastDone::Id)
            .primary()
            .take();
        self.table(BroadcastDone::Table)
            .col(self.name(BroadcastDone::System))
            .col(self.name(BroadcastDone::Type))
            .col(number(BroadcastDone::Shard))
            .col(self.name(BroadcastDone::Id))
            .col(number(BroadcastDone::CameAt))
            .primary_key(&mut key)
            .take()
    }

    fn history(self) -> TableCreateStatement {
        let mut key = Index::create()
            .col(History::System)
            .col(History::Type)
            .col(History::Key)
            .col(History::Revision)
            .primary()
            .take();
        self.table(History::Table)
            .col(self.name(History::System))
            .col(self.name(History::Type))
            .col(self.name(History::Key))
            .col(number(History::Revision))
            .col(number(History::SettledAt))
            .col(self.untrusted_text(History::ContentType))
            .col(self.untrusted_text(History::TypeUrl).not_null())
            .col(self.bytes(History::Tags))
            .col(self.nullable_bytes(History::State))
            .primary_key(&mut key)
            .take()
    }
}

/// Returns the secondary indexes.
///
/// PostgreSQL plans statements before it has statistics for a table, and may then pick any index whose leading columns
/// appear in the statement. Indexes therefore start with different columns wherever picking the wrong one would be
/// slow.
fn indexes(dialect: Dialect) -> [IndexCreateStatement; 6] {
    let mut due = index(Outbox::Table, "outbox_due")
        .col(Outbox::System)
        .col(Outbox::Type)
        .col(Outbox::Shard)
        .col(Outbox::DueAt)
        .col(Outbox::Sequence)
        .take();
    // Index only the delayed rows, if the database supports partial indexes. Nearly all rows are due immediately and
    // are read by primary key, so they do not need a second index entry.
    if !dialect.is_mysql() {
        due.and_where(Expr::col(Outbox::DueAt).gt(0));
    }
    [
        // These columns never change, so updating a row adds no index entry. The shard comes first, so that the planner
        // does not choose this index over the primary key for a lookup by actor id.
        index(Actors::Table, "actors_shard")
            .col(Actors::Shard)
            .col(Actors::System)
            .col(Actors::Type)
            .col(Actors::Key)
            .take(),
        due,
        index(DeadLetter::Table, "dead_letter_system")
            .col(DeadLetter::System)
            .col(DeadLetter::Id)
            .take(),
        index(DeadLetter::Table, "dead_letter_type")
            .col(DeadLetter::System)
            .col(DeadLetter::Type)
            .col(DeadLetter::Id)
            .take(),
        index(BroadcastDone::Table, "broadcast_done_age").col(BroadcastDone::CameAt).take(),
        // This index has the same prefix as the primary key. If the planner picks the wrong one, it scans at most one
        // actor's history.
        index(History::Table, "history_time")
            .col(History::System)
            .col(History::Type)
            .col(History::Key)
            .col(History::SettledAt)
            .col(History::Revision)
            .take(),
    ]
}

fn index(table: impl IntoIden, name: &str) -> IndexCreateStatement {
    Index::create().name(name).if_not_exists().table(table.into_iden()).take()
}
