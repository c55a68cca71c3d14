//! `callboard hosts …`.

mod list;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard hosts`.
#[derive(Subcommand)]
pub(crate) enum HostsCommand {
    /// List the host sessions of all systems on the connected node, oldest first
    List {
        /// List the sessions on all nodes of the cluster
        #[arg(long)]
        all_nodes: bool,
    },
}

// === impl HostsCommand ===

impl HostsCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::List { all_nodes } => list::run(global, all_nodes).await,
        }
    }
}
