//! Connects to a topic or stream, and lists its partitions.

use std::sync::Arc;

use crate::{
    broker::{Connect, Log, Partition, in_time},
    error::{Error, Result},
    task::Task,
};

/// The maximum number of partitions of one source. Each one takes space in the registry and in every status report.
const PARTITIONS_MAX: usize = 2_048;

/// A connected topic or stream.
pub(super) struct OpenLog {
    /// Its number among the source's [`Logs`](callboard_connect_api::Logs).
    pub(super) number: u32,
    pub(super) name: String,
    pub(super) log: Box<dyn Log>,
    /// The partitions at the time of connecting.
    pub(super) partitions: Vec<Partition>,
}

impl OpenLog {
    /// Returns `LOG/PARTITION`, which is the start of each event's id.
    pub(super) fn origin(&self, partition: u32) -> String {
        format!("{}/{partition}", self.name)
    }

    pub(super) fn cursor_key(&self, task: &Task, partition: u32) -> String {
        format!("{}/{}", task.stored_as(), self.origin(partition))
    }
}

pub(super) async fn partitions(log: &dyn Log) -> Result<Vec<Partition>> {
    let partitions = in_time("list the partitions", log.partitions()).await?;
    check_count(partitions.len()).map(|()| partitions)
}

pub(super) fn check_count(partitions: usize) -> Result<()> {
    if (1..=PARTITIONS_MAX).contains(&partitions) {
        return Ok(());
    }
    Err(Error::Broker(format!(
        "the source has {partitions} partitions, but needs 1 to {PARTITIONS_MAX}"
    )))
}

pub(super) async fn open(
    task: &Task,
    name: String,
    connect: Connect<dyn Log>,
) -> Result<Arc<OpenLog>> {
    let number = task.connector.logs().number(&name).ok_or_else(|| {
        Error::Definition(format!(
            "an older callboard-connect has dropped the topic {name}; apply the source again"
        ))
    })?;
    let log = in_time("connect", connect).await?;
    Ok(Arc::new(OpenLog { number, name, partitions: partitions(&*log).await?, log }))
}
