//! Restores a backup from a bucket or a directory, on request or when a node starts without data.

mod workspace;

use std::{fs, path::Path, sync::Arc, time::Duration};

use async_recursion::async_recursion as boxed;
use callboard_backup::{Bucket, Catalog, Choice, LocalState, Moment, Replay, show_time};
use callboard_control_plane::{
    changes,
    recover::{inspect, successor_id},
};
use callboard_proto::control::v1::RestoredBackup;
use callboard_statestore_sql::{
    check_usable,
    dump::{Loader, Snapshot},
    transfer::Move,
};
use callboard_types::{Epoch, Millis};
use futures::TryFutureExt as _;
use tokio::{sync::mpsc, time::Instant};

use crate::{
    Config,
    node::{self, Error},
    recover::{self, Metadata, Recovered},
};
pub(crate) use workspace::FOLDER;
use workspace::{Origin, Workspace};

/// How long a node without data waits for the bucket. It must not start empty while a backup may exist.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(30);
const BUCKET_PAUSE: Duration = Duration::from_secs(1);
/// How far the epochs are raised beyond those in the backup. The old node may have restarted without reaching the bucket.
const EPOCH_MARGIN: u64 = 1_000;

/// A backup, and the time to restore.
#[derive(Clone, Debug)]
pub struct Request {
    /// The backup's URL or directory.
    pub url: String,
    /// The time, or `None` for the latest state.
    pub at: Option<Millis>,
    /// The period, for a time that the node's clock has shown twice.
    pub period: Option<u32>,
}

/// The result of a restore.
#[derive(Debug)]
pub struct Restored {
    /// The new cluster.
    pub recovered: Recovered,
    /// The time of the restored state.
    pub time: Millis,
}

/// A restore whose backup has been chosen.
struct Restore<'a> {
    config: &'a Config,
    bucket: Bucket,
    catalog: Catalog,
    /// True to fence the backup's writer before reading its last segments.
    takes_over: bool,
}

/// Restores a backup into the empty data directory and store of `config`. It writes nothing to the backup.
///
/// # Errors
/// Fails if the backup is damaged, lacks the time or cannot be decrypted, or if the node has data. Nothing is restored then.
#[boxed]
pub async fn restore_url(config: &Config, request: &Request) -> Result<Restored, Error> {
    let bucket = Bucket::open(&request.url)?;
    let catalog = Catalog::read(&bucket).await?;
    let choice = catalog.choose(request.at, request.period)?;
    discard_unfinished(config).await?;
    if !has_no_data(config).await? {
        return Err(Error::Backup(format!(
            "the data directory {} or its store already has data; restore into an empty one",
            config.node.data.display()
        )));
    }
    Restore { config, bucket, catalog, takes_over: false }.run(choice, Origin::Command).await
}

/// Deletes what an interrupted restore has left in the data directory.
pub(super) async fn discard_unfinished(config: &Config) -> Result<(), Error> {
    Workspace::discard_unfinished(config, Origin::Command).await
}

/// Restores `backup.url` or `backup.restore_from`, if the node has no data.
#[boxed]
pub(crate) async fn restore_if_empty(config: &Config) -> Result<Option<RestoredBackup>, Error> {
    let settings = &config.backup;
    Workspace::discard_unfinished(config, Origin::Start).await?;
    let only_joins = config.is_clustered() && config.cluster.bootstrap_expect == 0;
    let has_backup = !settings.url.is_empty() || !settings.restore_from.is_empty();
    if only_joins || !has_backup || !has_no_data(config).await? {
        return Ok(None);
    }
    let own = find(config, &settings.url, true).await?.filter(|it| !it.catalog.is_empty());
    let (restore, at) = match own {
        Some(own) => (own, None),
        None => match find(config, &settings.restore_from, false).await? {
            Some(other) => {
                (other, settings.restore_time().map_err(|error| node::config_error(&error))?)
            }
            None => return Ok(None),
        },
    };
    let bucket = restore.bucket.clone();
    let choice = restore.catalog.choose(at, None)?;
    if config.cluster.bootstrap_expect > 1 {
        // Another node may have created the cluster, and its first backup, since the check above.
        let text = format!(
            "the database is empty, but {bucket} holds a backup. To restore it, first start one node with \
             --bootstrap-expect 1. To create a new cluster, use another backup.url"
        );
        return if has_no_data(config).await? { Err(Error::Backup(text)) } else { Ok(None) };
    }
    if restore.takes_over && matches!(choice, Choice::Full(_)) && !config.store.is_shared() {
        return Err(Error::Backup(format!(
            "the newest backup at {bucket} comes from a shared database, which may have newer data. Set store.url to \
             that database, or run `callboard restore` to restore the backup into SQLite"
        )));
    }
    // A node that was started twice by mistake must not replace the first one.
    let address = config.listen.gateway;
    std::net::TcpListener::bind(address).map_err(|error| Error::Listen { address, error })?;
    node::report_startup(&format!("restoring the backup at {bucket}"));
    tracing::warn!(url = %bucket, "the node has no data, so it restores the backup");
    let is_restore_from_ignored = restore.takes_over
        && !settings.restore_from.is_empty()
        && settings.restore_from != settings.url;
    if is_restore_from_ignored {
        tracing::warn!("backup.restore_from is ignored, because backup.url already holds a backup");
    }
    let restored = restore.run(choice, Origin::Start).await?;
    tracing::warn!(time = show_time(restored.time), "restored the backup");
    Ok(Some(RestoredBackup {
        url: bucket.to_string(),
        time_ms: restored.time.0,
        is_restore_from_ignored,
    }))
}

