//! Delivers channel messages to the subscribed actors of a worker's shards.
//!
//! For a subscription of all actors, each shard first records the message in the store. A broadcast scan then calls the
//! shard's actors in key order, one message at a time, and stores its cursor as it goes. When the shard moves, the next
//! owner resumes from that cursor. For a subscription of active actors, the message is delivered at most once and is not
//! recorded.

mod active;
mod recorder;
mod scans;
mod writes;

use callboard_statestore::CommitResult;
use callboard_types::{Epoch, Tick};

use super::{actor_type::ShardStatus, context::Context, executor::Executor};
use crate::{
    activity::Activity,
    catalog::TypeShard,
    workers::{ScanReadResult, WorkerBroadcast},
};
use recorder::Recorder;
use scans::Scans;
use writes::{Write, Writes};

/// The channel messages that a worker is recording or delivering.
#[derive(Debug)]
pub(super) struct Broadcasts {
    recorder: Recorder,
    scans: Scans,
    writes: Writes,
}

impl Broadcasts {
    pub(super) fn new() -> Self {
        Self { recorder: Recorder::default(), scans: Scans::new(), writes: Writes::default() }
    }

    /// Returns the time of the next retry, or [`Tick::NEVER`] if there is none.
    pub(super) fn next_wake(&self, cx: &Context) -> Tick {
        self.scans.next_wake(cx)
    }

    pub(super) fn activity(&self, cx: &Context) -> Activity {
        let unfinished =
            self.scans.is_busy().then(|| "a channel message is being delivered".into());
        Activity { unfinished, next_due: self.next_wake(cx), progress: 0 }
    }

    /// Takes a published message for some of this worker's shards.
    pub(super) fn on_published(&mut self, executor: &mut Executor, published: WorkerBroadcast) {
        let WorkerBroadcast { message, record, push, to } = published;
        active::deliver(&mut executor.cx, &executor.table, &message, &push);
        let Self { recorder, scans, writes } = self;
        recorder.record_all(&mut executor.cx, (scans, writes), &message, record, to);
    }

    /// Resumes the undelivered messages of a claimed shard, and records those that waited for the claim.
    pub(super) fn open(&mut self, cx: &mut Context, shard: TypeShard) {
        self.scans.open(cx, shard);
        self.recorder.on_claimed(cx, (&self.scans, &mut self.writes), shard);
    }

    /// Ends the retry delays of a type, because one of its hosts has connected.
    pub(super) fn retry_now(&mut self, type_id: u32) {
        self.scans.retry_now(type_id);
    }

    /// Forgets a shard that is moving or whose epoch has ended.
    pub(super) fn forget(&mut self, shard: TypeShard) {
        self.scans.forget(shard);
        self.recorder.forget(shard);
    }

    /// Passes rows or keys from the store to the scan that requested them.
    pub(super) fn on_read(&mut self, cx: &Context, read: ScanReadResult) {
        self.scans.on_read(cx, read);
    }

    /// Applies the result of a write. Returns the shard and its stored epoch if the fence was lost.
    pub(super) fn on_written(
        &mut self,
        executor: &mut Executor,
        ticket: u64,
        result: Option<CommitResult>,
    ) -> Option<(TypeShard, Epoch)> {
        let shard = match self.writes.take(ticket)? {
            Write::Record { shard, epoch, request, id } => {
                let durable = result == Some(CommitResult::Committed);
                self.recorder.on_written(request, shard, &id, durable);
                let shards = &executor.cx.shards;
                if shards.epoch(shard) != epoch {
                    return None;
                }
                if durable && shards.status(shard) == ShardStatus::Serving {
                    self.scans.on_recorded(shard, id);
                }
                shard
            }
            Write::Progress(progress) => {
                self.scans.on_progress_written(executor, &mut self.writes, progress, result)?
            }
        };
        match result {
            Some(CommitResult::FenceLost { stored }) => Some((shard, stored)),
            _ => None,
        }
    }

    /// Advances every scan. Returns true if there are local calls to admit in this round.
    pub(super) fn advance(&mut self, executor: &mut Executor) -> bool {
        self.scans.advance(executor, &mut self.writes)
    }
}
