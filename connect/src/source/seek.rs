//! Converts a start position or a seek to an offset for each partition.

use std::{collections::BTreeMap, sync::Arc};

use callboard_connect_api::{Connector, Logs, Position, Seek, Start};

use super::{log::OpenLog, now_ms};
use crate::{
    broker::{Partition, in_time},
    error::{Error, Result},
};

/// The offsets by partition id, or why the position does not exist.
type Starts = Result<BTreeMap<u32, Start>, String>;

pub(super) async fn resolve(
    connector: &Connector,
    logs: &[Arc<OpenLog>],
    seek: &Seek,
) -> Result<Starts> {
    let is_start = seek.serial == 0;
    let mut starts = BTreeMap::new();
    for open in logs {
        let has_started = connector.starts_of(open.number).next().is_some();
        if (is_start && has_started) || seek.topic.as_ref().is_some_and(|it| *it != open.name) {
            continue;
        }
        if is_start {
            in_time("check the log", open.log.check_new_source()).await?;
        }
        match resolve_log(open, seek).await? {
            Ok(found) => starts.extend(found),
            // Without its start position, the source would read from the first event. It tries again instead.
            Err(cause) if !has_started => {
                return Err(Error::Broker(format!("cannot start: {cause}")));
            }
            Err(cause) => return Ok(Err(cause)),
        }
    }
    Ok(Ok(starts))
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
    let mut selected = super::log::partitions(log).await?;
    selected.retain(|it| seek.partition.is_none_or(|only| only == it.index));
    if selected.is_empty() || (selected.len() > 1 && matches!(seek.to, Position::Offset(_))) {
        let last = open.partitions.len() - 1;
        return Ok(Err(format!("choose a partition from 0 to {last} with --partition")));
    }
    let mut starts = BTreeMap::new();
    for Partition { index, log_id, start, end } in selected {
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
