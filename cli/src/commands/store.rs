//! `callboard store`: commands for the database that holds the state of actors.

mod check;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard store`.
#[derive(Subcommand)]
pub(crate) enum StoreCommand {
    /// Test whether a database works as a store, without touching its data
    Check(check::CheckArgs),
}

// === impl StoreCommand ===

impl StoreCommand {
    pub(crate) fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Check(args) => args.run(global),
        }
    }
}
