//! `callboard completions SHELL`.

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;

use crate::{Cli, args::Global, failure::Failure};

/// The arguments of `callboard completions`.
#[derive(Args)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate the script for
    #[arg(value_enum)]
    shell: Shell,
}

// === impl CompletionsArgs ===

impl CompletionsArgs {
    /// Prints the script on stdout.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Cli::command(), "callboard", &mut script);
        global.printer().script(&String::from_utf8_lossy(&script))?;
        Ok(())
    }
}
