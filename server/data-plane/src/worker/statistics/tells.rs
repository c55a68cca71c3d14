//! Answers the parts of stats queries that concern undelivered calls: waiting tells, their stuck senders, and the pending
//! calls that are only in memory.

use std::collections::{BTreeMap, BTreeSet};

use callboard_proto::{
    control::v1::{Actor, PendingCall, ShardOwner, TypeActivity, UndeliveredCall},
    peer::v1::{ActorSearch, UnstoredCallSearch},
};
use callboard_types::{ActorId, Durability, shard::key_hash};

use super::query::Query;
use crate::{
    convert,
    deliveries::{
        Item,
        machine::{Tally, Waiting},
        pending,
    },
    worker::table::Entry,
    workers::Slot,
};

/// The most targets that a listed sender names. One more entry sums up the others.
const TARGETS_SHOWN_MAX: usize = 10;

impl Query<'_> {
    /// Adds the waiting tells to the activity of their senders' types.
    pub(super) fn add_tells(&self, types: &mut BTreeMap<u32, TypeActivity>) {
        let mut stuck = BTreeSet::new();
        for waiting in self.deliveries.waiting(self.cx) {
            let Some(activity) = types.get_mut(&waiting.type_id()) else { continue };
            let age_ms = waiting.tally.age_ms(self.cx.round.wall);
            activity.waiting_tells += waiting.tally.count;
            activity.oldest_tell_age_ms = activity.oldest_tell_age_ms.max(age_ms);
            let type_id = waiting.type_id();
            let key = &*waiting.source().key;
            if waiting.is_stuck && stuck.insert((type_id, key)) {
                let entry = self.entry(type_id, key);
                let is_counted = entry.is_some_and(|it| it.activation.is_stuck(self.cx.round.now));
                activity.stuck += u64::from(!is_counted);
            }
        }
    }

    /// Returns a page of the actors whose tells are stuck. The tags of an actor that is not in memory are not checked.
    pub(super) fn stuck_senders(&self, type_id: u32, search: &ActorSearch) -> Vec<Actor> {
        let Some(request) = &search.list else { return Vec::new() };
        let mut senders: BTreeMap<&str, Vec<Waiting<'_>>> = BTreeMap::new();
        for waiting in self.deliveries.waiting(self.cx) {
            let key = &*waiting.source().key;
            if waiting.type_id() == type_id
                && key.starts_with(&request.key_prefix)
                && key > request.page_token.as_str()
            {
                senders.entry(key).or_default().push(waiting);
            }
        }
        let has_tags = |entry: &Entry| convert::has_tags(entry.activation.state().1, &request.tags);
        senders
            .into_iter()
            .filter(|(_, all)| all.iter().any(|it| it.is_stuck))
            .filter(|(key, _)| self.entry(type_id, key).is_none_or(has_tags))
            .take(request.page_size as usize)
            .filter_map(|(_, all)| {
                let sender = self.sender(type_id, all.first()?.source())?;
                Some(Actor { stuck: true, pending: by_target(all), ..sender })
            })
            .collect()
    }

    fn entry(&self, type_id: u32, key: &str) -> Option<&Entry> {
        self.table.get(self.table.find(type_id, key, key_hash(key))?)
    }

    fn sender(&self, type_id: u32, id: &ActorId) -> Option<Actor> {
        if let Some(entry) = self.entry(type_id, &id.key) {
            return self.describe(entry, 0);
        }
        let view = &self.cx.shards.actor_type(type_id)?.runtime.view;
        let shard = view.shard_of(&id.key);
        let owner = view.shards.get(shard as usize)?;
        Some(Actor {
            actor: Some(convert::actor_id_to_proto(id)),
            shard: Some(ShardOwner { shard, node_id: owner.node.0, epoch: owner.epoch.0 }),
            ..Actor::default()
        })
    }

    /// Returns a page of the side effects and accepted calls of actors that are not durable.
    pub(super) fn unstored_calls(
        &self,
        search: &UnstoredCallSearch,
        busy: Vec<Slot>,
    ) -> Vec<UndeliveredCall> {
        let Some(request) = &search.list else { return Vec::new() };
        let sent = self.deliveries.unstored();
        let sent = sent.filter_map(|(source, due_at, item)| pending::of_item(source, due_at, item));
        let actors = busy.into_iter().filter_map(|slot| {
            let entry = self.table.get(slot)?;
            let actor_type = &self.cx.shards.actor_type(entry.type_id)?.runtime;
            let is_stored = actor_type.definition.durability == Durability::Durable;
            (!is_stored).then(|| (actor_type.view.actor_id(&entry.key), entry))
        });
        let accepted = actors.flat_map(|(id, entry)| {
            let running = entry.activation.running().map(|(.., held)| held);
            let calls = running.into_iter().chain(entry.activation.waiting()).map(|it| it.call);
            let calls = calls.filter(|call| call.asynchronous && !call.action.starts_with('$'));
            calls.map(move |call| pending::of_accepted(&id, call))
        });
        let mut calls: Vec<_> = sent
            .chain(accepted)
            .filter(|call| pending::selected_actors(request, call).next().is_some())
            .filter(|call| pending::position(call) > search.after)
            .collect();
        pending::keep_page(&mut calls);
        calls
    }
}

/// Describes a sender's waiting tells with one entry per target. Stuck ones come first, and then the oldest.
fn by_target(mut all: Vec<Waiting<'_>>) -> Vec<PendingCall> {
    all.sort_by_key(|it| (!it.is_stuck, it.tally.since));
    let summary = |tally: Tally| PendingCall {
        queued: tally.count,
        queued_since_ms: tally.since.unwrap_or_default().0,
        ..PendingCall::default()
    };
    let describe = |it: &Waiting<'_>| PendingCall {
        target: it.target().ok().map(convert::actor_id_to_proto),
        channel: it.target().err().unwrap_or_default().to_owned(),
        action: match it.head {
            Some(Item::Call(call)) => call.action.clone(),
            _ => String::new(),
        },
        request_id: it.head.map(Item::id).unwrap_or_default().to_owned(),
        created_at_ms: it.head.map(Item::created_at).or(it.tally.since).unwrap_or_default().0,
        failure: it.failure.map(|kind| kind.reason()).unwrap_or_default().to_owned(),
        ..summary(it.tally)
    };
    let mut others = Tally::default();
    all.iter().skip(TARGETS_SHOWN_MAX).for_each(|it| others.add(it.tally));
    let targets = all.iter().take(TARGETS_SHOWN_MAX).map(describe);
    targets.chain((others.count > 0).then(|| summary(others))).collect()
}
