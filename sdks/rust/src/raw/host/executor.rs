//! Runs the turns of one session: in order for each activation, and concurrently for different activations.
//!
//! Each session has its own queues. Otherwise a stale turn from a partitioned node could block the turns that the
//! actor's new owner sends.

use std::{
    any::Any,
    collections::{HashMap, HashSet, VecDeque, hash_map::Entry},
    mem,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::Arc,
};

use callboard_proto::{
    host::v1::{
        Cancelled, HostFrame, Limits, StateMissing, TurnResult, TurnRun, TurnsAlive, Welcome,
        host_frame::Frame, turn_result::Outcome, turn_run::State,
    },
    types::v1::{ActionDefinition, ActorTypeDefinition},
};
use futures::{FutureExt, future::poll_immediate};
use parking_lot::Mutex;
use tokio::{runtime::Handle, time::Instant};

use super::{
    CHECK_ACTION, Config, TurnHandle, TurnInput, TurnOutput, results,
    turn::{Interruption, RunInfo},
    updates::Updates,
};
use crate::{
    ActorId, Code, Error, Metadata, Payload,
    raw::{send_buffer::SendBuffer, system_name},
    telemetry,
};

/// The host remembers between this many and twice as many completed turn ids, to ignore duplicate frames.
const COMPLETED_IDS_MIN: usize = 4096;

/// The parts of a session that its turns use.
pub(super) struct Link {
    pub(super) outgoing: Arc<SendBuffer<HostFrame>>,
    pub(super) limits: Limits,
    pub(super) protocol_minor: u32,
    pub(super) updates: Arc<Updates>,
    /// The runtime of the sessions, which the application's code cannot block.
    pub(super) session_runtime: Handle,
}

pub(super) struct Executor {
    config: Arc<Config>,
    pub(super) link: Arc<Link>,
    turns: Mutex<Turns>,
}

type Activation = Arc<(u64, ActorId)>;

#[derive(Default)]
struct Turns {
    /// The turns of all unfinished runs.
    active: HashMap<u64, TurnHandle>,
    /// The recently completed turn ids, in a newer and an older generation.
    completed: [HashSet<u64>; 2],
    /// For each activation that has a task, the runs behind the current run.
    queues: HashMap<Activation, VecDeque<Run>>,
}

/// Consecutive turns of one actor.
struct Run {
    turns: Vec<TurnHandle>,
    state: Option<Payload>,
    tags: Metadata,
}

impl Turns {
    /// Tracks a turn. Returns false for a duplicate.
    fn admit(&mut self, turn: &TurnHandle) -> bool {
        let id = turn.turn().turn_id;
        let Entry::Vacant(entry) = self.active.entry(id) else { return false };
        let is_new = !self.completed.iter().any(|ids| ids.contains(&id));
        if is_new {
            entry.insert(turn.clone());
        }
        is_new
    }

    /// Records the end of a run, and returns the activation's next run.
    fn complete(&mut self, activation: &Activation, run: &Run) -> Option<Run> {
        if self.completed[0].len() >= COMPLETED_IDS_MIN {
            self.completed.swap(0, 1);
            self.completed[0].clear();
        }
        for id in run.turns.iter().map(|turn| turn.turn().turn_id) {
            self.active.remove(&id);
            self.completed[0].insert(id);
        }
        let (activation, mut queue) = self.queues.remove_entry(activation)?;
        let next = queue.pop_front()?;
        self.queues.insert(activation, queue);
        Some(next)
    }
}

impl Executor {
    pub(super) fn new(
        config: Arc<Config>,
        outgoing: Arc<SendBuffer<HostFrame>>,
        welcome: &Welcome,
    ) -> Arc<Self> {
        let limits = welcome.limits.unwrap_or_default();
        let link = Arc::new(Link {
            outgoing,
            limits,
            protocol_minor: welcome.protocol_minor,
            updates: Arc::clone(&config.updates),
            session_runtime: Handle::current(),
        });
        Arc::new(Self { config, link, turns: Mutex::default() })
    }

