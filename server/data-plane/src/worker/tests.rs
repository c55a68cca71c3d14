//! A test harness that drives a worker one round at a time. It uses an in-memory store with the real writer and
//! readers, a scripted catalog, and a host session whose frames the test reads.

mod admin_operations;
mod backlog;
mod deliveries;
mod draining;
mod epochs;
mod fairness;
mod lease;
mod moves;
mod streams;
mod timers;
mod upgrades;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use callboard_proto::host::v1::{NodeFrame, Turn, TurnCallResult, node_frame::Frame};
use callboard_statestore::{
    ActorRecord, ClaimResult, CommitBatch, CommitResult, Error, ShardClaim, StateBlob, StateStore,
    memory::MemoryStore,
};
use callboard_types::{
    Action, ActorId, CallError, ClusterView, Durability, Epoch, ErrorKind, Kind, Millis, SessionId,
    ShardId, ShardOwner, TypeDefinition, TypeView, limits, shard::key_hash,
};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::*;
use crate::{
    activation::machine::TurnCompletion,
    budget::Budget,
    call::{Call, Metadata, Outcome, Payload, ReplyTo, StreamOutcome, StreamSink},
    deliveries::broadcast::NoSubscribers,
    forward::ForwardEvent,
    ports::{Directory, Hosting},
    session::{HostInfo, SessionLink},
    store::{Reader, Writer},
    workers::{Message, Offered, RoutedCall, Workers},
};

const ME: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
/// The timeout for test waits. An in-memory store never takes this long.
const TIMEOUT: Duration = Duration::from_secs(60);

// === a store with gates ===

/// An in-memory store whose claims and commits can be blocked.
struct GatedStore {
    store: MemoryStore,
    claims: Semaphore,
    commits: Semaphore,
    /// Gains one permit for each commit that reaches the gate.
    arrived: Semaphore,
    /// If true, the next commit is applied but returns `OutcomeUnknown`.
    lose_result: Mutex<bool>,
}

const WIDE_OPEN: usize = 1_000_000;

impl GatedStore {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            store: MemoryStore::new(),
            claims: Semaphore::new(WIDE_OPEN),
            commits: Semaphore::new(WIDE_OPEN),
            arrived: Semaphore::new(0),
            lose_result: Mutex::new(false),
        })
    }

    async fn pass(gate: &Semaphore) {
        gate.acquire().await.expect("never closed").forget();
    }

    /// Blocks all operations at this gate until [`open`](Self::open) is called.
    fn shut(gate: &Semaphore) {
        gate.forget_permits(WIDE_OPEN);
    }

    fn open(gate: &Semaphore) {
        gate.add_permits(WIDE_OPEN);
    }
}

callboard_statestore::delegate_state_store!(GatedStore, store, {
    async fn claim(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        Self::pass(&self.claims).await;
        self.store.claim(claims).await
    }

    async fn commit(&self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        self.arrived.add_permits(1);
        Self::pass(&self.commits).await;
        let done = self.store.commit(batch).await;
        if std::mem::take(&mut *self.lose_result.lock()) {
            return Err(Error::OutcomeUnknown("the answer was lost".into()));
        }
        done
    }
});

// === the control plane ===

/// A fake control plane that records the worker's reports.
#[derive(Debug)]
struct FakeDirectory {
    views: watch::Sender<Arc<ClusterView>>,
    released: Mutex<Vec<(u32, Epoch)>>,
    too_low: Mutex<Vec<(u32, Epoch)>>,
}

#[async_trait]
impl Directory for FakeDirectory {
    fn view(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.views.subscribe()
    }

    fn lease(&self) -> Lease {
        Lease::unlimited()
    }

    fn released(&self, shards: Vec<(ShardId, Epoch)>) {
        self.released.lock().extend(shards.into_iter().map(|(shard, epoch)| (shard.number, epoch)));
    }

