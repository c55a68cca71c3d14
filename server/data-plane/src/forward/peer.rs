//! The forwarding stream to one peer, which sends calls and receives their outcomes.
//!
//! There is one task per peer. Waiting calls are batched into one message, up to a size limit, and the peer's credits
//! limit the calls in flight. The task keeps each call until its outcome arrives. If the stream breaks, the calls in
//! flight are resent with the same request ids. If the cluster view names another owner, waiting calls return to the
//! forwarder.

mod messages;

use std::{
    collections::{BTreeMap, VecDeque},
    future::pending,
    time::Duration,
};

use callboard_proto::peer::v1::{ForwardRequest, ForwardResponse, ForwardedReply, ForwardedWindow};
use callboard_types::{CallError, ErrorKind, NodeId, Retry, Tick, limits};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{
    Cancelled, ForwardEvent, PendingForward, cancelled, maybe_run, peers::Client, queue_full,
    too_late, wire,
};
use crate::{
    budget::{Budget, MemoryCategory},
    call::{self, Reply},
    catalog::{Catalog, CatalogReader},
    metrics,
    replies::ReplyBuffer,
};

/// The size in bytes after which no more calls are added to a message.
const MESSAGE_SOFT_BYTES: usize = 256 * 1024;
/// The maximum number of messages from the forwarder per round.
const ROUND_MAX: usize = 64;
/// The minimum interval between scans for expired deadlines, in milliseconds.
const SWEEP_GRAIN_MS: u64 = 10;
/// The timeout for opening a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// The initial and maximum delay before a failed stream is reopened.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

/// A message from the forwarder to a peer's task. When the sender is dropped, the task returns all calls.
#[derive(Debug)]
pub(super) enum ToPeer {
    /// Calls to send.
    Calls(Vec<PendingForward>),
    /// Callers have cancelled or disconnected.
    CallersGone(Cancelled),
    /// The cluster view changed, so some calls may have a new owner.
    ViewChanged,
}

/// A call in flight, and the value that [`PendingForward::sent`] had before this attempt. The entry becomes `None` if
/// the caller stops waiting. It is not removed then, because the call uses a credit until the peer replies.
type Flight = Option<(PendingForward, bool)>;

/// An open stream.
struct PeerStream {
    calls: mpsc::Sender<ForwardRequest>,
    ends: Streaming<ForwardResponse>,
}

/// The task of one peer.
pub(super) struct Peer {
    node: NodeId,
    client: Client,
    catalog: CatalogReader,
    inbox: mpsc::Receiver<ToPeer>,
    forwarder: mpsc::Sender<ForwardEvent>,
    waiting: VecDeque<PendingForward>,
    /// The calls in flight, by id. Ids are never reused within a task, so a cancellation that races with a call's reply
    /// cannot affect a later call.
    flights: BTreeMap<u64, Flight>,
    next_id: u64,
    credits: usize,
    /// True if the peer supports forwarding the messages of streaming actions.
    streams: bool,
    /// Window updates from stream readers, to send with the next message.
    windows: Vec<ForwardedWindow>,
    /// Cancelled calls in flight, to send with the next message.
    cancels: Vec<u64>,
    /// Calls to return to the forwarder.
    to_return: Vec<PendingForward>,
    sweep_at: Tick,
    answers: ReplyBuffer,
    memory: Budget,
    now: Tick,
    failures: u32,
    retired: bool,
}

impl Peer {
    pub(super) fn new(
        node: NodeId,
        client: Client,
        catalog: CatalogReader,
        inbox: mpsc::Receiver<ToPeer>,
        forwarder: mpsc::Sender<ForwardEvent>,
        memory: Budget,
    ) -> Self {
        Self {
            node,
            client,
            catalog,
            inbox,
            forwarder,
            waiting: VecDeque::new(),
            flights: BTreeMap::new(),
            next_id: 1,
            credits: 0,
            streams: false,
            windows: Vec::new(),
            cancels: Vec::new(),
            to_return: Vec::new(),
            sweep_at: Tick::NEVER,
            answers: ReplyBuffer::default(),
            memory,
            now: Tick::now(),
            failures: 0,
            retired: false,
        }
    }

    /// Runs until the forwarder drops its sender, and then returns all calls.
    pub(super) async fn run(mut self) {
        while !self.retired {
            if let Some(link) = self.open().await {
                let reason = self.serve(link).await;
                self.on_stream_closed(&reason);
                self.answers.flush();
                self.return_calls().await;
                self.pause().await;
            }
        }
        self.to_return.extend(self.waiting.drain(..));
        self.return_calls().await;
    }

    // === without a stream ===

