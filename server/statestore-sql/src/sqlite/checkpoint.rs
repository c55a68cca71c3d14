//! Copies committed pages from the write-ahead log into the database, concurrently with commits.
//!
//! By default SQLite checkpoints inside a commit once the log has grown, which delays that commit by about ten
//! milliseconds. Here a separate thread runs passive checkpoints instead, which do not block commits. The writer decides
//! when a checkpoint is due (`checkpoint/schedule.rs`), and wakes that thread only then.
//!
//! SQLite restarts the log from its beginning only after all of it has been copied. Under continuous commits, passive
//! checkpoints never catch up, so the writer copies the small remainder itself, between two commits. Restarts also make
//! commits faster, because a file that is overwritten syncs faster than a file that grows.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, TryRecvError, sync_channel},
    },
    task::Waker,
    thread,
    time::Duration,
};

use callboard_statestore::Error;
use callboard_types::Tick;

use crate::{columns::Columns, health::Health, sqlite::connection::StoreConnection};

mod read_pause;
mod schedule;

pub(crate) use read_pause::ReadGate;
use read_pause::ReadPause;
use schedule::Schedule;

/// Copies as much of the log as possible without waiting for other connections.
const PASSIVE: &str = "PRAGMA wal_checkpoint(PASSIVE)";
/// Reports the progress without copying anything.
const STATUS: &str = "PRAGMA wal_checkpoint(NOOP)";
/// The maximum number of additional passes, each of which copies the commits made during the previous pass.
const CATCH_UP_PASSES_MAX: usize = 4;
/// The number of frames that is small enough to leave to the writer.
const REMAINDER_FRAMES: u64 = 256;
/// The bytes that the log adds to each page.
pub(super) const FRAME_HEADER_BYTES: u64 = 24;
/// The offset of SQLite's lock-byte page in the database file.
const LOCK_PAGE_OFFSET: u64 = 1 << 30;
/// How long [`save_log`] waits for reads, in milliseconds, and the pause between its attempts.
const SAVE_TIMEOUT_MS: u64 = 60_000;
const SAVE_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// How many frames of the log are in the database file, and how many are not.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    copied: u64,
    remaining: u64,
}

fn checkpoint(connection: &StoreConnection, mode: &'static str) -> Result<Progress, Error> {
    let progress = connection.prepare(mode)?.row((), |row| {
        let frames = row.counter(1)?;
        let copied = row.counter(2)?;
        Ok(Progress { copied, remaining: frames.saturating_sub(copied) })
    });
    progress.map(Option::unwrap_or_default)
}

/// Returns how many frames of the log are in the database file, and how many it has in all.
pub(super) fn copied_and_total(connection: &StoreConnection) -> Result<(usize, usize), Error> {
    let status = connection
        .prepare(STATUS)?
        .row((), |row| Ok((row.number(0)? == 0).then_some((row.position(2)?, row.position(1)?))))?;
    let known = status.flatten().filter(|(copied, total)| copied <= total && *total < usize::MAX);
    known.ok_or_else(|| Error::Rejected("the write-ahead log is busy".into()))
}

/// Copies the whole log into the database file. Waits for reads that still need the old pages.
///
/// This rescues the commits of a log file that was deleted: SQLite can read the file for as long as it stays open.
pub(crate) fn save_log(writer: &StoreConnection) -> Result<(), Error> {
    let deadline = Tick::now().plus_millis(SAVE_TIMEOUT_MS);
    while Tick::now() < deadline {
        let is_complete = writer.prepare(PASSIVE)?.row((), |row| {
            // The first column is 1 while the background thread runs its own checkpoint.
            let is_busy = row.number(0)? != 0;
            // The other columns are the number of frames in the log, and the number of those that are copied.
            Ok(!is_busy && row.number(1)? == row.number(2)?)
        })?;
        if is_complete == Some(true) {
            return Ok(());
        }
        thread::park_timeout(SAVE_RETRY_PAUSE);
    }
    Err(Error::Unavailable("a long read still needs the old pages of the database file".into()))
}

/// The result of a checkpoint's background part.
#[derive(Clone, Copy, Debug)]
enum Background {
    /// The writer can copy the remainder, if there is one.
    Copied,
    /// A long read, such as a backup, still needs the old pages of the database file.
    Blocked,
    Failed,
}

/// The state of the checkpoint thread.
#[derive(Debug)]
pub(crate) struct Checkpointer {
    connection: StoreConnection,
    log: PathBuf,
    health: Arc<Health>,
    starts: Receiver<Waker>,
    results: SyncSender<Background>,
}

impl Checkpointer {
    /// Returns the thread's state and the writer's handle to it.
    pub(crate) fn open(
        connection: StoreConnection,
        log: PathBuf,
        wal_limit: u64,
        health: Arc<Health>,
    ) -> Result<(Self, Checkpoints), Error> {
        // Only one checkpoint runs at a time, so sending never blocks.
        let (start, starts) = sync_channel(1);
        let (results, result) = sync_channel(1);
        let page_bytes = connection.counter("PRAGMA page_size", ())?;
        let handle = Checkpoints {
            schedule: Schedule::new(wal_limit),
            read_pause: ReadPause::new(wal_limit),
            page_bytes,
            start,
            result,
        };
        let checkpointer = Self { connection, log, health, starts, results };
        // Copy an oversized log that a killed process left, so that the next commit restarts it. Otherwise, a node that
        // always crashes before its first checkpoint would grow the log until the disk is full.
        if checkpointer.measure_log() > wal_limit {
            match checkpoint(&checkpointer.connection, PASSIVE) {
                Ok(_) => {}
                // The disk may be full. The log still holds every commit, and a later checkpoint copies it.
                Err(error @ Error::Unavailable(_)) => {
                    tracing::warn!(%error, "failed to checkpoint the write-ahead log at startup");
                }
                Err(error) => return Err(error),
            }
        }
        Ok((checkpointer, handle))
    }

