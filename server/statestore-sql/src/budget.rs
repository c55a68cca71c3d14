//! Limits the rows and bytes of a page, or of one step of a deletion.

use callboard_types::limits;

use crate::counter::signed;

/// The maximum number of index entries or log entries that one maintenance transaction deletes.
pub(crate) const DELETE_ROWS_MAX: usize = 1_000;
/// The size of log entries after which a maintenance transaction stops deleting.
const DELETE_BYTES_MAX: usize = 8 * 1_024 * 1_024;
/// The maximum number of deferred log trims that one transaction works on.
pub(crate) const TRIMS_MAX: usize = 32;

/// The remaining rows and bytes. The last row may exceed the bytes, so that a row of any size makes progress.
#[derive(Debug)]
pub(crate) struct Budget {
    rows: usize,
    bytes: usize,
    /// True once a row did not fit.
    pub(crate) is_exceeded: bool,
}

impl Budget {
    pub(crate) fn page(rows: usize) -> Self {
        Self { rows, bytes: limits::PAGE_BYTES, is_exceeded: false }
    }

    pub(crate) fn deletion() -> Self {
        Self { rows: DELETE_ROWS_MAX, bytes: DELETE_BYTES_MAX, is_exceeded: false }
    }

    /// Returns the number of rows to select. It includes one extra row, which shows whether more rows follow.
    pub(crate) fn limit(&self) -> usize {
        self.rows.saturating_add(1)
    }

    /// Returns the row size up to which all remaining rows would fit.
    pub(crate) fn bytes_per_row(&self) -> i64 {
        signed(self.bytes.checked_div(self.rows).unwrap_or(0) as u64)
    }

    /// Keeps the leading rows that fit. Each row is paired with its size.
    pub(crate) fn take<T>(&mut self, rows: Vec<(i64, T)>) -> Vec<T> {
        rows.into_iter().take_while(|(size, _)| self.admit(*size)).map(|(_, row)| row).collect()
    }

    /// Counts a row of the given size. Returns false if it does not fit.
    pub(crate) fn admit(&mut self, bytes: i64) -> bool {
        self.is_exceeded = self.rows == 0 || self.bytes == 0;
        self.rows = self.rows.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(usize::try_from(bytes).unwrap_or(0));
        !self.is_exceeded
    }
}
