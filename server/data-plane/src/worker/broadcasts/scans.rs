//! Drives the broadcast scan of each shard: reads messages and keys, calls the actors, and stores the cursor.
//!
//! A scan's calls are admitted like any other call to this worker, and their results never leave the worker.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use ::metrics::{Counter, counter};
use callboard_statestore::{BroadcastRow, BroadcastStep, CommitResult};
use callboard_types::{ErrorKind, Kind, Retry, Tick, limits, settings::Deliver, shard::key_hash};

use super::writes::{Progress, Write, Writes};
use crate::{
    budget::{Budget, MemoryCategory},
    call::{Call, Lineage, Metadata, Outcome, Payload, ReplyTo, ScanStep, ScanTicket},
    catalog::TypeShard,
    channels::{
        Publication,
        machine_scan::{MessageRow, ScanEffect, Scanner},
        message::subscriptions,
    },
    metrics,
    store::{ReadJob, ScanRead},
    transcode,
    worker::{context::Context, executor::Executor},
    workers::{RoutedCall, ScanPage, ScanReadResult},
};

/// How many times an actor's `init` may fail before the scan skips the actor. No call can run until `init` succeeds.
const INIT_TRIES_MAX: u32 = 8;

/// The scans of all shards of a worker.
#[derive(Debug)]
pub(super) struct Scans {
    shards: BTreeMap<TypeShard, ShardScan>,
    /// The shard of each scanner number. Results carry the number, so results of a forgotten scanner are ignored.
    by_number: HashMap<u64, TypeShard>,
    last_number: u64,
    /// The shards whose scans can make progress.
    ready: BTreeSet<TypeShard>,
    calls_in_flight: usize,
    /// Whether some scan has reached the limit of calls in flight.
    throttled: bool,
    retry_at: Tick,
    done_total: Counter,
    retried_total: Counter,
}

/// The scanner of one shard.
#[derive(Debug)]
struct ShardScan {
    shard: TypeShard,
    number: u64,
    machine: Scanner<Arc<Publication>>,
    /// The ids of undelivered messages that were recorded while this scanner existed.
    recorded: HashSet<String>,
    calls_in_flight: usize,
    template: CallTemplate,
    init_failures: HashMap<u64, u32>,
}

/// The parts that all calls for the current message share.
#[derive(Debug, Default)]
struct CallTemplate {
    /// The subscribed actions, each with its argument and request id.
    actions: Vec<(String, Payload, String)>,
    metadata: Metadata,
    lineage: Option<Box<Lineage>>,
}

impl Scans {
    pub(super) fn new() -> Self {
        Self {
            shards: BTreeMap::new(),
            by_number: HashMap::new(),
            last_number: 0,
            ready: BTreeSet::new(),
            calls_in_flight: 0,
            throttled: false,
            retry_at: Tick::NEVER,
            done_total: counter!(metrics::CHANNEL_DELIVERIES_TOTAL, "end" => "done"),
            retried_total: counter!(metrics::CHANNEL_DELIVERIES_TOTAL, "end" => "again"),
        }
    }

    pub(super) fn next_wake(&self, cx: &Context) -> Tick {
        self.retry_at.minus_millis(cx.round.offset_ms)
    }

    /// Returns true if a scan has work other than waiting for a retry.
    pub(super) fn is_busy(&self) -> bool {
        self.calls_in_flight > 0 || self.shards.values().any(|scan| !scan.machine.waits_for_retry())
    }

    /// Returns true if the shard has as many undelivered messages as it may have.
    pub(super) fn is_full(&self, shard: TypeShard) -> bool {
        self.shards.get(&shard).is_some_and(|scan| {
            scan.recorded.len().max(scan.machine.waiting()) >= limits::BROADCASTS_PER_SHARD_MAX
        })
    }

    /// Reads the undelivered messages of a claimed shard. A type without subscriptions costs no read.
    pub(super) fn open(&mut self, cx: &Context, shard: TypeShard) {
        let Some(actor_type) = cx.shards.actor_type(shard.0) else { return };
        let subscriptions = &actor_type.runtime.definition.settings.subscriptions;
        if subscriptions.iter().any(|it| it.deliver == Deliver::Every) {
            self.forget_if_idle(shard);
            self.start(shard);
        }
    }

