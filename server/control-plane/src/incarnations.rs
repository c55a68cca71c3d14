//! Records the incarnations that were started from this data directory, in order to detect old copies of the directory.
//!
//! An incarnation is one run of the node's process. It is identified by a random id. Each process adds its id to a list
//! on disk before proposing the id to the cluster, so the list includes every committed incarnation that ran on this
//! directory.
//!
//! If the cluster has committed an incarnation that is not in the list, that incarnation ran on another copy of the
//! directory. This copy is then out of date, and this process must not act as the node.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    Error, Fatal,
    identity::{self, FORMAT},
};

const FILE: &str = "lives.json";
/// The maximum number of recorded incarnations. The latest committed incarnation is always kept. Older entries are
/// needed because a lagging peer may still report them. Newer entries come from processes that exited before their
/// start was committed.
const INCARNATIONS_MAX: usize = 256;

/// This process's incarnation and the earlier incarnations recorded in the data directory. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Incarnations(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    own: u64,
    /// The recorded incarnation ids, oldest first. `None` if the directory has no `lives.json` yet, in which case its
    /// earlier incarnations are unknown.
    recorded: Mutex<Option<Vec<u64>>>,
}

/// The contents of `lives.json`.
#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    lives: Vec<u64>,
}

impl Incarnations {
    /// Generates this process's incarnation id, and reads the earlier ids from `lives.json`. In a new data directory,
    /// the file is created immediately. In a directory from an older version, the file is created only when the next
    /// incarnation is committed.
    ///
    /// # Errors
    /// The file cannot be read or created, or a newer version wrote it.
    pub(crate) fn open(dir: &Path, is_new: bool) -> Result<Self, Error> {
        let path = dir.join(FILE);
        let recorded = match fs::read(&path) {
            Ok(bytes) => Some(read(&path, &bytes)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let empty = is_new.then(Vec::new);
                if let Some(lives) = &empty {
                    write(dir, lives).map_err(|source| unusable(path, source))?;
                }
                empty
            }
            Err(source) => return Err(unusable(path, source)),
        };
        let dir = dir.into();
        let recorded = Mutex::new(recorded);
        Ok(Self(Arc::new(Inner { dir, own: generate(), recorded })))
    }

    /// Returns this process's incarnation id.
    pub(crate) fn own(&self) -> u64 {
        self.0.own
    }

    /// Returns true if the incarnation may have been started from this data directory. Also returns true for 0, which
    /// means that the node has never started.
    pub(crate) fn may_contain(&self, incarnation: u64) -> bool {
        let recorded = self.0.recorded.lock();
        incarnation == 0
            || incarnation == self.0.own
            || recorded.as_ref().is_none_or(|lives| lives.contains(&incarnation))
    }

    /// Returns the incarnation ids to send to other nodes, ending with this process's id. The list is empty if the
    /// directory has no `lives.json`.
    pub(crate) fn to_announce(&self) -> Vec<u64> {
        let recorded = self.0.recorded.lock();
        recorded.as_ref().map(|lives| followed_by(lives, &[self.0.own])).unwrap_or_default()
    }

    /// Writes this process's incarnation id to `lives.json`, if that file exists. Call this method before proposing the
    /// incarnation as the successor of `previous`.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) async fn record(&self, previous: u64) -> Result<(), Fatal> {
        let recorded = self.0.recorded.lock().clone();
        match recorded {
            Some(lives) if !lives.contains(&self.0.own) => self.save(lives, previous).await,
            _ => Ok(()),
        }
    }

    /// Creates `lives.json` if the file does not exist. Call this method after this process's incarnation is committed.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) async fn on_committed(&self, previous: u64) -> Result<(), Fatal> {
        let is_there = self.0.recorded.lock().is_some();
        if is_there { Ok(()) } else { self.save(Vec::new(), previous).await }
    }

    async fn save(&self, lives: Vec<u64>, previous: u64) -> Result<(), Fatal> {
        let lives = followed_by(&lives, &[previous, self.0.own]);
        let dir = self.0.dir.clone();
        let saved = lives.clone();
        let written = tokio::task::spawn_blocking(move || write(&dir, &saved)).await;
        written.map_err(io::Error::other).flatten().map_err(|error| {
            let path = self.0.dir.join(FILE);
            Fatal::Failed(format!(
                "failed to write {}: {error}. Free some disk space and restart",
                path.display()
            ))
        })?;
        *self.0.recorded.lock() = Some(lives);
        Ok(())
    }
}

