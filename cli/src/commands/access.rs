//! `callboard access …`.

mod explain;
pub(super) mod review;
pub(super) mod rule;
pub(super) mod scope;
mod whoami;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard access`.
#[derive(Subcommand)]
pub(crate) enum AccessCommand {
    /// Grant a role to a principal (an API key, certificate, user or group)
    Allow(rule::RuleArgs),
    /// Deny a principal the permissions of a role, overriding all allow rules
    Deny(rule::RuleArgs),
    /// Remove an access rule. Pass the same arguments that created the rule
    #[command(subcommand)]
    Remove(rule::RemoveCommand),
    /// List the access rules of all systems
    Rules,
    /// Check whether a principal has a permission, and show which access rule allows or denies it
    Explain(explain::ExplainArgs),
    /// Show the identity that the node authenticates you as
    Whoami,
}

// === impl AccessCommand ===

impl AccessCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Allow(args) => args.add(global, false).await,
            Self::Deny(args) => args.add(global, true).await,
            Self::Remove(command) => command.run(global).await,
            Self::Rules => rule::list(global).await,
            Self::Explain(args) => args.run(global).await,
            Self::Whoami => whoami::run(global).await,
        }
    }
}
