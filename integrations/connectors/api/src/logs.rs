//! Numbers the partitions of a source that reads several topics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The distance between the partition ids of two logs. It exceeds the number of partitions that a source may have.
const IDS_PER_LOG: u32 = 10_000;

/// The topics or streams of a source, by number. A log keeps its number for as long as the source reads it.
///
/// The registry and the status identify a partition by an id that combines both numbers. The first log has the number
/// 0, so its ids are its partition numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logs(pub BTreeMap<u32, String>);

impl Logs {
    /// Returns the id of a log's partition.
    #[must_use]
    pub fn id(log: u32, partition: u32) -> u32 {
        log * IDS_PER_LOG + partition
    }

    /// Returns the numbers of the log and the partition that an id stands for.
    #[must_use]
    pub fn split(id: u32) -> (u32, u32) {
        (id / IDS_PER_LOG, id % IDS_PER_LOG)
    }

    /// Returns the number of a log.
    #[must_use]
    pub fn number(&self, name: &str) -> Option<u32> {
        self.0.iter().find(|(_, it)| *it == name).map(|(number, _)| *number)
    }

    /// Returns the name of a partition's log, if the source has several.
    #[must_use]
    pub fn topic(&self, id: u32) -> Option<&str> {
        self.0.get(&Self::split(id).0).filter(|_| self.0.len() > 1).map(String::as_str)
    }

    /// Returns `TOPIC/PARTITION` if the source has several logs, and otherwise the partition's number.
    #[must_use]
    pub fn label(&self, id: u32) -> String {
        let partition = Self::split(id).1;
        self.topic(id).map_or_else(|| partition.to_string(), |topic| format!("{topic}/{partition}"))
    }
}
