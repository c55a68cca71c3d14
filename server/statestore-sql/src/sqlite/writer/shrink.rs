//! Returns free pages to the file system, in small steps between commits. The next checkpoint truncates the file.

use std::{pin::Pin, time::Duration};

use callboard_statestore::Error;
use tokio::{
    sync::mpsc,
    time::{Instant, Sleep, sleep},
};

use super::Writer;
use crate::{
    columns::Columns, counter::unsigned, requests::WriteRequest, sqlite::connection::Parameters,
};

/// How often free pages are counted.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before retrying after a failed step.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// The minimum free space that triggers shrinking. Smaller amounts are left for later commits to reuse.
const FREE_BYTES_MIN: u64 = 4 * 1_024 * 1_024;
/// The divisor of the free space threshold: the file is shrunk only if at least 1/`FREE_PARTS` of it is free. Some free
/// space is normal, because expiry constantly frees pages that new outcomes then reuse.
const FREE_PARTS: u64 = 10;
/// The target duration of a step, excluding its sync. Commits wait during a step.
const STEP: Duration = Duration::from_millis(20);
/// The minimum and maximum number of pages per step.
const STEP_PAGES: (u64, u64) = (256, 2_048);
/// The pause between steps, as a multiple of the last step's duration.
const PAUSE_STEPS: u32 = 2;

const SIZES: &str =
    "SELECT * FROM pragma_freelist_count, pragma_page_count, pragma_page_size, pragma_auto_vacuum";

pub(super) struct Shrinker {
    due: Pin<Box<Sleep>>,
    step_pages: u64,
    is_shrinking: bool,
    has_advised: bool,
}

impl Shrinker {
    pub(super) fn new() -> Self {
        Self {
            due: Box::pin(sleep(CHECK_INTERVAL)),
            step_pages: STEP_PAGES.0,
            is_shrinking: false,
            has_advised: false,
        }
    }

    /// Waits for the writer's next request, and runs the shrink steps that become due during the wait.
    pub(super) async fn until_job(
        &mut self,
        writer: &mut Writer,
        jobs: &mut mpsc::Receiver<WriteRequest>,
    ) -> Option<WriteRequest> {
        loop {
            tokio::select! {
                biased;
                () = &mut self.due => {}
                job = jobs.recv() => return job,
            }
            let pause = self.step(writer).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "failed to release the store's free space; retrying later");
                writer.health.record_error(&error);
                RETRY_DELAY
            });
            self.due.as_mut().reset(Instant::now() + pause);
        }
    }

    /// Runs one step if needed. Returns the delay until the next one.
    async fn step(&mut self, writer: &mut Writer) -> Result<Duration, Error> {
        writer.health.check()?;
        let rows = writer.connection.run_static(SIZES).await?;
        let number = |at| rows.first().map_or(Ok(0), |row| row.number(at)).map(unsigned);
        let (free, pages, page_bytes, mode) = (number(0)?, number(1)?, number(2)?, number(3)?);
        let free_bytes = free * page_bytes;
        metrics::gauge!(crate::metric_names::FREE_BYTES).set(free_bytes as f64);
        let is_much = free_bytes >= FREE_BYTES_MIN && free >= pages / FREE_PARTS;
        if !is_much && !self.is_shrinking {
            return Ok(CHECK_INTERVAL);
        }
        if mode == 0 {
            if !std::mem::replace(&mut self.has_advised, true) {
                tracing::info!(
                    free_bytes,
                    "this store was created by an earlier release, so it reuses free space but cannot return it to \
                     the file system. To let the database file shrink, stop the node and run `callboard vacuum` on \
                     its data directory once"
                );
            }
            return Ok(CHECK_INTERVAL);
        }
        let begun = Instant::now();
        writer.begin().await?;
        let text = format!("PRAGMA incremental_vacuum({})", self.step_pages);
        let moved = writer.connection.execute(text.into(), Parameters::default()).await;
        let took = begun.elapsed();
        writer.end(moved.map(drop)).await?;
        writer.count(self.step_pages * page_bytes);
        writer.written.more.notify_one();
        self.is_shrinking = free > self.step_pages;
        let next = if took < STEP { self.step_pages * 2 } else { self.step_pages / 2 };
        self.step_pages = next.clamp(STEP_PAGES.0, STEP_PAGES.1);
        Ok(begun.elapsed() * PAUSE_STEPS)
    }
}
