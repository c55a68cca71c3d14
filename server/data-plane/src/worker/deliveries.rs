//! Connects the delivery state machine to the worker: attempts become calls, results become writes, and outbox scans become
//! reads.
//!
//! An attempt is routed like any other call. Its result returns over a dedicated channel that has capacity for every attempt
//! in flight.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use callboard_proto::{control::v1::GetOutboxResponse, peer::v1::DiscardCallsRequest};
use callboard_statestore::{CommitResult, DeadLetterRow, OutboxDone};
use callboard_types::{
    ActorId, CallError, Durability, Epoch, ErrorKind, Kind, Millis, Tick, limits,
};
use prost::Message as _;
use tokio::sync::mpsc;

use super::{
    claims,
    context::Context,
    skipped_changes::{SkippedChanges, unmarked_projection},
};
use crate::{
    activation::{
        machine::{TurnCall, TurnOutputs},
        named_timers::Timer,
        operate::{cancel_reply, octets},
    },
    activity::Activity,
    call::{DeliveryOutcome, DeliveryWaiter, Reply, ReplyTo},
    catalog::TypeShard,
    convert::actor_id_to_proto,
    deliveries::{
        BroadcastJob, BroadcastQueue, Item,
        confirm::{self, Confirmation},
        dead_letter::DeadLetterBody,
        machine::{
            ATTEMPTS_MAX, Deliveries, Effect, FailedDelivery, Now, OutboxDepth, Page, Waiting,
        },
    },
    ports::Directory,
    store::{OutboxRead, ReadJob, WriteJob},
};

/// The ticket for a row deletion that the state machine does not wait for. Real tickets start at 1.
const NO_TICKET: u64 = 0;

/// Returns the lowest outbox sequence number of an epoch. Each epoch has its own range, so numbers are not reused. This
/// matters because a timer refers to its outbox row by sequence number.
///
/// Returns 0 if the epoch is too high to have a range. Numbering then continues after the shard's last row.
pub(super) fn first_sequence(epoch: Epoch) -> u64 {
    if epoch.0 < 1 << 22 { epoch.0 << 40 } else { 0 }
}

/// Logs a call that has failed permanently and builds its dead letter.
pub(super) fn dead_letter(dead: FailedDelivery, now: Millis) -> DeadLetterRow {
    let FailedDelivery { source, item, due_at, error, attempts, origin } = dead;
    tracing::warn!(%source, %error, attempts, ?origin, "call failed permanently; storing it as a dead letter");
    DeadLetterRow {
        id: crate::call::generate_id(now),
        source,
        payload: DeadLetterBody { item, error, attempts, due_at, origin }.encode(),
        died_at: now,
    }
}

/// A confirmation for an actor of this worker, which the caller applies directly instead of sending a call.
#[derive(Debug)]
pub(super) struct LocalConfirmation {
    pub(super) type_id: u32,
    pub(super) key: Arc<str>,
    pub(super) confirmed: Confirmation,
}

/// Delivers the side effects of a worker's actors.
#[derive(Debug)]
pub(super) struct DeliveryRunner {
    machine: Deliveries,
    results: mpsc::Sender<DeliveryOutcome>,
    broadcasts: Arc<dyn BroadcastQueue>,
    skipped: SkippedChanges,
    /// Operators who are waiting for a cancelled row to be deleted, by the ticket of the deletion.
    cancellations: BTreeMap<u64, ReplyTo>,
    /// The confirmations that the worker has not applied yet.
    pub(super) local_confirmations: Vec<LocalConfirmation>,
    /// A buffer for effects, which is reused between steps to avoid an allocation.
    effects: Vec<Effect>,
}

fn now(cx: &Context) -> Now {
    Now {
        tick: cx.round.advanced_now(),
        wall: cx.round.advanced_wall(),
        offset_ms: cx.round.offset_ms,
    }
}

impl DeliveryRunner {
    /// Creates a runner that may use `memory` bytes. Also returns the channel on which the results of attempts arrive.
    pub(super) fn new(
        broadcasts: Arc<dyn BroadcastQueue>,
        directory: Arc<dyn Directory>,
        memory: u64,
    ) -> (Self, mpsc::Receiver<DeliveryOutcome>) {
        let (results, receiver) = mpsc::channel(ATTEMPTS_MAX);
        let runner = Self {
            machine: Deliveries::with_memory_limit(memory),
            results,
            broadcasts,
            skipped: SkippedChanges::new(directory),
            cancellations: BTreeMap::new(),
            local_confirmations: Vec::new(),
            effects: Vec::new(),
        };
        (runner, receiver)
    }

