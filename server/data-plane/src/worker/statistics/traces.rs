//! Sends completed turns to live traces and to the span exporter. The trace of a durable turn waits for its commit.

use std::{collections::HashMap, sync::Arc};

use callboard_proto::control::v1::EndedTurn;
use callboard_types::{Durability, Tick, limits};
use prost::Message as _;

use super::turn_record::TurnRecord;
use crate::{
    call::{Call, ReplyTo},
    insight::{LiveTrace, SampledTurn, Sampler, SpanIds},
    workers::Slot,
};

#[derive(Debug, Default)]
pub(super) struct Traces {
    live: Vec<Arc<LiveTrace>>,
    sampler: Option<Sampler>,
    /// The trace records of the turn that is completing, one per recipient.
    current: Vec<Capture>,
    /// Trace records that are held until their turn has committed, each with that turn's number.
    uncommitted: HashMap<Slot, Vec<(u64, Capture)>>,
    uncommitted_bytes: usize,
}

/// One turn, captured for one recipient.
#[derive(Debug)]
struct Capture {
    turn: EndedTurn,
    ended: Tick,
    recipient: Recipient,
}

#[derive(Debug)]
enum Recipient {
    /// A live trace that has accepted the turn.
    Live(Arc<LiveTrace>),
    /// A live trace with a minimum duration that the turn has not reached yet. The turn is sent only if it reaches the
    /// minimum once its commit time is added.
    LiveIfSlow(Arc<LiveTrace>),
    Exporter {
        ids: SpanIds,
        awaited: bool,
    },
}

impl Capture {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.turn.encoded_len()
    }
}

impl Traces {
    pub(super) fn add_live(&mut self, trace: Arc<LiveTrace>) {
        self.live.push(trace);
    }

    pub(super) fn drop_expired(&mut self, now: Tick) {
        self.live.retain(|trace| !trace.is_over(now));
    }

    pub(super) fn set_sampler(&mut self, sampler: Sampler) {
        self.sampler = Some(sampler);
    }

    pub(super) fn sample(&mut self, call: &mut Call) {
        if let Some(sampler) = &mut self.sampler {
            sampler.maybe_start_trace(call);
        }
    }

    pub(super) fn span_ids(&self, call: &Call, attempt: u32, actor: [&str; 2]) -> Option<SpanIds> {
        self.sampler.as_ref().filter(|_| !call.metadata.is_empty())?;
        SpanIds::of(call, attempt, actor)
    }

    /// Captures a turn for every recipient that wants it. Returns its span ids if it is sampled.
    pub(super) fn capture(&mut self, record: &TurnRecord<'_>) -> Option<SpanIds> {
        let view = &record.actor_type.view;
        let key = &record.entry.key;
        let call = record.turn.call;
        let now = record.cx.round.now;
        for trace in &self.live {
            let names = [&*view.system, &*view.name, &**key, &*call.action];
            if !trace.matches(names, record.error.is_some()) {
                continue;
            }
            let commits = record.actor_type.definition.durability == Durability::Durable;
            let is_slow = now.micros_since(record.turn.arrived) >= trace.asked.slower_than_micros;
            let recipient = match is_slow {
                true if trace.admit(now) => Recipient::Live(Arc::clone(trace)),
                false if commits => Recipient::LiveIfSlow(Arc::clone(trace)),
                _ => continue,
            };
            let mut turn = record.to_proto();
            if trace.asked.values {
                record.add_values(&mut turn, trace.asked.value_bytes as usize);
            }
            self.current.push(Capture { turn, ended: now, recipient });
        }
        let ids = self.span_ids(call, record.turn.attempts, [&view.name, key])?;
        let is_one_way = call.asynchronous || matches!(call.reply_to, ReplyTo::Scan(_));
        let awaited = call.hops.is_some() || !(is_one_way || call.delivery);
        let recipient = Recipient::Exporter { ids, awaited };
        self.current.push(Capture { turn: record.to_proto(), ended: now, recipient });
        Some(ids)
    }

    /// Sends the current captures, or holds them if `awaited_commit` returns the number of a pending commit.
    pub(super) fn send_or_hold(
        &mut self,
        now: Tick,
        slot: Slot,
        awaited_commit: impl Fn() -> Option<u64>,
    ) {
        while let Some(capture) = self.current.pop() {
            let has_capacity = self.uncommitted_bytes < limits::TRACE_WAITING_BYTES_MAX;
            match awaited_commit().filter(|_| has_capacity) {
                Some(number) => {
                    self.uncommitted_bytes += capture.bytes();
                    self.uncommitted.entry(slot).or_default().push((number, capture));
                }
                None => self.send(capture, now),
            }
        }
    }

    pub(super) fn send_committed(&mut self, now: Tick, slot: Slot, up_to: u64) {
        for capture in self.take_uncommitted(slot, up_to) {
            self.send(capture, now);
        }
    }

    pub(super) fn discard(&mut self, slot: Slot) {
        self.take_uncommitted(slot, u64::MAX);
    }

    fn take_uncommitted(&mut self, slot: Slot, up_to: u64) -> Vec<Capture> {
        if self.uncommitted.is_empty() {
            return Vec::new();
        }
        let Some(captures) = self.uncommitted.get_mut(&slot) else { return Vec::new() };
        let taken = captures.extract_if(.., |(number, _)| *number <= up_to);
        let removed: Vec<Capture> = taken.map(|(_, capture)| capture).collect();
        if captures.is_empty() {
            self.uncommitted.remove(&slot);
        }
        self.uncommitted_bytes -= removed.iter().map(Capture::bytes).sum::<usize>();
        removed
    }

    fn send(&self, Capture { mut turn, ended, recipient }: Capture, now: Tick) {
        turn.commit_micros = now.micros_since(ended);
        let total = turn.wait_micros + turn.host_micros + turn.commit_micros;
        match recipient {
            Recipient::LiveIfSlow(trace)
                if total < trace.asked.slower_than_micros || !trace.admit(now) => {}
            Recipient::Live(trace) | Recipient::LiveIfSlow(trace) => trace.send(turn),
            Recipient::Exporter { ids, awaited } => {
                if let Some(sampler) = &self.sampler {
                    sampler.send(SampledTurn { ids, awaited, turn });
                }
            }
        }
    }
}
