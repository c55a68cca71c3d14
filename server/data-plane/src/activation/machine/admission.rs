//! Admits calls to an activation. A call is checked for age, and then joined with a duplicate in flight, completed from
//! a stored outcome, or queued.

use callboard_statestore::ActorRecord;
use callboard_types::{
    CallError, Durability, ErrorKind, Kind, Millis, Tick, TypeDefinition,
    workflows::UNLISTED_ACTIONS,
};

use super::{
    Activation, Effect, Env, Extension, Phase, QueuedCall, Work, accepted, delivery_checks,
    duplicates::{check_age, find_outcome, reply_from_marker, reply_from_outcome},
    fingerprints::{fingerprint_of, is_outcome_of},
    operate, reply_to_all, send_outcome, streams,
};
use crate::{
    activation::{
        operate::AdminOperation,
        outcome::{OutcomeLookup, Outcomes, StoreLookup, StoredOutcome, id_hash},
    },
    call::{Call, ReplyTo},
    deliveries::outcome_call,
};

/// The result of passing a call to the activation.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission {
    /// The call was queued or joined, or its outcome was sent immediately.
    Taken,
    /// The call was rejected without being queued.
    Refused,
}

impl Activation {
    /// Admits a call. A duplicate of a known call receives the stored outcome, or joins the call in flight.
    ///
    /// `sequence` is the inbox sequence number to use if this is an asynchronous call to a durable type. `replayed` is
    /// true if the call already has an inbox row with that number.
    pub fn on_call(
        &mut self,
        env: Env<'_>,
        mut call: Call,
        sequence: u64,
        replayed: bool,
        fx: &mut Vec<Effect>,
    ) -> Admission {
        if self.is_workflow() && replayed {
            self.on_execution_row(env, sequence, fx);
            return Admission::Taken;
        }
        let built_in = self.built_in.work_of(env, &mut call);
        let is_reserved = call.action.starts_with('$') && built_in.is_none();
        if is_reserved && AdminOperation::from_action(&call.action).is_none() {
            return self.on_internal(env, call, fx);
        }
        self.last_used = env.now;
        let Some(work) = built_in.or_else(|| work_of(env.definition, &call)) else {
            let error = unknown_action(env.definition, &call.action);
            if call.delivery {
                self.cache_outcome(env, &call, &Err(error.clone()), fx);
            }
            return refuse(call.reply_to, error, fx);
        };
        if let Err(error) = streams::check_caller(env, &call) {
            return refuse(call.reply_to, error, fx);
        }
        let durable = env.definition.durability == Durability::Durable;
        let keeps_outcome = durable && work.mutates();
        let hash = id_hash(&call.request_id);
        let mut lookup_time = None;
        if keeps_outcome {
            if !replayed && let Err(error) = check_age(env, call.created_at) {
                return refuse(call.reply_to, error, fx);
            }
            if replayed && self.join_row(&call, hash, sequence) {
                return Admission::Taken;
            }
            let Some(unanswered) = self.join(call, hash, fx) else {
                return Admission::Taken;
            };
            match self.reply_if_known(env, unanswered, fx) {
                Some((unknown, ask)) => (call, lookup_time) = (unknown, ask),
                None => {
                    self.stale_rows.extend(replayed.then_some(sequence));
                    return Admission::Taken;
                }
            }
        }
        if call.delivery {
            let checked = delivery_checks::check(self, env, call, (keeps_outcome, work), fx);
            let Some(admitted) = checked else { return Admission::Refused };
            call = admitted;
        }
        let to_backlog = env.use_backlog && keeps_outcome && call.asynchronous;
        let checking = lookup_time.is_some();
        let order = if work == Work::Admin(AdminOperation::Purge) {
            self.cancel_for_purge(fx);
            Ok(false)
        } else if replayed {
            Ok(false)
        } else {
            self.check_capacity_and_order(env, &call, to_backlog, checking)
        };
        let awaits_predecessor = match order.map_err(|error| call.refused_for(error)) {
            Ok(awaits_predecessor) => awaits_predecessor,
            Err(error) => return refuse(call.reply_to, error, fx),
        };
        // Hash the argument only after the checks, because a sender retries a rejected call many times.
        let fingerprint = if keeps_outcome { fingerprint_of(&call) } else { 0 };
        let queued = QueuedCall::new(call, work, env.now);
        let mut item =
            QueuedCall { id_hash: hash, fingerprint, checking, awaits_predecessor, ..queued };
        if replayed {
            item.sequence = Some(sequence);
            item.row_durable = true;
        } else if item.call.asynchronous {
            let hold_back = checking || self.is_loading();
            item.moves_to_backlog = to_backlog;
            accept(&mut item, sequence, keeps_outcome, hold_back, fx);
        }
        if let Some(created_at) = lookup_time {
            fx.push(Effect::LookUp { request_id: item.call.request_id.clone(), created_at });
        }
        self.append_to_mailbox(item, fx);
        Admission::Taken
    }

