//! Measures how far a projection is behind, from the outbox rows and dead letters of its sources.
//!
//! The store is the only place that has all pending changes, also those of shards that have no owner.

use std::time::Duration;

use callboard_statestore::{Error, StateStore, is_full_page};
use callboard_types::{Millis, TypeView, queries::Source};
use metrics::{Gauge, gauge};
use tokio::time::{sleep, timeout};

use super::{Maintenance, cleanup::coordinated};
use crate::{
    activation::changes::generation_of_id,
    catalog::TypeRuntime,
    deliveries::{Item, dead_letter::DeadLetterBody},
    metrics::PROJECTION_LAG_SECONDS,
};

/// The number of outbox rows per shard, and of dead letters, that a status request reads.
pub(crate) const STATUS_ROWS: usize = 1_000;
/// The number of outbox rows per shard that are read to find the oldest change.
pub(super) const OLDEST_ROWS: usize = 100;
const METRIC_INTERVAL: Duration = Duration::from_secs(10);

/// The unprocessed changes of one source.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    pub(crate) changes: u64,
    pub(super) oldest: Option<Millis>,
    /// True if some rows were not read.
    pub(crate) truncated: bool,
}

impl Lag {
    pub(crate) fn age_ms(&self, now: Millis) -> u64 {
        self.oldest.map_or(0, |oldest| u64::try_from(now.0 - oldest.0).unwrap_or(0))
    }
}

/// Finds the stored changes of one source for one projection.
pub(crate) struct Probe<'a> {
    pub(crate) store: &'a dyn StateStore,
    pub(crate) projection: &'a TypeRuntime,
    pub(crate) source: &'a Source,
    pub(crate) source_type: &'a TypeView,
}

impl Probe<'_> {
    pub(crate) async fn pending(&self, rows_per_shard: usize) -> Result<Lag, Error> {
        let mut lag = Lag::default();
        for number in (0..).take(self.source_type.shards.len()) {
            let shard = self.source_type.shard_id(number);
            let rows = self.store.outbox(&shard, (Millis(0), 0), Millis(0), rows_per_shard).await?;
            lag.truncated |= is_full_page(rows_per_shard, rows.iter().map(|row| row.item.len()));
            rows.iter().for_each(|row| self.count(&row.item, &mut lag));
        }
        Ok(lag)
    }

    pub(crate) async fn dead_letters(&self) -> Result<Lag, Error> {
        let rows = self
            .store
            .dead_letters(&self.source_type.system, &self.source_type.name, "", STATUS_ROWS)
            .await?;
        let truncated = is_full_page(STATUS_ROWS, rows.iter().map(|row| row.payload.len()));
        let mut lag = Lag { truncated, ..Lag::default() };
        let bodies = rows.iter().filter_map(|row| DeadLetterBody::decode(&row.payload).ok());
        bodies.for_each(|body| self.count(&body.item, &mut lag));
        Ok(lag)
    }

    fn count(&self, item: &[u8], lag: &mut Lag) {
        if let Ok(Item::Call(call)) = Item::decode(item)
            && call.target.actor_type == self.projection.view.name
            && call.action == self.source.action
            && generation_of_id(&call.request_id)
                == Some(self.projection.compiled.derivations.generation)
        {
            lag.changes += 1;
            lag.oldest =
                Some(lag.oldest.map_or(call.created_at, |oldest| oldest.min(call.created_at)));
        }
    }
}

/// Updates the metric for the projections that this node coordinates.
pub(super) async fn report(node: &Maintenance) {
    let mut reported: Vec<(u32, Gauge)> = Vec::new();
    loop {
        let projections = coordinated(node, |of| !of.queries.projection.feeds.is_empty());
        let projections = timeout(METRIC_INTERVAL, projections).await.unwrap_or_default();
        let moved =
            reported.drain(..).filter(|(id, _)| projections.iter().all(|of| of.view.id != *id));
        moved.for_each(|(_, metric)| metric.set(0));
        for of in projections {
            let (system, name) = (of.view.system.to_string(), of.view.name.to_string());
            let metric = gauge!(PROJECTION_LAG_SECONDS, "system" => system, "type" => name);
            // The store's own metrics report its failures.
            if let Ok(age_ms) = oldest_age_ms(node, &of).await {
                metric.set(Duration::from_millis(age_ms));
            }
            reported.push((of.view.id, metric));
        }
        sleep(METRIC_INTERVAL).await;
    }
}

async fn oldest_age_ms(node: &Maintenance, projection: &TypeRuntime) -> Result<u64, Error> {
    let (catalog, now, mut age_ms) =
        (node.router.catalog_reader().load_full(), node.router.clock().now(), 0);
    for feed in &projection.queries.projection.feeds {
        let Some(source_type) =
            catalog.view.type_of(&projection.view.system, &feed.source.actor_type)
        else {
            continue;
        };
        let probe = Probe { store: &*node.store, projection, source: &feed.source, source_type };
        age_ms = age_ms.max(probe.pending(OLDEST_ROWS).await?.age_ms(now));
    }
    Ok(age_ms)
}
