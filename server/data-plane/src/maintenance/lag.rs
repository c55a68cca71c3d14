//! Measures how far a projection is behind, from the outbox rows and dead letters of its sources.
//!
//! The store is the only place that has all pending changes, also those of shards that have no owner.

use std::{collections::HashSet, time::Duration};

use callboard_statestore::{Error, OutboxRow, StateStore, is_full_page};
use callboard_types::{Millis, TypeView, queries::Source};
use metrics::{Gauge, gauge};
use tokio::time::{sleep, timeout};

use super::{Maintenance, cleanup::coordinated};
use crate::{
    activation::changes::generation_of_id,
    catalog::{TypeRuntime, upstream},
    deliveries::{CallItem, Item, dead_letter::DeadLetterBody},
    derived::SKIPPED_CHANGE,
    metrics::{PROJECTION_LAG_SECONDS, PROJECTION_NEEDS_REBUILD},
};

/// The number of changes per shard, and of dead letters, that a status request counts.
pub(crate) const STATUS_ROWS: usize = 1_000;
/// The number of changes per shard that are read to find the oldest one.
const OLDEST_ROWS: usize = 100;
/// The number of outbox rows per read.
const PAGE_ROWS: usize = 1_000;
const METRIC_INTERVAL: Duration = Duration::from_secs(10);

/// The unprocessed changes of one source.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    pub(crate) changes: u64,
    pub(super) oldest: Option<Millis>,
    pub(crate) request_ids: HashSet<String>,
    /// True if some rows were not read.
    pub(crate) truncated: bool,
}

impl Lag {
    pub(crate) fn age_ms(&self, now: Millis) -> u64 {
        self.oldest.map_or(0, |oldest| u64::try_from(now.0 - oldest.0).unwrap_or(0))
    }
}

/// How far the outboxes of a source are known to have no awaited change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Positions {
    shard: u32,
    after: u64,
}

/// Finds the stored changes of one source for one projection.
pub(crate) struct Probe<'a> {
    pub(crate) store: &'a dyn StateStore,
    pub(crate) projection: &'a TypeRuntime,
    pub(crate) source: &'a Source,
    pub(crate) source_type: &'a TypeView,
}

impl Probe<'_> {
    /// Counts up to about `changes_per_shard` changes in each shard, however many other rows lie between them.
    pub(crate) async fn pending(&self, changes_per_shard: usize) -> Result<Lag, Error> {
        let mut lag = Lag::default();
        for shard in (0..).take(self.source_type.shards.len()) {
            let enough = lag.changes + changes_per_shard as u64;
            let mut after = Some(0);
            while let Some(from) = after.filter(|_| lag.changes < enough) {
                let (rows, next) = self.read(shard, from).await?;
                rows.iter().for_each(|row| self.count(&row.item, &mut lag));
                after = next;
            }
            lag.truncated |= after.is_some();
        }
        Ok(lag)
    }

    /// Returns true if a change that was created at or before `until` is still pending. Each call continues at the change
    /// that the previous one found, so a wait reads other rows only once.
    pub(super) async fn has_change_until(
        &self,
        until: Millis,
        positions: &mut Positions,
    ) -> Result<bool, Error> {
        let is_awaited =
            |row: &&OutboxRow| self.change(&row.item).is_some_and(|it| it.created_at <= until);
        while (positions.shard as usize) < self.source_type.shards.len() {
            let (rows, next) = self.read(positions.shard, positions.after).await?;
            if let Some(found) = rows.iter().find(is_awaited) {
                positions.after = found.sequence - 1;
                return Ok(true);
            }
            *positions = match next {
                Some(after) => Positions { after, ..*positions },
                None => Positions { shard: positions.shard + 1, after: 0 },
            };
        }
        Ok(false)
    }

    /// Reads a page of the rows without a delay. Also returns where the next page begins, if there may be one.
    async fn read(&self, shard: u32, after: u64) -> Result<(Vec<OutboxRow>, Option<u64>), Error> {
        let shard = self.source_type.shard_id(shard);
        let rows = self.store.outbox(&shard, (Millis(0), after), Millis(0), PAGE_ROWS).await?;
        let is_full = is_full_page(PAGE_ROWS, rows.iter().map(|row| row.item.len()));
        let next = rows.last().filter(|_| is_full).map(|row| row.sequence);
        Ok((rows, next))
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

    /// Decodes a row if it is a change of the projection's current generation.
    fn change(&self, item: &[u8]) -> Option<Box<CallItem>> {
        let Ok(Item::Call(call)) = Item::decode(item) else { return None };
        let is_change = call.target.actor_type == self.projection.view.name
            && call.action == self.source.action
            && generation_of_id(&call.request_id)
                == Some(self.projection.compiled.derivations.generation);
        is_change.then_some(call)
    }

    fn count(&self, item: &[u8], lag: &mut Lag) {
        let Some(call) = self.change(item) else { return };
        lag.changes += 1;
        lag.oldest = Some(lag.oldest.map_or(call.created_at, |oldest| oldest.min(call.created_at)));
        lag.request_ids.insert(call.request_id);
    }
}

