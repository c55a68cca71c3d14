//! Distributes channel messages to every subscribed shard in the cluster, and to every node for its subscribed clients.
//!
//! The fan-out is one task on the first worker's thread. If a type subscribes all of its actors, each of its shards
//! must record the message in the store. The publish succeeds once all such shards have done so. Failed sends are
//! retried using the newest cluster view.
//!
//! Every node is tried at least once before the publish succeeds. Messages from one source therefore arrive in order
//! unless a send fails.

mod local;
mod subscribers;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use callboard_proto::peer::v1::{BroadcastRequest, BroadcastShards};
use callboard_types::{CallError, ErrorKind, NodeId, Tick, limits};
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use tokio::sync::{mpsc, oneshot};

pub use local::LocalDelivery;
pub use subscribers::{Subscriber, Subscribers, SubscriptionItem};

use local::{NodeReceipt, Shards};

use crate::{
    call::{DeliveryWaiter, Reply},
    catalog::{Catalog, CatalogReader},
    channels::{
        machine_plan::{FanOutPlan, NodeTargets, count_subscribers, is_too_wide},
        message::Publication,
    },
    deliveries::{BroadcastJob, BroadcastQueue},
    forward::Peers,
};

/// The maximum number of messages that are distributed concurrently.
const CONCURRENT_MAX: usize = 256;
/// The timeout for sending a message to a node that has subscribed shards.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for sending a message to a node that has no subscribed shards but may have subscribed clients.
const CLIENTS_ONLY_TIMEOUT: Duration = Duration::from_millis(500);
/// The time limit for distributing a message that an actor published, in milliseconds. After a timeout, the message is
/// retried from its outbox row.
const ROW_ATTEMPT_MS: u64 = 30_000;
/// How long nodes without subscribed shards are retried in the background, in milliseconds.
const CLIENTS_ONLY_RETRY_MS: u64 = 5_000;
/// The initial and maximum delay between rounds.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(2));

/// A message to distribute.
#[derive(Debug)]
pub struct PublishJob {
    /// The message.
    pub message: Arc<Publication>,
    /// The deadline for distributing the message.
    pub until: Tick,
    /// The recipient of the result.
    pub done: PublishWaiter,
}

/// The waiter for the result of a publish.
#[derive(Debug)]
pub enum PublishWaiter {
    /// A client, which receives the number of subscribed types or an error. If it drops its receiver, the message is
    /// abandoned.
    Publisher(oneshot::Sender<Result<u32, CallError>>),
    /// The outbox row that backs the message.
    Row(DeliveryWaiter),
}

/// Queues messages for the fan-out. It is cheap to clone and never blocks.
#[derive(Clone, Debug)]
pub struct FanOutQueue {
    jobs: mpsc::Sender<PublishJob>,
    catalog: CatalogReader,
}

/// The task that distributes messages.
pub struct FanOut {
    node: NodeId,
    jobs: mpsc::Receiver<PublishJob>,
    catalog: CatalogReader,
    peers: Peers,
    local: LocalDelivery,
    in_flight: AtomicUsize,
}

// === impl PublishWaiter ===

impl PublishWaiter {
    fn complete(self, end: Result<u32, CallError>) {
        match self {
            // Sending fails only if the publisher has stopped waiting.
            Self::Publisher(publisher) => drop(publisher.send(end)),
            Self::Row(row) => row.answer(end.map(|_| Reply { durable: true, ..Reply::default() })),
        }
    }

    fn is_closed(&self) -> bool {
        match self {
            Self::Publisher(publisher) => publisher.is_closed(),
            // If the row's shard moves, the next owner distributes the message, and this attempt ends at its deadline.
            Self::Row(_) => false,
        }
    }
}

// === impl FanOutQueue ===

