//! The named timers of one actor.
//!
//! A timer is an outbox row with a call to the actor itself. The actor's row lists the request id of each timer's
//! current call, so that a replaced or cancelled call is dropped even if it is already in flight. Deleting its outbox
//! row is only a clean-up.

use std::collections::BTreeMap;

use callboard_types::{CallError, ErrorKind, Millis, limits};
use serde::{Deserialize, Serialize};

use super::outcome::id_hash;
use crate::call::Call;

/// The suffix of the request id of a timer's call.
pub const ID_SUFFIX: &str = "/timer";

/// Returns true if the call belongs to a named timer. A client cannot forge such a call with its own request id,
/// because the call must also come from an actor's outbox, where the node chooses the id.
#[must_use]
pub fn is_timer_call(call: &Call) -> bool {
    call.lineage.as_ref().is_some_and(|lineage| lineage.chain.is_empty())
        && call.request_id.ends_with(ID_SUFFIX)
}

/// One timer as the actor's row stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// The hash of the request id of the timer's call.
    id: u64,
    /// When the timer is due.
    pub due_at: Millis,
    /// The sequence number of the timer's outbox row, or 0 until its commit is built.
    pub sequence: u64,
}

impl Timer {
    /// Creates a timer for the call with this request id.
    #[must_use]
    pub fn new(request_id: &str, due_at: Millis) -> Self {
        Self { id: id_hash(request_id), due_at, sequence: 0 }
    }

    /// Returns true if the request id is that of this timer's call.
    #[must_use]
    pub fn is_call(&self, request_id: &str) -> bool {
        self.id == id_hash(request_id)
    }
}

/// The named timers of one actor. Most actors have none, in which case this is only a null pointer.
#[derive(Debug, Default)]
pub struct NamedTimers(Option<Box<Timers>>);

#[derive(Debug, Default)]
struct Timers {
    by_name: BTreeMap<String, Timer>,
    /// Timers that were replaced or cancelled. Each has the number of the commit that stores this change. The number is
    /// `None` until that commit is built.
    dropped: Vec<(Option<u64>, Timer)>,
}

impl NamedTimers {
    /// Decodes the timers that follow the delivery markers in a row, and returns them with the rest of the row.
    ///
    /// # Errors
    /// Returns the decoder's error message if the timers are malformed.
    pub fn load(row: &[u8]) -> Result<(Self, &[u8]), String> {
        if row.is_empty() {
            return Ok((Self::default(), row));
        }
        let (by_name, rest): (BTreeMap<_, _>, _) =
            postcard::take_from_bytes(row).map_err(|error| error.to_string())?;
        let timers =
            (!by_name.is_empty()).then(|| Box::new(Timers { by_name, dropped: Vec::new() }));
        Ok((Self(timers), rest))
    }

    /// Appends the timers to a row.
    pub fn append_to(&self, row: &mut Vec<u8>) {
        let empty = BTreeMap::new();
        let by_name = self.0.as_ref().map_or(&empty, |timers| &timers.by_name);
        row.extend(postcard::to_vec(by_name).expect("plain data always encodes"));
    }

