//! The interfaces that the data plane needs from the control plane. The node's adapters implement them.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_types::{
    CallError, ClusterView, DueCursor, Epoch, Lease, Millis, Occurrence, OccurrenceResult, ShardId,
    TypeDefinition, evolution::TypeGroup, queries::TypeQueries,
};
use tokio::sync::watch;

/// Reads and changes the cluster metadata.
#[async_trait]
pub trait Directory: std::fmt::Debug + Send + Sync + 'static {
    /// Returns a receiver for the newest cluster view.
    fn view(&self) -> watch::Receiver<Arc<ClusterView>>;

    /// Returns the node's lease, which entitles it to reply for its shards. A reply that is not backed by a commit,
    /// such as the result of a read, is sent only if the lease is valid at that moment.
    fn lease(&self) -> Lease;

    /// Returns the time for which the store is known to belong to this cluster. After it, a recovery may have given the
    /// store to another cluster, so calls to durable actors wait. The default suits a store that no other process can use.
    fn store_lease(&self) -> Lease {
        Lease::unlimited()
    }

    /// Returns true if the store was ever found restored to an earlier point.
    fn was_store_restored(&self) -> bool {
        false
    }

    /// Returns why the store lease is not being renewed, if that is known.
    fn store_failure(&self) -> Option<String> {
        None
    }

    /// Reports that this node has released shards that are moving: no turn of these epochs is running or will ever be
    /// committed. Never blocks. The report is resent until a leader receives it.
    fn released(&self, shards: Vec<(ShardId, Epoch)>);

    /// Reports that the epochs in the store are higher than those that this node was assigned for these shards. The
    /// control plane then assigns epochs above the stored ones. Never blocks.
    fn epoch_too_low(&self, stored: Vec<(ShardId, Epoch)>);

    /// Registers types for a system atomically, and returns the version of a cluster view that contains them.
    ///
    /// # Errors
    /// Returns `IncompatibleType` if a definition conflicts with a registered one, `InvalidArgument` if one is
    /// malformed, or a retryable error if the control plane has no leader.
    async fn register_types(
        &self,
        system: &str,
        types: Vec<TypeDefinition>,
        descriptor_set: Bytes,
    ) -> Result<u64, CallError>;

    /// Registers types together with their schema histories. Called only if the cluster view [supports
    /// them](ClusterView::supports_schema_history).
    ///
    /// # Errors
    /// Fails like [`register_types`](Self::register_types). Also returns `DescriptorChanged` if a history was built
    /// from an outdated cluster view.
    async fn evolve_types(&self, _system: &str, _groups: Vec<TypeGroup>) -> Result<u64, CallError> {
        Err(CallError::new(
            callboard_types::ErrorKind::Internal,
            "this node does not support schema histories",
        ))
    }

    /// Replaces the indexes, declared queries, projection and log settings of a type. Returns the version of a cluster
    /// view that contains them.
    ///
    /// # Errors
    /// Returns `DescriptorChanged` unless the revision follows the stored one, `InvalidQuery` if projections would form a
    /// cycle, or a retryable error if the control plane has no leader.
    async fn set_queries(&self, _type_id: u32, _queries: TypeQueries) -> Result<u64, CallError> {
        Err(CallError::new(
            callboard_types::ErrorKind::Internal,
            "this node does not support queries",
        ))
    }

    /// Reports whether this node has hosts for the types, which are given as (system, type).
    async fn set_hosted(&self, types: Vec<(String, String)>, hosting: Hosting);

    /// Returns the cluster's schedules.
    fn schedules(&self) -> Arc<dyn Schedules> {
        Arc::new(NoSchedules)
    }
}

/// This node's replica of the cluster's schedules.
#[async_trait]
pub trait Schedules: std::fmt::Debug + Send + Sync + 'static {
    /// Returns a receiver whose value changes whenever any schedule changes.
    fn changed(&self) -> watch::Receiver<u64>;

    /// Returns up to `limit` occurrences after the cursor `after` that are due at or before `until`, ordered by
    /// [`Occurrence::at`]. It covers all schedules, regardless of which node owns their targets. An occurrence stays
    /// due until its result is committed.
    fn due(&self, after: DueCursor, until: Millis, limit: usize) -> Vec<Occurrence>;

    /// Returns the earliest due time that is later than `after`.
    fn next_due(&self, after: Millis) -> Option<Millis>;

    /// Waits until this replica has every change that the leader has now. The default suits a replica that cannot lag.
    ///
    /// # Errors
    /// Returns a retryable error while the control plane has no leader.
    async fn catch_up(&self) -> Result<(), CallError> {
        Ok(())
    }

    /// Reports the results of firings, and returns once they are committed. A duplicate result, or one for another
    /// generation, is ignored.
    ///
    /// # Errors
    /// Returns a retryable error while the control plane has no leader.
    async fn ended(&self, ends: Vec<OccurrenceResult>) -> Result<(), CallError>;

    /// Creates a one-shot schedule for a delayed call and returns its name. The name is derived from the request id, so
    /// a retry does not create a second schedule. The schedule is deleted once it has fired.
    ///
    /// `delay_ms` is the delay that the caller requested, or 0 if the caller specified a due time. Passing the delay
    /// keeps a clock correction from lengthening the delay.
    ///
    /// # Errors
    /// Returns `QuotaExceeded`, `RequestIdReused` if the request id belongs to another call, or a retryable error while
    /// the control plane has no leader.
    async fn once(
        &self,
        request_id: String,
        call: Occurrence,
        delay_ms: u64,
    ) -> Result<String, CallError>;
}

/// The implementation for a data plane without a scheduler. It has no schedules and cannot create any.
#[derive(Clone, Copy, Debug)]
pub struct NoSchedules;

#[async_trait]
impl Schedules for NoSchedules {
    fn changed(&self) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    fn due(&self, _: DueCursor, _: Millis, _: usize) -> Vec<Occurrence> {
        Vec::new()
    }

    fn next_due(&self, _: Millis) -> Option<Millis> {
        None
    }

    async fn ended(&self, _: Vec<OccurrenceResult>) -> Result<(), CallError> {
        Ok(())
    }

    async fn once(&self, _: String, _: Occurrence, _: u64) -> Result<String, CallError> {
        let text = "this node does not support schedules; the call was not accepted";
        Err(CallError::new(callboard_types::ErrorKind::QuotaExceeded, text))
    }
}

/// Whether a node has hosts for a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hosting {
    /// The node has at least one host.
    Some,
    /// The last host has disconnected. The host may be restarting, so the node stays eligible to own the type's shards
    /// for a while.
    None,
    /// The last host has disconnected and announced that it will not be replaced, so other nodes may take the shards
    /// immediately.
    NoneForGood,
}
