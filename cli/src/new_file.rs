//! Creates output files. A file gets its final name only when it is complete and synced, and existing files are never
//! overwritten.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use crate::failure::Failure;

/// Fails if `path` already exists.
pub(crate) fn check_free(path: &Path) -> Result<(), Failure> {
    if path.exists() { Err(unwritable(path, &io::ErrorKind::AlreadyExists.into())) } else { Ok(()) }
}

/// Returns the directory that contains `path`.
pub(crate) fn parent_dir(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Syncs the completed temporary file `part` and renames it to `path`.
pub(crate) fn finish(part: &Path, path: &Path) -> Result<(), Failure> {
    check_free(path)?;
    let sync = |path: &Path| File::open(path)?.sync_all();
    let result =
        sync(part).and_then(|()| fs::rename(part, path)).and_then(|()| sync(parent_dir(path)));
    result.map_err(|error| unwritable(path, &error))
}

/// Returns the error for a file that could not be written.
pub(crate) fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("cannot write {}: {error}", path.display()))
        .advice("choose a new file name in a writable directory with enough free space")
}
