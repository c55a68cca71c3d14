//! Fires schedules: makes the calls for due occurrences whose targets this node owns.
//!
//! There is one task per node. It reads due occurrences from the node's replica of the schedules, sends the calls to
//! the workers in batches, and commits their results to the cluster in batches. If this node dies before it reports a
//! firing, the target's next owner fires it again with the same request id. The `machine` module decides which
//! occurrences are fired, retried and forgotten.

mod dead_letters;
mod freshness;
mod machine;

use std::{collections::HashMap, sync::Arc, time::Duration};

use callboard_statestore::StateStore;
use callboard_types::{
    ActorId, CallError, Durability, ErrorKind, Lease, Millis, NodeId, NodeState, Occurrence,
    OccurrenceResult, Tick, host_settings::RetryPolicy,
};
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use self::{
    freshness::Freshness,
    machine::{Assignment, AttemptResult, CompletedFiring, FIRINGS_MAX, Fire, Firings, Now},
};
use crate::{
    activity::Activity,
    call::{Call, DeliveryOutcome, DeliveryWaiter, Metadata, Payload, ReplyTo},
    catalog::Catalog,
    deliveries::{
        confirm::{self, Confirmation},
        result::{self, DeliveryResult},
    },
    metrics,
    ports::Schedules,
    router::Router,
    transcode,
    workers::RoutedCall,
};

/// The metadata key that marks a call as a schedule firing. Its value is the schedule's name.
pub const SCHEDULE_ENTRY: &str = "callboard-schedule";

/// The number of occurrences per read. The task yields between reads.
const PAGE: usize = 256;
/// The maximum number of results per round of the loop.
const ROUND_RESULTS_MAX: usize = 1_024;
/// The maximum number of results per report to the cluster.
const REPORT_MAX: usize = 2_048;
/// The minimum interval between the starts of two passes (scans of all due occurrences), in milliseconds.
const PASS_MS: u64 = 20;
/// The limit on the cost of scanning the due occurrences: scanning uses at most 1/`PASS_SHARE` of the thread's time.
const PASS_SHARE: u64 = 10;
/// The delay before a failed report is retried, in milliseconds.
const REPORT_RETRY_MS: u64 = 100;
/// How long after its due time an occurrence waits for an unknown type or system, in milliseconds. The type may exist
/// and just not be in this node's cluster view yet.
const UNKNOWN_TYPE_TIMEOUT_MS: i64 = 10_000;
/// The maximum sleep before a future occurrence, in milliseconds. It is short because the wall clock may jump.
const SLEEP_MAX_MS: u64 = 500;
/// The maximum number of deliveries per confirmation call.
const CONFIRM_MAX: usize = 256;

/// The queue in which the test clock asks the scheduler for reports.
pub(crate) type ActivityQueries = mpsc::Sender<oneshot::Sender<Activity>>;

type ReportResult = (Vec<OccurrenceResult>, Result<(), CallError>);

/// The firing loop of one node.
pub struct Scheduler {
    router: Router,
    lease: Lease,
    schedules: Arc<dyn Schedules>,
    store: Arc<dyn StateStore>,
    firings: Firings,
    freshness: Freshness,
    waiters: mpsc::Sender<DeliveryOutcome>,
    ends: mpsc::Receiver<DeliveryOutcome>,
    report_after: Tick,
    pass_after: Tick,
    /// The time of the last check for due occurrences.
    checked_at: Millis,
    /// The test clock's offset, which is read once per round. The scheduler's times include it.
    offset_ms: u64,
    activity_queries: (ActivityQueries, mpsc::Receiver<oneshot::Sender<Activity>>),
}

impl std::fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scheduler").finish_non_exhaustive()
    }
}

