//! The reads that workers request, and the queues that carry them to the store readers.

use std::sync::Arc;

use callboard_statestore::ShardClaim;
use callboard_types::{ActorId, Epoch, Millis, ShardId, TypeView, limits};
use tokio::sync::mpsc;

use crate::{activation::run::LogRequest, priority::Priority, workers::Slot};

/// Batches of jobs, each with the number of its worker.
pub(super) type ReadJobs = mpsc::Receiver<(usize, Vec<ReadJob>)>;

/// A job for a store reader.
#[derive(Debug)]
pub enum ReadJob {
    /// Load an actor's row.
    Load {
        /// The activation.
        slot: Slot,
        /// The actor.
        id: ActorId,
        /// The priority of the call that needs the read.
        priority: Priority,
    },
    /// Look up a spilled outcome.
    LookUp {
        /// The activation.
        slot: Slot,
        /// How often it has reloaded.
        reloads: u16,
        /// The actor.
        id: ActorId,
        /// The call's request id.
        request_id: String,
        /// The call's creation time.
        created_at: Millis,
        /// The priority of the call that needs the read.
        priority: Priority,
    },
    /// Claim shards of a type and read their inboxes.
    Claim {
        /// The type.
        type_id: u32,
        /// The worker's id for the claim, which is returned with the result.
        number: u64,
        /// The shards.
        claims: Vec<ShardClaim>,
    },
    /// Read a shard's accepted calls.
    Inbox(InboxRead),
    /// Read a page of a shard's outbox rows.
    Outbox(OutboxRead),
    /// Read the log of this actor for a workflow's activation.
    Log(Slot, ActorId, Box<LogRequest>),
    /// Count the dead letters of a type.
    CountDeadLetters(Arc<TypeView>),
    /// Read a page for a broadcast scan.
    Scan {
        /// The id of the scanner, which is returned with the result.
        scanner: u64,
        /// The scanner's shard.
        shard: ShardId,
        /// The page to read.
        read: ScanRead,
    },
    /// Raise the low-water mark of shards, then delete the data below it.
    RaiseLowWater {
        /// The shards.
        claims: Vec<ShardClaim>,
        /// The new low-water mark.
        to: Millis,
    },
}

/// A request for a shard's accepted calls.
#[derive(Debug)]
pub struct InboxRead {
    /// The shard, as (type id, number).
    pub place: (u32, u32),
    /// The shard's id in the store.
    pub shard: ShardId,
    /// The epoch in which the shard is served, which is returned with the result.
    pub epoch: Epoch,
    /// Read calls after this sequence number.
    pub after: u64,
    /// The maximum number of calls.
    pub limit: usize,
    /// The approximate size of the calls in bytes, which is returned with the result.
    pub bytes: u64,
}

/// A request for one page of a shard's due outbox rows.
#[derive(Debug)]
pub struct OutboxRead {
    /// The shard, as (type id, number).
    pub place: (u32, u32),
    /// The shard's id in the store.
    pub shard: ShardId,
    /// The number of the outbox scan, which is returned with the result.
    pub number: u64,
    /// Read rows after this (due time, sequence number).
    pub after: (Millis, u64),
    /// Read rows that are due at or before this time.
    pub until: Millis,
}

/// A read for a shard's broadcast scan.
#[derive(Debug)]
pub enum ScanRead {
    /// Read the messages after this sequence number.
    Rows(u64),
    /// Read the actor keys after this one, for the scan with this number.
    Keys(u64, String),
}

/// The readers. Each has its own queue, so that neither a backlog nor slow maintenance delays an interactive call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReaderKind {
    Interactive,
    Background,
    Maintenance,
}

impl ReadJob {
    fn reader(&self) -> ReaderKind {
        match self {
            Self::Load { priority, .. } | Self::LookUp { priority, .. } => match priority {
                Priority::Interactive => ReaderKind::Interactive,
                Priority::Background => ReaderKind::Background,
            },
            Self::Claim { .. } => ReaderKind::Interactive,
            Self::Inbox(_)
            | Self::Outbox(_)
            | Self::Log(..)
            | Self::CountDeadLetters(_)
            | Self::Scan { .. } => ReaderKind::Background,
            Self::RaiseLowWater { .. } => ReaderKind::Maintenance,
        }
    }
}

/// A worker's queue to the store readers.
#[derive(Clone, Debug)]
pub struct ReadQueue {
    /// One sender for each [`ReaderKind`].
    readers: Vec<mpsc::Sender<(usize, Vec<ReadJob>)>>,
}

impl ReadQueue {
    /// Creates the queue and its receivers. Run a [`Reader`](super::Reader) for each receiver.
    #[must_use]
    pub fn new() -> (Self, Vec<ReadJobs>) {
        let channels = (0..=ReaderKind::Maintenance as usize)
            .map(|_| mpsc::channel(limits::WORKER_INBOX_BATCHES));
        let (readers, receivers) = channels.unzip();
        (Self { readers }, receivers)
    }

    /// Submits the jobs whose reader has capacity. The others stay in `jobs` for the worker's next round.
    pub fn send(&self, worker: usize, jobs: &mut Vec<ReadJob>) {
        for (kind, reader) in self.readers.iter().enumerate() {
            let matches = |job: &ReadJob| job.reader() as usize == kind;
            if jobs.iter().any(matches)
                && let Ok(permit) = reader.try_reserve()
            {
                permit.send((worker, jobs.extract_if(.., |job| matches(job)).collect()));
            }
        }
    }
}
