//! Deletes the entries of removed indexes, and expired or trimmed log entries and call records.

use std::{sync::Arc, time::Duration};

use callboard_types::{CallError, Tick, TypeView, call_history::stored_type, queries::TypeQueries};
use tokio::time::{Instant, sleep};

use super::{Maintenance, Pace};
use crate::{
    catalog::TypeRuntime,
    queries::{log::oldest_kept, metadata::is_coordinator},
    store::read_error,
};

/// The bounds of the time within which every node has either applied a change or lost its lease.
const PROPAGATION: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(300));
/// Within those bounds, that time is this many times the rest of this node's lease.
const PROPAGATION_LEASES: u32 = 4;
/// The interval between two searches for expired log entries, and the time that one search may spend on a type.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// Waits until this node coordinates types that satisfy a condition, and returns them.
pub(super) async fn coordinated(
    node: &Maintenance,
    wanted: impl Fn(&TypeRuntime) -> bool,
) -> Vec<Arc<TypeRuntime>> {
    let mut reader = node.router.catalog_reader();
    loop {
        let catalog = reader.load_full();
        let types = catalog.types().iter().filter(|actor_type| {
            wanted(actor_type) && is_coordinator(&catalog.view, &actor_type.view)
        });
        let types: Vec<_> = types.cloned().collect();
        if !types.is_empty() {
            return types;
        }
        reader.changed().await;
    }
}

/// Removes indexes in two rounds. The first stops the writes, once no node queries the index. The second deletes the
/// entries, once no node writes them.
pub(super) async fn drop_indexes(node: &Maintenance) {
    loop {
        let types = coordinated(node, |actor_type| !actor_type.queries.dropped.is_empty()).await;
        let is_alone = node.router.catalog().view.nodes.len() == 1;
        let lease = if is_alone {
            Duration::ZERO
        } else {
            node.router.lease().ends_at().duration_after(Tick::now())
        };
        sleep(lease.saturating_mul(PROPAGATION_LEASES).clamp(PROPAGATION.0, PROPAGATION.1)).await;
        for actor_type in types {
            if let Err(error) = drop_round(node, &actor_type).await {
                tracing::warn!(system = %actor_type.view.system, r#type = %actor_type.view.name, %error, "failed to remove an index; retrying");
            }
        }
    }
}

async fn drop_round(node: &Maintenance, actor_type: &TypeRuntime) -> Result<(), CallError> {
    let is_written = |id: &u64| actor_type.queries.indexes.iter().any(|index| index.id == *id);
    let (written, unwritten): (Vec<u64>, Vec<u64>) =
        actor_type.queries.dropped.iter().copied().partition(is_written);
    let mut pace = Pace::new(&node.hints);
    for id in &unwritten {
        while node.store.drop_index(*id).await.map_err(|error| read_error(&error))? {
            pace.pause().await;
        }
    }
    let record = node.metadata.update(actor_type.view.id, |queries| {
        queries.indexes.retain(|index| !written.contains(&index.id));
        queries.dropped.retain(|id| !unwritten.contains(id));
        Ok(())
    });
    record.await
}

/// Returns the stored names of a type's logs that expire, each with its maximum age in milliseconds.
fn expiring_logs(name: &str, queries: &TypeQueries) -> Vec<(String, u64)> {
    let own = (queries.log.max_age_ms > 0).then(|| (name.to_owned(), queries.log.max_age_ms));
    let calls = queries.features.call_history.map(|it| (stored_type(name), it.max_age_ms));
    own.into_iter().chain(calls).collect()
}

pub(super) async fn expire_logs(node: &Maintenance) {
    let logs_of = |it: &TypeRuntime| expiring_logs(&it.view.name, &it.queries);
    loop {
        for actor_type in coordinated(node, |it| !logs_of(it).is_empty()).await {
            for log in logs_of(&actor_type) {
                expire_log(node, &actor_type.view, log).await;
            }
        }
        sleep(EXPIRY_INTERVAL).await;
    }
}

async fn expire_log(node: &Maintenance, view: &TypeView, log: (String, u64)) {
    let started = Instant::now();
    let mut pace = Pace::new(&node.hints);
    // An outdated catalog could have a shorter retention than the current one.
    let is_current = || {
        let catalog = node.router.catalog();
        let queries = catalog.view.queries.get(&view.id);
        node.router.lease().is_valid_for(Tick::now(), catalog.view.version)
            && queries.is_some_and(|now| expiring_logs(&view.name, now).contains(&log))
    };
    let (name, max_age_ms) = &log;
    while started.elapsed() < EXPIRY_INTERVAL && is_current() {
        let before = oldest_kept(*max_age_ms, node.router.clock().advanced_now());
        let has_more = node.store.expire_log(&view.system, name, before).await.inspect_err(|error| {
            tracing::warn!(system = %view.system, r#type = %name, %error, "failed to delete expired log entries");
        });
        if !has_more.unwrap_or(false) {
            break;
        }
        pace.pause().await;
    }
}

/// Deletes the entries of long logs that were deleted or shortened. Their types may be gone, so the leader does this.
pub(super) async fn delete_trimmed_logs(node: &Maintenance) {
    loop {
        sleep(EXPIRY_INTERVAL).await;
        let mut pace = Pace::new(&node.hints);
        while node.router.catalog().view.leader == Some(node.router.node()) {
            let more = node.store.delete_trimmed_logs().await;
            let has_more = more.inspect_err(
                |error| tracing::debug!(%error, "failed to delete trimmed log entries; will retry"),
            );
            if !has_more.unwrap_or(false) {
                break;
            }
            pace.pause().await;
        }
    }
}
