//! One incarnation of a node: the real activations and delivery machine, with a model of the worker around them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use callboard_data_plane::{
    activation::{
        inbox_record,
        machine::{Activation, CommitUnit, Effect, Env, WakeResult},
        outcome::StoreLookup,
        run::LogResult,
    },
    call::{Call, Outcome, ReplyTo},
    deliveries::{
        Item,
        machine::{self as delivery, Deliveries},
    },
};
use callboard_types::{Epoch, Tick};
use tokio::sync::oneshot;

use super::{
    Conditions,
    store::{Store, WALLET},
};

/// A write that has not reached the store yet.
pub(super) enum Write {
    Commit(Box<CommitUnit>, Option<(u64, Bytes)>),
    Deletion { ticket: u64, sequence: u64 },
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) actors: BTreeMap<String, Activation>,
    pub(super) writes: VecDeque<Write>,
    /// The effects for the host.
    pub(super) to_host: Vec<Effect>,
    /// The actors that may have something to commit or dispatch.
    pub(super) touched: BTreeSet<String>,
    deliveries: Deliveries,
    delivery_effects: Vec<delivery::Effect>,
    attempts: Vec<(u64, oneshot::Receiver<Outcome>)>,
    /// The reads of the store, by actor. `None` loads the actor.
    reads: VecDeque<(String, Option<Effect>)>,
    timers: BTreeSet<(Tick, String)>,
    sequence: u64,
}

fn shard(key: &str) -> (u32, u32) {
    (u32::from(key == WALLET), 0)
}

impl Node {
    pub(super) fn start(conditions: &Conditions, store: &Store) -> Self {
        let mut node = Self { sequence: conditions.epoch << 32, ..Self::default() };
        for key in ["", WALLET] {
            let id = conditions.actor_id(key);
            let names = (id.system, id.actor_type);
            let epoch = Epoch(conditions.epoch);
            node.deliveries.open(
                shard(key),
                epoch,
                names,
                conditions.now(),
                &mut node.delivery_effects,
            );
        }
        for (sequence, (key, row)) in &store.inbox {
            node.call(conditions, key, inbox_record::decode(row).expect("a valid row"), *sequence);
        }
        node
    }

    /// Passes on a call. `row` is its inbox row, or 0.
    pub(super) fn call(&mut self, conditions: &Conditions, key: &str, call: Call, row: u64) {
        if !self.actors.contains_key(key) {
            self.actors.insert(key.to_owned(), Activation::new(conditions.env(key)));
            self.reads.push_back((key.to_owned(), None));
        }
        self.step(conditions, key, |actor, env, fx| actor.on_call(env, call, row, row > 0, fx));
    }

