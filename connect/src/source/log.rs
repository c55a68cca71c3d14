//! Reads this process's share of a log's partitions, and converts positions to offsets.

use std::{collections::BTreeMap, sync::Arc};

use callboard_connect_api::{Position, REGISTRY, Seek, Start, State};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{LAG_INTERVAL, partition::PartitionReader, target::Target, writer::Writer};
use crate::{
    actors::registry::Resolved,
    broker::{Connect, Log, Partition, in_time},
    error::{Error, Result},
    task::Task,
};

/// The maximum number of partitions of one source. Each one takes space in the registry and in every status report.
const PARTITIONS_MAX: usize = 2_048;

pub(super) async fn partitions(log: &dyn Log) -> Result<Vec<Partition>> {
    let partitions = in_time("list the partitions", log.partitions()).await?;
    if (1..=PARTITIONS_MAX).contains(&partitions.len()) {
        return Ok(partitions);
    }
    Err(Error::Broker(format!(
        "the log has {} partitions, but a source needs 1 to {PARTITIONS_MAX}",
        partitions.len()
    )))
}

/// Returns when the partitions or this process's share have changed. The future may be dropped at any time.
pub(super) async fn run(target: Arc<Target>, name: &str, connect: Connect<dyn Log>) -> Result<()> {
    let task = &target.task;
    let log: Arc<dyn Log> = in_time("connect", connect).await?.into();
    let all = partitions(&*log).await?;
    if let Some(seek) = task.connector.seek {
        let starts = resolve(&*log, &all, seek).await?;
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
    let own = all.iter().filter(|partition| share.owns(&task.name, partition.index));
    let extents: BTreeMap<_, _> =
        own.map(|it| (it.index, watch::Sender::new(it.clone()))).collect();
    task.monitor().assign(extents.keys().copied());
    let mut readers = JoinSet::new();
    for (&index, extent) in &extents {
        let writer = Writer::new(
            Arc::clone(&target),
            format!("{}/{name}/{index}", task.name),
            index,
            all.len(),
        );
        let origin = format!("{name}/{index}");
        readers.spawn(
            PartitionReader {
                writer,
                log: Arc::clone(&log),
                index,
                partitions: all.len(),
                origin,
                extent: extent.subscribe(),
            }
            .run(),
        );
    }
    tokio::select! {
        result = watch_extents(task, &*log, &extents, all.len()) => result,
        () = report_offsets(task, &*log) => Ok(()),
        _ = shares.wait_for(|new| new.place(&task.name) != share.place(&task.name)) => Ok(()),
        Some(_) = readers.join_next() => Err(Error::Panic),
    }
}

/// Returns when the number of partitions has changed.
async fn watch_extents(
    task: &Task,
    log: &dyn Log,
    extents: &BTreeMap<u32, watch::Sender<Partition>>,
    count: usize,
) -> Result<()> {
    loop {
        sleep(LAG_INTERVAL).await;
        let is_reading =
            || task.monitor().status("").partitions.values().any(|it| it.state == State::Running);
        let current = match partitions(log).await {
            // One partition without a leader must not stop the others. Its own reader reports the failure.
            Err(Error::Broker(cause)) if count > 1 && is_reading() => {
                task.monitor().error(&cause);
                continue;
            }
            current => current?,
        };
        if current.len() != count {
            return Ok(());
        }
        for partition in current {
            if let Some(extent) = extents.get(&partition.index) {
                extent.send_replace(partition);
            }
        }
    }
}

async fn report_offsets(task: &Task, log: &dyn Log) {
    let mut reported = Vec::new();
    loop {
        sleep(LAG_INTERVAL).await;
        let partitions = task.monitor().status("").partitions.into_iter();
        let offsets: Vec<_> =
            partitions.filter_map(|(index, it)| Some((index, it.offset?))).collect();
        if offsets != reported {
            match in_time("report offsets", log.report(&offsets)).await {
                Ok(()) => reported = offsets,
                // Only external lag monitors need these offsets, so the events continue.
                Err(error) => task.monitor().error(&error.to_string()),
            }
        }
    }
}

/// Returns the offsets for a seek. The inner error means that the position does not exist.
async fn resolve(
    log: &dyn Log,
    all: &[Partition],
    seek: Seek,
) -> Result<Result<BTreeMap<u32, Start>, String>> {
    let selected: Vec<_> =
        all.iter().filter(|it| seek.partition.is_none_or(|only| only == it.index)).collect();
    if selected.is_empty() || (selected.len() > 1 && matches!(seek.to, Position::Offset(_))) {
        return Ok(Err(format!("choose a partition from 0 to {} with --partition", all.len() - 1)));
    }
    let mut starts = BTreeMap::new();
    for &Partition { index, ref log_id, start, end } in selected {
        let offset = match seek.to {
            Position::Earliest => start,
            Position::Latest => end,
            Position::Time(time) => in_time("find an offset", log.offset_at(index, time))
                .await?
                .map_or(end, |it| it.min(end)),
            Position::Offset(offset) if (start..=end).contains(&offset) => offset,
            Position::Offset(_) => {
                return Ok(Err(format!("the offset must be between {start} and {end}")));
            }
        };
        starts.insert(index, Start { serial: seek.serial, log_id: log_id.clone(), offset });
    }
    Ok(Ok(starts))
}
