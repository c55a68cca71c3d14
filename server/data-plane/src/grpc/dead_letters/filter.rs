//! Reads the dead letters that match a filter. They are stored encoded, so the database cannot filter them. The node
//! applies the filter instead.

use std::sync::Arc;

use callboard_proto::control::v1::{DeadLetter, DeadLetterFilter};
use callboard_statestore::{StateStore, is_full_page};
use callboard_types::{CallError, Millis};

use super::to_proto;
use crate::store::read_error;

/// The maximum number of store reads per page. After that the page is returned, even if it is empty.
const READS_MAX: usize = 20;

/// The minimum number of rows per store read, except for the first read of a page. Without a minimum, a request with a
/// small page size and a selective filter would scan very few rows.
const READ_ROWS_MIN: usize = 500;

/// A scan of one system's dead letters that match a filter.
pub(super) struct Scan {
    store: Arc<dyn StateStore>,
    system: String,
    source_type: String,
    filter: DeadLetterFilter,
}

/// Matching dead letters, oldest first.
pub(super) struct Page {
    pub(super) letters: Vec<DeadLetter>,
    /// The id to continue after, if there may be more.
    pub(super) next: Option<String>,
}

impl Scan {
    pub(super) fn new(
        store: Arc<dyn StateStore>,
        system: String,
        source_type: String,
        filter: DeadLetterFilter,
    ) -> Self {
        Self { store, system, source_type, filter }
    }

    /// Excludes the dead letters that were created after `time`.
    pub(super) fn until(mut self, time: Millis) -> Self {
        let before = time.0.saturating_add(1);
        let current = self.filter.died_before_ms;
        self.filter.died_before_ms = if current == 0 { before } else { current.min(before) };
        self
    }

    /// Reads at most `limit` dead letters with ids above `after`. They come from one store read, which bounds their
    /// size.
    pub(super) async fn page(&self, mut after: String, limit: usize) -> Result<Page, CallError> {
        let mut rows_max = limit;
        for _ in 0..READS_MAX {
            let query = self.store.dead_letters(&self.system, &self.source_type, &after, rows_max);
            let rows = query.await.map_err(|error| read_error(&error))?;
            let more = is_full_page(rows_max, rows.iter().map(|row| row.payload.len()));
            let mut next = rows.last().filter(|_| more).map(|last| last.id.clone());
            let mut letters: Vec<_> =
                rows.into_iter().map(to_proto).filter(|it| self.matches(it)).collect();
            if letters.len() > limit {
                letters.truncate(limit);
                next = letters.last().map(|last| last.id.clone());
            }
            match next {
                Some(last) if letters.is_empty() => after = last,
                next => return Ok(Page { letters, next }),
            }
            rows_max = limit.max(READ_ROWS_MIN);
        }
        Ok(Page { letters: Vec::new(), next: Some(after) })
    }

    fn matches(&self, letter: &DeadLetter) -> bool {
        let filter = &self.filter;
        let accepts = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
        let reason = letter.error.as_ref().map_or("", |error| &error.reason);
        accepts(&filter.target_type, letter.target.as_ref().map_or("", |target| &target.r#type))
            && accepts(&filter.action, &letter.action)
            && accepts(&filter.channel, &letter.channel)
            && (filter.reason.is_empty() || filter.reason.eq_ignore_ascii_case(reason))
            && letter.died_at_ms >= filter.died_since_ms
            && (filter.died_before_ms == 0 || letter.died_at_ms < filter.died_before_ms)
    }
}
