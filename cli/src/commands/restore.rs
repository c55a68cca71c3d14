//! `callboard restore FILE`.

use std::path::PathBuf;

use callboard_server::backup;
use clap::Args;

use crate::{
    args::Global,
    commands::{cluster::recover, serve},
    failure::{Exit, Failure},
};

/// The arguments of `callboard restore`.
#[derive(Args)]
#[command(
    after_help = "Creates the data directory of a new first node from a `callboard backup` file. Stop all nodes, run this \
         command\nwith an empty directory, start the node with `callboard serve` and the same settings, and let \
         the other nodes join\nwith empty directories.\n\nA --full backup also restores the state store at \
         store.url, which must be empty and can be any supported database.\n\nOther backups contain no actors, so \
         first restore the database with its own tools. It does not matter which of the\ntwo backups is older: \
         shards get epochs higher than any in the store, and types that are newer than FILE return\nwhen hosts \
         register them. If you have no backup, use `callboard cluster recover`."
)]
pub(crate) struct RestoreArgs {
    /// File written by `callboard backup`
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    settings: serve::Settings,
}

// === impl RestoreArgs ===

impl RestoreArgs {
    /// Rebuilds the control plane in this node's data directory. A full backup also restores the state store.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        if !backup::is_full(&self.file) {
            return recover::rebuild(&self.settings, Some(&self.file), global);
        }
        let config = self.settings.load(global)?.config;
        let restored =
            tokio::runtime::Runtime::new()?.block_on(backup::restore(&config, &self.file));
        let restored = restored.map_err(|error| {
            Failure::new(Exit::Conflict, "RECOVER", format!("the backup was not restored: {error}"))
                .advice("use a complete backup, an empty data directory, an empty store, and the cluster's \
                     encryption keys")
        })?;
        recover::report(&restored, &config, global);
        Ok(())
    }
}
