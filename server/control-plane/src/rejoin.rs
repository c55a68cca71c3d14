//! Archives the control plane's files of a removed node, so that the node can join its cluster as a new member.
//!
//! The archive also records which cluster that is. A node that has an archive and no identity joins only that cluster,
//! even if it was restarted in between.

use std::{fs, io, path::Path};

use crate::{Error, identity::Identity, service::DIRECTORY};

/// The subdirectory of the data directory that has the files from before the latest removal.
pub const ARCHIVE: &str = "control.removed";

/// Moves the files of a stopped control plane to [`ARCHIVE`], and deletes any earlier archive.
///
/// # Errors
/// The data directory cannot be written.
pub fn archive(data_dir: &Path) -> Result<(), Error> {
    let path = data_dir.join(ARCHIVE);
    let replace = || -> io::Result<()> {
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        fs::rename(data_dir.join(DIRECTORY), &path)?;
        fs::File::open(data_dir)?.sync_all()
    };
    replace().map_err(|source| Error::DataDirectory { path, source })
}

/// Returns the id of the cluster that the node was removed from, if any.
pub(crate) fn former_cluster(data_dir: &Path) -> Result<Option<String>, Error> {
    Ok(Identity::load(&data_dir.join(ARCHIVE))?.map(|identity| identity.cluster_id))
}
