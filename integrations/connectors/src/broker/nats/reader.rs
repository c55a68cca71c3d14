//! Reads a JetStream stream as a log with one partition. The offsets are the stream's sequence numbers.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use async_trait::async_trait;
use serde_json::{Value, json};

use super::{
    connection::{Endpoint, lost},
    consumer::Consumer,
    stream::{self, Info, Record, Stream},
    subject,
};
use crate::{
    broker::{Entry, Fetched, Log, LogReader, Partition},
    error::{Error, Result},
    event::Mark,
};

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
        stream.readable().await?;
        Ok(Self { endpoint, stream: Arc::new(stream), filter })
    }

    /// Returns the sequence number at which a consumer with this configuration starts, and its number of messages.
    async fn look_up(&self, config: Value) -> Result<(u64, u64)> {
        let consumer = self.stream.create_consumer(config).await?;
        self.stream.delete_consumer(&consumer.name);
        Ok((consumer.delivered.stream_seq + 1, consumer.num_pending))
    }
}

#[async_trait]
impl Log for StreamLog {
    async fn partitions(&self) -> Result<Vec<Partition>> {
        Ok(vec![self.stream.readable().await?.extent()])
    }

    async fn continues(&self, old_id: &str) -> Result<bool> {
        Ok(self.stream.info().await?.continues(old_id))
    }

    async fn offset_at(&self, _partition: u32, time_ms: i64) -> Result<Option<u64>> {
        let time = UNIX_EPOCH + Duration::from_millis(time_ms.clamp(0, TIME_MS_MAX).unsigned_abs());
        let time = humantime::format_rfc3339_millis(time).to_string();
        let (first, count) = self
            .look_up(json!({"deliver_policy": "by_start_time", "opt_start_time": time}))
            .await?;
        Ok((count > 0).then_some(first))
    }

    async fn gaps(&self, offset: u64) -> Result<u64> {
        let info = self.stream.readable().await?;
        let Partition { start, end, .. } = info.extent();
        if offset <= start || info.gaps() == 0 {
            return Ok(info.gaps());
        }
        let (_, count) = self
            .look_up(json!({"deliver_policy": "by_start_sequence", "opt_start_seq": offset}))
            .await?;
        Ok(end.saturating_sub(offset + count))
    }

    async fn check_filter(&self) -> Result<()> {
        let Some(filter) = &self.filter else { return Ok(()) };
        let config = self.stream.info().await?.config;
        if config.may_store(filter) || self.stream.next_message(1, Some(filter)).await?.is_some() {
            return Ok(());
        }
        Err(Error::Definition(format!(
            "the subject {filter:?} matches none of the subjects of the NATS stream {:?}: {}",
            self.stream.name,
            config.subjects.join(", ")
        )))
    }

    async fn read(
        &self,
        partition: &Partition,
        offset: u64,
        mark: Option<Mark>,
    ) -> Result<Box<dyn LogReader>> {
        Ok(Box::new(Reader {
            log: self.clone(),
            log_id: partition.log_id.clone(),
            next: offset,
            time_ns: mark.and_then(|mark| mark.digest),
            server_filter: self.filter.clone(),
            consumer: None,
        }))
    }
}

struct Reader {
    log: StreamLog,
    log_id: String,
    next: u64,
    /// When the message before `next` was stored.
    time_ns: Option<u64>,
    /// The filter, while the server applies it. In a stream with gaps, only a reader of all messages can tell the
    /// deleted ones from those with other subjects.
    server_filter: Option<String>,
    consumer: Option<Consumer>,
}

impl Reader {
    async fn info(&self) -> Result<Info> {
        let info = self.log.stream.readable().await?;
        let Partition { log_id, end, .. } = info.extent();
        if log_id != self.log_id {
            return Err(Error::Broker(format!(
                "the NATS stream {:?} was recreated",
                self.log.stream.name
            )));
        }
        if end < self.next {
            return Err(Error::Truncated(format!("it ended at offset {end}")));
        }
        Ok(info)
    }