impl BroadcastQueue for FanOutQueue {
    fn send(&self, job: BroadcastJob) {
        let message = Publication {
            id: job.id,
            system: job.system,
            channel: job.channel.into(),
            payload: job.payload,
            metadata: job.metadata,
            source: Some(job.source),
            published_at: job.created_at,
        };
        let until = Tick::now().plus_millis(ROW_ATTEMPT_MS);
        let job =
            PublishJob { message: Arc::new(message), until, done: PublishWaiter::Row(job.done) };
        if let Err((job, error)) = self.submit(job) {
            job.done.complete(Err(error));
        }
    }
}

impl FanOutQueue {
    /// Queues a message.
    ///
    /// # Errors
    /// Returns the job with `MailboxFull` if the queue is full, or with `QuotaExceeded` if too many shards subscribe to
    /// the channel.
    pub fn submit(&self, job: PublishJob) -> Result<(), (PublishJob, CallError)> {
        let message = &job.message;
        let (_, shards) =
            count_subscribers(&self.catalog.load().view, &message.system, &message.channel);
        if is_too_wide(shards) {
            let text = "the types that subscribe to the channel have too many shards in total; the message was not \
                 published. Subscribe fewer types, or give them fewer shards";
            let error = CallError::new(ErrorKind::QuotaExceeded, text);
            return Err((job, error.with("limit", limits::BROADCAST_SHARDS_MAX)));
        }
        self.jobs.try_send(job).map_err(|refused| {
            let text = "the node has too many pending channel messages; this message was not published. Retry it later \
                 with the same request id";
            let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(100);
            (refused.into_inner(), error.with("limit", limits::BROADCASTS_PENDING_MAX))
        })
    }
}

// === impl FanOut ===

impl FanOut {
    /// Creates the task and its queue.
    pub(crate) fn new(
        node: NodeId,
        catalog: CatalogReader,
        peers: Peers,
        local: LocalDelivery,
    ) -> (Self, FanOutQueue) {
        let waiting = limits::BROADCASTS_PENDING_MAX - CONCURRENT_MAX;
        let (sender, jobs) = mpsc::channel(waiting);
        let queue = FanOutQueue { jobs: sender, catalog: catalog.clone() };
        (Self { node, jobs, catalog, peers, local, in_flight: AtomicUsize::new(0) }, queue)
    }

    /// Runs until all queue handles are dropped and the remaining messages are done.
    pub async fn run(mut self) {
        let (_, none) = mpsc::channel(1);
        let mut jobs = std::mem::replace(&mut self.jobs, none);
        let this = &self;
        let mut in_flight = FuturesUnordered::new();
        let mut open = true;
        while open || !in_flight.is_empty() {
            tokio::select! {
                biased;
                Some(()) = in_flight.next() => {}
                job = jobs.recv(), if open && in_flight.len() < CONCURRENT_MAX => match job {
                    Some(job) => in_flight.push(this.distribute(job)),
                    None => open = false,
                },
            }
            this.in_flight.store(in_flight.len(), Ordering::Relaxed);
        }
    }

    /// Sends a message in rounds until every subscribed shard has recorded it, and then replies to the publisher.
    /// Unreached nodes are retried for a short time after that, for the sake of their clients.
    async fn distribute(&self, job: PublishJob) {
        let PublishJob { message, until, done } = job;
        let mut plan = FanOutPlan::default();
        let mut catalog = self.catalog.clone();
        let mut completion = Some(done);
        let retry_until = Tick::now().plus_millis(CLIENTS_ONLY_RETRY_MS);
        let mut pause = PAUSE.0;
        loop {
            let full = self.round(&message, &mut plan, &catalog.load_full()).await;
            let now = Tick::now();
            let result = if plan.missing() == 0 {
                Some(Ok(plan.types()))
            } else if full {
                Some(Err(too_many_waiting()))
            } else if until <= now {
                Some(Err(too_late(plan.missing())))
            } else {
                None
            };
            let has_failed = result.as_ref().is_some_and(Result::is_err);
            if let Some(result) = result
                && let Some(completion) = completion.take()
            {
                completion.complete(result);
            }
            let has_replied = completion.is_none();
            let crowded = self.in_flight.load(Ordering::Relaxed) > CONCURRENT_MAX / 2;
            let stops_retrying = plan.unreached_nodes() == 0 || crowded || retry_until <= now;
            let is_abandoned = completion.as_ref().is_some_and(PublishWaiter::is_closed);
            if has_failed || (has_replied && stops_retrying) || is_abandoned {
                return;
            }
            let wait = pause.min(until.duration_after(now).max(Duration::from_millis(1)));
            tokio::select! {
                () = catalog.changed() => {}
                () = tokio::time::sleep(wait) => pause = (pause * 2).min(PAUSE.1),
            }
        }
    }

