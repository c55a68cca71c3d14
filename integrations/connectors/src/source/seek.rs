//! Converts a start position or a seek to an offset for each partition.

use std::{collections::BTreeMap, sync::Arc};

use callboard_connect_api::{Connector, Logs, Position, Seek, Start};

use super::{
    open_log::{self, OpenLog},
    position,
    timing::now_ms,
};
use crate::{
    actors::cursor::{self, Cursor, Offset},
    broker::{Partition, in_time},
    error::{Error, Result},
    task::Task,
};

/// The offsets by partition id, or why the position does not exist.
type Starts = Result<BTreeMap<u32, Start>, String>;

/// Resolves a seek or the setting `start`. The inner error rejects the seek; after the outer one, the source tries again.
pub(super) async fn resolve(task: &Task, logs: &[Arc<OpenLog>], seek: &Seek) -> Result<Starts> {
    let connector = &task.connector;
    let is_start = seek.serial == 0;
    let mut starts = BTreeMap::new();
    for open in logs {
        let has_started = connector.starts_of(open.number).next().is_some();
        if (is_start && has_started) || seek.topic.as_ref().is_some_and(|it| *it != open.name) {
            continue;
        }
        if is_start && let Some(found) = resume(task, open).await? {
            starts.extend(found);
            continue;
        }
        if seek.partition.is_some() {
            starts.extend(current_starts(connector, open));
        }
        match resolve_log(open, seek).await? {
            Ok(found) => starts.extend(found),
            // Without its start position, the source would read from the first event. It tries again instead.
            Err(cause) if !has_started => {
                return Err(Error::Broker(format!("cannot use the setting `start`: {cause}")));
            }
            Err(cause) => return Ok(Err(cause)),
        }
    }
    Ok(Ok(starts))
}

/// A partition without a position of its own follows the others, so it gets one before another is moved alone.
fn current_starts(connector: &Connector, open: &OpenLog) -> impl Iterator<Item = (u32, Start)> {
    let start = |it| position::start_of(connector, open.number, it);
    open.partitions.iter().map(move |it| (Logs::id(open.number, it.index), start(it)))
}

/// Returns the positions of a log that this source has read before it was deleted, or before the log was removed from it.
///
/// `start` must not apply then. It would skip the events of the partitions that were added in the meantime.
async fn resume(task: &Task, open: &OpenLog) -> Result<Option<BTreeMap<u32, Start>>> {
    let mut cursors = Vec::new();
    for partition in &open.partitions {
        let id = cursor::id(&task.connector.system, open.cursor_key(task, partition.index));
        cursors.push(task.process.cluster.state::<Cursor>(id).await?.offset);
    }
    let now = now_ms();
    let has_started = |it: &&Offset| it.seek > 0 || it.not_before_ms.is_none_or(|time| time <= now);
    let Some(known) = cursors.iter().flatten().find(has_started) else { return Ok(None) };
    let added = Offset { next: 0, ..known.clone() };
    let starts = open.partitions.iter().zip(&cursors).map(|(partition, cursor)| {
        let Offset { log_id, next, not_before_ms, .. } = cursor.as_ref().unwrap_or(&added).clone();
        let start = Start { log_id, offset: next, not_before_ms, ..Start::default() };
        (Logs::id(open.number, partition.index), start)
    });
    Ok(Some(starts.collect()))
}

async fn resolve_log(open: &OpenLog, seek: &Seek) -> Result<Starts> {
    let log = &*open.log;
    let committed = match &seek.to {
        Position::Group(group) => {
            match in_time("read a group's offsets", log.group_offsets(group)).await? {
                Ok(offsets) => offsets,
                Err(cause) => return Ok(Err(cause)),
            }
        }
        _ => BTreeMap::new(),
    };
    // A group may have committed since the source connected.
    let mut selected = open_log::partitions(log).await?;
    selected.retain(|it| seek.partition.is_none_or(|only| only == it.index));
    if selected.is_empty() || (selected.len() > 1 && matches!(seek.to, Position::Offset(_))) {
        let last = open.partitions.len() - 1;
        return Ok(Err(format!("choose a partition from 0 to {last} with --partition")));
    }
    let mut starts = BTreeMap::new();
    for Partition { index, log_id, start, end, .. } in selected {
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
            // If the offset has expired, the reader counts the missed events.
            Position::Group(_) => committed.get(&index).copied().unwrap_or(start),
        };
        if offset > end {
            return Ok(Err(format!(
                "the group is at offset {offset} of {}/{index}, but the committed records end at {end}",
                open.name
            )));
        }
        let not_before_ms = match seek.to {
            Position::Time(time) if time > now_ms() => Some(time),
            _ => None,
        };
        let gaps =
            Some(in_time("count deleted events", log.gaps(offset)).await?).filter(|it| *it > 0);
        let start = Start { serial: seek.serial, log_id, offset, not_before_ms, gaps };
        starts.insert(Logs::id(open.number, index), start);
    }
    Ok(Ok(starts))
}
