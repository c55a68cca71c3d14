//! Decides which range to read next, and tracks how far each one has been read.

use bytes::Bytes;

use crate::plan::{Plan, range::Range};

/// The most rows in one read: the largest page, and one row that shows whether more follow.
pub(super) const READ_ROWS_MAX: usize = callboard_types::limits::QUERY_PAGE_ROWS_MAX + 1;
/// The factor by which each further read of a range is larger.
const READ_GROWTH: usize = 2;

/// A read of the entries with `from <= (value, actor key) < to`, joined with their actors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// The index, or `None` to read the actors by key. The values are then empty.
    pub index: Option<u64>,
    /// The inclusive lower bound.
    pub from: (Bytes, Bytes),
    /// The exclusive upper bound.
    pub to: (Bytes, Bytes),
    /// True to start at the upper bound.
    pub descending: bool,
    /// The most rows to return.
    pub limit: usize,
}

#[derive(Debug)]
pub(super) struct Scanner {
    /// The unfinished ranges. The last one is read next.
    pending: Vec<Pending>,
    /// True if the ranges are merged by sort key, instead of being read one after another.
    merges: bool,
}

#[derive(Debug)]
struct Pending {
    range: Range,
    /// A lower bound for the sort keys of the unread rows.
    frontier: Vec<u8>,
    limit: usize,
}

impl Scanner {
    /// `rows` is the number of rows that the query expects to read.
    pub(super) fn new(plan: &Plan, rows: usize) -> Self {
        let merges = !plan.order.is_empty();
        // A merge reads from every range, so many ranges must start small to stay within the budget.
        let share =
            if merges { rows.saturating_mul(2).div_ceil(plan.ranges.len().max(2)) } else { rows };
        let limit = share.clamp(1, READ_ROWS_MAX);
        let pending = plan.ranges.iter().map(|it| Pending {
            range: it.clone(),
            frontier: it.sort_prefix.clone(),
            limit,
        });
        let mut pending: Vec<_> = pending.collect();
        if plan.ranges.first().is_some_and(|it| !it.descending) {
            pending.reverse();
        }
        pending.sort_by(|a, b| b.frontier.cmp(&a.frontier));
        Self { pending, merges }
    }

    /// Shrinks every range, to continue at a cursor.
    pub(super) fn restrict(&mut self, shrink: impl Fn(&mut Range)) {
        self.pending.retain_mut(|it| {
            shrink(&mut it.range);
            !it.range.is_empty()
        });
    }

    /// Returns a lower bound for the sort keys of all unread rows, or `None` if everything has been read.
    pub(super) fn frontier(&self) -> Option<&[u8]> {
        self.pending.last().map(|it| &it.frontier[..])
    }

    pub(super) fn next_read(&self, index: Option<u64>, rows_max: usize) -> Option<Read> {
        let Pending { range, limit, .. } = self.pending.last()?;
        let [from, to] =
            [&range.from, &range.to].map(|it| (it.0.clone().into(), it.1.clone().into()));
        Some(Read { index, from, to, descending: range.descending, limit: rows_max.min(*limit) })
    }

    pub(super) fn finish_range(&mut self) {
        self.pending.pop();
    }

    /// Records that the current range has been read through this entry.
    pub(super) fn advance(&mut self, value: &[u8], key: &str) {
        let Some(mut current) = self.pending.pop() else { return };
        current.range.skip_through(value, key.as_bytes());
        current.limit = (current.limit * READ_GROWTH).min(READ_ROWS_MAX);
        if self.merges {
            current.frontier = current.range.sort_key_after(value, key);
        }
        if !current.range.is_empty() {
            let position = self.pending.partition_point(|it| it.frontier >= current.frontier);
            self.pending.insert(position, current);
        }
    }
}
