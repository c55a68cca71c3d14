//! Reads this process's share of the partitions of a source's logs.

use std::{collections::BTreeMap, sync::Arc};

use callboard_connect_api::{Logs, REGISTRY, State};
use futures::future::{join_all, select_all, try_join_all};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{
    open_log::{OpenLog, check_count, open, partitions},
    partition::PartitionReader,
    seek,
    target::Target,
    timing::LAG_INTERVAL,
};
use crate::{
    actors::registry::Resolved,
    broker::{Connect, Log, Partition, in_time},
    error::{Error, Result},
    task::Task,
};

/// The current extents of the partitions of one log that this process reads.
type Extents = BTreeMap<u32, watch::Sender<Partition>>;

/// Reads this process's share of the partitions, until they or the share change. The future may be dropped at any time.
pub(super) async fn run(target: Arc<Target>, logs: Vec<(String, Connect<dyn Log>)>) -> Result<()> {
    let task = &target.task;
    let logs = try_join_all(logs.into_iter().map(|(name, it)| open(task, name, it))).await?;
    let partition_count = logs.iter().map(|it| it.partitions.len()).sum();
    check_count(partition_count)?;
    if !task.connector.paused {
        if let Some(registry) = &target.schemas {
            registry.check().await?;
        }
        try_join_all(logs.iter().map(|it| in_time("check the filter", it.log.check_filter())))
            .await?;
    }
    if let Some(seek) = &task.connector.seek {
        let starts = seek::resolve(task, &logs, seek).await?;
        let answer =
            Resolved { name: task.name.clone(), generation: task.connector.generation, starts };
        task.process.cluster.manage::<bool>(REGISTRY, "resolve", &answer).await?;
        task.monitor().set_state(State::Starting, None);
        task.process.changed.notify_one();
        // The registry now has a new generation, which replaces this task.
        return std::future::pending().await;
    }
    let mut shares = task.process.share.subscribe();
    let share = shares.borrow_and_update().clone();
    let assignment = logs.iter().map(|log| {
        let partitions =
            log.partitions.iter().filter(|it| share.owns(&task.name, log.number + it.index));
        (log, partitions.map(|it| (it.index, watch::Sender::new(it.clone()))).collect())
    });
    let assignment: Vec<(_, Extents)> = assignment.collect();
    task.monitor().assign(
        assignment
            .iter()
            .flat_map(|(log, extents)| extents.keys().map(|it| Logs::id(log.number, *it))),
    );
    let mut readers = JoinSet::new();
    for (log, extents) in &assignment {
        for extent in extents.values() {
            readers.spawn(
                PartitionReader::new(&target, log, extent.subscribe(), partition_count).run(),
            );
        }
    }
    let watchers = assignment
        .iter()
        .map(|(log, extents)| Box::pin(watch_extents(task, log, extents, partition_count)));
    tokio::select! {
        (result, ..) = select_all(watchers) => result,
        _ = join_all(logs.iter().map(|log| report_offsets(task, log))) => Ok(()),
        _ = shares.wait_for(|new| new.place(&task.name) != share.place(&task.name)) => Ok(()),
        Some(_) = readers.join_next() => Err(Error::Panic),
    }
}

/// Returns when the number of the log's partitions has changed. `count` is the number for the whole source.
async fn watch_extents(task: &Task, open: &OpenLog, extents: &Extents, count: usize) -> Result<()> {
    loop {
        sleep(LAG_INTERVAL).await;
        let is_reading =
            || task.monitor().status("").partitions.values().any(|it| it.state == State::Running);
        let current = match partitions(&*open.log).await {
            // One partition without a leader must not stop the others. Its own reader reports the failure.
            Err(Error::Broker(cause)) if count > 1 && is_reading() => {
                task.monitor().error(&cause);
                continue;
            }
            current => current?,
        };
        if current.len() != open.partitions.len() {
            return Ok(());
        }
        for partition in current {
            if let Some(extent) = extents.get(&partition.index) {
                extent.send_replace(partition);
            }
        }
    }
}

async fn report_offsets(task: &Task, open: &OpenLog) {
    let mut reported = Vec::new();
    loop {
        sleep(LAG_INTERVAL).await;
        let offsets = task.monitor().status("").partitions.into_iter().filter_map(|(id, it)| {
            let (log, index) = Logs::split(id);
            (log == open.number).then_some((index, it.offset?))
        });
        let offsets: Vec<_> = offsets.collect();
        if offsets != reported {
            match in_time("report offsets", open.log.report(&offsets)).await {
                Ok(()) => reported = offsets,
                // Only external lag monitors need these offsets, so the events continue.
                Err(error) => task.monitor().error(&error.to_string()),
            }
        }
    }
}
