//! `callboard quotas …`.

mod delete;
mod list;
mod quota;
mod set;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard quotas`.
#[derive(Subcommand)]
pub(crate) enum QuotasCommand {
    /// Set the resource limits of a system
    Set(set::SetArgs),
    /// List the quotas and current usage of each system
    List,
    /// Remove all limits from a system
    Delete(delete::DeleteArgs),
}

// === impl QuotasCommand ===

impl QuotasCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Set(args) => args.run(global).await,
            Self::List => list::run(global).await,
            Self::Delete(args) => args.run(global).await,
        }
    }
}
