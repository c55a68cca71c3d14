//! Opens the control plane's files in the data directory. Runs on a blocking thread.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    Error, FirstStart, Options,
    identity::{self, Identity},
    incarnations::Incarnations,
    raft::{log_store::LogStore, snapshot_store::SnapshotStore},
    recover,
};

/// The files that a node writes while it runs.
pub(super) struct Files {
    pub(super) incarnations: Incarnations,
    pub(super) log: LogStore,
    pub(super) snapshots: SnapshotStore,
}

/// Opens the directory. Returns the node's identity if it has one, the directory's id, and the files.
///
/// The identity is written last on the first start, and read first on every later start. A node that has an identity
/// but no log has lost the record of its votes and acknowledgements, so it must not vote again.
pub(super) fn open(
    directory: &Path,
    options: &Options,
) -> Result<(Option<Identity>, String, Files), Error> {
    let mut stored = Identity::load(directory)?;
    let log_path = directory.join("log.redb");
    let snapshot_path = directory.join("snapshot.redb");
    if stored.is_some() {
        for path in [&log_path, &snapshot_path] {
            if !path.exists() {
                return Err(Error::LogMissing { path: path.clone() });
            }
        }
    } else {
        std::fs::create_dir_all(directory).map_err(|error| unusable(directory.into(), error))?;
    }
    let is_new = stored.is_none();
    let log =
        open_file(log_path, is_new, |path| LogStore::open(path, Arc::clone(&options.cipher)))?;
    let snapshots = open_file(snapshot_path, is_new, |path| {
        SnapshotStore::open(path, Arc::clone(&options.cipher))
    })?;
    let folder_id = identity::data_dir_id(directory)?;
    let incarnations = Incarnations::open(directory, is_new)?;
    if is_new && let FirstStart::Recover { .. } = options.first_start {
        let identity = recover::prepare(options, &folder_id, &snapshots)?;
        identity.save(directory)?;
        stored = Some(identity);
    }
    Ok((stored, folder_id, Files { incarnations, log, snapshots }))
}

/// Returns the error for a log or snapshot that cannot be read.
pub(super) fn damaged(directory: &Path, what: &str) -> Error {
    Error::Damaged { path: directory.into(), what: what.into() }
}

/// Opens one file. If an interrupted first start left the file incomplete, recreates it. This is safe, because nothing
/// was committed yet.
fn open_file<T>(
    path: PathBuf,
    is_new: bool,
    open: impl Fn(&Path) -> io::Result<T>,
) -> Result<T, Error> {
    match open(&path).map_err(|error| unusable(path.clone(), error)) {
        Err(Error::DataDirectory { .. } | Error::Damaged { .. }) if is_new && path.exists() => {
            std::fs::remove_file(&path).map_err(|error| unusable(path.clone(), error))?;
            open(&path).map_err(|error| unusable(path, error))
        }
        opened => opened,
    }
}

fn unusable(path: PathBuf, source: io::Error) -> Error {
    let database = source.get_ref().and_then(|inner| inner.downcast_ref::<redb::DatabaseError>());
    match database {
        Some(redb::DatabaseError::DatabaseAlreadyOpen) => Error::InUse { path },
        Some(redb::DatabaseError::Storage(redb::StorageError::Corrupted(_))) => {
            damaged(&path, &source.to_string())
        }
        Some(redb::DatabaseError::Storage(redb::StorageError::Io(error)))
            if error.kind() == io::ErrorKind::InvalidData =>
        {
            damaged(&path, &source.to_string())
        }
        _ if source.kind() == io::ErrorKind::InvalidData => damaged(&path, &source.to_string()),
        _ => Error::DataDirectory { path, source },
    }
}
