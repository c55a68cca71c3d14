//! The in-memory store's maps, and the code that applies a commit to them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use callboard_types::{ActorId, Epoch, Millis, NodeId, Revision, ShardId, limits};

use crate::{
    ActorCommit, ActorRecord, ActorSummary, BroadcastChange, BroadcastRow, BroadcastStep,
    CommitBatch, CommitResult, DeadLetterRow, Error, HistoryInsert, HistoryRow, InboxInsert,
    LogEntry, OutboxDone, OutboxRow, SpillPack,
};

/// The maximum number of spill packs and message ids that one [`StateStore::expire`](crate::StateStore::expire) call
/// deletes.
const EXPIRE_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Tables {
    pub(super) actors: BTreeMap<ActorId, Row>,
    pub(super) fences: HashMap<ShardId, Fence>,
    pub(super) inbox: BTreeMap<(ShardId, u64), (ActorId, Bytes)>,
    pub(super) spilled: HashMap<ActorId, Vec<SpillPack>>,
    pub(super) dead_letters: BTreeMap<String, DeadLetterRow>,
    pub(super) index: BTreeSet<(u64, Bytes, ActorId)>,
    pub(super) logs: HashMap<ActorId, BTreeMap<u64, LogEntry>>,
    outbox: BTreeMap<(ShardId, u64), OutboxRow>,
    history: BTreeMap<(ActorId, Revision), HistoryInsert>,
    broadcasts: BTreeMap<(ShardId, String), Message>,
}

/// An actor's record and its shard number.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) shard: u32,
    pub(super) record: ActorRecord,
}

