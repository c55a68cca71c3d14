//! The interface to the shard workers: the messages that they receive, and the handles for sending them.

use std::{collections::HashSet, sync::Arc};

use arc_swap::ArcSwap;
use bytes::Bytes;
use callboard_proto::host::v1::WorkflowRequest;
use callboard_proto::{
    control::v1::Actor,
    peer::v1::{DiscardCallsRequest, SurveyResponse, survey_request::About},
};
use callboard_statestore::{
    ActorRecord, BroadcastRow, ClaimResult, CommitResult, InboxRow, StateBlob,
};
use callboard_types::{
    ActorId, CallError, ClusterView, Epoch, ErrorKind, Kind, NodeId, Revision, SessionId,
    TypeDefinition, host_settings::HostSettings, shard::key_hash,
};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    activation::run::LogResult,
    activation::{machine::TurnCompletion, outcome::StoreLookup},
    activity::Activity,
    call::{Call, Payload, StreamedMessage},
    catalog::{Catalog, CatalogReader, TypeRuntime, TypeShard},
    channels::Publication,
    deliveries::OUTCOME_ACTION,
    deliveries::machine::Page,
    demand::Demand,
    insight::{LiveTrace, Sampler},
    pools::PoolPermit,
    session::SessionLink,
};

/// Identifies an activation within a worker. The generation distinguishes activations that have used the same index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot {
    /// The index in the worker's table.
    pub index: u32,
    /// The number that distinguishes successive activations at this index.
    pub generation: u32,
}

/// The results of one activation's outcome lookups.
#[derive(Debug)]
pub struct LookupResults {
    /// The activation.
    pub slot: Slot,
    /// How often it had reloaded when it requested the lookups.
    pub reloads: u16,
    /// The request ids with their results.
    pub results: Vec<(String, Result<StoreLookup, String>)>,
}

impl Slot {
    /// The slot for writes that belong to no activation.
    pub const NONE: Self = Self { index: u32::MAX, generation: 0 };
}

/// A channel message for the shards of one worker.
#[derive(Debug)]
pub struct WorkerBroadcast {
    /// The message.
    pub message: Arc<Publication>,
    /// The shards that must record the message for all of their actors.
    pub record: Vec<TypeShard>,
    /// The shards that must push the message to their active actors.
    pub push: Vec<TypeShard>,
    /// Receives the result once every shard has recorded the message or failed to.
    pub to: oneshot::Sender<BroadcastReceipt>,
}

/// The result of a [`WorkerBroadcast`].
#[derive(Debug, Default)]
pub struct BroadcastReceipt {
    /// The shards that have durably recorded the message.
    pub recorded: Vec<TypeShard>,
    /// The shards that have reached their limit of undelivered messages.
    pub full: Vec<TypeShard>,
}

/// A call with its routing information.
#[derive(Debug)]
pub struct RoutedCall {
    /// The actor's type.
    pub actor_type: Arc<TypeRuntime>,
    /// The actor's key.
    pub key: String,
    /// The [`callboard_types::shard::key_hash`] of the key.
    pub key_hash: u64,
    /// The number of the actor's shard.
    pub shard: u32,
    /// The call.
    pub call: Call,
}

impl RoutedCall {
    /// Returns true if the call is for an action of the user's code, and not for one that the node runs itself.
    pub(crate) fn needs_host(&self) -> bool {
        let definition = &self.actor_type.definition;
        definition.actions.contains_key(&self.call.action) && !definition.is_built_in()
    }

    /// Routes a call that this node makes, to the actor with this key or to an instance of a pool.
    ///
    /// # Errors
    /// Returns the call with `InvalidActorKey` if a NAMED type has no such actor, or with an error from
    /// [`TypeRuntime::acquire_pool_permit`].
    pub fn route(
        node: NodeId,
        actor_type: Arc<TypeRuntime>,
        key: &str,
        mut call: Call,
    ) -> Result<Self, Box<(Call, CallError)>> {
        if actor_type.definition.kind == Kind::Named && *key != *actor_type.view.name {
            let text = format!(
                "type {} has exactly one actor, whose key is the type's name; the call was not run",
                actor_type.view.name
            );
            let error = CallError::new(ErrorKind::InvalidActorKey, text);
            return Err(Box::new((call, error)));
        }
        match actor_type.acquire_pool_permit(key, call.pool_request(node)) {
            Ok(Some(_)) if call.hops.is_some() || call.action == OUTCOME_ACTION => {
                call.pool_permit = actor_type.chain_step_permit(&call.request_id);
            }
            Ok(Some(permit)) => call.pool_permit = Some(permit),
            Ok(None) => {}
            Err(error) => return Err(Box::new((call, error))),
        }
        let key = call.pool_permit.as_ref().map_or_else(|| key.to_owned(), PoolPermit::key);
        let key_hash = key_hash(&key);
        let shard = actor_type.view.shard_of(&key);
        Ok(Self { actor_type, key, key_hash, shard, call })
    }

