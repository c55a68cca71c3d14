//! Restores a dump into an empty store, with one transaction per chunk.
//!
//! Until the restore finishes, the store has a placeholder cluster id. Every release rejects the store of another
//! cluster, so no node can use the partly restored data.

use async_recursion::async_recursion as boxed;
use callboard_migrations::{
    Kind, Table,
    entities::{spill_slot, store_meta},
};
use callboard_statestore::Error;
use sea_orm::{
    ConnectionTrait as _, DatabaseConnection, DbBackend, EntityName as _, QueryResult,
    StatementBuilder, TransactionTrait as _, Value,
    sea_query::{Asterisk, Expr, ExprTrait as _, OnConflict, Query},
};

use super::{Cell, Chunk, failed, tables};
use crate::{
    SqlStore, marks::CLUSTER_ROW, postgres::NO_TIME_LIMITS_IN_TRANSACTION, requests::ReadRequest,
    transfer::record,
};

/// The placeholder cluster id of a store whose restore has not finished.
pub(crate) const UNFINISHED: &str = "(unfinished restore)";

/// Loads the chunks of a [`Snapshot`](super::Snapshot). The store must be reopened before it sees the loaded data.
#[derive(Debug)]
pub struct Loader {
    pool: DatabaseConnection,
    tables: Vec<Table>,
    loaded: u64,
}

impl Loader {
    /// Starts a restore. The store must be empty, or hold only an unfinished restore.
    ///
    /// # Errors
    /// Fails without changing anything if the store has data. Also returns database errors.
    #[boxed]
    pub async fn begin(store: &SqlStore) -> Result<Self, Error> {
        let cluster = store.cluster_id().await?;
        let in_use = |whose: &str| {
            failed(format!(
                "the database already holds the data of {whose}, but restoring a full backup needs an empty store. \
                 To keep that data and rebuild only the control plane, use `callboard cluster recover --backup \
                 FILE`"
            ))
        };
        if let Some(cluster) = cluster.as_ref().filter(|cluster| *cluster != UNFINISHED) {
            return Err(in_use(&format!("cluster {cluster}")));
        }
        let loader =
            Self { pool: store.read(ReadRequest::Orm).await?, tables: tables(), loaded: 0 };
        if cluster.is_some() {
            for table in loader.tables.iter().filter(|table| !is_slots(table)) {
                let delete = Query::delete().from_table(table.name).take();
                run(&loader.pool, &delete).await?;
            }
        } else if loader.count().await? > 0 {
            return Err(in_use("an unnamed cluster"));
        }
        store.bind_cluster(UNFINISHED).await?;
        Ok(loader)
    }

    /// Inserts the rows of one chunk.
    ///
    /// # Errors
    /// Fails if the chunk comes from a newer release, or if the database fails.
    #[boxed]
    pub async fn load(&mut self, piece: &[u8]) -> Result<(), Error> {
        let piece: Chunk = postcard::from_bytes(piece).map_err(failed)?;
        let newer = |name: &str| {
            failed(format!(
                "this release has no table or column {name:?}, which the backup contains; restore with the release \
                 that made the backup"
            ))
        };
        let table = self.tables.iter().find(|table| table.name == piece.table);
        let table = table.ok_or_else(|| newer(&piece.table))?;
        let column = |name: &String| {
            let known = table.columns.iter().find(|known| known.name == name);
            known.map(|known| (known.name, known.kind)).ok_or_else(|| newer(name))
        };
        let (columns, kinds): (Vec<_>, Vec<_>) =
            piece.columns.iter().map(column).collect::<Result<_, _>>()?;
        let mut insert = Query::insert();
        insert.into_table(table.name).columns(columns);
        if is_slots(table) {
            let mut on_conflict = OnConflict::column(spill_slot::Column::Slot);
            on_conflict.update_column(spill_slot::Column::HoldsUntil);
            insert.on_conflict(on_conflict);
        } else {
            self.loaded += piece.rows.len() as u64;
        }
        let backend = self.pool.get_database_backend();
        for row in piece.rows {
            let values =
                row.into_iter().zip(&kinds).map(|(cell, kind)| value(cell, *kind, backend));
            insert.values(values.collect::<Result<Vec<_>, _>>()?).map_err(failed)?;
        }
        run(&self.pool, &insert).await.map(drop)
    }

