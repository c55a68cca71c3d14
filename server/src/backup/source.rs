//! Connects a continuous backup to the store and the control plane.

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use callboard_backup::continuous::{Capture, Metadata, Source};
use callboard_control_plane::changes::{Captured, MetadataChanges, encode_snapshot};
use callboard_statestore_sql::{SqlStore, capture_pages};
use callboard_types::Millis;

pub(super) struct NodeSource {
    /// Weak, so that the database closes after a move.
    store: Weak<SqlStore>,
    commits: Arc<AtomicU64>,
    metadata: MetadataChanges,
}

impl NodeSource {
    pub(super) fn new(store: &Arc<SqlStore>, metadata: MetadataChanges) -> Self {
        Self { store: Arc::downgrade(store), commits: Arc::default(), metadata }
    }
}

#[async_trait]
impl Source for NodeSource {
    fn change_count(&self) -> u64 {
        self.commits.load(Ordering::SeqCst) + self.metadata.count()
    }

    fn highest_epoch(&self) -> Option<u64> {
        self.metadata.highest_epoch().map(|epoch| epoch.0)
    }

    async fn capture(&self, needs_snapshot: bool) -> io::Result<Capture> {
        let store = self.store.upgrade().ok_or_else(|| io::Error::other("the store is closed"))?;
        let changes = self.metadata.clone();
        let commits = Arc::clone(&self.commits);
        // This runs between two commits, so the result is what a power failure at this moment would leave.
        let observe = move || {
            let (metadata, count) = changes.capture(needs_snapshot);
            (metadata, count + commits.load(Ordering::SeqCst), Millis::now())
        };
        let captured = capture_pages(&store, &self.commits, observe).await;
        let (pages, (metadata, change_count, time)) = captured.map_err(io::Error::other)?;
        let metadata = match metadata {
            Captured::Snapshot(snapshot) => Metadata::Snapshot(encode_snapshot(&snapshot)),
            Captured::Commands(commands) => Metadata::Commands(commands),
            Captured::Unchanged => Metadata::Unchanged,
        };
        Ok(Capture { pages, metadata, change_count, time })
    }
}