impl Row {
    pub(super) fn summary(&self, id: &ActorId) -> ActorSummary {
        ActorSummary {
            id: id.clone(),
            revision: self.record.revision,
            state_bytes: self.record.state.as_ref().map_or(0, |state| state.data.len() as u64),
            outcomes_bytes: self.record.outcomes.len() as u64,
            updated_at: self.record.updated_at,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fence {
    pub(super) epoch: Epoch,
    pub(super) node: Option<NodeId>,
    pub(super) low_water: Millis,
}

/// A channel message. `row` is `None` once delivery is complete.
#[derive(Debug)]
struct Message {
    at: Millis,
    row: Option<BroadcastRow>,
}

impl Tables {
    pub(super) fn commit(&mut self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        let lost = |(shard, epoch): (ShardId, Epoch)| {
            let stored = self.fences.get(&shard).map_or(Epoch::ZERO, |row| row.epoch);
            (stored != epoch).then_some(CommitResult::FenceLost { stored })
        };
        let lost: Vec<Option<CommitResult>> = batch.fences().map(lost).collect();
        let (of_actors, rest) = lost.split_at(batch.actors.len());
        let mut results: Vec<CommitResult> = (batch.actors.iter().zip(of_actors))
            .map(|(commit, lost)| lost.unwrap_or_else(|| self.check_revision(commit)))
            .collect();
        results.extend(rest.iter().map(|lost| lost.unwrap_or(CommitResult::Committed)));
        self.refuse_used_sequences(&batch, &results)?;
        self.refuse_used_positions(&batch, &results)?;
        let mut included = results.iter().map(is_written);
        let mut is_included = || included.next().unwrap_or(false);
        let actors: Vec<_> = batch.actors.into_iter().filter(|_| is_included()).collect();
        let inbox: Vec<_> = batch.inbox.into_iter().filter(|_| is_included()).collect();
        let ended: Vec<_> = batch.outbox_done.into_iter().filter(|_| is_included()).collect();
        let changes: Vec<_> = batch.broadcasts.into_iter().filter(|_| is_included()).collect();
        // Inserts inbox rows first, so that a turn in the same batch can complete one of them.
        inbox.into_iter().for_each(|insert| self.accept(insert));
        actors.into_iter().for_each(|commit| self.commit_actor(commit));
        ended.into_iter().for_each(|done| self.complete_delivery(done));
        changes.into_iter().for_each(|change| self.change_broadcast(change));
        Ok(results)
    }

    fn check_revision(&self, commit: &ActorCommit) -> CommitResult {
        let stored = self.actors.get(&commit.id).map_or(Revision::ZERO, |row| row.record.revision);
        match stored == commit.previous {
            true => CommitResult::Committed,
            false => CommitResult::RevisionMismatch { stored },
        }
    }

    /// Fails if the batch reuses the sequence number of a pending row, which would overwrite that row.
    fn refuse_used_sequences(
        &self,
        batch: &CommitBatch,
        results: &[CommitResult],
    ) -> Result<(), Error> {
        let (of_actors, of_inbox) = results.split_at(batch.actors.len());
        let mut calls = HashSet::new();
        let mut sent = HashSet::new();
        let used = |taken: bool, new: bool, sequence: u64| match taken || !new {
            true => Err(Error::Fatal(format!("sequence {sequence} is used twice"))),
            false => Ok(()),
        };
        for (insert, _) in
            batch.inbox.iter().zip(of_inbox).filter(|(_, outcome)| is_written(outcome))
        {
            let at = (shard_id(&insert.id, insert.shard), insert.sequence);
            used(self.inbox.contains_key(&at), calls.insert(at), insert.sequence)?;
        }
        for (commit, _) in
            batch.actors.iter().zip(of_actors).filter(|(_, outcome)| is_written(outcome))
        {
            for row in &commit.outbox {
                let at = (shard_id(&commit.id, commit.shard), row.sequence);
                used(self.outbox.contains_key(&at), sent.insert(at), row.sequence)?;
            }
        }
        Ok(())
    }

    fn refuse_used_positions(
        &self,
        batch: &CommitBatch,
        results: &[CommitResult],
    ) -> Result<(), Error> {
        let written = batch.actors.iter().zip(results).filter(|(_, outcome)| is_written(outcome));
        for change in written.flat_map(|(commit, _)| commit.log_changes()) {
            let stored = self.logs.get(change.id);
            let mut new = HashSet::new();
            for LogEntry { position, .. } in change.kept() {
                if !new.insert(position) || stored.is_some_and(|log| log.contains_key(position)) {
                    return Err(Error::Rejected(format!("log position {position} is used twice")));
                }
            }
        }
        Ok(())
    }

    fn write_index_and_log(&mut self, commit: &ActorCommit) {
        for change in &commit.index {
            let entry = (change.index, change.value.clone(), commit.id.clone());
            if change.present {
                self.index.insert(entry);
            } else {
                self.index.remove(&entry);
            }
        }
        for change in
            commit.log_changes().filter(|it| !it.entries.is_empty() || !it.trim.is_empty())
        {
            let log = self.logs.entry(change.id.clone()).or_default();
            log.retain(|position, _| !change.trim.contains(position));
            log.extend(change.kept().map(|entry| (entry.position, entry.clone())));
        }
    }

    fn accept(&mut self, insert: InboxInsert) {
        let shard = shard_id(&insert.id, insert.shard);
        self.inbox.insert((shard, insert.sequence), (insert.id, insert.call));
    }

    fn commit_actor(&mut self, commit: ActorCommit) {
        self.write_index_and_log(&commit);
        let shard = shard_id(&commit.id, commit.shard);
        let history: Vec<HistoryInsert> = commit.kept_history().cloned().collect();
        for sequence in commit.inbox_done {
            self.inbox.remove(&(shard.clone(), sequence));
        }
        if !commit.spill.is_empty() {
            let packs = self.spilled.entry(commit.id.clone()).or_default();
            packs.extend(commit.spill);
        }
        for insert in commit.outbox {
            let row = OutboxRow {
                key: commit.id.key.to_string(),
                sequence: insert.sequence,
                due_at: insert.due_at,
                item: insert.item,
            };
            self.outbox.insert((shard.clone(), insert.sequence), row);
        }
        commit
            .dead_letters
            .into_iter()
            .for_each(|dead_letter| self.insert_dead_letter(dead_letter));
        let deleted = commit.record.deleted;
        let forget = commit.history_cutoff;
        if deleted || forget.is_some() {
            let forgets =
                |past: &HistoryInsert| deleted || forget.is_some_and(|forget| forget.covers(past));
            self.history.retain(|(id, _), past| *id != commit.id || !forgets(past));
        }
        for past in history {
            self.history.entry((commit.id.clone(), past.revision)).or_insert(past);
        }
        let row = Row { shard: commit.shard, record: commit.record };
        self.actors.insert(commit.id, row);
    }

    fn complete_delivery(&mut self, done: OutboxDone) {
        self.outbox.remove(&(done.shard, done.sequence));
        if let Some(dead_letter) = done.dead_letter {
            self.insert_dead_letter(dead_letter);
        }
    }

    pub(super) fn insert_dead_letter(&mut self, dead_letter: DeadLetterRow) {
        self.dead_letters.entry(dead_letter.id.clone()).or_insert(dead_letter);
    }

    fn change_broadcast(&mut self, change: BroadcastChange) {
        let BroadcastChange { shard, id, step, .. } = change;
        let existing = self.broadcasts.get_mut(&(shard.clone(), id.clone()));
        match (step, existing) {
            (BroadcastStep::Record { sequence, at, item }, None) => {
                let row = BroadcastRow { id: id.clone(), sequence, cursor: String::new(), item };
                self.broadcasts.insert((shard, id), Message { at, row: Some(row) });
            }
            (BroadcastStep::Advance { cursor }, Some(Message { row: Some(row), .. })) => {
                row.cursor = cursor;
            }
            (BroadcastStep::Done, Some(message)) => message.row = None,
            // The message is already recorded, already complete, or unknown.
            (BroadcastStep::Record { .. } | BroadcastStep::Advance { .. }, _)
            | (BroadcastStep::Done, None) => {}
        }
    }

    pub(super) fn outbox_of(&self, shard: &ShardId) -> impl Iterator<Item = &OutboxRow> {
        let range = (shard.clone(), 0)..=(shard.clone(), u64::MAX);
        self.outbox.range(range).map(|(_, row)| row)
    }

    pub(super) fn broadcasts_of(&self, shard: &ShardId) -> Vec<BroadcastRow> {
        let in_shard = self.broadcasts.iter().filter(|((owner, _), _)| owner == shard);
        in_shard.filter_map(|(_, message)| message.row.clone()).collect()
    }

    pub(super) fn history_of(
        &self,
        id: &ActorId,
    ) -> impl DoubleEndedIterator<Item = &HistoryInsert> {
        let range = (id.clone(), Revision::ZERO)..=(id.clone(), Revision(u64::MAX));
        self.history.range(range).map(|(_, past)| past)
    }

    /// Deletes a bounded amount of data that is older than every low-water mark. Returns true if more may remain.
    pub(super) fn expire(&mut self) -> bool {
        let Some(low_water) = self.fences.values().map(|row| row.low_water).min() else {
            return false;
        };
        let mut remaining = EXPIRE_MAX;
        self.spilled.retain(|_, packs| {
            packs.retain(|pack| {
                let drop = remaining > 0 && pack.until < low_water;
                remaining -= usize::from(drop);
                !drop
            });
            !packs.is_empty()
        });
        let delivered = low_water.plus(-limits::DELIVERED_WINDOW_MS);
        self.broadcasts.retain(|_, message| {
            let drop = remaining > 0 && message.row.is_none() && message.at < delivered;
            remaining -= usize::from(drop);
            !drop
        });
        remaining == 0
    }
}

/// Converts a history entry to a row that includes the state and tags.
pub(super) fn past(past: &HistoryInsert) -> HistoryRow {
    HistoryRow {
        revision: past.revision,
        at: past.at,
        state_bytes: past.state.as_ref().map_or(0, |state| state.data.len() as u64),
        state: past.state.clone(),
        tags: past.tags.clone(),
    }
}

fn is_written(result: &CommitResult) -> bool {
    *result == CommitResult::Committed
}

fn shard_id(id: &ActorId, number: u32) -> ShardId {
    let ActorId { system, actor_type, .. } = id;
    ShardId { system: system.clone(), actor_type: actor_type.clone(), number }
}
