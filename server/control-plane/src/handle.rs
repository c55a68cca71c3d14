//! The control plane's API for the rest of the node.

mod access;
mod evolution;
mod health;
mod operate;
mod quotas;
mod remove;
mod restored;

use std::{fmt, future::Future, sync::Arc};

use callboard_transport::auth::AccessRules;
use callboard_types::{
    CallError, Cipher, ClusterView, Epoch, Lease, NodeId, ShardId, TypeDefinition,
    annotations::Annotations, queries::TypeQueries,
};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    Fatal, Schedules,
    confirm::Confirmer,
    hosted::HostedTypes,
    lease::Timings,
    machine::{
        Command,
        command::{
            ANNOTATIONS_VERSION, CreateSystem, DescriptorSet, RegisterTypes, SetQueries,
            TypesAnnotated, TypesEvolved, TypesOffered, TypesOfferedWith,
        },
    },
    propose::Proposer,
    reports::Reports,
    store_probe::StoreProbe,
};

/// A handle to the control plane. Cheap to clone. After the control plane stops, its requests return errors.
#[derive(Clone)]
pub struct Handle {
    pub(crate) node: NodeId,
    pub(crate) proposer: Proposer,
    pub(crate) hosted: HostedTypes,
    pub(crate) reports: Reports,
    pub(crate) confirmer: Confirmer,
    pub(crate) lease: Lease,
    pub(crate) timings: Timings,
    pub(crate) schedules: Schedules,
    pub(crate) fatal: watch::Receiver<Option<Fatal>>,
    pub(crate) cipher: Arc<dyn Cipher>,
    pub(crate) store: Option<Arc<dyn StoreProbe>>,
    pub(crate) observed: Arc<parking_lot::Mutex<health::Observed>>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Handle {
    /// Returns this node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Subscribes to the cluster view.
    #[must_use]
    pub fn view(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.proposer.publisher.subscribe()
    }

    /// Returns the API keys and access rules. They are updated before the corresponding cluster view is published.
    #[must_use]
    pub fn access_rules(&self) -> &AccessRules {
        self.proposer.publisher.access_rules()
    }

    /// Returns the node's lease.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.lease.clone()
    }

    /// Returns the cluster's schedules.
    #[must_use]
    pub fn schedules(&self) -> &Schedules {
        &self.schedules
    }

    /// Atomically registers the types of a host that is connected to this node. `descriptor_set` is empty if the types
    /// have none.
    ///
    /// This node also becomes eligible to own shards of these types. To keep the node eligible beyond the grace period,
    /// report the connected host with [`Handle::set_hosted`] afterwards.
    ///
    /// Returns the version of a view that contains the types. This node has already applied that version. If the
    /// registration changes nothing, no command is proposed.
    ///
    /// # Errors
    /// Fails if a definition is invalid, or with `IncompatibleType` or `UnknownSystem`. Fails with `StoreUnavailable`,
    /// which can be retried, if the command was not committed in time or if an older member does not support a type's
    /// settings.
    pub async fn register_types(
        &self,
        system: &str,
        mut types: Vec<TypeDefinition>,
        descriptor_set: bytes::Bytes,
    ) -> Result<u64, CallError> {
        let is_annotated = self.retain_supported_annotations(&mut types);
        let command = self.registration(system, types, &descriptor_set);
        let command = if is_annotated {
            let groups = vec![(TypesOfferedWith::new(command), Vec::new())];
            Command::TypesAnnotated(TypesAnnotated::new(TypesEvolved { groups }))
        } else if TypesOfferedWith::is_needed(&command.types) {
            Command::TypesOfferedWith(TypesOfferedWith::new(command))
        } else {
            Command::TypesOffered(TypesOffered(command))
        };
        self.propose_if_needed(command).await
    }

    /// Removes the JSON schemas from the annotations if any member is too old to store annotations. Returns true if any
    /// annotations remain.
    ///
    /// Dropping the schemas is safe, because they only describe the actions. The list of internal actions restricts
    /// access, so it is never dropped. A cluster with an old member rejects such a registration instead.
    fn retain_supported_annotations(&self, types: &mut [TypeDefinition]) -> bool {
        if !self.proposer.cluster_supports(ANNOTATIONS_VERSION) {
            for TypeDefinition { annotations, .. } in &mut *types {
                let internal = std::mem::take(&mut annotations.internal);
                *annotations = Annotations { internal, ..Annotations::default() };
            }
        }
        types.iter().any(|definition| !definition.annotations.is_empty())
    }

