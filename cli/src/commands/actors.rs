//! `callboard actors …`.

mod actor;
mod calls;
mod get;
mod history;
mod list;
mod log;
mod manage;
mod pending;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard actors`.
#[derive(Subcommand)]
pub(crate) enum ActorsCommand {
    /// List actors in key order. Flags can select only the busy, stuck, failing or largest actors
    List(list::ListArgs),
    /// Show an actor's location, current activity and queued calls
    Get(get::GetArgs),
    /// Save an actor's state now. Use this for types with snapshot durability, which otherwise save periodically
    Checkpoint(manage::ActorArgs),
    /// Remove an actor from memory once its mailbox is empty
    Deactivate(manage::ActorArgs),
    /// Cancel a running or queued call, a named timer or a delayed one-way call. A cancelled call is not retried
    Cancel(manage::CancelArgs),
    /// Delete an actor's state, tags, history, log and call history
    Delete(manage::ActorArgs),
    /// Show who called an actor, newest first, if its type keeps a call history
    Calls(calls::CallsArgs),
    /// Print or follow the entries that an actor has appended to its log
    Log(log::LogArgs),
    /// List the stored revisions of an actor
    History(history::HistoryArgs),
    /// Print a past state of an actor
    StateAt(history::StateAtArgs),
    /// Restore a past state of an actor as a new revision. The actor's log is not changed
    Restore(manage::RestoreArgs),
}

// === impl ActorsCommand ===

impl ActorsCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::List(args) => args.run(global).await,
            Self::Get(args) => args.run(global).await,
            Self::Checkpoint(args) => args.checkpoint(global).await,
            Self::Deactivate(args) => args.deactivate(global).await,
            Self::Cancel(args) => args.run(global).await,
            Self::Delete(args) => args.delete(global).await,
            Self::Calls(args) => args.run(global).await,
            Self::Log(args) => args.run(global).await,
            Self::History(args) => args.run(global).await,
            Self::StateAt(args) => args.run(global).await,
            Self::Restore(args) => args.run(global).await,
        }
    }
}
