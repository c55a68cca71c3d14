//! `callboard vacuum DIR`.

use std::path::PathBuf;

use clap::Args;

use crate::{
    args::Global,
    failure::{Exit, Failure},
};

/// Which store.
#[derive(Args)]
#[command(
    after_help = "A store gives free space back while its node runs, unless an earlier release made it: such a store needs \
    this once.\nIt takes room for a copy of the data in DIR, and for another one in TMPDIR."
)]
pub(crate) struct VacuumArgs {
    /// The folder with store.db
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

// === impl VacuumArgs ===

impl VacuumArgs {
    /// Rewrites the store.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let sizes =
            tokio::runtime::Runtime::new()?.block_on(callboard_server::vacuum(&self.folder));
        let (before, after) =
            sizes.map_err(|error| Failure::new(Exit::Conflict, "VACUUM", error.to_string()))?;
        global.talk().note(&format!("the store had {before} bytes and has {after}"));
        Ok(())
    }
}