    fn append_to_mailbox(&mut self, mut item: QueuedCall, fx: &mut Vec<Effect>) {
        if item.call.delivery {
            item.link_waiters = self.take_waiters_for(&item.call);
        }
        self.arm(item.next_deadline(), fx);
        if item.awaits_predecessor {
            return self.busy_mut().followers.hold(item, fx);
        }
        self.busy_mut().mailbox.push_back(item);
    }

    /// Checks that the mailbox has capacity for a call, and that the call would not overtake its predecessor. Returns true
    /// if the call is a follower that must wait outside the mailbox.
    fn check_capacity_and_order(
        &mut self,
        env: Env<'_>,
        call: &Call,
        stays: bool,
        checking: bool,
    ) -> Result<bool, CallError> {
        let after = call.after;
        let needs_store = checking || self.is_loading();
        if call.is_follower() && delivery_checks::must_wait(self, after, needs_store)? {
            return Ok(true);
        }
        let limit = env.definition.mailbox_limit as usize;
        let depth = self.depth() + env.backlog_len;
        if depth >= limit
            && depth - self.busy.as_ref().map_or(0, |it| it.followers_in_run()) >= limit
        {
            return Err(mailbox_full(env.definition));
        }
        if after == 0 || call.is_follower() || self.completed.contains(after) {
            return Ok(false);
        }
        let busy_items = self.busy.as_mut().map(|busy| busy.items_mut().rev());
        // Check that the predecessor will run first. It will not if it moves to the backlog while this call stays in
        // the mailbox.
        let runs_first =
            |item: &mut QueuedCall| item.id_hash == after && (stays || !item.moves_to_backlog);
        if busy_items.is_some_and(|mut items| items.any(runs_first)) {
            return Ok(false);
        }
        let text = "this call must run after an earlier call that the actor has not accepted; this call was not run. \
            Retry it once the earlier call has completed";
        Err(CallError::new(ErrorKind::OutOfOrder, text))
    }

    /// Joins a call with a duplicate that is in flight. Returns the call if there is no such duplicate.
    fn join(&mut self, call: Call, hash: u64, fx: &mut Vec<Effect>) -> Option<Call> {
        let Some(busy) = self.busy.as_mut() else {
            return Some(call);
        };
        let is_duplicate = |item: &&mut QueuedCall| {
            item.id_hash == hash && item.call.request_id == call.request_id && item.fingerprint != 0
        };
        let Some(item) = busy.all_mut().find(|item| is_duplicate(item)) else {
            return Some(call);
        };
        if item.fingerprint != fingerprint_of(&call) {
            refuse(call.reply_to, CallError::id_reused(&call.request_id), fx);
            return None;
        }
        item.call.begun |= call.begun;
        self.outcomes.on_repeated(&call.request_id);
        if !call.asynchronous {
            item.joined.push((call.reply_to, call.deadline));
            self.arm(call.deadline, fx);
        } else if item.row_durable {
            fx.push(Effect::Reply { to: call.reply_to, outcome: Ok(accepted(true)) });
        } else if item.sequence.is_some() {
            item.acceptance.push((call.reply_to, call.deadline));
            self.arm(call.deadline, fx);
        } else {
            item.joined.push((call.reply_to, call.deadline));
            self.arm(call.deadline, fx);
        }
        None
    }

    /// Matches a replayed inbox row with a call in flight. Returns false if there is no match, so the replayed call
    /// must run.
    fn join_row(&mut self, call: &Call, hash: u64, sequence: u64) -> bool {
        let Some(busy) = self.busy.as_mut() else { return false };
        let same = |item: &QueuedCall| {
            item.id_hash == hash && item.call.request_id == call.request_id && item.fingerprint != 0
        };
        if busy.settled.iter().any(|turn| same(&turn.item) && turn.item.sequence != Some(sequence))
        {
            // The call's outcome is being committed. That commit or a later one deletes the inbox row.
            self.stale_rows.push(sequence);
            return true;
        }
        let Some(item) = busy.items_mut().find(|item| same(item)) else { return false };
        match item.sequence {
            Some(known) if known == sequence => {}
            // A second row of the same accepted call.
            Some(_) => self.stale_rows.push(sequence),
            None => {
                // Callers already wait for the call. Because it has an inbox row, it must run even if they time out.
                let waiter = std::mem::replace(&mut item.call.reply_to, ReplyTo::Discard);
                let deadline = std::mem::replace(&mut item.call.deadline, Tick::NEVER);
                item.joined.push((waiter, deadline));
                item.call.asynchronous = true;
                item.sequence = Some(sequence);
                item.row_durable = true;
            }
        }
        true
    }