impl Scheduler {
    /// Creates a scheduler that fires only while the lease is valid.
    #[must_use]
    pub fn new(
        router: Router,
        lease: Lease,
        schedules: Arc<dyn Schedules>,
        store: Arc<dyn StateStore>,
    ) -> Self {
        // The channel has space for the result of every call in flight.
        let (waiters, ends) = mpsc::channel(FIRINGS_MAX);
        Self {
            router,
            lease,
            schedules,
            store,
            firings: Firings::default(),
            freshness: Freshness::new(),
            waiters,
            ends,
            report_after: Tick::default(),
            pass_after: Tick::default(),
            checked_at: Millis::default(),
            offset_ms: 0,
            activity_queries: mpsc::channel(1),
        }
    }

    pub(crate) fn activity_queries(&self) -> ActivityQueries {
        self.activity_queries.0.clone()
    }

    /// Fires due schedules and reports their results. Runs until it is dropped.
    pub async fn run(mut self) {
        let mut changed = self.schedules.changed();
        let mut catalog = self.router.catalog_reader();
        let mut is_watch_open = true;
        let mut reporting: Option<BoxFuture<'static, ReportResult>> = None;
        let mut round = Vec::with_capacity(ROUND_RESULTS_MAX);
        self.firings.request_pass();
        loop {
            let sleep = tokio::time::sleep(self.sleep(reporting.is_some()));
            let reported = async {
                match reporting.as_mut() {
                    Some(reporting) => reporting.await,
                    None => std::future::pending().await,
                }
            };
            let mut activity_query = None;
            tokio::select! {
                _ = self.ends.recv_many(&mut round, ROUND_RESULTS_MAX) => {}
                reported = reported => {
                    reporting = None;
                    self.on_reported(reported).await;
                }
                news = changed.changed(), if is_watch_open => {
                    is_watch_open = news.is_ok();
                    self.firings.request_pass();
                }
                () = self.router.host_arrived().notified() => self.firings.on_host_arrived(),
                () = catalog.changed() => self.firings.request_pass(),
                query = self.activity_queries.1.recv() => {
                    // The report must cover every schedule that exists now.
                    self.firings.request_pass();
                    self.pass_after = Tick::default();
                    activity_query = query;
                }
                () = sleep => {}
            }
            self.offset_ms = self.lease.clock().offset_ms();
            let now = self.now();
            for DeliveryOutcome { ticket, outcome } in round.drain(..) {
                let attempt_result = match result::classify(&outcome) {
                    DeliveryResult::Again if result::lacks_host(&outcome) => AttemptResult::NoHost,
                    DeliveryResult::Again => AttemptResult::Again,
                    DeliveryResult::ByPolicy(policy) => {
                        AttemptResult::Failed(policy, outcome.err())
                    }
                    DeliveryResult::Rejected => {
                        let once = RetryPolicy { attempts_max: 1, ..RetryPolicy::default() };
                        AttemptResult::Failed(once, outcome.err())
                    }
                    DeliveryResult::AgainUntilTimeout => AttemptResult::Unknown(outcome.err()),
                    DeliveryResult::Delivered | DeliveryResult::Dead => {
                        AttemptResult::Completed(outcome.err())
                    }
                };
                metrics::schedule_answered(match &attempt_result {
                    AttemptResult::Again
                    | AttemptResult::NoHost
                    | AttemptResult::Unknown(_)
                    | AttemptResult::Failed(..) => "again",
                    AttemptResult::Completed(None) => "ok",
                    AttemptResult::Completed(Some(_)) => "error",
                });
                self.firings.on_result(now, ticket, attempt_result, jitter(ticket));
            }
            self.fire().await;
            reporting = reporting.or_else(|| self.report_results());
            if let Some(to) = activity_query {
                let _ = to.send(self.activity());
            }
        }
    }

