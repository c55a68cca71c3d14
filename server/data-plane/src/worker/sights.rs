//! What a worker notes when a turn ends: always its times, its failure, and the whole of it for traces that want it.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use callboard_proto::{
    control::v1::{EndedTurn, TracedValue},
    types::v1 as pb,
};
use callboard_statestore::StateBlob;
use callboard_types::{CallError, ErrorKind, SessionId, Tick, limits};
use prost::Message as _;

use super::{Worker, counts::Failures, table::Entry};
use crate::{
    activation::machine::{Held, TurnEnd},
    call::{Call, Payload, ReplyTo},
    convert,
    insight::{self, SampledTurn, Sampler, SpanIds, TRACEPARENT, Watch, beginning},
    session::SessionLink,
    workers::Slot,
};

/// Those who look on at one worker.
#[derive(Debug, Default)]
pub(super) struct Sights {
    pub(super) watches: Vec<Arc<Watch>>,
    pub(super) sampler: Option<Sampler>,
    pub(super) failures: Failures,
    /// How many actions the types count apart.
    counted: usize,
    /// Of the turn that is ending.
    fresh: Vec<Note>,
    /// Those that wait for a commit, each with the number that it must reach.
    held: HashMap<Slot, Vec<(u64, Note)>>,
    held_bytes: usize,
    /// When long turns were looked for last.
    looked_at: Tick,
}

/// A turn that somebody wants to hear of.
#[derive(Debug)]
struct Note {
    turn: EndedTurn,
    ended: Tick,
    to: Audience,
}

#[derive(Debug)]
enum Audience {
    /// A live trace that has admitted the turn.
    Watch(Arc<Watch>),
    /// One that wants it only if its commit makes it slow enough.
    IfSlow(Arc<Watch>),
    Exporter {
        ids: SpanIds,
        awaited: bool,
    },
}

/// A turn, and how it ended.
struct Ending<'a> {
    entry: &'a Entry,
    held: Held<'a>,
    host: Option<&'a SessionLink>,
    error: Option<&'a pb::CallError>,
    end: &'a TurnEnd,
}

impl Sights {
    /// The spans of an attempt at a call, if this node exports them.
    pub(super) fn spans_of(&self, call: &Call, attempt: u32, actor: [&str; 2]) -> Option<SpanIds> {
        self.sampler.as_ref().filter(|_| !call.metadata.is_empty())?;
        SpanIds::of(call, attempt, actor)
    }

    /// The turns of an activation that wait for a commit do not count: they are run again, or not at all.
    pub(super) fn forget(&mut self, slot: Slot) {
        self.take_held(slot, u64::MAX);
    }

    fn take_held(&mut self, slot: Slot, up_to: u64) -> Vec<Note> {
        if self.held.is_empty() {
            return Vec::new();
        }
        let Some(held) = self.held.get_mut(&slot) else { return Vec::new() };
        let due = held.extract_if(.., |(number, _)| *number <= up_to);
        let due: Vec<Note> = due.map(|(_, note)| note).collect();
        if held.is_empty() {
            self.held.remove(&slot);
        }
        self.held_bytes -= due.iter().map(Note::bytes).sum::<usize>();
        due
    }

    fn tell(&self, Note { mut turn, ended, to }: Note, now: Tick) {
        turn.commit_micros = now.micros_since(ended);
        let took = turn.wait_micros + turn.host_micros + turn.commit_micros;
        match to {
            Audience::IfSlow(watch)
                if took < watch.asked.slower_than_micros || !watch.admit(now) => {}
            Audience::Watch(watch) | Audience::IfSlow(watch) => watch.send(turn),
            Audience::Exporter { ids, awaited } => {
                if let Some(sampler) = &self.sampler {
                    sampler.send(SampledTurn { ids, awaited, turn });
                }
            }
        }
    }
}

impl Note {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.turn.encoded_len()
    }
}

impl Worker {
    /// A host has answered a turn; its machine has not heard of it yet. [`tell_or_hold`](Self::tell_or_hold) follows.
    pub(super) fn see_end(&mut self, slot: Slot, from: &SessionLink, id: u64, end: &mut TurnEnd) {
        if self.table.get(slot).and_then(|it| it.activation.running_as(from.id, id)).is_none() {
            return;
        }
        let error = match (&end.outcome, &end.workflow) {
            (Some(Err(error)), _) | (Some(Ok(_)), Some(Err(error))) => Some(shown(error)),
            (Some(Ok(_)), _) => None,
            (None, _) => Some(shown(&CallError::new(
                ErrorKind::Cancelled,
                "the turn was cancelled: its caller gave up, or an operator said so",
            ))),
        };
        let ids = self.see(slot, Some(from), error.as_ref(), end);
        if let (Some(ids), Some(Ok(flow))) = (ids, &mut end.workflow) {
            let effects = flow.effects.iter_mut().map(|effect| &mut effect.metadata);
            for metadata in effects.chain(flow.broadcasts.iter_mut().map(|said| &mut said.metadata))
            {
                metadata.entry(TRACEPARENT.to_owned()).or_insert_with(|| ids.for_host());
            }
        }
    }