    /// Returns true if no timer is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.as_ref().is_none_or(|timers| timers.by_name.is_empty())
    }

    /// Returns when the timer with this name is due.
    #[must_use]
    pub fn due_at(&self, name: &str) -> Option<Millis> {
        Some(self.0.as_ref()?.by_name.get(name)?.due_at)
    }

    /// Returns true if the call with this request id was neither replaced nor cancelled.
    #[must_use]
    pub fn is_current(&self, request_id: &str) -> bool {
        let id = id_hash(request_id);
        self.0.iter().flat_map(|timers| timers.by_name.values()).any(|timer| timer.id == id)
    }

    /// Checks that a turn's changes keep the actor within the limit on timers.
    ///
    /// # Errors
    /// Returns `QuotaExceeded` if the actor would have too many timers.
    pub fn check(&self, changes: &[(String, Option<Timer>)], now: Millis) -> Result<(), CallError> {
        let existing = self.0.iter().flat_map(|timers| &timers.by_name);
        if existing.clone().count() + changes.len() <= limits::NAMED_TIMERS_MAX {
            return Ok(());
        }
        let mut after: BTreeMap<_, _> =
            existing.map(|(name, it)| (name, !is_abandoned(it, now))).collect();
        after.extend(changes.iter().map(|(name, timer)| (name, timer.is_some())));
        if after.values().filter(|is_set| **is_set).count() <= limits::NAMED_TIMERS_MAX {
            return Ok(());
        }
        let text = format!(
            "the actor would have more than {} timers; the turn was discarded. Cancel some, or keep the due times in the \
             state and set one timer for the earliest",
            limits::NAMED_TIMERS_MAX
        );
        Err(CallError::new(ErrorKind::QuotaExceeded, text).with("limit", limits::NAMED_TIMERS_MAX))
    }

    /// Applies the changes of a turn, in order.
    pub fn apply(&mut self, changes: Vec<(String, Option<Timer>)>, now: Millis) {
        if changes.is_empty() {
            return;
        }
        let Timers { by_name, dropped } = &mut **self.0.get_or_insert_default();
        for (name, timer) in changes {
            let before = match timer {
                Some(timer) => by_name.insert(name, timer),
                None => by_name.remove(&name),
            };
            dropped.extend(before.map(|timer| (None, timer)));
        }
        if by_name.len() > limits::NAMED_TIMERS_MAX {
            by_name.retain(|_, timer| !is_abandoned(timer, now));
        }
    }

    /// Cancels every timer.
    pub fn cancel_all(&mut self) {
        if let Some(timers) = &mut self.0 {
            let cancelled = std::mem::take(&mut timers.by_name);
            timers.dropped.extend(cancelled.into_values().map(|timer| (None, timer)));
        }
    }

    /// Removes the timer whose call has completed.
    pub fn fired(&mut self, request_id: &str) {
        if let Some(timers) = &mut self.0 {
            let id = id_hash(request_id);
            timers.by_name.retain(|_, timer| timer.id != id);
        }
    }

    /// Records the sequence number of the outbox row with this request id, if the row belongs to a timer.
    pub fn set_sequence(&mut self, request_id: &str, sequence: u64) {
        let Some(timers) = self.0.as_mut().filter(|_| request_id.ends_with(ID_SUFFIX)) else {
            return;
        };
        let id = id_hash(request_id);
        let dropped = timers.dropped.iter_mut().map(|(_, it)| it);
        if let Some(timer) = timers.by_name.values_mut().chain(dropped).find(|it| it.id == id) {
            timer.sequence = sequence;
        }
    }

    /// Records that the commit with this number contains all changes so far.
    pub fn submitted(&mut self, commit: u64) {
        for (number, _) in self.0.iter_mut().flat_map(|timers| &mut timers.dropped) {
            number.get_or_insert(commit);
        }
    }

    /// Records that the commits up to this number are durable. Returns the timers whose outbox rows can be deleted.
    pub fn committed(&mut self, up_to: u64) -> Vec<Timer> {
        let Some(timers) = &mut self.0 else { return Vec::new() };
        let is_durable =
            |(commit, _): &mut (Option<u64>, Timer)| commit.is_some_and(|it| it <= up_to);
        let rows = timers.dropped.extract_if(.., is_durable);
        let rows = rows.map(|(_, timer)| timer).collect();
        if timers.by_name.is_empty() && timers.dropped.is_empty() {
            self.0 = None;
        }
        rows
    }
}

/// Returns true if the timer is so overdue that its call must have become a dead letter or been cancelled by an
/// operator. Neither event updates the actor's row.
fn is_abandoned(timer: &Timer, now: Millis) -> bool {
    timer.due_at.plus(limits::DELIVERED_WINDOW_MS) < now
}