    /// Returns true if no more side effects can be held in memory.
    pub(super) fn is_full(&self) -> bool {
        self.machine.is_full()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.machine.is_busy()
    }

    pub(super) fn next_wake(&self, cx: &Context) -> Tick {
        let due = self.machine.next_wake(now(cx)).minus_millis(cx.round.offset_ms);
        due.min(self.skipped.next_wake())
    }

    pub(super) fn activity(&self, cx: &Context) -> Activity {
        self.machine.activity(now(cx))
    }

    /// Starts the attempts and reads that are due. Called at the end of each round.
    pub(super) fn advance(&mut self, cx: &mut Context) {
        self.machine.pause(!cx.round.leased);
        for result in self.skipped.take_due(cx.round.now) {
            self.on_attempt_result(cx, result);
        }
        self.step(cx, |machine, now, fx| machine.poll(now, fx));
        if let Some(type_id) = self.machine.dead_letters.begin_count(cx.round.now) {
            match cx.shards.actor_type(type_id) {
                Some(it) => cx.out.read(ReadJob::CountDeadLetters(Arc::clone(&it.runtime.view))),
                None => self.on_dead_letters_counted(cx, type_id, &[]),
            }
        }
    }

    /// Retries waiting deliveries early, because a host of this type has connected.
    pub(super) fn retry_now(&mut self, hosted: &str) {
        self.machine.retry_all(hosted);
    }

    /// Stops starting deliveries of outbox rows, because the node is draining.
    pub(super) fn drain(&mut self) {
        self.machine.shut_down();
    }

