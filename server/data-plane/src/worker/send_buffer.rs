//! Collects a worker's output during a round, so that it is sent in batches at the end of the round.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use callboard_proto::host::v1::{CancelTurn, NodeFrame, TurnWindow, node_frame::Frame};
use callboard_types::SessionId;

use super::errors::lease_lost;
use crate::{
    call::{Outcome, ReplyTo, ScanTicket},
    forward::ForwardQueue,
    metrics,
    replies::ReplyBuffer,
    session::SessionLink,
    store::{ReadJob, ReadQueue, WriteJob, WriteQueue},
    workers::RoutedCall,
};

/// Replies, frames, store jobs and calls that have not been sent yet.
#[derive(Debug)]
pub(super) struct SendBuffer {
    /// Calls to this worker's own actors. They are admitted before the round ends.
    pub(super) local_calls: VecDeque<RoutedCall>,
    /// Results of the calls that this worker's broadcast scans made.
    pub(super) scan_results: VecDeque<(ScanTicket, Outcome)>,
    worker: usize,
    replies: ReplyBuffer,
    forwards: ForwardQueue,
    unsent_forwards: Vec<RoutedCall>,
    /// Cancelled calls to report to the forwarding queue. `None` if no caller has disconnected.
    cancelled: Option<HashSet<(u64, u64)>>,
    writes: WriteQueue,
    /// Jobs for which the commit writer has no capacity. The queue is bounded, because no turns are dispatched while
    /// the writer is full.
    unsent_writes: VecDeque<WriteJob>,
    reads: ReadQueue,
    unsent_reads: Vec<ReadJob>,
}

impl SendBuffer {
    pub(super) fn new(
        worker: usize,
        writes: WriteQueue,
        reads: ReadQueue,
        forwards: ForwardQueue,
    ) -> Self {
        Self {
            local_calls: VecDeque::new(),
            scan_results: VecDeque::new(),
            worker,
            replies: ReplyBuffer::default(),
            forwards,
            unsent_forwards: Vec::new(),
            cancelled: None,
            writes,
            unsent_writes: VecDeque::new(),
            reads,
            unsent_reads: Vec::new(),
        }
    }

    /// Queues the outcome of a call for its caller.
    pub(super) fn reply(&mut self, to: ReplyTo, outcome: Outcome) {
        match to {
            ReplyTo::Scan(Some(ticket)) => self.scan_results.push_back((*ticket, outcome)),
            to => self.replies.answer(to, outcome),
        }
    }

    /// Queues a frame for a host session.
    pub(super) fn frame(&mut self, link: &Arc<SessionLink>, frame: NodeFrame) {
        self.replies.frame(link, frame);
    }

    /// Registers a session, so that frames can be addressed by its id.
    pub(super) fn add_session(&mut self, link: &Arc<SessionLink>) {
        self.replies.register_session(link);
    }

    pub(super) fn remove_session(&mut self, session: SessionId) {
        self.replies.remove_session(session);
    }

    pub(super) fn frame_by_id(&mut self, session: SessionId, frame: Frame) {
        self.replies.frame_by_id(session, NodeFrame { frame: Some(frame) });
    }

    pub(super) fn cancel_turn(&mut self, session: SessionId, turn_id: u64) {
        let frame = Frame::Cancel(CancelTurn { turn_id });
        self.frame_by_id(session, frame);
    }

    pub(super) fn widen_window(&mut self, session: SessionId, turn_id: u64, bytes: u32) {
        let frame = Frame::Window(TurnWindow { turn_id, bytes });
        self.frame_by_id(session, frame);
    }

    /// Queues a call of a local caller for the forwarding queue, because another node owns its shard.
    pub(super) fn forward(&mut self, routed: RoutedCall) {
        self.unsent_forwards.push(routed);
    }

    /// Notifies the forwarding queue that callers have disconnected or cancelled these calls, given as (sink, stream id).
    /// The notification follows the calls that are already on their way to that queue.
    pub(super) fn forward_cancellations(&mut self, cancelled: HashSet<(u64, u64)>) {
        self.cancelled.get_or_insert_default().extend(cancelled);
    }

    pub(super) fn write(&mut self, job: WriteJob) {
        self.unsent_writes.push_back(job);
    }

    pub(super) fn read(&mut self, job: ReadJob) {
        self.unsent_reads.push(job);
    }

    /// Returns true if the commit writer is so far behind that no more turns should be dispatched.
    pub(super) fn writer_is_full(&self) -> bool {
        self.writes.is_full(self.unsent_writes.len())
    }

    /// Returns the duration of the faster recent commits.
    pub(super) fn commit_micros(&self) -> u64 {
        self.writes.commit_micros()
    }

    /// Returns true if any node has a live query, so that commits must list their topics.
    pub(super) fn wants_topics(&self) -> bool {
        self.writes.hints().has_listeners()
    }

    /// Returns true while commits are failing.
    pub(super) fn store_is_down(&self) -> bool {
        self.writes.is_down()
    }

    /// Returns the reason why commits are failing.
    pub(super) fn store_failure(&self) -> String {
        self.writes.cause().to_string()
    }

    /// Returns true if all store jobs have been sent.
    pub(super) fn is_idle(&self) -> bool {
        self.unsent_writes.is_empty() && self.unsent_reads.is_empty()
    }

    pub(super) fn retry_writes(&mut self) {
        self.writes.send(self.worker, &mut self.unsent_writes);
    }

    pub(super) fn has_replies(&self) -> bool {
        self.replies.has_outcomes()
    }

    /// Replaces each buffered reply that is not backed by a commit with a `LeaseLost` error.
    pub(super) fn withhold_uncommitted_replies(&mut self) {
        metrics::answers_withheld(self.replies.withhold(&lease_lost()));
    }

    /// Sends everything. The caller must have checked the lease immediately before.
    pub(super) fn flush(&mut self) {
        self.replies.flush();
        if !self.unsent_forwards.is_empty() {
            self.forwards.send(std::mem::take(&mut self.unsent_forwards));
        }
        if let Some(cancelled) = self.cancelled.take() {
            self.forwards.callers_gone(&cancelled);
        }
        if !self.unsent_writes.is_empty() {
            self.retry_writes();
        }
        if !self.unsent_reads.is_empty() {
            self.reads.send(self.worker, &mut self.unsent_reads);
        }
    }
}
