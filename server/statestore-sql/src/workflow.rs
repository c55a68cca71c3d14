//! Collects a batch's outbox rows, dead letters, history changes and broadcast steps, in the form that both backends
//! write.

use std::collections::BTreeMap;

use bytes::Bytes;
use callboard_statestore::{
    ActorCommit, BroadcastChange, BroadcastStep, DeadLetterRow, HistoryInsert, OutboxDone,
    OutboxInsert,
};
use callboard_types::{ActorId, Millis, Revision, ShardId};

/// Returns the new outbox rows, each with its actor's commit.
pub(crate) fn outbox_rows<'a>(
    actors: &[&'a ActorCommit],
) -> Vec<(&'a ActorCommit, &'a OutboxInsert)> {
    let rows = |item: &&'a ActorCommit| {
        let item = *item;
        item.outbox.iter().map(move |row| (item, row))
    };
    actors.iter().flat_map(rows).collect()
}

/// Returns the dead letters of failed accepted calls and failed deliveries.
pub(crate) fn dead_letters<'a>(
    actors: &[&'a ActorCommit],
    ended: &[&'a OutboxDone],
) -> Vec<&'a DeadLetterRow> {
    let of_calls = actors.iter().flat_map(|item| &item.dead_letters);
    of_calls.chain(ended.iter().filter_map(|done| done.dead_letter.as_ref())).collect()
}

/// A batch's changes to state history.
#[derive(Debug, Default)]
pub(crate) struct HistoryChanges<'a> {
    pub(crate) prune_below: Vec<(&'a ActorId, Revision)>,
    pub(crate) prune_before: Vec<(&'a ActorId, Millis)>,
    pub(crate) keep: Vec<(&'a ActorId, &'a HistoryInsert)>,
}

impl<'a> HistoryChanges<'a> {
    pub(crate) fn of(actors: &[&'a ActorCommit]) -> Self {
        let mut pasts = Self::default();
        for item in actors {
            let cutoff = item.history_cutoff.filter(|_| !item.record.deleted);
            match cutoff.map(|cutoff| (cutoff.below, cutoff.before)) {
                None if item.record.deleted => {
                    pasts.prune_below.push((&item.id, Revision(u64::MAX)));
                }
                None => {}
                Some((below, before)) => {
                    if below > Revision::ZERO {
                        pasts.prune_below.push((&item.id, below));
                    }
                    if before > Millis(0) {
                        pasts.prune_before.push((&item.id, before));
                    }
                }
            }
            pasts.keep.extend(item.kept_history().map(|past| (&item.id, past)));
        }
        pasts
    }
}

/// Returns the actors whose `deleted` column must be set (true) or cleared (false). A deletion flag applies to one
/// revision, so a new revision cancels the flag implicitly. Only a commit that keeps the revision has to clear the
/// column.
pub(crate) fn tombstones<'a>(actors: &[&'a ActorCommit]) -> Vec<(&'a ActorId, bool)> {
    let without_turn = |item: &&&ActorCommit| item.record.revision == item.previous;
    let changed = actors.iter().filter(|item| item.record.deleted || without_turn(item));
    changed.map(|item| (&item.id, item.record.deleted)).collect()
}

/// A batch's broadcast steps, grouped by kind.
#[derive(Debug, Default)]
pub(crate) struct Steps<'a> {
    /// New messages: shard, id, sequence, arrival time, message.
    pub(crate) records: Vec<(&'a ShardId, &'a str, u64, Millis, &'a Bytes)>,
    /// The last cursor of each message.
    pub(crate) cursors: BTreeMap<(&'a ShardId, &'a str), &'a str>,
    pub(crate) done: Vec<(&'a ShardId, &'a str)>,
}

impl<'a> Steps<'a> {
    pub(crate) fn of(changes: &[&'a BroadcastChange]) -> Self {
        let mut steps = Self::default();
        for BroadcastChange { shard, id, step, .. } in changes {
            match step {
                BroadcastStep::Record { sequence, at, item } => {
                    steps.records.push((shard, id, *sequence, *at, item));
                }
                BroadcastStep::Advance { cursor } => {
                    steps.cursors.insert((shard, id), cursor);
                }
                BroadcastStep::Done => steps.done.push((shard, id)),
            }
        }
        steps
    }
}