    fn epoch_too_low(&self, stored: Vec<(ShardId, Epoch)>) {
        self.too_low.lock().extend(stored.into_iter().map(|(shard, epoch)| (shard.number, epoch)));
    }

    async fn register_types(
        &self,
        _system: &str,
        _types: Vec<TypeDefinition>,
        _descriptor_set: Bytes,
    ) -> Result<u64, CallError> {
        Ok(0)
    }

    async fn set_hosted(&self, _types: Vec<(String, String)>, _hosting: Hosting) {
        // The test decides shard ownership, so hosting has no effect.
    }
}

// === the harness ===

struct Harness {
    worker: Worker,
    gates: Arc<GatedStore>,
    script: Arc<FakeDirectory>,
    lease: Lease,
    forwards: mpsc::Receiver<ForwardEvent>,
    session: Arc<SessionLink>,
    frames: mpsc::Receiver<Vec<NodeFrame>>,
    seen: VecDeque<Frame>,
    peer: (Arc<StreamSink>, mpsc::Receiver<Vec<StreamOutcome>>),
    definition: TypeDefinition,
    catalog: Arc<Catalog>,
    now: Tick,
    /// The store's tasks, which are aborted when the harness is dropped.
    _tasks: Vec<tokio_util::task::AbortOnDropHandle<()>>,
}

fn counter(durability: Durability) -> TypeDefinition {
    let mut definition = TypeDefinition::new("Counter");
    definition.durability = durability;
    definition.shards = 1;
    definition.actions.insert("add".into(), Action::default());
    definition.actions.insert("read".into(), Action { read_only: true, ..Action::default() });
    definition
}

impl Harness {
    fn new(definition: TypeDefinition) -> Self {
        Self::with_store(GatedStore::new(), u64::MAX, definition)
    }

