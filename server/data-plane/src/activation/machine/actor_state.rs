//! An actor's newest state, tags and revision, and the data that its next commit derives from them.

use bytes::Bytes;
use callboard_statestore::{ActorCommit, ActorRecord, HistoryCutoff, HistoryInsert, StateBlob};
use callboard_types::{Durability, Millis, Revision};

use super::{Env, Extension, generation::Generations};
use crate::{
    activation::{call_history::RecentCalls, changes::Change, log::ActorLog},
    deliveries::Output,
    derived::{Times, Version, document},
};

/// The creation time of an actor whose newest revision is a deletion. A flag would enlarge every activation.
const DELETED: Millis = Millis(i64::MIN);

/// The actor's data after its most recent turn, whether or not that turn has been committed.
#[derive(Debug, Default)]
pub(super) struct ActorState {
    blob: Option<StateBlob>,
    tags: Bytes,
    times: Times,
    revision: Revision,
    /// The revision of the last commit that was submitted to the writer.
    submitted: Revision,
    history: Option<Box<HistoryChanges>>,
    extension: Option<Box<Extension>>,
}

/// What the next commit does to the state history.
#[derive(Debug, Default)]
struct HistoryChanges {
    added: Vec<HistoryInsert>,
    /// The entries below this revision are deleted. Zero if there are none to delete.
    prune_below: Revision,
}

impl ActorState {
    /// Sets the data from the actor's stored row.
    pub(super) fn load(&mut self, record: ActorRecord, extension: Option<Box<Extension>>) {
        self.extension = extension;
        self.revision = record.revision;
        self.submitted = record.revision;
        self.blob = record.state;
        let (tags, times) = Times::split(&record.tags, record.updated_at);
        self.tags = record.tags.slice_ref(tags);
        self.times = if record.deleted { Times { created: DELETED, ..times } } else { times };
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
        self.times.created == DELETED && self.revision != Revision::ZERO
    }

    /// Returns true if the actor has been created and has not been deleted since.
    pub(super) fn exists(&self) -> bool {
        self.revision != Revision::ZERO && !self.is_deleted()
    }

    /// Applies a turn's changes. `None` leaves a value unchanged.
    pub(super) fn update(&mut self, env: Env<'_>, blob: Option<StateBlob>, tags: Option<Bytes>) {
        self.remember(env);
        if (blob.is_some() && blob != self.blob) || tags.as_ref().is_some_and(|it| *it != self.tags)
        {
            self.touch(env);
        }
        if blob.is_some() {
            self.blob = blob;
        }
        if let Some(tags) = tags {
            self.tags = tags;
        }
    }

    /// Replaces the state and the tags in a new revision.
    pub(super) fn replace(&mut self, env: Env<'_>, blob: Option<StateBlob>, tags: Bytes) {
        self.remember(env);
        (self.blob, self.tags) = (blob, tags);
        self.touch(env);
        self.advance(env, true);
    }

    /// Sets the times that an import has brought, after [`replace`](Self::replace). A time in the future would hide all
    /// later changes, so it is not taken for the last change.
    pub(super) fn set_times(&mut self, imported: Times) {
        self.times.created = imported.created;
        if imported.updated != Millis(0) {
            self.times.updated = self.times.updated.min(imported.updated);
        }
    }

    /// Records a change of the state or the tags. The time never decreases, although the clocks of nodes differ slightly.
    fn touch(&mut self, env: Env<'_>) {
        self.times.updated = self.times.updated.max(env.advanced_wall());
    }

    /// Returns the tags and the times for the actor's row, which is written at `env.wall`.
    pub(super) fn stored_tags(&mut self, env: Env<'_>) -> Bytes {
        if !self.exists() {
            return self.tags.clone();
        }
        // An earlier release would keep the times without updating them.
        if env.before_version_14 && self.times.created == Millis(0) {
            self.times.updated = env.wall;
            return self.tags.clone();
        }
        self.times.after(&self.tags)
    }

