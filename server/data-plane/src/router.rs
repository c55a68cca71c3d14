//! Routes a call to the worker that serves its actor, or to the forwarding queue if another node owns the actor.

use std::{collections::HashSet, sync::Arc};

use callboard_proto::types::v1 as pb;
use callboard_transport::auth::AuthContext;
use callboard_types::{
    ActorId, CallError, Caller, ClusterClock, ErrorKind, Kind, Lease, NodeId, ShardOwner, Target,
    Tick, actor_id::check_key, shard::key_hash,
};
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

use crate::{
    budget::Budget,
    call::Call,
    catalog::{Catalog, CatalogReader, TypeRuntime},
    convert,
    demand::Demand,
    forward::ForwardQueue,
    pools::{PoolPermit, PoolRequest},
    workers::{Message, RoutedCall, Workers},
};

/// Routes calls. Cheap to clone; reads the catalog without locks.
#[derive(Clone, Debug)]
pub struct Router {
    node: NodeId,
    catalog: CatalogReader,
    workers: Workers,
    forwards: ForwardQueue,
    lease: Lease,
    budget: Budget,
    readers_cut_off: CancellationToken,
    host_arrived: Arc<Notify>,
}

/// The destination of an actor's calls.
#[derive(Debug)]
pub struct Route {
    /// The worker that serves the shard, if this node owns it.
    pub worker: usize,
    /// True if this node owns the shard and the shard is not moving. Otherwise its calls go to the forwarding queue.
    pub here: bool,
    /// The actor's type.
    pub actor_type: Arc<TypeRuntime>,
    /// The actor's key.
    pub key: String,
    /// The hash of the actor's key.
    pub key_hash: u64,
    /// The number of the shard.
    pub shard: u32,
    /// The call's permit, if the actor is an instance of a pool.
    pub pool_permit: Option<PoolPermit>,
}

/// The party that specifies the actor of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    /// A client, which may not choose a pool instance.
    Caller {
        /// True if the client waits only for acceptance.
        asynchronous: bool,
    },
    /// Another node or an operator, which has already chosen the pool instance.
    Node,
}

impl Router {
    /// Creates a router over a node's workers and its forwarding queue.
    #[must_use]
    pub fn new(
        node: NodeId,
        catalog: CatalogReader,
        workers: Workers,
        forwards: ForwardQueue,
        lease: Lease,
    ) -> Self {
        let budget = Budget::new(u64::MAX);
        Self {
            node,
            catalog,
            workers,
            forwards,
            lease,
            budget,
            readers_cut_off: CancellationToken::new(),
            host_arrived: Arc::default(),
        }
    }

    /// Sets the node's memory budget.
    #[must_use]
    pub fn with_budget(self, budget: Budget) -> Self {
        Self { budget, ..self }
    }

    /// Returns the node's memory budget.
    #[must_use]
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Returns this node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the cluster clock.
    #[must_use]
    pub fn clock(&self) -> &ClusterClock {
        self.lease.clock()
    }

    /// Returns the newest catalog.
    #[must_use]
    pub fn catalog(&self) -> arc_swap::Guard<Arc<Catalog>> {
        self.catalog.load()
    }

    /// Returns a catalog reader, which can wait for changes.
    #[must_use]
    pub fn catalog_reader(&self) -> CatalogReader {
        self.catalog.clone()
    }

    /// Returns the workers.
    #[must_use]
    pub fn workers(&self) -> &Workers {
        &self.workers
    }

    /// Checks against the newest access rules that the caller has the request's permission for this target.
    ///
    /// # Errors
    /// Returns `PermissionDenied` or `Unauthenticated`, or `LeaseLost` if the rules may be out of date.
    pub fn admit(&self, auth: &AuthContext, target: &Target<'_>) -> Result<(), CallError> {
        if matches!(auth.caller, Caller::Trusted) {
            return Ok(());
        }
        auth.check_rules_current(&self.lease, Tick::now())?;
        auth.check(target)
    }

    /// Returns the node's lease.
    #[must_use]
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Waits until the catalog has reached this version of the cluster view.
    pub async fn wait_for_view(&mut self, version: u64) {
        self.catalog.wait_for(version).await;
    }

