//! Changes a type's replicated query metadata with a compare-and-set.

use std::{sync::Arc, time::Duration};

use callboard_types::{
    CallError, ClusterView, ErrorKind, NodeId, TypeView,
    queries::{Secret, TypeQueries},
};

use crate::{catalog::CatalogReader, ports::Directory};

/// The maximum number of attempts when other nodes change the same type.
const ATTEMPTS: u64 = 32;
/// The growth of the longest random delay with each attempt, in milliseconds.
const BACKOFF_MS: u64 = 10;

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct MetadataWriter {
    pub(crate) directory: Arc<dyn Directory>,
    pub(crate) catalog: CatalogReader,
}

impl MetadataWriter {
    /// Applies `change` to the newest metadata, again if another node came first. On return, the catalog has the result.
    pub(crate) async fn update(
        &self,
        type_id: u32,
        change: impl Fn(&mut TypeQueries) -> Result<(), CallError>,
    ) -> Result<(), CallError> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let current =
                self.catalog.load().view.queries.get(&type_id).cloned().unwrap_or_default();
            let mut next = TypeQueries::clone(&current);
            change(&mut next)?;
            if next == *current {
                return Ok(());
            }
            next.revision += 1;
            ensure_secret(&mut next);
            match self.directory.set_queries(type_id, next).await {
                Err(error) if error.kind == ErrorKind::DescriptorChanged && attempts < ATTEMPTS => {
                    let delay = rand::random_range(1..=attempts * BACKOFF_MS);
                    tokio::time::sleep(Duration::from_millis(delay)).await;
                }
                version => {
                    self.catalog.clone().wait_for(version?).await;
                    return Ok(());
                }
            }
        }
    }

    /// Waits until the catalog has all changes that the control plane has acknowledged on this node.
    pub(crate) async fn catch_up(&self) {
        let version = self.directory.view().borrow().version;
        self.catalog.clone().wait_for(version).await;
    }

    /// Marks a type as needing a rebuild, if it is a projection. Call it before the change that makes the projection wrong.
    pub(crate) async fn mark_damaged(&self, type_id: u32, cause: &str) -> Result<(), CallError> {
        let view = Arc::clone(&self.catalog.load().view);
        let is_marked =
            view.queries.get(&type_id).is_some_and(|it| it.projection.status.damage.is_some());
        if is_marked || view.before_version_14 {
            return Ok(());
        }
        let mark = self.update(type_id, |queries| {
            queries.projection.mark_damaged(cause);
            Ok(())
        });
        mark.await
    }
}

pub(crate) fn ensure_secret(type_queries: &mut TypeQueries) {
    if type_queries.secret == Secret::default() {
        type_queries.secret = Secret(rand::random());
    }
}

/// Generates the id of an index or a feed.
pub(crate) fn new_id() -> u64 {
    rand::random_range(1..1 << 63)
}

/// Returns true if this node runs the type's builds and clean-ups. It is harmless if two nodes briefly do.
pub(crate) fn is_coordinator(view: &ClusterView, actor_type: &TypeView) -> bool {
    let owner =
        actor_type.shards.first().map(|owner| owner.node).filter(|node| *node != NodeId::ZERO);
    owner.or(view.leader) == Some(view.node)
}
