//! The database schema: the [`entities`], and the migrations that create their tables. The migrations are applied in order,
//! under the store's lock, when a store is opened.
//!
//! # Policy: expand first
//! A migration may only add things that the previous release can ignore: tables, columns with defaults, and indexes.
//! Anything that a release stops using is removed one release later. A node of the previous release therefore keeps
//! working on the new schema, and a rolling upgrade can be rolled back.
//!
//! Never edit a released migration; fix a mistake with a further migration. A migration may be applied again after a
//! crash, so each one uses `IF NOT EXISTS`.
//!
//! [`SCHEMA_VERSION`] is the number of migrations. [`MINIMUM_VERSION`] is the schema version of the oldest code that
//! can work with this schema. Both are recorded in the database, and older code fails with [`MigrateError::Newer`].

#![expect(elided_lifetimes_in_paths, reason = "a named lifetime would not match MigrationTrait")]

use sea_orm::{ConnectionTrait, DbErr, ExprTrait};
use sea_orm_migration::prelude::*;

mod engine;
pub mod entities;
mod m20261120_000001_create_tables;
mod m20261120_000002_create_outbox;
mod m20261229_000003_create_indexes_and_logs;
mod table;

pub use engine::Engine;
use entities::store_meta;
pub use sea_orm_migration::MigratorTraitSelf;
pub use table::{Column, Kind, SPILL_TABLES, Table, size_column, spill_index, spill_table};

/// The number of migrations.
pub const SCHEMA_VERSION: i64 = 3;
/// Code with a lower [`SCHEMA_VERSION`] cannot work on this schema.
pub const MINIMUM_VERSION: i64 = 1;

/// The list of migrations for one database product.
#[derive(Debug)]
pub struct Migrator(pub Engine);

#[async_trait::async_trait]
impl MigratorTraitSelf for Migrator {
    fn migrations(&self) -> Vec<Box<dyn MigrationTrait>> {
        vec![
            Box::new(m20261120_000001_create_tables::Migration(self.0)),
            Box::new(m20261120_000002_create_outbox::Migration(self.0)),
            Box::new(m20261229_000003_create_indexes_and_logs::Migration(self.0)),
        ]
    }
}

/// The reason why the schema could not be migrated.
#[derive(Debug)]
pub enum MigrateError {
    /// The data was written by a newer release that this code cannot work with.
    Newer {
        /// The recorded schema version.
        schema: i64,
        /// The recorded minimum version, above [`SCHEMA_VERSION`].
        minimum: i64,
    },
    /// The database failed.
    Database(DbErr),
}

impl From<DbErr> for MigrateError {
    fn from(error: DbErr) -> Self {
        Self::Database(error)
    }
}

/// Brings the schema up to date. The caller must hold the lock that keeps other nodes from migrating concurrently.
///
/// The schema of a newer release is left unchanged, provided that its recorded minimum version allows this code.
///
/// # Errors
/// Returns [`MigrateError::Newer`] without changing anything, or the database's error.
pub async fn migrate<'a>(
    db: impl IntoSchemaManagerConnection<'a> + Copy,
) -> Result<(), MigrateError> {
    if is_current(db).await? {
        return Ok(());
    }
    let engine = Engine::detect(&db.into_database_executor()).await?;
    Migrator(engine).up(db, None).await?;
    let db = db.into_database_executor();
    record(&db, "minimum_version", MINIMUM_VERSION).await?;
    record(&db, "schema_version", SCHEMA_VERSION).await?;
    Ok(())
}

/// Returns true if [`migrate`] has nothing to do.
///
/// # Errors
/// The same as for [`migrate`].
pub async fn is_current<'a>(
    db: impl IntoSchemaManagerConnection<'a>,
) -> Result<bool, MigrateError> {
    let manager = SchemaManager::new(db);
    if !manager.has_table("store_meta").await? {
        return Ok(false);
    }
    let minimum = version(manager.get_connection(), "minimum_version").await?.unwrap_or(0);
    let schema = version(manager.get_connection(), "schema_version").await?.unwrap_or(0);
    if minimum > SCHEMA_VERSION {
        return Err(MigrateError::Newer { schema, minimum });
    }
    Ok(schema >= SCHEMA_VERSION)
}

/// Looks for a table of another application that has the same name as a Callboard table, and returns its name. The
/// migrations would mistake such a table for their own.
///
/// # Errors
/// Returns the database's error.
pub async fn conflicting_table<'a>(
    db: impl IntoSchemaManagerConnection<'a>,
) -> Result<Option<&'static str>, DbErr> {
    /// Callboard's table names that other applications commonly use too. Each is paired with a column that shows that
    /// the table is Callboard's.
    const COMMON: [(&str, &str); 9] = [
        ("actors", "spilled_until"),
        ("inbox", "call"),
        ("outbox", "shard"),
        ("dead_letter", "died_at"),
        ("broadcast", "came_at"),
        ("history", "type_url"),
        ("index_entry", "index_id"),
        ("log_entry", "data_bytes"),
        ("log_trim", "end_position"),
    ];
    let manager = SchemaManager::new(db);
    for (table, column) in COMMON {
        if manager.has_table(table).await? && !manager.has_column(table, column).await? {
            return Ok(Some(table));
        }
    }
    Ok(None)
}

async fn version(db: &SchemaManagerConnection<'_>, name: &str) -> Result<Option<i64>, DbErr> {
    let query = Query::select()
        .column(store_meta::Column::Value)
        .from(store_meta::Entity)
        .and_where(Expr::col(store_meta::Column::Name).eq(name))
        .take();
    let Some(row) = db.query_one(&query).await? else {
        return Ok(None);
    };
    let text: String = row.try_get_by_index(0)?;
    let to_error = |_| DbErr::Custom(format!("store_meta.{name} is not a number: {text:?}"));
    text.parse().map(Some).map_err(to_error)
}

async fn record(db: &SchemaManagerConnection<'_>, name: &str, value: i64) -> Result<(), DbErr> {
    let replace = OnConflict::column(store_meta::Column::Name)
        .update_column(store_meta::Column::Value)
        .to_owned();
    let insert = Query::insert()
        .into_table(store_meta::Entity)
        .columns([store_meta::Column::Name, store_meta::Column::Value])
        .values_panic([name.into(), value.to_string().into()])
        .on_conflict(replace)
        .take();
    db.execute(&insert).await.map(|_| ())
}
