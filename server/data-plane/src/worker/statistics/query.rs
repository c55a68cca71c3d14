//! Answers stats queries from a worker's memory: activity by type, recent failures, and lists of actors.

use std::collections::BTreeMap;

use callboard_proto::{
    control::v1::{
        Actor, ActorCondition, ActorFilter, ActorOrder, EndedTurn, GetActivityRequest, HeldCall,
        ListActorsRequest, ListFailuresRequest, ShardOwner, TypeActivity,
    },
    peer::v1::{ActorSearch, SurveyResponse, survey_request::About},
};
use callboard_types::{Durability, limits, shard::key_hash};

use super::{Statistics, counts::Counts, running_host, turn_record::error_summary};
use crate::{
    activation::machine::{CallView, Condition},
    convert, insight,
    worker::{
        backlog::Backlog, context::Context, deliveries::DeliveryRunner, table::Entry, table::Table,
    },
    workers::{ActorStats, Slot},
};

/// The most table slots that one query examines. The worker serves calls before it continues.
const SLOTS_PER_QUERY: usize = 8_192;

/// Read-only access to a worker, for answering one query.
#[derive(Debug)]
pub(in crate::worker) struct Query<'a> {
    pub(in crate::worker) cx: &'a Context,
    pub(in crate::worker) table: &'a Table,
    pub(in crate::worker) backlog: &'a Backlog,
    pub(in crate::worker) deliveries: &'a DeliveryRunner,
    pub(in crate::worker) stats: &'a Statistics,
}

/// Returns true if the name matches the filter. An empty filter matches every name.
fn matches(filter: &str, name: &str) -> bool {
    filter.is_empty() || filter == name
}

