//! The records that a store reads and writes. The data plane defines the encoded parts (outcomes, spill packs, inbox
//! records and tags); a store treats them as opaque bytes.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use callboard_types::{ActorId, Epoch, Millis, NodeId, Revision, ShardId};

use crate::{CallLog, IndexChange, LogChange, LogEntry};

/// An actor's state as its host encoded it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateBlob {
    /// The media type of `data`.
    pub content_type: String,
    /// The full name of the protobuf message in `data`, or empty if `data` is not protobuf.
    pub type_url: String,
    /// The encoded state.
    pub data: Bytes,
}

/// The row of an actor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActorRecord {
    /// How many turns the actor has had.
    pub revision: Revision,
    /// The actor's state, or `None` if no turn has set one.
    pub state: Option<StateBlob>,
    /// The encoded tags, followed by the times of the actor's creation and last change. Empty if there is neither.
    pub tags: Bytes,
    /// The actor's most recent outcomes, encoded.
    pub outcomes: Bytes,
    /// The latest call creation time among the spilled outcomes, or 0 if none were spilled.
    pub spilled_until: Millis,
    /// When the row was last written.
    pub updated_at: Millis,
    /// True for a deleted actor: the row keeps its revision and outcomes, and is not listed.
    pub deleted: bool,
}

/// A group of one actor's older outcomes that were moved ("spilled") out of its row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpillPack {
    /// The creation time of the oldest call in the pack.
    pub from: Millis,
    /// The creation time of the newest call in the pack.
    pub until: Millis,
    /// The outcomes, encoded.
    pub data: Bytes,
}

/// The combined result of one actor's turns that are committed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActorCommit {
    /// The actor's id.
    pub id: ActorId,
    /// The actor's shard number. It never changes while the actor has a row.
    pub shard: u32,
    /// The epoch under which the turns ran.
    pub epoch: Epoch,
    /// The revision that the stored row must have, or zero if the row must not exist.
    pub previous: Revision,
    /// The actor's row after the last turn.
    pub record: ActorRecord,
    /// The outcomes that this commit moves out of the row.
    pub spill: Vec<SpillPack>,
    /// The sequence numbers of the inbox calls that these turns completed.
    pub inbox_done: Vec<u64>,
    /// The side effects of these turns, in order.
    pub outbox: Vec<OutboxInsert>,
    /// Dead letters for the accepted calls that failed permanently in these turns.
    pub dead_letters: Vec<DeadLetterRow>,
    /// The past states to store, oldest first. Empty unless the type keeps history.
    pub history: Vec<HistoryInsert>,
    /// The cutoff for deleting past states. Deleting the actor deletes all of them.
    pub history_cutoff: Option<HistoryCutoff>,
    /// The changes to the actor's index entries. If several name the same entry, the last one applies.
    pub index: Vec<IndexChange>,
    /// The entries to append to the actor's log, oldest first.
    pub log: Vec<LogEntry>,
    /// The log positions to delete. Earlier commits must have deleted all lower positions.
    pub log_trim: Range<u64>,
    /// The changes to the actor's call history.
    pub calls: Option<Box<CallLog>>,
}

impl ActorCommit {
    /// Creates a commit that writes only the actor's row.
    #[must_use]
    pub fn new(
        id: ActorId,
        shard: u32,
        epoch: Epoch,
        previous: Revision,
        record: ActorRecord,
    ) -> Self {
        Self {
            id,
            shard,
            epoch,
            previous,
            record,
            spill: Vec::new(),
            inbox_done: Vec::new(),
            outbox: Vec::new(),
            dead_letters: Vec::new(),
            history: Vec::new(),
            history_cutoff: None,
            index: Vec::new(),
            log: Vec::new(),
            log_trim: 0..0,
            calls: None,
        }
    }

    /// Returns the changes to the actor's log, and to its call history if there are any.
    pub fn log_changes(&self) -> impl Iterator<Item = LogChange<'_>> {
        let own = LogChange { id: &self.id, entries: &self.log, trim: &self.log_trim };
        let calls = self.calls.iter();
        let calls = calls.map(|it| LogChange { id: &it.id, entries: &it.entries, trim: &it.trim });
        [own].into_iter().chain(calls)
    }

    /// Returns the past states to store. Returns none for a deleted actor, and skips those that this commit's cutoff
    /// deletes.
    pub fn kept_history(&self) -> impl Iterator<Item = &HistoryInsert> {
        let forgotten = |past: &&HistoryInsert| {
            self.record.deleted || self.history_cutoff.is_some_and(|forget| forget.covers(past))
        };
        self.history.iter().filter(move |past| !forgotten(past))
    }
}

