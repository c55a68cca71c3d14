//! Keeps a change from becoming a dead letter until its projection is marked as needing a rebuild.
//!
//! The mark is in the cluster metadata and the dead letter is in the store, so they cannot share a commit. In this order,
//! no crash leaves a projection that lacks a change and does not say so.

use std::{collections::BTreeSet, sync::Arc};

use callboard_types::{CallError, Millis, Tick, limits, queries::TypeQueries};

use crate::{
    activation::changes::generation_of_id,
    call::DeliveryOutcome,
    catalog::{Catalog, TypeRuntime},
    deliveries::{
        Item,
        result::{DeliveryResult, classify},
    },
    derived::SKIPPED_CHANGE,
    ports::Directory,
};

/// The interval between attempts to store a mark, in milliseconds.
const RETRY_MS: u64 = 250;

/// The results of failed attempts that wait for a mark. Each is still in flight for the delivery state machine, which
/// limits their number.
#[derive(Debug)]
pub(super) struct SkippedChanges {
    directory: Arc<dyn Directory>,
    held: Vec<DeliveryOutcome>,
    /// The types whose mark was requested since `retry_at` last passed.
    requested: BTreeSet<u32>,
    retry_at: Tick,
}

impl SkippedChanges {
    pub(super) fn new(directory: Arc<dyn Directory>) -> Self {
        Self { directory, held: Vec::new(), requested: BTreeSet::new(), retry_at: Tick::NEVER }
    }

    pub(super) fn next_wake(&self) -> Tick {
        self.retry_at
    }

    /// Returns the held results once it is time to check them again.
    pub(super) fn take_due(&mut self, now: Tick) -> Vec<DeliveryOutcome> {
        if now < self.retry_at {
            return Vec::new();
        }
        self.retry_at = Tick::NEVER;
        self.requested.clear();
        std::mem::take(&mut self.held)
    }

    /// Holds a result, and requests the mark for its projection.
    pub(super) fn hold(&mut self, result: DeliveryOutcome, projection: &TypeRuntime, now: Tick) {
        self.held.push(result);
        self.retry_at = self.retry_at.min(now.plus_millis(RETRY_MS));
        let type_id = projection.view.id;
        if !self.requested.insert(type_id) {
            return;
        }
        let mut marked = TypeQueries::clone(&projection.queries);
        marked.revision += 1;
        marked.projection.mark_damaged(SKIPPED_CHANGE);
        let directory = Arc::clone(&self.directory);
        tokio::spawn(async move {
            if let Err(error) = directory.set_queries(type_id, marked).await {
                tracing::debug!(%error, "failed to mark a projection that lacks a change; retrying");
            }
        });
    }
}

/// Returns the projection that would lack a change without saying so, if the delivery ended with this error.
pub(super) fn unmarked_projection<'a>(
    catalog: &'a Catalog,
    item: &Item,
    error: &CallError,
    now: Millis,
) -> Option<&'a TypeRuntime> {
    let Item::Call(call) = item else { return None };
    let generation = generation_of_id(&call.request_id)?;
    let target = catalog.type_of(&call.target.system, &call.target.actor_type)?;
    let projection = &target.queries.projection;
    let is_needed = generation == projection.generation
        && projection.feeds.iter().any(|feed| feed.source.action == call.action);
    let is_too_old = call.created_at.plus(limits::DELIVERY_AGE_MAX_MS) < now;
    let may_end = is_too_old || classify(&Err(error.clone())) != DeliveryResult::Again;
    let can_mark = projection.status.damage.is_none() && !catalog.view.before_version_14;
    (is_needed && may_end && can_mark).then_some(target)
}