    pub(super) fn step<R>(
        &mut self,
        conditions: &Conditions,
        key: &str,
        step: impl FnOnce(&mut Activation, Env<'_>, &mut Vec<Effect>) -> R,
    ) -> Option<R> {
        let mut fx = Vec::new();
        let result = step(self.actors.get_mut(key)?, conditions.env(key), &mut fx);
        self.touched.insert(key.to_owned());
        for effect in fx {
            match effect {
                Effect::Reply { to: ReplyTo::Unary(to), outcome } => drop(to.send(outcome)),
                Effect::Wake(at) => drop(self.timers.insert((at, key.to_owned()))),
                Effect::Deliver(turn) => {
                    let source = conditions.actor_id(key);
                    self.deliveries.add_outputs(
                        shard(key),
                        &source,
                        turn.first_sequence,
                        turn.outputs,
                        conditions.now(),
                    );
                }
                Effect::DropTimer(timer) if timer.due_at > conditions.now().wall => {
                    self.writes.push_back(Write::Deletion { ticket: 0, sequence: timer.sequence });
                }
                Effect::LookUp { .. } | Effect::ReadLog(_) => {
                    self.reads.push_back((key.to_owned(), Some(effect)));
                }
                Effect::Frame { .. } | Effect::CancelTurn { .. } => self.to_host.push(effect),
                _ => {}
            }
        }
        Some(result)
    }

    pub(super) fn commit(&mut self, conditions: &Conditions, key: &str) {
        let Some(actor) = self.actors.get_mut(key) else { return };
        let id = || conditions.actor_id(key);
        if let Some(unit) = actor.take_commit(conditions.env(key), id, 0, &mut self.sequence) {
            self.sequence += 1;
            let row = actor.take_execution_row(self.sequence).map(|row| (self.sequence, row));
            self.writes.push_back(Write::Commit(Box::new(unit), row));
        }
    }

    /// Reloads an actor whose commit has an unknown result.
    pub(super) fn reload(&mut self, conditions: &Conditions, key: &str) {
        self.writes
            .retain(|it| !matches!(it, Write::Commit(unit, _) if *unit.commit.id.key == *key));
        self.deliveries.reload(shard(key), conditions.now(), &mut self.delivery_effects);
        if self.step(conditions, key, |actor, env, fx| actor.restart(env, fx)).is_some() {
            self.reads.push_back((key.to_owned(), None));
        }
    }

    pub(super) fn on_deleted(&mut self, conditions: &Conditions, ticket: u64) {
        self.deliveries.on_row_deleted(
            ticket,
            Some(()),
            conditions.now(),
            &mut self.delivery_effects,
        );
    }

    /// Completes the oldest read. Returns false if there is none.
    pub(super) fn read(&mut self, conditions: &Conditions, store: &Store) -> bool {
        let Some((key, read)) = self.reads.pop_front() else { return false };
        self.step(conditions, &key, |actor, env, fx| match read {
            Some(Effect::LookUp { request_id, created_at }) => {
                let found = StoreLookup::in_packs(&store.spilled[&key], &request_id, created_at);
                actor.on_looked_up(env, &request_id, found, fx);
            }
            Some(Effect::ReadLog(request)) => {
                let log = store.log(&key);
                let log = log.iter().filter(|it| request.positions.contains(&it.position));
                let entries = Ok(log.cloned().collect());
                actor.on_log(
                    env,
                    LogResult { number: request.number, entries, state: None, memory: Vec::new() },
                    fx,
                );
            }
            _ => actor.on_loaded(env, store.rows.get(&key).cloned(), fx).expect("a valid row"),
        });
        true
    }

    pub(super) fn run_timers(&mut self, conditions: &Conditions) {
        let later = self.timers.split_off(&(conditions.now().tick, String::new()));
        for (_, key) in std::mem::replace(&mut self.timers, later) {
            if self.step(conditions, &key, |it, env, fx| it.on_timer(env, fx))
                == Some(WakeResult::Evict)
            {
                self.actors.remove(&key);
            }
        }
    }

    pub(super) fn deliver(&mut self, conditions: &Conditions, store: &Store) {
        let now = conditions.now();
        let mut fx = std::mem::take(&mut self.delivery_effects);
        self.attempts.retain_mut(|(ticket, outcome)| {
            outcome
                .try_recv()
                .map(|it| self.deliveries.on_result(*ticket, &it, now, &mut fx))
                .is_err()
        });
        self.deliveries.poll(now, &mut fx);
        for effect in fx {
            match effect {
                delivery::Effect::Send { ticket } => {
                    let Some(attempt) = self.deliveries.attempt(ticket, now) else { continue };
                    let Item::Call(item) = attempt.item else { continue };
                    let (to, outcome) = oneshot::channel();
                    let call =
                        item.attempt(&attempt.source, attempt.created_at, ReplyTo::Unary(to));
                    let key = item.target.key.clone();
                    self.attempts.push((ticket, outcome));
                    self.call(conditions, &key, call, 0);
                }
                delivery::Effect::Read { place, number, after, until } => {
                    let page = store.outbox_page(place == shard(WALLET), number, after, until);
                    self.deliveries.read(place, page, now, &mut self.delivery_effects);
                }
                delivery::Effect::DeleteRow { ticket, sequence, dead, .. } => {
                    assert!(dead.is_none(), "{dead:?}");
                    self.writes.push_back(Write::Deletion { ticket, sequence });
                }
                delivery::Effect::Confirm { target, confirmed } => {
                    self.step(conditions, &target.key, |actor, env, _| {
                        actor.confirm(env, &confirmed);
                    });
                }
                _ => {}
            }
        }
    }
}
