//! A hash of each page of a database file, as the backup holds it.
//!
//! The hashes let a restarted node upload only the pages that differ. Their sum is the file's checksum, with which a restore
//! checks that it has every page.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct PageHashes {
    /// 0 stands for a page that the backup does not have.
    hashes: Vec<u64>,
    sum: u64,
}

impl PageHashes {
    /// Records a page's contents. Returns true if they have changed.
    pub(crate) fn update(&mut self, number: u32, page: &[u8]) -> bool {
        let at = number as usize;
        if at >= self.hashes.len() {
            self.hashes.resize(at + 1, 0);
        }
        let hash = xxh3_64_with_seed(page, number.into());
        let before = std::mem::replace(&mut self.hashes[at], hash);
        self.sum = self.sum.wrapping_sub(before).wrapping_add(hash);
        hash != before
    }

    /// Forgets the pages beyond the end of the file.
    pub(crate) fn truncate(&mut self, page_count: u32) {
        let kept = self.hashes.len().min(page_count as usize);
        self.sum = self.hashes.drain(kept..).fold(self.sum, u64::wrapping_sub);
    }

    pub(crate) fn checksum(&self) -> u64 {
        self.sum
    }

    pub(crate) fn page_count(&self) -> usize {
        self.hashes.len()
    }
}
