//! The interface between connectors and brokers. Each submodule adapts one client library, and knows nothing of actors.
//!
//! An adapter does not hide failures by retrying. It returns an error, and the connector reports the error, drops the
//! connection, and connects again with the current secrets. Dropping a value must end its tasks and connections.

pub(crate) mod adapters;
#[cfg(feature = "aws")]
mod aws;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
#[cfg(any(feature = "pubsub", feature = "sqs"))]
mod polling;
#[cfg(feature = "pubsub")]
mod pubsub;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "sqs")]
mod sqs;
#[cfg(feature = "http")]
mod webhook;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;

use crate::{
    error::{Error, Result, SendError},
    event::{Event, Mark, Outgoing},
    policy::Policy,
};

/// The longest time that any operation of an adapter may take. After it, the connector reports a failure.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The connector for which an adapter works.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context<'a> {
    /// The connector's name.
    pub(crate) name: &'a str,
    pub(crate) policy: &'a Arc<Policy>,
    /// True during `apply`. A stored definition keeps running, even if a later version would refuse it.
    pub(crate) is_new: bool,
}

/// Connects to a broker when it is awaited. It fails if the credentials are wrong or the topic or queue is missing.
pub(crate) type Connect<T> = BoxFuture<'static, Result<Box<T>>>;

/// A source whose settings, hosts and secrets are valid. Creating it uses no network.
pub(crate) enum Source {
    /// The topics or streams, with their names.
    Logs(Vec<(String, Connect<dyn Log>)>),
    Queue(Connect<dyn Queue>),
    Webhook(Box<dyn Webhook>),
}

/// A broker that keeps events at numbered offsets. Callboard stores the position.
#[async_trait]
pub(crate) trait Log: Send + Sync {
    /// Asks the broker for the current partitions. It is called every few seconds, and doubles as the health check.
    async fn partitions(&self) -> Result<Vec<Partition>>;

    /// Returns the offset of the first event at or after a time, or `None` if there is none.
    async fn offset_at(&self, partition: u32, time_ms: i64) -> Result<Option<u64>>;

    /// Starts reading at an offset between the partition's `start` and `end`, inclusive. `mark` is that of the entry
    /// before the offset, if it is known.
    async fn read(
        &self,
        partition: &Partition,
        offset: u64,
        mark: Option<Mark>,
    ) -> Result<Box<dyn LogReader>>;

    /// Returns the offsets that a consumer group has committed. The inner error says why they cannot be taken over.
    async fn group_offsets(&self, _group: &str) -> Result<Result<BTreeMap<u32, u64>, String>> {
        Ok(Err("only Kafka has consumer groups".into()))
    }

    /// Returns the number of offsets from `offset` on that a reader would now report as lost.
    async fn gaps(&self, _offset: u64) -> Result<u64> {
        Ok(0)
    }

    /// Fails if the source's filter could never match an event.
    async fn check_filter(&self) -> Result<()> {
        Ok(())
    }

    /// Returns true if the log is still the one that had `old_id`, although the broker now reports another id.
    async fn continues(&self, _old_id: &str) -> Result<bool> {
        Ok(false)
    }

    /// Publishes the next offsets of partitions for the broker's own lag monitors. They are never read back.
    async fn report(&self, _offsets: &[(u32, u64)]) -> Result<()> {
        Ok(())
    }
}

/// The extent of one partition of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) index: u32,
    /// Changes if the log is deleted and created again. [`Log::continues`] recognizes other changes.
    pub(crate) log_id: String,
    /// The offset of the first event that the partition ever had.
    pub(crate) first: u64,
    /// The offset of the oldest event, or `end` if the partition is empty.
    pub(crate) start: u64,
    /// The offset after the last event that can be read.
    pub(crate) end: u64,
}

/// Reads one partition in order. It prefetches a bounded number of bytes, and may stay unused for any time.
#[async_trait]
pub(crate) trait LogReader: Send {
    /// Returns as soon as there are events, and otherwise after about a second.
    ///
    /// Fails instead of reading a log with another id, or skipping deleted events without counting them. Fails with
    /// [`Error::Truncated`] if the log no longer has the history that led to the reader's offset.
    async fn fetch(&mut self) -> Result<Fetched>;
}

