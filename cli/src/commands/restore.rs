//! `callboard restore FILE|URL`.

use std::path::PathBuf;

use callboard_server::backup;
use clap::Args;

use crate::{
    args::Global,
    commands::{backup::source, cluster::recover, serve},
    failure::{Exit, Failure},
};

/// The arguments of `callboard restore`.
#[derive(Args)]
#[command(
    after_help = "Creates the data directory of a cluster's first node from a backup:\n  1. Stop all \
                  nodes.\n  2. Run this command with an empty data directory.\n  3. Start the node with `callboard \
                  serve` and the same settings.\n  4. Let the other nodes join with empty data directories.\n\nA URL or \
                  a --full backup also restores the state store at store.url. That store must be empty, and can be any \
                  supported database.\n\nA file made without --full contains no actors, so first restore the \
                  database with its own tools. The database's backup may be older or newer than FILE. Actor \
                  types that are missing from FILE are recreated when hosts register them.\n\nThe cluster gets a new \
                  id, so any node of the old cluster that uses the store exits. If you have no backup, \
                  use `callboard cluster recover`."
)]
pub(crate) struct RestoreArgs {
    /// File written by `callboard backup`, or the URL or directory of an automatic backup (backup.url)
    #[arg(value_name = "FILE|URL")]
    file: PathBuf,

    #[command(flatten)]
    time: source::Time,

    #[command(flatten)]
    settings: serve::Settings,
}

// === impl RestoreArgs ===

impl RestoreArgs {
    /// Rebuilds the control plane in this node's data directory. A full backup also restores the state store.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let url = self.file.to_string_lossy();
        if source::is_location(&self.file) {
            let config = self.settings.load(global)?.config;
            let request = self.time.request(url.into_owned());
            let restored =
                tokio::runtime::Runtime::new()?.block_on(backup::restore_url(&config, &request));
            let restored = restored
                .map_err(|error| source::failure(error).at("the backup was not restored"))?;
            let time = backup::show_time(restored.time);
            global.reporter().note(&format!("restored the state of {time}"));
            return recover::report(&restored.recovered, Some(time), &config, global);
        }
        if self.time.is_given() {
            return Err(Failure::usage(format!(
                "--at needs the URL or the directory of an automatic backup, which {url} is not"
            )));
        }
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
        recover::report(&restored, None, &config, global)
    }
}
