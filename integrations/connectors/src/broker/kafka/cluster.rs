//! The client of one topic, and the topic's current leaders.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use krafka::{
    __private::network::{BrokerConnection, ConnectionConfig},
    BrokerInfo, Kafka, KrafkaError,
    admin::{AdminClient, DescribeTopicsOptions, ListOffsetsOptions, OffsetSpec, TopicPartition},
    consumer::{Consumer, IsolationLevel},
};
use parking_lot::Mutex;
use tokio::{sync::Semaphore, time::Instant};

use super::{
    auth::{Auth, REQUEST_TIMEOUT},
    failure::{explain, omitted},
};
use crate::{
    error::{Error, Result},
    policy::Policy,
};

/// How long the client repeats a request. That leaves time to ask a second broker if the first does not respond.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// The age at which the list of brokers is loaded again.
const METADATA_AGE_MAX: Duration = Duration::from_secs(2);
/// Limits the concurrent handshakes when the readers of many partitions start.
const HANDSHAKES_MAX: usize = 16;

pub(super) struct Cluster {
    pub(super) topic: String,
    pub(super) client: Kafka,
    pub(super) admin: AdminClient,
    /// A consumer that only looks up brokers and timestamps.
    pub(super) lookup: Consumer,
    /// The settings of the readers' connections.
    config: ConnectionConfig,
    handshakes: Semaphore,
    policy: Arc<Policy>,
    layout: Mutex<Arc<Layout>>,
    /// The start and the result of the last refresh. The lock lets concurrent callers share one request.
    refreshed: tokio::sync::Mutex<Option<(Instant, Result<Arc<Layout>>)>>,
    _auth: Auth,
}

/// The topic at one time.
#[derive(Default)]
pub(super) struct Layout {
    /// Brokers before Kafka 2.8 have no topic ids.
    pub(super) topic_id: Option<[u8; 16]>,
    pub(super) leaders: BTreeMap<u32, Option<Leader>>,
}

pub(super) struct Leader {
    /// An address that the policy allows.
    pub(super) address: String,
    pub(super) epoch: i32,
}

impl Layout {
    /// Returns the topic id as Kafka's tools print it.
    pub(super) fn log_id(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.topic_id.unwrap_or_default())
    }
}

impl Cluster {
    pub(super) async fn connect(
        seeds: String,
        topic: String,
        client_id: String,
        auth: Auth,
        policy: Arc<Policy>,
    ) -> Result<Arc<Self>> {
        let failed = |error| explain("connect to Kafka", &error);
        let config = ConnectionConfig::builder().client_id(&client_id).auth(auth.config.clone());
        let mut config = config.request_timeout(REQUEST_TIMEOUT).build().map_err(failed)?;
        config.init_tls().await.map_err(failed)?;
        let client = Kafka::builder(seeds)
            .client_id(client_id)
            .security(auth.config.clone())
            .request_timeout(REQUEST_TIMEOUT)
            .metadata_max_age(METADATA_AGE_MAX)
            .allow_auto_create_topics(false);
        let client = client.connect().await.map_err(failed)?;
        let lookup = client
            .consumer_without_group()
            .isolation_level(IsolationLevel::ReadCommitted)
            .enable_auto_commit(false)
            .metrics_push(false);
        let cluster = Self {
            topic,
            admin: client.admin().default_api_timeout(RETRY_TIMEOUT),
            lookup: lookup.build().await.map_err(failed)?,
            client,
            config,
            handshakes: Semaphore::new(HANDSHAKES_MAX),
            policy,
            layout: Mutex::default(),
            refreshed: None.into(),
            _auth: auth,
        };
        // Without a topic, this reads the first response, so no advertised broker has been contacted yet.
        cluster.allowed_brokers(None).await?;
        cluster.refresh().await?;
        Ok(Arc::new(cluster))
    }

    /// Opens a connection that the client does not share.
    pub(super) async fn dial(&self, address: &str) -> krafka::Result<BrokerConnection> {
        let _permit = self.handshakes.acquire().await;
        Box::pin(BrokerConnection::connect(address, self.config.clone())).await
    }

    pub(super) fn layout(&self) -> Arc<Layout> {
        self.layout.lock().clone()
    }

    /// Loads the current layout. Fails if the topic is missing, or if the policy does not allow an advertised broker.
    pub(super) async fn refresh(&self) -> Result<Arc<Layout>> {
        let called_at = Instant::now();
        let mut refreshed = self.refreshed.lock().await;
        if let Some((_, result)) = refreshed.as_ref().filter(|(started, _)| *started > called_at) {
            return result.clone();
        }
        let started = Instant::now();
        let result =
            Box::pin(self.load()).await.inspect(|new| *self.layout.lock() = Arc::clone(new));
        *refreshed = Some((started, result.clone()));
        result
    }

    async fn load(&self) -> Result<Arc<Layout>> {
        let name = &self.topic;
        let brokers = self.allowed_brokers(Some(name)).await?;
        let topics =
            self.admin.describe_topics([name.clone()], DescribeTopicsOptions::default()).await;
        let topic = topics
            .and_then(|mut it| it.remove(name).ok_or_else(|| KrafkaError::unknown_topic(name))?)
            .map_err(|error| self.explain("use", &error))?;
        let leaders = topic.partitions.iter().map(|it| {
            let broker = brokers.iter().find(|broker| Some(broker.id()) == it.leader);
            let epoch = it.leader_epoch.unwrap_or(-1);
            (it.partition as u32, broker.map(|it| Leader { address: it.address().into(), epoch }))
        });
        let topic_id = Some(topic.topic_id).filter(|id| *id != [0; 16]);
        Ok(Arc::new(Layout { topic_id, leaders: leaders.collect() }))
    }

    async fn allowed_brokers(&self, topic: Option<&str>) -> Result<Vec<BrokerInfo>> {
        let metadata = self.lookup.fetch_metadata(topic).await;
        let brokers = metadata.map_err(|error| self.explain("use", &error))?.brokers;
        for broker in &brokers {
            self.policy.check_host(broker.host(), broker.port() as u16).map_err(|error| {
                Error::Definition(format!("Kafka advertises another broker, but {error}"))
            })?;
        }
        Ok(brokers)
    }

    /// Returns the offset after a partition's last replicated record. A new leader answers only once it knows that.
    pub(super) async fn end(&self, partition: u32) -> krafka::Result<u64> {
        let request =
            [(TopicPartition::new(self.topic.clone(), partition as i32), OffsetSpec::Latest)];
        let offsets = self.admin.list_offsets(request, ListOffsetsOptions::default()).await?;
        Ok(offsets.into_values().next().ok_or_else(omitted)??.offset as u64)
    }

    /// `verb` completes the phrase "cannot ... the topic".
    pub(super) fn explain(&self, verb: &str, error: &KrafkaError) -> Error {
        explain(&format!("{verb} the Kafka topic {:?}", self.topic), error)
    }
}
