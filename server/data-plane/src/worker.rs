//! The shard worker: the only owner of its shards' activations, so the call path needs no locks.
//!
//! A worker runs in rounds. Each round takes a batch of messages from the inbox, passes them to the components, and then
//! sends all output at once. Many turns therefore share a frame, many commits a transaction, and many replies a message. A
//! worker waits only for its inbox and its timers.
//!
//! Each component keeps its state private, and uses only those further down in this table:
//!
//! | component | state |
//! |---|---|
//! | `ownership` | shard moves, low-water marks |
//! | `admission` | calls that have not reached their actor yet |
//! | `dispatch` | activations that are waiting for a host, and the background turns in progress |
//! | `broadcasts` | channel messages that are being recorded or delivered |
//! | `memory` | the memory use that was reported to the budget |
//! | `executor` | activations and their timers |
//! | `backlog` | the index of accepted calls that are only in the store |
//! | `deliveries` | side effects that are being delivered |
//! | `unhosted` | actors whose deliveries wait for a host |
//! | `purged` | actors that were purged recently |
//! | `statistics` | turn counts, failures and traces |
//! | `context` | shared by all: the clocks, the shard index and the send buffer |

mod activity;
mod actor_type;
mod admission;
mod backlog;
mod broadcasts;
mod claims;
mod commits;
mod context;
mod deliveries;
mod demand;
mod dispatch;
mod drain;
mod errors;
mod executor;
mod host_events;
mod index_changes;
mod memory;
mod ownership;
mod purged;
mod round;
mod send_buffer;
mod shards;
mod skipped_changes;
mod statistics;
mod table;
mod ticks;
mod turn_calls;
mod unhosted;

