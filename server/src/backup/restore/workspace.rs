//! Marks a data directory while a restore fills it. After a crash, the mark shows that the directory's data is incomplete
//! and may be deleted.

use std::{
    fs::{self, DirBuilder, File, TryLockError},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use super::{disk_error, has_no_data, is_store_unused};
use crate::{
    Config,
    node::{self, Error},
};

/// The folder in the data directory that holds the mark and the temporary files.
pub(crate) const FOLDER: &str = "restore.tmp";
/// The mark, which is also the lock. It names the [`Origin`], and counts only once it does.
const MARK: &str = "unfinished";

/// What has started a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Command,
    Start,
}

impl Origin {
    fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Start => "start",
        }
    }
}

/// A locked data directory.
pub(super) struct Workspace<'a> {
    config: &'a Config,
    pub(super) path: PathBuf,
    mark: File,
}

fn create_private(path: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(disk_error)
}

fn unless_absent(result: io::Result<()>) -> Result<(), Error> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(disk_error(error)),
        _ => Ok(()),
    }
}

fn sync(directory: &Path) -> Result<(), Error> {
    File::open(directory).and_then(|it| it.sync_all()).map_err(disk_error)
}

impl<'a> Workspace<'a> {
    fn lock(config: &'a Config) -> Result<Self, Error> {
        let path = config.node.data.join(FOLDER);
        create_private(&path)?;
        let mark =
            File::options().create(true).append(true).open(path.join(MARK)).map_err(disk_error)?;
        match mark.try_lock() {
            Ok(()) => Ok(Self { config, path, mark }),
            Err(TryLockError::Error(error)) => Err(disk_error(error)),
            Err(TryLockError::WouldBlock) => Err(Error::Backup(format!(
                "another process is restoring a backup into {}",
                config.node.data.display()
            ))),
        }
    }

    pub(super) async fn begin(config: &'a Config, origin: Origin) -> Result<Self, Error> {
        let mut workspace = Self::lock(config)?;
        // The caller's check was made without the lock.
        if !has_no_data(config).await? {
            workspace.finish()?;
            return Err(Error::Backup(
                "another process has just filled the data directory".to_owned(),
            ));
        }
        let written = workspace.mark.write_all(origin.name().as_bytes());
        written.and_then(|()| workspace.mark.sync_all()).map_err(disk_error)?;
        sync(&workspace.path)?;
        sync(&config.node.data)?;
        workspace.delete_data()?;
        Ok(workspace)
    }

    /// Deletes what an interrupted restore has left. A starting node does so only if it will repeat the same restore.
    pub(super) async fn discard_unfinished(config: &Config, origin: Origin) -> Result<(), Error> {
        if !config.node.data.join(FOLDER).exists() {
            return Ok(());
        }
        let workspace = Workspace::lock(config)?;
        let begun_by = fs::read_to_string(workspace.path.join(MARK)).map_err(disk_error)?;
        if begun_by.is_empty() {
            return workspace.finish();
        }
        let has_backup = !config.backup.url.is_empty() || !config.backup.restore_from.is_empty();
        if origin == Origin::Start && !(has_backup && begun_by == origin.name()) {
            return Err(Error::Backup(format!(
                "a restore into {} was interrupted; run `callboard restore` again",
                config.node.data.display()
            )));
        }
        workspace.discard().await
    }

    pub(super) async fn discard(self) -> Result<(), Error> {
        // A shared database gets its cluster id last, and then needs the control plane that was made for it.
        if !self.config.store.is_shared() || is_store_unused(self.config).await? {
            self.delete_data()?;
        }
        self.finish()
    }

    fn delete_data(&self) -> Result<(), Error> {
        let data = &self.config.node.data;
        unless_absent(fs::remove_dir_all(data.join("control")))?;
        for file in callboard_backup::LocalState::new(data).files() {
            unless_absent(fs::remove_file(file))?;
        }
        if self.config.store.is_shared() {
            return Ok(());
        }
        let options = node::sqlite_options(self.config)?;
        create_private(&options.data_dir)?;
        for extension in ["db-wal", "db-shm", "db"] {
            unless_absent(fs::remove_file(options.database().with_extension(extension)))?;
        }
        sync(&options.data_dir)
    }

    /// Removes the mark, once the directory's other changes are durable.
    pub(super) fn finish(self) -> Result<(), Error> {
        sync(&self.config.node.data)?;
        fs::remove_dir_all(&self.path).map_err(disk_error)?;
        sync(&self.config.node.data)
    }
}
