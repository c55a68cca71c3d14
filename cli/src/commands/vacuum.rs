//! `callboard vacuum DIR`.

use std::path::PathBuf;

use clap::Args;

use crate::{
    args::Global,
    failure::{Exit, Failure},
    output::Confirmation,
};

/// The arguments of `callboard vacuum`.
#[derive(Args)]
#[command(
    after_help = "A store normally reclaims free space automatically while its node runs. If the store was created by \
                  release 0.1.0-rc.1, run this command once to enable automatic reclaiming.\nThe command needs disk \
                  space for one copy of the data in DIR and another in TMPDIR."
)]
pub(crate) struct VacuumArgs {
    /// Directory that contains store.db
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
        global.reporter().note(&format!("the store had {before} bytes and now has {after}"));
        let confirmation = Confirmation::new("vacuumed", "store", &self.folder.display());
        global.confirm(&confirmation.with("bytesBefore", before).with("bytesAfter", after))
    }
}
