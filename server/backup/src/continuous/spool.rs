//! The queue of records that wait for their upload.
//!
//! It normally stays in memory, and overflows into a file during an outage. The file has no name, so it ends with the
//! process. After a restart, the node finds the missing pages in the database itself.

use std::{
    collections::VecDeque,
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use bytes::Bytes;

use super::handle::Coverage;
use crate::format::Point;

/// The size of the records that wait in memory.
const MEMORY_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The size at which a segment takes no more records.
const SEGMENT_BYTES: usize = 4 * 1024 * 1024;
/// The maximum number of records. Each needs memory even if its data is in the file.
const RECORDS_MAX: usize = 200_000;

/// What the upload must know about a record.
#[derive(Clone, Copy, Debug)]
pub(super) enum Label {
    Data,
    /// The first record of a base. It always begins a segment.
    BaseStart,
    Point(Point, Coverage),
}

enum Place {
    Memory(Bytes),
    File { offset: u64 },
}

pub(super) struct Spool {
    records: VecDeque<(Place, usize, Label)>,
    directory: PathBuf,
    file: Option<File>,
    file_bytes: u64,
    memory_bytes: u64,
    limit: u64,
    /// Set at the limit, and cleared only when the spool is empty. The next capture then has room for many changes.
    is_full: bool,
    /// The size of all records that were ever added.
    pub(super) added_bytes: u64,
}

impl Spool {
    pub(super) fn new(directory: &Path, limit: u64) -> Self {
        Self {
            records: VecDeque::new(),
            directory: directory.to_owned(),
            file: None,
            file_bytes: 0,
            memory_bytes: 0,
            limit,
            is_full: false,
            added_bytes: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns true if there is room for work that can wait. With a slow bucket, the spool may never be empty.
    pub(super) fn is_short(&self) -> bool {
        !self.is_full && self.memory_bytes + self.file_bytes < SEGMENT_BYTES as u64
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn push(&mut self, record: Bytes, label: Label) {
        let length = record.len();
        let mut place = None;
        if self.memory_bytes >= MEMORY_BYTES_MAX {
            place = self.write(&record).ok();
            // The disk may be full, so this record stays in memory and the capture stops.
            self.is_full |= place.is_none();
        }
        if place.is_none() {
            self.memory_bytes += length as u64;
        }
        self.records.push_back((place.unwrap_or(Place::Memory(record)), length, label));
        self.added_bytes += length as u64;
        self.is_full |= self.measure() >= self.limit || self.records.len() >= RECORDS_MAX;
    }

    fn write(&mut self, record: &[u8]) -> io::Result<Place> {
        let file = match &mut self.file {
            Some(file) => file,
            empty => empty.insert(tempfile::tempfile_in(&self.directory)?),
        };
        let offset = self.file_bytes;
        file.write_all_at(record, offset)?;
        self.file_bytes += record.len() as u64;
        Ok(Place::File { offset })
    }

    /// Returns the records of the next segment. They stay in the spool until [`remove`](Self::remove).
    pub(super) fn next_segment(&self) -> io::Result<(Vec<Bytes>, Vec<Label>)> {
        let mut bytes = 0;
        let taken = self.records.iter().take_while(|(_, length, label)| {
            let fits = bytes == 0 || bytes < SEGMENT_BYTES && !matches!(label, Label::BaseStart);
            bytes += length;
            fits
        });
        taken.map(|(place, length, label)| Ok((self.read(place, *length)?, *label))).collect()
    }

    fn read(&self, place: &Place, length: usize) -> io::Result<Bytes> {
        match place {
            Place::Memory(record) => Ok(record.clone()),
            Place::File { offset } => {
                let file = self.file.as_ref().expect("the file lasts until the spool is empty");
                let mut record = vec![0; length];
                file.read_exact_at(&mut record, *offset)?;
                Ok(record.into())
            }
        }
    }

    pub(super) fn remove(&mut self, count: usize) {
        for (place, length, _) in self.records.drain(..count) {
            if matches!(place, Place::Memory(_)) {
                self.memory_bytes -= length as u64;
            }
        }
        if self.records.is_empty() {
            self.file = None;
            self.file_bytes = 0;
            self.is_full = false;
        }
        self.measure();
    }

    /// Returns the space in use, and updates its metric.
    fn measure(&self) -> u64 {
        let bytes = self.memory_bytes + self.file_bytes;
        metrics::gauge!(crate::metric_names::SPOOL_BYTES).set(bytes as f64);
        bytes
    }
}
