//! Runs random workflows while the node and the host crash, commits get unknown results, and changed code is deployed.
//!
//! The runs, the limiters, their activations and the delivery machine are the production code.

mod checks;
mod host;
mod node;
mod program;
mod store;

use std::{collections::BTreeMap, sync::Arc};

use callboard_data_plane::{
    activation::machine::{Activation, Effect, Env, TurnCompletion},
    call::{Call, Payload},
    deliveries::machine::Now,
    derived::Derivations,
    grpc::convert,
    session::{HostInfo, SessionLink},
};
use callboard_proto::{host::v1::node_frame::Frame, types::v1 as pb};
use callboard_statestore::StateBlob;
use callboard_types::{
    Action, ActorId, ClusterView, Epoch, Millis, SessionId, Tick, TypeDefinition,
    host_settings::HostSettings,
};

use self::{
    checks::{Checks, Violation},
    host::Execution,
    node::{Node, Write},
    store::{Store, WALLET},
};
use crate::{bugs::Bug, rng::Rng};

/// The simulated time of one step, in milliseconds.
const STEP_MS: u64 = 40;
/// The number of steps with faults.
const STEPS: usize = 400;
/// The number of further steps within which every run must finish.
const QUIET_STEPS_MAX: usize = 20_000;
/// The number of steps after the last run has finished, in which its messages arrive.
const DRAIN_STEPS: usize = 200;
const RUNS: usize = 4;

/// The time and the metadata that the node sees.
struct Conditions {
    elapsed_ms: u64,
    epoch: u64,
    flow: TypeDefinition,
    wallet: TypeDefinition,
}

impl Conditions {
    fn new() -> Self {
        let workflow = Some(pb::WorkflowDefinition::default());
        let mut flow =
            pb::ActorTypeDefinition { name: "Flow".into(), workflow, ..Default::default() };
        convert::expand_workflow(&ClusterView::default(), &mut flow).expect("a valid workflow");
        let mut wallet = TypeDefinition::new("Wallet");
        wallet.actions.insert("add".into(), Action::default());
        wallet.actions.insert("peek".into(), Action { read_only: true, ..Action::default() });
        Self {
            elapsed_ms: 0,
            epoch: 1,
            flow: convert::definition(flow).expect("a valid type"),
            wallet,
        }
    }

    fn now(&self) -> Now {
        let wall = Millis(1_800_000_000_000).advanced(self.elapsed_ms);
        Now { tick: Tick(1).plus_millis(self.elapsed_ms), wall, offset_ms: 0 }
    }

    fn actor_id(&self, key: &str) -> ActorId {
        let actor_type = self.env(key).definition.name.as_str().into();
        ActorId { system: "default".into(), actor_type, key: key.into() }
    }

