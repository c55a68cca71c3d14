//! Decides which range to read next, and tracks how far each one has been read.

use super::read::Span;
use crate::plan::{Plan, range::Range};

/// The factor by which each further read of a range is larger.
const READ_GROWTH: usize = 2;

#[derive(Debug)]
pub(super) struct Scanner {
    /// The unfinished ranges. The last one is read next.
    pending: Vec<Pending>,
    /// True if the ranges are merged by sort key, instead of being read one after another.
    merges: bool,
    rows_max: usize,
}

#[derive(Debug)]
struct Pending {
    source: usize,
    range: Range,
    /// A lower bound for the sort keys of the unread rows.
    frontier: Vec<u8>,
    limit: usize,
}

impl Scanner {
    /// `rows` is the number of rows that the query expects to read, and `rows_max` the most that one read may return.
    pub(super) fn new(plan: &Plan, merges: bool, rows: usize, rows_max: usize) -> Self {
        let count: usize = plan.sources.iter().map(|it| it.ranges.len()).sum();
        // A merge reads from every range, so many ranges must start small to stay within the budget.
        let share = if merges { rows.saturating_mul(2).div_ceil(count.max(2)) } else { rows };
        let limit = share.clamp(1, rows_max);
        let ranges = plan
            .sources
            .iter()
            .enumerate()
            .flat_map(|(source, it)| it.ranges.iter().map(move |range| (source, range)));
        let pending = ranges.map(|(source, range)| Pending {
            source,
            range: range.clone(),
            frontier: range.sort_prefix.clone(),
            limit,
        });
        let mut pending: Vec<_> = pending.collect();
        if pending.first().is_some_and(|it| !it.range.descending) {
            pending.reverse();
        }
        pending.sort_by(|a, b| b.frontier.cmp(&a.frontier));
        Self { pending, merges, rows_max }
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

    /// Returns the position of the source that is being read.
    pub(super) fn source(&self) -> usize {
        self.pending.last().map_or(0, |it| it.source)
    }

    pub(super) fn next_span(&self, plan: &Plan, rows_max: usize) -> Option<Span> {
        let Pending { source, range, limit, .. } = self.pending.last()?;
        let index = plan.sources[*source].index.as_ref().map(|it| it.id);
        Some(Span::new(index, range, rows_max.min(*limit)))
    }

    pub(super) fn finish_range(&mut self) {
        self.pending.pop();
    }

    /// Records that the current range has been read through this entry.
    pub(super) fn advance(&mut self, value: &[u8], key: &str) {
        let Some(mut current) = self.pending.pop() else { return };
        current.range.skip_through(value, key.as_bytes());
        current.limit = (current.limit * READ_GROWTH).min(self.rows_max);
        if self.merges {
            current.frontier = current.range.sort_key_after(value, key);
        }
        if !current.range.is_empty() {
            let position = self.pending.partition_point(|it| it.frontier >= current.frontier);
            self.pending.insert(position, current);
        }
    }
}
