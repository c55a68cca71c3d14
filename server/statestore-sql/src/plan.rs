//! The commit plan: the rows that a batch inserts, updates and deletes. Every backend writes a batch from this plan, which
//! borrows all keys and payloads from the batch.

use std::collections::BTreeMap;

use bytes::Bytes;
use callboard_statestore::{
    ActorCommit, BroadcastChange, BroadcastStep, CommitBatch, CommitResult, DeadLetterRow,
    HistoryInsert, InboxInsert, OutboxDone, OutboxInsert, SpillPack,
};
use callboard_types::{ActorId, Millis, Revision, ShardId};

use crate::ring::Ring;

pub(crate) mod index;
pub(crate) mod log;

use index::IndexChanges;
use log::LogChanges;

/// The writes of one transaction. A backend must give the same result as if it applied the fields in order, because a
/// batch can insert a row and then change or delete it.
#[derive(Debug, Default)]
pub(crate) struct CommitPlan<'a> {
    /// The actor rows to write. They are sorted by id, which is the lock order and keeps adjacent index entries together.
    pub(crate) actors: Vec<&'a ActorCommit>,
    /// The actors whose `deleted` column must be written.
    pub(crate) tombstones: Vec<&'a ActorCommit>,
    /// The accepted calls to insert.
    pub(crate) inbox: Vec<&'a InboxInsert>,
    /// The sequence numbers of the accepted calls to delete, each with the commit that completed the call.
    pub(crate) inbox_done: Vec<(&'a ActorCommit, u64)>,
    /// The outbox rows to insert, each with its actor's commit.
    pub(crate) outbox: Vec<(&'a ActorCommit, &'a OutboxInsert)>,
    /// The outbox rows to delete.
    pub(crate) outbox_done: Vec<&'a OutboxDone>,
    pub(crate) history: HistoryChanges<'a>,
    /// The dead letters of failed accepted calls and failed deliveries.
    pub(crate) dead_letters: Vec<&'a DeadLetterRow>,
    pub(crate) broadcasts: BroadcastSteps<'a>,
    pub(crate) index: IndexChanges<'a>,
    pub(crate) log: LogChanges<'a>,
    /// The packs to insert, by the number of their spill table.
    pub(crate) spill: BTreeMap<usize, Spill<'a>>,
}

/// The packs for one spill table.
#[derive(Debug, Default)]
pub(crate) struct Spill<'a> {
    /// The lowest upper bound of the table that covers these packs.
    pub(crate) end: i64,
    pub(crate) packs: Vec<(&'a ActorId, &'a SpillPack)>,
}

/// A batch's changes to state history.
#[derive(Debug, Default)]
pub(crate) struct HistoryChanges<'a> {
    pub(crate) prune_below: Vec<(&'a ActorId, Revision)>,
    pub(crate) prune_before: Vec<(&'a ActorId, Millis)>,
    pub(crate) keep: Vec<(&'a ActorId, &'a HistoryInsert)>,
}

/// A batch's broadcast steps, grouped by kind.
#[derive(Debug, Default)]
pub(crate) struct BroadcastSteps<'a> {
    /// New messages: shard, id, sequence, arrival time, message.
    pub(crate) records: Vec<(&'a ShardId, &'a str, u64, Millis, &'a Bytes)>,
    /// The last cursor of each message.
    pub(crate) cursors: BTreeMap<(&'a ShardId, &'a str), &'a str>,
    pub(crate) done: Vec<(&'a ShardId, &'a str)>,
}

impl<'a> CommitPlan<'a> {
    /// Plans the items whose provisional result is `Committed`. `results` has one entry per item of the batch.
    pub(crate) fn new(batch: &'a CommitBatch, results: &[CommitResult], ring: &Ring) -> Self {
        let mut results = results.iter();
        let mut is_included = || results.next() == Some(&CommitResult::Committed);
        let mut plan = Self::default();
        // This order must match the order of the results.
        let mut actors: Vec<_> = batch.actors.iter().filter(|_| is_included()).collect();
        plan.inbox.extend(batch.inbox.iter().filter(|_| is_included()));
        plan.outbox_done.extend(batch.outbox_done.iter().filter(|_| is_included()));
        for change in batch.broadcasts.iter().filter(|_| is_included()) {
            plan.broadcasts.add(change);
        }
        actors.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        for item in &actors {
            plan.add_dependent_rows(item, ring);
        }
        plan.index = IndexChanges::new(&actors);
        plan.actors = actors;
        let undelivered = plan.outbox_done.iter().filter_map(|done| done.dead_letter.as_ref());
        plan.dead_letters.extend(undelivered);
        plan
    }

    /// Returns the spill tables whose upper bound in `stored` is too low for this plan, each with the required bound.
    pub(crate) fn raised_bounds(&self, stored: &[i64]) -> Vec<(usize, i64)> {
        let required = self.spill.iter().map(|(slot, spill)| (*slot, spill.end));
        required.filter(|(slot, end)| *end > stored[*slot]).collect()
    }

    /// Adds the rows that are written if and only if the actor's own row is written.
    fn add_dependent_rows(&mut self, item: &'a ActorCommit, ring: &Ring) {
        // A deletion marker applies to one revision, so only a commit that keeps the revision has to clear it.
        if item.record.deleted || item.record.revision == item.previous {
            self.tombstones.push(item);
        }
        self.inbox_done.extend(item.inbox_done.iter().map(|sequence| (item, *sequence)));
        self.outbox.extend(item.outbox.iter().map(|row| (item, row)));
        self.history.add(item);
        item.log_changes().for_each(|change| self.log.add(change));
        self.dead_letters.extend(&item.dead_letters);
        for pack in &item.spill {
            let (slot, end) = ring.place(pack.until);
            let spill = self.spill.entry(slot).or_default();
            spill.end = spill.end.max(end);
            spill.packs.push((&item.id, pack));
        }
    }
}

impl<'a> HistoryChanges<'a> {
    fn add(&mut self, item: &'a ActorCommit) {
        if item.record.deleted {
            self.prune_below.push((&item.id, Revision(u64::MAX)));
        } else if let Some(cutoff) = item.history_cutoff {
            if cutoff.below > Revision::ZERO {
                self.prune_below.push((&item.id, cutoff.below));
            }
            if cutoff.before > Millis(0) {
                self.prune_before.push((&item.id, cutoff.before));
            }
        }
        self.keep.extend(item.kept_history().map(|past| (&item.id, past)));
    }
}

impl<'a> BroadcastSteps<'a> {
    fn add(&mut self, BroadcastChange { shard, id, step, .. }: &'a BroadcastChange) {
        match step {
            BroadcastStep::Record { sequence, at, item } => {
                self.records.push((shard, id, *sequence, *at, item));
            }
            BroadcastStep::Advance { cursor } => {
                self.cursors.insert((shard, id), cursor);
            }
            BroadcastStep::Done => self.done.push((shard, id)),
        }
    }
}
