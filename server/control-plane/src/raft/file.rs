//! A redb file that signals when it is closed.
//!
//! openraft does not wait for all of its tasks at shutdown, and any of them can hold the last reference to a file.
//! Closing syncs the file, and the file stays locked until then.

use std::ops::Deref;

use redb::Database;
use tokio::sync::watch;

/// An open database.
#[derive(Debug)]
pub(super) struct File {
    database: Database,
    /// The sender whose drop signals that the file is closed. It must be declared after the database, because fields
    /// are dropped in order.
    open: watch::Sender<()>,
}

/// Waits for a [`File`] to be closed, without keeping it open.
#[derive(Debug)]
pub(crate) struct CloseSignal(watch::Receiver<()>);

impl File {
    pub(super) fn new(database: Database) -> Self {
        Self { database, open: watch::Sender::new(()) }
    }

    pub(super) fn closed(&self) -> CloseSignal {
        CloseSignal(self.open.subscribe())
    }
}

impl Deref for File {
    type Target = Database;

    fn deref(&self) -> &Database {
        &self.database
    }
}

impl CloseSignal {
    pub(crate) async fn wait(mut self) {
        // Nothing is ever sent, so this returns when the sender is dropped.
        let _ = self.0.changed().await;
    }
}
