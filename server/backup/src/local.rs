//! The files that a continuous backup keeps in the node's data directory.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{format::Header, page_hashes::PageHashes};

const OWNERSHIP: &str = "backup-writers.json";
const HASHES: &str = "backup-pages";
/// The maximum number of writer ids that are remembered. Each start of the node adds one.
const WRITERS_MAX: usize = 1_000;

/// The backup's files in a data directory.
#[derive(Clone, Debug)]
pub struct LocalState {
    pub(crate) directory: PathBuf,
}

/// Which backups a data directory may continue. A cluster id would not do, because copies of the directory share it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ownership {
    /// The ids of the processes that have used this directory, oldest first.
    writers: Vec<u64>,
    /// The cluster from whose backup the directory was restored, until the node has taken that backup over.
    pub(crate) replaces: Option<String>,
    /// The `open_count` of the last process that has uploaded all of its changes.
    pub(crate) finished: Option<u64>,
}

impl Ownership {
    pub(crate) fn has_written(&self, header: &Header) -> bool {
        self.writers.contains(&header.writer)
    }

    pub(crate) fn add(&mut self, writer: u64) {
        self.writers.retain(|other| *other != writer);
        self.writers.push(writer);
        if self.writers.len() > WRITERS_MAX {
            self.writers.remove(0);
        }
    }
}

/// Identifies a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SegmentId {
    pub(crate) number: u64,
    pub(crate) checksum: u64,
}

impl LocalState {
    /// Refers to the files in a data directory.
    #[must_use]
    pub fn new(data: &Path) -> Self {
        Self { directory: data.to_owned() }
    }

    /// Returns the paths of the files.
    #[must_use]
    pub fn files(&self) -> [PathBuf; 2] {
        [OWNERSHIP, HASHES].map(|name| self.directory.join(name))
    }

    /// Lets the node take over the backup of a cluster from which it was restored.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn allow_takeover(&self, cluster: &str) -> io::Result<()> {
        self.save_ownership(&Ownership {
            replaces: Some(cluster.to_owned()),
            ..Ownership::default()
        })
    }

    pub(crate) fn ownership(&self) -> io::Result<Ownership> {
        match fs::read(self.directory.join(OWNERSHIP)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Ownership::default()),
            bytes => serde_json::from_slice(&bytes?)
                .map_err(|error| io::Error::other(format!("{OWNERSHIP} is damaged: {error}"))),
        }
    }

    pub(crate) fn save_ownership(&self, ownership: &Ownership) -> io::Result<()> {
        let temporary = self.directory.join(OWNERSHIP).with_extension("new");
        let mut file = File::create(&temporary)?;
        file.write_all(&serde_json::to_vec(ownership)?)?;
        file.sync_all()?;
        fs::rename(temporary, self.directory.join(OWNERSHIP))?;
        File::open(&self.directory)?.sync_all()
    }

    /// Returns the saved hashes, and the segment at whose end they applied.
    pub(crate) fn hashes(&self) -> Option<(SegmentId, PageHashes)> {
        let bytes = fs::read(self.directory.join(HASHES)).ok()?;
        let (content, checksum) = bytes.split_last_chunk()?;
        postcard::from_bytes(content).ok().filter(|_| xxh3_64(content).to_le_bytes() == *checksum)
    }

    /// The file is not synced, because its loss only makes the node upload a new base.
    pub(crate) fn save_hashes(&self, at: SegmentId, hashes: &PageHashes) {
        let mut bytes = postcard::to_vec(&(at, hashes)).expect("plain data always encodes");
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        let path = self.directory.join(HASHES);
        let temporary = path.with_extension("new");
        if let Err(error) = fs::write(&temporary, bytes).and_then(|()| fs::rename(temporary, path))
        {
            tracing::warn!(%error, "failed to write {HASHES}; the next start may upload the whole database");
        }
    }
}
