//! Routes the events of one partition, and commits them to its cursor as fast as the actors take them.

use std::{sync::Arc, time::Duration};

use callboard_connect_api::{Counts, State};
use callboard_proto::types::v1::ActorId;
use prost::Message as _;
use tokio::time::Instant;

use super::{
    capacity::Capacity,
    target::{Obstacle, Target},
    timing::IDLE_INTERVAL,
};
use crate::{
    actors::{
        cursor::{self, Batch, Committed, Item, ids},
        dead_letter,
    },
    error::Result,
    event::Event,
    routing::{Output, Router, Schemas},
};

/// The largest batch. A turn may have 1,024 side effects and an argument of 1 MiB.
pub(super) const BATCH_ITEMS_MAX: usize = 1_000;
const BATCH_BYTES_MAX: usize = 1_000_000;
/// How long a full outbox counts as normal flow control. After that, the source is waiting.
const FULL_TIMEOUT: Duration = Duration::from_secs(2);
/// The first delay before a full outbox is measured again.
const FULL_DELAY: Duration = Duration::from_millis(8);
/// How often the outbox is measured for the status.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// How often a failing action is reported.
const FAILURE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Writer {
    pub(super) target: Arc<Target>,
    pub(super) cursor: ActorId,
    partition: u32,
    capacity: Capacity,
    measured_at: Instant,
    full_since: Option<Instant>,
    busiest: String,
    dead_letters_full: bool,
    failure_reported_at: Option<Instant>,
    obstacle: Option<Obstacle>,
    /// True if an event has been stored since the type last had a host.
    has_requested_host: bool,
}

/// Returns how many of the items fit into one batch. A single item always fits.
pub(super) fn batch_length<'a>(items: impl IntoIterator<Item = &'a Item>) -> usize {
    let mut bytes = 0;
    let fitting = items.into_iter().take(BATCH_ITEMS_MAX).take_while(|item| {
        let is_first = bytes == 0;
        bytes += item.encoded_len();
        is_first || bytes <= BATCH_BYTES_MAX
    });
    fitting.count()
}

impl Writer {
    /// Creates the writer for one of a source's `partitions`. `key` is the key of the cursor.
    pub(super) fn new(target: Arc<Target>, key: String, partition: u32, partitions: usize) -> Self {
        Self {
            cursor: cursor::id(&target.task.connector.system, key),
            capacity: Capacity::new(partitions, target.settings.max_pending),
            target,
            partition,
            measured_at: Instant::now(),
            full_since: None,
            busiest: String::new(),
            dead_letters_full: false,
            failure_reported_at: None,
            obstacle: None,
            has_requested_host: false,
        }
    }

    /// Waits briefly for capacity. Returns the number of events to store, or 0 if fetching must
    /// pause. `can_wait` is false if the events would not stay in the broker.
    pub(super) async fn admit(&mut self, can_wait: bool) -> usize {
        let full = self.wait_for_capacity().await.unwrap_or_else(|error| {
            self.target.task.monitor().error(&error.to_string());
            Some(Obstacle::new(State::Failing, error.to_string()))
        });
        let obstacle = self.target.obstacle();
        let lacks_host = obstacle.as_ref().is_some_and(|it| it.can_store);
        let is_idle = self.capacity.pending == 0;
        self.has_requested_host &= lacks_host && !is_idle;
        let admitted = if full.is_some() || (obstacle.is_some() && !lacks_host) {
            0
        } else if lacks_host && can_wait {
            // An autoscaler starts a host only for work that the node knows of, so the first event leaves the broker.
            usize::from(!self.has_requested_host)
        } else {
            self.capacity.free.try_into().unwrap_or(BATCH_ITEMS_MAX)
        };
        // A type that was scaled to zero is no problem until an event waits for it.
        self.obstacle = obstacle.filter(|_| !(lacks_host && is_idle)).or(full);
        if self.dead_letters_full && !self.target.task.connector.paused {
            // Other events continue, until the failed ones have filled the outbox.
            let cause = "too many dead letters; retry or drop some with `callboard dead-letters`";
            self.obstacle = Some(Obstacle::new(State::Failing, cause.into()));
        }
        admitted
    }

    /// Returns true if [`admit`](Self::admit) has found an obstacle.
    pub(super) fn is_blocked(&self) -> bool {
        self.obstacle.is_some()
    }

    /// Reports the state that [`admit`](Self::admit) has found.
    pub(super) fn report(&self) {
        self.report_or(State::Running, None);
    }

