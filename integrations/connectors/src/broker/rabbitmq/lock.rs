//! Keeps a queue to one consumer, also after the crash of a broker node.
//!
//! A second consumer would overtake the messages that a frozen process holds. Quorum queues ignore the `exclusive` flag of
//! a consumer, so an empty exclusive queue serves as a lock. The broker deletes it when its connection ends.
//!
//! A crashed node leaves two things behind until it returns. Khepri keeps its lock, and a quorum queue counts its consumers.

use std::{sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use futures::FutureExt as _;
use lapin::{
    options::QueueDeclareOptions,
    types::{AMQPValue, ShortString},
};
use ring::digest::{SHA256, digest};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{
    connection::{Connection, NOT_FOUND, RESOURCE_LOCKED, argument, inspect, reply_code},
    endpoint::Endpoint,
};
use crate::error::Result;

/// The broker releases the lock of a frozen process well within this time.
const HANDOVER_MAX: Duration = Duration::from_secs(45);
/// With the default `net_ticktime`, a cluster declares a silent node down within this time. Only then does a queue take back
/// the messages of that node's consumers.
const NODE_SILENCE_MAX: Duration = Duration::from_secs(75);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// By then, the broker has disconnected a frozen process.
const IDLE_CONSUMER_MAX: Duration = Duration::from_secs(20);

/// What a waiting source knows about the consumer that has its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    Unknown,
    /// It works, and is not about to leave.
    Working,
    /// It belongs to a node that is down.
    Down,
}

/// A lock that this process does not hold yet.
pub(super) struct Lock {
    endpoint: Arc<Endpoint>,
    name: ShortString,
    probe: Option<AbortOnDropHandle<Result<Holder>>>,
}

impl Lock {
    pub(super) fn new(endpoint: Arc<Endpoint>, queue: &str) -> Self {
        // The hash keeps the name within the length limit.
        let hash = BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, queue.as_bytes()));
        Self { endpoint, name: format!("callboard.lock.{hash}").into(), probe: None }
    }

    /// Returns true if the connection now holds the lock.
    pub(super) async fn try_acquire(&self, connection: &Connection) -> Result<bool> {
        let exclusive = QueueDeclareOptions { exclusive: true, ..Default::default() };
        // The virtual host may have another default type, which cannot be exclusive.
        let classic = argument("x-queue-type", AMQPValue::LongString("classic".into()));
        let channel = connection.run(connection.client.create_channel()).await?;
        let request = channel.queue_declare(self.name.clone(), exclusive, classic);
        connection
            .run(request.map(|result| match result {
                // The second code means that the lock is on a node that is down.
                Err(error) if matches!(reply_code(&error), Some(RESOURCE_LOCKED | NOT_FOUND)) => {
                    Ok(false)
                }
                result => result.map(|_| true),
            }))
            .await
    }

    /// Returns what is known about the holder so far. The first call begins to find out.
    pub(super) fn holder(&mut self) -> Result<Holder> {
        let probe = self.probe.get_or_insert_with(|| {
            let probe = probe(Arc::clone(&self.endpoint), self.name.clone());
            AbortOnDropHandle::new(tokio::spawn(probe))
        });
        let Some(finished) = probe.now_or_never() else { return Ok(Holder::Unknown) };
        self.probe = None;
        finished.unwrap_or(Ok(Holder::Unknown))
    }
}

/// Finds out whether the broker node that has the lock is down, by inspecting the lock repeatedly. A working node refuses
/// the request at once, however slow the holder is.
///
/// An unanswered request would delay the closing of its connection, so the probe has its own.
async fn probe(endpoint: Arc<Endpoint>, name: ShortString) -> Result<Holder> {
    let start = Instant::now();
    // An ordinary handover ends sooner, and needs no probe.
    sleep(PROBE_INTERVAL).await;
    let connection = endpoint.connect().await?;
    while start.elapsed() < HANDOVER_MAX {
        let channel = connection.run(connection.client.create_channel()).await?;
        let request = timeout(NODE_SILENCE_MAX, inspect(channel, name.clone()));
        let is_down = request.map(|answer| match answer {
            Err(_) => Ok(true),
            Ok(Ok(_)) => Ok(false),
            Ok(Err(error)) => match reply_code(&error) {
                Some(RESOURCE_LOCKED) => Ok(false),
                // The broker uses one code for a released lock and for a lock that it cannot reach.
                Some(NOT_FOUND) => Ok(!error.to_string().contains("no queue")),
                _ => Err(error),
            },
        });
        if connection.run(is_down).await? {
            return Ok(Holder::Down);
        }
        sleep(PROBE_INTERVAL).await;
    }
    Ok(Holder::Working)
}

/// Watches the consumers that a queue counts although this process holds the lock.
///
/// The broker does not say whether their node is down. They count as down if messages wait and none is taken.
#[derive(Default)]
pub(super) struct OtherConsumers {
    ready: u32,
    /// Since when messages have waited.
    since: Option<Instant>,
    have_taken_a_message: bool,
}

impl OtherConsumers {
    pub(super) fn observe(&mut self, ready: u32) {
        self.have_taken_a_message |= ready < self.ready;
        self.ready = ready;
        if ready > 0 {
            self.since.get_or_insert_with(Instant::now);
        }
    }

    pub(super) fn holder(&self) -> Holder {
        match self.since.filter(|_| !self.have_taken_a_message) {
            None => Holder::Working,
            Some(since) if since.elapsed() < IDLE_CONSUMER_MAX => Holder::Unknown,
            Some(_) => Holder::Down,
        }
    }
}
