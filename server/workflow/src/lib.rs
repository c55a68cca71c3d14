//! Workflows: the stored formats of a run, and the state machines that make its decisions. This crate does no I/O.
//!
//! A run is a durable actor. Its state is a [`RunState`], and its log is the journal, a list of [`Entry`] values. The data
//! plane passes each input to a [`Run`] or a [`Limiter`], and commits the [`Changes`] in the actor's transaction.
//! `server/decisions/workflows.md` gives the reasons.

mod check;
mod context;
mod delay;
mod journal;
mod machine;
mod message;
mod pending;
mod state;
mod value;

pub use check::ReplayCheck;
pub use context::{Changes, Context, Count, Now};
pub use journal::{Entry, Event, Kind};
pub use machine::{
    Asked, ENDS_STREAM_ENTRY, ForkSource, Repeats, Run, SEED_ENTRY, Start, check_signal_name, fork,
    id_suffix,
    limiter::{LIMITER_PREFIX, Limiter},
    retry_policy,
};
pub use message::{
    MESSAGE_ACTION, Message, Outgoing, PermitRequest, QueuedChild, RetryOptions,
    STEP_UPDATE_ACTION, Waiter,
};
pub use pending::{Pending, Phase};
pub use state::{Blocked, RunState, Status, Warning};
pub use value::{Address, Failure, JsonText, Metadata, Value};
