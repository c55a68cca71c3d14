//! `callboard actors …`.

mod actor;
mod get;
mod history;
mod list;
mod pending;
mod tools;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard actors`.
#[derive(Subcommand)]
pub(crate) enum ActorsCommand {
    /// List actors by key, or only the busy, stuck, failing or largest actors
    List(list::ListArgs),
    /// Show an actor's location, current activity and queued calls
    Get(get::GetArgs),
    /// Save the state of a snapshot actor immediately
    Checkpoint(tools::ToolArgs),
    /// Remove an actor from memory once its mailbox is empty
    Deactivate(tools::ToolArgs),
    /// Cancel a running or queued call, a named timer or a delayed tell, without retrying it
    Cancel(tools::CancelArgs),
    /// Delete an actor's state, tags and history
    Delete(tools::ToolArgs),
    /// List the stored revisions of an actor
    History(history::HistoryArgs),
    /// Print a past state of an actor
    StateAt(history::StateAtArgs),
    /// Restore a past state of an actor as a new revision
    Restore(tools::RestoreArgs),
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
            Self::History(args) => args.run(global).await,
            Self::StateAt(args) => args.run(global).await,
            Self::Restore(args) => args.run(global).await,
        }
    }
}
