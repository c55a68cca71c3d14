//! `callboard keys …`.

mod create;
mod list;
mod revoke;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard keys`.
#[derive(Subcommand)]
pub(crate) enum KeysCommand {
    /// Create an API key and grant it roles
    Create(create::CreateArgs),
    /// List the API keys by name
    List,
    /// Revoke an API key and remove its access rules
    Revoke(revoke::RevokeArgs),
}

// === impl KeysCommand ===

impl KeysCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Create(args) => args.run(global).await,
            Self::List => list::run(global).await,
            Self::Revoke(args) => args.run(global).await,
        }
    }
}
