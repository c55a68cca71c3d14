//! The in-memory state of an actor on the node that owns its shard.
//!
//! [`machine::Activation`] is a pure state machine: it takes inputs and the current time, and produces effects. The
//! shard worker that owns the activation executes the effects.

pub(crate) mod call_history;
pub mod changes;
pub mod chosen_ids;
pub mod delivery_markers;
pub mod inbox_record;
pub mod log;
pub mod machine;
pub mod named_timers;
pub mod operate;
pub mod order;
pub mod outcome;
pub mod outcome_cache;
pub mod run;
pub(crate) mod stream;
pub mod workflow;
