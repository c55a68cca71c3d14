//! `callboard cluster join ADDRESS…`.

use std::process::ExitCode;

use clap::Args;

use crate::{args::Global, commands::serve, failure::Failure};

/// The arguments of `callboard cluster join`.
#[derive(Args)]
#[command(
    after_help = "All nodes of a cluster need the same cluster.secret (or a --join-token) and the same store.url:\n  \
         callboard cluster join 10.0.0.1:7072 --peer-listen 10.0.0.2:7072 --config callboard.toml"
)]
pub(crate) struct JoinArgs {
    /// Peer addresses of existing nodes. One reachable node is enough
    #[arg(required = true, value_name = "HOST:PORT")]
    peers: Vec<String>,

    #[command(flatten)]
    settings: serve::Settings,
}

// === impl JoinArgs ===

impl JoinArgs {
    /// Runs the node.
    pub(super) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        let mut settings = self.settings;
        settings.join(&self.peers);
        settings.serve(global)
    }
}