impl Query<'_> {
    /// Returns the response, and the table index at which to continue (0 if the response is complete). `busy` lists the
    /// activations that hold calls.
    pub(in crate::worker) fn run(
        &self,
        about: &About,
        from: usize,
        busy: Vec<Slot>,
    ) -> (SurveyResponse, usize) {
        let mut response = SurveyResponse::default();
        let mut next = 0;
        match about {
            About::Activity(request) => response.types = self.activity(request, busy),
            About::Failures(request) => response.failures = self.failures(request),
            About::Actors(request) => {
                (response.actors, next) = self.search(request, from, busy).unwrap_or_default();
            }
            About::UnstoredCalls(search) => {
                response.unstored_calls = self.unstored_calls(search, busy);
            }
            About::Hosts(_) | About::Demand(_) => {}
        }
        (response, next)
    }

    /// Returns the in-memory status of one actor.
    pub(in crate::worker) fn inspect(&self, type_id: u32, key: &str) -> ActorStats {
        let actor_type = self.cx.shards.actor_type(type_id);
        let shard = actor_type.map_or(0, |it| it.runtime.view.shard_of(key));
        let stored = self.backlog.of_actor((type_id, shard), key);
        let slot = self.table.find(type_id, key, key_hash(key));
        let Some(entry) = slot.and_then(|slot| self.table.get(slot)) else {
            return ActorStats { depth: stored, ..ActorStats::default() };
        };
        let (state, tags) = entry.activation.state();
        ActorStats {
            active: !entry.activation.is_loading(),
            depth: entry.activation.depth() + stored,
            revision: entry.activation.revision(),
            state: state.cloned(),
            tags: tags.clone(),
            blocking_error: entry.activation.blocking_error().cloned(),
            activity: self.describe(entry, limits::WAITING_SHOWN_MAX),
        }
    }

    fn activity(&self, request: &GetActivityRequest, busy: Vec<Slot>) -> Vec<TypeActivity> {
        let mut types = BTreeMap::new();
        for actor_type in self.cx.shards.types() {
            let view = &actor_type.runtime.view;
            if !matches(&request.system, &view.system) || !matches(&request.r#type, &view.name) {
                continue;
            }
            let counts = self.stats.counts.get(view.id as usize);
            let mut activity = TypeActivity {
                system: view.system.to_string(),
                r#type: view.name.to_string(),
                stored_calls: self.backlog.of_type(view.id) as u64,
                actions: counts.map(Counts::to_proto).unwrap_or_default(),
                ..TypeActivity::default()
            };
            // These values are per node, so only one worker reports them.
            if self.cx.shards.worker == 0 {
                activity.active = actor_type.runtime.active();
                activity.sessions = u32::try_from(actor_type.offers.len()).unwrap_or(u32::MAX);
            }
            types.insert(view.id, activity);
        }
        for entry in busy.into_iter().filter_map(|slot| self.table.get(slot)) {
            if let Some(activity) = types.get_mut(&entry.type_id) {
                activity.busy += u64::from(entry.activation.call_count() > 0);
                activity.stuck += u64::from(entry.activation.is_stuck(self.cx.round.now));
                activity.mailbox_calls += entry.activation.depth() as u64;
            }
        }
        self.add_tells(&mut types);
        types.into_values().collect()
    }

    fn failures(&self, request: &ListFailuresRequest) -> Vec<EndedTurn> {
        let matching = self.stats.failures.iter().filter(|turn| {
            turn.actor.as_ref().is_some_and(|id| {
                request.system == id.system
                    && matches(&request.r#type, &id.r#type)
                    && matches(&request.key, &id.key)
            })
        });
        matching.cloned().collect()
    }

    /// Returns this worker's matching actors from slot `from` on, and the slot at which to continue (0 at the end).
    fn search(
        &self,
        search: &ActorSearch,
        from: usize,
        busy: Vec<Slot>,
    ) -> Option<(Vec<Actor>, usize)> {
        let request = search.list.as_ref()?;
        let runtime = self.cx.shards.catalog().type_of(&request.system, &request.r#type)?;
        let type_id = runtime.view.id;
        let order = request.order();
        let only_busy = match request.only() {
            _ if order == ActorOrder::Mailbox => true,
            ActorFilter::Busy | ActorFilter::Stuck => true,
            ActorFilter::Failing => false,
            // Idle durable actors are listed from the store.
            ActorFilter::Unspecified => runtime.definition.durability == Durability::Durable,
        };
        let (slots, next) =
            if only_busy { (busy, 0) } else { self.table.slots_from(from, SLOTS_PER_QUERY) };
        let found = slots.into_iter().filter_map(|slot| self.table.get(slot)).filter(|entry| {
            entry.type_id == type_id
                && (search.until_key.is_empty() || *entry.key <= *search.until_key)
                && self.is_match(request, entry)
        });
        let stored = search.keys.iter().filter(|_| from == 0);
        let stored = stored
            .filter_map(|key| self.table.get(self.table.find(type_id, key, key_hash(key))?));
        let rank = |entry: &Entry| insight::rank(order, self.depth(entry), state_bytes(entry));
        let mut ranked: Vec<_> = found.chain(stored).map(|entry| (rank(entry), entry)).collect();
        ranked.sort_unstable_by(|a, b| (a.0, &a.1.key).cmp(&(b.0, &b.1.key)));
        ranked.dedup_by(|a, b| a.1.key == b.1.key);
        let page = ranked.into_iter().take(request.page_size as usize);
        // Senders come first, because their entries must survive when duplicates are removed.
        let is_stuck = request.only() == ActorFilter::Stuck;
        let mut actors = if is_stuck { self.stuck_senders(type_id, search) } else { Vec::new() };
        actors.extend(page.filter_map(|(_, entry)| self.describe(entry, 0)));
        Some((actors, next))
    }

    fn is_match(&self, request: &ListActorsRequest, entry: &Entry) -> bool {
        if !entry.key.starts_with(&request.key_prefix) || *entry.key <= *request.page_token {
            return false;
        }
        let activation = &entry.activation;
        let (state, tags) = activation.state();
        let passes_filter = match request.only() {
            ActorFilter::Unspecified => activation.call_count() > 0 || state.is_some(),
            ActorFilter::Busy => activation.call_count() > 0,
            ActorFilter::Stuck => activation.is_stuck(self.cx.round.now),
            ActorFilter::Failing => activation.blocking_error().is_some(),
        };
        passes_filter && convert::has_tags(tags, &request.tags)
    }

    /// Returns the number of calls in the actor's mailbox and backlog.
    fn depth(&self, entry: &Entry) -> u64 {
        (entry.activation.depth() + self.backlog.of_actor(entry.shard_key(), &entry.key)) as u64
    }

    /// Describes an activation, with at most `waiting_max` of its waiting calls.
    pub(super) fn describe(&self, entry: &Entry, waiting_max: usize) -> Option<Actor> {
        let Context { round, shards, .. } = self.cx;
        let actor_type = shards.actor_type(entry.type_id)?;
        let activation = &entry.activation;
        let env = actor_type.env(self.cx, entry.shard, &entry.key);
        let call = |held: CallView<'_>| HeldCall {
            action: held.call.action.clone(),
            request_id: held.call.request_id.clone(),
            since_ms: round.micros_at(held.since) / 1_000,
            attempts: held.attempts,
            host: None,
        };
        let host = running_host(self.cx, entry).map(insight::host_ref);
        let condition = match activation.condition(env) {
            Condition::Idle => ActorCondition::Idle,
            Condition::Running => ActorCondition::Running,
            Condition::Loading => ActorCondition::Loading,
            Condition::Committing => ActorCondition::Committing,
            Condition::NoHost => ActorCondition::NoHost,
            Condition::Queued => ActorCondition::Queued,
            Condition::Retrying => ActorCondition::Retrying,
            Condition::PassedOn => ActorCondition::PassedOn,
        };
        let owner = ShardOwner { shard: entry.shard, node_id: shards.node.0, epoch: env.epoch.0 };
        Some(Actor {
            actor: Some(convert::actor_id_to_proto(&actor_type.runtime.view.actor_id(&entry.key))),
            active: !activation.is_loading(),
            revision: activation.revision().0,
            state_bytes: state_bytes(entry),
            mailbox_depth: u32::try_from(self.depth(entry)).unwrap_or(u32::MAX),
            shard: Some(owner),
            updated_at_ms: 0,
            trouble: activation.blocking_error().map(error_summary),
            condition: condition.into(),
            stuck: activation.is_stuck(round.now),
            running: activation.running().map(|(.., held)| HeldCall { host, ..call(held) }),
            waiting: activation.waiting().take(waiting_max).map(call).collect(),
            ..Actor::default()
        })
    }
}

fn state_bytes(entry: &Entry) -> u64 {
    entry.activation.state().0.map_or(0, |state| state.data.len() as u64)
}