/// A side effect of a committed turn: an effect, a broadcast, or the next call of a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutboxInsert {
    /// The row's sequence number within the shard. A number is never reused while its row exists.
    pub sequence: u64,
    /// The due time, or 0 for immediately.
    pub due_at: Millis,
    /// The encoded side effect.
    pub item: Bytes,
}

/// A stored side effect that has not been delivered yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutboxRow {
    /// The key of the actor that triggered the side effect.
    pub key: String,
    /// The row's sequence number within the shard.
    pub sequence: u64,
    /// The due time, or 0 for immediately.
    pub due_at: Millis,
    /// The encoded side effect.
    pub item: Bytes,
}

/// The completion of an outbox row that was delivered or has failed permanently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutboxDone {
    /// The shard of the actor that triggered the side effect.
    pub shard: ShardId,
    /// The epoch under which the shard is owned.
    pub epoch: Epoch,
    /// The row's sequence number.
    pub sequence: u64,
    /// The dead letter to insert if delivery failed permanently. It is inserted even if the outbox row no longer
    /// exists. An existing dead letter with the same id is left unchanged.
    pub dead_letter: Option<DeadLetterRow>,
}

/// An outbox row that could not be delivered, or an accepted call that failed permanently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterRow {
    /// A unique id. Ids sort by the time of failure.
    pub id: String,
    /// The actor that triggered the delivery. For an external call, the actor that was called.
    pub source: ActorId,
    /// The encoded call and the reason for its failure.
    pub payload: Bytes,
    /// The time of the final failure.
    pub died_at: Millis,
}

/// A past state to store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryInsert {
    /// The actor's revision at this state.
    pub revision: Revision,
    /// The time at which the host's result for the turn was applied.
    pub at: Millis,
    /// The state; `None` if there was none.
    pub state: Option<StateBlob>,
    /// The tags, encoded.
    pub tags: Bytes,
}

/// Selects the past states that a commit deletes. A state is deleted if it matches either field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryCutoff {
    /// The lowest revision to keep. States with a lower revision are deleted.
    pub below: Revision,
    /// The earliest timestamp to keep. Older states are deleted.
    pub before: Millis,
}

impl HistoryCutoff {
    /// Returns true if this cutoff deletes the given past state.
    #[must_use]
    pub fn covers(&self, past: &HistoryInsert) -> bool {
        past.revision < self.below || past.at < self.before
    }
}

/// A stored past state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRow {
    /// The actor's revision at this state.
    pub revision: Revision,
    /// The time at which the host's result for the turn was applied.
    pub at: Millis,
    /// Size of the state in bytes.
    pub state_bytes: u64,
    /// The state, or `None` if there was none or the query was [`HistoryAt::Below`].
    pub state: Option<StateBlob>,
    /// The encoded tags, or empty if the query was [`HistoryAt::Below`].
    pub tags: Bytes,
}

/// A query for past states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryAt {
    /// All entries below this revision, newest first, without their states and tags.
    Below(Revision),
    /// The entry with this revision.
    Revision(Revision),
    /// The newest entry at or before this time. Ties go to the highest revision.
    Time(Millis),
}

/// An update to a shard's progress in delivering a message to its subscribers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BroadcastChange {
    /// The shard.
    pub shard: ShardId,
    /// The epoch under which the shard is owned.
    pub epoch: Epoch,
    /// The message's id, unique within the shard.
    pub id: String,
    /// The update to apply.
    pub step: BroadcastStep,
}

/// A step in delivering a message to a shard's subscribers. `Advance` and `Done` have no effect on a message that is
/// complete or unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BroadcastStep {
    /// Records a new message. Has no effect if the id is already recorded, even if that delivery is complete.
    Record {
        /// The message's position in the shard's delivery order.
        sequence: u64,
        /// The time at which the message arrived.
        at: Millis,
        /// The message, encoded.
        item: Bytes,
    },
    /// Moves the delivery cursor forward.
    Advance {
        /// The key of the last subscriber that has received the message.
        cursor: String,
    },
    /// Marks the message as delivered to every subscriber. Its id is kept for deduplication until
    /// [`expire`](crate::StateStore::expire) deletes it. That happens once every low-water mark is more than
    /// [`DELIVERED_WINDOW_MS`](callboard_types::limits::DELIVERED_WINDOW_MS) past the message's arrival.
    Done,
}