    /// Starts a new revision after a turn. A failed turn does not create its actor, so in that case the new revision is
    /// a tombstone that only holds the turn's outcome.
    pub(super) fn advance(&mut self, env: Env<'_>, succeeded: bool) {
        if succeeded {
            self.remember(env);
        }
        if succeeded && !self.exists() {
            let updated = env.advanced_wall();
            self.times =
                Times { created: if env.before_version_14 { Millis(0) } else { updated }, updated };
        }
        let exists = succeeded || self.exists();
        self.revision = self.revision.next();
        if env.definition.durability != Durability::Durable {
            return self.forget_deletion();
        }
        if !exists {
            self.times.created = DELETED;
        } else if env.definition.settings.history.is_kept() {
            self.history.get_or_insert_default().added.push(HistoryInsert {
                revision: self.revision,
                at: env.advanced_wall(),
                state: self.blob.clone(),
                tags: self.tags.clone(),
            });
        }
    }

    /// Turns the newest revision into a deletion, which also deletes the state history, the log and the call history.
    pub(super) fn delete(&mut self) {
        self.blob = None;
        self.tags = Bytes::new();
        self.times.created = DELETED;
        if let Some(extension) = &mut self.extension {
            extension.log.clear();
            extension.calls.clear();
            extension.generations.delete_next();
        }
        self.history =
            Some(Box::new(HistoryChanges { added: Vec::new(), prune_below: self.revision }));
    }

    /// Treats a deleted actor as existing, so that deleting it again rewrites its tombstone.
    pub(super) fn forget_deletion(&mut self) {
        if self.times.created == DELETED {
            self.times.created = Millis(0);
        }
    }

    /// Records that the newest revision is being committed, and returns the revision that the commit replaces.
    pub(super) fn submit(&mut self) -> Revision {
        std::mem::replace(&mut self.submitted, self.revision)
    }

    pub(super) fn append_log(&mut self, env: Env<'_>, entries: Vec<Bytes>) {
        for entry in entries {
            self.log_mut().append(env.advanced_wall(), entry, env.derivations.log.max_entries);
        }
    }

    pub(super) fn log_positions(&self) -> std::ops::Range<u64> {
        self.extension.as_ref().map_or(1..1, |extension| extension.log.positions())
    }

    /// Returns the size of the log entries and call records that the actor's row holds.
    pub(super) fn inline_bytes(&self) -> usize {
        self.extension.as_ref().map_or(0, |it| {
            it.log.inline().iter().map(|entry| entry.data.len()).sum::<usize>()
                + it.calls.inline().len()
        })
    }

    /// Returns the call history, unless the actor has certainly none.
    pub(super) fn calls(&mut self) -> Option<&mut RecentCalls> {
        self.extension.as_mut().map(|extension| &mut extension.calls)
    }

    pub(super) fn calls_mut(&mut self) -> &mut RecentCalls {
        &mut self.extension.get_or_insert_default().calls
    }

    pub(super) fn log_mut(&mut self) -> &mut ActorLog {
        &mut self.extension.get_or_insert_default().log
    }

    pub(super) fn generations(&self) -> Option<&Generations> {
        self.extension.as_ref().map(|extension| &extension.generations)
    }

    /// Returns true if the actor's state belongs to this generation of its projection.
    pub(super) fn has_switched_to(&self, generation: u64) -> bool {
        self.generations().is_some_and(|it| it.has_switched_to(generation))
    }

    /// Applies a turn's changes to the next state. `None` leaves a value unchanged.
    pub(super) fn update_next(
        &mut self,
        generation: u64,
        blob: Option<StateBlob>,
        tags: Option<Bytes>,
    ) {
        let extension = self.extension.get_or_insert_default();
        let next = extension.generations.next_mut(generation, extension.log.end());
        if blob.is_some() {
            next.blob = blob;
        }
        if let Some(tags) = tags {
            next.tags = tags;
        }
    }

