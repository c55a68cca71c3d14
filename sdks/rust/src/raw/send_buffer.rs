//! Collects outgoing items into batches, each of which becomes one gRPC message.
//!
//! The next batch fills while one is being written, so batches grow with the load. The buffer has no limit of its own:
//! a host is limited by its credits and flow control windows, and a client by its number of pending calls.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{Stream, stream};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::timeout};

/// The size at which a batch is full. A single item may exceed it.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The longest time that a batch waits for a [`Cork`].
const LINGER_MAX: Duration = Duration::from_millis(1);
/// A batch with this many items does not wait, so that the receiver can work in parallel.
const LINGER_ITEMS_MAX: usize = 128;

pub(super) struct SendBuffer<T> {
    queue: Mutex<Queue<T>>,
    corks: AtomicUsize,
    changed: Notify,
}

struct Queue<T> {
    batches: VecDeque<Vec<T>>,
    /// The size of the last batch.
    bytes: usize,
    closed: bool,
}

/// Announces that more items are about to be pushed. Batches wait briefly until all corks are dropped.
pub(super) struct Cork<T>(Arc<SendBuffer<T>>);

impl<T> Drop for Cork<T> {
    fn drop(&mut self) {
        if self.0.corks.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.changed.notify_one();
        }
    }
}

impl<T> SendBuffer<T> {
    pub(super) fn new() -> Arc<Self> {
        let queue = Mutex::new(Queue { batches: VecDeque::new(), bytes: 0, closed: false });
        Arc::new(Self { queue, corks: AtomicUsize::new(0), changed: Notify::new() })
    }

    /// Appends an item of about `bytes` bytes. A closed buffer drops the item.
    pub(super) fn push(&self, item: T, bytes: usize) {
        let mut queue = self.queue.lock();
        if queue.closed {
            return;
        }
        queue.bytes += bytes;
        let fits = queue.bytes <= BATCH_BYTES_MAX;
        if let Some(batch) = queue.batches.back_mut().filter(|_| fits) {
            batch.push(item);
            if batch.len() != LINGER_ITEMS_MAX {
                return;
            }
        } else {
            queue.batches.push_back(vec![item]);
            queue.bytes = bytes;
        }
        drop(queue);
        self.changed.notify_one();
    }

    pub(super) fn cork(self: &Arc<Self>) -> Cork<T> {
        self.corks.fetch_add(1, Ordering::AcqRel);
        Cork(self.clone())
    }

    /// Ends the stream of batches after the items that were already pushed.
    pub(super) fn close(&self) {
        self.queue.lock().closed = true;
        self.changed.notify_one();
    }

    /// Returns the batches as gRPC messages. A buffer has only one such stream.
    pub(super) fn messages<M>(self: Arc<Self>, wrap: fn(Vec<T>) -> M) -> impl Stream<Item = M> {
        stream::unfold(self, move |buffer| async move {
            buffer.wait_until(|queue| queue.closed || !queue.batches.is_empty()).await;
            let complete = buffer.wait_until(|queue| {
                buffer.corks.load(Ordering::Acquire) == 0
                    || queue.batches.len() != 1
                    || queue.batches[0].len() >= LINGER_ITEMS_MAX
            });
            let _ = timeout(LINGER_MAX, complete).await;
            let batch = buffer.queue.lock().batches.pop_front()?;
            Some((wrap(batch), buffer))
        })
    }

    async fn wait_until(&self, condition: impl Fn(&Queue<T>) -> bool) {
        while !condition(&self.queue.lock()) {
            self.changed.notified().await;
        }
    }
}