    /// A session is gone, and with it the turn that it ran for this activation, if it ran one.
    pub(super) fn see_host_lost(&mut self, slot: Slot, session: SessionId) {
        let running = self.table.get(slot).and_then(|entry| entry.activation.running());
        if running.is_some_and(|(runs, ..)| runs == session) {
            self.see_lost(slot, "HOST_LOST", "the host's session ended while it ran the turn");
        }
    }

    /// An activation's timer is due, perhaps because its turn has had its time.
    pub(super) fn see_timeout(&mut self, slot: Slot) {
        let Some(entry) = self.table.get(slot) else { return };
        let Some(slot_type) = self.types[entry.type_id as usize].as_ref() else { return };
        if entry.activation.is_turn_overdue(slot_type.env(self.times(), entry.shard, &entry.key)) {
            self.see_lost(
                slot,
                "TURN_TIMED_OUT",
                "the host did not answer within the turn timeout",
            );
        }
    }

    fn see_lost(&mut self, slot: Slot, reason: &str, why: &str) {
        let text = format!("{why}; it is run again, or given up after the last attempt");
        let error = CallError::new(ErrorKind::TurnCrashedHost, text);
        let error = pb::CallError { reason: reason.to_owned(), ..shown(&error) };
        let host = self.table.get(slot).and_then(|entry| self.host_of(entry)).map(Arc::clone);
        self.see(slot, host.as_deref(), Some(&error), &TurnEnd::default());
        self.tell_or_hold(slot);
    }

    /// The session that runs an activation's turn.
    pub(super) fn host_of(&self, entry: &Entry) -> Option<&Arc<SessionLink>> {
        let (session, ..) = entry.activation.running()?;
        let offers = &self.types[entry.type_id as usize].as_ref()?.offers;
        offers.iter().map(|offer| &offer.link).find(|link| link.id == session)
    }

    /// Counts the turn that runs, and notes it for whoever wants it. Returns its spans if it has any.
    fn see(
        &mut self,
        slot: Slot,
        host: Option<&SessionLink>,
        error: Option<&pb::CallError>,
        end: &TurnEnd,
    ) -> Option<SpanIds> {
        let entry = self.table.get(slot)?;
        let (.., held) = entry.activation.running()?;
        let slot_type = self.types[entry.type_id as usize].as_mut()?;
        let counts = slot_type.counts.of(&held.call.action, &mut self.sights.counted);
        counts.wait.record(held.since.micros_since(held.arrived));
        counts.host.record(self.now.micros_since(held.since));
        if let Some(error) = error {
            counts.failed(&error.reason);
        } else if self.sights.watches.is_empty() && self.sights.sampler.is_none() {
            return None;
        }
        let (mut notes, now) = (std::mem::take(&mut self.sights.fresh), self.now);
        let ending = Ending { entry, held, host, error, end };
        let runtime = &self.types[entry.type_id as usize].as_ref()?.runtime;
        let (view, call) = (&runtime.view, held.call);
        let commits = runtime.definition.durability == callboard_types::Durability::Durable;
        for watch in &self.sights.watches {
            if !watch
                .is_about([&view.system, &view.name, &entry.key, &call.action], error.is_some())
            {
                continue;
            }
            let to = match now.micros_since(held.arrived) >= watch.asked.slower_than_micros {
                true if watch.admit(now) => Audience::Watch(Arc::clone(watch)),
                false if commits => Audience::IfSlow(Arc::clone(watch)),
                _ => continue,
            };
            let mut turn = self.ended_turn(&ending);
            if watch.asked.values {
                add_values(&mut turn, &ending, watch.asked.value_bytes as usize);
            }
            notes.push(Note { turn, ended: now, to });
        }
        let ids = self.sights.spans_of(call, held.attempts, [&view.name, &entry.key]);
        if let Some(ids) = ids {
            let is_told = call.asynchronous || matches!(call.reply_to, ReplyTo::Walk(_));
            let awaited = call.hops.is_some() || !(is_told || call.delivery);
            let to = Audience::Exporter { ids, awaited };
            notes.push(Note { turn: self.ended_turn(&ending), ended: now, to });
        }
        if error.is_some() {
            let failure = self.ended_turn(&ending);
            self.sights.failures.add(failure);
        }
        self.sights.fresh = notes;
        ids
    }

    fn ended_turn(&self, &Ending { entry, held, host, error, end }: &Ending<'_>) -> EndedTurn {
        let view = self.types[entry.type_id as usize].as_ref().map(|of| &of.runtime.view);
        let caller = held.call.lineage.as_ref().and_then(|lineage| lineage.caller.as_ref());
        EndedTurn {
            actor: view.map(|view| convert::actor_id_to_proto(&view.actor_id(&entry.key))),
            action: held.call.action.clone(),
            request_id: held.call.request_id.clone(),
            arrived_at_micros: self.micros_at(held.arrived),
            wait_micros: held.since.micros_since(held.arrived),
            host_micros: self.now.micros_since(held.since),
            attempt: held.attempts,
            node_id: self.node.0,
            host: host.map(insight::host_ref),
            caller: caller.map(convert::actor_id_to_proto),
            trace_id: insight::trace_id_of(held.call),
            error: error.cloned(),
            stack_trace: beginning(&end.stack_trace, limits::STACK_TRACE_BYTES_MAX).to_owned(),
            ..EndedTurn::default()
        }
    }