    pub(super) fn waiting(&self, cx: &Context) -> Vec<Waiting<'_>> {
        self.machine.waiting(now(cx))
    }

    /// Iterates over the source, due time and item of each side effect that has no outbox row.
    pub(super) fn unstored(&self) -> impl Iterator<Item = (&ActorId, Millis, &Item)> {
        self.machine.unstored()
    }

    /// Deletes those of the named side effects that this worker holds, for a purge.
    pub(super) fn discard(&mut self, cx: &mut Context, calls: &DiscardCallsRequest) {
        let mut rows: BTreeMap<TypeShard, BTreeSet<u64>> = BTreeMap::new();
        for row in &calls.rows {
            rows.entry((row.type_id, row.shard)).or_default().insert(row.sequence);
        }
        for (shard, sequences) in rows {
            // An unclaimed shard cannot delete rows yet. The purge lists them again and retries.
            claims::claim_type(cx, shard.0);
            self.step(cx, |machine, now, fx| machine.discard_rows(shard, &sequences, now, fx));
        }
        let named =
            calls.unstored.iter().filter_map(|it| Some((&*it.request_id, it.actor.as_ref()?)));
        let actors_by_id: BTreeMap<_, _> = named.collect();
        let matches = |source: &ActorId, item: &Item| {
            actors_by_id.get(item.id()).is_some_and(|actor| {
                let is_it = |id: &ActorId| actor_id_to_proto(id) == **actor;
                is_it(source) || matches!(item, Item::Call(call) if is_it(&call.target))
            })
        };
        if !actors_by_id.is_empty() {
            self.step(cx, |machine, now, fx| machine.discard_unstored(matches, now, fx));
        }
    }

    // === shards ===

    /// Starts delivering the outbox rows of a claimed shard. `is_empty` is true if it is known to have none.
    pub(super) fn open(
        &mut self,
        cx: &mut Context,
        shard: TypeShard,
        epoch: Epoch,
        is_empty: bool,
    ) {
        let Some(actor_type) = cx.shards.actor_type(shard.0) else { return };
        let view = &actor_type.runtime.view;
        let names = (Arc::clone(&view.system), Arc::clone(&view.name));
        self.step(cx, |machine, now, fx| match is_empty {
            true => machine.open_empty(shard, epoch, names),
            false => machine.open(shard, epoch, names, now, fx),
        });
    }

    /// Stops delivering the outbox rows of a shard.
    pub(super) fn close(&mut self, shard: TypeShard) {
        self.machine.close(shard);
    }

    /// Reads a shard's outbox again, because a commit with an unknown result may have added rows.
    pub(super) fn reread(&mut self, cx: &mut Context, shard: TypeShard) {
        self.step(cx, |machine, now, fx| machine.reload(shard, now, fx));
    }

    // === effects of activations ===

    /// Adds the side effects of a turn that has committed or needs no commit.
    pub(super) fn add(
        &mut self,
        cx: &mut Context,
        shard: TypeShard,
        source: &ActorId,
        turn: TurnOutputs,
    ) {
        cx.arrivals.one_way += turn.outputs.len();
        self.machine.add_outputs(shard, source, turn.first_sequence, turn.outputs, now(cx));
    }

    /// Replies with the number of an actor's undelivered side effects.
    pub(super) fn count(&self, cx: &mut Context, shard: TypeShard, actor: &ActorId, to: ReplyTo) {
        let OutboxDepth { moving, stalled, busiest, failing, incomplete, dead_letters_full } =
            OutboxDepth::of(&self.machine, shard, &actor.key, now(cx).tick);
        let payload = octets(
            GetOutboxResponse { moving, stalled, busiest, failing, incomplete, dead_letters_full }
                .encode_to_vec(),
        );
        cx.out.reply(to, Ok(Reply { payload, ..Reply::default() }));
    }

    /// Deletes an outbox row for an operator, if the row is not due yet or its call is waiting for a retry.
    pub(super) fn cancel(
        &mut self,
        cx: &mut Context,
        shard: TypeShard,
        sequence: u64,
        due_at: Millis,
        to: ReplyTo,
    ) {
        let mut cancelled = None;
        if !delete_if_not_due(cx, shard, sequence, due_at) {
            self.step(cx, |machine, now, fx| {
                cancelled = machine.cancel_retry(shard, sequence, now, fx);
            });
        }
        let Some((ticket, request_id)) = cancelled else {
            return cx.out.reply(to, Ok(cancel_reply(false)));
        };
        // Log the cancellation. If the reply to the operator is lost, the log is the only evidence that the call was
        // cancelled and not delivered.
        tracing::warn!(request_id, "an operator cancelled a call that was waiting for a retry");
        self.cancellations.insert(ticket, to);
    }

    /// Deletes the outbox row of a timer that was replaced or cancelled.
    pub(super) fn drop_timer(
        &mut self,
        cx: &mut Context,
        shard: TypeShard,
        actor: &ActorId,
        timer: Timer,
    ) {
        if !delete_if_not_due(cx, shard, timer.sequence, timer.due_at) {
            let row = (timer.sequence, |id: &str| timer.is_call(id));
            self.step(cx, |machine, now, fx| machine.drop_timer(shard, actor, row, now, fx));
        }
    }

    // === results ===

    pub(super) fn on_attempt_result(&mut self, cx: &mut Context, result: DeliveryOutcome) {
        if let Err(error) = &result.outcome
            && let Some(attempt) = self.machine.attempt(result.ticket, now(cx))
            && let Some(projection) =
                unmarked_projection(cx.shards.catalog(), attempt.item, error, cx.round.wall)
        {
            return self.skipped.hold(result, projection, cx.round.now);
        }
        self.step(cx, |machine, now, fx| {
            machine.on_result(result.ticket, &result.outcome, now, fx);
        });
    }

    pub(super) fn on_dead_letters_counted(
        &mut self,
        cx: &Context,
        type_id: u32,
        by_shard: &[usize],
    ) {
        self.machine.dead_letters.on_counted(type_id, by_shard, cx.round.now);
    }

    pub(super) fn on_page(&mut self, cx: &mut Context, shard: TypeShard, page: Page) {
        self.step(cx, |machine, now, fx| machine.read(shard, page, now, fx));
    }

    /// Applies the result of deleting an outbox row. `None` means that the result is unknown.
    pub(super) fn on_row_deleted(
        &mut self,
        cx: &mut Context,
        ticket: u64,
        result: Option<CommitResult>,
    ) {
        if let Some(to) = self.cancellations.remove(&ticket) {
            let text = "the store did not confirm the cancellation, which may still take effect; check whether the \
                call is still among the actor's pending calls";
            let outcome =
                matches!(result, Some(CommitResult::Committed)).then(|| cancel_reply(true));
            let unconfirmed = || CallError::new(ErrorKind::StoreUnavailable, text);
            cx.out.reply(to, outcome.ok_or_else(unconfirmed));
        }
        let durable = match result {
            Some(CommitResult::Committed) => Some(()),
            None => None,
            Some(CommitResult::Rejected) => {
                return self
                    .step(cx, |machine, now, fx| machine.on_deletion_rejected(ticket, now, fx));
            }
            // The row is left to the shard's next owner.
            Some(CommitResult::FenceLost { .. } | CommitResult::RevisionMismatch { .. }) => return,
        };
        self.step(cx, |machine, now, fx| machine.on_row_deleted(ticket, durable, now, fx));
    }

    /// Confirms a delivery after its outbox row was deleted, so that the target can remove its delivery marker.
    /// Confirmations for actors on other workers are sent in batches.
    pub(super) fn confirm(&mut self, cx: &Context, target: ActorId, confirmed: Confirmation) {
        let Some(actor_type) = cx.shards.catalog().type_of(&target.system, &target.actor_type)
        else {
            return;
        };
        if actor_type.definition.durability != Durability::Durable {
            // Only durable actors store delivery markers, so there is nothing to confirm.
            return;
        }
        let shard = (actor_type.view.id, actor_type.view.shard_of(&target.key));
        if cx.round.leased && cx.shards.serves(shard) {
            let local = LocalConfirmation { type_id: shard.0, key: target.key, confirmed };
            return self.local_confirmations.push(local);
        }
        self.machine.batch_confirmation(target, confirmed, now(cx));
    }

    /// Runs one step of the state machine and applies its effects.
    fn step(
        &mut self,
        cx: &mut Context,
        step: impl FnOnce(&mut Deliveries, Now, &mut Vec<Effect>),
    ) {
        let mut effects = std::mem::take(&mut self.effects);
        step(&mut self.machine, now(cx), &mut effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Send { ticket } => self.attempt(cx, ticket),
                Effect::Read { place, number, after, until } => {
                    let Some(shard) = cx.shards.id(place) else { continue };
                    cx.out.read(ReadJob::Outbox(OutboxRead { place, shard, number, after, until }));
                }
                Effect::DeleteRow { ticket, place, epoch, sequence, dead } => {
                    let Some(shard) = cx.shards.id(place) else { continue };
                    cx.metrics.delivery_ended(dead.is_some());
                    let dead = dead.map(|dead| dead_letter(*dead, cx.round.advanced_wall()));
                    let deletion = OutboxDone { shard, epoch, sequence, dead_letter: dead };
                    cx.out.write(WriteJob::delivered(ticket, deletion));
                }
                Effect::Confirm { target, confirmed } => self.confirm(cx, target, confirmed),
                Effect::SendConfirmations { target, confirmed } => {
                    let call = confirm::call(confirmed, cx.round.now);
                    cx.route(TurnCall { target, call });
                }
                Effect::Lost { source, id, error } => {
                    cx.metrics.delivery_ended(true);
                    tracing::warn!(%source, id, %error, "failed to deliver an in-memory side effect; dropping it");
                }
            }
        }
        self.effects = effects;
    }

    fn attempt(&mut self, cx: &mut Context, ticket: u64) {
        let waiter = DeliveryWaiter::new(self.results.clone(), ticket);
        let Some(flight) = self.machine.attempt(ticket, now(cx)) else { return };
        match flight.item {
            Item::Call(item) => {
                let to = ReplyTo::Delivery(waiter);
                let mut call = item.attempt(&flight.source, flight.created_at, to);
                call.tries = flight.tries;
                call.after = flight.after;
                let target = item.target.clone();
                // Earlier releases would run a follower even if its predecessor fails.
                if !cx.shards.catalog().view.before_version_14 {
                    call.sequence = flight.sequence;
                    if flight.wants_window {
                        self.machine.allow_window(ticket, window_for(cx, &target));
                    }
                }
                cx.route(TurnCall { target, call });
            }
            Item::Broadcast(message) => self.broadcasts.send(BroadcastJob {
                id: message.id.clone(),
                system: Arc::clone(&flight.source.system),
                channel: message.channel.clone(),
                payload: message.payload.clone(),
                metadata: message.metadata.clone(),
                source: flight.source,
                created_at: message.created_at,
                done: waiter,
            }),
        }
    }
}

/// Returns how many tells may be sent ahead to an actor.
fn window_for(cx: &Context, target: &ActorId) -> usize {
    match cx.shards.catalog().type_of(&target.system, &target.actor_type).map(|it| &it.definition) {
        None => 0,
        // Each call to a pool may reach another instance, and the node runs built-in actions itself.
        Some(definition) if definition.kind == Kind::Pooled || definition.is_built_in() => 0,
        Some(definition) if definition.durability == Durability::Durable => {
            limits::DELIVERY_WINDOW_MAX
        }
        // A window that is sent again should fit into the target's cache of outcomes.
        Some(_) => limits::DELIVERY_WINDOW_MAX / 2,
    }
}

/// Deletes a row that is not due yet, and returns true if it did. The state machine holds only rows that are due.
fn delete_if_not_due(cx: &mut Context, shard: TypeShard, sequence: u64, due_at: Millis) -> bool {
    let Some(id) = cx.shards.id(shard).filter(|_| due_at > cx.round.advanced_wall()) else {
        return false;
    };
    let deletion =
        OutboxDone { shard: id, epoch: cx.shards.epoch(shard), sequence, dead_letter: None };
    cx.out.write(WriteJob::delivered(NO_TICKET, deletion));
    true
}