/// Updates the metrics for the projections that this node coordinates.
pub(super) async fn report(node: &Maintenance) {
    let mut reported: Vec<(u32, [Gauge; 2])> = Vec::new();
    loop {
        let projections =
            coordinated(node, |actor_type| !actor_type.queries.projection.feeds.is_empty());
        let projections = timeout(METRIC_INTERVAL, projections).await.unwrap_or_default();
        let moved = reported
            .drain(..)
            .filter(|(id, _)| projections.iter().all(|actor_type| actor_type.view.id != *id));
        moved.flat_map(|(_, metrics)| metrics).for_each(|metric| metric.set(0));
        for actor_type in projections {
            let labels = [
                ("system", actor_type.view.system.to_string()),
                ("type", actor_type.view.name.to_string()),
            ];
            let lag = gauge!(PROJECTION_LAG_SECONDS, &labels);
            let needs_rebuild = gauge!(PROJECTION_NEEDS_REBUILD, &labels);
            let cause = upstream::rebuild_cause(&node.router.catalog().view, &actor_type);
            needs_rebuild.set(u8::from(cause.is_some()));
            match inspect(node, &actor_type).await {
                Ok(age_ms) => lag.set(Duration::from_millis(age_ms)),
                // The store's own metrics report its failures.
                Err(_) => lag.set(f64::NAN),
            }
            reported.push((actor_type.view.id, [lag, needs_rebuild]));
        }
        sleep(METRIC_INTERVAL).await;
    }
}

/// Returns the age of the oldest pending change, and marks a projection that has dead letters.
async fn inspect(node: &Maintenance, projection: &TypeRuntime) -> Result<u64, Error> {
    let catalog = node.router.catalog_reader().load_full();
    let now = node.router.clock().now();
    let mut age_ms = 0;
    for feed in &projection.queries.projection.feeds {
        let Some(source_type) =
            catalog.view.type_of(&projection.view.system, &feed.source.actor_type)
        else {
            continue;
        };
        let probe = Probe { store: &*node.store, projection, source: &feed.source, source_type };
        age_ms = age_ms.max(probe.pending(OLDEST_ROWS).await?.age_ms(now));
        // An earlier release of Callboard skipped changes without marking the projection as damaged.
        if projection.queries.projection.status.damage.is_none()
            && probe.dead_letters().await?.changes > 0
        {
            let generation = projection.queries.projection.generation;
            let mark = node.metadata.update(projection.view.id, |queries| {
                if queries.projection.generation == generation && !catalog.view.before_version_14 {
                    queries.projection.mark_damaged(SKIPPED_CHANGE);
                }
                Ok(())
            });
            // The next round tries again.
            let _ = mark.await;
        }
    }
    Ok(age_ms)
}
