//! Holds one actor's log during an import. The log may not fit in memory, and it must be read again after a comparison
//! or a failed request, which a pipe does not allow.

use std::io::{self, Read as _, Seek as _, Write as _};

use callboard_proto::control::v1::LogEntry;
use callboard_types::limits;
use prost::Message as _;
use tempfile::SpooledTempFile;

/// Log entries in memory or, beyond one page, in a temporary file that has no name.
pub(super) struct Spool {
    file: SpooledTempFile,
    entries: u64,
    pub(super) bytes: usize,
    /// The line of the first entry that is too large for an actor's log. Only a workflow's journal may have one.
    pub(super) oversized_line: Option<u64>,
}

impl Spool {
    pub(super) fn new() -> Self {
        Self {
            file: SpooledTempFile::new(limits::PAGE_BYTES),
            entries: 0,
            bytes: 0,
            oversized_line: None,
        }
    }

    pub(super) fn push(&mut self, entry: &LogEntry) -> io::Result<()> {
        let mut record = entry.encoded_len().to_le_bytes().to_vec();
        entry.encode(&mut record)?;
        self.entries += 1;
        self.bytes += record.len();
        self.file.write_all(&record)
    }

    /// Reads the entries from the start.
    pub(super) fn entries(&mut self) -> io::Result<impl Iterator<Item = io::Result<LogEntry>>> {
        self.file.rewind()?;
        let mut reader = io::BufReader::new(&mut self.file);
        Ok((0..self.entries).map(move |_| {
            let mut length = [0; size_of::<usize>()];
            reader.read_exact(&mut length)?;
            let mut record = vec![0; usize::from_le_bytes(length)];
            reader.read_exact(&mut record)?;
            Ok(LogEntry::decode(record.as_slice())?)
        }))
    }
}
