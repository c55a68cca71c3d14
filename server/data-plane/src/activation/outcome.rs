//! Stores the outcomes of an actor's completed calls, so that retries can be deduplicated.
//!
//! The newest outcomes are stored in the actor's row. When they no longer fit, the older ones are *spilled*: they move
//! to a separate table, in a batch called a pack.
//!
//! The activation remembers the id hash and the creation time of each outcome that it has spilled. This lets it
//! recognise most new calls without reading the store.

mod forgotten;
mod inline;
mod search;
mod stored;

use std::collections::VecDeque;

use bytes::Bytes;
use callboard_statestore::SpillPack;
use callboard_types::{Millis, Tick, limits};
use thin_vec::ThinVec;

use super::{
    chosen_ids::{ChosenIds, OutcomeLocation},
    delivery_markers::{DeliveryMarker, DeliveryMarkers, QueuePosition},
    named_timers::NamedTimers,
};
pub use crate::call::id_hash;
use crate::call::id_timestamp;

use forgotten::ForgottenIds;
use inline::InlineOutcomes;
pub use search::{SpilledIds, StoreLookup};
pub use stored::{StoredOutcome, StoredResult, decode, fingerprint};
use stored::{encode, encode_front};

/// The result of looking up a request id in memory.
#[derive(Debug, PartialEq)]
pub enum OutcomeLookup {
    /// The id has no outcome.
    New,
    /// The outcome is in memory.
    InMemory(StoredOutcome),
    /// The id may have a spilled outcome. Search the store for calls created at this time, or for all calls if the time
    /// is 0.
    AskStore(Millis),
    /// The id has a delivery marker, so the delivery ran. Its outcome is in the store if it has not expired.
    Marked(DeliveryMarker),
}

/// The age in milliseconds above which a retry renews an outcome, which restarts the outcome's retention period.
const RENEW_AFTER_MS: i64 = limits::OUTCOME_WINDOW_MS / 4;

/// How long an actor waits for delivery confirmations before it is evicted, in milliseconds. This covers sending the
/// outcome to the sender, deleting the sender's row, and batching the confirmation.
const CONFIRMED_WITHIN_MS: u64 = 250;

/// The age in milliseconds above which a delivery indicates a backlog.
const BACKLOG_AGE_MS: i64 = 100;

/// Whether the stored row still contains markers that have been confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RowStatus {
    #[default]
    Saved,
    Unsaved,
    /// The row must be rewritten, with a commit of its own if necessary.
    Due,
}

/// The outcomes of one activation.
#[derive(Debug, Default)]
pub struct Outcomes {
    inline: InlineOutcomes,
    /// The hash and creation time of each outcome that this activation has spilled, oldest first.
    older: VecDeque<(u64, Millis)>,
    /// The spilled outcomes whose request ids do not contain their creation time.
    chosen: ChosenIds,
    /// The outcomes that are neither `inline` nor in `older`.
    forgotten: ForgottenIds,
    /// The latest creation time among spilled outcomes. It is stored in the row.
    spilled_until: Millis,
    /// Outcomes that the next commit spills.
    to_spill: ThinVec<StoredOutcome>,
    /// Outcomes spilled by commits that are not durable yet, by commit number. The store does not have them yet, so
    /// lookups must find them here.
    spilling: ThinVec<(u64, ThinVec<StoredOutcome>)>,
    /// The markers of deliveries that have run.
    marks: DeliveryMarkers,
    /// When the newest marker was added.
    marked_at: Tick,
    /// Whether the stored row contains markers that have since been confirmed.
    confirmed: RowStatus,
    /// True from the submission of a commit that [`RowStatus::Due`] requested until the next commit is durable.
    is_saving: bool,
    /// The named timers, which are stored in the same column, after the markers.
    pub timers: NamedTimers,
}

impl Outcomes {
    /// Decodes the outcomes, markers and timers of a loaded row.
    ///
    /// # Errors
    /// Returns the decoder's error message if the row is malformed.
    pub fn load(row: &[u8], spilled_until: Millis) -> Result<Self, String> {
        Self::load_front(row, spilled_until).map(|(outcomes, _)| outcomes)
    }

