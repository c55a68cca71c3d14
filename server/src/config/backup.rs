//! The `backup` settings.

use std::time::Duration;

use callboard_backup::{Location, parse_time};
use callboard_control_plane::schedules::next_cron_time;
use callboard_types::Millis;
use serde::{Deserialize, Serialize};

use super::{Config, Error, size};

const SPOOL_BYTES_MIN: u64 = 1_000_000;

/// Settings of the automatic backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BackupConfig {
    /// Where backups are stored: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or a directory (see
    /// docs/backups.md). A SQLite node uploads its changes every second, and a cluster takes full backups. A node without
    /// data restores the backup when it starts. If empty, there is no automatic backup.
    pub url: String,
    /// How far back a restore can go, such as 30d or 12h. The newest backup never expires.
    pub retention: String,
    /// Holds each reply of a SQLite node until its commit is uploaded. A lost disk then loses no acknowledged call, but
    /// calls take longer, and they wait while the bucket is unavailable.
    pub wait_for_upload: bool,
    /// The space for changes that wait for their upload, such as 256MiB. When it is full, the node records no restore
    /// points until the uploads have caught up.
    pub spool: String,
    /// When full backups of a shared database are taken, as a cron line in UTC.
    pub schedule: String,
    /// Another backup, which a node without data restores if `url` holds none. The node only reads it.
    pub restore_from: String,
    /// The time to restore from `restore_from`, such as 2027-01-31T09:00:00Z. If empty, the latest state is restored.
    pub restore_at: String,
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self {
            url: String::new(),
            retention: "30d".to_owned(),
            wait_for_upload: false,
            spool: "256MiB".to_owned(),
            schedule: "0 0 * * *".to_owned(),
            restore_from: String::new(),
            restore_at: String::new(),
        }
    }
}

fn invalid(key: &str, why: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("backup.{key} is invalid: {why}"))
}

impl BackupConfig {
    pub(crate) fn retention(&self) -> Result<Duration, Error> {
        // Someone who writes 6m for six months would lose the history within minutes.
        let is_ambiguous = self
            .retention
            .split(|it: char| !it.is_alphabetic())
            .any(|unit| unit.eq_ignore_ascii_case("m"));
        match humantime::parse_duration(&self.retention.trim().to_ascii_lowercase()) {
            Ok(retention) if retention.as_secs() > 0 && !is_ambiguous => Ok(retention),
            _ => Err(invalid("retention", "write a duration such as 30d, 12h, 90min or 6months")),
        }
    }

    pub(crate) fn spool_bytes(&self) -> Result<u64, Error> {
        let bytes = size(&self.spool).filter(|bytes| *bytes >= SPOOL_BYTES_MIN);
        bytes.ok_or_else(|| invalid("spool", "write a size of at least 1MB, such as 256MiB"))
    }

    /// Returns when the full backup after one at `last` is due.
    pub(crate) fn next_full_backup(&self, last: Millis) -> Result<Millis, Error> {
        let next = next_cron_time(&self.schedule, last)
            .map_err(|error| invalid("schedule", error.message))?;
        next.ok_or_else(|| invalid("schedule", "no future time matches it"))
    }

    pub(crate) fn restore_time(&self) -> Result<Option<Millis>, Error> {
        let given = Some(self.restore_at.as_str()).filter(|text| !text.is_empty());
        given.map(parse_time).transpose().map_err(|why| invalid("restore_at", why))
    }

    /// Checks new values for `url` and `schedule`, unless they are empty.
    pub(crate) fn check_syntax(url: &str, schedule: String) -> Result<(), Error> {
        if !url.is_empty() {
            Location::parse(url).map_err(|why| invalid("url", why))?;
        }
        if !schedule.is_empty() {
            Self { schedule, ..Self::default() }.next_full_backup(Millis::now())?;
        }
        Ok(())
    }

    pub(super) fn check(&self, config: &Config) -> Result<(), Error> {
        for (key, url) in [("url", &self.url), ("restore_from", &self.restore_from)] {
            if !url.is_empty()
                && Location::parse(url)
                    .map_err(|why| invalid(key, why))?
                    .is_inside(&config.node.data)
            {
                return Err(invalid(
                    key,
                    "it is inside the data directory, and would be lost with it",
                ));
            }
        }
        if self.wait_for_upload && self.url.is_empty() {
            return Err(invalid("wait_for_upload", "it needs backup.url"));
        }
        if self.restore_time()?.is_some()
            && (self.restore_from.is_empty() || self.restore_from == self.url)
        {
            let why = "it needs a backup.restore_from that differs from backup.url. To go back in the node's own backup, \
                       use `callboard restore --at`";
            return Err(invalid("restore_at", why));
        }
        self.retention()?;
        self.spool_bytes()?;
        if self.url.is_empty() { Ok(()) } else { self.next_full_backup(Millis::now()).map(drop) }
    }
}
