//! Periodically refreshes three figures that quotas depend on: the number of calls in the last second, the usage on
//! other nodes, and the amount of stored data.

use std::time::Duration;

use callboard_statestore::{Error, StateStore};
use callboard_types::call_history::stored_type;
use tokio::time::{Instant, MissedTickBehavior};

use super::Inspector;
use crate::{
    catalog::{Catalog, CatalogReader},
    quotas::{RemoteUsage, Usage},
};

/// The number of actors per store read. Other systems' loads wait for at most one such read.
const PAGE: usize = 250;
/// The interval between the starts of two counts of the store.
const COUNT_EVERY: Duration = Duration::from_secs(2);
/// The limit on the cost of counting stored actors: counting uses at most 1/`COUNT_SHARE` of the store reader's time.
const COUNT_SHARE: u32 = 10;

impl Inspector {
    /// Monitors the usage of the systems that have a quota. Runs until it is dropped.
    pub(crate) async fn monitor_usage(self) {
        let catalog = self.router.catalog_reader();
        tokio::join!(monitor_calls(&catalog, &self), monitor_store(&catalog, &*self.store));
    }
}

async fn monitor_calls(catalog: &CatalogReader, inspector: &Inspector) {
    let mut seconds = tokio::time::interval(Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        seconds.tick().await;
        let snapshot = catalog.load_full();
        let mut limited = snapshot.systems().limited().peekable();
        if limited.peek().is_none() {
            continue;
        }
        let others = inspector.remote_usage().await;
        for (system, usage) in limited {
            usage.sample_rate();
            let of_system =
                |others: &RemoteUsage| others.get(&**system).copied().unwrap_or_default();
            usage.set_others(others.as_ref().map(of_system));
        }
    }
}

async fn monitor_store(catalog: &CatalogReader, store: &dyn StateStore) {
    loop {
        let started = Instant::now();
        let snapshot = catalog.load_full();
        for (system, usage) in
            snapshot.systems().limited().filter(|(_, usage)| usage.limits_stored())
        {
            if let Err(error) = count(&snapshot, store, system, usage).await {
                tracing::debug!(%error, %system, "failed to count the system's stored actors");
            }
        }
        drop(snapshot);
        tokio::time::sleep_until(started + COUNT_EVERY).await;
    }
}

/// Counts a system's actors and their bytes, page by page.
async fn count(
    catalog: &Catalog,
    store: &dyn StateStore,
    system: &str,
    usage: &Usage,
) -> Result<(), Error> {
    let baseline = usage.begin_count();
    let mut actors = 0;
    let mut bytes = 0;
    for of_system in catalog.types().iter().filter(|one| *one.view.system == *system) {
        let started = Instant::now();
        let mut log_bytes = store.log_bytes(system, &of_system.view.name).await?;
        if of_system.queries.features.call_history.is_some() {
            log_bytes += store.log_bytes(system, &stored_type(&of_system.view.name)).await?;
        }
        if log_bytes > 0 {
            bytes += log_bytes;
            tokio::time::sleep(started.elapsed() * (COUNT_SHARE - 1)).await;
        }
        let mut after = String::new();
        loop {
            let started = Instant::now();
            let page = store.list(system, &of_system.view.name, "", &after, PAGE).await?;
            actors += page.len() as u64;
            bytes += page.iter().map(|actor| actor.state_bytes).sum::<u64>();
            if of_system.definition.is_workflow() {
                // This column holds the short journals.
                bytes += page.iter().map(|run| run.outcomes_bytes).sum::<u64>();
            }
            let Some(last) = page.last().filter(|_| page.len() == PAGE) else { break };
            after = last.id.key.to_string();
            tokio::time::sleep(started.elapsed() * (COUNT_SHARE - 1)).await;
        }
    }
    usage.set_stored(actors, bytes, baseline);
    Ok(())
}
