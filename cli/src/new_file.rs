//! Files that commands write: under their names they are whole and durable, and none is overwritten.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use crate::failure::Failure;

/// Refuses a name that is taken.
pub(crate) fn check_free(path: &Path) -> Result<(), Failure> {
    if path.exists() { Err(unwritable(path, &io::ErrorKind::AlreadyExists.into())) } else { Ok(()) }
}

/// The folder that a file is in.
pub(crate) fn folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Gives a file that is complete its name.
pub(crate) fn finish(part: &Path, path: &Path) -> Result<(), Failure> {
    check_free(path)?;
    let sync = |path: &Path| File::open(path)?.sync_all();
    let done = sync(part).and_then(|()| fs::rename(part, path)).and_then(|()| sync(folder(path)));
    done.map_err(|error| unwritable(path, &error))
}

/// Why a file was not written.
pub(crate) fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("{} cannot be written: {error}", path.display()))
        .advice("name a new file in a folder that you may write to and that has room")
}
