//! A temporary schema for `callboard store check`. On MariaDB and MySQL, a schema is a database.
//!
//! Every statement here names the schema, and the stores that are opened in it see no other one.

use std::fmt;

use callboard_migrations::Engine;
use callboard_statestore::Error;
use sea_orm::{ConnectionTrait as _, DatabaseConnection, Statement, TransactionTrait as _};

use super::{
    SharedOptions,
    address::{Address, Family},
    server::{Server, Stage},
    thread::dialect_of,
};
use crate::{SqlStore, marks::CLUSTER_ROW};

/// The name of a scratch schema or directory. It never needs quoting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScratchName(u64);

impl ScratchName {
    pub(crate) fn random() -> Self {
        Self(rand::random())
    }
}

impl fmt::Display for ScratchName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "callboard_check_{:016x}", self.0)
    }
}

/// A scratch schema, which may not exist yet.
#[derive(Debug)]
pub(crate) struct ScratchSchema {
    name: ScratchName,
    options: SharedOptions,
    /// The server as the URL names it.
    server: Server,
    pool: DatabaseConnection,
    /// The address of the schema.
    address: Address,
}

impl ScratchSchema {
    /// Verifies the server's settings as a node does. It changes nothing.
    pub(crate) async fn connect(options: SharedOptions) -> Result<Self, Error> {
        let mut address = Address::parse(&options.url).map_err(Error::Refused)?;
        let server = Server::new(&options, address.clone(), dialect_of(address.family))?;
        let (session, mut target) = server.connect(Stage::First).await?;
        // A pooler does not pass on a search path from the login, even in session mode.
        address.modes.pooled |= session.occupies_pooler_slot();
        target.modes = address.modes;
        session.close().await;
        let pool = server.pool(&target).await?;
        let engine = async { Engine::detect(&pool.begin().await?).await };
        // CockroachDB commits before a schema change, which would reset the search path of the transaction.
        if engine.await.map_err(unavailable)? == Engine::Cockroach && address.modes.pooled {
            return Err(Error::Refused(
                "CockroachDB cannot be checked through a pooler. Connect directly, without pool_mode=transaction".into(),
            ));
        }
        let name = ScratchName::random();
        Ok(Self { name, options, server, pool, address: address.in_scratch(name) })
    }

    /// Returns true if only the store's own sessions are confined to the schema, and the connections of a dump are not.
    pub(crate) fn is_pooled(&self) -> bool {
        self.address.modes.pooled
    }

    pub(crate) async fn create(&self) -> Result<(), Error> {
        let created = async {
            // On MySQL, this fails for a user who could create the schema but not remove it.
            self.pool.execute_unprepared(&self.drop_statement()).await?;
            self.pool.execute_unprepared(&format!("CREATE SCHEMA {}", self.name)).await
        };
        let privilege = match self.address.family {
            Family::Postgres => "the CREATE privilege on the database",
            Family::MySql => r"GRANT ALL ON `callboard\_check\_%`.*",
        };
        created.await.map(drop).map_err(|error| {
            Error::Refused(format!("{self} cannot be created: {error}. The user needs {privilege}"))
        })
    }

    /// Opens a store in the schema. The first one creates the tables.
    pub(crate) async fn open(&self) -> Result<SqlStore, Error> {
        super::start(self.options.clone(), self.address.clone(), self.server.dialect).await
    }

    /// Deletes all data, which is much faster than creating the tables again.
    pub(crate) async fn clear(&self) -> Result<(), Error> {
        let name = self.name;
        // MySQL reports the plain column as binary.
        let list = format!(
            "SELECT CAST(table_name AS CHAR(64)) FROM information_schema.tables WHERE table_schema = '{name}' \
             AND table_name NOT IN ('seaql_migrations', 'store_meta')"
        );
        let cleared = async {
            let transaction = self.pool.begin().await?;
            let list = Statement::from_string(self.pool.get_database_backend(), list);
            let mut deletes =
                vec![format!("DELETE FROM {name}.store_meta WHERE name = '{CLUSTER_ROW}'")];
            for row in transaction.query_all_raw(list).await? {
                let table: String = row.try_get_by_index(0)?;
                deletes.push(format!("DELETE FROM {name}.{}", table.trim_end()));
            }
            transaction.execute_unprepared(&deletes.join("; ")).await?;
            transaction.commit().await
        };
        cleared.await.map_err(unavailable)
    }

    /// Drops the schema. It connects again, because another host may have become the primary.
    pub(crate) async fn remove(&self) -> Result<(), Error> {
        let _closed = self.pool.close_by_ref().await;
        let (session, mut target) = self.server.connect(Stage::First).await?;
        session.close().await;
        target.modes.pooled = self.is_pooled();
        let pool = self.server.pool(&target).await?;
        pool.execute_unprepared(&self.drop_statement()).await.map_err(unavailable)?;
        pool.close().await.map_err(unavailable)
    }

    fn drop_statement(&self) -> String {
        let cascade = if self.address.family == Family::Postgres { " CASCADE" } else { "" };
        format!("DROP SCHEMA IF EXISTS {}{cascade}", self.name)
    }
}

impl fmt::Display for ScratchSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.address.family == Family::Postgres { "schema" } else { "database" };
        write!(f, "the scratch {kind} {}", self.name)
    }
}

fn unavailable(error: impl fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}
