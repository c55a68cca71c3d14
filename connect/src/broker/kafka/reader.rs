//! Fetches one partition from its leader, with krafka's internal connections and codecs.
//!
//! The public consumer of krafka 0.28 is not used, because it behaves as follows against Kafka 4.4:
//!
//! - It returns no error if the broker refuses a fetch. Without the permission Read, a topic appears to be empty.
//! - It continues a recreated topic at the old offset.
//! - It waits for the long polls of all brokers. With two brokers and its default settings, events took 270 to 957 ms.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use krafka::{
    __private::{
        network::BrokerConnection,
        protocol::{
            ApiKey, FetchPartitionRequest, FetchRequest, FetchResponse, FetchTopicRequest,
            VersionedDecode as _, VersionedEncode as _,
        },
    },
    KrafkaError,
    error::ErrorCode,
};
use tokio::time::{Instant, sleep};

use super::{
    batches::Batches,
    cluster::{Cluster, Layout},
    failure::explain,
};
use crate::{
    broker::{Fetched, LogReader, Partition},
    error::{Error, Result},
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
    /// A broker handles one request of a connection at a time. On a shared connection, the long poll of an idle partition
    /// would delay the events of the others.
    connection: Option<BrokerConnection>,
    batches: Batches,
}

#[async_trait]
impl LogReader for Reader {
    async fn fetch(&mut self) -> Result<Fetched> {
        if self.batches.is_empty() {
            self.batches = self.poll_leader().await?;
        }
        let Self { partition, next, .. } = *self;
        let topic = &self.cluster.topic;
        let fetched = self.batches.decode(topic, next).map_err(|cause| {
            Error::Broker(format!(
                "cannot decode the batch at offset {next} of the Kafka partition {topic}-{partition}: {cause}"
            ))
        })?;
        self.next = fetched.next;
        Ok(fetched)
    }
}

impl Reader {
    pub(super) fn new(cluster: Arc<Cluster>, partition: &Partition, next: u64) -> Self {
        Self {
            cluster,
            partition: partition.index,
            log_id: partition.log_id.clone(),
            next,
            connection: None,
            batches: Batches::default(),
        }
    }

    async fn poll_leader(&mut self) -> Result<Batches> {
        let deadline = Instant::now() + LEADER_CHANGE_TIMEOUT;
        let mut layout = self.cluster.layout();
        loop {
            self.check_log_id(&layout)?;
            match self.poll(&layout).await {
                Ok((batches, version)) => {
                    if version < BY_TOPIC_ID && layout.topic_id.is_some() && !batches.is_empty() {
                        self.check_log_id(&*self.cluster.refresh().await?)?;
                    }
                    return Ok(batches);
                }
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

    /// Returns the response, and the version of the request.
    async fn poll(&mut self, layout: &Layout) -> krafka::Result<(Batches, i16)> {
        let leader = layout.leaders.get(&self.partition).and_then(Option::as_ref);
        let leader = leader.ok_or_else(|| failure(ErrorCode::LeaderNotAvailable))?;
        let request = self.request(layout, leader.epoch);
        // A connection also becomes unusable shortly before its SASL session expires.
        let connection = match self.connection.take() {
            Some(open) if open.is_usable() && open.address() == leader.address => open,
            _ => self.cluster.dial(&leader.address).await?,
        };
        let newest = if layout.topic_id.is_some() { BY_TOPIC_ID } else { BY_TOPIC_ID - 1 };
        let version = connection.negotiate_api_version(ApiKey::Fetch, newest, VERSION_MIN);
        let version = version.ok_or_else(|| failure(ErrorCode::UnsupportedVersion))?;
        let sent = connection
            .send_request(ApiKey::Fetch, version, |body| request.encode_versioned(version, body));
        let response = FetchResponse::decode_versioned(version, &mut sent.await?)?;
        self.connection = Some(connection);
        // The response is empty if the client has exceeded its quota. The connection then delays the next request.
        let found =
            response.responses.into_iter().flat_map(|it| it.partitions).next().unwrap_or_default();
        if let Some(code) =
            [response.error_code, found.error_code].into_iter().find(|it| !it.is_ok())
        {
            return Err(failure(code));
        }
        Ok((Batches::new(found.records.unwrap_or_default(), found.aborted_transactions), version))
    }

    fn check_log_id(&self, layout: &Layout) -> Result<()> {
        if layout.log_id() == self.log_id {
            return Ok(());
        }
        Err(Error::Broker(format!("the Kafka topic {:?} was recreated", self.cluster.topic)))
    }

    fn request(&self, layout: &Layout, leader_epoch: i32) -> FetchRequest {
        let mut partition = FetchPartitionRequest::default();
        partition.partition = self.partition as i32;
        partition.current_leader_epoch = leader_epoch;
        partition.fetch_offset = self.next as i64;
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

fn failure(code: ErrorCode) -> KrafkaError {
    KrafkaError::broker(code, "the fetch failed")
}
