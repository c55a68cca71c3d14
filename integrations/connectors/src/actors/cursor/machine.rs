//! Decides which events of a batch are new. It uses no clock and no I/O.
//!
//! For a log, a batch is a compare-and-set on the offset. For a queue, the cursor checks the newest ids itself, and the
//! sender proves that it has checked all older ones. Both work with any number of concurrent senders.

use std::{collections::HashSet, ops::Range};

use super::ids::{self, ENTRY_BYTES, IdHash, SEGMENT_IDS, Segment};
use crate::{event::Mark, routing::Output};

/// The maximum number of segments that one turn deletes.
const EXPIRED_MAX: u64 = 16;

/// The stored state of a cursor.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Cursor {
    #[prost(message, optional, tag = "1")]
    pub(crate) offset: Option<Offset>,
    /// The number of the oldest segment that is kept.
    #[prost(uint64, tag = "2")]
    first_segment: u64,
    #[prost(uint64, tag = "3")]
    next_segment: u64,
    /// The ids that are in no segment yet.
    #[prost(bytes = "vec", tag = "4")]
    recent: Vec<u8>,
}

/// A position in one partition of a log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Offset {
    #[prost(string, tag = "1")]
    pub(crate) log_id: String,
    /// The offset of the next event.
    #[prost(uint64, tag = "2")]
    pub(crate) next: u64,
    /// The serial number of the last seek that was applied.
    #[prost(uint64, tag = "3")]
    pub(crate) seek: u64,
    /// Identifies the entry before `next`, so that a reader notices if the log has lost it and reused its offset.
    #[prost(message, optional, tag = "4")]
    pub(crate) mark: Option<Mark>,
    /// How the log was found to be truncated. Only a seek, or a new log, ends the stop.
    #[prost(string, optional, tag = "5")]
    pub(crate) stop: Option<String>,
    /// The start time, in Unix milliseconds, until it has come and an event has reached it.
    #[prost(int64, optional, tag = "6")]
    pub(crate) not_before_ms: Option<i64>,
    /// The number of offsets ahead whose events were already deleted when the position was chosen.
    #[prost(uint64, tag = "7")]
    pub(crate) gaps: u64,
}

impl Offset {
    /// Returns the fields of format 1. During an upgrade, some senders know no others.
    fn position(&self) -> (&str, u64, u64) {
        (&self.log_id, self.next, self.seek)
    }
}

/// The argument of `commit`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Batch {
    #[prost(message, repeated, tag = "1")]
    pub(crate) items: Vec<Item>,
    /// The offset that the cursor must have.
    #[prost(message, optional, tag = "2")]
    pub(crate) from: Option<Offset>,
    #[prost(message, optional, tag = "3")]
    pub(crate) to: Option<Offset>,
    /// The sender has removed the items whose ids are in a segment below this number.
    #[prost(uint64, tag = "4")]
    pub(crate) next_segment: u64,
    /// The current time, in Unix seconds.
    #[prost(uint32, tag = "5")]
    pub(crate) now: u32,
    /// Ids that were recorded before this time no longer count.
    #[prost(uint32, tag = "6")]
    pub(crate) window_start: u32,
    #[prost(uint64, tag = "7")]
    pub(crate) max_ids: u64,
}

/// One routed event.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Item {
    /// The [`IdHash`], or nothing if the event has no id.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) id: Vec<u8>,
    #[prost(oneof = "Output", tags = "2, 3")]
    pub(crate) output: Option<Output>,
}

/// The reply to `commit`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Committed {
    /// False if the sender was out of date. Nothing has changed then.
    #[prost(bool, tag = "1")]
    pub(crate) accepted: bool,
    /// The positions of the items that were duplicates.
    #[prost(uint32, repeated, tag = "2")]
    pub(crate) duplicates: Vec<u32>,
    #[prost(uint64, tag = "3")]
    pub(crate) first_segment: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) next_segment: u64,
}

/// The effects of a batch.
#[derive(Default)]
pub(super) struct Step {
    pub(super) reply: Committed,
    pub(super) outputs: Vec<Output>,
    /// A segment to store before the turn commits.
    pub(super) sealed: Option<Segment>,
    /// The segments to delete.
    pub(super) expired: Range<u64>,
}

impl Item {
    pub(crate) fn id(&self) -> Option<IdHash> {
        self.id.as_slice().try_into().ok()
    }
}

impl Cursor {
    pub(super) fn commit(&mut self, batch: Batch) -> Step {
        let mut step = Step::default();
        let is_current =
            batch.from.as_ref().map(Offset::position) == self.offset.as_ref().map(Offset::position);
        if is_current && batch.next_segment == self.next_segment && !self.is_stopped_for(&batch) {
            self.accept(batch, &mut step);
        }
        step.reply.first_segment = self.first_segment;
        step.reply.next_segment = self.next_segment;
        step
    }

    fn is_stopped_for(&self, batch: &Batch) -> bool {
        self.offset.as_ref().zip(batch.to.as_ref()).is_some_and(|(own, to)| {
            own.stop.is_some()
                && to.stop.is_none()
                && (&own.log_id, own.seek) == (&to.log_id, to.seek)
        })
    }

