//! The temporary location of a check's data, and the stores that are open in it.

use std::{fmt, fs, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use callboard_statestore::{
    Error, StateStore,
    conformance::{Fixture, SharedFixture},
};
use tokio::sync::Mutex;

use crate::{
    SharedOptions, SqlStore, SqliteOptions,
    shared::scratch::{ScratchName, ScratchSchema},
};

/// The lease from which the timeouts are derived. It is long, because some rules write more at once than a node does.
const LEASE: Duration = Duration::from_secs(60);
/// The connection limit of each store. A rule opens up to four stores, on a server that may be in use.
const CONNECTIONS_MAX: usize = 6;

#[derive(Debug)]
enum Location {
    Directory(SqliteOptions),
    Schema(Box<ScratchSchema>),
}

/// A handle to a scratch schema or directory.
#[derive(Clone, Debug)]
pub(super) struct Scratch {
    location: Arc<Location>,
    /// The open stores. The lock is held while another one opens.
    stores: Arc<Mutex<Vec<Arc<SqlStore>>>>,
}

impl Scratch {
    pub(super) async fn connect(url: &str) -> Result<Self, Error> {
        let location = if SharedOptions::accepts(url) {
            let options = SharedOptions {
                lease: LEASE,
                max_connections: CONNECTIONS_MAX,
                ..SharedOptions::new(url)
            };
            Location::Schema(Box::new(ScratchSchema::connect(options).await?))
        } else {
            let mut options = SqliteOptions::from_url(url)?;
            options.check()?;
            options.data_dir.push(ScratchName::random().to_string());
            Location::Directory(options)
        };
        Ok(Self { location: Arc::new(location), stores: Arc::default() })
    }

    /// Returns the schema, or `None` for SQLite.
    pub(super) fn schema(&self) -> Option<&ScratchSchema> {
        match &*self.location {
            Location::Directory(_) => None,
            Location::Schema(schema) => Some(schema),
        }
    }

    pub(super) async fn create(&self) -> Result<(), Error> {
        match &*self.location {
            Location::Directory(options) => fs::create_dir(&options.data_dir).map_err(|error| {
                Error::Refused(format!("{self} cannot be created: {error}. Name a directory that exists and is writable"))
            }),
            Location::Schema(schema) => schema.create().await,
        }
    }

    /// Opens another store. This continues if the caller is cancelled, so that the cleanup can wait for a migration instead
    /// of racing with it.
    pub(super) async fn open(&self) -> Result<Arc<SqlStore>, Error> {
        let mut stores = Arc::clone(&self.stores).lock_owned().await;
        let location = Arc::clone(&self.location);
        let opening = tokio::spawn(async move {
            let store = Arc::new(match &*location {
                Location::Directory(options) => SqlStore::open_sqlite(options.clone()).await?,
                Location::Schema(schema) => schema.open().await?,
            });
            stores.push(Arc::clone(&store));
            Ok(store)
        });
        opening.await.map_err(|error| Error::Fatal(error.to_string()))?
    }

    /// Closes the stores and deletes their data.
    pub(super) async fn clear(&self) -> Result<(), Error> {
        let Some(schema) = self.schema() else { return self.remove().await };
        self.close_stores().await;
        schema.clear().await
    }

    /// Closes the stores and removes the schema or directory.
    pub(super) async fn remove(&self) -> Result<(), Error> {
        self.close_stores().await;
        match &*self.location {
            Location::Directory(options) => match fs::remove_dir_all(&options.data_dir) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(Error::Unavailable(error.to_string()))
                }
                _ => Ok(()),
            },
            Location::Schema(schema) => schema.remove().await,
        }
    }

    pub(super) async fn close_stores(&self) {
        let mut stores = self.stores.lock().await;
        for store in &*stores {
            store.close().await;
        }
        stores.clear();
    }
}

impl fmt::Display for Scratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.location {
            Location::Directory(options) => {
                write!(f, "the scratch directory {}", options.data_dir.display())
            }
            Location::Schema(schema) => schema.fmt(f),
        }
    }
}

#[async_trait]
impl Fixture for Scratch {
    async fn store(&mut self) -> Arc<dyn StateStore> {
        let open = self.stores.lock().await.first().cloned();
        match open {
            Some(store) => store,
            None => self.node().await,
        }
    }

    async fn reopened(&mut self) -> Arc<dyn StateStore> {
        self.close_stores().await;
        self.node().await
    }
}

#[async_trait]
impl SharedFixture for Scratch {
    async fn node(&mut self) -> Arc<dyn StateStore> {
        self.open().await.expect("open the store")
    }
}