    /// Returns how long the loop can sleep if no event arrives.
    fn sleep(&self, is_reporting: bool) -> Duration {
        let now = self.now();
        let mut wake = Tick::NEVER;
        if self.firings.is_stale() {
            wake = wake.min(self.pass_after);
        }
        if !is_reporting && self.firings.has_results() {
            wake = wake.min(self.report_after);
        }
        wake = wake.min(self.firings.next_pause().max(self.pass_after));
        // Search from the time of the last check, not from now. An occurrence that became due in between would
        // otherwise never wake the loop.
        if let Some(due) = self.schedules.next_due(self.checked_at.min(now.wall)) {
            let millis = u64::try_from(due.0.saturating_sub(now.wall.0)).unwrap_or(0);
            wake = wake.min(now.tick.plus_millis(millis.min(SLEEP_MAX_MS)));
        }
        wake.duration_after(now.tick)
    }

    fn now(&self) -> Now {
        let tick = Tick::now();
        let wall = self.lease.clock().at_after(tick, self.firings.latest().real(self.offset_ms));
        Now { tick: tick.plus_millis(self.offset_ms), wall: wall.advanced(self.offset_ms) }
    }

    fn activity(&self) -> Activity {
        let now = self.now();
        let occurrence = self.schedules.next_due(self.checked_at).map_or(Tick::NEVER, |due| {
            now.tick.plus_millis(u64::try_from(due.0.saturating_sub(now.wall.0)).unwrap_or(0))
        });
        Activity {
            unfinished: self.firings.is_busy().then(|| "a schedule is firing".to_owned()),
            next_due: occurrence.min(self.firings.next_pause()).minus_millis(self.offset_ms),
            progress: self.firings.attempts(),
        }
    }

    // === firing ===

    /// Fires the due occurrences, up to the in-flight limit.
    async fn fire(&mut self) {
        self.checked_at = self.now().wall;
        let is_current = self.freshness.refresh(&*self.schedules, self.checked_at).await;
        let started = self.now();
        let catalog = self.router.catalog_reader().load_full();
        let real_tick = started.tick.minus_millis(self.offset_ms);
        if !is_current || !self.lease.is_valid_for(real_tick, catalog.view.version) {
            // Fire nothing, because the schedules may have changed or other nodes may own the targets by now. A later
            // scan finds the occurrences that were missed.
            self.firings.request_pass();
            self.pass_after = started.tick.plus_millis(PASS_MS);
            return;
        }
        let pauses_end = self.firings.next_pause() <= started.tick;
        let is_pass_due =
            (self.firings.is_stale() || pauses_end) && started.tick >= self.pass_after;
        if is_pass_due && !self.firings.is_pass_unfinished() {
            self.firings.begin_pass(started);
        }
        loop {
            let now = self.now();
            let (after, page_size) = self.firings.next_page(PAGE);
            if page_size == 0 {
                break;
            }
            let mut page = self.schedules.due(after, now.wall, page_size);
            page.retain(|one| self.freshness.covers(one));
            let last = page.len() < page_size;
            let node = self.router.node();
            let is_reporter = reports_failures(&catalog, self.router.node());
            let assign = |one: &Occurrence| assignment(&catalog, node, is_reporter, now.wall, one);
            let fires = self.firings.on_page(now, page, last, assign);
            if !fires.is_empty() {
                self.send(&catalog, fires, now).await;
            }
            if last {
                break;
            }
            tokio::task::yield_now().await;
        }
        if is_pass_due {
            let interval_ms = self.now().tick.micros_since(started.tick) / 1_000 * PASS_SHARE;
            self.pass_after = started.tick.plus_millis(interval_ms.max(PASS_MS));
            metrics::schedule_oldest(self.firings.oldest_ms(started));
        }
    }

