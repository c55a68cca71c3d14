//! The output gate: builds commits for the commit writer, and releases replies and outputs when they are durable.

use callboard_statestore::{ActorCommit, ActorRecord, OutboxInsert};
use callboard_types::{ActorId, Durability, Millis, Tick};

use super::{
    Activation, ActorState, Effect, Env, Phase, QueuedCall, SettledTurn, SnapshotSchedule,
    TurnOutputs, Work, accepted, hand_back::hand_back,
};
use crate::{
    deliveries::{
        CallItem, Item, dead_letter::Origin, machine::FailedDelivery, result::is_delivered,
    },
    derived::Version,
};

/// Turns of one actor that are committed together.
#[derive(Debug)]
pub struct CommitUnit {
    /// The actor's row and the related writes.
    pub commit: ActorCommit,
    /// The number of the last turn in the commit. Pass it to [`Activation::on_committed`].
    pub up_to: u64,
    /// Accepted calls that failed permanently. Their dead letters must be added to the commit.
    pub dead_letters: Vec<FailedDelivery>,
    /// The data that the commit replaces, if it may differ and the type has indexes.
    pub replaced: Option<Box<Version>>,
}

impl SettledTurn {
    /// Returns a dead letter if this is an asynchronous call that failed with an error which its action did not
    /// declare. No caller receives that error, so it must be kept for operators.
    fn dead_letter(&self, target: &ActorId) -> Option<FailedDelivery> {
        let accepted = self.item.sequence.is_some();
        let error = self.outcome.as_ref().err()?;
        // An error that the action declared is a regular result. Any other error would go unnoticed.
        if !accepted || is_delivered(&self.outcome) {
            return None;
        }
        let call = &self.item.call;
        let caller = call.lineage.as_ref().and_then(|lineage| lineage.caller.clone());
        let origin = if caller.is_some() { Origin::Actor } else { Origin::Outside };
        let item = CallItem {
            target: target.clone(),
            action: call.action.clone(),
            argument: call.argument.clone(),
            request_id: call.request_id.clone(),
            created_at: call.created_at,
            metadata: call.metadata.clone(),
            hops: call.hops.as_deref().cloned().unwrap_or_default(),
            chain: Vec::new(),
        };
        Some(FailedDelivery {
            source: caller.unwrap_or_else(|| target.clone()),
            item: Item::Call(Box::new(item)).encode(),
            due_at: Millis(0),
            error: error.clone(),
            attempts: self.item.tried(),
            origin,
        })
    }
}

impl Activation {
    /// Builds one commit from all turns that settled since the last commit. The worker calls this once per batch of
    /// inputs, so that turns that completed together are committed together. Outbox rows take their sequence numbers
    /// from `next_row`.
    pub fn take_commit(
        &mut self,
        env: Env<'_>,
        id: impl FnOnce() -> ActorId,
        shard: u32,
        next_row: &mut u64,
    ) -> Option<CommitUnit> {
        let unsubmitted = || self.unsubmitted();
        let has_cleanup = !self.stale_rows.is_empty() || self.outcomes.is_save_due();
        let is_cleanup_due = has_cleanup && self.phase == Phase::Active;
        if !is_cleanup_due && !self.wants_commit() {
            return None;
        }
        let up_to = unsubmitted().next().map_or(self.submitted_count, |last| last.number);
        let mut inbox_done: Vec<u64> = unsubmitted().filter_map(|s| s.item.sequence).collect();
        let id = id();
        let dead_letter = unsubmitted().filter_map(|settled| settled.dead_letter(&id)).collect();
        inbox_done.extend(std::mem::take(&mut self.stale_rows));
        if self.is_workflow() {
            self.encode_workflow(env);
            self.state.log_mut().keep_inline_if_short();
        }
        let previous = self.state.submit();
        let outbox = self.outbox_rows(next_row);
        self.submitted_count = up_to;
        self.outcomes.timers.submitted(up_to);
        self.outcomes.prune(env.low_water, env.wall);
        if env.definition.durability == Durability::Snapshot {
            // This commit writes the whole state, so no separate snapshot is needed.
            self.snapshot.cancel();
        }
        let (history, history_cutoff) = self.state.take_history(env);
        let may_stay =
            !self.is_deleted() && env.derivations.call_history.is_some_and(|it| !it.payloads);
        let calls = self.state.calls().and_then(|calls| calls.take_changes(&id, may_stay));
        let mut commit = ActorCommit {
            id,
            shard,
            epoch: env.epoch,
            previous,
            record: self.record(env),
            spill: self.outcomes.take_spill(up_to),
            inbox_done,
            outbox,
            // The worker assigns ids to the dead letters and adds them.
            dead_letters: Vec::new(),
            history,
            history_cutoff,
            index: Vec::new(),
            log: Vec::new(),
            log_trim: 0..0,
            calls,
        };
        let replaced = self.state.finish_commit(&mut commit);
        self.outcomes.on_row_submitted();
        Some(CommitUnit { commit, up_to, dead_letters: dead_letter, replaced })
    }

