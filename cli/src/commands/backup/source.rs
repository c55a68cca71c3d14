//! The arguments that name an automatic backup, and a time in it.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use callboard_server::{
    Config,
    backup::{Request, parse_time},
};
use callboard_types::Millis;
use clap::Args;

use crate::{
    commands::{config, serve::key_and_value},
    failure::{Exit, Failure},
};

/// A backup, and the node's settings that are needed to read it.
#[derive(Args)]
pub(crate) struct Location {
    /// URL or directory of the backup. Default: the setting backup.url
    #[arg(value_name = "URL")]
    url: Option<String>,

    /// The node's configuration file, for backup.url and the encryption keys
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set any of the node's settings, as SECTION.KEY=VALUE, repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    set: Vec<(String, String)>,
}

/// A time in a backup.
#[derive(Args)]
pub(crate) struct Time {
    /// Time to restore, such as 2027-01-31T09:00:00Z or "10m ago". Default: the latest
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: Option<Millis>,

    /// Period from `callboard backup list`. Needed only for a time that the node's clock has shown twice
    #[arg(long, value_name = "N")]
    period: Option<u32>,
}

impl Location {
    /// Returns the backup's URL, and the node's settings.
    pub(in crate::commands) fn load(&self) -> Result<(String, Config), Failure> {
        let mut flags =
            Vec::from_iter(self.set.iter().map(|(key, value)| (key.as_str(), value.clone())));
        // No port of these settings is opened, and the node may have received this one as a flag.
        flags.push(("listen.insecure", "true".to_owned()));
        let config = config::load(self.config.as_deref(), &flags)?.config;
        let url = self.url.clone().unwrap_or_else(|| config.backup.url.clone());
        if url.trim().is_empty() {
            return Err(Failure::usage("no backup is named")
                .advice("give its URL, or the node's settings with --config"));
        }
        Ok((url, config))
    }
}

impl Time {
    pub(in crate::commands) fn is_given(&self) -> bool {
        self.at.is_some() || self.period.is_some()
    }

    pub(in crate::commands) fn request(&self, url: String) -> Request {
        Request { url, at: self.at, period: self.period }
    }
}

pub(in crate::commands) fn failure(error: impl fmt::Display) -> Failure {
    Failure::new(Exit::Conflict, "BACKUP", error.to_string())
}

/// Returns true if an argument names the location of an automatic backup, and not a file.
pub(in crate::commands) fn is_location(argument: &Path) -> bool {
    argument.is_dir() || argument.to_string_lossy().contains("://")
}
