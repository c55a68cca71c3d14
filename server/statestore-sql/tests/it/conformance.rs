//! Runs the conformance suite against every supported database.

use std::sync::Arc;

use async_trait::async_trait;
use callboard_statestore::{
    StateStore,
    conformance::{Fixture, SharedFixture},
    encrypted::{Encrypted, Keys},
};
use callboard_statestore_sql::{SqlStore, SqliteOptions};
use tempfile::TempDir;

use super::shared::{Database, Kind, options};

/// The location of the store's data.
enum Location {
    Directory(TempDir),
    Database(Database),
}

struct SqlFixture {
    place: Location,
    open: Option<Arc<SqlStore>>,
}

impl SqlFixture {
    async fn opened(&self) -> Arc<SqlStore> {
        let opened = match &self.place {
            Location::Directory(folder) => {
                SqlStore::open_sqlite(SqliteOptions::new(folder.path())).await
            }
            Location::Database(database) => {
                SqlStore::open_shared(options(&database.at_next_host())).await
            }
        };
        Arc::new(opened.expect("open"))
    }
}

#[async_trait]
impl Fixture for SqlFixture {
    async fn store(&mut self) -> Arc<dyn StateStore> {
        let store = match self.open.take() {
            Some(open) => open,
            None => self.opened().await,
        };
        self.open = Some(Arc::clone(&store));
        store
    }

    async fn reopened(&mut self) -> Arc<dyn StateStore> {
        if let Some(store) = self.open.take() {
            store.close().await;
        }
        self.store().await
    }
}

#[async_trait]
impl SharedFixture for SqlFixture {
    async fn node(&mut self) -> Arc<dyn StateStore> {
        self.opened().await
    }
}

async fn folder() -> SqlFixture {
    SqlFixture { place: Location::Directory(TempDir::new().expect("a directory")), open: None }
}

mod sqlite {
    callboard_statestore::state_store_conformance!(super::folder);
}

/// A SQLite fixture with encryption enabled.
struct EncryptedFixture(SqlFixture);

#[async_trait]
impl Fixture for EncryptedFixture {
    async fn store(&mut self) -> Arc<dyn StateStore> {
        encrypted(self.0.store().await).await
    }

    async fn reopened(&mut self) -> Arc<dyn StateStore> {
        encrypted(self.0.reopened().await).await
    }
}

async fn encrypted(store: Arc<dyn StateStore>) -> Arc<dyn StateStore> {
    let keys = Keys::parse(&format!("first:{}", "07".repeat(32))).expect("a key");
    Arc::new(Encrypted::open(store, keys).await.expect("the key matches the store"))
}

async fn secret() -> EncryptedFixture {
    EncryptedFixture(folder().await)
}

mod encrypted_sqlite {
    callboard_statestore::state_store_conformance!(super::secret);
}

macro_rules! shared {
    ($($name:ident $kind:ident),+) => {$(
        mod $name {
            use super::{SqlFixture, Kind, Location};

            async fn database() -> SqlFixture {
                SqlFixture { place: Location::Database(Kind::$kind.database()), open: None }
            }

            callboard_statestore::state_store_conformance!(database);
            callboard_statestore::shared_store_conformance!(database);
        }
    )+};
}

shared!(postgres Postgres, serializable Serializable, pgbouncer Pooled, mysql MySql, galera Galera);
shared!(as_cockroach AsCockroach, as_yugabyte AsYugabyte);
