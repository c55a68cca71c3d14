//! Looks up the offsets of a topic, and copies the source's position to a consumer group.

use std::sync::Arc;

use async_trait::async_trait;
use krafka::{
    KrafkaError,
    admin::{AlterConsumerGroupOffsetsOptions, ListOffsetsOptions, OffsetSpec, TopicPartition},
};

use super::{
    cluster::{Cluster, Layout},
    failure::explain,
    reader::Reader,
};
use crate::{
    broker::{Log, LogReader, Partition},
    error::Result,
};

pub(super) struct KafkaLog {
    pub(super) cluster: Arc<Cluster>,
    pub(super) group: Option<String>,
}

#[async_trait]
impl Log for KafkaLog {
    async fn partitions(&self) -> Result<Vec<Partition>> {
        let layout = self.cluster.refresh().await?;
        let failed = |error| self.cluster.explain("list the offsets of", &error);
        let starts = self.offsets(&layout, OffsetSpec::Earliest).await.map_err(failed)?;
        let ends = self.offsets(&layout, OffsetSpec::Latest).await.map_err(failed)?;
        let extents = layout.leaders.keys().zip(starts).zip(ends).map(|((&index, start), end)| {
            Partition { index, log_id: layout.log_id(), start, end: end.max(start) }
        });
        Ok(extents.collect())
    }

    async fn offset_at(&self, partition: u32, time_ms: i64) -> Result<Option<u64>> {
        // The admin client treats a time after the last record as an error. The consumer returns -1.
        let wanted = [(self.cluster.topic.as_str(), partition as i32)];
        let found = self.cluster.lookup.offsets_for_times(&wanted, time_ms.max(0)).await;
        let offset = found.into_values().next().unwrap_or_else(|| Err(omitted()));
        Ok(offset.map_err(|error| self.cluster.explain("find a time in", &error))?.try_into().ok())
    }

    async fn read(&self, partition: &Partition, offset: u64) -> Result<Box<dyn LogReader>> {
        Ok(Box::new(Reader::new(self.cluster.clone(), partition, offset)))
    }

    /// Topics get their ids when the brokers are upgraded to Kafka 2.8.
    async fn continues(&self, old_id: &str) -> Result<bool> {
        Ok(old_id == Layout::default().log_id())
    }

    async fn report(&self, offsets: &[(u32, u64)]) -> Result<()> {
        let Some(group) = &self.group else { return Ok(()) };
        let offsets: Vec<_> =
            offsets.iter().map(|&(index, next)| (self.key(index), next as i64)).collect();
        let options = AlterConsumerGroupOffsetsOptions::default();
        let results =
            self.cluster.admin.alter_consumer_group_offsets(group, offsets, options).await;
        results.and_then(|results| results.into_values().collect()).map_err(|error| {
            explain(&format!("commit offsets to the Kafka group {group:?}"), &error)
        })
    }
}

impl KafkaLog {
    fn key(&self, partition: u32) -> TopicPartition {
        TopicPartition::new(self.cluster.topic.clone(), partition as i32)
    }

    /// Returns one offset for each partition, in order. The latest offset is the start of the oldest open transaction.
    async fn offsets(&self, layout: &Layout, spec: OffsetSpec) -> krafka::Result<Vec<u64>> {
        let wanted: Vec<_> = layout.leaders.keys().map(|&index| (self.key(index), spec)).collect();
        let options = ListOffsetsOptions::default().read_committed(true);
        let mut listed = self.cluster.admin.list_offsets(wanted, options).await?;
        let offset =
            |&index| Ok(listed.remove(&self.key(index)).ok_or_else(omitted)??.offset as u64);
        layout.leaders.keys().map(offset).collect()
    }
}

fn omitted() -> KrafkaError {
    KrafkaError::illegal_state("the response omits a partition")
}
