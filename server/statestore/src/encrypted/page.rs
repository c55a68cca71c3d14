//! Builds pages whose size limit applies to the decrypted rows.

use callboard_types::limits::PAGE_BYTES;

use crate::{Error, is_full_page};

/// A page of decrypted rows, which may take several reads of the inner store to fill.
///
/// Rows shrink when they are decrypted, so a full page from the inner store may end up below [`PAGE_BYTES`]. If it were
/// returned like that, the caller would mistake it for the last page.
pub(super) struct Page<R> {
    pub(super) rows: Vec<R>,
    bytes: usize,
    limit: usize,
    size: fn(&R) -> usize,
}

impl<R> Page<R> {
    pub(super) fn new(limit: usize, size: fn(&R) -> usize) -> Self {
        Self { rows: Vec::new(), bytes: 0, limit, size }
    }

    /// Returns the number of rows that still fit.
    pub(super) fn remaining(&self) -> usize {
        self.limit - self.rows.len()
    }

    /// Decrypts and adds the rows that the store returned for a limit of [`remaining`](Self::remaining). Returns true
    /// if the page is not full and the store may have more rows.
    pub(super) fn add(
        &mut self,
        found: Vec<R>,
        open: impl Fn(&mut R) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let may_have_more = is_full_page(self.remaining(), found.iter().map(self.size));
        for mut row in found {
            open(&mut row)?;
            self.bytes += (self.size)(&row);
            self.rows.push(row);
            if self.bytes >= PAGE_BYTES {
                return Ok(false);
            }
        }
        Ok(may_have_more && self.remaining() > 0)
    }
}
