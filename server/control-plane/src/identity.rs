//! The node's identity, which is written to its data directory at the first start and never changes.
//!
//! There are two ids. The directory id is generated when the directory is created, so that a retried join gets the same
//! node id. The node id is assigned by the cluster. Once a node has a node id, it never joins again.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use crate::Error;

/// The format version of the data directory's files. Increment it when older releases must not open those files.
pub(crate) const FORMAT: u32 = 1;
const FILE: &str = "identity.json";
const DATA_DIR_ID_FILE: &str = "folder-id";

/// The node's permanent identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    pub(crate) node_id: u64,
    pub(crate) cluster_id: String,
    /// True on the node that founded the cluster. That node repeats the bootstrap at each start until the bootstrap has
    /// completed.
    pub(crate) founder: bool,
    /// The name of the Raft group. A recovered control plane gets a new name, so that its nodes are never confused with
    /// nodes of the lost control plane.
    #[serde(default = "first_group")]
    pub(crate) group: String,
}

/// The one field that every format of the identity file has.
#[derive(Deserialize)]
struct AnyFormat {
    format: u32,
}

impl Identity {
    /// Creates the identity of the first node of a new cluster.
    pub(crate) fn founder() -> Self {
        let cluster_id = uuid::Uuid::now_v7().to_string();
        Self { format: FORMAT, node_id: 1, cluster_id, founder: true, group: first_group() }
    }

    /// Creates the identity of a node that an existing cluster has admitted.
    pub(crate) fn member(cluster_id: String, group: String, node_id: u64) -> Self {
        Self { format: FORMAT, node_id, cluster_id, founder: false, group }
    }

    /// Creates the identity of the first node of a recovered control plane.
    pub(crate) fn recovered(cluster_id: String, node_id: u64, founder: bool) -> Self {
        let group = format!("{}-{}", first_group(), uuid::Uuid::now_v7());
        Self { format: FORMAT, node_id, cluster_id, founder, group }
    }

    /// Reads the identity. Returns `None` if the first start has not completed.
    pub(crate) fn load(dir: &Path) -> Result<Option<Self>, Error> {
        let path = dir.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => Self::read(&path, &bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(unusable(path, source)),
        }
    }

    /// Writes the identity to disk. This commits the first start: from then on, the directory's other files are
    /// permanent.
    pub(crate) fn save(&self, dir: &Path) -> Result<(), Error> {
        let bytes = serde_json::to_vec_pretty(self).expect("numbers and strings always encode");
        write(dir, FILE, &bytes).map_err(|source| unusable(dir.join(FILE), source))
    }

    fn read(path: &Path, bytes: &[u8]) -> Result<Self, Error> {
        let unreadable = |error: serde_json::Error| unusable(path.into(), error.into());
        let AnyFormat { format } = serde_json::from_slice(bytes).map_err(unreadable)?;
        if format > FORMAT {
            let path = path.parent().unwrap_or(path).into();
            return Err(Error::NewerFormat { path, found: format, known: FORMAT });
        }
        serde_json::from_slice(bytes).map_err(unreadable)
    }
}

fn first_group() -> String {
    "control".into()
}

/// Returns the data directory's id. If the directory has none, generates one and writes it to disk first.
pub(crate) fn data_dir_id(dir: &Path) -> Result<String, Error> {
    let path = dir.join(DATA_DIR_ID_FILE);
    let failed = |source| unusable(path.clone(), source);
    match fs::read_to_string(&path) {
        Ok(text) => uuid::Uuid::parse_str(text.trim())
            .map(|id| id.to_string())
            .map_err(|error| failed(io::Error::new(io::ErrorKind::InvalidData, error))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let id = uuid::Uuid::now_v7().to_string();
            write(dir, DATA_DIR_ID_FILE, id.as_bytes()).map_err(failed)?;
            Ok(id)
        }
        Err(source) => Err(failed(source)),
    }
}

/// Writes a file atomically and durably. Also syncs the directory and its parent, so that the entries of the directory
/// and of its other files are durable.
pub(crate) fn write(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = dir.join(format!("{name}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    if let Some(parent) = dir.parent() {
        File::open(parent)?.sync_all()?;
    }
    File::open(dir)?.sync_all()?;
    fs::rename(&temporary, dir.join(name))?;
    File::open(dir)?.sync_all()
}

fn unusable(path: PathBuf, source: io::Error) -> Error {
    Error::DataDirectory { path, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_and_directory_ids_are_persistent() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let load = || Identity::load(dir.path()).expect("readable");
        assert_eq!(load(), None, "nothing yet");
        let first = Identity::founder();
        first.save(dir.path()).expect("written");
        assert_eq!(load().as_ref(), Some(&first));
        assert_eq!(uuid::Uuid::parse_str(&first.cluster_id).expect("a UUID").get_version_num(), 7);
        let name = data_dir_id(dir.path()).expect("drawn");
        assert_eq!(data_dir_id(dir.path()).expect("read"), name);
        fs::write(dir.path().join(DATA_DIR_ID_FILE), "half a").expect("written");
        let error = data_dir_id(dir.path()).expect_err("damaged");
        assert!(matches!(error, Error::DataDirectory { .. }), "{error}");
    }

    #[test]
    fn a_directory_from_a_newer_version_is_rejected_and_left_unchanged() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join(FILE);
        fs::write(&path, r#"{"format": 9, "nodes": []}"#).expect("written");
        let error = Identity::load(dir.path()).expect_err("a newer format");
        assert!(matches!(error, Error::NewerFormat { found: 9, known: FORMAT, .. }), "{error}");
        assert!(error.to_string().contains("newer callboard"), "{error}");
        assert_eq!(fs::read_to_string(&path).expect("there"), r#"{"format": 9, "nodes": []}"#);
    }

    #[test]
    fn a_damaged_identity_file_is_rejected() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join(FILE), "{").expect("written");
        let error = Identity::load(dir.path()).expect_err("damaged");
        assert!(matches!(error, Error::DataDirectory { .. }), "{error}");
    }
}
