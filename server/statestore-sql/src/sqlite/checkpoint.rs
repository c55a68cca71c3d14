//! Copies committed pages from the write-ahead log into the database, concurrently with commits.
//!
//! By default SQLite checkpoints inside a commit once the log has grown, which delays that commit by about ten
//! milliseconds. Here a second connection runs passive checkpoints instead, which do not block commits.
//!
//! SQLite reuses the log from its start only after all of it has been copied. Under continuous commits, passive
//! checkpoints never catch up, so the log keeps growing. When it reaches its size limit, the writer therefore copies
//! the small remainder itself, between two commits.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use callboard_statestore::Error;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{sleep, timeout},
};

use crate::{
    health::Health,
    requests::WriteRequest,
    sqlite::{connection::StoreConnection, writer::WriteVolume},
};

/// Copies as much of the log as possible without waiting for other connections.
pub(crate) const PASSIVE_CHECKPOINT: &str = "PRAGMA wal_checkpoint(PASSIVE)";
/// The number of written bytes that triggers a checkpoint.
pub(crate) const START_BYTES: u64 = 4 * 1_024 * 1_024;
/// The idle time after which a checkpoint runs, even if little was written.
const QUIET: Duration = Duration::from_secs(1);
/// The minimum time between checkpoints, each of which syncs two files.
const PAUSE: Duration = Duration::from_millis(50);

/// The state of the checkpoint task.
#[derive(Debug)]
pub(crate) struct Checkpointer {
    pub(crate) connection: StoreConnection,
    pub(crate) log: PathBuf,
    pub(crate) wal_limit: u64,
    /// The smallest size of the log since the last checkpoint began.
    pub(crate) log_bytes_min: u64,
    pub(crate) written: Arc<WriteVolume>,
    pub(crate) writer: mpsc::WeakSender<WriteRequest>,
    pub(crate) health: Arc<Health>,
}

impl Checkpointer {
    /// Copies an oversized log that a killed process left, so that the next commit reuses the log from its start.
    /// Otherwise, a node that always crashes before its first checkpoint would grow the log until the disk is full.
    pub(crate) async fn at_startup(&mut self) -> Result<(), Error> {
        if self.log_bytes() <= self.wal_limit {
            return Ok(());
        }
        match self.connection.run_static(PASSIVE_CHECKPOINT).await {
            // The disk may be full. The log still holds every commit, and `run` retries.
            Err(error @ Error::Unavailable(_)) => {
                tracing::warn!(%error, "failed to checkpoint the write-ahead log at startup");
                Ok(())
            }
            done => done.map(drop),
        }
    }

    /// Runs until `stop` is set, and returns the connection.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) -> StoreConnection {
        let mut failing = false;
        loop {
            // Stopping interrupts only the waits. A statement always runs to completion.
            tokio::select! {
                () = self.due() => {}
                _ = stop.wait_for(|stop| *stop) => return self.connection,
            }
            let done = self.checkpoint().await;
            if let Err(error) = &done {
                self.health.record_error(error);
                self.written.bytes.fetch_add(1, Ordering::Relaxed);
                if !failing {
                    tracing::warn!(%error, "checkpoint failed; the write-ahead log grows until one succeeds");
                }
            }
            failing = done.is_err();
            tokio::select! {
                () = sleep(if failing { QUIET } else { PAUSE }) => {}
                _ = stop.wait_for(|stop| *stop) => return self.connection,
            }
        }
    }

    /// Waits until [`START_BYTES`] were written, the log has outgrown its limit, or the store has been idle for
    /// [`QUIET`] after a write.
    async fn due(&mut self) {
        loop {
            let written = self.written.bytes.load(Ordering::Relaxed);
            // `written` is an estimate that can be far too low, for example for large channel messages.
            if written >= START_BYTES || self.has_outgrown_limit() {
                return;
            }
            let more = self.written.more.notified();
            if written == 0 {
                more.await;
            } else if timeout(QUIET, more).await.is_err() {
                return;
            }
        }
    }

    /// Returns true if the log is above its limit and has grown by [`START_BYTES`]. Size alone is not enough: during a
    /// backup the log cannot shrink, so every commit would trigger a checkpoint.
    fn has_outgrown_limit(&mut self) -> bool {
        let size = self.log_bytes();
        self.log_bytes_min = self.log_bytes_min.min(size);
        size > self.wal_limit && size - self.log_bytes_min >= START_BYTES
    }

    fn log_bytes(&self) -> u64 {
        std::fs::metadata(&self.log).map_or(0, |log| log.len())
    }

    async fn checkpoint(&mut self) -> Result<(), Error> {
        self.written.bytes.store(0, Ordering::Relaxed);
        self.log_bytes_min = self.log_bytes();
        self.connection.run_static(PASSIVE_CHECKPOINT).await?;
        let size = self.log_bytes();
        metrics::gauge!(crate::metric_names::LOG_BYTES).set(size as f64);
        if size <= self.wal_limit {
            return Ok(());
        }
        // A second pass copies the commits made during the first, which leaves little for the writer to copy.
        self.connection.run_static(PASSIVE_CHECKPOINT).await?;
        let Some(writer) = self.writer.upgrade() else {
            return Ok(());
        };
        let (reply, done) = oneshot::channel();
        if writer.send(WriteRequest::FinishCheckpoint(reply)).await.is_ok() {
            // A closing store does not respond, but closing checkpoints the log anyway.
            done.await.unwrap_or(Ok(()))?;
        }
        Ok(())
    }
}
