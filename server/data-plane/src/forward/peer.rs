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

use super::{Cancelled, News, Parcel, cancelled, full, maybe_run, peers::Client, too_late, wire};
use crate::{
    answers::Answers,
    budget::{Budget, Part},
    call::{self, Reply},
    catalog::{Catalog, CatalogReader},
    metrics,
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
    Calls(Vec<Parcel>),
    /// Callers have cancelled or disconnected.
    CallersGone(Cancelled),
    /// The cluster view changed, so some calls may have a new owner.
    ViewChanged,
}

/// A call in flight, with the previous value of [`PendingForward::sent`]. `None` if the caller has stopped waiting: the
/// call still uses a credit until the peer replies.
type Flight = Option<(Parcel, bool)>;

/// An open stream.
struct Link {
    calls: mpsc::Sender<ForwardRequest>,
    ends: Streaming<ForwardResponse>,
}

/// The task of one peer.
pub(super) struct Peer {
    node: NodeId,
    client: Client,
    catalog: CatalogReader,
    inbox: mpsc::Receiver<ToPeer>,
    custody: mpsc::Sender<News>,
    waiting: VecDeque<Parcel>,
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
    back: Vec<Parcel>,
    sweep_at: Tick,
    answers: Answers,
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
        custody: mpsc::Sender<News>,
        memory: Budget,
    ) -> Self {
        Self {
            node,
            client,
            catalog,
            inbox,
            custody,
            waiting: VecDeque::new(),
            flights: BTreeMap::new(),
            next_id: 1,
            credits: 0,
            streams: false,
            windows: Vec::new(),
            cancels: Vec::new(),
            back: Vec::new(),
            sweep_at: Tick::NEVER,
            answers: Answers::default(),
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
                let why = self.serve(link).await;
                self.take_back(&why);
                self.answers.flush();
                self.hand_over().await;
                self.pause().await;
            }
        }
        self.back.extend(self.waiting.drain(..));
        self.hand_over().await;
    }

    // === without a stream ===

    /// Opens a stream once there is a call to send. Returns `None` after a failure and its backoff, or if the task must
    /// stop.
    async fn open(&mut self) -> Option<Link> {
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
            Ok(response) => Some(Link { calls, ends: response.into_inner() }),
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
        self.on_news(&mut round);
        self.answers.flush();
        self.hand_over().await;
        None
    }

    // === with a stream ===

    /// Sends and receives until the stream breaks or the task must stop.
    async fn serve(&mut self, link: Link) -> Status {
        let Link { calls, mut ends } = link;
        // The channel lives only as long as the stream, because the peer's next incarnation reuses turn ids.
        let (read, mut windows) = mpsc::channel(limits::FORWARDS_IN_FLIGHT_MAX);
        let mut round = Vec::new();
        loop {
            let sendable = self.is_sendable();
            let sweep = tokio::time::sleep(self.sweep_at.duration_after(Tick::now()));
            tokio::select! {
                taken = self.inbox.recv_many(&mut round, ROUND_MAX) => self.retired = taken == 0,
                message = ends.message() => match message {
                    Ok(Some(message)) => self.on_ends(message, &read),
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
            self.on_news(&mut round);
            if self.is_sendable()
                && let Ok(permit) = calls.try_reserve()
            {
                permit.send(self.message());
            }
            self.answers.flush();
            self.hand_over().await;
            if self.retired {
                return Status::unavailable("the peer left");
            }
        }
    }

    fn is_sendable(&self) -> bool {
        let room = self.flights.len() < self.credits;
        !self.cancels.is_empty() || !self.windows.is_empty() || (room && !self.waiting.is_empty())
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
            let Some(mut parcel) = self.waiting.pop_front() else {
                break;
            };
            if parcel.routed.call.deadline <= self.now {
                parcel.refuse(&mut self.answers, too_late);
                continue;
            }
            if !self.streams && parcel.routed.call.reply_to.outlet().is_some() {
                parcel.refuse(&mut self.answers, messages::too_old);
                continue;
            }
            let id = self.next_id;
            self.next_id += 1;
            let call = wire::call(&parcel, id, self.now, version);
            bytes += wire::size(&call);
            message.calls.push(call);
            let before = std::mem::replace(&mut parcel.sent, true);
            self.flights.insert(id, Some((parcel, before)));
        }
        metrics::forwarded(message.calls.len());
        message
    }

    fn on_ends(&mut self, message: ForwardResponse, read: &mpsc::Sender<ForwardedWindow>) {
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
            self.on_end(end);
        }
    }

    fn on_end(&mut self, end: ForwardedReply) {
        let Some(Some((mut parcel, sent_before))) = self.flights.remove(&end.forward_id) else {
            return;
        };
        if let Some(outlet) = parcel.routed.call.reply_to.outlet_mut() {
            outlet.complete = end.messages == Some(outlet.passed);
        }
        let refused = match wire::outcome(end) {
            None => ErrorKind::NotOwner,
            Some(Err(error)) if comes_back(&parcel, &error) => error.kind,
            Some(Err(error)) if !sent_before && self.moves_on(&mut parcel, &error) => {
                parcel.sent = false;
                return self.back.push(parcel);
            }
            Some(Err(error)) if sent_before && error.retry() == Retry::Safe => {
                // This owner did not run the call, but the previous one may have.
                parcel.routed.call.begun = true;
                let error = parcel.routed.call.refused_for(error);
                return self.answers.refuse(parcel.routed.call.reply_to, error);
            }
            Some(Ok(Reply { next: Some(link), .. })) if parcel.follows() => {
                return self.follow(parcel, *link);
            }
            Some(mut outcome) => {
                if let Ok(Reply { payload, .. }) = &mut outcome {
                    payload.data =
                        self.memory.hold(Part::Replies, std::mem::take(&mut payload.data));
                }
                return self.answers.answer(parcel.routed.call.reply_to, outcome);
            }
        };
        // An owner that lost its lease may have run the call. The other rejections mean that it did not.
        parcel.sent = sent_before || refused == ErrorKind::LeaseLost;
        if refused == ErrorKind::LeaseLost && parcel.is_unguarded() {
            return parcel.refuse(&mut self.answers, maybe_run);
        }
        parcel.come_back(self.now);
        if refused == ErrorKind::DescriptorChanged {
            // Wait for newer descriptors, or the call would be rejected again.
            parcel.refreshed = true;
            parcel.not_before = Tick::NEVER;
        }
        metrics::redirected();
        self.back.push(parcel);
    }

    /// Moves the call to another instance of its pool if its instance is full. Returns true if it did.
    fn moves_on(&self, parcel: &mut Parcel, error: &CallError) -> bool {
        let full = error.kind == ErrorKind::MailboxFull && error.from_actor.is_none();
        full && parcel.routed.move_seat(self.catalog.load().view.node)
    }

    /// Follows the link of a call that was passed on. The forwarder then finds the owner of the linked actor.
    fn follow(&mut self, mut parcel: Parcel, link: call::Link) {
        let catalog = self.catalog.load_full();
        match parcel.follow(&catalog, link) {
            Ok(()) => self.back.push(parcel),
            Err(error) => self.answers.refuse(parcel.routed.call.reply_to, error),
        }
    }

    /// Returns all calls to the forwarder after the stream has ended, with the calls in flight first and in their
    /// original order. The peer may have run them. Stored outcomes deduplicate them for durable actors, and calls that
    /// change other actors fail with `OutcomeUnknown`.
    fn take_back(&mut self, why: &Status) {
        self.credits = 0;
        self.cancels.clear();
        self.windows.clear();
        let flights = std::mem::take(&mut self.flights);
        let mut lost: Vec<Parcel> =
            flights.into_values().flatten().map(|(parcel, _)| parcel).collect();
        for mut parcel in lost.extract_if(.., |parcel| parcel.is_unguarded()) {
            parcel.refuse(&mut self.answers, maybe_run);
        }
        tracing::debug!(peer = %self.node, %why, calls = lost.len(), "forwarding stream to a peer ended");
        metrics::resent(lost.len());
        // The owner may have changed, so the forwarder routes the calls again.
        self.back.extend(lost);
        self.back.extend(self.waiting.drain(..));
    }

    // === inbox ===

    fn on_news(&mut self, round: &mut Vec<ToPeer>) {
        self.now = Tick::now();
        for news in round.drain(..) {
            match news {
                ToPeer::Calls(parcels) => parcels.into_iter().for_each(|parcel| self.take(parcel)),
                ToPeer::CallersGone(unwanted) => self.drop_unwanted(&unwanted),
                ToPeer::ViewChanged => {
                    let catalog = self.catalog.load_full();
                    for parcel in std::mem::take(&mut self.waiting) {
                        if self.owns(&catalog, &parcel) {
                            self.waiting.push_back(parcel);
                        } else {
                            self.back.push(parcel);
                        }
                    }
                }
            }
        }
        if self.sweep_at <= self.now {
            self.sweep();
        }
    }

    fn take(&mut self, mut parcel: Parcel) {
        if self.waiting.len() + self.flights.len() >= limits::FORWARDS_PER_PEER_MAX {
            return parcel.refuse(&mut self.answers, full);
        }
        // The delay applied only to the owner that rejected the call.
        parcel.not_before = Tick(0);
        let due = parcel.routed.call.deadline.max(self.now.plus_millis(SWEEP_GRAIN_MS));
        self.sweep_at = self.sweep_at.min(due);
        self.waiting.push_back(parcel);
    }

    fn owns(&self, catalog: &Catalog, parcel: &Parcel) -> bool {
        let view = &parcel.routed.actor_type.view;
        let shard = parcel.routed.shard as usize;
        let newest = catalog.type_of(&view.system, &view.name);
        let owner = newest.and_then(|newest| newest.view.shards.get(shard));
        owner.is_some_and(|owner| owner.node == self.node && view.shards.get(shard) == Some(owner))
    }

    /// Fails the calls whose deadline has passed. Calls in flight get a short grace period, because a live owner
    /// replies by the deadline.
    fn sweep(&mut self) {
        let (now, mut next) = (self.now, Tick::NEVER);
        let mut is_late = |parcel: &Parcel, grace: u64| {
            let due = parcel.routed.call.deadline.plus_millis(grace);
            if due > now {
                next = next.min(due);
            }
            due <= now
        };
        let answers = &mut self.answers;
        self.waiting.retain_mut(|parcel| {
            let late = is_late(parcel, 0);
            if late {
                parcel.refuse(answers, too_late);
            }
            !late
        });
        for (id, flight) in &mut self.flights {
            if let Some((parcel, _)) = flight
                && is_late(parcel, SWEEP_GRAIN_MS)
            {
                parcel.refuse(answers, too_late);
                *flight = None;
                self.cancels.push(*id);
            }
        }
        let soonest = now.plus_millis(SWEEP_GRAIN_MS);
        self.sweep_at = if next == Tick::NEVER { next } else { next.max(soonest) };
    }

    fn drop_unwanted(&mut self, unwanted: &Cancelled) {
        let answers = &mut self.answers;
        let gone = |parcel: &Parcel| parcel.routed.call.reply_to.is_gone(unwanted);
        self.waiting.retain_mut(|parcel| {
            let gone = gone(parcel);
            if gone {
                parcel.refuse(answers, cancelled);
            }
            !gone
        });
        for (id, flight) in &mut self.flights {
            if let Some((parcel, _)) = flight
                && gone(parcel)
            {
                parcel.refuse(answers, cancelled);
                *flight = None;
                self.cancels.push(*id);
            }
        }
    }

    /// Sends the calls that need rerouting back to the forwarder.
    async fn hand_over(&mut self) {
        if !self.back.is_empty() {
            let back = std::mem::take(&mut self.back);
            // This cannot deadlock: the forwarder outlives its peer tasks and never waits for them.
            let _ = self.custody.send(News::Returned(back)).await;
        }
    }
}

/// Returns true if a call that was rejected with this error should be resent instead of failed. That is the case if the
/// peer is not the owner, is stopping or has lost its lease, and once if it has different descriptors.
fn comes_back(parcel: &Parcel, error: &CallError) -> bool {
    if error.from_actor.is_some() {
        return false;
    }
    match error.kind {
        ErrorKind::NotOwner | ErrorKind::ShuttingDown | ErrorKind::LeaseLost => true,
        ErrorKind::DescriptorChanged => parcel.routed.call.from_json && !parcel.refreshed,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
