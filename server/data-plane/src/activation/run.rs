//! The part of an activation that only the actors of a workflow have: a run or a limiter, and the link to its host.

mod actions;
pub(crate) mod signal_with_start;

use std::{collections::VecDeque, ops::Range, sync::Arc};

use callboard_proto::host::v1::{WorkflowExecution, node_frame::Frame};
use callboard_statestore::{LogEntry, StateBlob};
use callboard_workflow::{Context, ForkSource, LIMITER_PREFIX, Limiter, Run, RunState, Value};
use serde::de::DeserializeOwned;

pub(super) use self::actions::{Answer, handle, is_deduplicated, unknown_run};
use super::log::decode_entry;
use crate::{budget::MemoryReservation, call::Call, session::SessionLink};

/// The actor behind a key of a workflow.
#[derive(Debug, Default)]
pub(super) enum Role {
    #[default]
    Absent,
    Run(Box<Run>),
    Limiter(Limiter),
    /// The stored data cannot be used, for this reason. The actor can still be deleted or imported.
    Unusable(String),
}

/// A request for a range of a log of the actor's type.
#[derive(Debug)]
pub struct LogRequest {
    /// The number that the result repeats.
    pub number: u64,
    /// The key of the actor that has the log.
    pub key: String,
    /// The positions to read.
    pub positions: Range<u64>,
    /// True if that actor's state is needed too. It is read first.
    pub with_state: bool,
}

/// The result of a [`LogRequest`].
#[derive(Debug)]
pub struct LogResult {
    /// The request's number.
    pub number: u64,
    /// The entries, or the reason why the store has rejected the read.
    pub entries: Result<Vec<LogEntry>, String>,
    /// The actor's state, if it was requested.
    pub state: Option<Box<StateBlob>>,
    /// The memory that the entries count against the node's budget.
    pub memory: Vec<MemoryReservation>,
}

#[derive(Debug, Default)]
pub(super) struct WorkflowActor {
    pub(super) role: Role,
    /// True if the actor's encoded state is older than `role`. Encoding it once per commit is cheaper.
    pub(super) is_state_stale: bool,
    /// True if an import has replaced a run's state, and its journal is still to come.
    is_replacing: bool,
    /// True from a discarded commit until the run is loaded again. That is like a takeover.
    pub(super) is_reloading: bool,
    /// The session of the latest execution.
    pub(super) host: Option<Arc<SessionLink>>,
    /// The data for the turn that is being dispatched.
    pub(super) execution: Option<WorkflowExecution>,
    /// The turn of the latest execution.
    pub(super) last_turn: u64,
    /// The frames for the host, each with the number of the settled turn that must be durable first.
    pub(super) frames: VecDeque<(u64, Frame)>,
    /// The memory of the journal that the execution replays.
    pub(super) memory: Vec<MemoryReservation>,
    /// The number of log reads so far, and the key of the one in progress.
    reads: u64,
    reading: Option<String>,
    /// The id and the data of the run that a waiting call forks.
    source: Option<(String, Result<ForkSource, String>)>,
}

impl WorkflowActor {
    /// Replaces everything with the stored data. `log_len` is the number of entries in the actor's log.
    pub(super) fn load(&mut self, key: &str, state: Option<&StateBlob>, log_len: u64) {
        let role = match state {
            None => Ok(Role::Absent),
            Some(state) if key.starts_with(LIMITER_PREFIX) => {
                serde_json::from_slice(&state.data).map(Role::Limiter)
            }
            Some(state) => {
                serde_json::from_slice(&state.data).map(|it| Role::Run(Run::load(it).into()))
            }
        };
        let role = match role {
            // An import writes the journal after the state.
            Ok(Role::Run(run)) if run.state().entries != log_len => Role::Unusable(format!(
                "its journal has {log_len} entries instead of {}; import it together with its log",
                run.state().entries
            )),
            Ok(Role::Limiter(limiter)) if limiter.queued > log_len => {
                Role::Unusable("its queue is missing; import it together with its log".into())
            }
            Ok(role) => role,
            Err(error) => Role::Unusable(format!("its state cannot be read: {error}")),
        };
        let Self { reads, is_replacing, is_reloading, .. } = *self;
        *self = Self { role, reads, is_replacing, is_reloading, ..Self::default() };
    }

