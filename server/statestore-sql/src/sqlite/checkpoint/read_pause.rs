//! Briefly delays new snapshots when they keep the write-ahead log from restarting.
//!
//! The log restarts only at a moment when no reader uses it. With overlapping queries, that moment would never come, and
//! the log would fill the disk. A pause lets the running queries finish. If a backup or a long query outlasts the pause, the
//! next one begins when the log has doubled, and may last twice as long.

use std::time::Duration;

use callboard_types::Tick;
use tokio::{sync::watch, time::timeout};

/// The maximum length of the first pause.
const FIRST_PAUSE_MS: u64 = 500;
/// The maximum length of any pause.
const PAUSE_MS_MAX: u64 = 16_000;
/// The time between checkpoints during a pause.
const RETRY_MS: u64 = 10;

/// The side of a pause at which a query connection waits.
#[derive(Debug)]
pub(crate) struct ReadGate(watch::Receiver<bool>);

impl ReadGate {
    pub(crate) async fn wait(&mut self) {
        // A writer that has failed no longer ends its pause.
        let open = self.0.wait_for(|is_paused| !is_paused);
        let _late = timeout(Duration::from_millis(PAUSE_MS_MAX), open).await;
    }
}

/// The writer's side of a pause.
#[derive(Debug)]
pub(super) struct ReadPause {
    is_paused: watch::Sender<bool>,
    wal_limit: u64,
    log_bytes: u64,
    /// The size of the log when the latest pause began, or 0 if the log has restarted since.
    paused_at_bytes: u64,
    next_length_ms: u64,
    until: Tick,
    /// The time of the next checkpoint, or never outside a pause.
    pub(super) due: Tick,
}

impl ReadPause {
    pub(super) fn new(wal_limit: u64) -> Self {
        Self {
            is_paused: watch::Sender::new(false),
            wal_limit,
            log_bytes: 0,
            paused_at_bytes: 0,
            next_length_ms: FIRST_PAUSE_MS,
            until: Tick(0),
            due: Tick::NEVER,
        }
    }

    pub(super) fn gates(&self) -> impl Fn() -> ReadGate + use<> {
        let is_paused = self.is_paused.clone();
        move || ReadGate(is_paused.subscribe())
    }

    pub(super) fn on_commit(&mut self, log_bytes: u64, now: Tick) {
        if log_bytes <= std::mem::replace(&mut self.log_bytes, log_bytes) {
            (self.paused_at_bytes, self.next_length_ms) = (0, FIRST_PAUSE_MS);
            self.end();
        } else if log_bytes / 2 >= self.wal_limit.max(self.paused_at_bytes)
            && self.due == Tick::NEVER
            && self.is_paused.receiver_count() > 0
        {
            (self.due, self.until) = (now, now.plus_millis(self.next_length_ms));
            self.paused_at_bytes = log_bytes;
            self.next_length_ms = PAUSE_MS_MAX.min(self.next_length_ms * 2);
            self.is_paused.send_replace(true);
        }
    }

    /// Ends a pause that has run out of time. Returns true if a checkpoint should start.
    pub(super) fn advance(&mut self, now: Tick) -> bool {
        if now < self.due {
            return false;
        }
        self.due = now.plus_millis(RETRY_MS);
        if now >= self.until {
            self.end();
        }
        now < self.until
    }

    pub(super) fn end(&mut self) {
        if std::mem::replace(&mut self.due, Tick::NEVER) != Tick::NEVER {
            self.is_paused.send_replace(false);
        }
    }
}
