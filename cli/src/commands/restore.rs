//! `callboard restore FILE`.

use std::path::PathBuf;

use callboard_server::backup;
use clap::Args;

use crate::{
    args::Global,
    commands::{cluster::recover, serve},
    failure::{Exit, Failure},
};

/// The backup, and the settings of the node that begins the cluster anew.
#[derive(Args)]
#[command(
    after_help = "Makes the data folder of a new first node from what `callboard backup` wrote. Stop every node first, \
    run this\nwith an empty folder, start the node with `callboard serve` and the same settings, and let the others join \
    it with\nempty folders.\n\nA backup made with --full also fills the store at store.url, which must be empty and may be \
    of any kind.\n\nAny other backup has no actors: restore the database with its own tools before this. Which of the two \
    backups was\ntaken first does not matter: shards are granted in epochs above all that the store has, and types that \
    are\nyounger than FILE come back when hosts register them. Use `callboard cluster recover` if there is no backup."
)]
pub(crate) struct RestoreArgs {
    /// What `callboard backup` wrote
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    settings: serve::Settings,
}

// === impl RestoreArgs ===

impl RestoreArgs {
    /// Rebuilds the control plane in this node's data folder, and from a full backup the store.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        if !backup::is_full(&self.file) {
            return recover::rebuild(&self.settings, Some(&self.file), global);
        }
        let config = self.settings.load(global)?.config;
        let restored =
            tokio::runtime::Runtime::new()?.block_on(backup::restore(&config, &self.file));
        let restored = restored.map_err(|error| {
            Failure::new(Exit::Conflict, "RECOVER", format!("the backup was not restored: {error}"))
                .advice("use a whole backup, an empty data folder, an empty store, and the cluster's encryption keys")
        })?;
        recover::report(&restored, &config, global);
        Ok(())
    }
}
