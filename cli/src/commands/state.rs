//! `callboard state …`.

mod get;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard state`.
#[derive(Subcommand)]
pub(crate) enum StateCommand {
    /// Print the committed state of an actor as JSON, without activating the actor or needing a host
    Get(get::GetArgs),
}

// === impl StateCommand ===

impl StateCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Get(args) => args.run(global).await,
        }
    }
}
