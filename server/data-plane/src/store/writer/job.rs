//! The writes that workers submit to the commit writer.

use std::sync::Arc;

use callboard_statestore::{ActorCommit, BroadcastChange, BroadcastStep, InboxInsert, OutboxDone};
use callboard_types::{ActorId, ShardId};
use tokio::sync::oneshot;

use crate::{
    commit_hints::IndexTopics,
    workers::{Slot, WriteKind},
};

/// The weight of an index or log entry in addition to its contents. It limits the number of rows in a transaction.
const ROW_BYTES: usize = 256;

#[derive(Debug)]
pub(super) enum WritePayload {
    Actor(Box<ActorCommit>),
    Inbox(Box<InboxInsert>),
    Done(Box<OutboxDone>),
    Broadcast(Box<BroadcastChange>),
    /// Writes nothing. It tells the writer that the activation has restarted, so its commits are valid again.
    Restarted,
    /// Writes nothing. The sender is notified when all earlier jobs have ended.
    Barrier(oneshot::Sender<()>),
}

/// A write to commit for one activation.
#[derive(Debug)]
pub struct WriteJob {
    pub(super) slot: Slot,
    pub(super) what: WriteKind,
    pub(super) payload: WritePayload,
    /// The position of the job in the order in which the writer received its jobs.
    pub(super) number: u64,
    pub(super) topics: IndexTopics,
    /// A row that the same transaction inserts.
    pub(super) inbox_row: Option<Box<InboxInsert>>,
}

impl WriteJob {
    fn new(slot: Slot, what: WriteKind, payload: WritePayload) -> Self {
        Self { slot, what, payload, number: 0, topics: IndexTopics::default(), inbox_row: None }
    }

    /// Creates a job that notifies `to` when all earlier jobs have ended.
    pub(crate) fn barrier(to: oneshot::Sender<()>) -> Self {
        Self::new(Slot::NONE, WriteKind::Turns(0), WritePayload::Barrier(to))
    }

    pub(crate) fn with_topics(self, topics: IndexTopics) -> Self {
        Self { topics, ..self }
    }

    pub(crate) fn with_inbox_row(self, inbox_row: Option<Box<InboxInsert>>) -> Self {
        Self { inbox_row, ..self }
    }

    /// Creates a job that commits an actor's turns.
    #[must_use]
    pub fn turns(slot: Slot, up_to: u64, commit: ActorCommit) -> Self {
        Self::new(slot, WriteKind::Turns(up_to), WritePayload::Actor(Box::new(commit)))
    }

    /// Creates a job that saves the state of a snapshot actor.
    #[must_use]
    pub fn snapshot(slot: Slot, commit: ActorCommit) -> Self {
        Self::new(slot, WriteKind::Snapshot, WritePayload::Actor(Box::new(commit)))
    }

    /// Creates a job that inserts an accepted call.
    #[must_use]
    pub fn accept(slot: Slot, row: InboxInsert) -> Self {
        let kind = WriteKind::Accepted(row.sequence);
        Self::new(slot, kind, WritePayload::Inbox(Box::new(row)))
    }

    /// Creates a job that deletes a completed outbox row. `ticket` is returned as [`WriteKind::Delivered`].
    #[must_use]
    pub fn delivered(ticket: u64, done: OutboxDone) -> Self {
        let kind = WriteKind::Delivered(ticket);
        Self::new(Slot::NONE, kind, WritePayload::Done(Box::new(done)))
    }

    /// Creates a job that records a step of a shard's broadcast scan. `ticket` is returned as [`WriteKind::Broadcast`].
    #[must_use]
    pub fn broadcast(ticket: u64, change: BroadcastChange) -> Self {
        let kind = WriteKind::Broadcast(ticket);
        Self::new(Slot::NONE, kind, WritePayload::Broadcast(Box::new(change)))
    }

    /// Creates the marker that an activation has restarted. The worker must send one after every discarded commit.
    #[must_use]
    pub fn restarted(slot: Slot) -> Self {
        Self::new(slot, WriteKind::Turns(0), WritePayload::Restarted)
    }

    /// Returns the actor whose row or inbox the job writes, if any.
    pub(super) fn actor(&self) -> Option<&ActorId> {
        match &self.payload {
            WritePayload::Actor(commit) => Some(&commit.id),
            WritePayload::Inbox(row) => Some(&row.id),
            WritePayload::Done(_)
            | WritePayload::Broadcast(_)
            | WritePayload::Restarted
            | WritePayload::Barrier(_) => None,
        }
    }

    /// Returns the shard that the job writes to, if any.
    pub(super) fn shard(&self) -> Option<ShardId> {
        match &self.payload {
            WritePayload::Actor(commit) => Some(shard_of(&commit.id, commit.shard)),
            WritePayload::Inbox(row) => Some(shard_of(&row.id, row.shard)),
            WritePayload::Done(done) => Some(done.shard.clone()),
            WritePayload::Broadcast(change) => Some(change.shard.clone()),
            WritePayload::Restarted | WritePayload::Barrier(_) => None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.payload {
            WritePayload::Actor(commit) => {
                let record = &commit.record;
                let outbox: usize = commit.outbox.iter().map(|row| row.item.len()).sum();
                let state = record.state.as_ref().map_or(0, |state| state.data.len());
                let index =
                    commit.index.iter().map(|entry| entry.value.len() + commit.id.key.len());
                let log =
                    commit.log_changes().flat_map(|it| it.entries).map(|entry| entry.data.len());
                let derived: usize = index.chain(log).map(|bytes| bytes + ROW_BYTES).sum();
                state + record.outcomes.len() + outbox + derived
            }
            WritePayload::Inbox(row) => row.call.len(),
            WritePayload::Done(done) => {
                done.dead_letter.as_ref().map_or(64, |dead| dead.payload.len())
            }
            WritePayload::Broadcast(change) => match &change.step {
                BroadcastStep::Record { item, .. } => item.len(),
                BroadcastStep::Advance { .. } | BroadcastStep::Done => 64,
            },
            WritePayload::Restarted | WritePayload::Barrier(_) => 0,
        }
    }
}

fn shard_of(id: &ActorId, number: u32) -> ShardId {
    ShardId { system: Arc::clone(&id.system), actor_type: Arc::clone(&id.actor_type), number }
}