use std::{
    collections::{BTreeMap, HashSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use async_recursion::async_recursion as boxed;
use callboard_statestore::CommitResult;
use callboard_types::{Lease, NodeId, Tick, limits, shard::key_hash};
use tokio::sync::{mpsc, oneshot};

pub(crate) use errors::{lease_lost, shutting_down, too_many_reads};

use crate::{
    activation::machine::TurnCall,
    activity::Activity,
    budget::Budget,
    call::DeliveryOutcome,
    catalog::Catalog,
    deliveries::BroadcastQueue,
    forward::ForwardQueue,
    metrics::WorkerMetrics,
    ports::Directory,
    priority::{Arrivals, NodeArrivals},
    session::SessionLink,
    store::{ReadQueue, WriteJob, WriteQueue},
    workers::{ActorStats, Message, Offered, Workers, WriteKind, WriteResult},
};
use admission::Admission;
use broadcasts::Broadcasts;
use context::Context;
use deliveries::{DeliveryRunner, LocalConfirmation};
use dispatch::Dispatcher;
use executor::Executor;
use memory::MemoryMonitor;
use ownership::{Ownership, ShardUsers};
use round::Round;
use send_buffer::SendBuffer;
use shards::Shards;
use statistics::query::Query;
use ticks::{TICK_MS, Ticks};

/// The most messages that one round takes.
const ROUND_MESSAGES_MAX: usize = 256;
/// The timer resolution in microseconds. Wake-up times are rounded up to it, so that timers close to each other share a
/// round.
const TIMER_GRAIN_US: u64 = 2_000;

/// The dependencies of a worker.
#[derive(Debug)]
pub struct WorkerParts {
    /// The worker's number. It must be below 256, because it forms the lowest byte of each turn id.
    pub number: usize,
    /// This node.
    pub node: NodeId,
    /// The worker's inbox.
    pub inbox: mpsc::Receiver<Message>,
    /// The inboxes of all workers, for calls between actors.
    pub workers: Workers,
    /// The queue of the commit writer.
    pub writes: WriteQueue,
    /// The queue of the store's readers.
    pub reads: ReadQueue,
    /// The queue for local calls whose shard belongs to another node.
    pub forwards: ForwardQueue,
    /// The node's lease.
    pub lease: Lease,
    /// The control plane, which receives reports of released shards and outdated epochs.
    pub directory: Arc<dyn Directory>,
    /// The queue for channel messages that committed turns have published.
    pub broadcasts: Arc<dyn BroadcastQueue>,
    /// The node's memory budget.
    pub budget: Budget,
    /// The new work on all workers, which sets the pace of backlogs.
    pub arrivals: Arc<NodeArrivals>,
    /// The queue for the queries and log reads of turns.
    pub turn_reads: mpsc::Sender<TurnCall>,
}

/// One shard worker. It routes messages to its components and decides the order in which they run.
#[derive(Debug)]
pub struct Worker {
    inbox: mpsc::Receiver<Message>,
    delivery_results: mpsc::Receiver<DeliveryOutcome>,
    executor: Executor,
    ownership: Ownership,
    admission: Admission,
    dispatcher: Dispatcher,
    broadcasts: Broadcasts,
    memory: MemoryMonitor,
    ticks: Ticks,
    /// Notified when a drain has finished.
    drained: Option<oneshot::Sender<()>>,
    /// The test clock's request for a report at the end of this round.
    activity_query: Option<oneshot::Sender<Activity>>,
    /// The barriers to submit after the commits of this round.
    flushes: Vec<WriteJob>,
}

impl Worker {
    /// Creates a worker. It learns the actor types from the first catalog that it receives.
    #[must_use]
    pub fn new(parts: WorkerParts) -> Self {
        let memory = parts.budget.limit() / parts.workers.count() as u64;
        let (deliveries, delivery_results) =
            DeliveryRunner::new(parts.broadcasts, Arc::clone(&parts.directory), memory);
        let cx = Context {
            round: Round::new(parts.lease, parts.directory.store_lease()),
            directory: Arc::clone(&parts.directory),
            shards: Shards::new(parts.number, parts.node, parts.workers),
            out: SendBuffer::new(parts.number, parts.writes, parts.reads, parts.forwards),
            budget: parts.budget,
            metrics: WorkerMetrics::new(parts.number),
            arrivals: Arrivals::default(),
            turn_reads: parts.turn_reads,
        };
        let now = cx.round.now;
        Self {
            inbox: parts.inbox,
            delivery_results,
            executor: Executor::new(cx, deliveries),
            ownership: Ownership::new(parts.directory, now),
            admission: Admission::default(),
            dispatcher: Dispatcher::new(parts.arrivals),
            broadcasts: Broadcasts::new(),
            memory: MemoryMonitor::default(),
            ticks: Ticks::new(now),
            drained: None,
            activity_query: None,
            flushes: Vec::new(),
        }
    }

    /// Runs until all senders of the inbox have been dropped.
    #[boxed]
    pub async fn run(mut self) {
        let mut messages = Vec::with_capacity(ROUND_MESSAGES_MAX);
        let mut results = Vec::new();
        let mut sleep = pin!(tokio::time::sleep(Duration::ZERO));
        let mut wake_at = Tick::default();
        loop {
            // Setting a timer can cost a system call, so an earlier one stays, at the price of an empty round.
            let next_wake = self.next_wake();
            if next_wake < wake_at || sleep.is_elapsed() {
                wake_at = next_wake;
                sleep.set(tokio::time::sleep(wake_at.duration_after(Tick::now())));
            }
            tokio::select! {
                biased;
                taken = self.inbox.recv_many(&mut messages, ROUND_MESSAGES_MAX) => {
                    if taken == 0 {
                        return;
                    }
                }
                _ = self.delivery_results.recv_many(&mut results, ROUND_MESSAGES_MAX) => {}
                () = &mut sleep => {}
            }
            self.begin_round(Tick::now());
            if !messages.is_empty() || !results.is_empty() {
                self.ticks.on_activity();
            }
            messages.drain(..).for_each(|message| self.on_message(message));
            self.on_delivery_results(&mut results);
            self.end_round();
        }
    }

    fn next_wake(&self) -> Tick {
        let timer = self.executor.next_timer();
        let timer = Tick(timer.0.div_ceil(TIMER_GRAIN_US).saturating_mul(TIMER_GRAIN_US));
        let deliveries = self.executor.deliveries.next_wake(&self.executor.cx);
        let polls = self.ownership.next_wake().min(self.broadcasts.next_wake(&self.executor.cx));
        timer
            .min(self.ticks.next_wake())
            .min(polls)
            .min(deliveries)
            .min(self.dispatcher.next_wake())
    }

    fn begin_round(&mut self, now: Tick) {
        self.executor.cx.round.now = now;
        let skipped_ms = self.executor.cx.round.refresh_offset();
        if skipped_ms > 0 {
            self.executor.skip_time(skipped_ms);
        }
        self.check_lease();
    }

    /// Reads the lease, once per round and after each new cluster view. Replies are checked again before they are sent.
    fn check_lease(&mut self) {
        let cx = &mut self.executor.cx;
        if cx.round.refresh(cx.shards.view_version()) {
            self.dispatcher.retry_all(&cx.shards);
            self.admission.on_lease_regained(cx);
        }
    }

    fn on_message(&mut self, message: Message) {
        let Self { executor, admission, dispatcher, broadcasts, .. } = self;
        match message {
            Message::Calls(calls) => admission.on_calls(executor, calls),
            Message::Cancelled(calls) => admission.on_abandoned(calls),
            Message::CallersGone => admission.on_abandoned(HashSet::new()),
            Message::Read { turn_id, bytes } => {
                host_events::on_stream_read(executor, turn_id, bytes);
            }
            Message::Broadcast(published) => broadcasts.on_published(executor, published),

            Message::Offered { session, types } => self.on_offered(&session, &types),
            Message::Results { session, results } => {
                for (turn_id, end) in results {
                    host_events::on_result(executor, &session, turn_id, end);
                }
                dispatcher.retry_types_of(&executor.cx.shards, session.id);
            }
            Message::Yielded { session, messages } => {
                host_events::on_stream_messages(executor, &session, messages);
            }
            Message::SessionCalls { session, calls } => {
                calls.into_iter().for_each(|call| turn_calls::on_call(executor, &session, call));
            }
            Message::WorkflowRequests { session, requests } => {
                turn_calls::on_workflow_requests(executor, session, requests);
            }
            Message::Heartbeat { session, turns } => {
                host_events::on_heartbeat(executor, session, &turns);
            }
            Message::Declined { session, turn_id } => {
                host_events::on_declined(executor, &session, turn_id);
            }
            Message::CreditsChanged => dispatcher.retry_all(&executor.cx.shards),
            Message::SessionClosed(session) => {
                host_events::on_closed(executor, session);
                admission.on_abandoned(HashSet::new());
            }

            Message::Loaded(rows) => commits::on_loaded(executor, rows),
            Message::LookedUp(lookups) => commits::on_looked_up(executor, lookups),
            Message::LogRead(slot, log) => {
                executor.step(slot, |actor, env, fx| actor.on_log(env, log, fx));
            }
            Message::InboxRead { place, epoch, limit, bytes, rows } => {
                let Executor { cx, backlog, .. } = executor;
                if let Some(rows) = backlog.on_page(cx, (place, epoch), (limit, bytes), rows) {
                    admission.on_backlog_page(executor, place, rows);
                    self.read_backlog(false);
                }
            }
            Message::OutboxRead { place, page } => {
                executor.deliveries.on_page(&mut executor.cx, place, page);
            }
            Message::DeadLettersCounted(type_id, by_shard) => {
                executor.deliveries.on_dead_letters_counted(&executor.cx, type_id, &by_shard);
            }
            Message::ScanRead(read) => broadcasts.on_read(&executor.cx, read),
            Message::Claimed { type_id, number, shards } => {
                let (ownership, mut users) = self.ownership();
                ownership.on_claimed(&mut users, (type_id, number), shards);
            }
            Message::WriteResults(results) => self.on_written(results),
            Message::WriterReady => {
                executor.cx.out.retry_writes();
                dispatcher.retry_all(&executor.cx.shards);
            }

            Message::Catalog(catalog) => self.on_catalog(catalog),
            Message::Barrier(to) => drop(to.send(())),
            Message::Flush { type_id, claimed, flushed } => {
                self.flushes.push(WriteJob::barrier(flushed));
                drop(claimed.send(claims::claim_and_list(&mut executor.cx, type_id)));
            }
            Message::Discard { calls, flushed } => {
                executor.deliveries.discard(&mut executor.cx, &calls);
                self.flushes.push(WriteJob::barrier(flushed));
            }
            Message::Activity(to) => self.activity_query = Some(to),
            Message::Inspect { type_id, key, to } => self.inspect(type_id, &key, to),
            Message::StatsQuery { about, from, to } => {
                let busy = executor.busy_slots();
                drop(to.send(self.query().run(&about, from, busy)));
            }
            Message::Demand(to) => drop(to.send(demand::count(executor, admission))),
            Message::LiveTrace(trace) => executor.stats.add_live_trace(trace),
            Message::Sample(sampler) => executor.stats.set_sampler(sampler),
            Message::Drain(to) => self.start_drain(to),
        }
    }

    fn inspect(&self, type_id: u32, key: &str, to: oneshot::Sender<ActorStats>) {
        let stats = self.query().inspect(type_id, key);
        if self.executor.cx.lease_is_valid() {
            drop(to.send(stats));
        }
    }

    fn start_drain(&mut self, drained: oneshot::Sender<()>) {
        self.executor.cx.round.draining = true;
        self.executor.deliveries.drain();
        self.drained = Some(drained);
    }

    fn on_offered(&mut self, session: &Arc<SessionLink>, types: &[Offered]) {
        for offered in types {
            host_events::on_offered(&mut self.executor, session, offered);
            ownership::start_type(&mut self.executor, offered.type_id);
            self.broadcasts.retry_now(offered.type_id);
        }
        self.dispatcher.retry_types_of(&self.executor.cx.shards, session.id);
    }

    fn on_catalog(&mut self, catalog: Arc<Catalog>) {
        self.executor.cx.withhold_unleased_replies();
        let changes = self.executor.cx.shards.update(catalog);
        self.check_lease();
        let (ownership, mut users) = self.ownership();
        ownership.on_catalog(&mut users, changes);
    }

    /// Passes each write result to the component that submitted the write.
    fn on_written(&mut self, results: Vec<WriteResult>) {
        let executor = &mut self.executor;
        let mut fenced = BTreeMap::new();
        for WriteResult { slot, what, result } in results {
            match what {
                WriteKind::Delivered(ticket) => {
                    executor.deliveries.on_row_deleted(&mut executor.cx, ticket, result);
                }
                WriteKind::Broadcast(ticket) => {
                    fenced.extend(self.broadcasts.on_written(executor, ticket, result));
                }
                WriteKind::Turns(_) | WriteKind::Accepted(_) | WriteKind::Snapshot => {
                    commits::on_written(executor, slot, what, result);
                    if let Some(CommitResult::FenceLost { stored }) = result {
                        fenced.extend(executor.table.get(slot).map(|it| (it.shard_key(), stored)));
                    }
                }
            }
        }
        let (ownership, mut users) = self.ownership();
        for (shard, stored) in fenced {
            ownership.on_fence_lost(&mut users, shard, stored);
        }
    }

    /// Applies `results`, together with any further delivery results that are waiting in the channel.
    fn on_delivery_results(&mut self, results: &mut Vec<DeliveryOutcome>) {
        while results.len() < ROUND_MESSAGES_MAX
            && let Ok(result) = self.delivery_results.try_recv()
        {
            results.push(result);
        }
        let Executor { cx, deliveries, .. } = &mut self.executor;
        results.drain(..).for_each(|result| deliveries.on_attempt_result(cx, result));
    }

    fn on_tick(&mut self) {
        let Self { executor, admission, .. } = self;
        admission.on_tick(executor);
        self.ownership.on_tick(executor);
        self.dispatcher.on_tick(executor);
        let calls_held = admission.calls_held(executor);
        executor.cx.metrics.flush(calls_held);
        executor.on_tick();
        self.memory.on_tick(executor, calls_held);
        self.read_backlog(true);
        if self.drained.is_some()
            && drain::advance(&mut self.executor, &mut self.admission)
            && let Some(drained) = self.drained.take()
        {
            let _ = drained.send(());
        }
        if calls_held > 0 || self.has_periodic_work() {
            self.ticks.on_activity();
        }
    }

    fn has_periodic_work(&self) -> bool {
        let Executor { cx, backlog, .. } = &self.executor;
        cx.round.is_paused()
            || !cx.out.is_idle()
            || cx.budget.is_at(limits::MEMORY_IDLE_EVICT_PERCENT)
            || backlog.len() > 0
            || !self.dispatcher.is_empty()
            || self.ownership.is_claiming()
    }

    /// Ends a round: runs the due timers, commits and dispatches the turns of every activation that changed, and sends
    /// the buffered output.
    fn end_round(&mut self) {
        for confirmation in std::mem::take(&mut self.executor.deliveries.local_confirmations) {
            confirm(&mut self.executor, &confirmation);
        }
        self.executor.run_timers();
        if self.ticks.start(self.executor.cx.round.now) {
            self.on_tick();
        }
        let Self { executor, admission, dispatcher, .. } = self;
        admission.drop_abandoned(executor);
        dispatcher.dispatch_interactive(executor);
        // Each step can create work for the others, so repeat until none is left.
        loop {
            executor.deliveries.advance(&mut executor.cx);
            while let Some(routed) = executor.cx.out.local_calls.pop_front() {
                admission.on_call(executor, routed);
            }
            executor.reactivate_residents();
            if self.broadcasts.advance(executor) {
                continue;
            }
            let had_work = executor.finish_touched(|executor, slot| {
                commits::commit(executor, slot);
                dispatcher.dispatch(executor, slot);
            });
            if !had_work && !dispatcher.dispatch_background(executor) {
                break;
            }
            self.ticks.on_activity();
        }
        self.ownership.advance(executor);
        self.flushes.drain(..).for_each(|barrier| executor.cx.out.write(barrier));
        executor.cx.withhold_unleased_replies();
        executor.cx.out.flush();
        if let Some(to) = self.activity_query.take() {
            let _ = to.send(activity::report(executor, admission, &self.broadcasts));
        }
    }

    fn read_backlog(&mut self, trickle: bool) {
        let Executor { cx, backlog, .. } = &mut self.executor;
        backlog.read(cx, trickle, |shard| self.admission.has_parked(shard));
    }

    fn ownership(&mut self) -> (&mut Ownership, ShardUsers<'_>) {
        let Self { ownership, executor, admission, broadcasts, .. } = self;
        (ownership, ShardUsers { executor, admission, broadcasts })
    }

    fn query(&self) -> Query<'_> {
        let Executor { cx, table, backlog, deliveries, stats, .. } = &self.executor;
        Query { cx, table, backlog, deliveries, stats }
    }
}

/// Removes a delivery marker from a local actor. If the actor is not in memory, the marker in its row expires by itself.
fn confirm(executor: &mut Executor, confirmation: &LocalConfirmation) {
    let LocalConfirmation { type_id, key, confirmed } = confirmation;
    if let Some(slot) = executor.table.find(*type_id, key, key_hash(key)) {
        executor.step_untouched(slot, |activation, env, _| activation.confirm(env, confirmed));
    }
}

#[cfg(test)]
mod tests;