    /// Returns true if a turn that needs a commit has settled since the last commit, or if delivery markers must be
    /// removed from the row.
    #[must_use]
    pub fn wants_commit(&self) -> bool {
        let saves = self.phase == Phase::Active && self.outcomes.is_save_due();
        saves || self.unsubmitted().any(|settled| settled.undurable)
    }

    /// Iterates over the turns that settled since the last commit, newest first.
    fn unsubmitted(&self) -> impl Iterator<Item = &SettledTurn> {
        let settled = self.busy.iter().flat_map(|busy| busy.settled.iter().rev());
        settled.take_while(|settled| settled.number > self.submitted_count)
    }

    /// Builds the outbox rows for the turns that settled since the last commit.
    fn outbox_rows(&mut self, next_row: &mut u64) -> Vec<OutboxInsert> {
        let mut rows = Vec::new();
        let submitted = self.submitted_count;
        let settled = self.busy.iter_mut().flat_map(|busy| busy.settled.iter_mut());
        for turn in settled.filter(|turn| turn.number > submitted && !turn.outputs.is_empty()) {
            turn.first_sequence = *next_row;
            for output in &turn.outputs {
                let due_at = output.due_at;
                let item = output.item.encode();
                self.outcomes.timers.set_sequence(output.item.id(), *next_row);
                rows.push(OutboxInsert { sequence: *next_row, due_at, item });
                *next_row += 1;
            }
        }
        rows
    }

    fn record(&mut self, env: Env<'_>) -> ActorRecord {
        ActorRecord {
            revision: self.state.revision(),
            state: self.state.blob().cloned(),
            tags: self.state.stored_tags(env),
            outcomes: self.outcomes.encode_row_with(&self.state.encode_extension()),
            spilled_until: self.outcomes.spilled_until(),
            updated_at: env.wall,
            deleted: self.is_deleted(),
        }
    }

    /// Builds the commit for a snapshot type if a save is due. If `now` is true, any unsaved change makes a save due.
    pub fn take_snapshot(
        &mut self,
        env: Env<'_>,
        id: impl FnOnce() -> ActorId,
        shard: u32,
        now: bool,
    ) -> Option<ActorCommit> {
        if env.definition.durability != Durability::Snapshot
            || !self.snapshot.try_start(env.now, now)
        {
            return None;
        }
        let previous = self.state.submit();
        Some(ActorCommit::new(id(), shard, env.epoch, previous, self.record(env)))
    }

    /// Records that the save of a snapshot type is durable.
    pub fn on_snapshot_saved(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        self.snapshot.on_saved();
        self.release_if_idle(env, fx);
    }

    /// Returns true if the actor is of a snapshot type and has unsaved state.
    #[must_use]
    pub fn is_dirty(&self) -> bool {
        self.snapshot.is_dirty()
    }

    /// Opens the output gate for all turns up to number `up_to`, which are durable.
    pub fn on_committed(&mut self, env: Env<'_>, up_to: u64, fx: &mut Vec<Effect>) {
        self.outcomes.on_committed(up_to);
        let replaced = self.outcomes.timers.committed(up_to).into_iter();
        fx.extend(replaced.map(Effect::DropTimer));
        let Some(busy) = self.busy.as_mut() else {
            return;
        };
        for settled in busy.settled.iter_mut().take_while(|settled| settled.number <= up_to) {
            // The turn failed before its asynchronous caller was acknowledged. That caller only asked whether the call
            // was accepted, so it receives a success.
            if settled.undurable && settled.item.sequence.is_some() && settled.outcome.is_err() {
                let waiters = settled.item.acceptance.drain(..);
                fx.extend(waiters.map(|(to, _)| Effect::Reply { to, outcome: Ok(accepted(true)) }));
            }
            settled.undurable = false;
        }
        while let Some(busy) = self.busy.as_mut()
            && busy.settled.front().is_some_and(|settled| !settled.undurable)
        {
            let settled = busy.settled.pop_front().expect("the queue is not empty");
            if !settled.outputs.is_empty() {
                let first_sequence = (settled.first_sequence > 0).then_some(settled.first_sequence);
                let outputs = settled.outputs;
                fx.push(Effect::Deliver(Box::new(TurnOutputs { first_sequence, outputs })));
            }
            self.finish(env, settled.item, settled.outcome, fx);
        }
        if let Some(busy) = self.busy.as_mut().filter(|busy| busy.settled.is_empty()) {
            fx.extend(busy.parked.drain(..).map(|call| Effect::Route(Box::new(call))));
        }
        if self.is_workflow() {
            self.release_frames(up_to, fx);
            self.settle_workflow(env, fx);
        }
        self.settle_stream(env, fx);
        self.release_if_idle(env, fx);
    }

