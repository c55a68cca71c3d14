//! Workflows: the stored formats of a run, and the state machines that make its decisions. This crate does no I/O.
//!
//! A run is a durable actor. Its state is a [`RunState`], and its log is the journal, a list of [`Entry`] values. The data
//! plane passes each input to a [`Run`] or a [`Limiter`], and commits the [`Changes`] in the actor's transaction.
//! `server/decisions/workflows.md` gives the reasons.

mod check;
mod context;
mod journal;
mod machine;
mod message;
mod state;
mod value;

pub use check::ReplayCheck;
pub use context::{Changes, Context, Count, Now};
pub use journal::{Entry, Event, Kind};
pub use machine::{
    ENDS_STREAM_ENTRY, Run, Start, fork,
    limiter::{LIMITER_PREFIX, Limiter},
    retry_policy,
};
pub use message::{MESSAGE_ACTION, Message, Outgoing, PermitRequest, RetryOptions, Waiter};
pub use state::{Blocked, Pending, Phase, RunState, Status};
pub use value::{Address, Failure, Metadata, Value};