    /// Opens a stream once there is a call to send. Returns `None` after a failure and its backoff, or if the task must
    /// stop.
    async fn open(&mut self) -> Option<PeerStream> {
        while self.waiting.is_empty() {
            self.wait_round(pending::<()>()).await;
            if self.retired {
                return None;
            }
        }
        let (calls, requests) = mpsc::channel(1);
        let mut client = self.client.clone();
        let opening = async move {
            let opened = client.forward(ReceiverStream::new(requests));
            let late = |_| Status::unavailable("the peer did not respond in time");
            tokio::time::timeout(OPEN_TIMEOUT, opened).await.map_err(late)?
        };
        let opened = self.wait(opening).await?;
        match opened {
            Ok(response) => Some(PeerStream { calls, ends: response.into_inner() }),
            Err(status) => {
                if self.failures == 0 {
                    tracing::warn!(peer = %self.node, %status, "failed to open a forwarding stream to a peer; retrying");
                }
                self.pause().await;
                None
            }
        }
    }

    /// Waits before the next attempt, with exponential backoff.
    async fn pause(&mut self) {
        let factor = 1_u32 << self.failures.min(8);
        self.failures = self.failures.saturating_add(1);
        let pause = tokio::time::sleep(BACKOFF.0.saturating_mul(factor).min(BACKOFF.1));
        self.wait(pause).await;
    }

    /// Handles inbox messages until `until` completes. Returns `None` if the task must stop first.
    async fn wait<T>(&mut self, until: impl Future<Output = T>) -> Option<T> {
        let mut until = std::pin::pin!(until);
        while !self.retired {
            if let Some(done) = self.wait_round(until.as_mut()).await {
                return Some(done);
            }
        }
        None
    }

    /// Handles one batch of inbox messages, or returns the output of `until` if that completes first.
    async fn wait_round<T>(&mut self, until: impl Future<Output = T>) -> Option<T> {
        let mut round = Vec::new();
        let sweep = tokio::time::sleep(self.sweep_at.duration_after(Tick::now()));
        tokio::select! {
            taken = self.inbox.recv_many(&mut round, ROUND_MAX) => self.retired = taken == 0,
            done = until => return Some(done),
            () = sweep, if self.sweep_at != Tick::NEVER => {}
        }
        self.handle_inbox(&mut round);
        self.answers.flush();
        self.return_calls().await;
        None
    }

    // === with a stream ===

    /// Sends and receives until the stream breaks or the task must stop.
    async fn serve(&mut self, link: PeerStream) -> Status {
        let PeerStream { calls, mut ends } = link;
        // Use a new channel of window updates for each stream. A restarted peer reuses turn ids, so an update from an
        // old stream could reach the wrong turn.
        let (read, mut windows) = mpsc::channel(limits::FORWARDS_IN_FLIGHT_MAX);
        let mut round = Vec::new();
        loop {
            let sendable = self.is_sendable();
            let sweep = tokio::time::sleep(self.sweep_at.duration_after(Tick::now()));
            tokio::select! {
                taken = self.inbox.recv_many(&mut round, ROUND_MAX) => self.retired = taken == 0,
                message = ends.message() => match message {
                    Ok(Some(message)) => self.on_response(message, &read),
                    Ok(None) => return Status::unavailable("the peer ended the stream"),
                    Err(status) => return status,
                },
                _ = windows.recv_many(&mut self.windows, ROUND_MAX) => {}
                free = calls.reserve(), if sendable => if free.is_err() {
                    return Status::unavailable("the connection broke");
                },
                () = sweep, if self.sweep_at != Tick::NEVER => {}
            }
            while round.len() < ROUND_MAX
                && let Ok(more) = self.inbox.try_recv()
            {
                round.push(more);
            }
            self.handle_inbox(&mut round);
            if self.is_sendable()
                && let Ok(permit) = calls.try_reserve()
            {
                permit.send(self.message());
            }
            self.answers.flush();
            self.return_calls().await;
            if self.retired {
                return Status::unavailable("the peer left");
            }
        }
    }

    fn is_sendable(&self) -> bool {
        let has_credit = self.flights.len() < self.credits;
        !self.cancels.is_empty()
            || !self.windows.is_empty()
            || (has_credit && !self.waiting.is_empty())
    }

    /// Builds the next message from the waiting calls, cancellations and window updates.
    fn message(&mut self) -> ForwardRequest {
        let version = self.catalog.load().view.version;
        let mut message = ForwardRequest {
            calls: Vec::new(),
            cancelled: std::mem::take(&mut self.cancels),
            windows: std::mem::take(&mut self.windows),
        };
        let mut bytes = 0;
        while bytes < MESSAGE_SOFT_BYTES && self.flights.len() < self.credits {
            let Some(mut pending) = self.waiting.pop_front() else {
                break;
            };
            if pending.routed.call.deadline <= self.now {
                pending.refuse(&mut self.answers, too_late);
                continue;
            }
            if !self.streams && pending.routed.call.reply_to.message_sink().is_some() {
                pending.refuse(&mut self.answers, messages::too_old);
                continue;
            }
            let id = self.next_id;
            self.next_id += 1;
            let call = wire::call(&pending, id, self.now, version);
            bytes += wire::size(&call);
            message.calls.push(call);
            let sent_before = std::mem::replace(&mut pending.sent, true);
            self.flights.insert(id, Some((pending, sent_before)));
        }
        metrics::forwarded(message.calls.len());
        message
    }