    /// Returns the type id and the shard number of the call's target.
    pub(crate) fn shard_key(&self) -> TypeShard {
        (self.actor_type.view.id, self.shard)
    }

    /// Moves the call to another instance of its pool, because its instance is full. Returns false if there is none, or
    /// if the call was already moved once.
    pub(crate) fn move_to_other_instance(&mut self, node: NodeId) -> bool {
        let permit = self.call.pool_permit.as_ref();
        let Some(other) = permit.and_then(|permit| self.actor_type.other_pool_permit(node, permit))
        else {
            return false;
        };
        self.key = other.key();
        self.key_hash = key_hash(&self.key);
        self.shard = other.number();
        self.call.pool_permit = Some(other);
        true
    }
}

/// A call that a turn makes, as received from the host session.
#[derive(Debug)]
pub struct SessionCall {
    /// The calling turn.
    pub turn_id: u64,
    /// The call's number within the turn.
    pub call_index: u32,
    /// The actor to call. An empty system means the calling actor's system.
    pub target: ActorId,
    /// The action.
    pub action: String,
    /// The action's argument.
    pub argument: Payload,
    /// The call's timeout in milliseconds, or 0 for the default call timeout. The deadline of the calling turn's own
    /// call also applies.
    pub timeout_ms: u32,
    /// The call's metadata.
    pub metadata: crate::call::Metadata,
    /// The request id that the turn chose, or empty to derive one from the turn's own.
    pub request_id: String,
}

/// An accepted call that is in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredCall {
    /// The call's sequence number in its shard's inbox.
    pub sequence: u64,
    /// The hash of the actor's key.
    pub key_hash: u64,
    /// The call's size in bytes.
    pub bytes: u64,
}

/// The result of claiming one shard.
#[derive(Debug)]
pub struct ClaimedShard {
    /// The shard's number.
    pub shard: u32,
    /// The epoch that was claimed.
    pub epoch: Epoch,
    /// The state of the shard's fence row.
    pub claimed: ClaimResult,
    /// The accepted calls that have not completed, in sequence order.
    pub inbox: Vec<StoredCall>,
    /// The highest sequence number in the shard's outbox, or 0 if it is empty.
    pub last_row: u64,
}

/// The result of a read for a shard's broadcast scan.
#[derive(Debug)]
pub struct ScanReadResult {
    /// The scanner that requested the read. See [`ScanTicket`](crate::call::ScanTicket).
    pub scanner: u64,
    /// The page that was read.
    pub found: ScanPage,
}

/// A page that was read for a broadcast scan.
#[derive(Debug)]
pub enum ScanPage {
    /// Messages that the shard has recorded and not delivered, and whether there may be more.
    Rows(Vec<BroadcastRow>, bool),
    /// The next actor keys, for the scan with this number.
    Keys(u64, Vec<String>),
}

/// The result of loading an activation's row: the row if it exists, or the store's error message.
pub type LoadedRow = (Slot, Result<Option<ActorRecord>, String>);

/// The result of a job that was submitted to the commit writer.
#[derive(Debug)]
pub struct WriteResult {
    /// The activation that submitted the job.
    pub slot: Slot,
    /// The kind of write.
    pub what: WriteKind,
    /// The store's result, or `None` if it is unknown.
    pub result: Option<CommitResult>,
}

/// The kind of a write job, with the id that its submitter needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// Turns up to this number.
    Turns(u64),
    /// The inbox row of an accepted call.
    Accepted(u64),
    /// The state of a snapshot type.
    Snapshot,
    /// The deletion of an outbox row, with its ticket.
    Delivered(u64),
    /// A step of a broadcast scan, with its ticket.
    Broadcast(u64),
}

