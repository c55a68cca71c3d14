//! Tracks the writes of broadcast rows that the commit writer has not completed yet.

use std::collections::HashMap;

use callboard_statestore::{BroadcastChange, BroadcastStep};
use callboard_types::Epoch;

use crate::{catalog::TypeShard, store::WriteJob, worker::context::Context};

/// The purpose of a pending write.
#[derive(Debug)]
pub(super) enum Write {
    /// Records the message `id` for the recorder's pending request with the index `request`.
    Record { shard: TypeShard, epoch: Epoch, request: usize, id: String },
    /// Stores the progress of a scan.
    Progress(Progress),
}

#[derive(Debug)]
pub(super) struct Progress {
    /// The number of the shard's scanner.
    pub(super) scanner: u64,
    /// The scanner's number for this scan.
    pub(super) scan: u64,
    /// The message id, if this write completes the scan.
    pub(super) completed: Option<String>,
}

/// The pending writes, by ticket.
#[derive(Debug, Default)]
pub(super) struct Writes {
    pending: HashMap<u64, Write>,
    last_ticket: u64,
}

impl Writes {
    /// Queues a change to the row of the message `id`.
    pub(super) fn submit(
        &mut self,
        cx: &mut Context,
        shard: TypeShard,
        (id, step): (String, BroadcastStep),
        write: Write,
    ) {
        let epoch = cx.shards.epoch(shard);
        let Some(shard) = cx.shards.id(shard) else { return };
        self.last_ticket += 1;
        self.pending.insert(self.last_ticket, write);
        let change = BroadcastChange { shard, epoch, id, step };
        cx.out.write(WriteJob::broadcast(self.last_ticket, change));
    }

    pub(super) fn take(&mut self, ticket: u64) -> Option<Write> {
        self.pending.remove(&ticket)
    }
}
