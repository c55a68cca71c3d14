//! Returns free pages to the file system, in small steps between commits. The next checkpoint truncates the file.

use callboard_statestore::Error;
use callboard_types::Tick;

use super::Database;
use crate::{columns::Columns, sqlite::checkpoint::Checkpoints};

/// The delay between a commit and the next count of free pages.
const CHECK_DELAY_MS: u64 = 1_000;
/// The delay before retrying after a failed step.
const RETRY_DELAY_MS: u64 = 60_000;
/// The minimum free space that triggers shrinking. Smaller amounts are left for later commits to reuse.
const FREE_BYTES_MIN: u64 = 4 * 1_024 * 1_024;
/// The divisor of the free space threshold: the file is shrunk only if at least 1/`FREE_PARTS` of it is free. Some free
/// space is normal, because expiry constantly frees pages that new outcomes then reuse.
const FREE_PARTS: u64 = 10;
/// The target duration of a step, excluding its sync. Commits wait during a step.
const STEP_MS: u64 = 20;
/// The minimum and maximum number of pages per step.
const STEP_PAGES: (u64, u64) = (256, 2_048);
/// The pause between steps, as a multiple of the last step's duration.
const PAUSE_STEPS: u64 = 2;

const SIZES: &str =
    "SELECT * FROM pragma_freelist_count, pragma_page_count, pragma_page_size, pragma_auto_vacuum";

pub(super) struct Shrinker {
    due: Tick,
    step_pages: u64,
    is_shrinking: bool,
    has_advised: bool,
}

impl Shrinker {
    pub(super) fn new(now: Tick) -> Self {
        Self {
            due: now.plus_millis(CHECK_DELAY_MS),
            step_pages: STEP_PAGES.0,
            is_shrinking: false,
            has_advised: false,
        }
    }

    /// Returns when [`run`](Self::run) must be called.
    pub(super) fn due(&self) -> Tick {
        self.due
    }

    /// Schedules a count of free pages, which only a commit can change.
    pub(super) fn on_commit(&mut self, now: Tick) {
        if self.due == Tick::NEVER {
            self.due = now.plus_millis(CHECK_DELAY_MS);
        }
    }

    /// Runs one step if needed, and schedules the next one.
    pub(super) fn run(
        &mut self,
        database: &Database,
        checkpoints: &mut Checkpoints,
    ) -> Result<(), Error> {
        // This deadline remains if the step fails.
        self.due = Tick::now().plus_millis(RETRY_DELAY_MS);
        self.due = self.step(database, checkpoints)?;
        Ok(())
    }

    /// Releases some free pages to the file system, if enough are free. Returns when the next step is due.
    fn step(&mut self, database: &Database, checkpoints: &mut Checkpoints) -> Result<Tick, Error> {
        let sizes = database.connection.prepare(SIZES)?.row((), |row| {
            Ok((row.counter(0)?, row.counter(1)?, row.counter(2)?, row.counter(3)?))
        })?;
        let (free_pages, pages, page_bytes, auto_vacuum) = sizes.unwrap_or_default();
        let free_bytes = free_pages * page_bytes;
        metrics::gauge!(crate::metric_names::FREE_BYTES).set(free_bytes as f64);
        let is_worth_shrinking = free_bytes >= FREE_BYTES_MIN && free_pages >= pages / FREE_PARTS;
        if !is_worth_shrinking && !self.is_shrinking {
            return Ok(Tick::NEVER);
        }
        if auto_vacuum == 0 {
            if !std::mem::replace(&mut self.has_advised, true) {
                tracing::info!(
                    free_bytes,
                    "this store was created by an earlier release, so it reuses free space but cannot return it to \
                     the file system. To let the database file shrink, stop the node and run `callboard vacuum` on \
                     its data directory once"
                );
            }
            return Ok(Tick::NEVER);
        }
        let started = Tick::now();
        let took_ms = database.write(|connection| {
            connection.run_once(&format!("PRAGMA incremental_vacuum({})", self.step_pages))?;
            Ok(Tick::now().millis_after(started))
        })?;
        self.is_shrinking = free_pages > self.step_pages;
        if !self.is_shrinking {
            checkpoints.request();
        }
        let next = if took_ms < STEP_MS { self.step_pages * 2 } else { self.step_pages / 2 };
        self.step_pages = next.clamp(STEP_PAGES.0, STEP_PAGES.1);
        let now = Tick::now();
        Ok(now.plus_millis(now.millis_after(started).max(1) * PAUSE_STEPS))
    }
}
