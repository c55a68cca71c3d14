//! Publishes events with an idempotent producer.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use krafka::{
    CloseOptions, KrafkaError, Record,
    error::ErrorCode,
    producer::{Acks, Producer, murmur2},
};
use tokio::runtime::Handle;

use super::cluster::{Cluster, REQUEST_TIMEOUT, RETRY_TIMEOUT};
use crate::{
    broker::{SendError, Sink},
    error::Result,
    event::{self, Outgoing},
};

/// The size of all events that wait for a response. Further senders wait.
const BUFFER_BYTES_MAX: usize = 32 << 20;

pub(super) struct KafkaSink {
    cluster: Arc<Cluster>,
    producer: Arc<Producer>,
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
        Ok(Self { cluster, producer: Arc::new(producer) })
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

#[async_trait]
impl Sink for KafkaSink {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let Err(error) = self.producer.send(self.record(event)).await else { return Ok(()) };
        let text = self.cluster.explain("publish to", &error).to_string();
        let KrafkaError::Broker { code, .. } = error else {
            return Err(SendError::Disconnected(text));
        };
        Err(match code {
            // The producer splits a batch that is too large, so this event is the cause.
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => SendError::Rejected(text),
            ErrorCode::InvalidRecord if event.key.is_empty() => SendError::Rejected(text),
            // Another record in the same batch may be the cause.
            ErrorCode::InvalidRecord => SendError::Retry(text, None),
            _ => SendError::Disconnected(text),
        })
    }

    async fn check(&self) -> Result<()> {
        self.cluster.refresh().await.map(drop)
    }
}

impl Drop for KafkaSink {
    /// Discards the queued events. The next connection sends them again.
    fn drop(&mut self) {
        let (producer, at_once) =
            (self.producer.clone(), CloseOptions::new().timeout(Duration::ZERO));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { producer.close_with(at_once).await });
        }
    }
}
