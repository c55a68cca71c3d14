//! The data directory, and the lock that keeps other processes from using it.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use callboard_statestore::Error;

/// The name of the database file in a data directory.
pub(crate) const DATABASE: &str = "store.db";

/// A data directory that stays locked until this value is dropped.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    lock: File,
}

impl Drop for DataDir {
    /// Unlocks explicitly. Closing the file would not release the lock while a child process that is being spawned has
    /// a copy of the descriptor.
    fn drop(&mut self) {
        if let Err(error) = self.lock.unlock() {
            tracing::warn!(%error, folder = %self.path.display(), "failed to unlock the data directory");
        }
    }
}

impl DataDir {
    /// Creates the directory if needed, and locks it.
    pub(crate) fn lock(path: &Path) -> Result<Self, Error> {
        let failed = |what: &str, error: io::Error| {
            Error::Refused(format!("{what} {} failed: {error}", path.display()))
        };
        create(path).map_err(|error| failed("creating the data directory", error))?;
        let path = fs::canonicalize(path)
            .map_err(|error| failed("looking up the data directory", error))?;
        let mut lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(path.join("LOCK"))
            .map_err(|error| failed("opening the lock of the data directory", error))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(in_use_error(&path)),
            Err(TryLockError::Error(error)) => {
                return Err(failed("locking the data directory", error));
            }
        }
        // The process id is only informational. The file lock provides the exclusion.
        let written = lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id()));
        written.map_err(|error| failed("writing to the data directory", error))?;
        Ok(Self { path, lock })
    }

    /// Returns the path of the database file.
    pub(crate) fn database(&self) -> PathBuf {
        self.path.join(DATABASE)
    }

    /// Returns the path of the write-ahead log.
    pub(crate) fn log(&self) -> PathBuf {
        self.beside_database("-wal")
    }

    /// SQLite keeps its other files beside the target of a symbolic link.
    fn beside_database(&self, suffix: &str) -> PathBuf {
        let database = fs::canonicalize(self.database()).unwrap_or_else(|_| self.database());
        let mut path = database.into_os_string();
        path.push(suffix);
        path.into()
    }

    /// Returns the path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// The files that the store has opened: the database, its write-ahead log, and the log's index.
///
/// In WAL mode, SQLite keeps committing to a file that was deleted or replaced. Those commits are lost at the next start.
#[derive(Clone, Debug)]
pub(crate) struct OpenFiles(Vec<(PathBuf, u64)>);

impl OpenFiles {
    /// Call this while a connection is open, because the log exists only then.
    pub(crate) fn of(data_dir: &DataDir) -> Result<Self, Error> {
        let with_inode = |path: PathBuf| match fs::metadata(&path) {
            Ok(metadata) => Ok((path, metadata.ino())),
            Err(error) => {
                Err(Error::Refused(format!("{} cannot be read: {error}", path.display())))
            }
        };
        let paths = [data_dir.database(), data_dir.log(), data_dir.beside_database("-shm")];
        paths.into_iter().map(with_inode).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn database(&self) -> &Path {
        &self.0[0].0
    }

    pub(crate) fn log(&self) -> &Path {
        &self.0[1].0
    }

    /// Fails with a message for the operator if a path no longer leads to its file.
    pub(crate) fn check_in_place(&self) -> Result<(), String> {
        let is_gone = |(path, inode): &&(PathBuf, u64)| match fs::metadata(path) {
            Ok(found) => found.ino() != *inode,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        let Some((path, _)) = self.0.iter().find(is_gone) else { return Ok(()) };
        Err(format!(
            "{} was moved, deleted or replaced while the node was running. If you moved {DATABASE}, move it back. To \
             use another database file, first delete {DATABASE}-wal and {DATABASE}-shm, which belong to the old one",
            path.display()
        ))
    }
}

fn in_use_error(path: &Path) -> Error {
    let holder = fs::read_to_string(path.join("LOCK")).unwrap_or_default();
    let holder = match holder.trim() {
        "" => String::new(),
        process => format!(" (process {process})"),
    };
    Error::Refused(format!(
        "the data directory {} is in use by another Callboard node{holder}. Stop that node, or give this node \
         another directory",
        path.display()
    ))
}

/// Creates the directory, accessible only to this user, and syncs its parent. Otherwise a power failure could lose the
/// directory and every commit in it.
fn create(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    create(parent)?;
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    match builder.create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    #[cfg(unix)]
    File::open(parent)?.sync_all()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::DataDir;

    #[test]
    fn the_lock_is_released_even_if_a_child_process_has_a_copy() {
        let place = tempfile::TempDir::new().expect("a directory");
        let data_dir = DataDir::lock(place.path()).expect("hold");
        // Simulates the descriptor that a forked child holds until it calls exec.
        let copy = data_dir.lock.try_clone().expect("a copy");
        assert!(DataDir::lock(place.path()).is_err(), "held twice");
        drop(data_dir);
        DataDir::lock(place.path()).expect("free again");
        drop(copy);
    }
}
