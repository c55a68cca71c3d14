//! An actor's newest state, tags and revision, and the history entries that its next commit writes.

use bytes::Bytes;
use callboard_statestore::{ActorRecord, HistoryCutoff, HistoryInsert, StateBlob};
use callboard_types::{Durability, Millis, Revision};
use thin_vec::ThinVec;

use super::Env;

/// The actor's data after its most recent turn, whether or not that turn has been committed.
#[derive(Debug, Default)]
pub(super) struct ActorState {
    blob: Option<StateBlob>,
    tags: Bytes,
    revision: Revision,
    /// The revision of the last commit that was submitted to the writer.
    submitted: Revision,
    /// The revision at which the actor was last deleted, or zero if it never was.
    deleted_at: Revision,
    /// The entries that the next commit adds to the state history.
    new_history: ThinVec<HistoryInsert>,
    /// The next commit deletes the history entries below this revision. Zero if there are none to delete.
    prune_below: Revision,
}

impl ActorState {
    /// Sets the data from the actor's stored row.
    pub(super) fn load(&mut self, record: ActorRecord) {
        self.revision = record.revision;
        self.submitted = record.revision;
        self.deleted_at = if record.deleted { record.revision } else { Revision::ZERO };
        self.blob = record.state;
        self.tags = record.tags;
    }

    pub(super) fn blob(&self) -> Option<&StateBlob> {
        self.blob.as_ref()
    }

    pub(super) fn tags(&self) -> &Bytes {
        &self.tags
    }

    pub(super) fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns true if the newest revision is a deletion.
    pub(super) fn is_deleted(&self) -> bool {
        self.deleted_at != Revision::ZERO && self.deleted_at == self.revision
    }

    /// Returns true if the actor has been created and has not been deleted since.
    pub(super) fn exists(&self) -> bool {
        self.revision != Revision::ZERO && !self.is_deleted()
    }

    /// Applies a turn's changes. `None` leaves a value unchanged.
    pub(super) fn update(&mut self, blob: Option<StateBlob>, tags: Option<Bytes>) {
        if blob.is_some() {
            self.blob = blob;
        }
        if let Some(tags) = tags {
            self.tags = tags;
        }
    }

    /// Replaces the state and the tags in a new revision.
    pub(super) fn replace(&mut self, env: Env<'_>, blob: Option<StateBlob>, tags: Bytes) {
        (self.blob, self.tags) = (blob, tags);
        self.advance(env, true);
    }

    /// Starts a new revision after a turn. A failed turn does not create its actor, so in that case the new revision is
    /// a tombstone that only holds the turn's outcome.
    pub(super) fn advance(&mut self, env: Env<'_>, succeeded: bool) {
        let exists = succeeded || self.exists();
        self.revision = self.revision.next();
        if env.definition.durability != Durability::Durable {
            return;
        }
        if !exists {
            self.deleted_at = self.revision;
        } else if env.definition.settings.history.is_kept() {
            self.new_history.push(HistoryInsert {
                revision: self.revision,
                at: env.advanced_wall(),
                state: self.blob.clone(),
                tags: self.tags.clone(),
            });
        }
    }

    /// Turns the newest revision into a deletion, which also deletes the state history.
    pub(super) fn delete(&mut self) {
        self.blob = None;
        self.tags = Bytes::new();
        self.deleted_at = self.revision;
        self.new_history.clear();
        self.prune_below = self.revision;
    }

    /// Treats a deleted actor as existing, so that deleting it again rewrites its tombstone.
    pub(super) fn forget_deletion(&mut self) {
        self.deleted_at = Revision::ZERO;
    }

    /// Records that the newest revision is being committed, and returns the revision that the commit replaces.
    pub(super) fn submit(&mut self) -> Revision {
        std::mem::replace(&mut self.submitted, self.revision)
    }

    /// Returns the history entries that the next commit must add, and the range that it must delete.
    pub(super) fn take_history(
        &mut self,
        env: Env<'_>,
    ) -> (Vec<HistoryInsert>, Option<HistoryCutoff>) {
        let retention = env.definition.settings.history;
        let nothing = HistoryCutoff { below: Revision::ZERO, before: Millis::default() };
        let mut cutoff = HistoryCutoff { below: std::mem::take(&mut self.prune_below), ..nothing };
        if !self.new_history.is_empty() && retention.is_kept() {
            if retention.revisions > 0 {
                let kept_from =
                    (self.revision.0 + 1).saturating_sub(u64::from(retention.revisions));
                cutoff.below = cutoff.below.max(Revision(kept_from));
            }
            if retention.age_ms > 0 {
                let age = i64::try_from(retention.age_ms).unwrap_or(i64::MAX);
                cutoff.before = env.advanced_wall().plus(-age);
            }
        }
        (std::mem::take(&mut self.new_history).into(), (cutoff != nothing).then_some(cutoff))
    }
}