    pub(super) fn delete_next(&mut self) {
        self.extension.iter_mut().for_each(|extension| extension.generations.delete_next());
    }

    /// Replaces the data with that of a new generation. Returns false, and keeps the data, if the generation does not have
    /// this actor.
    pub(super) fn switch_to(&mut self, env: Env<'_>, generation: u64) -> bool {
        self.remember(env);
        let extension = self.extension.get_or_insert_default();
        let Some(next) = extension.generations.switch_to(generation) else { return false };
        extension.log.trim(next.log_start);
        self.blob = next.blob;
        self.tags = next.tags;
        self.touch(env);
        true
    }

    /// Keeps the data that is about to change, if indexes or projections need the difference.
    fn remember(&mut self, env: Env<'_>) {
        let has_indexes = env.derivations.has_indexes;
        let has_feeds = !env.derivations.feeds.is_empty();
        if !has_indexes && !has_feeds {
            return;
        }
        let exists = self.exists();
        let times = self.times;
        let version = || {
            Box::new(Version { exists, state: self.blob.clone(), tags: self.tags.clone(), times })
        };
        let extension = self.extension.get_or_insert_default();
        if has_indexes {
            extension.committed.get_or_insert_with(version);
        }
        if has_feeds {
            extension.before_turn.get_or_insert_with(version);
        }
    }

    /// Returns true if the actor has a state that this feed has not received.
    pub(super) fn is_new_to(&self, feed: u64) -> bool {
        self.blob.is_some() && self.extension.as_ref().is_none_or(|it| !it.feeds.contains(&feed))
    }

    /// Adds the calls that tell projections about the step that has just run.
    pub(super) fn send_changes(&mut self, env: Env<'_>, action: &str, outputs: &mut Vec<Output>) {
        let Some(extension) = &mut self.extension else { return };
        let Some(before) = extension.before_turn.take() else { return };
        let change = Change {
            system: env.system,
            key: env.key,
            revision: self.revision,
            action,
            now: env.wall,
            before: before.state.as_ref().and(before.document(env.key)),
            after: self
                .blob
                .as_ref()
                .map(|state| document(env.key, Some(state), &self.tags, self.times)),
        };
        for feed in &env.derivations.feeds {
            change.send(feed, extension.feeds.contains(&feed.id), outputs);
        }
        let informed = env
            .derivations
            .feeds
            .iter()
            .filter(|feed| feed.format.is_ok() || extension.feeds.contains(&feed.id));
        extension.feeds = informed.map(|feed| feed.id).collect();
    }

    /// Encodes the end of the actor's row, which is empty for most actors.
    pub(super) fn encode_extension(&self) -> Vec<u8> {
        let stored = self.extension.as_ref().filter(|extension| extension.is_stored());
        stored.map_or_else(Vec::new, |extension| extension.encode())
    }

    /// Moves the changes of the log into a commit. Returns the data that the commit replaces, if it was remembered.
    pub(super) fn finish_commit(&mut self, commit: &mut ActorCommit) -> Option<Box<Version>> {
        let extension = self.extension.as_mut()?;
        (commit.log, commit.log_trim) = extension.log.take_changes();
        let replaced = extension.committed.take();
        self.extension.take_if(|extension| !extension.is_stored());
        replaced
    }

    /// Returns the history entries that the next commit must add, and the range that it must delete.
    pub(super) fn take_history(
        &mut self,
        env: Env<'_>,
    ) -> (Vec<HistoryInsert>, Option<HistoryCutoff>) {
        let retention = env.definition.settings.history;
        let no_cutoff = HistoryCutoff { below: Revision::ZERO, before: Millis::default() };
        let Some(changes) = self.history.take() else { return (Vec::new(), None) };
        let mut cutoff = HistoryCutoff { below: changes.prune_below, ..no_cutoff };
        if !changes.added.is_empty() && retention.is_kept() {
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
        (changes.added, (cutoff != no_cutoff).then_some(cutoff))
    }
}