    /// Creates a harness with the given store and a memory budget of `memory` bytes.
    fn with_store(gates: Arc<GatedStore>, memory: u64, definition: TypeDefinition) -> Self {
        let (fatal, _) = watch::channel(None);
        let budget = Budget::new(memory);
        let store: Arc<dyn StateStore> = Arc::clone(&gates) as _;
        let (sender, inbox) = mpsc::channel(64);
        let workers = Workers::new(vec![sender]);
        let (writer, writes) = Writer::new(Arc::clone(&store), ME, 64, fatal.clone());
        let (reads, read_jobs) = ReadQueue::new();
        let reader = |jobs| {
            let store = Arc::clone(&store);
            let budget = budget.clone();
            Reader::new(store, workers.clone(), jobs, budget, fatal.clone(), Arc::default())
        };
        let spawn = |task: futures::future::BoxFuture<'static, ()>| {
            tokio_util::task::AbortOnDropHandle::new(tokio::spawn(task))
        };
        let mut tasks = vec![spawn(Box::pin(writer(workers.clone()).run()))];
        tasks.extend(read_jobs.into_iter().map(|jobs| spawn(Box::pin(reader(jobs).run()))));
        let script = Arc::new(FakeDirectory {
            views: watch::channel(Arc::default()).0,
            released: Mutex::default(),
            too_low: Mutex::default(),
        });
        let lease = Lease::unlimited();
        let (forwards, given_away) = ForwardQueue::observed();
        let worker = Worker::new(WorkerParts {
            turn_reads: mpsc::channel(1).0,
            number: 0,
            node: ME,
            inbox,
            workers,
            writes,
            reads,
            arrivals: Arc::default(),
            forwards,
            lease: lease.clone(),
            directory: Arc::clone(&script) as _,
            broadcasts: Arc::new(NoSubscribers),
            budget: budget.clone(),
        });
        let (to_host, frames) = mpsc::channel(64);
        let (to_peer, answers) = mpsc::channel(64);
        let sink = Arc::new(StreamSink { id: 77, peer: true, memory: budget, batches: to_peer });
        Self {
            worker,
            gates,
            script,
            lease,
            forwards: given_away,
            session: SessionLink::new(SessionId(5), HostInfo::default(), 16, to_host),
            frames,
            seen: VecDeque::new(),
            peer: (sink, answers),
            definition,
            catalog: Arc::default(),
            now: Tick::now(),
            _tasks: tasks,
        }
    }

    /// Creates a harness with a connected host, in which this node owns the shard at epoch 1.
    fn serving(definition: TypeDefinition) -> Self {
        let mut harness = Self::new(definition);
        harness.set_owner(ShardOwner::new(ME, Epoch(1)));
        harness.offer();
        harness
    }

    fn offer(&mut self) {
        let definition = Arc::new(self.definition.clone());
        let settings = Arc::default();
        let types = vec![Offered { type_id: 0, definition, settings }];
        self.round(vec![Message::Offered { session: Arc::clone(&self.session), types }]);
    }

    /// Delivers a cluster view with the given shard owner to the worker.
    fn set_owner(&mut self, owner: ShardOwner) {
        let news = self.owner_message(owner);
        self.round(vec![news]);
    }

    /// Builds the message for a cluster view with the given shard owner, without delivering it.
    fn owner_message(&mut self, owner: ShardOwner) -> Message {
        let version = self.catalog.view.version + 1;
        let mut view = ClusterView { version, node: ME, ..ClusterView::default() };
        view.systems = vec!["default".into()];
        view.set_types(vec![Arc::new(TypeView {
            id: 0,
            system: "default".into(),
            name: self.definition.name.as_str().into(),
            definition: self.definition.clone(),
            descriptor_hash: "".into(),
            descriptor_set: Arc::new([]),
            shards: Arc::new([owner]),
        })]);
        self.catalog = Arc::new(Catalog::next(&self.catalog, &Arc::new(view)));
        Message::Catalog(Arc::clone(&self.catalog))
    }

    fn begin_move(&mut self, epoch: u64) {
        let owner = ShardOwner::new(ME, Epoch(epoch));
        self.set_owner(ShardOwner { moving_to: OTHER, ..owner });
    }

    fn round(&mut self, messages: Vec<Message>) {
        self.worker.begin_round(self.now);
        for message in messages {
            self.worker.on_message(message);
        }
        self.worker.end_round();
    }

    fn advance(&mut self, millis: u64) {
        self.now = self.now.plus_millis(millis);
        self.round(vec![]);
    }

    /// Delivers the store's responses to the worker, one per round, until `found` returns a value.
    async fn until<T>(&mut self, what: &str, mut found: impl FnMut(&mut Self) -> Option<T>) -> T {
        loop {
            if let Some(found) = found(self) {
                return found;
            }
            let message = tokio::time::timeout(TIMEOUT, self.worker.inbox.recv()).await;
            let message = message.unwrap_or_else(|_| panic!("timed out waiting for {what}"));
            self.round(vec![message.expect("the harness holds a sender")]);
        }
    }

    // === callers ===

    fn call(&mut self, id: &str, action: &str) -> oneshot::Receiver<Outcome> {
        self.call_with(id, action, |_| ())
    }

    fn call_with(
        &mut self,
        id: &str,
        action: &str,
        change: impl FnOnce(&mut Call),
    ) -> oneshot::Receiver<Outcome> {
        let (to, waiter) = oneshot::channel();
        let routed = self.routed(id, action, ReplyTo::Unary(to), change);
        self.round(vec![Message::Calls(vec![routed])]);
        waiter
    }

    /// Builds a routed call, without delivering it.
    fn routed(
        &self,
        id: &str,
        action: &str,
        reply_to: ReplyTo,
        change: impl FnOnce(&mut Call),
    ) -> RoutedCall {
        let mut call = Call {
            request_id: id.to_owned(),
            created_at: Millis::now(),
            deadline: self.now.plus_millis(30_000),
            reply_to,
            ..Call::of(action)
        };
        change(&mut call);
        let actor_type = Arc::clone(&self.catalog.types()[0]);
        let key = "a".to_owned();
        RoutedCall { actor_type, key_hash: key_hash(&key), key, shard: 0, call }
    }

    /// Delivers a call that was forwarded by another node.
    fn call_of_peer(&mut self, id: &str, action: &str, stream_id: u64) {
        let routed = self.routed_of_peer(id, action, stream_id);
        self.round(vec![Message::Calls(vec![routed])]);
    }

    fn routed_of_peer(&self, id: &str, action: &str, stream_id: u64) -> RoutedCall {
        let to = ReplyTo::Stream { sink: Arc::clone(&self.peer.0), stream_id, extras: None };
        self.routed(id, action, to, |_| ())
    }

    /// Returns the replies that were sent to the peer in one round, sorted by stream id.
    fn peer_answers(&mut self) -> Vec<(u64, Outcome)> {
        let mut batch = self.peer.1.try_recv().unwrap_or_default();
        batch.sort_by_key(|answer| answer.stream_id);
        batch.into_iter().map(|answer| (answer.stream_id, answer.outcome)).collect()
    }

    fn peer_answer(&mut self) -> Option<(u64, Outcome)> {
        let mut batch = self.peer_answers();
        assert!(batch.len() <= 1);
        batch.pop()
    }

    /// Returns the request ids of the calls handed to the forwarding queue since the last check, in order.
    fn forwarded_ids(&mut self) -> Vec<String> {
        self.forwarded_calls().into_iter().map(|routed| routed.call.request_id).collect()
    }

    fn forwarded_calls(&mut self) -> Vec<RoutedCall> {
        let mut calls = Vec::new();
        while let Ok(news) = self.forwards.try_recv() {
            let ForwardEvent::Calls(parcels) = news else { continue };
            calls.extend(parcels.into_iter().map(|parcel| parcel.routed));
        }
        calls
    }

    // === the host ===

    fn frame(&mut self) -> Option<Frame> {
        while let Ok(frames) = self.frames.try_recv() {
            self.seen.extend(frames.into_iter().filter_map(|frame| frame.frame));
        }
        self.seen.pop_front()
    }

    /// Waits for the next run that is sent to the host, and returns its turns.
    async fn run(&mut self) -> Vec<Turn> {
        let frame = self.until("a run", Self::frame).await;
        match frame {
            Frame::Run(run) => run.turns,
            other => panic!("not a run: {other:?}"),
        }
    }

    /// Completes a turn as the host would, with a reply and a new state.
    fn answer(&mut self, turn: &Turn, state: &str) {
        let answered = self.result_message(turn, state);
        self.round(vec![answered]);
    }

    /// Builds the host's result message for a turn, without delivering it.
    fn result_message(&mut self, turn: &Turn, state: &str) -> Message {
        let reply = Payload { content_type: "text".into(), ..Payload::default() };
        let state = StateBlob {
            content_type: "text".into(),
            type_url: String::new(),
            data: state.to_owned().into(),
        };
        let end = TurnCompletion {
            outcome: Some(Ok(reply)),
            state: Some(state),
            tags: None,
            ..TurnCompletion::default()
        };
        let session = Arc::clone(&self.session);
        self.session.release(1);
        Message::Results { session, results: vec![(turn.turn_id, end)] }
    }

    // === results ===

    async fn outcome(&mut self, waiter: &mut oneshot::Receiver<Outcome>) -> Outcome {
        self.until("a reply", |_| waiter.try_recv().ok()).await
    }

    fn released(&self) -> Vec<(u32, Epoch)> {
        std::mem::take(&mut *self.script.released.lock())
    }

    async fn row(&self) -> ActorRecord {
        let id = ActorId::parse("default", &self.definition.name, "a").expect("a valid name");
        let rows = self.gates.store.load(&[id]).await.expect("the store responds");
        rows.into_iter().next().flatten().unwrap_or_default()
    }
}

fn kind(outcome: Outcome) -> ErrorKind {
    outcome.expect_err("an error").kind
}
