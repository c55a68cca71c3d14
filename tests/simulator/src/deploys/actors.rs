//! The activations of the sources and the projection, their stored rows, and the changes in between.

use std::collections::BTreeMap;

use callboard_data_plane::{
    activation::{
        changes::generation_of_id,
        machine::{Activation, Effect, Env, TurnCompletion},
        operate::AdminOperation,
        outcome::StoreLookup,
    },
    call::{Call, Outcome, Payload, ReplyTo},
    deliveries::{CallItem, Item},
};
use callboard_statestore::{ActorRecord, StateBlob};
use callboard_types::{ActorId, Epoch, Millis, SessionId, Tick, host_settings::HostSettings};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{
    SELLER,
    cluster::{Cluster, runtime},
};

const SESSION: SessionId = SessionId(1);
const JSON: &str = "application/json";

/// A type's id and an actor's key.
type Name = (u32, String);

/// An outbox row.
struct Change {
    source: ActorId,
    item: Box<CallItem>,
    attempt: Option<oneshot::Receiver<Outcome>>,
}

#[derive(Default)]
pub(super) struct Actors {
    rows: BTreeMap<Name, ActorRecord>,
    spilled: BTreeMap<Name, Vec<bytes::Bytes>>,
    active: BTreeMap<Name, Activation>,
    outbox: Vec<Change>,
    /// The source of request ids and turn ids.
    counter: u64,
}

impl Actors {
    /// Returns the stored states of a type.
    pub(super) fn states(&self, type_id: u32) -> impl Iterator<Item = (&str, Option<Value>)> {
        let rows = self
            .rows
            .iter()
            .filter(move |((row_type, _), row)| *row_type == type_id && !row.deleted);
        rows.map(|((_, key), row)| (key.as_str(), row.state.as_ref().map(|it| parse(&it.data))))
    }

    pub(super) fn key_after(&self, type_id: u32, after: &str) -> Option<String> {
        let mut rows =
            self.rows.iter().filter(|((row_type, _), row)| *row_type == type_id && !row.deleted);
        rows.find(|((_, key), _)| key.as_str() > after).map(|((_, key), _)| key.clone())
    }

    pub(super) fn has_pending_changes(&self) -> bool {
        !self.outbox.is_empty()
    }

    /// Drops all activations, and with them the turns that have not committed.
    pub(super) fn crash(&mut self) {
        self.active.clear();
    }

    /// Drops the oldest change of this generation, unless it may be running. Returns true if it did.
    pub(super) fn drop_change(&mut self, generation: u64) -> bool {
        let is_idle = |change: &Change| {
            change.attempt.is_none()
                && generation_of_id(&change.item.request_id) == Some(generation)
        };
        self.outbox.iter().position(is_idle).map(|at| self.outbox.remove(at)).is_some()
    }

    /// Sets an actor's state, or deletes the actor.
    pub(super) fn write(
        &mut self,
        cluster: &Cluster,
        type_id: u32,
        key: &str,
        state: Option<Value>,
    ) {
        let action = if state.is_some() { "set" } else { AdminOperation::Delete.action() };
        let data = state.unwrap_or_default().to_string().into();
        let argument = Payload { content_type: JSON.into(), type_url: String::new(), data };
        self.call(cluster, &(type_id, key.to_owned()), Call { argument, ..Call::of(action) });
    }

    /// Runs a step of a build on one actor. Returns true if it succeeded.
    pub(super) fn operate(
        &mut self,
        cluster: &Cluster,
        type_id: u32,
        key: &str,
        (operation, id): (AdminOperation, u64),
    ) -> bool {
        let argument = Payload { data: id.to_be_bytes().to_vec().into(), ..Payload::default() };
        let call = Call { argument, ..Call::of(operation.action()) };
        self.call(cluster, &(type_id, key.to_owned()), call)
    }

    fn call(&mut self, cluster: &Cluster, name: &Name, call: Call) -> bool {
        let (to, mut outcome) = oneshot::channel();
        self.counter += 1;
        let call = Call {
            request_id: self.counter.to_string(),
            created_at: cluster.wall(),
            deadline: Tick::NEVER,
            reply_to: ReplyTo::Unary(to),
            ..call
        };
        self.step(cluster, name, Some(call), true);
        outcome.try_recv().is_ok_and(|outcome| outcome.is_ok())
    }

    /// Removes the delivered changes, and starts the next change of each source and target. Their turns keep running.
    pub(super) fn deliver(&mut self, cluster: &Cluster) {
        self.outbox.retain_mut(|change| {
            let outcome = change.attempt.as_mut().map(oneshot::Receiver::try_recv);
            if !matches!(outcome, Some(Err(oneshot::error::TryRecvError::Empty))) {
                change.attempt = None;
            }
            !matches!(outcome, Some(Ok(Ok(_))))
        });
        for at in 0..self.outbox.len() {
            let Change { source, item, attempt } = &self.outbox[at];
            let is_earlier = |it: &Change| it.source == *source && it.item.target == item.target;
            if attempt.is_some() || self.outbox[..at].iter().any(is_earlier) {
                continue;
            }
            let name = (SELLER, item.target.key.to_string());
            let current =
                cluster.type_at(owner(cluster, &name), SELLER).queries.projection.generation;
            let generation = generation_of_id(&item.request_id).expect("a change");
            let (to, outcome) = oneshot::channel();
            if generation == current {
                let call = item.attempt(source, item.created_at, ReplyTo::Unary(to));
                self.step(cluster, &name, Some(call), false);
            } else if generation < current {
                drop(to.send(Ok(Default::default())));
            }
            self.outbox[at].attempt = Some(outcome);
        }
    }