    /// Runs until the writer drops its handle, and returns the connection.
    pub(crate) fn run(self) -> StoreConnection {
        let mut is_failing = false;
        for writer in &self.starts {
            let result = self.copy();
            if let Err(error) = &result {
                self.health.record_error(error);
                if !is_failing {
                    tracing::warn!(%error, "checkpoint failed; the write-ahead log grows until one succeeds");
                }
            }
            is_failing = result.is_err();
            let _closing = self.results.send(result.unwrap_or(Background::Failed));
            writer.wake();
            self.measure_log();
        }
        self.connection
    }

    fn copy(&self) -> Result<Background, Error> {
        let mut result = Background::Blocked;
        let mut before = checkpoint(&self.connection, STATUS)?;
        for _ in 0..=CATCH_UP_PASSES_MAX {
            let pass = checkpoint(&self.connection, PASSIVE)?;
            if pass.remaining > 0 && pass.copied == before.copied {
                break;
            }
            result = Background::Copied;
            // SQLite syncs the database file only in a pass that reaches the end of the log. Without this sync, the writer's
            // pass would have to flush the pages of all passes.
            if checkpoint(&self.connection, STATUS)?.remaining > 0 {
                self.connection.sync_database()?;
            }
            before = checkpoint(&self.connection, STATUS)?;
            if before.remaining <= REMAINDER_FRAMES {
                break;
            }
        }
        Ok(result)
    }

    /// Returns the size of the log's file, and updates its metric.
    fn measure_log(&self) -> u64 {
        let bytes = self.log.metadata().map_or(0, |log| log.len());
        metrics::gauge!(crate::metric_names::LOG_BYTES).set(bytes as f64);
        bytes
    }
}

/// The writer's handle to the checkpoint thread.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    schedule: Schedule,
    read_pause: ReadPause,
    page_bytes: u64,
    start: SyncSender<Waker>,
    result: Receiver<Background>,
}

impl Checkpoints {
    /// Records a commit, after which the log has `frames` frames.
    pub(crate) fn on_commit(&mut self, frames: u64, now: Tick) {
        let log_bytes = frames * (self.page_bytes + FRAME_HEADER_BYTES);
        self.schedule.on_commit(log_bytes, now);
        self.read_pause.on_commit(log_bytes, now);
    }

    /// Returns a function that creates the gate for a query connection.
    pub(crate) fn read_gates(&self) -> impl Fn() -> ReadGate + use<> {
        self.read_pause.gates()
    }

    /// Asks for a checkpoint regardless of how much was written.
    pub(crate) fn request(&mut self) {
        self.schedule.request();
    }

    /// Returns when [`advance`](Self::advance) must be called, if no commit or wake-up comes first.
    pub(crate) fn due(&self) -> Tick {
        self.schedule.due().min(self.read_pause.due)
    }

    /// Finishes a checkpoint on the writer's connection, or starts one that is due. `waker` is woken when the background
    /// part has ended.
    pub(crate) fn advance(
        &mut self,
        writer: &StoreConnection,
        waker: &Waker,
        now: Tick,
    ) -> Result<(), Error> {
        let stopped = || Error::Fatal("the checkpoint thread stopped; see the log".into());
        if self.read_pause.advance(now) && !self.schedule.is_running() {
            self.schedule.request();
        }
        if !self.schedule.is_running() {
            if self.schedule.due() <= now {
                self.schedule.on_start();
                self.start.send(waker.clone()).map_err(|_| stopped())?;
            }
            return Ok(());
        }
        let background = match self.result.try_recv() {
            Ok(background) => background,
            Err(TryRecvError::Empty) if !self.schedule.must_pause_commits() => return Ok(()),
            Err(_) => self.result.recv().map_err(|_| stopped())?,
        };
        let is_complete = match background {
            Background::Copied if !self.schedule.has_restarted() => self.finish(writer),
            Background::Copied | Background::Blocked => Ok(false),
            Background::Failed => {
                self.schedule.on_failure(Tick::now());
                return Ok(());
            }
        };
        if matches!(is_complete, Ok(true)) {
            // Snapshots that begin now read only the database file, so the next commit can restart the log.
            self.read_pause.end();
        }
        match is_complete {
            Ok(is_complete) => self.schedule.on_end(is_complete, Tick::now()),
            Err(_) => self.schedule.on_failure(Tick::now()),
        }
        is_complete.map(drop)
    }

    /// Copies the remainder of the log. Returns false if a reader prevented that.
    fn finish(&self, writer: &StoreConnection) -> Result<bool, Error> {
        let progress = checkpoint(writer, PASSIVE)?;
        // When SQLite rebalances a B-tree, it briefly gives a page the number of the lock-byte page. If the database ends
        // before that page, the commit then scans the whole page cache. The cache mostly holds spilled outcomes that the
        // writer never reads again, so reloading the useful pages costs less than scanning the others in every commit.
        if writer.counter("PRAGMA page_count", ())? * self.page_bytes < LOCK_PAGE_OFFSET {
            writer.run_once("PRAGMA shrink_memory")?;
        }
        Ok(progress.remaining == 0)
    }
}
