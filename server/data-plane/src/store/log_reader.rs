//! Reads whole logs for workflows, such as the journal that an execution replays.

use std::time::Duration;

use callboard_statestore::{LogEntry, LogRead};
use callboard_types::{Millis, limits};
use tokio::sync::Semaphore;

use crate::{
    activation::run::{LogRequest, LogResult},
    budget::{Budget, MemoryCategory},
};

/// The number of logs that are read concurrently.
const LOGS_AT_A_TIME: usize = 4;
/// The memory that a decoded entry needs in addition to its data, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 512;
/// The delay before a read while memory is short.
const MEMORY_PAUSE: Duration = Duration::from_millis(100);

/// Paces the reads, because very many runs can wake at the same time.
pub(super) struct LogReader {
    permits: Semaphore,
    budget: Budget,
}

impl LogReader {
    pub(super) fn new(budget: Budget) -> Self {
        Self { permits: Semaphore::new(LOGS_AT_A_TIME), budget }
    }

    /// Reads a range page by page. `page` returns `None` if the store has failed permanently, and so does this function.
    pub(super) async fn read<F>(
        &self,
        request: &LogRequest,
        page: impl Fn(LogRead) -> F,
    ) -> Option<LogResult>
    where
        F: Future<Output = Option<Result<(Vec<LogEntry>, bool), String>>>,
    {
        let _permit = self.permits.acquire().await;
        // Waiting runs may be the ones that fill the memory, so the reads slow down, but do not stop.
        if self.budget.is_at(limits::MEMORY_REFUSES_PERCENT) {
            tokio::time::sleep(MEMORY_PAUSE).await;
        }
        let number = request.number;
        let mut entries: Vec<LogEntry> = Vec::new();
        let mut memory = Vec::new();
        loop {
            let read = LogRead {
                after: entries.last().map_or(request.positions.start - 1, |last| last.position),
                before: request.positions.end,
                not_before: Millis(0),
                newest_first: false,
                limit: limits::QUERY_PAGE_ROWS_MAX,
            };
            let (found, has_more) = match page(read).await? {
                Ok(found) => found,
                Err(why) => {
                    return Some(LogResult { number, entries: Err(why), state: None, memory });
                }
            };
            let bytes = found.iter().map(|it| it.data.len() + ENTRY_OVERHEAD_BYTES).sum();
            memory.push(self.budget.reserve(MemoryCategory::States, bytes));
            entries.extend(found);
            if !has_more {
                return Some(LogResult { number, entries: Ok(entries), state: None, memory });
            }
            if self.budget.is_at(100) {
                tokio::time::sleep(10 * MEMORY_PAUSE).await;
            }
        }
    }
}