    pub(super) fn finish_turns(&mut self, cluster: &Cluster) {
        let busy = self.active.iter().filter(|(_, activation)| activation.run().next().is_some());
        for name in Vec::from_iter(busy.map(|(name, _)| name.clone())) {
            self.step(cluster, &name, None, true);
        }
    }

    /// Runs an activation with its node's metadata, until it is idle or waits for a host that `finishes` no turns.
    fn step(&mut self, cluster: &Cluster, name: &Name, call: Option<Call>, finishes: bool) {
        let env = env(cluster, name);
        let id = runtime(&cluster.catalog, name.0).view.actor_id(&name.1);
        let mut fx = Vec::new();
        let mut activation = self.active.remove(name).unwrap_or_else(|| {
            let mut loaded = Activation::new(env);
            loaded.on_loaded(env, self.rows.get(name).cloned(), &mut fx).expect("a valid row");
            loaded
        });
        if let Some(call) = call {
            activation.on_call(env, call, 0, false, &mut fx);
        }
        loop {
            let turn_id = || {
                self.counter += 1;
                self.counter
            };
            activation.take_run(env, SESSION, 4, turn_id, &mut fx);
            let results = if finishes { run_turns(&activation) } else { Vec::new() };
            let has_results = !results.is_empty();
            for (turn_id, end) in results {
                activation.on_result(env, SESSION, turn_id, end, &mut fx);
            }
            if let Some(unit) = activation.take_commit(env, || id.clone(), 0, &mut 1) {
                let packs = unit.commit.spill.into_iter().map(|pack| pack.data);
                self.spilled.entry(name.clone()).or_default().extend(packs);
                self.rows.insert(name.clone(), unit.commit.record);
                activation.on_committed(env, unit.up_to, &mut fx);
            }
            if fx.is_empty() && !has_results {
                break;
            }
            for effect in std::mem::take(&mut fx) {
                match effect {
                    Effect::Reply { to: ReplyTo::Unary(to), outcome } => drop(to.send(outcome)),
                    Effect::LookUp { request_id, created_at } => {
                        let packs = self.spilled.get(name).map_or(&[][..], Vec::as_slice);
                        let found = StoreLookup::in_packs(packs, &request_id, created_at);
                        activation.on_looked_up(env, &request_id, found, &mut fx);
                    }
                    Effect::Deliver(turn) => {
                        for output in turn.outputs {
                            let Item::Call(item) = output.item else { continue };
                            self.outbox.push(Change { source: id.clone(), item, attempt: None });
                        }
                    }
                    Effect::Deactivate => return,
                    _ => {}
                }
            }
        }
        self.active.insert(name.clone(), activation);
    }
}

fn owner(cluster: &Cluster, (type_id, key): &Name) -> usize {
    runtime(&cluster.catalog, *type_id).view.shard_of(key) as usize
}

fn env<'a>(cluster: &'a Cluster, name: &'a Name) -> Env<'a> {
    let known = cluster.type_at(owner(cluster, name), name.0);
    Env {
        now: cluster.tick(),
        wall: cluster.wall(),
        latest: cluster.wall(),
        offset_ms: 0,
        definition: &known.definition,
        derivations: &known.compiled.derivations,
        epoch: Epoch(1),
        low_water: Millis(0),
        settings: HostSettings::NONE,
        hosted: true,
        other_hosts: false,
        // An activation then ends only in a crash, so that it need not wait for confirmations.
        keep_in_memory: true,
        quiet: false,
        system: "default",
        key: &name.1,
        outbox_full: false,
        backlog_len: 0,
        use_backlog: false,
        full_fingerprints: false,
        before_version_12: false,
        before_version_14: false,
        before_version_15: false,
        cluster_id: "",
        served_since: Default::default(),
        store_is_unusable: false,
    }
}

/// Computes the results of the current run, as a host would.
fn run_turns(activation: &Activation) -> Vec<(u64, TurnCompletion)> {
    let mut state = activation.run_state().0.map_or(Value::Null, |state| parse(&state.data));
    let results = activation.run().map(|turn| {
        let argument = parse(&turn.call.argument.data);
        let number = |value: &Value| value.as_i64().unwrap_or(0);
        state = match turn.call.action.as_str() {
            "set" => argument,
            _ => json!(
                number(&state) + number(&argument["after"]["price"])
                    - number(&argument["before"]["price"])
            ),
        };
        let data = state.to_string().into();
        let end = TurnCompletion {
            outcome: Some(Ok(Payload::default())),
            state: Some(StateBlob { content_type: JSON.into(), type_url: String::new(), data }),
            ..TurnCompletion::default()
        };
        (turn.turn_id, end)
    });
    results.collect()
}

fn parse(data: &[u8]) -> Value {
    serde_json::from_slice(data).expect("the simulation writes JSON")
}
