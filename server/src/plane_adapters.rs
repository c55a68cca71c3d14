//! Implements the traits through which the data plane uses the control plane.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_control_plane::{Handle, store_probe::StoreProbe as _};
use callboard_data_plane::ports::{Directory, Hosting, Schedules};
use callboard_types::{
    CallError, ClusterView, DueCursor, Epoch, Lease, Millis, Occurrence, OccurrenceResult, ShardId,
    TypeDefinition, evolution::TypeGroup, queries::TypeQueries,
};
use tokio::sync::watch;

use crate::node::StoreMonitor;

/// Implements the data plane's `Directory` with the control plane.
#[derive(Debug)]
pub(crate) struct ControlDirectory(pub(crate) Handle, pub(crate) Arc<StoreMonitor>);

impl ControlDirectory {
    async fn ensure_system(&self, system: &str) -> Result<(), CallError> {
        if !self.0.view().borrow().has_system(system) {
            self.0.create_system(system).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Directory for ControlDirectory {
    fn view(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.0.view()
    }

    fn lease(&self) -> Lease {
        self.0.lease()
    }

    fn store_lease(&self) -> Lease {
        self.1.lease()
    }

    fn was_store_restored(&self) -> bool {
        self.1.was_restored()
    }

    fn store_failure(&self) -> Option<String> {
        self.1.health().failure
    }

    fn released(&self, shards: Vec<(ShardId, Epoch)>) {
        self.0.released(shards);
    }

    fn epoch_too_low(&self, stored: Vec<(ShardId, Epoch)>) {
        self.0.epoch_too_low(stored);
    }

    async fn register_types(
        &self,
        system: &str,
        types: Vec<TypeDefinition>,
        descriptor_set: Bytes,
    ) -> Result<u64, CallError> {
        self.ensure_system(system).await?;
        self.0.register_types(system, types, descriptor_set).await
    }

    async fn evolve_types(&self, system: &str, groups: Vec<TypeGroup>) -> Result<u64, CallError> {
        self.ensure_system(system).await?;
        self.0.evolve_types(system, groups).await
    }

    async fn set_queries(&self, type_id: u32, queries: TypeQueries) -> Result<u64, CallError> {
        // The metadata may say that index entries are stored, so a restore that loses them must be detectable.
        self.1.mark_writes().await?;
        self.0.set_queries(type_id, queries).await
    }

    fn schedules(&self) -> Arc<dyn Schedules> {
        Arc::new(ControlSchedules(self.0.schedules().clone()))
    }

    async fn set_hosted(&self, types: Vec<(String, String)>, hosting: Hosting) {
        let types = types.into_iter().map(|(system, name)| (system.into(), name.into()));
        let types = types.collect();
        match hosting {
            Hosting::Some => self.0.set_hosted(types, true).await,
            Hosting::None => self.0.set_hosted(types, false).await,
            Hosting::NoneForGood => self.0.hosts_left(types),
        }
    }
}

/// Implements the data plane's `Schedules` with the control plane's schedules.
#[derive(Debug)]
struct ControlSchedules(callboard_control_plane::Schedules);

#[async_trait]
impl Schedules for ControlSchedules {
    fn changed(&self) -> watch::Receiver<u64> {
        self.0.changed()
    }

    fn due(&self, after: DueCursor, until: Millis, limit: usize) -> Vec<Occurrence> {
        self.0.firings().due(after, until, limit)
    }

    fn next_due(&self, after: Millis) -> Option<Millis> {
        self.0.firings().next_due(after)
    }

    async fn catch_up(&self) -> Result<(), CallError> {
        self.0.catch_up().await
    }

    async fn ended(&self, ends: Vec<OccurrenceResult>) -> Result<(), CallError> {
        self.0.firings().record_results(ends).await
    }

    async fn once(
        &self,
        request_id: String,
        call: Occurrence,
        delay_ms: u64,
    ) -> Result<String, CallError> {
        self.0.once(&request_id, &call, delay_ms).await
    }
}
