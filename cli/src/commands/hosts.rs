//! `callboard hosts …`.

mod list;

use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// What can be asked about host processes.
#[derive(Subcommand)]
pub(crate) enum HostsCommand {
    /// List the sessions of the node, oldest first
    List {
        /// Those of every node of the cluster
        #[arg(long)]
        all_nodes: bool,
    },
}

// === impl HostsCommand ===

impl HostsCommand {
    /// Runs the verb.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::List { all_nodes } => list::run(global, all_nodes).await,
        }
    }
}
