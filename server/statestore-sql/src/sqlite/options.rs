//! Options for opening a SQLite store.

use std::{path::PathBuf, time::Duration};

use callboard_statestore::Error;
use callboard_types::limits;

/// The location of a SQLite store and its memory and disk settings, from the node's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqliteOptions {
    /// The data directory. It is created if missing, and only one process can use it at a time.
    pub data_dir: PathBuf,
    /// How long outcomes are kept after a call's creation. It also determines how many outcomes expire at once.
    pub outcome_window: Duration,
    /// The size of a database page in bytes. Applies only to a new database.
    pub page_size: u32,
    /// The page cache size of the write connection, in KiB. Each of the two read connections gets a quarter of this
    /// size.
    pub cache_kib: u32,
    /// The size of the write-ahead log, in bytes, above which commits pause until a checkpoint finishes. A checkpoint
    /// starts at half of this size at the latest.
    pub wal_limit: u64,
    /// The maximum size of the database in pages, or 0 for no limit. At the limit, commits fail as if the disk were
    /// full.
    pub max_pages: u32,
    /// The number of queries that can read at once.
    pub concurrent_queries: usize,
    /// The configured `journal_mode`. Only `wal` is accepted.
    pub journal_mode: String,
    /// The configured `synchronous` level. Anything weaker than `full` is rejected.
    pub synchronous: String,
}

impl SqliteOptions {
    /// Returns the default options for a data directory.
    #[must_use]
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        let window = u64::try_from(limits::OUTCOME_WINDOW_MS).unwrap_or(u64::MAX);
        Self {
            data_dir: data_dir.into(),
            outcome_window: Duration::from_millis(window),
            page_size: 4_096,
            cache_kib: 32 * 1_024,
            wal_limit: 64 * 1_024 * 1_024,
            max_pages: 0,
            concurrent_queries: limits::QUERIES_RUNNING_MAX,
            journal_mode: "wal".to_owned(),
            synchronous: "full".to_owned(),
        }
    }

    /// Parses `sqlite:DIRECTORY?setting=value&...`. The settings are `page_size`, `cache_kib`, `max_pages`,
    /// `journal_mode` and `synchronous`.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the URL is invalid. Weak durability settings are rejected later, when the store is
    /// opened.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        let refused = |why: String| Err(Error::Refused(why));
        let Some(rest) = url.strip_prefix("sqlite:") else {
            // The message omits the URL, which may contain a password.
            return refused(
                "store.url must start with sqlite:, postgres:// or mysql://".to_owned(),
            );
        };
        let rest = rest.strip_prefix("//").unwrap_or(rest);
        let (data_dir, settings) = rest.split_once('?').unwrap_or((rest, ""));
        if data_dir.is_empty() {
            return refused(format!("\"{url}\" names no data directory"));
        }
        let mut options = Self::new(data_dir);
        for setting in settings.split('&').filter(|setting| !setting.is_empty()) {
            let (name, value) = setting.split_once('=').unwrap_or((setting, ""));
            let number = || {
                let to_error =
                    |_| Error::Refused(format!("{name} must be a number, not \"{value}\""));
                value.parse::<u32>().map_err(to_error)
            };
            match name {
                "page_size" => options.page_size = number()?,
                "cache_kib" => options.cache_kib = number()?,
                "max_pages" => options.max_pages = number()?,
                "journal_mode" => value.clone_into(&mut options.journal_mode),
                "synchronous" => value.clone_into(&mut options.synchronous),
                _ => {
                    return refused(format!(
                        "\"{name}\" is not a setting of a SQLite store; the settings are page_size, \
                             cache_kib, max_pages, journal_mode and synchronous"
                    ));
                }
            }
        }
        Ok(options)
    }

    /// Returns the path of the database file.
    #[must_use]
    pub fn database(&self) -> PathBuf {
        self.data_dir.join(super::data_dir::DATABASE)
    }

    /// Rejects an invalid page size, and settings that would lose acknowledged commits in a power failure.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if !self.journal_mode.eq_ignore_ascii_case("wal") {
            return Err(Error::Refused(format!(
                "journal_mode={} is not supported: the store needs journal_mode=wal. Remove the setting",
                self.journal_mode
            )));
        }
        let synchronous = self.synchronous.to_ascii_lowercase();
        if !["full", "2", "extra", "3"].contains(&synchronous.as_str()) {
            return Err(Error::Refused(format!(
                "synchronous={} would lose acknowledged commits in a power failure: the store needs \
                 synchronous=full or synchronous=extra. Remove the setting",
                self.synchronous
            )));
        }
        let page_fits =
            self.page_size.is_power_of_two() && (512..=65_536).contains(&self.page_size);
        if !page_fits {
            return Err(Error::Refused(format!(
                "page_size={} is not a power of two between 512 and 65536",
                self.page_size
            )));
        }
        Ok(())
    }
}
