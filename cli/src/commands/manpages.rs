//! `callboard manpages DIR`.

use std::path::PathBuf;

use clap::{Args, CommandFactory as _};

use crate::{Cli, args::Global, failure::Failure, new_file, output::Confirmation};

/// The arguments of `callboard manpages`.
#[derive(Args)]
pub(crate) struct ManpagesArgs {
    /// Output directory; created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

// === impl ManpagesArgs ===

impl ManpagesArgs {
    /// Writes a page for each command.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let written = std::fs::create_dir_all(&self.folder)
            .and_then(|()| clap_mangen::generate_to(Cli::command(), &self.folder));
        written.map_err(|error| new_file::unwritable(&self.folder, &error))?;
        global.reporter().note(&format!(
            "read the pages with `man -l {}`",
            self.folder.join("callboard.1").display()
        ));
        global.confirm(&Confirmation::new("wrote", "manpages", &self.folder.display()))
    }
}
