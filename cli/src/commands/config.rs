//! `callboard config …`, and the loading of settings for commands that run a node.

mod view;

use std::{env, path::Path};

use callboard_server::config::{self, Loaded, Origin};
use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The subcommands of `callboard config`.
#[derive(Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print the settings that `callboard serve` would run with
    View(view::ViewArgs),
}

// === impl ConfigCommand ===

impl ConfigCommand {
    /// Runs the subcommand.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::View(args) => args.run(global),
        }
    }
}

/// Returns the environment variables, skipping those whose name or value is not UTF-8.
pub(super) fn environment() -> impl Iterator<Item = (String, String)> {
    env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// Loads a node's settings. Flags override the environment, which overrides the file, which overrides the defaults.
pub(super) fn load(file: Option<&Path>, flags: &[(&str, String)]) -> Result<Loaded, Failure> {
    for (name, value) in env::vars_os() {
        let name = name.to_string_lossy();
        // Reject a value that is not UTF-8. Skipping it would silently select the setting's default, which could mean a
        // different data directory.
        if name.starts_with(config::ENV_PREFIX) && value.to_str().is_none() {
            return Err(Failure::usage(format!("{name} is not UTF-8 text"))
                .advice("save the env file as UTF-8"));
        }
    }
    config::load(file, environment(), flags).map_err(|error| {
        Failure::usage(error.to_string())
            .advice("list all settings and their sources with `callboard config view --origin`")
    })
}

/// Prints the warnings about settings on stderr.
pub(super) fn warn(loaded: &Loaded, global: &Global) {
    for warning in &loaded.warnings {
        global.reporter().warn(warning);
    }
}

/// Sets the log filter from `-q` and `-v`, unless `log.filter` was set explicitly.
pub(super) fn set_log_filter(loaded: &mut Loaded, global: &Global, levels: [&str; 4]) {
    if loaded.origins.get("log.filter") != Some(&Origin::Default) {
        return;
    }
    let level = if global.quiet { 0 } else { 1 + usize::from(global.verbose.min(2)) };
    loaded.config.log.filter = levels[level].to_owned();
}
