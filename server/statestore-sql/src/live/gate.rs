//! Holds a store's requests during a pause, and counts the writes that are running. An open gate takes no lock.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
};

use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(super) struct Gate {
    is_closed: AtomicBool,
    passes: AtomicUsize,
    has_opened: Notify,
    has_drained: Notify,
}

/// A write in progress.
#[derive(Debug)]
pub(super) struct Pass(Arc<Gate>);

impl Gate {
    pub(super) fn is_open(&self) -> bool {
        !self.is_closed.load(SeqCst)
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, SeqCst);
    }

    pub(super) fn open(&self) {
        self.is_closed.store(false, SeqCst);
        self.has_opened.notify_waiters();
    }

    pub(super) async fn enter(self: &Arc<Self>) -> Pass {
        loop {
            self.opened().await;
            // Count first and check afterwards, so that a pause either sees the pass or is seen here.
            self.passes.fetch_add(1, SeqCst);
            let pass = Pass(Arc::clone(self));
            if self.is_open() {
                return pass;
            }
        }
    }

    pub(super) async fn opened(&self) {
        until(&self.has_opened, || self.is_open()).await;
    }

    /// Waits until a closed gate has no passes.
    pub(super) async fn drained(&self) {
        until(&self.has_drained, || self.passes.load(SeqCst) == 0).await;
    }
}

async fn until(signal: &Notify, condition: impl Fn() -> bool) {
    loop {
        let notified = signal.notified();
        if condition() {
            return;
        }
        notified.await;
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        if self.0.passes.fetch_sub(1, SeqCst) == 1 && !self.0.is_open() {
            self.0.has_drained.notify_waiters();
        }
    }
}