    /// Queues a run behind the activation's earlier runs.
    pub(super) fn enqueue(self: &Arc<Self>, run: TurnRun) {
        let state = match run.state {
            Some(State::StateToken(_)) => {
                let turn_id = run.turns.first().map_or(0, |turn| turn.turn_id);
                return self.link.outgoing.send(Frame::StateMissing(StateMissing { turn_id }));
            }
            Some(State::StateFull(state)) if !state.content_type.is_empty() => Some(state),
            _ => None,
        };
        let activation = Arc::new((run.activation_id, run.actor.unwrap_or_default()));
        let info = RunInfo {
            link: self.link.clone(),
            activation: activation.clone(),
            epoch: run.epoch,
            clock_offset_ms: run.clock_offset_ms,
            received: Instant::now(),
        };
        let definition = self.definition(&activation.1);
        let turns = run.turns.into_iter().map(|mut turn| {
            turn.read_only |=
                action(definition, &turn.action).is_none_or(|action| action.read_only);
            TurnHandle::new(info.clone(), turn)
        });
        let mut run = Run { turns: turns.collect(), state, tags: run.tags };
        let mut turns = self.turns.lock();
        run.turns.retain(|turn| turns.admit(turn));
        match turns.queues.entry(activation.clone()) {
            Entry::Occupied(queue) => return queue.into_mut().push_back(run),
            Entry::Vacant(entry) => entry.insert(VecDeque::new()),
        };
        drop(turns);
        let executor = self.clone();
        let cork = self.link.outgoing.cork();
        self.config.runtime.spawn(async move {
            // The results of all turns that complete without waiting share a message.
            let mut work = pin!(executor.run_activation(activation, run));
            let finished = poll_immediate(&mut work).await;
            drop(cork);
            if finished.is_none() {
                work.await;
            }
        });
    }

    /// Applies a frame to its turn, unless the turn is unknown.
    pub(super) fn with_turn(&self, id: u64, apply: impl FnOnce(&TurnHandle)) {
        if let Some(turn) = self.turns.lock().active.get(&id) {
            apply(turn);
        }
    }

    /// Returns the number of queued and running turns.
    pub(super) fn turn_count(&self) -> usize {
        self.turns.lock().active.len()
    }

    /// Interrupts the turns that have timed out, and sends a heartbeat for those that are still queued.
    pub(super) fn sweep(&self) {
        let now = Instant::now();
        let turns = self.turns.lock();
        let due = turns.active.iter().filter(|(_, turn)| turn.sweep(now));
        let turn_ids: Vec<_> = due.map(|(id, _)| *id).collect();
        if !turn_ids.is_empty() {
            self.link.outgoing.send(Frame::Alive(TurnsAlive { turn_ids }));
        }
    }

    pub(super) fn cancel_all(&self) {
        // Later turns first, so that cancelling a turn does not start the turn behind it.
        let mut turns: Vec<_> = self.turns.lock().active.drain().collect();
        turns.sort_unstable_by_key(|(id, _)| *id);
        turns.iter().rev().for_each(|(_, turn)| turn.cancel());
    }