    /// Replies to a call whose outcome is known. Otherwise returns the call, with the creation time to look up in the
    /// store if a lookup is needed.
    fn reply_if_known(
        &mut self,
        env: Env<'_>,
        call: Call,
        fx: &mut Vec<Effect>,
    ) -> Option<(Call, Option<Millis>)> {
        if self.is_loading() {
            // `on_loaded` checks the call again once the row is loaded.
            return Some((call, None));
        }
        match find_outcome(&mut self.outcomes, &call, env) {
            None => {
                refuse(call.reply_to, delivery_checks::superseded(), fx);
                None
            }
            Some(OutcomeLookup::New) => Some((call, None)),
            Some(OutcomeLookup::AskStore(created_at)) => Some((call, Some(created_at))),
            Some(OutcomeLookup::Marked(mark)) => {
                self.completed.add(id_hash(&call.request_id));
                reply_from_marker(mark, call, fx);
                None
            }
            Some(OutcomeLookup::InMemory(found)) => {
                self.completed.add(id_hash(&call.request_id));
                reply_from_outcome(&found, call, fx);
                self.outcomes.renew(&found, env.wall);
                None
            }
        }
    }

    /// Initialises the activation from its row, and checks the waiting calls against the stored outcomes.
    ///
    /// # Errors
    /// Returns the decoder's error message if the row cannot be decoded. The activation must not be used after that.
    pub fn on_loaded(
        &mut self,
        env: Env<'_>,
        record: Option<ActorRecord>,
        fx: &mut Vec<Effect>,
    ) -> Result<(), String> {
        let record = record.unwrap_or_default();
        let (outcomes, rest) = Outcomes::load_front(&record.outcomes, record.spilled_until)?;
        let extension = Extension::load(rest)?;
        self.outcomes = outcomes;
        self.state.load(record, extension);
        self.phase = Phase::Active;
        self.last_used = env.now;
        let waiting = self.busy.as_mut().map(|busy| std::mem::take(&mut busy.mailbox));
        for mut item in waiting.into_iter().flatten() {
            item.checking = false;
            if item.fingerprint != 0 {
                let Some(lookup) = find_outcome(&mut self.outcomes, &item.call, env) else {
                    reply_to_all(item, Err(delivery_checks::superseded()), fx);
                    continue;
                };
                match lookup {
                    OutcomeLookup::New => item.write_row(fx),
                    OutcomeLookup::AskStore(created_at) => {
                        item.checking = true;
                        let request_id = item.call.request_id.clone();
                        fx.push(Effect::LookUp { request_id, created_at });
                    }
                    OutcomeLookup::InMemory(found) => {
                        self.reply_to_duplicate(item, &found, fx);
                        self.outcomes.renew(&found, env.wall);
                        continue;
                    }
                    OutcomeLookup::Marked(mark) => {
                        let ran = StoredOutcome::from_marker(&item.call.request_id, mark);
                        for (to, deadline) in std::mem::take(&mut item.link_waiters) {
                            // The delivery marker only proves that the call ran. The outcome has to come from the
                            // store.
                            let asks = outcome_call(to, deadline, ran.request_id.clone());
                            self.keep_waiting(asks, false, fx);
                        }
                        self.reply_to_duplicate(item, &ran, fx);
                        continue;
                    }
                }
            }
            self.busy_mut().mailbox.push_back(item);
        }
        self.retry_outcome_requests(env, fx);
        self.load_workflow(env, fx);
        self.load_stream();
        self.deactivate_after_bulk(env);
        self.settle_in_memory(env, fx);
        self.arm(env.now.plus_millis(env.definition.idle_timeout_ms), fx);
        Ok(())
    }

