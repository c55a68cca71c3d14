//! Gives each node an empty location for its backup.

use std::path::Path;

use tempfile::TempDir;

use crate::{driver::Bench, error::Error};

/// A file system in memory. Like a bucket on another machine, it does not compete with the store for disk syncs.
const MEMORY: &str = "/dev/shm";

/// The start of the name of each directory or prefix.
const PREFIX: &str = "callboard-bench-";

/// The location of one backup. Dropping this value deletes a directory, but not the objects at a URL.
pub(super) enum Destination {
    Directory(TempDir),
    Url(String),
}

impl Destination {
    pub(super) fn new(bench: &Bench) -> Result<Self, Error> {
        let parent = match &bench.backup_url {
            Some(url) if url.contains("://") => {
                let name = format!("{PREFIX}{:016x}", rand::random::<u64>());
                return Ok(Self::Url(append_to_path(url, &name)));
            }
            Some(directory) => Path::new(directory),
            None if Path::new(MEMORY).is_dir() => Path::new(MEMORY),
            None => bench.folder.path(),
        };
        std::fs::create_dir_all(parent)?;
        Ok(Self::Directory(TempDir::with_prefix_in(PREFIX, parent)?))
    }

    /// Returns the setting that makes a node back up to this location.
    pub(super) fn setting(&self) -> String {
        format!("backup.url={}", self.url())
    }

    pub(super) fn url(&self) -> String {
        match self {
            Self::Directory(directory) => directory.path().display().to_string(),
            Self::Url(url) => url.clone(),
        }
    }
}

fn append_to_path(url: &str, name: &str) -> String {
    let (path, options) = url.split_at(url.find('?').unwrap_or(url.len()));
    format!("{}/{name}{options}", path.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_goes_before_the_options_of_a_url() {
        assert_eq!(append_to_path("gs://bucket", "one"), "gs://bucket/one");
        assert_eq!(
            append_to_path("s3://bucket/runs/?endpoint=http://127.0.0.1:9000/", "one"),
            "s3://bucket/runs/one?endpoint=http://127.0.0.1:9000/"
        );
    }
}