    pub(super) fn retry_now(&mut self, type_id: u32) {
        for (shard, scan) in self.shards.range_mut((type_id, 0)..=(type_id, u32::MAX)) {
            scan.machine.retry_now();
            self.ready.insert(*shard);
        }
    }

    pub(super) fn forget(&mut self, shard: TypeShard) {
        if let Some(scan) = self.shards.remove(&shard) {
            self.by_number.remove(&scan.number);
            self.calls_in_flight -= scan.calls_in_flight;
        }
        self.ready.remove(&shard);
    }

    fn forget_if_idle(&mut self, shard: TypeShard) {
        let is_idle = |scan: &ShardScan| scan.machine.is_idle() && scan.calls_in_flight == 0;
        if self.shards.get(&shard).is_some_and(is_idle) {
            self.forget(shard);
        }
    }

    /// Returns the shard's scanner and marks it ready. A new scanner begins by reading the shard's rows.
    fn start(&mut self, shard: TypeShard) -> &mut ShardScan {
        self.ready.insert(shard);
        self.shards.entry(shard).or_insert_with(|| {
            self.last_number += 1;
            self.by_number.insert(self.last_number, shard);
            ShardScan {
                shard,
                number: self.last_number,
                machine: Scanner::new(),
                recorded: HashSet::new(),
                calls_in_flight: 0,
                template: CallTemplate::default(),
                init_failures: HashMap::new(),
            }
        })
    }

    /// Returns the scanner with this number and marks it ready.
    fn wake(&mut self, number: u64) -> Option<&mut ShardScan> {
        let shard = *self.by_number.get(&number)?;
        self.ready.insert(shard);
        self.shards.get_mut(&shard)
    }

    pub(super) fn on_recorded(&mut self, shard: TypeShard, id: String) {
        let scan = self.start(shard);
        scan.recorded.insert(id);
        scan.machine.on_recorded();
    }

    pub(super) fn on_read(&mut self, cx: &Context, read: ScanReadResult) {
        let Some(scan) = self.wake(read.scanner) else { return };
        match read.found {
            ScanPage::Keys(number, keys) => scan.machine.on_keys(number, keys),
            ScanPage::Rows(rows, more) => {
                let Some(actor_type) = cx.shards.actor_type(scan.shard.0) else { return };
                let system = &actor_type.runtime.view.system;
                let last = rows.last().map_or(0, |row| row.sequence);
                let rows = rows.into_iter().filter_map(|row| decode(system, row, &cx.budget));
                scan.machine.on_rows((last, more), rows.collect());
            }
        }
    }

    /// Applies the result of storing a scan's progress. Returns the shard if its scanner still exists.
    pub(super) fn on_progress_written(
        &mut self,
        executor: &mut Executor,
        writes: &mut Writes,
        progress: Progress,
        result: Option<CommitResult>,
    ) -> Option<TypeShard> {
        let scan = self.wake(progress.scanner)?;
        let durable = result == Some(CommitResult::Committed);
        let mut effects = Vec::new();
        if durable || result.is_none() {
            scan.machine.on_written(progress.scan, durable, &mut effects);
        }
        if let Some(id) = progress.completed.filter(|_| durable) {
            scan.recorded.remove(&id);
            scan.init_failures.clear();
        }
        effects.into_iter().for_each(|effect| scan.apply(executor, writes, effect));
        Some(scan.shard)
    }

    /// Advances every ready scan. Returns true if there are local calls to admit in this round.
    pub(super) fn advance(&mut self, executor: &mut Executor, writes: &mut Writes) -> bool {
        self.take_results(&mut executor.cx);
        if executor.cx.round.is_paused() {
            return false;
        }
        let mut deferred = BTreeSet::new();
        while let Some(shard) = self.ready.pop_first() {
            if executor.cx.budget.is_at(limits::MEMORY_STORES_PERCENT) && self.can_defer(shard) {
                deferred.insert(shard);
            } else {
                self.advance_shard(executor, writes, shard);
            }
        }
        self.ready = deferred;
        !executor.cx.out.local_calls.is_empty()
    }