async fn find<'a>(
    config: &'a Config,
    url: &str,
    takes_over: bool,
) -> Result<Option<Restore<'a>>, Error> {
    if url.is_empty() {
        return Ok(None);
    }
    let bucket = Bucket::open(url)?;
    let until = Instant::now() + BUCKET_TIMEOUT;
    loop {
        let catalog = match Catalog::read(&bucket).await {
            Ok(catalog) if takes_over && catalog.is_empty() => {
                bucket.check_listing().await.map(|()| catalog)
            }
            catalog => catalog,
        };
        let why = match catalog {
            Err(callboard_backup::Error::Bucket(why)) => why,
            catalog => return Ok(Some(Restore { config, bucket, catalog: catalog?, takes_over })),
        };
        let text = format!("the node has no data, and cannot look for a backup: {why}");
        if Instant::now() >= until {
            return Err(Error::Backup(text));
        }
        tracing::warn!("{text}");
        node::report_startup(&text);
        tokio::time::sleep(BUCKET_PAUSE).await;
    }
}

async fn has_no_data(config: &Config) -> Result<bool, Error> {
    Ok(node::is_new(config) && is_store_unused(config).await?)
}

async fn is_store_unused(config: &Config) -> Result<bool, Error> {
    if !config.store.is_shared() && !node::sqlite_options(config)?.database().exists() {
        return Ok(true);
    }
    let store = node::open_store(config).await?;
    let is_unused = store.is_unused().await;
    store.close().await;
    Ok(is_unused?)
}

impl Restore<'_> {
    async fn run(self, choice: Choice, origin: Origin) -> Result<Restored, Error> {
        let workspace = Workspace::begin(self.config, origin).await?;
        let restored = match choice {
            Choice::Continuous(moment) => Box::pin(self.continuous(moment, &workspace.path)).await,
            Choice::Full(backup) => self.full(&backup, &workspace.path).await,
        };
        if restored.is_err() {
            if let Err(error) = workspace.discard().await {
                tracing::warn!(%error, "failed to delete the unfinished restore; the next attempt deletes it");
            }
            return restored;
        }
        workspace.finish().and(restored)
    }

    async fn full(
        &self,
        backup: &callboard_backup::full::FullBackup,
        scratch: &Path,
    ) -> Result<Restored, Error> {
        let path = scratch.join("download");
        backup.download(&self.bucket, &mut fs::File::create(&path).map_err(disk_error)?).await?;
        let damaged = |error: &std::io::Error| {
            Error::Backup(format!(
                "{}: {error}. Choose an earlier backup with `callboard restore --at`",
                backup.path()
            ))
        };
        let recovered = super::restore_file(self.config, &path, &damaged).await?;
        let newest = self.catalog.full.last().unwrap_or(backup);
        let owner = self.catalog.cluster().unwrap_or(&newest.cluster);
        LocalState::new(&self.config.node.data).allow_takeover(owner).map_err(disk_error)?;
        Ok(Restored { recovered, time: backup.time })
    }

    async fn continuous(&self, moment: Moment, scratch: &Path) -> Result<Restored, Error> {
        let config = self.config;
        let mut in_sqlite = config.clone();
        if config.store.is_shared() {
            in_sqlite.store.url.clear();
            in_sqlite.node.data = scratch.to_owned();
        }
        let database = node::sqlite_options(&in_sqlite)?.database();
        let keys = Arc::new(node::encryption_keys(config)?);
        let mut replay =
            Replay::run(&self.catalog, Arc::clone(&keys) as _, moment, &database).await?;
        if self.takes_over {
            // The old node may be healthy, so it is stopped only for a node that can replace it.
            let (snapshot, commands) = replay.metadata();
            changes::replay(snapshot, commands, Epoch(0))?;
            check_usable(&database, &keys).map_err(|error| {
                Error::Backup(format!("the backup was not restored, because {error}"))
            })?;
            replay.take_over().await?;
        }
        let replayed = replay.finish(&LocalState::new(&in_sqlite.node.data))?;
        let used = Epoch(replayed.highest_epoch.saturating_add(EPOCH_MARGIN));
        let metadata = changes::replay(&replayed.metadata, &replayed.commands, used)?;
        let store = node::open_store(&in_sqlite).await?;
        let recover = async {
            let former = inspect(&metadata)?.cluster_id;
            if !self.takes_over {
                Move::any(&former).undo(&store).await?;
            }
            store.check_restore_finished().await?;
            if !config.store.is_shared() {
                let successor = successor_id(&former);
                store.replace_cluster(&former, &successor).await?;
                return recover::create_control_plane(
                    config,
                    Metadata::Exact(metadata),
                    former,
                    successor,
                    &store,
                )
                .await;
            }
            let mut snapshot = Snapshot::prepare(&store).await?;
            snapshot.take().await?;
            let target = node::open_store(config).await?;
            let loaded = Loader::begin(&target).and_then(|loader| copy(snapshot, loader)).await;
            target.close().await;
            loaded?;
            super::finish_loaded(config, metadata, former).await
        };
        let recovered = Box::pin(recover).await;
        store.close().await;
        Ok(Restored { recovered: recovered?, time: replayed.time })
    }
}

async fn copy(snapshot: Snapshot, mut loader: Loader) -> Result<(), callboard_statestore::Error> {
    let (sender, mut chunks) = mpsc::channel::<Vec<u8>>(2);
    let loading = async {
        while let Some(chunk) = chunks.recv().await {
            loader.load(&chunk).await?;
        }
        Ok(())
    };
    tokio::try_join!(snapshot.send(sender), loading)?;
    loader.end().await
}

pub(super) fn disk_error(error: std::io::Error) -> Error {
    callboard_backup::Error::Local(error).into()
}
