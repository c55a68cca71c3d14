//! Reads a JetStream stream as a log with one partition. The offsets are the stream's sequence numbers.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use async_trait::async_trait;
use futures::{FutureExt as _, StreamExt as _};
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::{
    connection::{Connection, Endpoint, REQUEST_TIMEOUT, failed, lost},
    message,
    stream::{CONSUMER_LIFETIME, Stream},
};
use crate::{
    broker::{Fetched, Log, LogReader, Partition},
    error::{Error, Result},
    event::Event,
};

const PULL_MESSAGES_MAX: usize = 1000;
/// A larger message is read with a request of its own.
const PULL_BYTES_MAX: usize = 4 << 20;
const PULL_WAIT: Duration = Duration::from_secs(1);
/// The server keeps times as nanoseconds in 63 bits.
const TIME_MS_MAX: i64 = i64::MAX / 1_000_000;

#[derive(Clone)]
pub(super) struct StreamLog {
    endpoint: Endpoint,
    stream: Arc<Stream>,
    filter: Option<String>,
}

impl StreamLog {
    pub(super) async fn open(
        endpoint: Endpoint,
        stream: Stream,
        filter: Option<String>,
    ) -> Result<Self> {
        stream.extent().await?;
        Ok(Self { endpoint, stream: Arc::new(stream), filter })
    }
}

#[async_trait]
impl Log for StreamLog {
    async fn partitions(&self) -> Result<Vec<Partition>> {
        Ok(vec![self.stream.extent().await?])
    }

    async fn continues(&self, old_id: &str) -> Result<bool> {
        Ok(self.stream.info().await?.continues(old_id))
    }

    async fn offset_at(&self, _partition: u32, time_ms: i64) -> Result<Option<u64>> {
        let time = UNIX_EPOCH + Duration::from_millis(time_ms.clamp(0, TIME_MS_MAX).unsigned_abs());
        let time = humantime::format_rfc3339_millis(time).to_string();
        let start = json!({"deliver_policy": "by_start_time", "opt_start_time": time});
        let consumer = self.stream.create_consumer(start).await?;
        self.stream.delete_consumer(&consumer.name);
        Ok((consumer.num_pending > 0).then_some(consumer.delivered.stream_seq + 1))
    }

    async fn read(&self, partition: &Partition, offset: u64) -> Result<Box<dyn LogReader>> {
        let log_id = partition.log_id.clone();
        let mut reader = Reader {
            log: self.clone(),
            log_id,
            next: offset,
            start: 0,
            rest: None,
            consumer: None,
        };
        reader.consumer = Some(reader.create_consumer().await?);
        Ok(Box::new(reader))
    }
}

struct Reader {
    log: StreamLog,
    log_id: String,
    next: u64,
    /// The stream's start when a gap was last seen. Gaps before it have expired, and later ones are filtered or deleted.
    start: u64,
    /// The part of the last pull that has not been returned yet.
    rest: Option<Fetched>,
    consumer: Option<Consumer>,
}

impl Reader {
    async fn create_consumer(&self) -> Result<Consumer> {
        let StreamLog { endpoint, stream, filter } = &self.log;
        let connection = endpoint.connect().await?;
        let config = json!({"deliver_policy": "by_start_sequence", "opt_start_seq": self.next, "filter_subject": filter});
        let name = stream.create_consumer(config).await?.name;
        let consumer = Consumer {
            connection,
            stream: stream.clone(),
            name,
            delivered: 0,
            used: Instant::now(),
        };
        // A consumer is deleted with its stream, so this check covers all messages that it delivers.
        self.extent().await?;
        Ok(consumer)
    }

    async fn extent(&self) -> Result<Partition> {
        let extent = self.log.stream.extent().await?;
        if extent.log_id != self.log_id {
            return Err(Error::Broker(format!(
                "the NATS stream {:?} was recreated",
                self.log.stream.name
            )));
        }
        Ok(extent)
    }

    /// Reads without the consumer. It passes filtered and deleted messages, and reads one that cannot be pulled.
    async fn read_directly(&self) -> Result<Fetched> {
        let end = self.extent().await?.end;
        let mut fetched = Fetched { next: end.max(self.next), ..Fetched::default() };
        if end > self.next
            && let Some(found) =
                self.log.stream.next_message(self.next, self.log.filter.as_deref()).await?
        {
            self.extent().await?;
            fetched.next = found.0 + 1;
            fetched.events.push(found);
        }
        Ok(fetched)
    }

