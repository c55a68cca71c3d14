//! Catches up with a database that was restored to an earlier point.
//!
//! The store refuses all other requests from the detection until the last step, so no query reads a stale index and no
//! commit writes a stale state in between. Each node detects the restore by its own mark. Every step is safe to repeat.

use std::collections::BTreeMap;

use callboard_control_plane::Handle as ControlHandle;
use callboard_data_plane::plane::Handle as DataHandle;
use callboard_statestore::ShardClaim;
use callboard_statestore_sql::MarkRecord;
use callboard_types::{Millis, NodeId, Tick};

use super::{CHECK_INTERVAL, StoreMonitor, cause};

/// The number of shards that are fenced in one transaction.
const FENCES_MAX: usize = 1_000;

pub(super) fn log_detection() {
    tracing::error!(
        "the database was restored to an earlier point, so later commits are lost; reloading all actors, rebuilding \
         all indexes and marking all projections. See \"Restore the database to an earlier point\" in docs/databases.md"
    );
}

impl StoreMonitor {
    /// Discards everything that is newer than the database, and reopens the store. `has_served` is false if this process
    /// has never used the store.
    pub(super) async fn catch_up(
        &self,
        control: &ControlHandle,
        data: &DataHandle,
        record: &MarkRecord,
        has_served: bool,
    ) -> Result<(), String> {
        self.check_not_a_copy(control).await?;
        let seen = self.state().restored_at;
        // A later `restored_at` than this node knows means that another node has already handled this restore.
        let handled_at = record.restored_at.filter(|at| Some(*at) > seen);
        if has_served || handled_at.is_none() {
            let fences = control.restart_stored_shards().await.map_err(|error| error.message)?;
            let unowned = |(shard, epoch)| ShardClaim { shard, epoch, node: NodeId::ZERO };
            let claims: Vec<ShardClaim> = fences.into_iter().map(unowned).collect();
            for batch in claims.chunks(FENCES_MAX) {
                // A claim is lost only if the row already has a later epoch, which serves the same purpose.
                self.store.current().fence(batch).await.map_err(cause)?;
            }
        }
        match handled_at {
            None => control.rebuild_derived_data().await,
            Some(_) => control.committed_metadata().await.map(drop),
        }
        .map_err(|error| error.message)?;
        let version = control.view().borrow().version;
        data.gateway.router().catalog_reader().wait_for(version).await;
        let earliest = seen.map_or(Millis(0), |seen| seen.plus(1));
        let at = handled_at.unwrap_or_else(|| Millis::now().max(earliest));
        let started = Tick::now();
        let resumed = self.store.current().resume(at).await.map_err(cause)?;
        self.update_lease(started);
        self.save(&resumed).await;
        tracing::info!("the node uses the restored database");
        Ok(())
    }

    /// Fails if another node keeps advancing its mark somewhere else. This node's database is then an outdated copy, and
    /// using it would split the cluster's data. After a real restore, no node can advance its mark outside this database.
    async fn check_not_a_copy(&self, control: &ControlHandle) -> Result<(), String> {
        let before = self.missing_marks(control).await?;
        if before.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(2 * CHECK_INTERVAL).await;
        let after = self.missing_marks(control).await?;
        match before.iter().find(|(node, mark)| after.get(node).is_some_and(|later| later > mark)) {
            None => Ok(()),
            Some((node, _)) => Err(format!(
                "node {node} still commits to another copy of the database. Give all nodes the same store.url"
            )),
        }
    }

    /// Returns the marks of other nodes that this node's database lacks.
    async fn missing_marks(
        &self,
        control: &ControlHandle,
    ) -> Result<BTreeMap<NodeId, u64>, String> {
        let mut missing = BTreeMap::new();
        for (node, mark) in control.marks_of_peers().await {
            if self.store.current().read_mark(node).await.map_err(cause)?.mark < mark {
                missing.insert(node, mark);
            }
        }
        Ok(missing)
    }
}
