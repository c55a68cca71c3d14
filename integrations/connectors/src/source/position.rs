//! Compares a cursor with its partition, and decides where reading continues. This module does no I/O.

use callboard_connect_api::{Connector, Logs, Start};

use crate::{actors::cursor::Offset, broker::Partition, routing::OnReset};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// The cursor is valid.
    Read(Offset),
    /// The cursor takes its start position, or the position of a seek.
    Seek(Offset),
    /// The broker has deleted the events from the cursor to the partition's start.
    Expired(Offset),
    /// The log was recreated, and is read from its first offset.
    Reset(Offset),
    /// The log ends before the cursor, which must record that before the log grows again.
    Truncated(Offset),
    /// The log was recreated or truncated, as the text says, and an admin must choose a position.
    Stop(String),
}

/// Returns the position that a partition was last given.
pub(super) fn start_of(connector: &Connector, log: u32, partition: &Partition) -> Start {
    // A partition that was added later is read from its first offset, so that events that have expired are counted. It
    // belongs to the log that was last chosen, so it also stops if that log was recreated.
    let newest = connector.starts_of(log).max_by_key(|it| it.serial);
    connector.starts.get(&Logs::id(log, partition.index)).cloned().unwrap_or_else(|| Start {
        log_id: newest.map_or(&partition.log_id, |it| &it.log_id).clone(),
        not_before_ms: connector.starts_of(log).map(|it| it.not_before_ms).min().flatten(),
        ..Start::default()
    })
}

pub(super) fn plan(
    cursor: Option<&Offset>,
    start: &Start,
    partition: &Partition,
    on_reset: OnReset,
) -> Plan {
    // A cursor that still waits for its start time follows a change of `start`.
    let is_rescheduled = |it: &Offset| {
        it.seek == 0 && it.not_before_ms.is_some() && it.not_before_ms != start.not_before_ms
    };
    let Some(cursor) = cursor.filter(|it| it.seek >= start.serial && !is_rescheduled(it)) else {
        return Plan::Seek(Offset {
            log_id: start.log_id.clone(),
            next: start.offset,
            seek: start.serial,
            not_before_ms: start.not_before_ms,
            gaps: start.gaps.unwrap_or_default(),
            ..Offset::default()
        });
    };
    if cursor.log_id != partition.log_id {
        return match on_reset {
            OnReset::Stop => Plan::Stop("recreated".into()),
            OnReset::Earliest => Plan::Reset(Offset {
                log_id: partition.log_id.clone(),
                next: partition.first,
                seek: cursor.seek,
                not_before_ms: cursor.not_before_ms,
                ..Offset::default()
            }),
        };
    }
    // A truncated log still has events that were delivered, so `on_reset` must not start over.
    match &cursor.stop {
        Some(cause) => Plan::Stop(format!("truncated ({cause})")),
        None if cursor.next > partition.end => Plan::Truncated(cursor.clone()),
        None if cursor.next < partition.start => Plan::Expired(cursor.clone()),
        None => Plan::Read(cursor.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_moves_only_for_a_new_seek_or_for_a_reported_cause() {
        let partition = Partition { index: 0, log_id: "new".into(), first: 1, start: 10, end: 20 };
        let at = |log_id: &str, next, seek| Offset {
            log_id: log_id.into(),
            next,
            seek,
            ..Offset::default()
        };
        let stopped = |seek| Offset { stop: Some("why".into()), ..at("new", 15, seek) };
        let start = Start { serial: 3, log_id: "new".into(), offset: 12, ..Start::default() };
        for (cursor, on_reset, expected) in [
            (at("old", 15, 2), OnReset::Stop, Plan::Seek(at("new", 12, 3))),
            (at("new", 20, 3), OnReset::Stop, Plan::Read(at("new", 20, 3))),
            (at("new", 4, 3), OnReset::Stop, Plan::Expired(at("new", 4, 3))),
            (at("old", 15, 3), OnReset::Stop, Plan::Stop("recreated".into())),
            (at("old", 15, 3), OnReset::Earliest, Plan::Reset(at("new", 1, 3))),
            (at("new", 21, 3), OnReset::Earliest, Plan::Truncated(at("new", 21, 3))),
            (stopped(3), OnReset::Earliest, Plan::Stop("truncated (why)".into())),
            (stopped(2), OnReset::Stop, Plan::Seek(at("new", 12, 3))),
        ] {
            assert_eq!(plan(Some(&cursor), &start, &partition, on_reset), expected);
        }
        assert_eq!(plan(None, &start, &partition, OnReset::Stop), Plan::Seek(at("new", 12, 3)));
    }
}