    fn env<'a>(&'a self, key: &'a str) -> Env<'a> {
        let Now { tick, wall, offset_ms } = self.now();
        Env {
            now: tick,
            wall,
            latest: wall,
            offset_ms,
            definition: if key == WALLET { &self.wallet } else { &self.flow },
            derivations: Derivations::NONE,
            epoch: Epoch(self.epoch),
            low_water: Millis(0),
            settings: HostSettings::NONE,
            hosted: true,
            other_hosts: false,
            keep_in_memory: false,
            quiet: false,
            system: "default",
            key,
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
}

struct Simulation {
    rng: Rng,
    bug: Option<Bug>,
    trace: bool,
    conditions: Conditions,
    store: Store,
    node: Node,
    session: Arc<SessionLink>,
    executions: BTreeMap<u64, Execution>,
    /// True while the host runs code in which the first step has another name.
    is_changed: bool,
    checks: Checks,
    /// The source of request ids and turn ids.
    counter: u64,
}

/// Runs one seed, and returns the first violation.
pub(crate) fn run(seed: u64, bug: Option<Bug>, trace: bool) -> Result<(), Violation> {
    let mut rng = Rng::new(seed.rotate_left(32));
    let conditions = Conditions::new();
    // A host without free credits has its executions suspended at once.
    let credits = if rng.chance(500) { 0 } else { 100 };
    let mut simulation = Simulation {
        rng,
        bug,
        trace,
        node: Node::start(&conditions, &Store::default()),
        conditions,
        store: Store::default(),
        session: SessionLink::new(
            SessionId(1),
            HostInfo::default(),
            credits,
            tokio::sync::mpsc::channel(1).0,
        ),
        executions: BTreeMap::new(),
        is_changed: false,
        checks: Checks::default(),
        counter: 0,
    };
    for _ in 0..STEPS {
        simulation.disturb();
        simulation.step(true)?;
    }
    simulation.is_changed = false;
    let mut idle_steps = 0;
    for _ in 0..QUIET_STEPS_MAX {
        simulation.step(false)?;
        idle_steps = if simulation.checks.unfinished.is_empty() { idle_steps + 1 } else { 0 };
        if idle_steps == DRAIN_STEPS {
            break;
        }
    }
    simulation.checks.on_end(&simulation.store);
    simulation.checks.violation.map_or(Ok(()), Err)
}

impl Simulation {
    #[expect(clippy::print_stdout, reason = "a command's output")]
    fn note(&self, event: impl FnOnce() -> String) {
        if self.trace {
            println!("{:>7} ms  workflows: {}", self.conditions.elapsed_ms, event());
        }
    }

    /// Makes a caller's request, or injects a fault.
    fn disturb(&mut self) {
        let action = match self.rng.below(400) {
            0..=19 => "start",
            20..=39 => "signal.go",
            40..=42 => "cancel",
            43..=46 => {
                self.note(|| "the node crashes".to_owned());
                self.conditions.epoch += 1;
                self.executions.clear();
                return self.node = Node::start(&self.conditions, &self.store);
            }
            47..=51 => {
                self.is_changed = self.rng.chance(250);
                self.note(|| format!("the host restarts; changed code: {}", self.is_changed));
                for Execution { run, .. } in std::mem::take(&mut self.executions).into_values() {
                    let session = self.session.id;
                    self.node.step(&self.conditions, &run, |it, env, fx| {
                        it.on_run_lost(env, session, fx);
                    });
                }
                return;
            }
            _ => return,
        };
        let key = format!("run{}", self.rng.below(RUNS));
        self.note(|| format!("{key}: {action}"));
        self.counter += 1;
        let argument = (action != "cancel").then(|| program::input(self.rng.next(), 3));
        let argument = convert::payload_from_proto(argument);
        let call = Call { argument, request_id: self.counter.to_string(), ..Call::of(action) };
        self.node.call(&self.conditions, &key, call, 0);
    }

    fn step(&mut self, has_faults: bool) -> Result<(), Violation> {
        self.conditions.elapsed_ms += STEP_MS;
        self.node.run_timers(&self.conditions);
        while self.rng.chance(850) && self.node.read(&self.conditions, &self.store) {}
        self.node.deliver(&self.conditions, &self.store);
        self.run_host();
        for key in std::mem::take(&mut self.node.touched) {
            self.dispatch(&key);
            self.node.commit(&self.conditions, &key);
        }
        self.node.touched.retain(|key| key == WALLET);
        while let Some(write) = self.node.writes.pop_front_if(|_| self.rng.chance(900)) {
            let is_unknown = has_faults && self.rng.chance(15);
            self.write(write, is_unknown);
        }
        self.checks.violation.take().map_or(Ok(()), Err)
    }

    fn write(&mut self, write: Write, is_unknown: bool) {
        let (unit, row) = match write {
            Write::Commit(unit, row) => (unit, row),
            Write::Deletion { ticket, sequence } => {
                self.store.outbox.remove(&sequence);
                return self.node.on_deleted(&self.conditions, ticket);
            }
        };
        let key = unit.commit.id.key.clone();
        if !is_unknown || self.rng.chance(500) {
            self.store.commit(unit.commit, row.filter(|_| self.bug != Some(Bug::RunWithoutRow)));
            for entry in self.checks.on_commit(&self.store, &key) {
                self.note(|| format!("{key}: stored {}", String::from_utf8_lossy(&entry.data)));
            }
        }
        if is_unknown {
            self.note(|| format!("{key}: a commit has an unknown result"));
            return self.node.reload(&self.conditions, &key);
        }
        self.node.step(&self.conditions, &key, |it, env, fx| it.on_committed(env, unit.up_to, fx));
    }

    fn dispatch(&mut self, key: &str) {
        self.counter += 1;
        let turn_id = self.counter;
        let execution = self.node.step(&self.conditions, key, |actor, env, fx| {
            if actor.take_run(env, self.session.id, 1, || turn_id, fx) == 0 {
                return None;
            }
            if key == WALLET {
                let end = run_wallet(actor);
                actor.on_result(env, self.session.id, turn_id, end, fx);
                return None;
            }
            actor.start_execution(env, &self.session, fx);
            let turn = actor.run().next()?;
            let token = &turn.execution?.token;
            let is_changed = self.is_changed && self.checks.is_recorded(token, "first");
            Some(Execution::new(key, token, &turn.call.argument.data, is_changed))
        });
        self.executions.extend(execution.flatten().map(|execution| (turn_id, execution)));
    }

    fn run_host(&mut self) {
        for effect in std::mem::take(&mut self.node.to_host) {
            self.note(|| format!("{effect:?}"));
            match effect {
                Effect::CancelTurn { turn_id, .. } => drop(self.executions.remove(&turn_id)),
                Effect::Frame { frame, .. } => {
                    let turn_id = match &*frame {
                        Frame::WorkflowResponse(response) => response.turn_id,
                        Frame::IdleCheck(check) => check.turn_id,
                        _ => continue,
                    };
                    self.executions.entry(turn_id).and_modify(|it| it.frames.push_back(*frame));
                }
                _ => {}
            }
        }
        let session = self.session.id;
        for (turn_id, mut execution) in std::mem::take(&mut self.executions) {
            for mut request in execution.advance(&mut self.rng, &mut self.checks) {
                request.turn_id = turn_id;
                self.note(|| format!("{}: {request:?}", execution.run));
                self.node.step(&self.conditions, &execution.run, |actor, env, fx| {
                    actor.on_workflow_request(env, session, request.into(), fx);
                });
            }
            if !execution.is_done {
                self.executions.insert(turn_id, execution);
                continue;
            }
            let end =
                TurnCompletion { outcome: Some(Ok(Payload::default())), ..Default::default() };
            self.node.step(&self.conditions, &execution.run, |it, env, fx| {
                it.on_result(env, session, turn_id, end, fx)
            });
        }
        let running: usize = self.executions.values().map(Execution::limited_steps).sum();
        let holds = running <= program::CONCURRENCY as usize;
        self.checks
            .require(holds, "limits_hold", || format!("{running} limited steps are running"));
    }
}

/// Runs a turn of the wallet, whose state has one line for each call that it has applied.
fn run_wallet(actor: &Activation) -> TurnCompletion {
    let argument = actor.run().next().expect("a turn was dispatched").call.argument.clone();
    let before = actor.state().0.map_or(&[][..], |state| &state.data);
    let data = [before, &argument.data, b"\n"].concat().into();
    let state = StateBlob { content_type: "text/plain".into(), type_url: String::new(), data };
    TurnCompletion { outcome: Some(Ok(argument)), state: Some(state), ..Default::default() }
}
