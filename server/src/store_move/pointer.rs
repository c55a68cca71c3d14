//! The file in the data directory that leads a node to its database after a move, until its `store.url` is updated.

use std::{
    fmt,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::PathBuf,
};

use callboard_statestore_sql::{transfer::Move, without_password};
use serde::{Deserialize, Serialize};

use crate::{
    Config,
    node::{self, Error, retry_while_unavailable},
};

/// It contains passwords, so only the node's user can read it.
const FILE: &str = "store-move.json";

/// Which database a node uses.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Pointer {
    #[serde(skip)]
    data: PathBuf,
    /// The value of `store.url` to which the file applies.
    setting: String,
    /// The URL in use.
    url: String,
    /// A move whose result is not recorded here yet, and the URL of its new database.
    pending: Option<(Move, String)>,
}

fn unusable(error: impl fmt::Display) -> Error {
    Error::Cluster(format!("{FILE} in the data directory cannot be used: {error}"))
}

/// Compares two URLs, except for their passwords.
fn is_same(one: &str, other: &str) -> bool {
    let options = |url: &str| url.rsplit_once('?').map(|(_, options)| options.to_owned());
    without_password(one) == without_password(other) && options(one) == options(other)
}

impl Pointer {
    /// Reads the file, and completes a move that a crash has interrupted.
    pub(crate) async fn load(config: &Config) -> Result<Self, Error> {
        let setting = config.store.url.clone();
        let data = config.node.data.clone();
        let plain = Self { data, url: setting.clone(), setting, pending: None };
        let mut stored: Self = match fs::read(plain.data.join(FILE)) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(unusable)?,
            // Opening the store gives the better message for a directory that is unusable.
            Err(_) if !plain.data.join(FILE).exists() => return Ok(plain),
            Err(error) => return Err(unusable(error)),
        };
        stored.data.clone_from(&plain.data);
        if let Some((of, url)) = stored.pending.take()
            && Box::pin(stored.complete(config, &of, &url)).await?
        {
            stored.url = url;
        }
        let applies = is_same(&stored.setting, &plain.setting) && stored.is_setting_outdated();
        Ok(if applies { stored } else { plain })
    }

    /// Returns true if a move has switched, after activating its new database.
    async fn complete(&self, config: &Config, of: &Move, url: &str) -> Result<bool, Error> {
        let open = async |url: &str| {
            let mut config = config.clone();
            if !is_same(url, &config.store.url) {
                url.clone_into(&mut config.store.url);
            }
            node::open_store(&config).await
        };
        // The old database may be gone by the time that the setting names the new one.
        if !is_same(&self.setting, &config.store.url) {
            let named = node::open_store(config).await?;
            let owner = retry_while_unavailable(|| named.cluster_id()).await;
            named.close().await;
            if owner?.as_ref() == Some(&of.cluster) {
                return Ok(false);
            }
        }
        let source = open(&self.url).await?;
        let has_switched = retry_while_unavailable(|| of.settle(&source)).await;
        source.close().await;
        if !has_switched? {
            return Ok(false);
        }
        let target = open(url).await?;
        let activated = retry_while_unavailable(|| of.activate(&target)).await;
        target.close().await;
        Ok(activated.map(|()| true)?)
    }

    /// Returns the settings with the URL in use.
    pub(crate) fn apply(&self, config: &Config) -> Config {
        let mut config = config.clone();
        config.store.url.clone_from(&self.url);
        config
    }

    pub(super) fn is_current(&self, url: &str) -> bool {
        is_same(&self.url, url)
    }

    pub(super) fn is_moving_elsewhere(&self, url: &str) -> bool {
        self.pending.as_ref().is_some_and(|(_, pending)| !is_same(pending, url))
    }

    pub(crate) fn is_setting_outdated(&self) -> bool {
        !is_same(&self.setting, &self.url)
    }

    pub(crate) fn shown_url(&self) -> String {
        match self.url.is_empty() {
            false => without_password(&self.url),
            true => format!("sqlite:{}", self.data.display()),
        }
    }

    pub(super) fn begin(&mut self, of: &Move, url: &str) -> Result<(), Error> {
        self.pending = Some((of.clone(), url.to_owned()));
        self.save()
    }

    pub(super) fn end(&mut self, has_switched: bool) -> Result<(), Error> {
        if let Some((_, url)) = self.pending.take().filter(|_| has_switched) {
            self.url = url;
        }
        self.save()
    }

    /// Writes the file, or deletes it if the setting says the same. The node must have locked its data directory.
    pub(crate) fn save(&self) -> Result<(), Error> {
        let path = self.data.join(FILE);
        let write = || -> io::Result<()> {
            if self.pending.is_none() && !self.is_setting_outdated() {
                return if path.exists() { fs::remove_file(&path) } else { Ok(()) };
            }
            let temporary = path.with_extension("new");
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&temporary)?;
            file.write_all(&serde_json::to_vec(self)?)?;
            file.sync_all()?;
            fs::rename(temporary, &path)?;
            File::open(&self.data)?.sync_all()
        };
        write().map_err(unusable)
    }
}

impl fmt::Debug for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pointer({})", self.shown_url())
    }
}