    /// Records the batch's new ids and its offset, and adds the outputs of all items except duplicates to `step`.
    fn accept(&mut self, batch: Batch, step: &mut Step) {
        let in_window = ids::entries(&self.recent).filter(|(_, time)| *time >= batch.window_start);
        let mut seen: HashSet<IdHash> = in_window.map(|(id, _)| id).collect();
        // Seal only ids of earlier turns. If this turn fails, the next one then stores the same segment again.
        if self.recent.len() >= SEGMENT_IDS * ENTRY_BYTES {
            let ids = self.recent.drain(..SEGMENT_IDS * ENTRY_BYTES).collect();
            step.sealed = Some(Segment { number: self.next_segment, ids });
            self.next_segment += 1;
            let segments_kept = batch.max_ids.div_ceil(SEGMENT_IDS as u64);
            let first_kept = self.next_segment.saturating_sub(segments_kept);
            step.expired = self.first_segment
                ..first_kept.clamp(self.first_segment, self.first_segment + EXPIRED_MAX);
            self.first_segment = step.expired.end;
        }
        for (position, item) in (0..).zip(batch.items) {
            if let Some(id) = item.id() {
                if !seen.insert(id) {
                    step.reply.duplicates.push(position);
                    continue;
                }
                self.recent.extend(id.into_iter().chain(batch.now.to_be_bytes()));
            }
            step.outputs.extend(item.output);
        }
        self.offset = batch.to;
        step.reply.accepted = true;
    }
}

#[cfg(test)]
mod tests {
    use callboard_proto::host::v1::Effect;
    use prost::Message as _;

    use super::*;

    fn batch(numbers: impl IntoIterator<Item = usize>, next_segment: u64) -> Batch {
        let output = Some(Output::Call(Effect::default()));
        let item = |number: usize| Item {
            id: ids::hash(&number.to_string()).into(),
            output: output.clone(),
        };
        Batch {
            items: numbers.into_iter().map(item).collect(),
            next_segment,
            now: 7,
            max_ids: 1,
            ..Batch::default()
        }
    }

    #[test]
    fn a_reader_from_before_a_seek_cannot_commit_at_the_same_offset() {
        let at = |next, seek| Some(Offset { log_id: "a".into(), next, seek, ..Offset::default() });
        let mut cursor = Cursor { offset: at(5, 1), ..Cursor::default() };
        let mut commit =
            |from| cursor.commit(Batch { from, to: at(6, 1), ..batch([1], 0) }).reply.accepted;
        assert_eq!(
            [at(5, 0), None, at(5, 1), at(5, 1)].map(&mut commit),
            [false, false, true, false]
        );
    }

    #[test]
    fn a_reader_of_format_1_can_commit_unless_the_cursor_is_stopped() {
        let at = |next, seek| Offset { log_id: "a".into(), next, seek, ..Offset::default() };
        for (stop, to, expected) in
            [(None, at(6, 1), true), (Some("x"), at(6, 1), false), (Some("x"), at(0, 2), true)]
        {
            let stored =
                Offset { mark: Some(Mark::default()), stop: stop.map(Into::into), ..at(5, 1) };
            let mut cursor = Cursor { offset: Some(stored), ..Cursor::default() };
            let step = cursor.commit(Batch { from: Some(at(5, 1)), to: Some(to), ..batch([1], 0) });
            assert_eq!(step.reply.accepted, expected);
        }
    }

    #[test]
    fn an_id_is_always_checked_by_the_cursor_or_by_the_sender() {
        let mut cursor = Cursor::default();
        cursor.commit(batch(0..SEGMENT_IDS, 0));
        let failed = cursor.clone().commit(batch([9_000], 0));
        let step = cursor.commit(batch([3, 5_000, 5_000], 0));
        assert_eq!((step.reply.duplicates, step.outputs.len()), (vec![0, 2], 1));
        assert!(step.sealed.is_some() && step.sealed == failed.sealed && step.expired.is_empty());
        assert!(
            cursor.commit(batch([3], 0)).outputs.is_empty(),
            "the sender has not read the segment"
        );

        cursor.commit(batch(2_000..2_000 + SEGMENT_IDS, 1));
        let step = cursor.commit(Batch { window_start: 8, ..batch([5_000], 1) });
        assert_eq!((step.expired, step.outputs.len()), (0..1, 1));
    }

    #[test]
    fn a_cursor_of_format_1_stays_readable() {
        let stored = b"\x0a\x07\x0a\x01a\x10\x05\x18\x01\x10\x02\x18\x03\x22\x10\
            \x6b\x86\xb2\x73\xff\x34\xfc\xe1\x9d\x6b\x80\x4e\0\0\0\x07";
        let from = Some(Offset { log_id: "a".into(), next: 5, seek: 1, ..Offset::default() });
        let step = Cursor::decode(&stored[..]).unwrap().commit(Batch {
            from,
            window_start: 7,
            ..batch([2, 1], 3)
        });
        assert_eq!(
            step.reply,
            Committed { accepted: true, duplicates: vec![1], first_segment: 2, next_segment: 3 }
        );
    }
}