    /// Like [`load`](Self::load), but also returns the bytes that follow the timers.
    pub(crate) fn load_front(row: &[u8], spilled_until: Millis) -> Result<(Self, &[u8]), String> {
        let (inline, marks) = InlineOutcomes::load(row)?;
        let (marks, timers) = DeliveryMarkers::load(marks)?;
        let (timers, rest) = NamedTimers::load(timers)?;
        let outcomes = Self {
            inline,
            spilled_until,
            forgotten: ForgottenIds::new(spilled_until),
            chosen: ChosenIds::new(spilled_until.0 > 0),
            marks,
            timers,
            ..Self::default()
        };
        Ok((outcomes, rest))
    }

    /// Looks up a request id that is known not to have been used before `created_at`.
    #[must_use]
    pub fn find(&self, request_id: &str, created_at: Millis) -> OutcomeLookup {
        if let Some(known) = self.find_in_memory(request_id) {
            return known;
        }
        let hash = id_hash(request_id);
        // A creation time of 0 means unknown. Such a call may be old, so it is also looked up in the store.
        let may_be_forgotten = self.forgotten.may_contain(hash, created_at);
        match self.chosen.find(hash) {
            // An earlier attempt had a different creation time than the one in the id.
            OutcomeLocation::At(created_at) => return OutcomeLookup::AskStore(created_at),
            OutcomeLocation::Unknown if may_be_forgotten && id_timestamp(request_id).0 > 0 => {
                return OutcomeLookup::AskStore(Millis(0));
            }
            _ if may_be_forgotten => return OutcomeLookup::AskStore(created_at),
            _ => {}
        }
        // Most calls are newer than every pack. The store would find nothing for them, so they skip this scan.
        if created_at <= self.spilled_until
            && let Some((_, stored_at)) = self.older.iter().rfind(|(known, _)| *known == hash)
        {
            return OutcomeLookup::AskStore(if created_at.0 == 0 {
                created_at
            } else {
                *stored_at
            });
        }
        OutcomeLookup::New
    }

    /// Looks up a caller-chosen request id, which may have been used at any time.
    #[must_use]
    pub fn find_chosen(&self, request_id: &str) -> OutcomeLookup {
        if let Some(known) = self.find_in_memory(request_id) {
            return known;
        }
        let id_time = id_timestamp(request_id);
        match self.chosen.find(id_hash(request_id)) {
            OutcomeLocation::At(created_at) => OutcomeLookup::AskStore(created_at),
            OutcomeLocation::Unknown => OutcomeLookup::AskStore(Millis(0)),
            // The id contains a time, so an earlier call may have stored it as a generated id. Search those too.
            OutcomeLocation::Nowhere if id_time.0 > 0 => self.find(request_id, id_time),
            OutcomeLocation::Nowhere => OutcomeLookup::New,
        }
    }

    fn find_in_memory(&self, request_id: &str) -> Option<OutcomeLookup> {
        let to_spill = self.spilling.iter().flat_map(|(_, outcomes)| outcomes);
        let spilled = || {
            self.to_spill
                .iter()
                .chain(to_spill)
                .find(|known| known.request_id == request_id)
                .cloned()
        };
        let lookup = self.inline.find(request_id).or_else(spilled).map(OutcomeLookup::InMemory);
        lookup.or_else(|| self.marks.find(request_id).map(OutcomeLookup::Marked))
    }

    /// Takes the result of a scan of all packs. `has_deliveries` is true if a delivery is waiting.
    pub fn on_scanned(&mut self, ids: SpilledIds, has_deliveries: bool, wall: Millis) {
        self.chosen.fill(ids.chosen);
        if has_deliveries || ids.all.len() > limits::KNOWN_IDS_MAX {
            self.forgotten.fill(ids.all, wall);
        }
    }

    /// Prepares for a backlog if a delivery has waited, and the cache of ids will soon overflow. A delivery with a
    /// queue marker counts too, because the filter must already exist when a sender without one follows.
    pub(super) fn on_delivery(&mut self, created_at: Millis, wall: Millis) {
        if self.older.len() > limits::KNOWN_IDS_MAX / 2 && created_at.plus(BACKLOG_AGE_MS) < wall {
            self.forgotten.keep_filter(wall);
        }
    }