    fn on_response(&mut self, message: ForwardResponse, read: &mpsc::Sender<ForwardedWindow>) {
        self.now = Tick::now();
        if !message.replies.is_empty() {
            self.failures = 0;
        }
        if message.credits > 0 {
            self.credits = (message.credits as usize).min(limits::FORWARDS_IN_FLIGHT_MAX);
            self.streams = message.streams;
        }
        for yielded in message.messages {
            self.on_yielded(yielded, read);
        }
        for end in message.replies {
            self.on_reply(end);
        }
    }

    /// Passes the owner's reply to the caller, or returns the call to the forwarding queue if it must be sent again.
    fn on_reply(&mut self, reply: ForwardedReply) {
        let Some(Some((mut pending, sent_before))) = self.flights.remove(&reply.forward_id) else {
            return;
        };
        if let Some(sink) = pending.routed.call.reply_to.message_sink_mut() {
            sink.complete = reply.messages == Some(sink.sent);
        }
        let rejection = match wire::outcome(reply) {
            None => ErrorKind::NotOwner,
            Some(Err(error)) if should_resend(&pending, &error) => error.kind,
            Some(Err(error)) if !sent_before && self.try_other_instance(&mut pending, &error) => {
                pending.sent = false;
                return self.to_return.push(pending);
            }
            Some(Err(error)) if sent_before && error.retry() == Retry::Safe => {
                // This owner did not run the call, but the previous one may have.
                pending.routed.call.begun = true;
                let error = pending.routed.call.refused_for(error);
                return self.answers.refuse(pending.routed.call.reply_to, error);
            }
            Some(Ok(Reply { next: Some(link), .. })) if pending.follows() => {
                return self.follow(pending, *link);
            }
            Some(mut outcome) => {
                if let Ok(Reply { payload, .. }) = &mut outcome {
                    payload.data = self
                        .memory
                        .hold(MemoryCategory::Replies, std::mem::take(&mut payload.data));
                }
                return self.answers.answer(pending.routed.call.reply_to, outcome);
            }
        };
        // An owner that lost its lease may have run the call. Any other rejection means that this owner did not run it.
        pending.sent = sent_before || rejection == ErrorKind::LeaseLost;
        if rejection == ErrorKind::LeaseLost && pending.is_unsafe_to_resend() {
            return pending.refuse(&mut self.answers, maybe_run);
        }
        pending.on_rejected(self.now);
        if rejection == ErrorKind::DescriptorChanged {
            // Wait for newer descriptors, or the call would be rejected again.
            pending.refreshed = true;
            pending.not_before = Tick::NEVER;
        }
        metrics::redirected();
        self.to_return.push(pending);
    }

    /// Moves the call to another instance of its pool if its instance is full. Returns true if it did.
    fn try_other_instance(&self, pending: &mut PendingForward, error: &CallError) -> bool {
        let full = error.kind == ErrorKind::MailboxFull && error.from_actor.is_none();
        full && pending.routed.move_to_other_instance(self.catalog.load().view.node)
    }

    /// Handles a reply that points to another actor after a pipe or forward. The call returns to the forwarder, which
    /// sends it to that actor's owner to fetch the final reply.
    fn follow(&mut self, mut pending: PendingForward, link: call::Link) {
        let catalog = self.catalog.load_full();
        match pending.follow(&catalog, link) {
            Ok(()) => self.to_return.push(pending),
            Err(error) => self.answers.refuse(pending.routed.call.reply_to, error),
        }
    }

    /// Returns all calls to the forwarder after the stream has ended. The calls that were in flight come first, in
    /// their original order.
    ///
    /// The peer may already have run the calls in flight. Resending is safe for durable actors, which deduplicate
    /// calls. A call that can change a non-durable actor fails with `OutcomeUnknown` instead.
    fn on_stream_closed(&mut self, why: &Status) {
        self.credits = 0;
        self.cancels.clear();
        self.windows.clear();
        let flights = std::mem::take(&mut self.flights);
        let mut lost: Vec<PendingForward> =
            flights.into_values().flatten().map(|(pending, _)| pending).collect();
        for mut pending in lost.extract_if(.., |pending| pending.is_unsafe_to_resend()) {
            pending.refuse(&mut self.answers, maybe_run);
        }
        tracing::debug!(peer = %self.node, %why, calls = lost.len(), "forwarding stream to a peer ended");
        metrics::resent(lost.len());
        // The owner may have changed, so the forwarder routes the calls again.
        self.to_return.extend(lost);
        self.to_return.extend(self.waiting.drain(..));
    }

