//! Closes the gateway's connections without failing the requests of clients that do not retry.
//!
//! An HTTP/1 connection can be closed safely only by a response with `Connection: close`. At any other time, the next
//! request may already be on its way. An HTTP/2 connection is closed by GOAWAY, and the requests that the client sent
//! before it received that frame must still be served.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use callboard_types::Tick;
use http::{HeaderValue, Response, StatusCode, Version, header::CONNECTION};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

/// How long after a response its client is expected to send another request, in milliseconds.
const BUSY_MS: u64 = 1_000;
/// How long to wait for requests that were sent before GOAWAY arrived.
const GOAWAY_GRACE: Duration = Duration::from_millis(250);
/// The longest wait for clients. Calls that take longer still complete while the data plane drains.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The interval between checks of the workers' counters.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The request trackers of all workers.
#[derive(Debug, Default)]
pub(super) struct ClientDrain(Vec<Arc<RequestTracker>>);

/// Tracks the requests of one worker. It is aligned so that workers do not share a cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct RequestTracker {
    is_stopping: AtomicBool,
    /// The requests that have no response headers yet. Open streams, such as host sessions, do not count.
    pending: AtomicUsize,
    /// The tick until which another request is expected on an HTTP/1 connection.
    http1_busy_until: AtomicU64,
    /// The same for HTTP/2.
    http2_busy_until: AtomicU64,
}

/// Counts a request as pending until it completes or is cancelled.
struct Pending(Arc<RequestTracker>);

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.pending.fetch_sub(1, Relaxed);
    }
}

// === impl ClientDrain ===

impl ClientDrain {
    /// Creates the tracker for one more worker.
    pub(super) fn add_worker(&mut self) -> Arc<RequestTracker> {
        let tracker = Arc::default();
        self.0.push(Arc::clone(&tracker));
        tracker
    }

    /// Adds `Connection: close` to all later HTTP/1 responses.
    pub(super) fn disable_keep_alive(&self) {
        self.0.iter().for_each(|worker| worker.is_stopping.store(true, Relaxed));
    }

    /// Waits for busy HTTP/1 clients to leave, cancels `closing` to send GOAWAY, and waits for the last requests. Gives
    /// up after `timeout`. An idle node does not wait.
    pub(super) async fn close(&self, closing: &CancellationToken, timeout: Duration) {
        let is_ahead = |tick: &AtomicU64| Tick::now() < Tick(tick.load(Relaxed));
        let steps = async {
            self.wait_while(|worker| is_ahead(&worker.http1_busy_until)).await;
            closing.cancel();
            if self.any(|worker| worker.has_pending() || is_ahead(&worker.http2_busy_until)) {
                tokio::time::sleep(GOAWAY_GRACE).await;
            }
            self.wait_while(RequestTracker::has_pending).await;
        };
        let _timed_out = tokio::time::timeout(timeout.min(WAIT_MAX), steps).await;
    }

    fn any(&self, condition: impl Fn(&RequestTracker) -> bool) -> bool {
        self.0.iter().any(|worker| condition(worker))
    }

    async fn wait_while(&self, condition: impl Fn(&RequestTracker) -> bool) {
        while self.any(&condition) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

// === impl RequestTracker ===

impl RequestTracker {
    /// Tracks a request until its response begins.
    pub(super) async fn track(
        self: Arc<Self>,
        version: Version,
        response: impl Future<Output = Result<Response<Body>, Infallible>>,
    ) -> Result<Response<Body>, Infallible> {
        self.pending.fetch_add(1, Relaxed);
        let pending = Pending(self);
        let mut response = response.await?;
        let tracker = &pending.0;
        let busy_until = Tick::now().plus_millis(BUSY_MS);
        if version >= Version::HTTP_2 {
            tracker.http2_busy_until.store(busy_until.0, Relaxed);
        } else if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            // No further HTTP request follows on a WebSocket.
        } else if tracker.is_stopping.load(Relaxed) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        } else {
            tracker.http1_busy_until.store(busy_until.0, Relaxed);
        }
        Ok(response)
    }

    fn has_pending(&self) -> bool {
        self.pending.load(Relaxed) > 0
    }
}