    /// Creates a consumer at `next`, and fails if the message before `next` has been replaced. A consumer does not outlive
    /// its stream or its server, so this one check covers all messages that it delivers.
    async fn create_consumer(&mut self) -> Result<Consumer> {
        let StreamLog { endpoint, stream, .. } = &self.log;
        let consumer =
            Consumer::create(endpoint, stream, self.next, self.server_filter.as_deref()).await?;
        let last = self.next.saturating_sub(1);
        if last < self.info().await?.extent().start {
            return Ok(consumer);
        }
        let record = stream.next_message(last, None).await?.filter(|it| it.sequence == last);
        let is_replaced = match (self.time_ns, &record) {
            (None, _) => false,
            (Some(known), Some(record)) => record.time_ns != known,
            // The message was deleted. A newer message at an earlier offset shows that the stream was rewritten.
            (Some(known), None) => {
                let younger = self.log.offset_at(0, (known / 1_000_000 + 1).cast_signed()).await?;
                match younger.filter(|first| *first < last) {
                    Some(first) => stream
                        .next_message(first, None)
                        .await?
                        .is_some_and(|it| it.sequence < last && it.time_ns > known),
                    None => false,
                }
            }
        };
        if is_replaced {
            return Err(Error::Truncated(format!("offset {last} has another message now")));
        }
        self.time_ns = self.time_ns.or(record.map(|it| it.time_ns));
        Ok(consumer)
    }

    /// Returns the next records. If no wanted message lies between `next` and a later end of the stream, returns the
    /// stream's `Info` instead, so that the caller can skip to that end.
    async fn pull(&mut self) -> Result<(Vec<Record>, Option<Info>)> {
        // The consumer is put back only at the end, so a fetch that fails or is cancelled loses no message.
        let mut consumer = match self.consumer.take() {
            Some(consumer) if !consumer.is_expiring() => consumer,
            _ => self.create_consumer().await?,
        };
        let mut records = Vec::new();
        let is_intact = match consumer.pull(&mut records).await {
            Err(error) if error != lost() && records.is_empty() => return Err(error),
            result => result.is_ok(),
        };
        records.retain(|it| it.sequence >= self.next);
        let mut skip_to = None;
        if records.is_empty() {
            // Reading without the consumer skips filtered and deleted messages, and reads one that cannot be pulled.
            let info = self.info().await?;
            if info.extent().end > self.next {
                if let Some(found) =
                    self.log.stream.next_message(self.next, self.server_filter.as_deref()).await?
                {
                    self.info().await?;
                    return Ok((vec![found], None));
                }
                skip_to = Some(info);
            }
        }
        self.consumer = is_intact.then_some(consumer);
        Ok((records, skip_to))
    }

    /// Converts the record that follows the offset `next`. All skipped offsets count as lost.
    fn entry(&self, Record { sequence, time_ns, event }: Record, next: u64) -> Entry {
        let is_wanted = self.server_filter.is_some()
            || self
                .log
                .filter
                .as_ref()
                .is_none_or(|filter| subject::overlap(filter, &event.subject));
        Entry {
            next: sequence + 1,
            event: is_wanted.then_some(event),
            mark: mark(Some(time_ns)),
            lost: sequence - next,
        }
    }
}

fn mark(time_ns: Option<u64>) -> Option<Mark> {
    time_ns.map(|time| Mark { epoch: None, digest: Some(time) })
}

#[async_trait]
impl LogReader for Reader {
    async fn fetch(&mut self) -> Result<Fetched> {
        let old_time_ns = self.time_ns;
        let (records, skip_to) = Box::pin(self.pull()).await?;
        let mut entries = Vec::new();
        let mut next = self.next;
        for record in records {
            let entry = self.entry(record, next);
            next = entry.next;
            entries.push(entry);
        }
        if let Some(info) = skip_to {
            let end = info.extent().end;
            let mark = mark(stream::nanoseconds(&info.state.last_ts));
            entries.push(Entry { next: end, event: None, mark, lost: end - next });
        }
        if entries.iter().any(|it| it.lost > 0) {
            let info = self.info().await?;
            if info.gaps() == 0 {
                count_only_expired(&mut entries, self.next, info.extent().start);
            } else if self.server_filter.take().is_some() {
                // Read the same range again without the server's filter, to tell deleted messages from filtered ones.
                self.consumer = None;
                entries.clear();
            }
        }
        match entries.last() {
            Some(last) => {
                self.next = last.next;
                self.time_ns = last.mark.and_then(|it| it.digest);
            }
            // A position from a seek gets its mark before the first event arrives.
            None if self.time_ns != old_time_ns => {
                entries.push(Entry {
                    next: self.next,
                    mark: mark(self.time_ns),
                    ..Entry::default()
                });
            }
            None => {}
        }
        Ok(Fetched { entries, withheld: None })
    }
}

/// In a stream without gaps, only the offsets before its start were deleted. Other skipped ones have other subjects.
fn count_only_expired(entries: &mut [Entry], mut next: u64, start: u64) {
    for entry in entries {
        entry.lost = entry.lost.min(start.saturating_sub(next));
        next = entry.next;
    }
}
