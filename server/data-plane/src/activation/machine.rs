//! The activation state machine: the mailbox, turns, speculation and output gate of one actor.
//!
//! Calls wait in the mailbox in arrival order. The worker sends several consecutive turns to a host at once; such a
//! batch is called a *run*. When the host returns a turn's result, the turn is *settled*. Its reply and side effects
//! then wait at the output gate until its commit and all earlier commits are durable. Meanwhile, later turns may run
//! speculatively on the uncommitted state.
//!
//! The machine uses no clock and no I/O. The worker passes in the time and executes the [`Effect`]s.

mod actor_state;
mod admission;
mod built_in;
mod bulk;
mod call_records;
mod commit;
mod completion;
mod delivery_checks;
mod duplicates;
mod effect;
mod env;
mod executions;
mod extension;
mod fingerprints;
mod followers;
mod generation;
mod hand_back;
mod init;
mod internal;
mod operate;
mod outputs;
mod pending_work;
mod queued_call;
mod reply_extras;
mod resumable;
mod retries;
mod runs;
mod sizes;
mod snapshot_schedule;
mod status;
mod streams;
mod test_clock;
mod timeouts;
mod timers;
mod turns;

use callboard_types::{CallError, Durability, SessionId, Tick};
use thin_vec::ThinVec;

use super::{order::CompletedCalls, outcome::Outcomes, outcome_cache::OutcomeCache};

use actor_state::ActorState;
pub use admission::Admission;
use admission::{refuse, unknown_action};
use built_in::BuiltIn;
pub use commit::CommitUnit;
pub use effect::{Effect, TurnCall, TurnOutputs};
pub use env::Env;
pub use executions::EndedExecution;
pub use extension::Extension;
use init::Init;
use pending_work::{PendingWork, RunningTurn, SettledTurn, is_last_attempt};
use queued_call::{QueuedCall, Work, accepted, reply_to_all, send_outcome};
use snapshot_schedule::SnapshotSchedule;
pub use status::{CallView, Condition};
pub use streams::MessageRoute;
pub use timeouts::WakeResult;
pub(crate) use timeouts::cancelled as cancelled_by_caller;
use timers::IntervalTimers;
pub use timers::TIMER_ENTRY;
pub use turns::{ResultStatus, TurnCompletion, TurnView};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The actor's row is being loaded.
    Loading,
    /// The actor is loaded and can run turns.
    Active,
}

/// One actor in memory.
#[derive(Debug)]
pub struct Activation {
    phase: Phase,
    state: ActorState,
    outcomes: Outcomes,
    init: Init,
    snapshot: SnapshotSchedule,
    timers: IntervalTimers,
    last_used: Tick,
    /// The earliest pending wake-up.
    armed: Tick,
    /// The number of the last turn that entered the output gate.
    settled_count: u64,
    /// The number of the last turn that was submitted to the commit writer.
    submitted_count: u64,
    /// The inbox rows of calls that turned out to be duplicates. The next commit deletes them.
    stale_rows: ThinVec<u64>,
    /// The delivery outcomes that are cached in memory because no commit stores them.
    outcome_cache: Option<Box<OutcomeCache>>,
    /// Recently completed calls, which later calls may name as their predecessor.
    completed: CompletedCalls,
    /// The error that keeps the actor from making progress.
    blocking_error: Option<Box<CallError>>,
    /// The session whose host did not understand a call, or zero if there is none.
    avoided_session: SessionId,
    /// `None` while the actor is idle.
    busy: Option<Box<PendingWork>>,
    built_in: BuiltIn,
}

impl Activation {
    /// Creates an activation. It is active immediately if the type has no stored state. Otherwise it waits for
    /// [`Activation::on_loaded`].
    #[must_use]
    pub fn new(env: Env<'_>) -> Self {
        let phase = match env.definition.durability {
            Durability::Volatile => Phase::Active,
            Durability::Durable | Durability::Snapshot => Phase::Loading,
        };
        Self {
            phase,
            state: ActorState::default(),
            outcomes: Outcomes::default(),
            init: Init::new(env),
            snapshot: SnapshotSchedule::default(),
            timers: IntervalTimers::default(),
            last_used: env.now,
            armed: Tick::NEVER,
            settled_count: 0,
            submitted_count: 0,
            stale_rows: ThinVec::new(),
            outcome_cache: None,
            completed: CompletedCalls::default(),
            blocking_error: None,
            avoided_session: SessionId::default(),
            busy: None,
            built_in: BuiltIn::new(env.definition),
        }
    }

    /// Returns true if the node runs the actor's actions itself.
    #[must_use]
    pub fn is_built_in(&self) -> bool {
        self.built_in.is_some()
    }

    /// Fails every waiting, running and settled call. The activation must be dropped afterwards.
    pub fn fail_all(&mut self, error: &CallError, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.take() else { return };
        let (items, waits) = busy.cancel_all(fx);
        for item in items {
            reply_to_all(item, Err(error.clone()), fx);
        }
        for wait in waits {
            refuse(wait.call.reply_to, error.clone(), fx);
        }
    }

    fn busy_mut(&mut self) -> &mut PendingWork {
        self.busy.get_or_insert_with(Box::default)
    }

    /// Requests a wake-up at `at`, unless an earlier one is already pending.
    fn arm(&mut self, at: Tick, fx: &mut Vec<Effect>) {
        if at < self.armed {
            self.armed = at;
            fx.push(Effect::Wake(at));
        }
    }
}

#[cfg(test)]
mod tests;
