//! The inputs and effects of the delivery machine.

use callboard_types::{ActorId, CallError, Epoch, Millis, Tick};

#[cfg(doc)]
use super::Deliveries;
use crate::{
    catalog::TypeShard,
    deliveries::{Item, confirm::Confirmation, dead_letter::Origin},
};

/// The current time for one step of the state machine.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The monotonic clock.
    pub tick: Tick,
    /// The wall clock.
    pub wall: Millis,
    /// The test clock's offset in milliseconds, which both clocks include.
    pub offset_ms: u64,
}

impl Now {
    /// Returns the wall clock without the test clock's offset. Creation times of calls are real times.
    pub(super) fn real_wall(self) -> Millis {
        self.wall.real(self.offset_ms)
    }
}

/// An outbox row that was read from the store.
#[derive(Debug)]
pub struct StoredRow {
    /// The source's key.
    pub key: String,
    /// The row's sequence number in its shard.
    pub sequence: u64,
    /// When the row is due.
    pub due_at: Millis,
    /// The encoded item.
    pub item: bytes::Bytes,
}

/// One page of a scan of a shard's due outbox rows.
#[derive(Debug, Default)]
pub struct Page {
    /// The number of the scan that requested the page.
    pub number: u64,
    /// Rows in order of (due time, sequence).
    pub rows: Vec<StoredRow>,
    /// True if more pages may follow.
    pub more: bool,
    /// The due time of the earliest row that is not due yet. Only meaningful on the last page.
    pub next_due: Option<Millis>,
}

/// An operation that the worker must execute for the delivery machine.
#[derive(Debug)]
pub enum Effect {
    /// Start the attempt that [`Deliveries::attempt`] describes, and pass its result to [`Deliveries::on_result`].
    Send {
        /// The id of the attempt.
        ticket: u64,
    },
    /// Read a page of a shard's due rows, and pass it to [`Deliveries::read`].
    Read {
        /// The shard.
        place: TypeShard,
        /// The number of the scan.
        number: u64,
        /// Read rows after this (due time, sequence number).
        after: (Millis, u64),
        /// Read rows that are due at or before this time.
        until: Millis,
    },
    /// Delete a completed row, and pass the commit result to [`Deliveries::on_row_deleted`].
    DeleteRow {
        /// The id of the deletion.
        ticket: u64,
        /// The shard.
        place: TypeShard,
        /// The epoch.
        epoch: Epoch,
        /// The row's sequence number in its shard.
        sequence: u64,
        /// The dead letter to insert, if the delivery was abandoned.
        dead: Option<Box<FailedDelivery>>,
    },
    /// Notify the target that a delivery's row was deleted. If this worker serves the target, remove the target's
    /// delivery marker directly. Otherwise call [`Deliveries::batch_confirmation`].
    Confirm {
        /// The target.
        target: ActorId,
        /// The delivery.
        confirmed: Confirmation,
    },
    /// Send a batch of confirmations to a target that this worker does not serve.
    SendConfirmations {
        /// The target.
        target: ActorId,
        /// The deliveries.
        confirmed: Vec<Confirmation>,
    },
    /// Report that an output without an outbox row was abandoned.
    Lost {
        /// The actor that produced the output.
        source: ActorId,
        /// The output's id.
        id: String,
        /// The reason why it was abandoned.
        error: CallError,
    },
}

/// An abandoned delivery or accepted call that must become a dead letter.
#[derive(Debug)]
pub struct FailedDelivery {
    /// The sending actor, or the called actor if the call came from a client.
    pub source: ActorId,
    /// The encoded item.
    pub item: bytes::Bytes,
    /// When the item was due.
    pub due_at: Millis,
    /// The reason why the item was abandoned.
    pub error: CallError,
    /// The number of attempts.
    pub attempts: u32,
    /// The origin of the item.
    pub origin: Origin,
}

/// The data for one delivery attempt.
#[derive(Debug)]
pub struct Attempt<'a> {
    /// The sending actor.
    pub source: ActorId,
    /// The call or message to deliver.
    pub item: &'a Item,
    /// The creation time to send with the attempt.
    pub created_at: Millis,
    /// The number of earlier failures of the action.
    pub tries: u32,
    /// See [`Call::after`](crate::call::Call::after).
    pub after: u64,
    /// See [`Call::sequence`](crate::call::Call::sequence).
    pub sequence: u64,
    /// True if the item is the head of a queue that could use a window. See [`Deliveries::allow_window`].
    pub wants_window: bool,
}
