//! The store as a running node uses it: a [`SqlStore`] that a move can replace, and whose writes can wait for a backup.
//!
//! Outside a move, a request costs a few atomic operations here.

mod gate;
mod requests;

use std::{
    ops::Deref,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use callboard_statestore::Error;
use callboard_types::backup::UploadBarrier;

use crate::{
    SqlStore,
    ring::Ring,
    transfer::{Changes, RowSet},
};
use gate::{Gate, Pass};

/// A store that can be paused and replaced.
#[derive(Debug)]
pub struct LiveStore {
    current: ArcSwap<SqlStore>,
    gate: Arc<Gate>,
    /// Set during a move.
    changes: ArcSwapOption<Changes>,
    barrier: OnceLock<Arc<dyn UploadBarrier>>,
    is_frozen: OnceLock<()>,
}

/// The current store. It is neither paused nor replaced while this value exists.
#[derive(Debug)]
pub struct Entered {
    store: Arc<SqlStore>,
    _pass: Pass,
}

impl Deref for Entered {
    type Target = SqlStore;

    fn deref(&self) -> &SqlStore {
        &self.store
    }
}

impl LiveStore {
    /// Wraps an open store.
    #[must_use]
    pub fn new(store: SqlStore) -> Self {
        Self {
            current: ArcSwap::from_pointee(store),
            gate: Arc::default(),
            changes: ArcSwapOption::empty(),
            barrier: OnceLock::new(),
            is_frozen: OnceLock::new(),
        }
    }

    /// Returns the current store, which a move may replace at any time.
    #[must_use]
    pub fn current(&self) -> Arc<SqlStore> {
        self.current.load_full()
    }

    /// Waits until the store is not paused.
    pub async fn enter(&self) -> Entered {
        let pass = self.gate.enter().await;
        Entered { store: self.current(), _pass: pass }
    }

    /// Makes each later write return only after it has been uploaded.
    pub fn wait_for_uploads(&self, barrier: Arc<dyn UploadBarrier>) {
        self.barrier.get_or_init(|| barrier);
    }

    /// Makes each later write wait forever. A node can then show a restored backup without running its timers.
    pub fn freeze(&self) {
        self.is_frozen.get_or_init(|| ());
    }

    /// Holds new requests until [`resume`](Self::resume). Returns false if a write still runs after `timeout`.
    pub async fn pause(&self, timeout: Duration) -> bool {
        self.gate.close();
        tokio::time::timeout(timeout, self.gate.drained()).await.is_ok()
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.gate.open();
    }

    /// Starts or stops recording the rows that writes change. A write that is already running is not recorded.
    pub fn record_changes(&self, changes: Option<Arc<Changes>>) {
        self.changes.store(changes);
    }

    /// Replaces the store during a pause. The old one closes after its last read.
    pub fn replace(&self, store: Arc<SqlStore>) {
        self.current.store(store);
    }

    /// Runs a read. If it fails because the store has moved in the meantime, it runs again.
    async fn read<T, F: Future<Output = Result<T, Error>>>(
        &self,
        request: impl Fn(Arc<SqlStore>) -> F,
    ) -> Result<T, Error> {
        loop {
            // During a pause, another node may already write to the new database.
            self.gate.opened().await;
            let store = self.current();
            let result = request(Arc::clone(&store)).await;
            if result.is_ok() || self.gate.is_open() && Arc::ptr_eq(&store, &self.current()) {
                return result;
            }
        }
    }

    async fn enter_to_write(&self) -> Entered {
        if self.is_frozen.get().is_some() {
            std::future::pending::<()>().await;
        }
        self.enter().await
    }

    /// Enters for work that deletes rows without naming them. Returns `None` during a move, which could not follow it.
    async fn enter_to_clean_up(&self) -> Option<Entered> {
        let entered = self.enter_to_write().await;
        self.changes.load().is_none().then_some(entered)
    }

    /// Runs a write. `rows` describes the rows that it may change.
    async fn write<I, T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        input: I,
        rows: fn(&I, &Ring) -> RowSet,
        request: impl FnOnce(Arc<SqlStore>, I) -> F,
    ) -> Result<T, Error> {
        let delay = self.changes.load().as_ref().map(|changes| changes.write_delay());
        if let Some(delay) = delay.filter(|delay| !delay.is_zero()) {
            tokio::time::sleep(delay).await;
        }
        let Entered { store, _pass: pass } = self.enter_to_write().await;
        let result = match self.changes.load_full() {
            None => {
                let _pass = pass;
                request(store, input).await
            }
            Some(changes) => {
                let rows = rows(&input, &store.ring);
                let request = request(store, input);
                // The rows must be recorded after the write, even if the caller stops waiting.
                let task = tokio::spawn(async move {
                    let _pass = pass;
                    let result = request.await;
                    changes.add(rows);
                    result
                });
                task.await.map_err(|error| Error::OutcomeUnknown(error.to_string()))?
            }
        }?;
        if let Some(barrier) = self.barrier.get() {
            barrier.uploaded().await;
        }
        Ok(result)
    }
}
