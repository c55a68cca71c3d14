//! Fires schedules: makes the calls for due occurrences whose targets this node owns.
//!
//! There is one task per node. It reads due occurrences from the node's replica of the schedules, sends the calls to
//! the workers in batches, and commits their results to the cluster in batches. If this node dies before it reports a
//! firing, the target's next owner fires it again with the same request id. The `machine` module decides which
//! occurrences are fired, retried and forgotten.

mod letters;
mod machine;

use std::{collections::HashMap, sync::Arc, time::Duration};

use callboard_statestore::StateStore;
use callboard_types::{
    ActorId, CallError, Durability, ErrorKind, Lease, Millis, NodeId, NodeState, Occurrence,
    OccurrenceEnd, Tick,
};
use futures::future::BoxFuture;
use tokio::sync::mpsc;

use self::machine::{Ending, FIRINGS_MAX, Fire, Firings, Gone, Now, Place};
use crate::{
    call::{Call, DeliveryEnd, DeliveryWaiter, Metadata, Payload, ReplyTo},
    catalog::Catalog,
    deliveries::{
        confirm::{self, Confirmed},
        verdict::{self, Fate},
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
const ROUND_ENDS: usize = 1_024;
/// The maximum number of results per report to the cluster.
const TELL_MAX: usize = 2_048;
/// The minimum interval between the starts of two passes, in milliseconds.
const PASS_MS: u64 = 20;
/// Passes use at most 1/`PASS_SHARE` of the thread's time.
const PASS_SHARE: u64 = 10;
/// The delay before a failed report is retried, in milliseconds.
const TELL_AGAIN_MS: u64 = 100;
/// How long after its due time an occurrence waits for an unknown type or system, in milliseconds. This node's cluster
/// view may lag.
const UNKNOWN_PATIENCE: i64 = 10_000;
/// The maximum sleep before a future occurrence, in milliseconds. It is short because the wall clock may jump.
const SLEEP_MAX_MS: u64 = 500;
/// The maximum number of deliveries per confirmation call.
const CONFIRM_MAX: usize = 256;

type Told = (Vec<OccurrenceEnd>, Result<(), CallError>);

/// The firing loop of one node.
pub struct Scheduler {
    router: Router,
    lease: Lease,
    schedules: Arc<dyn Schedules>,
    store: Arc<dyn StateStore>,
    firings: Firings,
    waiters: mpsc::Sender<DeliveryEnd>,
    ends: mpsc::Receiver<DeliveryEnd>,
    tell_after: Tick,
    pass_after: Tick,
    /// The time of the last check for due occurrences.
    looked_at: Millis,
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
            waiters,
            ends,
            tell_after: Tick::default(),
            pass_after: Tick::default(),
            looked_at: Millis::default(),
        }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let mut changed = self.schedules.changed();
        let mut catalog = self.router.catalog_reader();
        let mut followed = true;
        let mut telling: Option<BoxFuture<'static, Told>> = None;
        let mut round = Vec::with_capacity(ROUND_ENDS);
        self.firings.look_again();
        loop {
            let sleep = tokio::time::sleep(self.sleep(telling.is_some()));
            let told = async {
                match telling.as_mut() {
                    Some(telling) => telling.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = self.ends.recv_many(&mut round, ROUND_ENDS) => {}
                told = told => {
                    telling = None;
                    self.on_told(told).await;
                }
                news = changed.changed(), if followed => {
                    followed = news.is_ok();
                    self.firings.look_again();
                }
                () = catalog.changed() => self.firings.look_again(),
                () = sleep => {}
            }
            let now = self.now();
            for DeliveryEnd { ticket, outcome } in round.drain(..) {
                let ending = match verdict::of(&outcome) {
                    Fate::Again => Ending::Again,
                    Fate::ByPolicy(policy) => Ending::Failed(policy, outcome.err()),
                    Fate::AgainForAWhile => Ending::Unknown(outcome.err()),
                    Fate::Delivered | Fate::Dead => Ending::Over(outcome.err()),
                };
                metrics::schedule_answered(match &ending {
                    Ending::Again | Ending::Unknown(_) | Ending::Failed(..) => "again",
                    Ending::Over(None) => "ok",
                    Ending::Over(Some(_)) => "error",
                });
                self.firings.answered(now, ticket, ending, spread(ticket));
            }
            self.fire().await;
            telling = telling.or_else(|| self.tell());
        }
    }

    /// Returns how long the loop can sleep if no event arrives.
    fn sleep(&self, is_telling: bool) -> Duration {
        let now = self.now();
        let mut wake = Tick::NEVER;
        if self.firings.is_stale() {
            wake = wake.min(self.pass_after);
        }
        if !is_telling && self.firings.has_ends() {
            wake = wake.min(self.tell_after);
        }
        wake = wake.min(self.firings.next_pause().max(self.pass_after));
        // Start from the last check, because nothing else wakes the loop for occurrences that became due since then.
        if let Some(due) = self.schedules.next_due(self.looked_at.min(now.wall)) {
            let millis = u64::try_from(due.0.saturating_sub(now.wall.0)).unwrap_or(0);
            wake = wake.min(now.tick.plus_millis(millis.min(SLEEP_MAX_MS)));
        }
        wake.duration_after(now.tick)
    }

    fn now(&self) -> Now {
        let tick = Tick::now();
        Now { tick, wall: self.lease.clock().at_after(tick, self.firings.latest()) }
    }

    // === firing ===

    /// Fires the due occurrences, up to the in-flight limit.
    async fn fire(&mut self) {
        let began = self.now();
        self.looked_at = began.wall;
        let catalog = self.router.catalog_reader().load_full();
        if !self.lease.holds_for(began.tick, catalog.view.version) {
            // Other nodes may own the targets by now. A new pass finds the missed occurrences once the lease is back.
            self.firings.look_again();
            self.pass_after = began.tick.plus_millis(PASS_MS);
            return;
        }
        let pauses_end = self.firings.next_pause() <= began.tick;
        let passes = (self.firings.is_stale() || pauses_end) && began.tick >= self.pass_after;
        if passes && !self.firings.is_passing() {
            self.firings.begin_pass(began);
        }
        loop {
            let now = self.now();
            let (after, most) = self.firings.next_page(PAGE);
            if most == 0 {
                break;
            }
            let page = self.schedules.due(after, now.wall, most);
            let last = page.len() < most;
            let (node, speaks) = (self.router.node(), speaks(&catalog, self.router.node()));
            let place = |one: &Occurrence| place(&catalog, node, speaks, now.wall, one);
            let fires = self.firings.walk(now, page, last, place);
            if !fires.is_empty() {
                self.send(&catalog, fires, now).await;
            }
            if last {
                break;
            }
            tokio::task::yield_now().await;
        }
        if passes {
            let took = Tick::now().micros_since(began.tick) / 1_000 * PASS_SHARE;
            self.pass_after = began.tick.plus_millis(took.max(PASS_MS));
            metrics::schedule_oldest(self.firings.oldest_ms(began));
        }
    }

    async fn send(&mut self, catalog: &Catalog, fires: Vec<Fire>, now: Now) {
        let mut queues: Vec<Vec<RoutedCall>> = Vec::new();
        queues.resize_with(self.router.queues(), Vec::new);
        for Fire { ticket, occurrence, created_at, tries } in fires {
            metrics::schedule_fired(now.wall.0.saturating_sub(occurrence.at.due.0));
            let target = occurrence.target.clone();
            let waiter = DeliveryWaiter::new(self.waiters.clone(), ticket);
            let mut call = call(occurrence, created_at, ReplyTo::Delivery(waiter));
            call.tries = tries;
            match fitted(catalog, &target, call) {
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
        match aimed(self.router.node(), catalog, target, call) {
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
    fn tell(&mut self) -> Option<BoxFuture<'static, Told>> {
        if !self.firings.has_ends() || Tick::now() < self.tell_after {
            return None;
        }
        let ends = self.firings.take_ends(TELL_MAX);
        let letters = letters::of(&*self.schedules, &ends, |end| self.firings.due_of(end));
        let (schedules, store) = (Arc::clone(&self.schedules), Arc::clone(&self.store));
        Some(Box::pin(async move {
            // Insert the dead letters first, because committing a schedule's last result deletes the schedule.
            let buried = if letters.is_empty() { Ok(()) } else { store.bury(letters).await };
            let told = match buried {
                Ok(()) => schedules.ended(ends.clone()).await,
                Err(error) => Err(CallError::new(ErrorKind::StoreUnavailable, error.to_string())),
            };
            (ends, told)
        }))
    }

    async fn on_told(&mut self, (ends, told): Told) {
        let now = self.now();
        match told {
            Ok(()) => {
                let gone = self.firings.agreed(now, &ends);
                self.confirm(gone, now.tick).await;
            }
            Err(error) => {
                tracing::warn!(%error, ends = ends.len(), "failed to commit schedule results; retrying");
                self.firings.not_agreed(ends);
                self.tell_after = now.tick.plus_millis(TELL_AGAIN_MS);
            }
        }
    }

    /// Confirms completed firings to their durable targets, which can then drop the delivery markers.
    async fn confirm(&self, gone: Vec<Gone>, now: Tick) {
        let catalog = self.router.catalog_reader().load_full();
        let mut by_target: HashMap<ActorId, Vec<Confirmed>> = HashMap::new();
        for Gone { target, request_id, restamped } in gone {
            let known = catalog.type_of(&target.system, &target.actor_type);
            if known.is_some_and(|known| known.definition.durability == Durability::Durable) {
                let confirmed = Confirmed { request_id, restamped };
                by_target.entry(target).or_default().push(confirmed);
            }
        }
        let mut queues: Vec<Vec<RoutedCall>> = Vec::new();
        queues.resize_with(self.router.queues(), Vec::new);
        for (target, mut confirmed) in by_target {
            while !confirmed.is_empty() {
                let some = confirmed.drain(..confirmed.len().min(CONFIRM_MAX)).collect();
                self.route(&catalog, &target, confirm::call(some, now), &mut queues);
            }
        }
        self.send_all(queues).await;
    }
}

/// Derives a pseudo-random number from a ticket, for retry jitter.
fn spread(ticket: u64) -> u64 {
    ticket.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

/// Returns true if this node reports the failure of occurrences that no node can fire. Only the live node with the
/// lowest id does.
fn speaks(catalog: &Catalog, node: NodeId) -> bool {
    let up = catalog.view.nodes.iter().filter(|one| one.state == NodeState::Up);
    up.map(|one| one.id).min() == Some(node)
}

/// Decides whether this node fires an occurrence. A pool has no single owner, so each of its schedules is assigned to
/// the owner of one instance.
fn place(catalog: &Catalog, node: NodeId, speaks: bool, wall: Millis, one: &Occurrence) -> Place {
    let hopeless = |error| if speaks { Place::Hopeless(error) } else { Place::NotMine };
    let actor_type = match catalog.require(&one.target.system, &one.target.actor_type) {
        Ok(found) => found,
        Err(_) if wall <= one.at.due.plus(UNKNOWN_PATIENCE) => return Place::Unknown,
        Err(error) => return hopeless(error),
    };
    if one.action.starts_with('$') {
        let text = "actions that begin with $ are reserved for Callboard; the occurrence was not fired";
        return hopeless(CallError::new(ErrorKind::InvalidArgument, text));
    }
    let view = &actor_type.view;
    let shard = match actor_type.pool() {
        Some(_) => one.at.schedule % view.shards.len() as u64,
        None => u64::from(view.shard_of(&one.target.key)),
    };
    let owner = usize::try_from(shard).ok().and_then(|shard| view.shards.get(shard));
    match owner {
        Some(owner) if owner.node == node && !owner.is_moving() => Place::Mine,
        _ => Place::NotMine,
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
fn aimed(
    node: NodeId,
    catalog: &Catalog,
    target: &ActorId,
    call: Call,
) -> Result<RoutedCall, Box<(Call, CallError)>> {
    let actor_type = match catalog.require(&target.system, &target.actor_type) {
        Ok(found) => Arc::clone(found),
        Err(error) => return Err(Box::new((call, error))),
    };
    // A pool chooses the instance, regardless of the schedule's key.
    let key = if actor_type.pool().is_some() { "" } else { &*target.key };
    RoutedCall::aim(node, actor_type, key, call)
}

/// Converts a call's JSON argument into the request message of the target's action.
fn fitted(
    catalog: &Catalog,
    target: &ActorId,
    mut call: Call,
) -> Result<Call, Box<(Call, CallError)>> {
    let Some(actor_type) = catalog.type_of(&target.system, &target.actor_type) else {
        return Ok(call);
    };
    if transcode::is(&call.argument.content_type, transcode::JSON) {
        match transcode::heard(actor_type, &call.action, &call.argument) {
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