    /// Like [`report`](Self::report), with the state to report if the actors are no obstacle.
    pub(super) fn report_or(&self, state: State, cause: Option<&str>) {
        let (state, cause) =
            self.obstacle.as_ref().map_or((state, cause), |it| (it.state, it.cause.as_deref()));
        self.target.task.monitor().set_partition_state(self.partition, state, cause);
    }

    /// Returns `None` as soon as there is capacity, or an obstacle once there has been none for `FULL_TIMEOUT`.
    async fn wait_for_capacity(&mut self) -> Result<Option<Obstacle>> {
        let is_outdated =
            self.capacity.pending > 0 && self.measured_at.elapsed() > MEASURE_INTERVAL;
        if self.capacity.free == 0 || is_outdated {
            self.measure().await?;
        }
        while self.capacity.free == 0 {
            let waited = self.full_since.get_or_insert_with(Instant::now).elapsed();
            if waited > FULL_TIMEOUT {
                let pending = self.capacity.pending;
                let busiest = &self.busiest;
                let cause = match pending {
                    0 => "the node is still loading the pending events".into(),
                    _ => format!(
                        "the actors are slow or failing: {pending} events are pending, most for {busiest}"
                    ),
                };
                return Ok(Some(Obstacle::new(State::Waiting, cause)));
            }
            tokio::time::sleep((waited / 3).clamp(FULL_DELAY, IDLE_INTERVAL)).await;
            self.measure().await?;
        }
        self.full_since = None;
        Ok(None)
    }

    async fn measure(&mut self) -> Result<()> {
        let task = &self.target.task;
        let outbox = task.process.cluster.outbox(self.cursor.clone()).await?;
        self.capacity.measure(&outbox);
        self.dead_letters_full = outbox.dead_letters_full;
        if !outbox.failing.is_empty()
            && self.failure_reported_at.is_none_or(|time| time.elapsed() > FAILURE_INTERVAL)
        {
            self.failure_reported_at = Some(Instant::now());
            task.monitor().error(&format!(
                "the action failed for {}; see `callboard failures`",
                outbox.failing
            ));
        }
        self.measured_at = Instant::now();
        self.busiest = outbox.busiest;
        task.monitor().set_pending(self.partition, self.capacity.pending);
        Ok(())
    }

    /// Returns the items for an event: none if it is filtered out, and several only for an oversized message of a queue.
    pub(super) fn route(&self, router: &Router, mut event: Event, schemas: &Schemas) -> Vec<Item> {
        let routed = router.route(&mut event, schemas);
        let task = &self.target.task;
        let is_log = task.connector.log.is_some();
        let id = event.id.as_ref().filter(|id| !is_log && !id.is_empty()).cloned();
        let item = |id: Option<String>, output| Item {
            id: id.map(|id| ids::hash(&id).into()).unwrap_or_default(),
            output: Some(output),
        };
        match routed {
            Ok(Some(output)) => vec![item(id, output)],
            Ok(None) => {
                task.monitor().count(Counts { filtered: 1, ..Counts::default() });
                Vec::new()
            }
            Err(rejection) => {
                task.monitor().error(&dead_letter::describe(&task.name, &event, &rejection));
                let calls = dead_letter::calls(&self.cursor, router, event, &rejection, is_log);
                // The parts may be committed separately, so each needs an id of its own. The event's id stays unused
                // unless a retry can deliver the dead letter, so that the producer can send a corrected event.
                let can_retry = calls.iter().all(dead_letter::can_route_again);
                let id_of = |part| {
                    id.clone().map(|id| if can_retry { id } else { format!("{id}\0{part}") })
                };
                calls
                    .into_iter()
                    .enumerate()
                    .map(|(part, call)| item(id_of(part), Output::Call(call)))
                    .collect()
            }
        }
    }

    pub(super) async fn commit(&mut self, batch: &Batch) -> Result<Committed> {
        let task = &self.target.task;
        let reply = task.process.cluster.commit(&self.cursor, batch).await?;
        if !reply.accepted {
            return Ok(reply);
        }
        let mut counts = Counts::default();
        for (position, item) in (0..).zip(&batch.items) {
            match &item.output {
                _ if reply.duplicates.binary_search(&position).is_ok() => counts.duplicates += 1,
                Some(Output::Call(call)) if call.target.as_ref() == Some(&self.cursor) => {
                    counts.dead_letters += 1;
                }
                _ => counts.accepted += 1,
            }
        }
        self.has_requested_host |= counts.accepted > 0;
        self.capacity.add(counts.accepted + counts.dead_letters, batch.encoded_len() as u64);
        task.monitor().set_pending(self.partition, self.capacity.pending);
        task.monitor().count(counts);
        Ok(reply)
    }
}
