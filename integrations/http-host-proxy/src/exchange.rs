//! Sends one turn to the endpoint: waits for the concurrency limit, enforces the timeout, and retries lost requests.

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use callboard::raw;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep, timeout},
};

use crate::{
    endpoint::{Endpoint, Fault},
    monitor::OUTAGE_GRACE,
};

/// How often a turn is sent if the endpoint closes the connection each time.
const SENDS_MAX: u32 = 3;
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The interval of the heartbeats that keep a turn from timing out while it waits in the proxy.
pub(crate) const QUEUED_HEARTBEAT: Duration = Duration::from_millis(250);
/// The proxy times out a tenth earlier than the node, but at most by this much, so that the error names the endpoint.
const TIMEOUT_MARGIN_MAX: Duration = Duration::from_secs(1);

/// What to do if the endpoint closes the connection before it has responded.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum OnClose {
    Resend,
    Fail,
}

/// The exchange of one turn with the endpoint. The turn's callbacks share it.
pub(crate) struct Exchange {
    pub(crate) handle: raw::TurnHandle,
    pub(crate) timeout: Duration,
    limit: Arc<Semaphore>,
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    heartbeats: Notify,
    attempt: Mutex<u64>,
}

impl Exchange {
    /// Waits until fewer turns are running than `limit` allows.
    pub(crate) async fn begin(limit: &Arc<Semaphore>, handle: raw::TurnHandle) -> Self {
        let timeout = Duration::from_millis(handle.turn().timeout_ms.into());
        let timeout = timeout - (timeout / 10).min(TIMEOUT_MARGIN_MAX);
        let (permit, heartbeats) = Default::default();
        let attempt = Mutex::new(rand::random());
        let exchange =
            Self { handle, timeout, limit: Arc::clone(limit), permit, heartbeats, attempt };
        exchange.resume().await;
        exchange
    }

    /// Stops counting this turn towards the limit. Otherwise the actor that it calls might never get to run.
    pub(crate) fn suspend(&self) {
        self.permit.lock().take();
    }

    /// Waits until this turn may count towards the limit.
    pub(crate) async fn resume(&self) {
        let mut acquire = pin!(Arc::clone(&self.limit).acquire_owned());
        let permit = loop {
            match timeout(QUEUED_HEARTBEAT, &mut acquire).await {
                Ok(permit) => break permit.expect("the semaphore is never closed"),
                Err(_) => self.heartbeat(),
            }
        };
        *self.permit.lock() = Some(permit);
    }

    /// Returns a random number that changes each time the turn is sent again.
    pub(crate) fn attempt(&self) -> u64 {
        *self.attempt.lock()
    }

    /// Restarts the turn's timeout, here and in the node.
    pub(crate) fn heartbeat(&self) {
        self.handle.heartbeat();
        self.heartbeats.notify_one();
    }

    /// Sends the turn and returns the response's body.
    pub(crate) async fn send(
        &self,
        endpoint: &Endpoint,
        body: Bytes,
        on_close: OnClose,
    ) -> Result<Bytes, Fault> {
        let traceparent = self.handle.turn().metadata.get("traceparent").map(String::as_str);
        let mut response = pin!(async {
            let mut sends = 1;
            let mut unreachable_since = None;
            // Give up before the timeout, whose error would hide the cause.
            let grace = OUTAGE_GRACE.min(self.timeout / 2);
            loop {
                match endpoint.post(body.clone(), traceparent).await {
                    Err(Fault::Unreachable(_))
                        if unreachable_since.get_or_insert_with(Instant::now).elapsed() < grace => {
                    }
                    Err(Fault::Closed(_)) if sends < SENDS_MAX && on_close == OnClose::Resend => {
                        sends += 1;
                        *self.attempt.lock() = rand::random();
                    }
                    response => return response,
                }
                sleep(RETRY_DELAY).await;
            }
        });
        loop {
            tokio::select! {
                biased;
                response = &mut response => return response,
                () = self.heartbeats.notified() => {}
                () = sleep(self.timeout) => return Err(Fault::TimedOut(self.timeout)),
            }
        }
    }
}