    /// Finds the destination of an actor's calls. An empty system means the default system. An empty key means the only
    /// actor of a NAMED type.
    ///
    /// # Errors
    /// Fails if a part of the name is unknown or invalid. A node without a lease may have an outdated cluster view, so
    /// it returns a retryable error instead of reporting an unknown type, which clients would not retry.
    pub fn route(&self, catalog: &Catalog, actor: pb::ActorId) -> Result<Route, CallError> {
        self.route_for(Requester::Caller { asynchronous: false }, catalog, actor)
    }

    /// Like [`route`](Self::route), but `requester` determines whether the key may name a pool instance.
    ///
    /// # Errors
    /// Fails like [`route`](Self::route).
    pub fn route_for(
        &self,
        requester: Requester,
        catalog: &Catalog,
        actor: pb::ActorId,
    ) -> Result<Route, CallError> {
        let system = convert::system_or_default(&actor.system);
        let actor_type =
            catalog.require(system, &actor.r#type).map_err(|unknown| self.unless_stale(unknown))?;
        if actor_type.definition.kind == Kind::Pooled {
            let permit = self.acquire_pool_permit(requester, actor_type, &actor.key)?;
            return Ok(self.route_to(actor_type, permit.key(), Some(permit)));
        }
        let is_named = actor_type.definition.kind == Kind::Named;
        let key = match actor.key {
            key if !key.is_empty() => key,
            _ => actor_type.only_key()?.to_string(),
        };
        check_key(&key)?;
        if is_named && *key != *actor_type.view.name {
            return Err(CallError::new(
                ErrorKind::InvalidActorKey,
                format!(
                    "type {} has exactly one actor, whose key is the type's name; omit the key",
                    actor_type.view.name
                ),
            ));
        }
        Ok(self.route_to(actor_type, key, None))
    }

    /// Returns a permit for one instance of a pool. Another node or an operator names the instance in `key`. For a
    /// client, this node chooses it.
    fn acquire_pool_permit(
        &self,
        requester: Requester,
        actor_type: &TypeRuntime,
        key: &str,
    ) -> Result<PoolPermit, CallError> {
        let invalid = || {
            let name = &actor_type.view.name;
            let text = match key {
                "" => format!(
                    "{name} is a pool: specify an instance number as the actor key. `callboard actors list {name} \
                     --busy` lists the busy instances"
                ),
                _ => format!("the pool {name} has no instance with that number"),
            };
            CallError::new(ErrorKind::InvalidActorKey, text)
        };
        match requester {
            Requester::Node => {
                let number = actor_type.view.instance_of(key).ok_or_else(invalid)?;
                actor_type.pool().map(|pool| pool.acquire(number)).ok_or_else(invalid)
            }
            Requester::Caller { asynchronous } => {
                let request = PoolRequest { node: self.node, asynchronous, chain: &[] };
                actor_type.acquire_pool_permit(key, request)?.ok_or_else(invalid)
            }
        }
    }

    /// Builds the route to an actor whose key has been validated.
    fn route_to(
        &self,
        actor_type: &Arc<TypeRuntime>,
        key: String,
        permit: Option<PoolPermit>,
    ) -> Route {
        let hash = key_hash(&key);
        let number = permit.as_ref().map(PoolPermit::number);
        let shard = number.unwrap_or_else(|| actor_type.view.shard_of_hash(hash));
        let owner = actor_type.view.shards[shard as usize];
        Route {
            worker: self.workers.of(actor_type.view.id, shard),
            here: owner.node == self.node && !owner.is_moving(),
            actor_type: Arc::clone(actor_type),
            key,
            key_hash: hash,
            shard,
            pool_permit: permit,
        }
    }

    /// Checks that a system exists. The default system always does.
    ///
    /// # Errors
    /// Returns `UnknownSystem`, or `LeaseLost` if this node's cluster view may be outdated.
    pub fn require_system(&self, catalog: &Catalog, system: &str) -> Result<(), CallError> {
        if system == convert::DEFAULT_SYSTEM || catalog.view.has_system(system) {
            return Ok(());
        }
        catalog.require(system, "").map(|_| ()).map_err(|unknown| self.unless_stale(unknown))
    }

    /// Returns the not-found error `unknown` if this node holds a lease, and its catalog has caught up with that lease.
    /// Otherwise returns a retryable error, because the catalog may be outdated.
    #[must_use]
    pub fn unless_stale(&self, unknown: CallError) -> CallError {
        let is_current = self.lease.is_valid_for(Tick::now(), self.catalog().view.version);
        if is_current { unknown } else { not_synced() }
    }

    /// Returns the number of call queues: one per worker, plus the forwarding queue.
    #[must_use]
    pub fn queues(&self) -> usize {
        self.workers.count() + 1
    }

    /// Returns the queue for a route.
    #[must_use]
    pub fn queue_of(&self, route: &Route) -> usize {
        if route.here { route.worker } else { self.workers.count() }
    }

    /// Returns the queue for a call that this node makes itself.
    #[must_use]
    pub fn queue_for(&self, routed: &RoutedCall) -> usize {
        let view = &routed.actor_type.view;
        let owner = view.shards.get(routed.shard as usize);
        match owner {
            Some(owner) if owner.node == self.node && !owner.is_moving() => {
                self.workers.of(view.id, routed.shard)
            }
            _ => self.workers.count(),
        }
    }

    /// Sends calls to a queue. Waits if it is a worker's queue and the worker's inbox is full.
    pub async fn send(&self, queue: usize, calls: Vec<RoutedCall>) {
        if queue < self.workers.count() {
            self.workers.send(queue, Message::Calls(calls)).await;
        } else {
            self.forwards.send(calls);
        }
    }

    /// Notifies a worker and the forwarding queue that callers have disconnected. A worker whose inbox is full notices
    /// at its next check.
    pub fn callers_gone(&self, worker: usize) {
        let _ = self.workers.try_send(worker, Message::CallersGone);
        self.forwards.callers_gone(&HashSet::new());
    }

    /// Counts the demand for hosts in all call queues. Returns `None` if the node is stopping.
    pub(crate) async fn demand(&self) -> Option<Demand> {
        let mut shares = Vec::new();
        for worker in 0..self.workers.count() {
            let (to, share) = oneshot::channel();
            self.workers.send(worker, Message::Demand(to)).await;
            shares.push(share);
        }
        let mut demand = self.forwards.demand().await?;
        for share in shares {
            demand.merge(share.await.ok()?);
        }
        Some(demand)
    }

    /// Returns the signal that tells the scheduler that a host has registered its types.
    pub(crate) fn host_arrived(&self) -> &Notify {
        &self.host_arrived
    }

    /// Returns the token that [`cut_off_readers`](Self::cut_off_readers) cancels.
    #[must_use]
    pub fn readers_cut_off(&self) -> CancellationToken {
        self.readers_cut_off.clone()
    }

    /// Disconnects all readers of streaming actions that run on or pass through this node, because it is stopping.
    pub async fn cut_off_readers(&self) {
        self.readers_cut_off.cancel();
        self.cancel(HashSet::new()).await;
    }

    /// Notifies all workers and the forwarding queue of cancelled stream calls, given as (sink id, stream id).
    pub async fn cancel(&self, calls: HashSet<(u64, u64)>) {
        self.forwards.callers_gone(&calls);
        self.workers.send_all(|| Message::Cancelled(calls.clone())).await;
    }
}

impl Route {
    /// Combines the route with a call.
    #[must_use]
    pub fn with_call(self, call: Call) -> RoutedCall {
        RoutedCall {
            actor_type: self.actor_type,
            key: self.key,
            key_hash: self.key_hash,
            shard: self.shard,
            call: Call { pool_permit: self.pool_permit, ..call },
        }
    }

    /// Returns the actor's full id.
    #[must_use]
    pub fn actor_id(&self) -> ActorId {
        self.actor_type.view.actor_id(&self.key)
    }

    /// Returns the shard's owner.
    #[must_use]
    pub fn owner(&self) -> ShardOwner {
        self.actor_type.view.shards[self.shard as usize]
    }
}

/// Returns the error for a node that does not have the current cluster metadata yet.
pub(crate) fn not_synced() -> CallError {
    CallError::new(
        ErrorKind::LeaseLost,
        "the node is not ready, because it has not yet reached a majority of the cluster; the \
             call was not run. Retry it with the same request id, at another node if possible",
    )
}
