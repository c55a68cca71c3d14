//! Migrates the schema when a store is opened, one node at a time.

use callboard_migrations::{MigrateError, SCHEMA_VERSION, conflicting_table, is_current, migrate};
use callboard_statestore::Error;
use sea_orm::{
    ConnectionTrait, DatabaseConnection, DatabaseTransaction, DbErr, RuntimeErr, TransactionTrait,
};

use super::{
    dialect::{Failure, Session},
    server::{Server, Stage},
};
use crate::postgres::NO_TIME_LIMITS_IN_TRANSACTION;

const OWN_DATABASE: &str = "Give Callboard a database of its own";

impl Server {
    /// Verifies the server and migrates its schema. Returns true if each connection occupies a slot of a pooler.
    pub(crate) async fn prepare(&self) -> Result<bool, Error> {
        let (mut guard, target) = self.connect(Stage::First).await?;
        let pool = self.pool(&target).await?;
        let prepared = self.migrate_locked(&pool, &mut *guard).await;
        let _closed = pool.close().await;
        let is_behind_pooler = guard.occupies_pooler_slot();
        // Closing the session releases the lock, even if the response is lost.
        guard.close().await;
        prepared.map(|()| is_behind_pooler)
    }

    async fn migrate_locked(
        &self,
        pool: &DatabaseConnection,
        guard: &mut dyn Session,
    ) -> Result<(), Error> {
        // The schema is usually current, in which case neither the lock nor the CREATE privilege is needed.
        let current = async { is_current(&self.begin(pool).await?).await };
        if current.await.map_err(|refusal| self.refused(refusal))? {
            return Ok(());
        }
        // No other node knows a scratch schema, and behind a pooler the lock's table would be created outside it.
        if !(self.address.modes.pooled && self.address.modes.scratch.is_some()) {
            guard.lock_schema().await.map_err(Failure::into_error)?;
        }
        let foreign = async { conflicting_table(&self.begin(pool).await?).await };
        if let Some(table) = foreign.await.map_err(|error| self.refused(error.into()))? {
            return Err(Error::Refused(format!(
                "{} has a table {table} of another application. {OWN_DATABASE}",
                self.address
            )));
        }
        let migrated = async {
            if !self.address.modes.pooled {
                return migrate(pool).await;
            }
            // Use a transaction. Without one, a pooler could parse a statement in one session and run it in another.
            let transaction = self.begin(pool).await?;
            transaction.execute_unprepared(NO_TIME_LIMITS_IN_TRANSACTION).await?;
            migrate(&transaction).await?;
            Ok(transaction.commit().await?)
        };
        migrated.await.map_err(|refusal| self.refused(refusal))
    }

    async fn begin(&self, pool: &DatabaseConnection) -> Result<DatabaseTransaction, DbErr> {
        let transaction = pool.begin().await?;
        if let Some(schema) = self.address.modes.scratch {
            transaction.execute_unprepared(&format!("SET LOCAL search_path = {schema}")).await?;
        }
        Ok(transaction)
    }

    fn refused(&self, refusal: MigrateError) -> Error {
        match refusal {
            MigrateError::Newer { schema, minimum } => Error::Refused(format!(
                "{} was written by a newer release. It has schema version {schema} and needs a release that supports \
                 at least version {minimum}, but this release supports {SCHEMA_VERSION}. Start the newer release, or \
                 restore a backup made before the upgrade",
                self.address
            )),
            MigrateError::Database(
                DbErr::Exec(RuntimeErr::SqlxError(error))
                | DbErr::Query(RuntimeErr::SqlxError(error)),
            ) => self.dialect.classify_migration_error(&error),
            MigrateError::Database(error @ (DbErr::ConnectionAcquire(_) | DbErr::Conn(_))) => {
                Error::Unavailable(error.to_string())
            }
            // Any other error suggests a conflict with another application, such as its entries in sea-orm's migration
            // table.
            MigrateError::Database(error) => {
                Error::Refused(format!("{}: {error}. {OWN_DATABASE}", self.address))
            }
        }
    }
}