/// A worker's report on one actor.
#[derive(Clone, Debug, Default)]
pub struct ActorStats {
    /// True if the actor is in memory.
    pub active: bool,
    /// The number of waiting and running calls.
    pub depth: usize,
    /// The newest revision, committed or not.
    pub revision: Revision,
    /// The newest state, committed or not.
    pub state: Option<StateBlob>,
    /// The newest tags, encoded.
    pub tags: Bytes,
    /// The error that keeps the actor from making progress, if any.
    pub blocking_error: Option<CallError>,
    /// The actor's current activity, if it is in memory.
    pub activity: Option<Actor>,
}

/// An actor type as one session hosts it.
#[derive(Clone, Debug)]
pub struct Offered {
    /// The type's id.
    pub type_id: u32,
    /// The host's definition of the type.
    pub definition: Arc<TypeDefinition>,
    /// The host's runtime settings for the type.
    pub settings: Arc<HostSettings>,
}

/// A message to a worker.
#[derive(Debug)]
pub enum Message {
    /// Calls from a gateway.
    Calls(Vec<RoutedCall>),
    /// Cancelled stream calls, as (sink id, stream id).
    Cancelled(HashSet<(u64, u64)>),
    /// Some callers have disconnected. The worker checks which calls have lost their waiters.
    CallersGone,
    /// Turn results from a session, in order.
    Results {
        /// The session.
        session: Arc<SessionLink>,
        /// The results, by turn id.
        results: Vec<(u64, TurnCompletion)>,
    },
    /// Messages of a session's streaming actions, in order.
    Yielded {
        /// The session.
        session: Arc<SessionLink>,
        /// The messages.
        messages: Vec<StreamedMessage>,
    },
    /// The caller of a streaming action has read messages.
    Read {
        /// The turn.
        turn_id: u64,
        /// The number of bytes to credit to the turn's window.
        bytes: u32,
    },
    /// Calls that a session's turns make.
    SessionCalls {
        /// The session.
        session: Arc<SessionLink>,
        /// The calls.
        calls: Vec<SessionCall>,
    },
    /// Requests of the workflow functions that a session executes.
    WorkflowRequests {
        /// The session.
        session: SessionId,
        /// The requests, each with the error of the call that it describes.
        requests: Vec<(WorkflowRequest, Option<Box<CallError>>)>,
    },
    /// A session has registered types, each with its host's definition.
    Offered {
        /// The session.
        session: Arc<SessionLink>,
        /// The types.
        types: Vec<Offered>,
    },
    /// A host's heartbeat for turns that are in progress.
    Heartbeat {
        /// The host's session.
        session: SessionId,
        /// The turns.
        turns: Vec<u64>,
    },
    /// A host had no capacity for a run.
    Declined {
        /// The host's session.
        session: Arc<SessionLink>,
        /// The first turn of the run.
        turn_id: u64,
    },
    /// A session has more credit available.
    CreditsChanged,
    /// A session has ended.
    SessionClosed(SessionId),
    /// The cluster view has changed.
    Catalog(Arc<Catalog>),
    /// Actor rows that were loaded.
    Loaded(Vec<LoadedRow>),
    /// A log that a workflow has requested.
    LogRead(Slot, LogResult),
    /// The results of outcome lookups.
    LookedUp(LookupResults),
    /// Shards of a type that were claimed.
    Claimed {
        /// The type.
        type_id: u32,
        /// The number of the claim.
        number: u64,
        /// The claimed shards.
        shards: Vec<ClaimedShard>,
    },
    /// Accepted calls that were read from a shard's inbox.
    InboxRead {
        /// The shard, as (type id, number).
        place: (u32, u32),
        /// The epoch in which the read was requested.
        epoch: Epoch,
        /// The maximum number of calls that was requested.
        limit: usize,
        /// The approximate size that was requested, in bytes.
        bytes: u64,
        /// The calls.
        rows: Vec<InboxRow>,
    },
    /// Rows that were read from a shard's outbox.
    OutboxRead {
        /// The shard, as (type id, number).
        place: (u32, u32),
        /// The rows.
        page: Page,
    },
    /// A type id, and the number of dead letters of each of its shards. The list is empty if the count failed.
    DeadLettersCounted(u32, Vec<usize>),
    /// A channel message for shards of this worker.
    Broadcast(WorkerBroadcast),
    /// Messages or actor keys that were read for a broadcast scan.
    ScanRead(ScanReadResult),
    /// Results from the commit writer.
    WriteResults(Vec<WriteResult>),
    /// The commit writer has capacity again.
    WriterReady,
    /// A barrier: reply once all earlier messages have been processed.
    Barrier(oneshot::Sender<()>),
    /// Wait for the commits that were built with earlier catalogs.
    Flush {
        /// The type whose shards to claim, which makes the commits of their earlier owners fail.
        type_id: u32,
        /// Receives the shards that are already claimed.
        claimed: oneshot::Sender<Vec<u32>>,
        /// Notified when this worker's earlier commits have ended.
        flushed: oneshot::Sender<()>,
    },
    /// Delete side effects for a purge.
    Discard {
        /// The side effects. Most belong to other workers.
        calls: Arc<DiscardCallsRequest>,
        /// Notified when the deletions of outbox rows have ended.
        flushed: oneshot::Sender<()>,
    },
    /// Report the background work to the test clock, at the end of the round.
    Activity(oneshot::Sender<Activity>),
    /// Report on one actor. The worker does not reply if it has no lease.
    Inspect {
        /// The actor's type.
        type_id: u32,
        /// The actor's key.
        key: String,
        /// The channel for the reply.
        to: oneshot::Sender<ActorStats>,
    },
    /// Count the actors that run on a host or wait for one.
    Demand(oneshot::Sender<Demand>),
    /// Run a stats query.
    StatsQuery {
        /// The query.
        about: Arc<About>,
        /// The index in the worker's table at which to start scanning actors.
        from: usize,
        /// The channel for the response and the index to continue from, which is 0 if the scan is complete.
        to: oneshot::Sender<(SurveyResponse, usize)>,
    },
    /// A live trace has started.
    LiveTrace(Arc<LiveTrace>),
    /// Start exporting the turns of sampled traces.
    Sample(Sampler),
    /// Reject new calls, finish pending work, save unsaved state, and then reply.
    Drain(oneshot::Sender<()>),
}