/// Consecutive entries of a partition.
#[derive(Debug, Default)]
pub(crate) struct Fetched {
    pub(crate) entries: Vec<Entry>,
    /// Why the broker holds back further events, which do not count as lag.
    pub(crate) withheld: Option<String>,
}

/// A step through a partition. The offsets may have gaps.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    /// The offset at which to continue after this entry.
    pub(crate) next: u64,
    /// The event at the offset before `next`. An entry without one passes aborted, compacted and filtered records, so
    /// that the lag reaches 0.
    pub(crate) event: Option<Event>,
    /// The mark of the offset before `next`.
    pub(crate) mark: Option<Mark>,
    /// The number of offsets since the previous entry whose events were deleted before they could be read.
    pub(crate) lost: u64,
}

/// A broker that redelivers each message until it is acknowledged. No message is fetched before the first `receive`.
///
/// The adapter extends the deadlines of all messages that it holds. Two processes may briefly read the same queue, and
/// that must not reorder the messages of a key.
#[async_trait]
pub(crate) trait Queue: Send {
    /// Returns messages in order as soon as there are any, and otherwise none after about a second.
    async fn receive(&mut self) -> Result<Vec<Event>>;

    /// Acknowledges all messages that `receive` and `suspend` have returned. They are now stored in Callboard.
    async fn acknowledge(&mut self) -> Result<()>;

    /// Stops fetching until the next `receive`. Returns the prefetched messages, because handing them back to the broker
    /// would use up their delivery count.
    async fn suspend(&mut self) -> Result<Vec<Event>>;

    /// Returns the number of waiting messages, if the broker reports it. It is called every few seconds, also while
    /// fetching is suspended, and doubles as the health check.
    async fn backlog(&mut self) -> Result<Option<u64>>;

    /// Waits until the broker has received all acknowledgements, and disconnects.
    async fn close(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns false if messages are lost while fetching is suspended.
    fn keeps_messages(&self) -> bool {
        true
    }

    /// Returns why the last `receive` could not fetch, although the connection works.
    fn obstacle(&self) -> Option<String> {
        None
    }

    /// Returns the number of messages that were dropped since the last call, because the connector read too slowly.
    fn take_missed(&mut self) -> u64 {
        0
    }
}

/// Authenticates and decodes the HTTP requests of one source.
pub(crate) trait Webhook: Send + Sync {
    /// Handles a request with any method.
    fn receive(&self, request: &::http::Request<Bytes>) -> Received;
}

/// The meaning of a request to a webhook.
#[derive(Debug)]
pub(crate) enum Received {
    /// Events to store before the request is answered, and the body that counts against the memory limit for them.
    Events(Vec<Event>, Bytes),
    /// The complete response to a handshake.
    Handshake(::http::Response<Bytes>),
    /// The request is not authentic or not valid. The sender receives the status and the text.
    Refused(::http::StatusCode, String),
}

/// Publishes events. Events of different actors are sent concurrently.
#[async_trait]
pub(crate) trait Sink: Send + Sync {
    /// Returns once the broker has stored the event. The future may be dropped at any time.
    async fn send(&self, event: &Outgoing) -> Result<(), SendError>;

    /// Checks the connection without publishing. It is called every few seconds.
    async fn check(&self) -> Result<()>;

    /// Returns the longest time that `send` may take.
    fn timeout(&self) -> Duration {
        OPERATION_TIMEOUT
    }
}

/// Runs an operation of an adapter with [`OPERATION_TIMEOUT`], so that a client that hangs cannot stop a connector.
pub(crate) async fn in_time<T>(
    action: &str,
    operation: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::time::timeout(OPERATION_TIMEOUT, operation).await.unwrap_or_else(|_| {
        Err(Error::Broker(format!(
            "cannot {action}: the broker did not respond within {OPERATION_TIMEOUT:?}"
        )))
    })
}