    /// Sends the message to all remaining recipients. Returns true if a shard is too full to record it.
    async fn round(
        &self,
        message: &Arc<Publication>,
        plan: &mut FanOutPlan,
        catalog: &Catalog,
    ) -> bool {
        let by_node = plan.round(&catalog.view, &message.system, &message.channel);
        let nodes = by_node.into_iter().map(|(node, targets)| async move {
            let timeout =
                if targets.shards.is_empty() { CLIENTS_ONLY_TIMEOUT } else { ATTEMPT_TIMEOUT };
            let sending = self.send_to_node(message, node, targets, catalog);
            (node, tokio::time::timeout(timeout, sending).await.ok().flatten())
        });
        let mut full = false;
        for (node, receipt) in join_all(nodes).await {
            let Some(receipt) = receipt else { continue };
            full |= !receipt.full.is_empty();
            let recorded = receipt.recorded.into_iter();
            plan.on_received(
                node,
                recorded.flat_map(|(name, numbers)| {
                    numbers.into_iter().map(move |number| (Arc::clone(&name), number))
                }),
            );
        }
        full
    }

    /// Sends the message to one node. Returns `None` if the node is unreachable.
    async fn send_to_node(
        &self,
        message: &Arc<Publication>,
        node: NodeId,
        targets: NodeTargets,
        catalog: &Catalog,
    ) -> Option<NodeReceipt> {
        if node == self.node {
            return Some(self.local.deliver(message, &targets.shards).await);
        }
        let (_, mut client) = self.peers.client(&catalog.view, node)?;
        let request = BroadcastRequest {
            shards: to_proto(targets.shards),
            view_version: catalog.view.version,
            ..message.to_request()
        };
        match client.broadcast(request).await {
            Ok(response) => {
                let response = response.into_inner();
                let recorded = from_proto(response.recorded);
                let full = from_proto(response.full);
                Some(NodeReceipt { recorded, full })
            }
            Err(status) => {
                tracing::debug!(%node, %status, "failed to send a channel message to a node");
                None
            }
        }
    }
}

/// Converts shard lists to their protocol form.
pub(crate) fn to_proto(shards: Shards) -> Vec<BroadcastShards> {
    let shards = shards.into_iter();
    shards.map(|(name, shards)| BroadcastShards { r#type: name.to_string(), shards }).collect()
}

/// Converts shard lists from their protocol form.
pub(crate) fn from_proto(shards: Vec<BroadcastShards>) -> Shards {
    shards.into_iter().map(|subscribed| (subscribed.r#type.into(), subscribed.shards)).collect()
}

fn too_many_waiting() -> CallError {
    let text = "subscribed shards have too many undelivered messages; check that hosts of their types are connected. \
        Some subscribed actors may still receive this message. Retry it later with the same request id";
    let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(1_000);
    error.with("limit", limits::BROADCASTS_PER_SHARD_MAX)
}

fn too_late(missing: usize) -> CallError {
    let text = "the deadline passed before every subscribed shard had recorded the message; some subscribed actors \
        may still receive it. Retry it with the same request id";
    CallError::new(ErrorKind::DeadlineExceeded, text).with("missing_shards", missing)
}
