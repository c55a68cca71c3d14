//! Full backups: the control plane and every row of the store, of one moment, in one file.

mod file;
mod service;

use std::{io, path::Path};

use async_recursion::async_recursion as boxed;
use callboard_statestore_sql::{SqlStore, dump::Loader};

use crate::{
    Config,
    node::{self, Error},
    recover::{self, Recovered},
};
use file::Reader;
pub use file::{begins, is_full, verify};
pub(crate) use service::Backups;

/// Fills the empty store and data folder of a node with these settings from a full backup.
///
/// # Errors
/// The file is damaged, its key is missing, or folder or store are in use: nothing is restored then. After any other
/// error no node starts on the store, and the restore can be repeated.
#[boxed]
pub async fn restore(config: &Config, path: &Path) -> Result<Recovered, Error> {
    recover::check_folder(&config.node.data, config.store.is_shared())?;
    verify(path).map_err(|error| unreadable(&error))?;
    let (rows, control) = Reader::open(path).map_err(|error| unreadable(&error))?;
    let (control, cluster_id) = recover::open_backup(config, control)?;
    let store = node::open_store(config).await?;
    let loaded = load(&store, rows).await;
    store.close().await;
    loaded?;
    // This also finds out whether the node has every key that the rows were written with.
    let store = node::open_store(config).await?;
    let finish = async {
        let recovered = recover::begin_anew(config, Some(control), cluster_id, &store).await?;
        store.finish_restore(&recovered.cluster_id).await?;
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

/// The control plane in a backup of either kind, for [`recover::run`].
///
/// # Errors
/// The file cannot be read, or is of a kind that people take for a backup.
pub fn control_plane(path: &Path) -> io::Result<Vec<u8>> {
    if is_full(path) {
        return Ok(Reader::open(path)?.1);
    }
    let bytes = std::fs::read(path)?;
    match bytes[..] {
        [0x1f, 0x8b, ..] => Err(io::Error::other("it is compressed; unpack it with gzip -d")),
        [b'{', b'"', ..] => {
            Err(io::Error::other("it is an export, which `callboard import` takes"))
        }
        _ => Ok(bytes),
    }
}

fn unreadable(error: &io::Error) -> Error {
    Error::Cluster(format!("the backup cannot be read: {error}"))
}