    async fn pull(&mut self) -> Result<Fetched> {
        // The consumer is put back only at the end, so a fetch that fails or is cancelled loses no message.
        let mut consumer = match self.consumer.take() {
            Some(consumer) if consumer.used.elapsed() < CONSUMER_LIFETIME / 2 => consumer,
            _ => self.create_consumer().await?,
        };
        let mut events = Vec::new();
        let mut keep = match consumer.pull(&mut events).await {
            Err(error) if error != lost() && events.is_empty() => return Err(error),
            result => result.is_ok(),
        };
        events.retain(|(offset, _)| *offset >= self.next);
        let fetched = match events.last() {
            Some((last, _)) => Fetched { next: last + 1, events, expired: 0 },
            None => {
                let fetched = self.read_directly().await?;
                keep &= fetched.events.is_empty();
                fetched
            }
        };
        if fetched.next - self.next > fetched.events.len() as u64 {
            self.start = self.extent().await?.start;
        }
        self.consumer = keep.then_some(consumer);
        Ok(fetched)
    }
}

#[async_trait]
impl LogReader for Reader {
    async fn fetch(&mut self) -> Result<Fetched> {
        let Fetched { mut events, mut next, .. } = match self.rest.take() {
            Some(rest) => rest,
            None => self.pull().await?,
        };
        // A result can report expired offsets only before its first event, so it ends at the next such gap.
        let gap = events.windows(2).position(|pair| pair[0].0 + 1 < pair[1].0.min(self.start));
        if let Some(index) = gap {
            self.rest = Some(Fetched { events: events.split_off(index + 1), next, expired: 0 });
            next = events[index].0 + 1;
        }
        let first = events.first().map_or(next, |(offset, _)| *offset);
        let expired = first.min(self.start).saturating_sub(self.next);
        self.next = next;
        Ok(Fetched { events, next, expired })
    }
}

struct Consumer {
    /// The client disconnects when it receives a malformed header. With a connection of its own, only the pull fails.
    connection: Connection,
    stream: Arc<Stream>,
    name: String,
    delivered: u64,
    used: Instant,
}

impl Consumer {
    /// Pulls one batch. The events that were added before a failure are valid.
    async fn pull(&mut self, events: &mut Vec<(u64, Event)>) -> Result<()> {
        self.used = Instant::now();
        self.connection.check()?;
        let client = &self.connection.client;
        let subject = self.stream.consumer_subject("MSG.NEXT", &self.name);
        let inbox = client.new_inbox();
        let mut replies = client.subscribe(inbox.clone()).await.map_err(failed)?;
        // With both `no_wait` and `expires`, the server waits only for the first message.
        let request = json!({"batch": PULL_MESSAGES_MAX, "max_bytes": PULL_BYTES_MAX, "no_wait": true, "expires": PULL_WAIT.as_nanos()});
        let receive = async {
            client
                .publish_with_reply(subject.clone(), inbox, request.to_string().into())
                .await
                .map_err(failed)?;
            while add(replies.next().await.ok_or_else(lost)?, &mut self.delivered, events)? {}
            Ok(())
        };
        match self.connection.publishing(&subject, timeout(REQUEST_TIMEOUT, receive)).await {
            Ok(result) => result.map_err(|_| failed("the consumer did not respond"))?,
            Err(error) => {
                while let Some(Some(message)) = replies.next().now_or_never() {
                    add(message, &mut self.delivered, events)?;
                }
                Err(error)
            }
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.stream.delete_consumer(&self.name);
    }
}

/// Handles one response to a pull. Returns whether more will follow.
fn add(
    message: async_nats::Message,
    delivered: &mut u64,
    events: &mut Vec<(u64, Event)>,
) -> Result<bool> {
    // A publisher can set a status too, but only stored messages have a reply subject.
    let Some(reply) = &message.reply else {
        let status = message.status.map_or(0, |status| status.as_u16());
        let text = message.description.unwrap_or_default();
        return match (status, text.as_str()) {
            (404 | 408, _) | (409, "Message Size Exceeds MaxBytes" | "Batch Completed") => {
                Ok(false)
            }
            _ => Err(failed(format!("the consumer responded with status {status} {text}"))),
        };
    };
    let position = position(reply).filter(|[_, number, _]| *number == *delivered + 1);
    let [offset, number, time_ns] =
        position.ok_or_else(|| failed("the consumer skipped a message"))?;
    *delivered = number;
    let time_ms = (time_ns / 1_000_000).try_into().ok();
    events.push((offset, Event { time_ms, ..message::to_event(message) }));
    Ok(events.len() < PULL_MESSAGES_MAX)
}

/// Reads the stream sequence, consumer sequence and time from a reply subject. Its long form adds a domain and an account.
fn position(reply: &str) -> Option<[u64; 3]> {
    let tokens = reply.split('.');
    let before = if tokens.clone().count() == 9 { 5 } else { 7 };
    let mut numbers = tokens.skip(before).map_while(|token| token.parse().ok());
    Some([numbers.next()?, numbers.next()?, numbers.next()?])
}
