//! Tracks which pages the backup lacks, and turns them into records.
//!
//! Besides the pages that commits have written, each capture can advance a *sweep* through the whole file. A page that
//! changes after the sweep has passed it is uploaded like any other, so a sweep needs no long read transaction.

use std::{collections::BTreeSet, mem};

use callboard_types::{Cipher, backup::PageCapture};

use super::spool::{Label, Spool};
use crate::{Error, format::Record, page_hashes::PageHashes};

/// The size of a record before compression.
pub(super) const RECORD_BYTES: usize = 256 * 1024;
/// The size of the pages that one step of a sweep uploads. Newer changes wait behind them.
const STEP_UPLOADED_BYTES: usize = 4 * 1024 * 1024;
/// The size of the pages that one step of a sweep reads. Checkpoints wait during a step.
const STEP_READ_BYTES: usize = 64 * 1024 * 1024;

#[derive(Clone, Copy, Debug)]
struct Sweep {
    next: u32,
    /// True if the sweep uploads every page. Otherwise it uploads the pages whose hashes differ.
    is_base: bool,
}

pub(super) struct Pages {
    pub(super) hashes: PageHashes,
    written: BTreeSet<u32>,
    /// The size of the file at the previous capture.
    page_count: Option<u32>,
    sweep: Option<Sweep>,
    /// True until the sweep ends, if pages outside `written` may differ from the backup too.
    is_uncertain: bool,
}

/// Collects pages into records.
struct Batch<'a> {
    numbers: Vec<u32>,
    data: Vec<u8>,
    spool: &'a mut Spool,
    cipher: &'a dyn Cipher,
}

impl Pages {
    pub(super) fn new(hashes: PageHashes) -> Self {
        Self {
            hashes,
            written: BTreeSet::new(),
            page_count: None,
            sweep: Some(Sweep { next: 0, is_base: false }),
            is_uncertain: true,
        }
    }

    pub(super) fn start_base(&mut self) {
        self.sweep = Some(Sweep { next: 0, is_base: true });
    }

    pub(super) fn is_sweeping(&self) -> bool {
        self.sweep.is_some()
    }

    /// Returns true if the records so far add up to the captured file.
    pub(super) fn is_complete(&self) -> bool {
        !self.is_uncertain && self.written.is_empty()
    }

    /// Notes which pages have changed.
    pub(super) fn observe(&mut self, capture: &mut PageCapture) {
        match capture.written.take() {
            Some(mut written) => self.written.append(&mut written),
            None => {
                let is_base = self.sweep.is_some_and(|sweep| sweep.is_base);
                self.sweep = Some(Sweep { next: 0, is_base });
                self.is_uncertain = true;
            }
        }
        // SQLite can grow the file without writing every new page.
        if let Some(before) = self.page_count.replace(capture.page_count) {
            self.written.extend(before..capture.page_count);
        }
        self.written.split_off(&capture.page_count);
        self.hashes.truncate(capture.page_count);
    }

    /// Adds the changed pages to the spool until it is full, and then runs a step of the sweep if `may_sweep` is set.
    pub(super) fn copy(
        &mut self,
        capture: &mut PageCapture,
        may_sweep: bool,
        spool: &mut Spool,
        cipher: &dyn Cipher,
    ) -> Result<(), Error> {
        let mut batch = Batch { numbers: Vec::new(), data: Vec::new(), spool, cipher };
        let mut page = vec![0; capture.page_size as usize];
        while !batch.spool.is_full()
            && let Some(number) = self.written.pop_first()
        {
            capture.reader.read(number, &mut page)?;
            if self.hashes.update(number, &page) {
                batch.add(number, &page)?;
            }
        }
        if let Some(sweep) = self.sweep.as_mut().filter(|_| may_sweep) {
            let mut uploaded = 0;
            for number in (sweep.next..capture.page_count).take(STEP_READ_BYTES / page.len()) {
                if uploaded >= STEP_UPLOADED_BYTES || batch.spool.is_full() {
                    break;
                }
                capture.reader.read(number, &mut page)?;
                if self.hashes.update(number, &page) || sweep.is_base {
                    uploaded += page.len();
                    batch.add(number, &page)?;
                }
                sweep.next += 1;
            }
            if sweep.next >= capture.page_count {
                self.sweep = None;
                self.is_uncertain = false;
            }
        }
        batch.flush()
    }
}

impl Batch<'_> {
    fn add(&mut self, number: u32, page: &[u8]) -> Result<(), Error> {
        self.data.reserve(RECORD_BYTES - self.data.len());
        self.numbers.push(number);
        self.data.extend_from_slice(page);
        if self.data.len() >= RECORD_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), Error> {
        if !self.numbers.is_empty() {
            let numbers = mem::take(&mut self.numbers);
            let record = Record::Pages { numbers, data: mem::take(&mut self.data).into() };
            self.spool.push(record.seal(self.cipher)?, Label::Data);
        }
        Ok(())
    }
}