    /// Returns true if the shard has not read its messages yet, and another shard is making progress with its own.
    fn can_defer(&self, shard: TypeShard) -> bool {
        self.shards.get(&shard).is_some_and(|scan| scan.machine.is_unread())
            && self.shards.values().any(|scan| !scan.machine.is_unread())
    }

    fn take_results(&mut self, cx: &mut Context) {
        while let Some((ticket, outcome)) = cx.out.scan_results.pop_front() {
            let mut is_final = is_final(&outcome);
            if let Some(scan) = self.wake(ticket.scanner) {
                if matches!(&outcome, Err(error) if error.kind == ErrorKind::InitFailed) {
                    let failures = scan.init_failures.entry(ticket.step.actor).or_default();
                    *failures += 1;
                    is_final = *failures >= INIT_TRIES_MAX;
                }
                scan.calls_in_flight -= 1;
                scan.machine.on_ended(ticket.step, is_final, cx.round.advanced_now());
                self.calls_in_flight -= 1;
            }
            if is_final { &self.done_total } else { &self.retried_total }.increment(1);
        }
        if self.throttled && self.calls_in_flight < limits::DELIVERIES_IN_FLIGHT_MAX / 2 {
            self.throttled = false;
            self.ready.extend(self.shards.keys());
        }
        if self.retry_at <= cx.round.advanced_now() {
            self.retry_at = Tick::NEVER;
            self.ready.extend(self.shards.keys());
        }
    }

    fn advance_shard(&mut self, executor: &mut Executor, writes: &mut Writes, shard: TypeShard) {
        let Some(scan) = self.shards.get_mut(&shard) else { return };
        let mut effects = Vec::new();
        loop {
            let before = limits::DELIVERIES_IN_FLIGHT_MAX.saturating_sub(self.calls_in_flight);
            let mut capacity = before;
            scan.machine.step(executor.cx.round.advanced_now(), &mut capacity, &mut effects);
            scan.calls_in_flight += before - capacity;
            self.calls_in_flight += before - capacity;
            self.retry_at = self.retry_at.min(scan.machine.retry_at());
            self.throttled |= capacity == 0;
            if effects.is_empty() {
                break;
            }
            effects.drain(..).for_each(|effect| scan.apply(executor, writes, effect));
        }
        self.forget_if_idle(shard);
    }
}

impl ShardScan {
    fn apply(
        &mut self,
        executor: &mut Executor,
        writes: &mut Writes,
        effect: ScanEffect<Arc<Publication>>,
    ) {
        let cx = &mut executor.cx;
        let progress =
            |scan, completed| Write::Progress(Progress { scanner: self.number, scan, completed });
        match effect {
            ScanEffect::Rows(after) => self.read(cx, ScanRead::Rows(after)),
            ScanEffect::Begin(message) => self.begin(cx, &message),
            ScanEffect::Keys(scan, after) => self.read_keys(cx, scan, after),
            ScanEffect::Deliver(position, key, _) => self.call(cx, position, &key),
            ScanEffect::Advance(scan, id, cursor) => {
                let step = BroadcastStep::Advance { cursor };
                writes.submit(cx, self.shard, (id, step), progress(scan, None));
            }
            ScanEffect::Done(scan, id) => {
                let write = progress(scan, Some(id.clone()));
                writes.submit(cx, self.shard, (id, BroadcastStep::Done), write);
            }
            ScanEffect::Confirm(_, keys) => self.confirm(executor, &keys),
        }
    }

    fn read(&self, cx: &mut Context, read: ScanRead) {
        if let Some(shard) = cx.shards.id(self.shard) {
            cx.out.read(ReadJob::Scan { scanner: self.number, shard, read });
        }
    }

    fn read_keys(&mut self, cx: &mut Context, scan: u64, after: String) {
        let actor_type = cx.shards.actor_type(self.shard.0);
        let named_type = actor_type.filter(|it| it.runtime.definition.kind == Kind::Named);
        let Some(name) = named_type.map(|it| it.runtime.view.name.to_string()) else {
            return self.read(cx, ScanRead::Keys(scan, after));
        };
        // A NAMED type has exactly one actor, even if that actor has no row yet.
        self.machine.on_keys(scan, if after < name { vec![name] } else { Vec::new() });
    }

