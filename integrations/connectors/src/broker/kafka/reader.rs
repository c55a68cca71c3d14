//! Fetches one partition from its leader, with krafka's internal connections and codecs.
//!
//! The public consumer of krafka 0.28 is not used, because it behaves as follows against Kafka 4.4:
//!
//! - On a topic with `LogAppendTime`, it returns the producer's time instead of the broker's. Stored marks contain the time.
//! - It hides transaction markers. A position after a transaction would have no mark, so a restore would go unnoticed.
//! - Its error for a damaged batch does not say where the batch ends, so an admin would not know where to seek.
//! - It returns no error if the broker refuses a fetch. Without the permission Read, a topic appears to be empty.
//! - It continues a recreated topic at the old offset.
//! - It waits for the long polls of all brokers. With two brokers and its default settings, events took 270 to 957 ms.
//!
//! The crate kafka-protocol has public codecs, but no connections, and krafka does not export its SASL mechanisms. Its
//! decoder also drops repeated headers and the broker's time. rdkafka 0.40 hides transaction markers too, and its safe
//! interface has no leader epochs or topic ids. krafka is therefore pinned to one version.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use krafka::{
    __private::{
        network::BrokerConnection,
        protocol::{
            ApiKey, FetchPartitionRequest, FetchPartitionResponse, FetchRequest, FetchResponse,
            FetchTopicRequest, VersionedDecode as _, VersionedEncode as _,
        },
    },
    KrafkaError,
    error::ErrorCode,
};
use tokio::time::{Instant, sleep};

use super::{
    batches::{Batches, find_mark, marks_differ},
    cluster::{Cluster, Layout},
    failure::explain,
};
use crate::{
    broker::{Entry, Fetched, LogReader, Partition},
    error::{Error, Result},
    event::Mark,
};

/// The isolation level that hides open transactions, and lists the aborted ones.
const READ_COMMITTED: i8 = 1;
/// The first version of the fetch request with an isolation level.
const VERSION_MIN: i16 = 4;
/// From this version, a request names the topic by its id, so it cannot read a recreated topic.
const BY_TOPIC_ID: i16 = 13;
/// The size of a response. The broker exceeds it if the first batch is larger.
const FETCH_BYTES: i32 = 256 << 10;
const LONG_POLL_MS: i32 = 1000;
/// How long a fetch follows a moving leader before its failure is reported. Leaders move in every rolling restart.
const LEADER_CHANGE_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(super) struct Reader {
    cluster: Arc<Cluster>,
    partition: u32,
    log_id: String,
    next: u64,
    /// The mark of the offset before `next`.
    mark: Option<Mark>,
    /// A broker handles one request of a connection at a time. On a shared connection, the long poll of an idle partition
    /// would delay the events of the others.
    connection: Option<Connection>,
    batches: Batches,
    withheld: Option<String>,
}

struct Connection {
    broker: BrokerConnection,
    /// The version of the fetch request.
    version: i16,
    /// The leader epoch in which this broker was found to have the history that was read.
    verified_in: Option<i32>,
}

enum Polled {
    Batches(Batches),
    /// The text says how the truncation shows.
    Truncated(String),
}

#[async_trait]
impl LogReader for Reader {
    async fn fetch(&mut self) -> Result<Fetched> {
        let old_mark = self.mark;
        if self.batches.is_empty() {
            self.batches = Box::pin(self.poll_leader()).await?;
        }
        let Self { partition, next, .. } = *self;
        let topic = &self.cluster.topic;
        let mut entries = self.batches.decode(topic, next).map_err(|cause| {
            Error::Broker(format!(
                "cannot decode the batch at offset {next} of the Kafka partition {topic}-{partition}: {cause}"
            ))
        })?;
        match entries.last() {
            Some(last) => {
                self.next = last.next;
                self.mark = last.mark;
            }
            // A position from a seek gets its mark before the first event arrives.
            None if self.mark != old_mark => {
                entries.push(Entry { next, mark: self.mark, ..Entry::default() });
            }
            None => {}
        }
        Ok(Fetched { entries, withheld: self.withheld.clone() })
    }
}

