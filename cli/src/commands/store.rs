//! `callboard store`: commands for the database that holds the state of actors.

mod check;
mod moving;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard store`.
#[derive(Subcommand)]
pub(crate) enum StoreCommand {
    /// Test whether a database works as a store, without touching its data
    Check(check::CheckArgs),
    /// Move all data to another database while the cluster serves calls
    Move(moving::MoveArgs),
    /// Show the database in use, and the progress of a move
    Status,
}

// === impl StoreCommand ===

impl StoreCommand {
    pub(crate) fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Check(args) => args.run(global),
            Self::Move(args) => super::client(args.run(global)),
            Self::Status => super::client(moving::status(global)),
        }
    }
}