    /// Handles the result of an [`Effect::LookUp`]. An error means that the stored outcomes cannot be decoded.
    pub fn on_looked_up(
        &mut self,
        env: Env<'_>,
        request_id: &str,
        lookup: Result<StoreLookup, String>,
        fx: &mut Vec<Effect>,
    ) {
        let outcome = lookup.map(|StoreLookup { found, spilled }| {
            if let Some(ids) = spilled {
                let mut waiting = self.busy.iter().flat_map(|busy| &busy.mailbox);
                self.outcomes.on_scanned(ids, waiting.any(|it| it.call.delivery), env.wall);
            }
            found
        });
        self.on_outcome_found(env, request_id, &outcome, fx);
        let Some(busy) = self.busy.as_mut() else { return };
        let at = busy
            .mailbox
            .iter()
            .position(|item| item.checking && item.call.request_id == request_id);
        let Some(at) = at else { return };
        match outcome {
            Ok(None) => {
                busy.mailbox[at].checking = false;
                busy.mailbox[at].write_row(fx);
            }
            Ok(Some(outcome)) => {
                let item = busy.mailbox.remove(at).expect("position is inside the mailbox");
                self.reply_to_duplicate(item, &outcome, fx);
                self.outcomes.renew(&outcome, env.wall);
            }
            Err(error) => {
                let item = busy.mailbox.remove(at).expect("position is inside the mailbox");
                let error = CallError::new(
                    ErrorKind::Internal,
                    format!(
                        "stored outcomes of the actor cannot be read, so the call was not run: {error}"
                    ),
                );
                reply_to_all(item, Err(error), fx);
            }
        }
        self.settle_in_memory(env, fx);
        self.release_if_idle(env, fx);
    }

    /// Replies to all waiters of a call that completed in an earlier activation. If the call still has an inbox row,
    /// the next commit deletes that row.
    fn reply_to_duplicate(
        &mut self,
        item: QueuedCall,
        found: &StoredOutcome,
        fx: &mut Vec<Effect>,
    ) {
        let outcome = if is_outcome_of(found, item.fingerprint, &item.call) {
            found.to_outcome()
        } else {
            Err(CallError::id_reused(&item.call.request_id))
        };
        self.stale_rows.extend(item.sequence.filter(|_| !item.row_held_back));
        self.completed.add(item.id_hash);
        let acceptance = outcome.clone().map(|_| accepted(true));
        for (to, _) in item.acceptance {
            fx.push(Effect::Reply { to, outcome: acceptance.clone() });
        }
        if item.call.asynchronous && !matches!(item.call.reply_to, ReplyTo::Discard) {
            fx.push(Effect::Reply { to: item.call.reply_to, outcome: acceptance });
        } else {
            send_outcome(item.call.reply_to, item.call.deadline, outcome.clone(), fx);
        }
        for (to, deadline) in item.joined.into_iter().chain(item.link_waiters) {
            send_outcome(to, deadline, outcome.clone(), fx);
        }
    }
}

fn work_of(definition: &TypeDefinition, call: &Call) -> Option<Work> {
    if call.activates_only {
        return Some(Work::Read);
    }
    if call.action.starts_with('$') {
        return operate::admin_work_of(definition.kind, call);
    }
    if let Some(found) = definition.actions.get(&call.action) {
        let alone = definition.speculation_off || found.speculation_off;
        return Some(Work::Turn { read_only: found.read_only, alone });
    }
    let reads = definition.kind != Kind::Pooled && definition.is_default_read(&call.action);
    reads.then_some(Work::Read)
}

fn accept(
    item: &mut QueuedCall,
    sequence: u64,
    durable: bool,
    hold_back: bool,
    fx: &mut Vec<Effect>,
) {
    let waiter = std::mem::replace(&mut item.call.reply_to, ReplyTo::Discard);
    let deadline = std::mem::replace(&mut item.call.deadline, Tick::NEVER);
    if durable {
        item.sequence = Some(sequence);
        item.acceptance.push((waiter, deadline));
        item.row_held_back = true;
        if !hold_back {
            item.write_row(fx);
        }
    } else {
        fx.push(Effect::Reply { to: waiter, outcome: Ok(accepted(false)) });
    }
}

pub(super) fn refuse(to: ReplyTo, error: CallError, fx: &mut Vec<Effect>) -> Admission {
    fx.push(Effect::Reply { to, outcome: Err(error) });
    Admission::Refused
}

pub(super) fn unknown_action(definition: &TypeDefinition, action: &str) -> CallError {
    let excerpt: String = action.chars().take(64).collect();
    // Leave out internal actions, because end users can see this error.
    let public =
        definition.actions.keys().filter(|it| !definition.annotations.internal.contains(*it));
    let unlisted = UNLISTED_ACTIONS.into_iter().filter(|_| definition.is_workflow());
    let names: Vec<&str> = public.map(String::as_str).chain(unlisted).take(20).collect();
    CallError::new(
        ErrorKind::UnknownAction,
        format!(
            "type {} has no action \"{}\"; available actions: {}",
            definition.name,
            excerpt.escape_debug(),
            names.join(", ")
        ),
    )
}

fn mailbox_full(definition: &TypeDefinition) -> CallError {
    CallError::new(
        ErrorKind::MailboxFull,
        "the actor's mailbox is full; the call was not run. Retry later, or spread the work over more actors",
    )
    .with("limit", definition.mailbox_limit)
    .retry_after(50)
}