    async fn send(&mut self, catalog: &Catalog, fires: Vec<Fire>, now: Now) {
        let mut queues: Vec<Vec<RoutedCall>> = Vec::new();
        queues.resize_with(self.router.queues(), Vec::new);
        for Fire { ticket, occurrence, created_at, tries } in fires {
            metrics::schedule_fired(now.wall.0.saturating_sub(occurrence.at.due.0));
            let target = occurrence.target.clone();
            let waiter = DeliveryWaiter::new(self.waiters.clone(), ticket);
            let created_at = created_at.real(self.offset_ms);
            let mut call = call(occurrence, created_at, ReplyTo::Delivery(waiter));
            call.tries = tries;
            match convert_argument(catalog, &target, call) {
                Ok(call) => self.route(catalog, &target, call, &mut queues),
                Err(refused) => refuse(refused.0, refused.1),
            }
        }
        self.send_all(queues).await;
    }

    /// Adds a call to the queue for its actor, or fails it.
    fn route(
        &self,
        catalog: &Catalog,
        target: &ActorId,
        call: Call,
        queues: &mut [Vec<RoutedCall>],
    ) {
        match route_call(self.router.node(), catalog, target, call) {
            Ok(routed) => queues[self.router.queue_for(&routed)].push(routed),
            Err(refused) => refuse(refused.0, refused.1),
        }
    }

    async fn send_all(&self, queues: Vec<Vec<RoutedCall>>) {
        for (queue, calls) in queues.into_iter().enumerate() {
            if !calls.is_empty() {
                self.router.send(queue, calls).await;
            }
        }
    }

    // === results ===

    /// Starts reporting the next batch of results to the cluster.
    fn report_results(&mut self) -> Option<BoxFuture<'static, ReportResult>> {
        if !self.firings.has_results() || self.now().tick < self.report_after {
            return None;
        }
        let ends = self.firings.take_results(REPORT_MAX);
        let letters =
            dead_letters::for_results(&*self.schedules, &ends, |end| self.firings.due_of(end));
        let schedules = Arc::clone(&self.schedules);
        let store = Arc::clone(&self.store);
        Some(Box::pin(async move {
            // Insert the dead letters first, because committing a schedule's last result deletes the schedule.
            let inserted =
                if letters.is_empty() { Ok(()) } else { store.insert_dead_letters(letters).await };
            let reported = match inserted {
                Ok(()) => schedules.ended(ends.clone()).await,
                Err(error) => Err(CallError::new(ErrorKind::StoreUnavailable, error.to_string())),
            };
            (ends, reported)
        }))
    }

    async fn on_reported(&mut self, (ends, reported): ReportResult) {
        let now = self.now();
        match reported {
            Ok(()) => {
                let completed = self.firings.on_committed(now, &ends);
                self.confirm(completed, Tick::now()).await;
            }
            Err(error) => {
                tracing::warn!(%error, ends = ends.len(), "failed to commit schedule results; retrying");
                self.firings.on_commit_failed(ends);
                self.report_after = now.tick.plus_millis(REPORT_RETRY_MS);
            }
        }
    }

    /// Confirms completed firings to their durable targets, which can then drop the delivery markers.
    async fn confirm(&self, gone: Vec<CompletedFiring>, now: Tick) {
        let catalog = self.router.catalog_reader().load_full();
        let mut by_target: HashMap<ActorId, Vec<Confirmation>> = HashMap::new();
        for CompletedFiring { target, request_id, restamped } in gone {
            let known = catalog.type_of(&target.system, &target.actor_type);
            if known.is_some_and(|known| known.definition.durability == Durability::Durable) {
                let confirmed = Confirmation { request_id, restamped };
                by_target.entry(target).or_default().push(confirmed);
            }
        }
        let mut queues: Vec<Vec<RoutedCall>> = Vec::new();
        queues.resize_with(self.router.queues(), Vec::new);
        for (target, mut confirmed) in by_target {
            while !confirmed.is_empty() {
                let batch = confirmed.drain(..confirmed.len().min(CONFIRM_MAX)).collect();
                self.route(&catalog, &target, confirm::call(batch, now), &mut queues);
            }
        }
        self.send_all(queues).await;
    }
}

