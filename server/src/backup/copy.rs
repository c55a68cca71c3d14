//! A temporary node that shows a backup through the usual API. Its store accepts no writes, so no timer or schedule runs.

use std::{net::SocketAddr, path::Path, time::Duration};

use async_recursion::async_recursion as boxed;
use callboard_transport::auth::api_key;
use callboard_types::Millis;
use tempfile::TempDir;

use super::{Request, restore_url};
use crate::{
    Config, Node,
    config::Secret,
    node::{self, Error},
};

const REMOVALS_MAX: usize = 40;
const REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// A restored backup in a temporary directory, which is deleted when this value is dropped.
#[derive(Debug)]
pub struct TemporaryCopy {
    node: Node,
    config: Config,
    /// The time of the restored state.
    pub time: Millis,
    directory: Directory,
}

#[derive(Debug)]
struct Directory(TempDir);

impl Drop for Directory {
    /// The store's threads may still create files for a moment, which would make a single attempt fail.
    fn drop(&mut self) {
        for _ in (0..REMOVALS_MAX).take_while(|_| self.0.path().exists()) {
            let _repeated = std::fs::remove_dir_all(self.0.path());
            std::thread::park_timeout(REMOVAL_PAUSE);
        }
    }
}

impl TemporaryCopy {
    /// Restores a backup and starts a node on it. Of `settings`, it uses only the encryption keys.
    ///
    /// # Errors
    /// The same as for [`restore_url`].
    #[boxed]
    pub async fn open(settings: &Config, request: &Request) -> Result<Self, Error> {
        let directory = tempfile::Builder::new()
            .prefix("callboard-restore-")
            .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
            .tempdir()
            .map(Directory)
            .map_err(callboard_backup::Error::Local)?;
        let mut config = Config::dev(directory.0.path().join("data"), 0, 0);
        config.store = settings.store.clone();
        config.store.url.clear();
        config.node.workers = 1;
        // Other users of this machine can reach the loopback port.
        config.access.required = true;
        config.access.admin_key = Secret(api_key::generate());
        let time = restore_url(&config, request).await?.time;
        Ok(Self { node: Node::start_frozen(&config).await?, config, time, directory })
    }

    /// Returns the temporary directory, which only this user can read.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.0.path()
    }

    /// Returns the node's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.node.gateway_address()
    }

    /// Returns the node's admin key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.config.access.admin_key.0
    }

    /// Checks the structure of the restored database.
    ///
    /// # Errors
    /// Returns the first damage.
    pub async fn check_integrity(&self) -> Result<(), Error> {
        let database = node::sqlite_options(&self.config)?.database();
        let check = move || callboard_statestore_sql::check_integrity(&database);
        let checked = tokio::task::spawn_blocking(check).await;
        Ok(checked.map_err(|error| Error::Failed(error.to_string()))??)
    }
}