impl Reader {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        partition: &Partition,
        next: u64,
        mark: Option<Mark>,
    ) -> Self {
        Self {
            cluster,
            partition: partition.index,
            log_id: partition.log_id.clone(),
            next,
            mark,
            connection: None,
            batches: Batches::default(),
            withheld: None,
        }
    }

    async fn poll_leader(&mut self) -> Result<Batches> {
        let deadline = Instant::now() + LEADER_CHANGE_TIMEOUT;
        let mut layout = self.cluster.layout();
        loop {
            self.check_log_id(&layout)?;
            match self.poll(&layout).await {
                Ok(Polled::Batches(batches)) => {
                    // A fetch by name may have read a recreated topic, so the id is checked again afterwards.
                    let is_by_name =
                        self.connection.as_ref().is_some_and(|it| it.version < BY_TOPIC_ID);
                    if is_by_name && layout.topic_id.is_some() && !batches.is_empty() {
                        self.check_log_id(&*self.cluster.refresh().await?)?;
                    }
                    return Ok(batches);
                }
                Ok(Polled::Truncated(cause)) => return Err(Error::Truncated(cause)),
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    sleep(RETRY_DELAY).await;
                }
                Err(error) => {
                    return Err(explain(&format!("fetch offset {} from Kafka", self.next), &error));
                }
            }
            layout = self.cluster.refresh().await?;
        }
    }

    /// Sends one fetch to the leader. On a new connection or leader epoch, first checks that the log was not truncated.
    async fn poll(&mut self, layout: &Layout) -> krafka::Result<Polled> {
        let leader = layout.leaders.get(&self.partition).and_then(Option::as_ref);
        let leader = leader.ok_or_else(|| failure(ErrorCode::LeaderNotAvailable))?;
        // A connection also becomes unusable shortly before its SASL session expires.
        let mut connection = match self.connection.take() {
            Some(idle) if idle.broker.is_usable() && idle.broker.address() == leader.address => {
                idle
            }
            _ => self.connect(layout, &leader.address).await?,
        };
        if connection.verified_in != Some(leader.epoch) {
            if let Some(early_result) = self.verify(&connection, layout, leader.epoch).await? {
                self.connection = Some(connection);
                return Ok(early_result);
            }
            connection.verified_in = Some(leader.epoch);
        }
        let last_epoch = self.mark.and_then(|it| it.epoch);
        let response =
            connection.fetch(&self.request(layout, leader.epoch, self.next, last_epoch)).await?;
        self.connection = Some(connection);
        if let Some(diverging) = response.diverging_epoch.filter(|it| it.end_offset >= 0) {
            let offset = diverging.end_offset;
            return Ok(Polled::Truncated(format!(
                "a new leader lacks the records from offset {offset}"
            )));
        }
        let withheld = response.high_watermark - response.last_stable_offset;
        self.withheld = (response.last_stable_offset >= 0 && withheld > 0).then(|| {
            format!(
                "an open transaction holds up {withheld} records from offset {} of the Kafka partition {}-{}",
                response.last_stable_offset, self.cluster.topic, self.partition
            )
        });
        Ok(Polled::Batches(Batches::new(
            response.records.unwrap_or_default(),
            response.aborted_transactions,
        )))
    }

    async fn connect(&self, layout: &Layout, address: &str) -> krafka::Result<Connection> {
        let broker = self.cluster.dial(address).await?;
        let newest = if layout.topic_id.is_some() { BY_TOPIC_ID } else { BY_TOPIC_ID - 1 };
        let version = broker.negotiate_api_version(ApiKey::Fetch, newest, VERSION_MIN);
        let version = version.ok_or_else(|| failure(ErrorCode::UnsupportedVersion))?;
        Ok(Connection { broker, version, verified_in: None })
    }

    /// Checks that the leader still has the record before `next`. Returns `None` if reading may continue. Otherwise
    /// returns the result that ends this poll: a truncation, or no batches if the leader does not show the record yet.
    async fn verify(
        &mut self,
        connection: &Connection,
        layout: &Layout,
        epoch: i32,
    ) -> krafka::Result<Option<Polled>> {
        let Some(last) = self.next.checked_sub(1) else { return Ok(None) };
        let response = match connection.fetch(&self.request(layout, epoch, last, None)).await {
            // The record has expired. If the log ends before it instead, the next fetch fails too.
            Err(KrafkaError::Broker { code: ErrorCode::OffsetOutOfRange, .. }) => return Ok(None),
            response => response?,
        };
        let records = response.records.unwrap_or_default();
        if records.is_empty() && response.last_stable_offset < self.next as i64 {
            // A new leader hides its last records until its followers have them, so only the log's end proves a truncation.
            let is_short = self.cluster.end(self.partition).await? < self.next;
            let cause = format!("it ended before offset {}", self.next);
            return Ok(Some(if is_short {
                Polled::Truncated(cause)
            } else {
                Polled::Batches(Batches::default())
            }));
        }
        let current = find_mark(records, last);
        let Some(known) = self.mark else {
            self.mark = current;
            return Ok(None);
        };
        if known.epoch.is_some_and(|known_epoch| (0..known_epoch).contains(&epoch)) {
            return Ok(Some(Polled::Truncated(format!("its leader epoch went back to {epoch}"))));
        }
        if current.is_none_or(|current| !marks_differ(known, current)) {
            return Ok(None);
        }
        // After an unclean election, the broker knows where its log diverges from the one that was read.
        let probe = connection.fetch(&self.request(layout, epoch, self.next, known.epoch)).await;
        Ok(Some(Polled::Truncated(match probe.ok().and_then(|it| it.diverging_epoch) {
            Some(it) if it.end_offset >= 0 => {
                format!("a new leader lacks the records from offset {}", it.end_offset)
            }
            _ => format!("offset {last} has another record now"),
        })))
    }

    fn check_log_id(&self, layout: &Layout) -> Result<()> {
        if layout.log_id() == self.log_id {
            return Ok(());
        }
        Err(Error::Broker(format!("the Kafka topic {:?} was recreated", self.cluster.topic)))
    }

    /// With `last_epoch`, the broker checks that its log has that epoch up to the offset.
    fn request(
        &self,
        layout: &Layout,
        leader_epoch: i32,
        offset: u64,
        last_epoch: Option<i32>,
    ) -> FetchRequest {
        let mut partition = FetchPartitionRequest::default();
        partition.partition = self.partition as i32;
        partition.current_leader_epoch = leader_epoch;
        partition.fetch_offset = offset as i64;
        partition.last_fetched_epoch = last_epoch.unwrap_or(-1);
        partition.partition_max_bytes = FETCH_BYTES;
        let mut topic = FetchTopicRequest::default();
        topic.topic.clone_from(&self.cluster.topic);
        topic.topic_id = layout.topic_id;
        topic.partitions = vec![partition];
        let mut request = FetchRequest::default();
        request.max_wait_ms = LONG_POLL_MS;
        request.min_bytes = 1;
        request.max_bytes = FETCH_BYTES;
        request.isolation_level = READ_COMMITTED;
        request.topics = vec![topic];
        request
    }
}

impl Connection {
    async fn fetch(&self, request: &FetchRequest) -> krafka::Result<FetchPartitionResponse> {
        let sent = self.broker.send_request(ApiKey::Fetch, self.version, |body| {
            request.encode_versioned(self.version, body)
        });
        let response = FetchResponse::decode_versioned(self.version, &mut sent.await?)?;
        // The response is empty if the client has exceeded its quota. The connection then delays the next request.
        let partition =
            response.responses.into_iter().flat_map(|it| it.partitions).next().unwrap_or_default();
        match [response.error_code, partition.error_code].into_iter().find(|it| !it.is_ok()) {
            Some(code) => Err(failure(code)),
            None => Ok(partition),
        }
    }
}

fn failure(code: ErrorCode) -> KrafkaError {
    KrafkaError::broker(code, "the fetch failed")
}