/// Derives a pseudo-random number from a ticket, for retry jitter.
fn jitter(ticket: u64) -> u64 {
    ticket.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

/// Returns true if this is the live node with the lowest id. That node reports the error when no node can fire an
/// occurrence, for example because its type does not exist.
fn reports_failures(catalog: &Catalog, node: NodeId) -> bool {
    let up_nodes = catalog.view.nodes.iter().filter(|one| one.state == NodeState::Up);
    up_nodes.map(|one| one.id).min() == Some(node)
}

/// Decides whether this node fires an occurrence. A pool has no single owner, so each of its schedules is assigned to
/// the owner of one instance.
fn assignment(
    catalog: &Catalog,
    node: NodeId,
    is_reporter: bool,
    wall: Millis,
    occurrence: &Occurrence,
) -> Assignment {
    let unfireable =
        |error| if is_reporter { Assignment::Unfireable(error) } else { Assignment::NotMine };
    let actor_type = match catalog.require(&occurrence.target.system, &occurrence.target.actor_type)
    {
        Ok(found) => found,
        Err(_) if wall <= occurrence.at.due.plus(UNKNOWN_TYPE_TIMEOUT_MS) => {
            return Assignment::Unknown;
        }
        Err(error) => return unfireable(error),
    };
    if occurrence.action.starts_with('$') {
        let text =
            "actions that begin with $ are reserved for Callboard; the scheduled call was not made";
        return unfireable(CallError::new(ErrorKind::InvalidArgument, text));
    }
    let view = &actor_type.view;
    let shard = match actor_type.pool() {
        Some(_) => occurrence.at.schedule % view.shards.len() as u64,
        None => u64::from(view.shard_of(&occurrence.target.key)),
    };
    let owner = usize::try_from(shard).ok().and_then(|shard| view.shards.get(shard));
    match owner {
        Some(owner) if owner.node == node && !owner.is_moving() => Assignment::Mine,
        _ => Assignment::NotMine,
    }
}

fn call(occurrence: Occurrence, created_at: Millis, reply_to: ReplyTo) -> Call {
    let request_id = occurrence.request_id();
    let (content_type, type_url, data) = occurrence.argument;
    let mut metadata: Metadata = occurrence.metadata.into_iter().collect();
    metadata.insert(SCHEDULE_ENTRY.to_owned(), occurrence.name.to_string());
    Call {
        argument: Payload { content_type, type_url, data },
        request_id,
        created_at,
        metadata,
        asynchronous: occurrence.accept_only,
        delivery: true,
        reply_to,
        ..Call::of(&*occurrence.action)
    }
}

/// Routes a call to its actor.
fn route_call(
    node: NodeId,
    catalog: &Catalog,
    target: &ActorId,
    call: Call,
) -> Result<RoutedCall, Box<(Call, CallError)>> {
    let actor_type = match catalog.require(&target.system, &target.actor_type) {
        Ok(found) => Arc::clone(found),
        Err(error) => return Err(Box::new((call, error))),
    };
    // A pool chooses the instance, regardless of the actor key in the schedule.
    let key = if actor_type.pool().is_some() { "" } else { &*target.key };
    RoutedCall::route(node, actor_type, key, call)
}

/// Converts a call's JSON argument into the request message of the target's action.
fn convert_argument(
    catalog: &Catalog,
    target: &ActorId,
    mut call: Call,
) -> Result<Call, Box<(Call, CallError)>> {
    let Some(actor_type) = catalog.type_of(&target.system, &target.actor_type) else {
        return Ok(call);
    };
    if transcode::has_content_type(&call.argument.content_type, transcode::JSON) {
        match transcode::to_argument(actor_type, &call.action, &call.argument) {
            Ok(argument) => call.argument = argument,
            Err(error) => return Err(Box::new((call, error))),
        }
        call.from_json = true;
    }
    Ok(call)
}

fn refuse(call: Call, error: CallError) {
    if let ReplyTo::Delivery(waiter) = call.reply_to {
        waiter.answer(Err(error));
    }
}

#[cfg(test)]
mod tests;