/// A message that a shard is still delivering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BroadcastRow {
    /// The message's id, unique within the shard.
    pub id: String,
    /// The message's position in the shard's delivery order.
    pub sequence: u64,
    /// The key of the last subscriber that has received the message. Initially empty.
    pub cursor: String,
    /// The message, encoded.
    pub item: Bytes,
}

/// An accepted asynchronous call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboxInsert {
    /// The target actor.
    pub id: ActorId,
    /// The target's shard number.
    pub shard: u32,
    /// The epoch under which the call was accepted.
    pub epoch: Epoch,
    /// The call's sequence number in the shard's inbox.
    pub sequence: u64,
    /// The call, encoded.
    pub call: Bytes,
}

/// A stored accepted call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboxRow {
    /// The target actor.
    pub id: ActorId,
    /// The call's sequence number in the shard's inbox.
    pub sequence: u64,
    /// The call, encoded.
    pub call: Bytes,
}

/// The metadata of an accepted call, without its contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboxEntry {
    /// The call's sequence number in the shard's inbox.
    pub sequence: u64,
    /// The target actor's key.
    pub key: String,
    /// The size of the encoded call.
    pub bytes: u64,
}

/// The writes of one transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitBatch {
    /// Actor commits, at most one per actor.
    pub actors: Vec<ActorCommit>,
    /// Newly accepted calls.
    pub inbox: Vec<InboxInsert>,
    /// Completed outbox rows.
    pub outbox_done: Vec<OutboxDone>,
    /// Delivery progress of channel messages.
    pub broadcasts: Vec<BroadcastChange>,
}

impl CommitBatch {
    /// Returns the number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.actors.len() + self.inbox.len() + self.outbox_done.len() + self.broadcasts.len()
    }

    /// Returns true if the batch has no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the shard and epoch that each item requires, in the same order as the commit results.
    pub fn fences(&self) -> impl Iterator<Item = (ShardId, Epoch)> {
        let shard_id = |id: &ActorId, number| ShardId {
            system: Arc::clone(&id.system),
            actor_type: Arc::clone(&id.actor_type),
            number,
        };
        let actors =
            self.actors.iter().map(move |item| (shard_id(&item.id, item.shard), item.epoch));
        let inbox = self.inbox.iter().map(move |item| (shard_id(&item.id, item.shard), item.epoch));
        let outbox = self.outbox_done.iter().map(|item| (item.shard.clone(), item.epoch));
        let broadcasts = self.broadcasts.iter().map(|item| (item.shard.clone(), item.epoch));
        actors.chain(inbox).chain(outbox).chain(broadcasts)
    }
}

/// The result of committing one item of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitResult {
    /// The item is durable.
    Committed,
    /// The shard's fence row holds another epoch: this node no longer owns the shard. Nothing of the item was written.
    FenceLost {
        /// The epoch in the row; zero if there is none.
        stored: Epoch,
    },
    /// The stored row does not have the expected revision. Nothing of the item was written.
    RevisionMismatch {
        /// The revision in the row; zero if there is none.
        stored: Revision,
    },
    /// The store cannot write this item, even in a batch of its own. Only the commit writer produces this variant. The
    /// store itself fails the whole batch with [`Error::Rejected`](crate::Error::Rejected), and the writer finds the
    /// item by retrying the batch in parts.
    Rejected,
}

/// A shard and the epoch in which this node owns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardClaim {
    /// The shard.
    pub shard: ShardId,
    /// The epoch.
    pub epoch: Epoch,
    /// The node that claims the shard. Only one node can hold a given epoch.
    pub node: NodeId,
}

/// One entry of an actor listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActorSummary {
    /// The actor's id.
    pub id: ActorId,
    /// The number of turns that the actor has had.
    pub revision: Revision,
    /// The size of the actor's state in bytes.
    pub state_bytes: u64,
    /// The size of [`ActorRecord::outcomes`] in bytes.
    pub outcomes_bytes: u64,
    /// The time of the last write.
    pub updated_at: Millis,
}
