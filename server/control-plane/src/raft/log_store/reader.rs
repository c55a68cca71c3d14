//! Reads log entries to replicate or apply them.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use openraft::{OptionalSend, storage::RaftLogReader};
use redb::{ReadableDatabase, ReadableTable};

use super::{LOG, Shared, decode};
use crate::raft::types::{Entry, TypeConfig, Vote};

/// The maximum total size of the entries in one message to a peer. A message always has at least one entry.
const BATCH_BYTES: usize = 1024 * 1024;

/// A log reader. It sees every entry as soon as the entry is appended, even before it is on disk.
pub(crate) struct LogReader {
    shared: Arc<Shared>,
}

impl LogReader {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the entries in `range` in order, up to a total of `bytes_max` bytes. The first entry is returned
    /// regardless of its size.
    fn read(
        &self,
        range: impl RangeBounds<u64> + Clone,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        if is_empty(&range) {
            return Ok(Vec::new());
        }
        // Read the tail before the disk. An entry that leaves the tail between the two reads is on disk by then.
        let tail: BTreeMap<u64, Arc<[u8]>> = {
            let memory = self.shared.memory.lock();
            memory.tail.range(range.clone()).map(|(at, bytes)| (*at, Arc::clone(bytes))).collect()
        };
        let transaction = self.shared.database.begin_read().map_err(io::Error::other)?;
        let log = transaction.open_table(LOG).map_err(io::Error::other)?;
        let mut entries = Vec::new();
        let mut bytes_read = 0;
        let bounds = (range.start_bound().cloned(), range.end_bound().cloned());
        for row in log.range(bounds).map_err(io::Error::other)? {
            let (index, bytes) = row.map_err(io::Error::other)?;
            // The tail takes precedence: the disk may still have the old content of an overwritten entry.
            if tail.first_key_value().is_some_and(|(first, _)| index.value() >= *first) {
                break;
            }
            if bytes_read > 0 && bytes_read + bytes.value().len() > bytes_max {
                return Ok(entries);
            }
            bytes_read += bytes.value().len();
            entries.push(decode(&*self.shared.cipher, bytes.value())?);
        }
        for bytes in tail.values() {
            if bytes_read > 0 && bytes_read + bytes.len() > bytes_max {
                break;
            }
            bytes_read += bytes.len();
            entries.push(decode(&*self.shared.cipher, bytes)?);
        }
        Ok(entries)
    }
}

/// Returns true if the range is empty. openraft may request an inverted range, on which `BTreeMap::range` panics.
fn is_empty(range: &impl RangeBounds<u64>) -> bool {
    let start = match range.start_bound() {
        Bound::Included(at) => *at,
        Bound::Excluded(at) => at.saturating_add(1),
        Bound::Unbounded => 0,
    };
    match range.end_bound() {
        Bound::Included(at) => *at < start,
        Bound::Excluded(at) => *at <= start,
        Bound::Unbounded => false,
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(range, usize::MAX)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start..end, BATCH_BYTES)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.shared.memory.lock().vote)
    }
}
