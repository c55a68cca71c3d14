//! Compares a cursor with its partition, and decides where reading continues. This module does no I/O.

use callboard_connect_api::Start;

use crate::{actors::cursor::Offset, broker::Partition, definition::OnReset};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// The cursor is valid.
    Read(Offset),
    /// The cursor takes its start position, or the position of a seek.
    Seek(Offset),
    /// The broker has deleted this many unread offsets.
    Expired(Offset, u64),
    /// The log was recreated, and is read from its start.
    Reset(Offset),
    /// The log was "recreated" or "truncated", and an admin must choose a position.
    Stop(&'static str),
}

pub(super) fn plan(
    cursor: Option<&Offset>,
    start: Option<&Start>,
    partition: &Partition,
    on_reset: OnReset,
) -> Plan {
    if let Some(start) =
        start.filter(|start| cursor.is_none_or(|cursor| start.serial > cursor.seek))
    {
        return Plan::Seek(Offset {
            log_id: start.log_id.clone(),
            next: start.offset,
            seek: start.serial,
        });
    }
    let earliest = |seek| Offset { log_id: partition.log_id.clone(), next: partition.start, seek };
    let Some(cursor) = cursor else { return Plan::Seek(earliest(0)) };
    let change = match cursor.next {
        _ if cursor.log_id != partition.log_id => "recreated",
        next if next > partition.end => "truncated",
        next if next < partition.start => {
            return Plan::Expired(earliest(cursor.seek), partition.start - next);
        }
        _ => return Plan::Read(cursor.clone()),
    };
    match on_reset {
        // A truncated log still has events that were delivered, so starting over would repeat them.
        OnReset::Earliest if cursor.log_id != partition.log_id => {
            Plan::Reset(earliest(cursor.seek))
        }
        OnReset::Earliest | OnReset::Stop => Plan::Stop(change),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_moves_only_for_a_new_seek_or_for_a_reported_cause() {
        let partition = Partition { index: 0, log_id: "new".into(), start: 10, end: 20 };
        let at = |log_id: &str, next, seek| Offset { log_id: log_id.into(), next, seek };
        let start = Start { serial: 3, log_id: "new".into(), offset: 12 };
        for (cursor, on_reset, expected) in [
            (at("old", 15, 2), OnReset::Stop, Plan::Seek(at("new", 12, 3))),
            (at("new", 20, 3), OnReset::Stop, Plan::Read(at("new", 20, 3))),
            (at("new", 4, 3), OnReset::Stop, Plan::Expired(at("new", 10, 3), 6)),
            (at("old", 15, 3), OnReset::Stop, Plan::Stop("recreated")),
            (at("old", 15, 3), OnReset::Earliest, Plan::Reset(at("new", 10, 3))),
            (at("new", 21, 3), OnReset::Earliest, Plan::Stop("truncated")),
        ] {
            assert_eq!(plan(Some(&cursor), Some(&start), &partition, on_reset), expected);
        }
        assert_eq!(plan(None, None, &partition, OnReset::Stop), Plan::Seek(at("new", 10, 0)));
    }
}