    // === inbox ===

    fn handle_inbox(&mut self, round: &mut Vec<ToPeer>) {
        self.now = Tick::now();
        for message in round.drain(..) {
            match message {
                ToPeer::Calls(forwards) => {
                    forwards.into_iter().for_each(|pending| self.take(pending));
                }
                ToPeer::CallersGone(unwanted) => self.drop_unwanted(&unwanted),
                ToPeer::ViewChanged => {
                    let catalog = self.catalog.load_full();
                    for pending in std::mem::take(&mut self.waiting) {
                        if self.owns(&catalog, &pending) {
                            self.waiting.push_back(pending);
                        } else {
                            self.to_return.push(pending);
                        }
                    }
                }
            }
        }
        if self.sweep_at <= self.now {
            self.sweep();
        }
    }

    fn take(&mut self, mut pending: PendingForward) {
        if self.waiting.len() + self.flights.len() >= limits::FORWARDS_PER_PEER_MAX {
            return pending.refuse(&mut self.answers, queue_full);
        }
        // The delay applied only to the owner that rejected the call.
        pending.not_before = Tick(0);
        let due = pending.routed.call.deadline.max(self.now.plus_millis(SWEEP_GRAIN_MS));
        self.sweep_at = self.sweep_at.min(due);
        self.waiting.push_back(pending);
    }

    fn owns(&self, catalog: &Catalog, pending: &PendingForward) -> bool {
        let view = &pending.routed.actor_type.view;
        let shard = pending.routed.shard as usize;
        let newest = catalog.type_of(&view.system, &view.name);
        let owner = newest.and_then(|newest| newest.view.shards.get(shard));
        owner.is_some_and(|owner| owner.node == self.node && view.shards.get(shard) == Some(owner))
    }

    /// Fails the calls whose deadline has passed. Calls in flight get a short grace period, because a live owner
    /// replies by the deadline.
    fn sweep(&mut self) {
        let now = self.now;
        let mut next = Tick::NEVER;
        let mut is_late = |pending: &PendingForward, grace: u64| {
            let due = pending.routed.call.deadline.plus_millis(grace);
            if due > now {
                next = next.min(due);
            }
            due <= now
        };
        let answers = &mut self.answers;
        self.waiting.retain_mut(|pending| {
            let late = is_late(pending, 0);
            if late {
                pending.refuse(answers, too_late);
            }
            !late
        });
        for (id, flight) in &mut self.flights {
            if let Some((pending, _)) = flight
                && is_late(pending, SWEEP_GRAIN_MS)
            {
                pending.refuse(answers, too_late);
                *flight = None;
                self.cancels.push(*id);
            }
        }
        let soonest = now.plus_millis(SWEEP_GRAIN_MS);
        self.sweep_at = if next == Tick::NEVER { next } else { next.max(soonest) };
    }

    fn drop_unwanted(&mut self, unwanted: &Cancelled) {
        let answers = &mut self.answers;
        let gone = |pending: &PendingForward| pending.routed.call.reply_to.is_gone(unwanted);
        self.waiting.retain_mut(|pending| {
            let is_gone = gone(pending);
            if is_gone {
                pending.refuse(answers, cancelled);
            }
            !is_gone
        });
        for (id, flight) in &mut self.flights {
            if let Some((pending, _)) = flight
                && gone(pending)
            {
                pending.refuse(answers, cancelled);
                *flight = None;
                self.cancels.push(*id);
            }
        }
    }

    /// Sends the calls that need rerouting back to the forwarder.
    async fn return_calls(&mut self) {
        if !self.to_return.is_empty() {
            let back = std::mem::take(&mut self.to_return);
            // This cannot deadlock: the forwarder outlives its peer tasks and never waits for them.
            let _ = self.forwarder.send(ForwardEvent::Returned(back)).await;
        }
    }
}

/// Returns true if a call that the peer rejected with this error should be resent.
///
/// A call is resent if the peer is not the owner, is stopping or has lost its lease. A call that was converted from
/// JSON is also resent if the peer has different descriptors, but only once.
fn should_resend(pending: &PendingForward, error: &CallError) -> bool {
    if error.from_actor.is_some() {
        return false;
    }
    match error.kind {
        ErrorKind::NotOwner | ErrorKind::ShuttingDown | ErrorKind::LeaseLost => true,
        ErrorKind::DescriptorChanged => pending.routed.call.from_json && !pending.refreshed,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
