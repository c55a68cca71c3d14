//! Keeps the node's mark in its data directory, so that a restore is detected even if the node was not running.
//!
//! The file is written after the database, and is not synced. A missing, damaged or outdated file can therefore hide a
//! restore, but never suggests one.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use callboard_types::{Millis, NodeId};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

/// The file's path in the data directory. It is archived together with the identity of a removed node.
const PATH: &str = "control/store-mark.json";

/// The contents of the file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Saved {
    cluster_id: String,
    node_id: u64,
    pub(super) mark: u64,
    pub(super) restored_at: Option<Millis>,
}

#[derive(Debug)]
pub(super) struct MarkFile {
    path: PathBuf,
    cluster: String,
    node: NodeId,
    /// Held during a write. True if the last one failed.
    is_failing: Mutex<bool>,
}

/// Returns true if a node with this data directory has used a database.
pub(in crate::node) fn exists(data: &Path) -> bool {
    data.join(PATH).exists()
}

impl MarkFile {
    /// Returns the file, and its contents if this node wrote them.
    pub(super) fn open(data: &Path, cluster: &str, node: NodeId) -> (Self, Saved) {
        let path = data.join(PATH);
        let saved = fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let saved = saved.filter(|it: &Saved| it.cluster_id == cluster && it.node_id == node.0);
        let file = Self { path, cluster: cluster.to_owned(), node, is_failing: Mutex::new(false) };
        (file, saved.unwrap_or_default())
    }

    pub(super) fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Replaces the contents. A failure is only logged.
    pub(super) async fn save(&self, mark: u64, restored_at: Option<Millis>) {
        let mut is_failing = self.is_failing.lock().await;
        let saved =
            Saved { cluster_id: self.cluster.clone(), node_id: self.node.0, mark, restored_at };
        let path = self.path.clone();
        let write = move || -> io::Result<()> {
            let temporary = path.with_extension("new");
            fs::write(&temporary, serde_json::to_vec(&saved)?)?;
            fs::rename(temporary, path)
        };
        let written =
            tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into()));
        if let (Err(error), false) = (&written, *is_failing) {
            let path = self.path.display();
            tracing::warn!(%error, %path, "failed to write a file; a restore of the database may go unnoticed");
        }
        *is_failing = written.is_err();
    }
}
