//! Creates the tables of the first release.

use sea_orm::ExprTrait as _;
use sea_orm_migration::prelude::*;

use crate::{
    Engine, SPILL_TABLES, Table,
    entities::{actors, inbox, shard_fence, spill, spill_slot, store_meta, writer_epoch},
    table::{index, spill_index},
};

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
        let mut fences = Table::of(shard_fence::Entity);
        if !matches!(engine, Engine::MySql | Engine::Yugabyte) {
            fences = fences.without(shard_fence::Column::Writes);
        }
        let tables = [
            actors(engine),
            Table::of(inbox::Entity).create_with_size(inbox::Column::Call, engine),
            fences.create(engine),
            Table::of(spill_slot::Entity).create(engine),
        ];
        for table in tables {
            manager.create_table(table).await?;
        }
        for slot in 0..SPILL_TABLES {
            create_spill_table(manager, slot, engine).await?;
        }
        manager.create_table(Table::of(store_meta::Entity).create(engine)).await?;
        if engine != Engine::Sqlite {
            return Ok(());
        }
        // Earlier releases use this index, which is always empty, to check their commits.
        let mut stray = index("actors_stray", &[actors::Column::PrevRevision]);
        stray.and_where(Expr::col(actors::Column::PrevRevision).ne(0));
        manager.create_index(stray).await?;
        manager.create_table(Table::of(writer_epoch::Entity).create(engine)).await?;
        let first = Query::insert()
            .into_table(writer_epoch::Entity)
            .columns([writer_epoch::Column::Id, writer_epoch::Column::Epoch])
            .values_panic([1.into(), 0.into()])
            .on_conflict(OnConflict::column(writer_epoch::Column::Id).do_nothing().to_owned())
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

fn actors(engine: Engine) -> TableCreateStatement {
    let mut table = Table::of(actors::Entity)
        .without(actors::Column::Deleted)
        .create_with_size(actors::Column::State, engine);
    if engine == Engine::Postgres {
        // Leaves free space in each page for a row's next version, which then needs no new index entries (a HOT update).
        table.extra("WITH (fillfactor = 70)");
    }
    table
}

async fn create_spill_table(
    manager: &SchemaManager<'_>,
    slot: usize,
    engine: Engine,
) -> Result<(), DbErr> {
    use spill::Column::{Id, KeyHash, UntilMs, Wide};
    let table = Table::spill(slot);
    let mut find = index(spill_index(slot), &[KeyHash, Wide, UntilMs]);
    find.table(table.name);
    let mut id = ColumnDef::new(Id).not_null().primary_key().take();
    if engine == Engine::MySql {
        // MySQL has no IF NOT EXISTS for a separate index.
        id.big_integer().auto_increment();
        return manager
            .create_table(table.create_after(Some(id), engine).index(&mut find).take())
            .await;
    }
    let id = (engine == Engine::Sqlite).then(|| id.integer().take());
    manager.create_table(table.create_after(id, engine)).await?;
    manager.create_index(find).await
}