    /// Acknowledges an accepted call to its callers, because its inbox row is durable.
    pub fn on_accepted(&mut self, sequence: u64, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut() else {
            return;
        };
        let stays = |item: &QueuedCall| item.moves_to_backlog && item.sequence == Some(sequence);
        if let Some(at) = busy.mailbox.iter().position(stays) {
            let item = busy.mailbox.remove(at).expect("the position is inside the mailbox");
            self.completed.add(item.id_hash);
            return move_to_backlog(item, sequence, fx);
        }
        let Some(item) = busy.items_mut().find(|item| item.sequence == Some(sequence)) else {
            return;
        };
        item.row_durable = true;
        for (to, _) in item.acceptance.drain(..) {
            fx.push(Effect::Reply { to, outcome: Ok(accepted(true)) });
        }
    }

    /// Rewrites an inbox row under a new sequence number when it is unknown whether the first write committed. If both
    /// rows exist, the second is detected as a duplicate on replay.
    ///
    /// The row is not rewritten if the call's turn is already being committed. That commit deletes the old row and
    /// acknowledges the call, and nothing would ever delete a new row.
    pub fn on_acceptance_unknown(&mut self, sequence: u64, next: u64, fx: &mut Vec<Effect>) {
        let submitted = self.submitted_count;
        let Some(busy) = self.busy.as_mut() else {
            return;
        };
        let mut committing = busy.settled.iter().take_while(|turn| turn.number <= submitted);
        if committing.any(|turn| turn.item.sequence == Some(sequence)) {
            return;
        }
        if let Some(item) = busy.items_mut().find(|item| item.sequence == Some(sequence)) {
            item.sequence = Some(next);
            item.row_durable = false;
            item.row_held_back = true;
            item.write_row(fx);
            self.stale_rows.push(sequence);
        }
    }

    /// Resets the activation so that it reloads from the store, after its commits were discarded or their status became
    /// unknown. Every call without a reply returns to the mailbox in its original order, and is checked against the row
    /// once that is loaded.
    pub fn restart(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        self.abandon_run(fx);
        if let Some(busy) = self.busy.as_mut() {
            let retries: Vec<QueuedCall> =
                busy.settled.drain(..).map(|settled| settled.item).collect();
            // Timer turns are not calls, so they are not repeated, whether or not they committed.
            let calls = |item: &QueuedCall| item.work != Work::Init && item.timer.is_none();
            for mut item in retries.into_iter().rev().filter(calls) {
                // The host completed the turn, so the store's failure does not count as an attempt.
                item.attempts = item.attempts.saturating_sub(1);
                item.call.begun = true;
                busy.mailbox.push_front(item);
            }
            busy.reject_followers(fx);
        }
        if let Some(actor) = self.built_in.workflow_mut() {
            actor.load(env.key, None, 0);
            actor.is_reloading = true;
            // The execution's row may not exist. If the stored run is active, it gets a new one.
            self.drop_execution();
        }
        self.phase = Phase::Loading;
        self.state = ActorState::default();
        self.submitted_count = self.settled_count;
        self.outcomes = Default::default();
        self.init.require_again(env);
        self.snapshot = SnapshotSchedule::default();
        self.timers.stop();
    }

    /// If the actor is idle, frees its queues and starts the idle timeout.
    pub(super) fn release_if_idle(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        if self.phase == Phase::Active && !self.is_busy() {
            self.busy = None;
            self.outcomes.shrink();
            self.arm(self.last_used.plus_millis(env.definition.idle_timeout_ms), fx);
        }
    }
}

/// Moves an accepted call to the backlog. Callers that joined it are handed back, so that they wait for its replay.
fn move_to_backlog(mut item: QueuedCall, sequence: u64, fx: &mut Vec<Effect>) {
    for (to, _) in item.acceptance.drain(..) {
        fx.push(Effect::Reply { to, outcome: Ok(accepted(true)) });
    }
    let id_hash = item.id_hash;
    let bytes = item.call.argument.data.len() as u64;
    fx.push(Effect::Backlog { sequence, id_hash, bytes });
    item.row_durable = true;
    hand_back(item, Tick::default(), fx);
}