    /// Finds the subscribed actions and converts the message to the argument of each.
    fn begin(&mut self, cx: &Context, message: &Publication) {
        let Some(runtime) = cx.shards.actor_type(self.shard.0).map(|it| &it.runtime) else {
            return;
        };
        let mut actions = Vec::new();
        for subscription in subscriptions(runtime, &message.channel, Deliver::Every) {
            let action = &subscription.action;
            match transcode::to_argument(runtime, action, &message.payload) {
                Ok(argument) => {
                    actions.push((action.clone(), argument, message.request_id(action)));
                }
                Err(error) => {
                    tracing::warn!(system = %runtime.view.system, r#type = %runtime.view.name,
                        channel = %message.channel, id = %message.id, %action, %error,
                        "skipping a channel message that does not match the subscribed action's argument type");
                }
            }
        }
        if message.published_at.plus(limits::DELIVERY_AGE_MAX_MS) < cx.round.wall {
            tracing::warn!(channel = %message.channel, id = %message.id, shard = ?cx.shards.id(self.shard),
                "dropping a channel message that could not be delivered to every actor within the maximum age");
            actions.clear();
        }
        self.machine.on_begun(actions.len());
        let lineage = message.lineage();
        self.template = CallTemplate { actions, metadata: message.metadata_for_actors(), lineage };
    }

    fn call(&self, cx: &mut Context, position: ScanStep, key: &str) {
        let Some(actor_type) = cx.shards.actor_type(self.shard.0) else { return };
        let subscribed = self.template.actions.get(usize::from(position.action));
        let Some((action, argument, request_id)) = subscribed else { return };
        let ticket = ScanTicket { scanner: self.number, step: position };
        let call = Call {
            argument: argument.clone(),
            request_id: request_id.clone(),
            created_at: cx.round.wall,
            metadata: self.template.metadata.clone(),
            lineage: self.template.lineage.clone(),
            delivery: true,
            reply_to: ReplyTo::Scan(Some(Box::new(ticket))),
            ..Call::of(action.as_str())
        };
        cx.out.local_calls.push_back(RoutedCall {
            actor_type: Arc::clone(&actor_type.runtime),
            key: key.to_owned(),
            key_hash: key_hash(key),
            shard: self.shard.1,
            call,
        });
    }

    /// Removes this message's delivery markers from the actors that the stored cursor has passed. The markers are no
    /// longer needed: only this worker delivers the message to those actors, and it will not do so again.
    fn confirm(&self, executor: &mut Executor, keys: &[Arc<str>]) {
        for key in keys {
            let Some(slot) = executor.table.find(self.shard.0, key, key_hash(key)) else {
                continue;
            };
            executor.step_untouched(slot, |activation, env, _| {
                for (_, _, request_id) in &self.template.actions {
                    activation.confirm_delivery(env, request_id);
                }
            });
        }
    }
}

/// Returns true if the call must not be retried.
fn is_final(outcome: &Outcome) -> bool {
    let Err(error) = outcome else { return true };
    // These two errors are retried, because another attempt or another host may succeed.
    let transient = [ErrorKind::RequestExpired, ErrorKind::StateUnreadable];
    error.retry() == Retry::Never && !transient.contains(&error.kind)
}

fn decode(
    system: &Arc<str>,
    row: BroadcastRow,
    budget: &Budget,
) -> Option<MessageRow<Arc<Publication>>> {
    match Publication::decode(system, &row.item) {
        Ok(mut message) => {
            message.payload.data = budget.hold(MemoryCategory::Messages, message.payload.data);
            let BroadcastRow { id, sequence, cursor, .. } = row;
            Some(MessageRow { id, sequence, cursor, message: Arc::new(message) })
        }
        Err(error) => {
            tracing::error!(id = %row.id, row.sequence, %error,
                "failed to decode a recorded channel message; leaving its row in the store");
            None
        }
    }
}
