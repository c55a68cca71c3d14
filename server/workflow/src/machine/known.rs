//! What an execution knows about one operation.

use super::order::Rank;
use crate::journal::{Entry, Kind, UNDO_PREFIX};

/// An operation that has begun.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) kind: Kind,
    pub(super) target: String,
    /// The fingerprint of a step's arguments.
    pub(super) arguments: String,
    /// See [`captured`](super::captured).
    pub(super) captured: String,
    /// See [`Entry::follows`].
    pub(super) follows: String,
    /// True once this execution has requested the operation.
    pub(super) is_requested: bool,
    /// True if this execution has requested a signal without a timeout.
    pub(super) needs_signal: bool,
    pub(super) is_refused: bool,
    pub(super) has_succeeded: bool,
    /// True if the run must compensate the operation when it fails.
    pub(super) has_undo: bool,
    /// True if the operation began without a compensation, and has not failed.
    pub(super) lacks_undo: bool,
    /// True if the operation has ended after an error that a retry has discarded.
    pub(super) follows_retried_error: bool,
    /// True if the code must request the operation before it may begin a new one.
    pub(super) is_required: bool,
    /// When the operation began.
    pub(super) since: i64,
    /// The place of the operation's outcome.
    pub(super) ended: Option<Rank>,
    /// The time of that outcome.
    pub(super) ended_at: i64,
    /// The operation's place in a race: its last entry, or the arrival of the signal that it has received. It is 0 for
    /// the entries that an inner race adds when it is decided, and for an operation that precedes missed events.
    pub(super) occurred: u64,
    /// When the signal arrived that the operation has received.
    pub(super) arrived_at: Option<i64>,
    /// The entry with which it ended, until it is released.
    pub(super) outcome: Option<Box<Entry>>,
    /// The index of the request that waits for the operation.
    pub(super) waiter: Option<u32>,
}

impl Known {
    pub(super) fn new(entry: &Entry) -> Self {
        let kind = entry.kind.unwrap_or_default();
        let is_optional = matches!(kind, Kind::Limit | Kind::Patch)
            || entry.name.starts_with(UNDO_PREFIX)
            || entry.abandoned
            || entry.refused
            || entry.is_optional;
        Self {
            kind,
            target: entry.target.clone(),
            arguments: entry.arguments.clone(),
            captured: entry.captured.clone(),
            follows: entry.follows.clone(),
            is_requested: false,
            needs_signal: false,
            is_refused: entry.refused,
            has_succeeded: false,
            has_undo: entry.undo,
            lacks_undo: !entry.undo && entry.error.is_none(),
            follows_retried_error: entry.is_optional,
            is_required: !is_optional,
            since: entry.since,
            ended: None,
            ended_at: 0,
            occurred: 0,
            arrived_at: None,
            outcome: None,
            waiter: None,
        }
    }

    /// Returns true if both operations were in progress at one time.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let ends_after =
            |first: &Self, second: &Self| first.ended.is_none() || first.ended_at > second.since;
        ends_after(self, other) && ends_after(other, self)
    }

    /// Returns true if the code must request the operation, and has not done so.
    pub(super) fn is_missing(&self) -> bool {
        self.is_required && !self.is_requested
    }
}