    /// Removes the outcomes of calls created before `floor` from the row, if a retry would be rejected as too old.
    /// Otherwise, the row of a rarely called actor would grow with each call until it is full.
    pub fn remove_expired(&mut self, floor: Millis) {
        if !self.inline.begins_before(floor) {
            return;
        }
        let mut inline = self.inline.to_vec();
        inline.retain(|outcome| outcome.created_at >= floor || !outcome.has_generated_id());
        self.inline = InlineOutcomes::of(&inline);
    }

    /// Records an outcome. When the row is full, all older outcomes are spilled together, so that one pack is written
    /// per several turns.
    pub fn record(&mut self, outcome: StoredOutcome) {
        let size = outcome.size();
        if size > limits::INLINE_OUTCOME_BYTES_MAX {
            self.spill(outcome);
            return;
        }
        let full = self.inline.len() >= limits::INLINE_OUTCOMES_MAX
            || self.inline.size() + size > limits::INLINE_OUTCOME_BYTES_MAX;
        if full {
            self.to_spill.reserve(self.inline.len());
            for old in std::mem::take(&mut self.inline).to_vec() {
                self.spill(old);
            }
        }
        self.inline.push(&outcome);
    }

    /// Restarts the retention of an old outcome that a retry has requested. Some calls, such as saga steps, are retried
    /// for hours. Without renewal, their outcomes would expire and they would be applied twice.
    pub fn renew(&mut self, found: &StoredOutcome, wall: Millis) {
        if found.created_at.plus(RENEW_AFTER_MS) > wall {
            return;
        }
        let mut inline = self.inline.to_vec();
        if let Some(outcome) = inline.iter_mut().find(|o| o.request_id == found.request_id) {
            outcome.created_at = wall;
            self.inline = InlineOutcomes::of(&inline);
            return;
        }
        self.record(StoredOutcome { created_at: wall, ..found.clone() });
        self.confirmed = RowStatus::Due;
    }

    /// Adds a marker for a delivery that has just run. The marker stays until the sender confirms that it
    /// will not retry.
    pub fn mark(&mut self, outcome: &StoredOutcome, position: Option<QueuePosition>, now: Tick) {
        self.marks.add(&outcome.request_id, outcome.fingerprint, outcome.created_at, position);
        self.marked_at = now;
    }

    pub(super) fn has_marker(&self, request_id: &str) -> bool {
        self.marks.find(request_id).is_some()
    }

    /// See [`DeliveryMarkers::has_confirmed`].
    pub(super) fn has_confirmed(&self, position: QueuePosition) -> Option<bool> {
        self.marks.has_confirmed(position)
    }

    /// See [`DeliveryMarkers::on_repeated`].
    pub(super) fn on_repeated(&mut self, request_id: &str) {
        self.marks.on_repeated(request_id);
    }

    /// Shortens the wait for confirmations by `millis`, because the test clock has skipped that time.
    pub fn skip_time(&mut self, millis: u64) {
        self.marked_at = self.marked_at.minus_millis(millis);
    }

    /// Returns true if a confirmation may be in flight. A confirmation that arrives after eviction is lost, and its
    /// marker stays in the row.
    #[must_use]
    pub fn awaits_confirmation(&self, now: Tick) -> bool {
        now < self.marked_at.plus_millis(CONFIRMED_WITHIN_MS) && self.marks.has_unconfirmed()
    }

    /// Records that the sender of a delivery will not retry it. See [`DeliveryMarkers::confirm`].
    pub fn confirm_delivery(&mut self, request_id: &str, restamped: bool, wall: Millis) {
        if self.marks.confirm(request_id, restamped, wall, self.forgotten.until())
            && self.confirmed == RowStatus::Saved
        {
            self.confirmed = RowStatus::Unsaved;
        }
    }

    /// Requests a commit that removes confirmed markers from the row before the actor is evicted. Otherwise they would
    /// be reloaded and never confirmed again. Returns true if such a commit was requested.
    pub fn save_confirmed(&mut self) -> bool {
        let unsaved = self.confirmed == RowStatus::Unsaved;
        if unsaved {
            self.confirmed = RowStatus::Due;
        }
        unsaved
    }

    /// Returns true if a commit is needed even though no turn has settled.
    #[must_use]
    pub fn is_save_due(&self) -> bool {
        self.confirmed == RowStatus::Due
    }

