//! Plans the writes to actor logs.

use callboard_statestore::{Error, LogChange, LogEntry};
use callboard_types::ActorId;

use crate::counter::signed;

/// The maximum number of entries that a batch deletes beyond those that it replaces. The limit applies to the whole batch,
/// because a purge deletes many actors at once.
const NET_TRIM_MAX: u64 = 1_024;

/// An actor and a range of its log: the first position and the exclusive end.
pub(crate) type LogRange<'a> = (&'a ActorId, i64, i64);

/// A batch's changes to logs. No position is both appended and trimmed.
#[derive(Debug, Default)]
pub(crate) struct LogChanges<'a> {
    pub(crate) append: Vec<(&'a ActorId, &'a LogEntry)>,
    /// The ranges to delete now.
    pub(crate) trim: Vec<LogRange<'a>>,
    /// The ranges to record in `log_trim`, which hides them until they have been deleted.
    pub(crate) deferred: Vec<LogRange<'a>>,
    net_trimmed: u64,
}

impl<'a> LogChanges<'a> {
    pub(super) fn add(&mut self, change: LogChange<'a>) {
        self.append.extend(change.kept().map(|entry| (change.id, entry)));
        let trim = change.trim;
        if trim.is_empty() {
            return;
        }
        let range = (change.id, signed(trim.start), signed(trim.end));
        let net = (trim.end - trim.start).saturating_sub(change.entries.len() as u64);
        if net <= NET_TRIM_MAX - self.net_trimmed {
            self.net_trimmed += net;
            self.trim.push(range);
        } else {
            self.deferred.push(range);
        }
    }
}

/// Returns the error for an append at an occupied position. Unlike a reused sequence number, it affects only one actor.
pub(crate) fn position_in_use() -> Error {
    Error::Rejected("an actor's log already has an entry at the position of a new entry".into())
}