    /// Checks that the store has exactly as many rows as were loaded, and closes the connections.
    ///
    /// # Errors
    /// Fails if the counts differ, or if the database fails.
    #[boxed]
    pub async fn end(self) -> Result<(), Error> {
        let stored = self.count().await?;
        let loaded = self.loaded;
        if stored != loaded {
            return Err(failed(format!(
                "the database has {stored} rows, but the restore wrote {loaded} rows, so another process is \
                 writing to the database; stop the old nodes, and restore again"
            )));
        }
        self.pool.close().await.map_err(failed)
    }

    async fn count(&self) -> Result<u64, Error> {
        let mut rows = 0;
        for table in self.tables.iter().filter(|table| !is_slots(table)) {
            let count = Query::select().expr(Expr::col(Asterisk).count()).from(table.name).take();
            for row in run(&self.pool, &count).await? {
                rows += row.try_get_by_index::<i64>(0).map_err(failed)?.unsigned_abs();
            }
        }
        Ok(rows)
    }
}

impl SqlStore {
    /// Replaces the placeholder cluster id with the real one, after a [`Loader`] has filled the store.
    ///
    /// # Errors
    /// Returns the database's error.
    #[boxed]
    pub async fn finish_restore(&self, cluster: &str) -> Result<(), Error> {
        let pool = self.read(ReadRequest::Orm).await?;
        let update = Query::update()
            .table(store_meta::Entity)
            .value(store_meta::Column::Value, cluster)
            .and_where(Expr::col(store_meta::Column::Name).eq(CLUSTER_ROW))
            .and_where(Expr::col(store_meta::Column::Value).eq(UNFINISHED))
            .take();
        run(&pool, &update).await?;
        pool.close().await.map_err(failed)?;
        self.bind_cluster(cluster).await
    }

    /// Checks that the store does not hold an unfinished restore or move, and that its data has not moved away.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] with instructions if it does, or the error of the failed read.
    #[boxed]
    pub async fn check_restore_finished(&self) -> Result<(), Error> {
        match self.cluster_id().await?.as_deref() {
            Some(UNFINISHED) => Err(failed(
                "a restore into this database was not finished. Run `callboard restore` again, with an empty data \
                 directory",
            )),
            cluster => cluster.and_then(record::explain).map_or(Ok(()), |why| Err(failed(why))),
        }
    }

    /// Returns true if no cluster has used the store, so that a restore may fill it.
    ///
    /// # Errors
    /// Returns the error of the failed read.
    #[boxed]
    pub async fn is_unused(&self) -> Result<bool, Error> {
        match self.cluster_id().await? {
            Some(cluster) => Ok(cluster == UNFINISHED),
            None => Ok(self.highest_epochs().await?.is_empty()),
        }
    }
}

/// Runs a statement in a transaction. Without one, a pooler could parse the statement in one session and execute it in
/// another.
async fn run(
    pool: &DatabaseConnection,
    statement: &impl StatementBuilder,
) -> Result<Vec<QueryResult>, Error> {
    let transaction = pool.begin().await.map_err(failed)?;
    if pool.get_database_backend() == DbBackend::Postgres {
        transaction.execute_unprepared(NO_TIME_LIMITS_IN_TRANSACTION).await.map_err(failed)?;
    }
    let rows = transaction.query_all(statement).await.map_err(failed)?;
    transaction.commit().await.map(|()| rows).map_err(failed)
}

pub(crate) fn value(cell: Cell, kind: Kind, backend: DbBackend) -> Result<Expr, Error> {
    let bytes = match cell {
        Cell::Number(number) => return Ok(number.into()),
        Cell::Null => None,
        Cell::Bytes(bytes) => Some(Vec::from(bytes)),
    };
    Ok(Expr::val(match kind.is_text(backend) {
        true => Value::from(bytes.map(String::from_utf8).transpose().map_err(failed)?),
        false => Value::from(bytes),
    }))
}

/// Returns true for the metadata of the spill tables. It may have rows even in an empty store.
pub(crate) fn is_slots(table: &Table) -> bool {
    table.name == spill_slot::Entity.table_name()
}