    /// Returns true while a commit that removes confirmed markers is in progress.
    #[must_use]
    pub fn is_saving(&self) -> bool {
        self.is_saving
    }

    /// Records that the current row has been included in a commit.
    pub fn on_row_submitted(&mut self) {
        self.is_saving |= self.is_save_due();
        self.confirmed = RowStatus::Saved;
    }

    pub(super) fn marker_count(&self) -> usize {
        self.marks.len()
    }

    /// Removes all outcomes from the row, and returns true if there were any. Outcomes of calls created at or after
    /// `floor` may still be requested, so they are spilled and expire with their pack.
    pub fn clear_row(&mut self, floor: Millis) -> bool {
        let has_outcomes = self.inline.len() > 0;
        for outcome in std::mem::take(&mut self.inline).to_vec() {
            if outcome.created_at >= floor {
                self.spill(outcome);
            }
        }
        has_outcomes
    }

    fn spill(&mut self, outcome: StoredOutcome) {
        let hash = id_hash(&outcome.request_id);
        self.older.push_back((hash, outcome.created_at));
        if outcome.is_chosen() {
            self.chosen.add(hash, outcome.created_at);
        }
        self.spilled_until = self.spilled_until.max(outcome.created_at);
        self.to_spill.push(outcome);
        while self.older.len() > limits::KNOWN_IDS_MAX {
            if let Some((hash, created_at)) = self.older.pop_front() {
                self.forgotten.add(hash, created_at);
            }
        }
    }

    /// Removes expired ids and markers. `floor` is the oldest creation time that is still accepted.
    pub fn prune(&mut self, floor: Millis, wall: Millis) {
        if !self.marks.is_empty() {
            self.marks.prune(wall);
        }
        while self.older.front().is_some_and(|(_, created_at)| *created_at < floor) {
            self.older.pop_front();
        }
        self.chosen.prune(floor);
        self.forgotten.prune(floor, wall);
        if self.older.is_empty() {
            self.older.shrink_to_fit();
        }
    }

    /// Releases memory that an idle actor does not need.
    pub fn shrink(&mut self) {
        self.to_spill.shrink_to_fit();
        self.spilling.shrink_to_fit();
        self.chosen.shrink();
        self.marks.shrink();
    }

    /// Encodes the outcomes, markers and timers for the row.
    #[must_use]
    pub fn encode_row(&self) -> Bytes {
        self.encode_row_with(&[])
    }

    /// Like [`encode_row`](Self::encode_row), followed by `rest`. Empty parts at the end are left out.
    pub(super) fn encode_row_with(&self, rest: &[u8]) -> Bytes {
        let ends_with_markers = self.timers.is_empty() && rest.is_empty();
        if self.marks.is_empty() && ends_with_markers {
            return Bytes::copy_from_slice(self.inline.as_bytes());
        }
        let mut row = match self.inline.as_bytes() {
            [] => encode_front([].iter()),
            encoded => encoded.to_vec(),
        };
        self.marks.append_to(&mut row);
        if !ends_with_markers {
            self.timers.append_to(&mut row);
            row.extend(rest);
        }
        row.into()
    }

    /// Returns the latest creation time among spilled outcomes, which is stored in the row.
    #[must_use]
    pub fn spilled_until(&self) -> Millis {
        self.spilled_until
    }

    /// Records that all commits up to this number are durable.
    pub fn on_committed(&mut self, number: u64) {
        self.is_saving = false;
        self.spilling.retain(|(commit, _)| *commit > number);
    }

    /// Takes the outcomes to spill with the commit that has this number.
    pub fn take_spill(&mut self, number: u64) -> Vec<SpillPack> {
        if self.to_spill.is_empty() {
            return Vec::new();
        }
        let to_spill = std::mem::take(&mut self.to_spill);
        let times = || to_spill.iter().map(|outcome| outcome.created_at);
        let pack = SpillPack {
            from: times().min().unwrap_or_default(),
            until: times().max().unwrap_or_default(),
            data: encode(to_spill.iter()),
        };
        self.spilling.push((number, to_spill));
        vec![pack]
    }
}

#[cfg(test)]
mod tests;