/// Returns `lives` followed by `last`. An incarnation that is in both lists appears only at the end. If the result
/// exceeds the limit, the oldest entries are dropped.
fn followed_by(lives: &[u64], last: &[u64]) -> Vec<u64> {
    let mut merged: Vec<u64> =
        lives.iter().filter(|incarnation| !last.contains(incarnation)).copied().collect();
    for incarnation in last.iter().filter(|incarnation| **incarnation != 0) {
        merged.retain(|earlier| earlier != incarnation);
        merged.push(*incarnation);
    }
    merged.drain(..merged.len().saturating_sub(INCARNATIONS_MAX));
    merged
}

/// Generates a random, non-zero incarnation number.
fn generate() -> u64 {
    let random = uuid::Uuid::now_v7();
    let (_, random) = random.as_u64_pair();
    random.max(1)
}

fn read(path: &Path, bytes: &[u8]) -> Result<Vec<u64>, Error> {
    let record: Record =
        serde_json::from_slice(bytes).map_err(|error| unusable(path.into(), error.into()))?;
    if record.format > FORMAT {
        let path = path.parent().unwrap_or(path).into();
        return Err(Error::NewerFormat { path, found: record.format, known: FORMAT });
    }
    Ok(record.lives)
}

fn write(dir: &Path, lives: &[u64]) -> io::Result<()> {
    let record = Record { format: FORMAT, lives: lives.to_vec() };
    let bytes = serde_json::to_vec(&record).expect("numbers always encode");
    identity::write(dir, FILE, &bytes)
}

fn unusable(path: PathBuf, source: io::Error) -> Error {
    Error::DataDirectory { path, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(dir: &Path, is_new: bool) -> Incarnations {
        Incarnations::open(dir, is_new).expect("readable")
    }

    #[tokio::test]
    async fn a_directory_records_only_its_own_incarnations() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let first = open(dir.path(), true);
        assert!(first.may_contain(0) && first.may_contain(first.own()) && !first.may_contain(7));
        first.record(0).await.expect("written");
        // The first process exited before its incarnation was committed.
        let second = open(dir.path(), false);
        second.record(0).await.expect("written");
        let third = open(dir.path(), false);
        assert!(third.may_contain(first.own()) && third.may_contain(second.own()));
        assert_eq!(third.to_announce(), [first.own(), second.own(), third.own()]);
        assert!(
            !second.may_contain(third.own()),
            "an old copy does not contain later incarnations"
        );
    }

    #[tokio::test]
    async fn a_directory_without_a_record_accepts_any_incarnation_until_one_is_committed() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let first = open(dir.path(), false);
        first.record(5).await.expect("nothing to do");
        assert!(first.may_contain(7) && first.to_announce().is_empty());
        first.on_committed(5).await.expect("written");
        let second = open(dir.path(), false);
        assert!(second.may_contain(5) && second.may_contain(first.own()) && !second.may_contain(7));
    }

    #[test]
    fn the_last_committed_incarnation_survives_any_number_of_failed_starts() {
        let mut lives = vec![5];
        for incarnation in 1_000..2_000 {
            lives = followed_by(&lives, &[5, incarnation]);
        }
        assert_eq!(lives.len(), INCARNATIONS_MAX);
        assert!(lives.contains(&5) && lives.ends_with(&[1_998, 5, 1_999]));
    }

    #[test]
    fn a_damaged_or_newer_record_is_refused() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for text in ["{", r#"{"format":9,"lives":[]}"#] {
            fs::write(dir.path().join(FILE), text).expect("written");
            Incarnations::open(dir.path(), true).expect_err(text);
        }
    }
}