    fn registration(&self, system: &str, types: Vec<TypeDefinition>, set: &[u8]) -> RegisterTypes {
        let descriptor_set = (!set.is_empty()).then(|| DescriptorSet {
            hash: format!("{:032x}", xxh3_128(set)),
            bytes: set.to_vec(),
        });
        RegisterTypes { system: system.to_owned(), node: self.node, types, descriptor_set }
    }

    /// Replaces the indexes, declared queries, projection and log settings of a type. Returns a view version that
    /// contains the change.
    ///
    /// # Errors
    /// Fails with `DescriptorChanged` if `queries` was built from an outdated view, and with `InvalidQuery` if projections
    /// would form a cycle. Can also fail with `StoreUnavailable`; see [`Handle::register_types`].
    pub async fn set_queries(&self, type_id: u32, queries: TypeQueries) -> Result<u64, CallError> {
        let command = SetQueries::command(type_id, queries);
        self.proposer.check_admitted(&command)?;
        self.proposer.propose(&command).await
    }

    /// Creates a system unless it exists. Returns a view version that contains it.
    ///
    /// # Errors
    /// Fails if the name is invalid or there are too many systems. Can also fail with `StoreUnavailable`; see
    /// [`Handle::register_types`].
    pub async fn create_system(&self, name: &str) -> Result<u64, CallError> {
        let command = CreateSystem { name: name.to_owned() };
        self.propose_if_needed(Command::CreateSystem(command)).await
    }

    /// Tells the control plane whether the types, given as (system, type), have a host on this node.
    ///
    /// Changes are committed asynchronously, in batches:
    ///
    /// * When a type gets its first host on this node, the change is proposed immediately.
    /// * When a type loses its last host on this node, the change takes effect after the grace period, and only if
    ///   another node has a host.
    /// * A report for an unregistered type is kept until the type is registered.
    #[expect(clippy::unused_async, reason = "callers must not rely on it being immediate")]
    pub async fn set_hosted(&self, types: Vec<(Arc<str>, Arc<str>)>, hosted: bool) {
        self.hosted.set(types, hosted);
    }

    /// Reports that the types, given as (system, type), have permanently lost their last host on this node. If another
    /// node has a host, this node stops being eligible for their shards immediately, without a grace period.
    pub fn hosts_left(&self, types: Vec<(Arc<str>, Arc<str>)>) {
        self.hosted.leave(types);
    }

    /// Reports that this node has released moving shards: it will not run or commit anything in these epochs. This
    /// method does not block. The report is retried until the view reflects it.
    pub fn released(&self, shards: Vec<(ShardId, Epoch)>) {
        self.reports.released(shards);
    }

    /// Reports shards whose epoch in the store is higher than the epoch that this node was assigned. The cluster then
    /// raises each shard's epoch above the stored one. Never waits.
    pub fn epoch_too_low(&self, stored: Vec<(ShardId, Epoch)>) {
        self.reports.too_low(stored);
    }

    /// Completes only if the control plane fails fatally. The node must then exit.
    pub fn fatal(&self) -> impl Future<Output = Fatal> + Send + use<> {
        let mut fatal = self.fatal.clone();
        async move {
            let error = fatal.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
            match error {
                Some(fatal) => fatal,
                // An orderly shutdown: nothing failed.
                None => std::future::pending().await,
            }
        }
    }

    /// Returns true if this node currently considers itself the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        let metrics = self.proposer.raft.metrics();
        metrics.borrow_watched().current_leader == Some(self.node.0)
    }

    /// Proposes the command, unless a dry run on the local state succeeds without changing anything. A command that
    /// fails the dry run is still proposed, because the leader's state may be newer.
    async fn propose_if_needed(&self, command: Command) -> Result<u64, CallError> {
        {
            let state = self.proposer.replicated.read();
            let tried = state.dry_run(command.clone());
            if !tried.changed && tried.outcome.is_ok() {
                return Ok(state.version);
            }
        }
        self.proposer.check_admitted(&command)?;
        self.proposer.propose(&command).await
    }
}