/// The senders of all workers' inboxes.
#[derive(Clone, Debug)]
pub struct Workers(Arc<[mpsc::Sender<Message>]>);

impl Workers {
    /// Creates the handle from the inboxes, in worker order.
    #[must_use]
    pub fn new(inboxes: Vec<mpsc::Sender<Message>>) -> Self {
        Self(inboxes.into())
    }

    /// Returns the number of workers.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the worker that serves a shard of a type.
    #[must_use]
    pub fn of(&self, type_id: u32, shard: u32) -> usize {
        (type_id as usize + shard as usize) % self.0.len()
    }

    /// Returns the worker that sent a turn. Its number is the lowest byte of the turn id.
    #[must_use]
    pub fn of_turn(&self, turn_id: u64) -> usize {
        (turn_id & 0xff) as usize % self.0.len()
    }

    /// Sends a message to one worker, and waits if its inbox is full. Returns false if the worker has stopped.
    pub async fn send(&self, worker: usize, message: Message) -> bool {
        self.0[worker].send(message).await.is_ok()
    }

    /// Credits the bytes that a stream's reader has consumed to the turn's window.
    pub async fn read(&self, turn_id: u64, bytes: u32) {
        self.send(self.of_turn(turn_id), Message::Read { turn_id, bytes }).await;
    }

    /// Sends a message to one worker without waiting.
    ///
    /// # Errors
    /// Returns the message if the inbox is full or the worker has stopped.
    pub fn try_send(&self, worker: usize, message: Message) -> Result<(), Message> {
        self.0[worker].try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Full(message)
            | mpsc::error::TrySendError::Closed(message) => message,
        })
    }

    /// Sends a message to each worker in turn, and waits if an inbox is full.
    pub async fn send_all(&self, mut message: impl FnMut() -> Message) {
        for worker in 0..self.count() {
            self.send(worker, message()).await;
        }
    }
}

/// Returns a catalog reader, and the task that keeps it updated from the cluster view until the control plane stops.
///
/// Each new catalog is sent to the workers before readers can see it. A worker therefore always knows a type before the
/// first call to that type arrives.
pub fn follow(
    mut views: watch::Receiver<Arc<ClusterView>>,
    workers: Workers,
    is_encrypted: bool,
) -> (CatalogReader, impl Future<Output = ()> + Send) {
    let current = Arc::new(ArcSwap::from_pointee(Catalog::empty(is_encrypted)));
    let (publish, versions) = watch::channel(0);
    let reader = CatalogReader::new(Arc::clone(&current), versions);
    let task = async move {
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let version = view.version;
            let next = Arc::new(Catalog::next(&current.load(), &view));
            workers.send_all(|| Message::Catalog(Arc::clone(&next))).await;
            current.store(next);
            publish.send_replace(version);
            if views.changed().await.is_err() {
                return;
            }
        }
    };
    (reader, task)
}