    fn definition(&self, actor: &ActorId) -> Option<&ActorTypeDefinition> {
        let systems = self.config.registrations.iter();
        systems
            .filter(|registration| system_name(&registration.system) == system_name(&actor.system))
            .flat_map(|registration| &registration.types)
            .find(|definition| definition.name == actor.r#type)
    }

    async fn run_activation(&self, activation: Activation, first: Run) {
        let definition = self.definition(&activation.1);
        let mut next = Some(first);
        while let Some(mut run) = next {
            let started = Instant::now();
            let mut has_succeeded = false;
            for (index, turn) in run.turns.iter().enumerate() {
                let within_ms = u128::from(turn.turn().start_within_ms);
                if within_ms > 0 && !(has_succeeded && started.elapsed().as_millis() <= within_ms) {
                    has_succeeded = false;
                    turn.end();
                    self.link
                        .outgoing
                        .send(Frame::Result(result_of(turn, Outcome::Cancelled(Cancelled {}))));
                    continue;
                }
                let is_last = index + 1 == run.turns.len();
                let (state, tags) = match is_last {
                    true => (run.state.take(), mem::take(&mut run.tags)),
                    false => (run.state.clone(), run.tags.clone()),
                };
                let input = TurnInput { handle: turn.clone(), state, tags };
                let result = telemetry::in_span(turn, self.run_turn(definition, turn, input)).await;
                has_succeeded = matches!(result.outcome, Some(Outcome::Reply(_)))
                    && !result.workflow.as_ref().is_some_and(|it| it.delete);
                if !is_last {
                    run.state = result.state.clone().or(run.state);
                    run.tags = result.tags.clone().map_or(run.tags, |tags| tags.values);
                }
                self.link.outgoing.send(Frame::Result(result));
            }
            next = self.turns.lock().complete(&activation, &run);
        }
    }

    async fn run_turn(
        &self,
        definition: Option<&ActorTypeDefinition>,
        turn: &TurnHandle,
        input: TurnInput,
    ) -> TurnResult {
        // An execution may still begin attempts, which need a session after it has lost its own.
        let _work = turn.turn().execution.is_some().then(|| self.link.updates.work.token());
        let name = &turn.turn().action;
        let is_known = action(definition, name).is_some()
            || definition.is_some_and(|it| match it.workflow {
                Some(_) => turn.turn().execution.is_some(),
                None => name == CHECK_ACTION,
            });
        let work = async {
            match is_known {
                true => turn.interruptible(self.config.handler.run(input)).await,
                false => Some(TurnOutput::error(unknown_action(turn, definition))),
            }
        };
        let output = match turn.begin() {
            true => AssertUnwindSafe(work).catch_unwind().await,
            false => Ok(None),
        };
        let output = output.unwrap_or_else(|panic| Some(panicked(&*panic)));
        // An action that notices an interruption may return early with its work half done, so its output is discarded.
        let outcome = match (turn.end(), output) {
            (None, Some(output)) => return results::finish(&self.link, turn, output),
            (Some(Interruption::TimedOut), _) => {
                let message = "the turn exceeded its timeout; its changes are discarded";
                let error = Error::platform(Code::DeadlineExceeded, "DEADLINE_EXCEEDED", message);
                Outcome::Error(error.into())
            }
            _ => Outcome::Cancelled(Cancelled {}),
        };
        result_of(turn, outcome)
    }
}

fn result_of(turn: &TurnHandle, outcome: Outcome) -> TurnResult {
    TurnResult { turn_id: turn.turn().turn_id, outcome: Some(outcome), ..TurnResult::default() }
}

fn action<'a>(
    definition: Option<&'a ActorTypeDefinition>,
    name: &str,
) -> Option<&'a ActionDefinition> {
    definition?.actions.iter().find(|action| action.name == name)
}

fn unknown_action(turn: &TurnHandle, definition: Option<&ActorTypeDefinition>) -> Error {
    let actor_type = &turn.actor().r#type;
    let action = &turn.turn().action;
    let problem = match definition {
        None => format!("this host does not run actor type {actor_type}"),
        Some(definition) => {
            let names: Vec<_> = definition.actions.iter().map(|action| &*action.name).collect();
            format!("actor type {actor_type} has no action {action}; it has {}", names.join(", "))
        }
    };
    Error::platform(Code::NotFound, "UNKNOWN_ACTION", format!("{problem}; nothing was run"))
}

fn panicked(panic: &(dyn Any + Send)) -> TurnOutput {
    let stack_trace = format!("the action panicked: {}", panic_message(panic));
    let error = Error::crash(&stack_trace);
    TurnOutput { stack_trace, ..TurnOutput::error(error) }
}

pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref().copied()).unwrap_or("no message")
}