    /// The cluster's time at a moment, in Unix microseconds.
    pub(super) fn micros_at(&self, tick: Tick) -> i64 {
        let now = Tick::now();
        let micros = self.lease.clock().micros_at(now).unwrap_or(self.wall.0 * 1_000);
        micros.saturating_sub_unsigned(now.micros_since(tick))
    }

    /// Passes on what was noted of the turn that has just ended, or holds it until its commit.
    pub(super) fn tell_or_hold(&mut self, slot: Slot) {
        if self.sights.fresh.is_empty() {
            return;
        }
        let commit = self.table.get(slot).and_then(|entry| entry.activation.awaited_commit());
        let sights = &mut self.sights;
        while let Some(note) = sights.fresh.pop() {
            match commit.filter(|_| sights.held_bytes < limits::TRACE_WAITING_BYTES_MAX) {
                Some(number) => {
                    sights.held_bytes += note.bytes();
                    sights.held.entry(slot).or_default().push((number, note));
                }
                None => sights.tell(note, self.now),
            }
        }
    }

    /// Turns of an activation are durable; its machine has not heard of it yet.
    pub(super) fn see_commit(&mut self, slot: Slot, up_to: u64) {
        let Some(entry) = self.table.get(slot) else { return };
        let Some(slot_type) = self.types[entry.type_id as usize].as_mut() else { return };
        // What operators do with an actor is no turn of a host.
        let turns = entry.activation.committed_by(up_to).filter(|it| !it.0.starts_with('$'));
        for (action, ended) in turns {
            let counts = slot_type.counts.of(action, &mut self.sights.counted);
            counts.commit.record(self.now.micros_since(ended));
        }
        for note in self.sights.take_held(slot, up_to) {
            self.sights.tell(note, self.now);
        }
    }

    /// Drops traces that are over, and says once of a turn that it takes long.
    pub(super) fn look_after_sights(&mut self) {
        /// Lines at a time: if a host hangs, all of its turns do.
        const LINES_MAX: usize = 3;
        let (now, before) = (self.now, self.sights.looked_at);
        self.sights.watches.retain(|watch| !watch.is_over(now));
        if now < before.plus_millis(limits::STUCK_AFTER_MS) {
            return;
        }
        self.sights.looked_at = now;
        // Types may have been removed.
        self.sights.counted = self.types.iter().flatten().map(|of| of.counts.len()).sum();
        let long = self.busy.iter().filter_map(|slot| {
            let (.., held) = self.table.get(*slot)?.activation.running()?;
            let long_at = held.since.plus_millis(limits::STUCK_AFTER_MS);
            (before < long_at && long_at <= now).then_some((self.actor_id(*slot)?, held))
        });
        for (actor, held) in long.take(LINES_MAX) {
            tracing::info!(
                actor = ?actor.to_string(), action = held.call.action, for_ms = now.micros_since(held.since) / 1_000,
                "a turn takes long; `callboard actors list --stuck` shows all that do"
            );
        }
    }
}

/// What operators see of an error. It may be as large as a reply, and is kept longer.
pub(super) fn shown(error: &CallError) -> pb::CallError {
    pb::CallError {
        code: error.code(),
        reason: beginning(error.reason(), limits::ERROR_SHOWN_BYTES_MAX).to_owned(),
        message: beginning(&error.message, limits::ERROR_SHOWN_BYTES_MAX).to_owned(),
        from_actor: error.from_actor.is_some(),
        crashed: error.is_crash(),
        ..pb::CallError::default()
    }
}

fn add_values(turn: &mut EndedTurn, ending: &Ending<'_>, bytes_max: usize) {
    let value = |content_type: &str, type_url: &str, data: &Bytes| {
        let cut = data.len() > bytes_max;
        let payload = pb::Payload {
            content_type: content_type.to_owned(),
            type_url: type_url.to_owned(),
            // A part of a message would keep all of it, and weigh in the node's memory while a reader is slow.
            data: if cut { Bytes::new() } else { Bytes::copy_from_slice(data) },
        };
        TracedValue { payload: Some(payload), bytes: data.len() as u64, cut, json: String::new() }
    };
    let payload = |it: &Payload| {
        (!it.content_type.is_empty()).then(|| value(&it.content_type, &it.type_url, &it.data))
    };
    let state = |it: &StateBlob| value(&it.content_type, &it.type_url, &it.data);
    let Ending { entry, held, error, end, .. } = ending;
    let deletes = matches!(&end.workflow, Some(Ok(flow)) if flow.delete);
    turn.argument = payload(&held.call.argument);
    turn.state_before = entry.activation.state().0.map(state);
    turn.state_after.clone_from(&turn.state_before);
    if let (None, Some(Ok(reply))) = (error, &end.outcome) {
        turn.reply = payload(reply);
        if deletes || end.state.is_some() {
            turn.state_after = end.state.as_ref().filter(|_| !deletes).map(state);
        }
    }
}
