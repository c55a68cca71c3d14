//! `callboard systems …`.

mod list;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard systems`.
#[derive(Subcommand)]
pub(crate) enum SystemsCommand {
    /// List the systems by name
    List,
}

// === impl SystemsCommand ===

impl SystemsCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::List => list::run(global).await,
        }
    }
}
