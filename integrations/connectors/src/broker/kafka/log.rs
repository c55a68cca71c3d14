//! Looks up the offsets of a topic, and copies the source's position to a consumer group.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use krafka::admin::{
    AlterConsumerGroupOffsetsOptions, ConsumerGroupMember, DescribeConsumerGroupsOptions,
    ListConsumerGroupOffsetsOptions, ListOffsetsOptions, OffsetSpec, TopicPartition,
};

use super::{
    cluster::{Cluster, Layout},
    failure::{explain, omitted},
    reader::Reader,
};
use crate::{
    broker::{Log, LogReader, Partition},
    error::Result,
    event::Mark,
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
            Partition { index, log_id: layout.log_id(), first: 0, start, end: end.max(start) }
        });
        Ok(extents.collect())
    }

    async fn offset_at(&self, partition: u32, time_ms: i64) -> Result<Option<u64>> {
        // The admin client treats a time after the last record as an error. The consumer returns -1.
        let request = [(self.cluster.topic.as_str(), partition as i32)];
        let offsets = self.cluster.lookup.offsets_for_times(&request, time_ms.max(0)).await;
        let offset = offsets.into_values().next().unwrap_or_else(|| Err(omitted()));
        Ok(offset.map_err(|error| self.cluster.explain("find a time in", &error))?.try_into().ok())
    }

    async fn read(
        &self,
        partition: &Partition,
        offset: u64,
        mark: Option<Mark>,
    ) -> Result<Box<dyn LogReader>> {
        Ok(Box::new(Reader::new(self.cluster.clone(), partition, offset, mark)))
    }

    async fn group_offsets(&self, group: &str) -> Result<Result<BTreeMap<u32, u64>, String>> {
        let Cluster { admin, topic, .. } = &*self.cluster;
        let failed =
            |error| explain(&format!("read the offsets of the Kafka group {group:?}"), &error);
        let descriptions =
            admin.describe_consumer_groups([group], DescribeConsumerGroupsOptions::default()).await;
        // Members are listed first, so that the offsets include the last commit of a consumer that is just leaving.
        let members = descriptions
            .and_then(|it| it.into_values().next().ok_or_else(omitted)?)
            .map(|it| it.members);
        if members.iter().flatten().any(|member| may_read(member, topic)) {
            return Ok(Err(format!(
                "the Kafka group {group:?} still has consumers, which would receive the same records; stop them"
            )));
        }
        let options = ListConsumerGroupOffsetsOptions::default().require_stable(true).partitions(
            self.cluster.layout().leaders.keys().map(|&index| self.key(index)).collect(),
        );
        let mut offsets = BTreeMap::new();
        for (key, found) in
            admin.list_consumer_group_offsets(group, options).await.map_err(failed)?
        {
            offsets
                .extend(found.map_err(failed)?.offset.map(|it| (key.partition as u32, it as u64)));
        }
        if offsets.is_empty() {
            return Ok(Err(format!(
                "the Kafka group {group:?} has no offsets for the topic {topic:?}; check its name, or choose another position"
            )));
        }
        members.map(|_| Ok(offsets)).map_err(failed)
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
        let request: Vec<_> = layout.leaders.keys().map(|&index| (self.key(index), spec)).collect();
        let options = ListOffsetsOptions::default().read_committed(true);
        let mut offsets = self.cluster.admin.list_offsets(request, options).await?;
        let offset =
            |&index| Ok(offsets.remove(&self.key(index)).ok_or_else(omitted)??.offset as u64);
        layout.leaders.keys().map(offset).collect()
    }
}

/// Returns true unless the member is known to read only other topics.
fn may_read(member: &ConsumerGroupMember, topic: &str) -> bool {
    match (&member.subscribed_topic_names, &member.assignment) {
        (Some(names), _) if names.iter().any(|it| it == topic) => true,
        (_, Some(assigned)) if !assigned.is_empty() => {
            assigned.iter().any(|it| it.topic_name == topic)
        }
        (names, _) => names.as_ref().is_none_or(Vec::is_empty),
    }
}