    /// Handles an imported state or journal.
    pub(super) fn on_imported(&mut self, cx: &mut Context<'_>, replaces_run: bool) {
        self.is_replacing |= replaces_run;
        if let Role::Run(run) = &mut self.role {
            run.on_imported(cx, std::mem::take(&mut self.is_replacing));
        }
    }

    pub(super) fn run(&self) -> Option<&Run> {
        if let Role::Run(run) = &self.role { Some(run) } else { None }
    }

    pub(super) fn run_mut(&mut self) -> Option<&mut Run> {
        if let Role::Run(run) = &mut self.role { Some(run) } else { None }
    }

    /// Encodes the state if it has changed.
    pub(super) fn take_state(&mut self) -> Option<StateBlob> {
        let Value(encoded) = match &self.role {
            _ if !std::mem::take(&mut self.is_state_stale) => return None,
            Role::Run(run) => Value::json(run.state()),
            Role::Limiter(limiter) => Value::json(limiter),
            Role::Absent | Role::Unusable(_) => return None,
        };
        Some(StateBlob {
            content_type: encoded.content_type,
            type_url: encoded.type_url,
            data: encoded.data,
        })
    }

    /// Returns the time at which the actor needs its stored timer.
    pub(super) fn next_due(&self, now: i64) -> Option<i64> {
        match &self.role {
            Role::Run(run) => run.next_due(),
            Role::Limiter(limiter) => limiter.next_due(now),
            Role::Absent | Role::Unusable(_) => None,
        }
    }

    /// Returns the key and the range of a log that must be read before a call can be handled.
    pub(super) fn log_needed_by(
        &self,
        call: &Call,
        key: &str,
        own: Range<u64>,
    ) -> Option<(String, Range<u64>)> {
        match &self.role {
            Role::Limiter(limiter) if limiter.entries_needed() > 0 => {
                Some((key.to_owned(), own.start..own.start + limiter.entries_needed()))
            }
            Role::Absent => {
                let from = actions::fork_source(call)?;
                self.source.as_ref().is_none_or(|it| it.0 != from).then_some((from, 1..u64::MAX))
            }
            _ => None,
        }
    }

    pub(super) fn is_reading(&self) -> bool {
        self.reading.is_some()
    }

    pub(super) fn begin_read(&mut self, key: String, positions: Range<u64>) -> Box<LogRequest> {
        self.reads += 1;
        self.reading = Some(key.clone());
        let with_state = matches!(self.role, Role::Absent);
        Box::new(LogRequest { number: self.reads, key, positions, with_state })
    }

    pub(super) fn on_log(&mut self, cx: &mut Context<'_>, log: LogResult) {
        let Some(key) = self.reading.take_if(|_| log.number == self.reads) else { return };
        match &mut self.role {
            Role::Absent => self.source = Some((key, decode_source(log))),
            // The caller of the fork has given up.
            _ if key != cx.actor[2] => {}
            Role::Run(run) => {
                run.on_journal(cx, decode(log.entries));
                self.memory = log.memory;
            }
            Role::Limiter(limiter) => match decode(log.entries) {
                Ok(head) => limiter.on_entries(head),
                Err(error) => {
                    self.role = Role::Unusable(format!("its log cannot be read: {error}"));
                }
            },
            Role::Unusable(_) => {}
        }
    }
}

fn decode_source(log: LogResult) -> Result<ForkSource, String> {
    let state = log.state.map(|it| serde_json::from_slice::<Box<RunState>>(&it.data)).transpose();
    let state = state.map_err(|error| format!("its state: {error}"))?.unwrap_or_default();
    Ok(ForkSource { state, journal: decode(log.entries)? })
}

fn decode<T: DeserializeOwned>(entries: Result<Vec<LogEntry>, String>) -> Result<Vec<T>, String> {
    let decode_one = |entry: LogEntry| {
        let json = decode_entry(&entry).map_err(|error| error.message)?;
        serde_json::from_slice(&json.data)
            .map_err(|error| format!("entry {}: {error}", entry.position))
    };
    entries?.into_iter().map(decode_one).collect()
}
