//! Backups and restores.
//!
//! A *full backup* is a consistent snapshot of the cluster metadata and all rows of the store, in one file (`full`, `file`).
//! `automatic` keeps the backup at `backup.url` up to date, and `restore` reads it.

mod automatic;
mod copy;
mod file;
mod full;
mod restore;
mod scheduled;
mod service;
mod source;

use std::{io, path::Path};

use async_recursion::async_recursion as boxed;
use callboard_control_plane::recover::successor_id;
use callboard_statestore_sql::{SqlStore, dump::Loader};
use callboard_types::Millis;

use crate::{
    Config,
    node::{self, Error},
    recover::{self, Recovered},
};
pub(crate) use automatic::{AutomaticBackup, Signals};
pub use callboard_backup::{Bucket, Catalog, parse_time, show_time};
pub use copy::TemporaryCopy;
use file::Reader;
pub use file::{has_magic, is_full, verify};
pub(crate) use full::FullBackups;
pub(crate) use restore::{FOLDER as RESTORE_FOLDER, restore_if_empty};
pub use restore::{Request, Restored, restore_url};
pub(crate) use service::Backups;

/// The smallest and the largest part of a full backup that is downloaded to get its cluster metadata.
const FIRST_DOWNLOAD_BYTES: u64 = 1 << 10;
const LAST_DOWNLOAD_BYTES: u64 = 1 << 30;

/// Restores a full backup into the empty store and data directory that `config` specifies. The restored cluster gets
/// a new id.
///
/// # Errors
/// Nothing is restored if the file is damaged, its encryption key is missing, or the directory or store is in use.
/// After any other error, no node can start on the store, and the restore can be run again.
#[boxed]
pub async fn restore(config: &Config, path: &Path) -> Result<Recovered, Error> {
    restore::discard_unfinished(config).await?;
    restore_file(config, path, &unreadable).await
}

/// `damaged` gives the error for a file that fails its verification.
#[boxed]
async fn restore_file(
    config: &Config,
    path: &Path,
    damaged: &(dyn Fn(&io::Error) -> Error + Sync),
) -> Result<Recovered, Error> {
    recover::check_data_directory(&config.node.data, config.store.is_shared())?;
    verify(path).map_err(|error| damaged(&error))?;
    let (rows, control) = Reader::open(path).map_err(|error| unreadable(&error))?;
    let (control, cluster_id) = recover::open_backup(config, control)?;
    let store = node::open_store(config).await?;
    let loaded = load(&store, rows).await;
    store.close().await;
    loaded?;
    finish_loaded(config, control, cluster_id).await
}

/// Creates the control plane for a store that a [`Loader`] has filled.
#[boxed]
async fn finish_loaded(
    config: &Config,
    control: Vec<u8>,
    cluster_id: String,
) -> Result<Recovered, Error> {
    // Reopening the store also checks that the node has every encryption key that the rows were encrypted with.
    let store = node::open_store(config).await?;
    let finish = async {
        let successor = successor_id(&cluster_id);
        let recovered = recover::create_control_plane(
            config,
            recover::Metadata::OfFullBackup(control),
            cluster_id,
            successor,
            &store,
        )
        .await?;
        store.finish_restore(&recovered.cluster_id).await?;
        recover::wait_for_old_nodes(config).await;
        Ok(recovered)
    };
    let recovered = finish.await;
    store.close().await;
    recovered
}

async fn load(store: &SqlStore, mut rows: Reader) -> Result<(), Error> {
    let mut loader = Loader::begin(store).await?;
    while let Some(piece) = rows.next_frame().map_err(|error| unreadable(&error))? {
        loader.load(&piece).await?;
    }
    Ok(loader.end().await?)
}

/// Reads the cluster metadata and the time of the newest full backup at a URL, if there is one.
///
/// # Errors
/// Fails if the bucket fails, or if that backup is damaged.
#[boxed]
pub async fn newest_control_plane(url: &str) -> Result<Option<(Vec<u8>, Millis)>, Error> {
    let bucket = Bucket::open(url)?;
    let Some(backup) = callboard_backup::full::list(&bucket).await?.pop() else { return Ok(None) };
    let file = tempfile::NamedTempFile::new().map_err(restore::disk_error)?;
    // The metadata comes first, and is usually a tiny part of the file.
    let mut bytes = FIRST_DOWNLOAD_BYTES;
    loop {
        std::fs::write(&file, backup.download_start(&bucket, bytes).await?)
            .map_err(restore::disk_error)?;
        match Reader::open(file.path()) {
            Ok((_, metadata)) => return Ok(Some((metadata, backup.time))),
            Err(_) if bytes < backup.bytes.min(LAST_DOWNLOAD_BYTES) => bytes *= 4,
            Err(error) => return Err(Error::Backup(format!("{}: {error}", backup.path()))),
        }
    }
}

/// Reads the cluster metadata from a full or metadata-only backup, for [`recover::run`].
///
/// # Errors
/// Fails if the file cannot be read, is compressed, or is an export instead of a backup.
pub fn control_plane(path: &Path) -> io::Result<Vec<u8>> {
    if is_full(path) {
        return Ok(Reader::open(path)?.1);
    }
    let bytes = std::fs::read(path)?;
    match bytes[..] {
        [0x1f, 0x8b, ..] => {
            Err(io::Error::other("the file is compressed; decompress it with gzip -d"))
        }
        [b'{', b'"', ..] => Err(io::Error::other(
            "the file is an export, not a backup; load it with `callboard import`",
        )),
        _ => Ok(bytes),
    }
}

fn unreadable(error: &io::Error) -> Error {
    Error::Cluster(format!("failed to read the backup: {error}"))
}
