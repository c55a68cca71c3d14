//! Publishes events with an idempotent producer.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use krafka::{
    CloseOptions, KrafkaError, Record,
    error::ErrorCode,
    producer::{Acks, Producer, RecordMetadata, murmur2},
};
use tokio::{runtime::Handle, sync::RwLock};

use super::{
    auth::REQUEST_TIMEOUT,
    cluster::{Cluster, RETRY_TIMEOUT},
};
use crate::{
    broker::Sink,
    error::{Result, SendError},
    event::{self, Outgoing},
};

/// The size of all events that wait for a response. Further senders wait.
const BUFFER_BYTES_MAX: usize = 32 << 20;

pub(super) struct KafkaSink {
    cluster: Arc<Cluster>,
    producer: Arc<Producer>,
    /// Events that hold the read lock may share a batch.
    batching: RwLock<()>,
}

impl KafkaSink {
    pub(super) async fn new(cluster: Arc<Cluster>) -> Result<Self> {
        let builder = cluster
            .client
            .producer()
            .acks(Acks::All)
            // An actor's next event waits for this one, so a delay would limit the actor's rate.
            .linger(Duration::ZERO)
            .buffer_memory(BUFFER_BYTES_MAX)
            .max_block(REQUEST_TIMEOUT)
            .delivery_timeout(RETRY_TIMEOUT)
            .metrics_push(false);
        let producer =
            builder.build().await.map_err(|error| cluster.explain("publish to", &error))?;
        Ok(Self { cluster, producer: Arc::new(producer), batching: RwLock::default() })
    }

    /// Kafka rejects a whole batch. Only a batch of one event shows whether that event is the cause.
    async fn send_alone(&self, event: &Outgoing) -> krafka::Result<RecordMetadata> {
        let _exclusive = self.batching.write().await;
        // The records of cancelled calls may still be queued.
        self.producer.flush().await?;
        self.producer.send(self.record(event)).await
    }

    fn record(&self, event: &Outgoing) -> Record {
        let mut record = Record::new(&self.cluster.topic, event.payload.clone());
        for (name, value) in &event.headers {
            record = record.header(name, value.clone());
        }
        if !event.content_type.is_empty() {
            record = record.header("content-type", event.content_type.clone());
        }
        record = record.header(event::ID, event.id.clone());
        if !event.key.is_empty() {
            return record.key(event.key.clone());
        }
        // The producer would spread records without a key over the partitions, which loses their order.
        let partitions = self.cluster.layout().leaders.len().max(1) as u32;
        record.partition((murmur2(event.actor_type.as_bytes()) % partitions) as i32)
    }
}

fn is_rejection(error: &KrafkaError) -> bool {
    use ErrorCode::{InvalidRecord, MessageTooLarge, RecordListTooLarge};
    matches!(
        error,
        KrafkaError::Broker { code: InvalidRecord | MessageTooLarge | RecordListTooLarge, .. }
    )
}

fn lacks_replicas(error: &KrafkaError) -> bool {
    use ErrorCode::{NotEnoughReplicas, NotEnoughReplicasAfterAppend};
    matches!(
        error,
        KrafkaError::Broker { code: NotEnoughReplicas | NotEnoughReplicasAfterAppend, .. }
    )
}

#[async_trait]
impl Sink for KafkaSink {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let shared = self.batching.read().await;
        let mut result = self.producer.send(self.record(event)).await;
        drop(shared);
        if result.as_ref().is_err_and(is_rejection) {
            result = self.send_alone(event).await;
        }
        result.map(drop).map_err(|error| {
            let text = self.cluster.explain("publish to", &error).to_string();
            if is_rejection(&error) {
                SendError::Rejected(text)
            } else if lacks_replicas(&error)
                || self.cluster.layout().leaders.values().any(Option::is_none)
            {
                // Reconnecting would also stop the events for the healthy partitions.
                SendError::Retry(text, None)
            } else {
                SendError::Disconnected(text)
            }
        })
    }

    async fn check(&self) -> Result<()> {
        self.cluster.refresh().await.map(drop)
    }
}

impl Drop for KafkaSink {
    /// Discards the queued events. The next connection sends them again.
    fn drop(&mut self) {
        let producer = self.producer.clone();
        let at_once = CloseOptions::new().timeout(Duration::ZERO);
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { producer.close_with(at_once).await });
        }
    }
}
