//! `callboard.control.v1.ClusterService`, which any node can serve.
//!
//! Changes are Raft commands, which are forwarded to the leader. Only lease queries and leadership transfers call the
//! leader directly.

mod events;
pub(crate) mod status;

use std::{pin::Pin, sync::Arc, time::Duration};

use callboard_proto::control::v1::{
    BackupControlPlaneRequest, BackupControlPlaneResponse, DrainNodeRequest, DrainNodeResponse,
    GetClusterStatusRequest, GetClusterStatusResponse, RebalanceRequest, RebalanceResponse,
    RemoveNodeRequest, RemoveNodeResponse, TakeSnapshotRequest, TakeSnapshotResponse,
    TransferLeaderRequest, TransferLeaderResponse, UndrainNodeRequest, UndrainNodeResponse,
    WatchClusterStatusRequest, WatchClusterStatusResponse, cluster_service_server::ClusterService,
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{CallError, ClusterView, NodeId, Target};
use futures::{Stream, StreamExt};
use tonic::{Request, Response, Status};

use crate::Handle;

/// The minimum interval between messages to one watcher. Changes within one interval are combined.
const WATCH_PAUSE: Duration = Duration::from_millis(100);
/// The maximum interval between messages to one watcher. Regular messages keep the watcher's lease data up to date.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// The size of one backup chunk, in bytes.
const BACKUP_CHUNK_BYTES: usize = 1024 * 1024;
/// How long [`ClusterService::remove_node`] waits for a drain if the call has no deadline of its own.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(60);

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The service for cluster status and operations.
#[derive(Clone, Debug)]
pub struct Cluster {
    handle: Handle,
}

impl Cluster {
    /// Creates the service.
    #[must_use]
    pub fn new(handle: Handle) -> Self {
        Self { handle }
    }

    async fn status(&self, view: &ClusterView) -> GetClusterStatusResponse {
        let leases = self.handle.leases().await;
        let mut status = self.handle.status_of(view, leases.as_deref());
        status::count_shards(&mut status, view);
        status
    }

    /// Checks that the caller has the method's permission for the whole cluster.
    fn admit<T>(&self, request: &Request<T>) -> Result<(), Status> {
        AuthContext::of(request).check(&Target::CLUSTER).map_err(refused)
    }

    /// Like `admit`, and names the affected node in the audit log.
    fn admit_for<T>(&self, request: &Request<T>, node: NodeId) -> Result<(), Status> {
        AuthContext::of(request).check_cluster(&format!("node {node}")).map_err(refused)
    }

    /// Converts a requested node id. 0 means this node.
    fn node_or_self(&self, node: u64) -> NodeId {
        if node == 0 { self.handle.node() } else { NodeId(node) }
    }
}

/// The state of one `WatchClusterStatus` stream.
struct Watcher {
    cluster: Cluster,
    /// The last view that was sent, and the number of views that this node had published at that point.
    before: Option<(Arc<ClusterView>, u64)>,
}

impl Watcher {
    /// Waits for a change or the refresh interval, and returns the next message.
    async fn next(mut self) -> (Result<WatchClusterStatusResponse, Status>, Self) {
        let handle = self.cluster.handle.clone();
        let Some((before, seen)) = self.before.take() else {
            let (view, seen) = handle.proposer.publisher.current_with_count();
            let status = Some(self.cluster.status(&view).await);
            self.before = Some((view, seen));
            return (Ok(WatchClusterStatusResponse { status, events: vec![], changes: 0 }), self);
        };
        tokio::time::sleep(WATCH_PAUSE).await;
        let mut views = handle.view();
        let changed = views.wait_for(|view| !Arc::ptr_eq(view, &before));
        // On a timeout, send the status anyway.
        let _ = tokio::time::timeout(WATCH_INTERVAL, changed).await;
        let (view, count) = handle.proposer.publisher.current_with_count();
        let changes = u32::try_from(count - seen).unwrap_or(u32::MAX);
        let events = events::between(&before, &view);
        let status = Some(self.cluster.status(&view).await);
        self.before = Some((view, count));
        (Ok(WatchClusterStatusResponse { status, events, changes }), self)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn refused(error: CallError) -> Status {
    to_status(&error)
}

#[tonic::async_trait]
impl ClusterService for Cluster {
    type WatchClusterStatusStream = ResponseStream<WatchClusterStatusResponse>;
    type BackupControlPlaneStream = ResponseStream<BackupControlPlaneResponse>;

    async fn get_cluster_status(
        &self,
        request: Request<GetClusterStatusRequest>,
    ) -> Result<Response<GetClusterStatusResponse>, Status> {
        self.admit(&request)?;
        let view = self.handle.view().borrow().clone();
        Ok(Response::new(self.status(&view).await))
    }

    /// Keeps only one view per watcher, so a slow watcher receives several changes in one message.
    async fn watch_cluster_status(
        &self,
        request: Request<WatchClusterStatusRequest>,
    ) -> Result<Response<Self::WatchClusterStatusStream>, Status> {
        self.admit(&request)?;
        let watcher = Watcher { cluster: self.clone(), before: None };
        let messages =
            futures::stream::unfold(watcher, |watcher| async { Some(watcher.next().await) });
        Ok(Response::new(messages.boxed()))
    }

    async fn drain_node(
        &self,
        request: Request<DrainNodeRequest>,
    ) -> Result<Response<DrainNodeResponse>, Status> {
        let node = self.node_or_self(request.get_ref().node_id);
        self.admit_for(&request, node)?;
        self.handle.set_draining(node, true).await.map_err(refused)?;
        let shards_owned = self.handle.shards_of(node);
        Ok(Response::new(DrainNodeResponse { shards_owned }))
    }

    async fn undrain_node(
        &self,
        request: Request<UndrainNodeRequest>,
    ) -> Result<Response<UndrainNodeResponse>, Status> {
        let node = self.node_or_self(request.get_ref().node_id);
        self.admit_for(&request, node)?;
        self.handle.set_draining(node, false).await.map_err(refused)?;
        Ok(Response::new(UndrainNodeResponse {}))
    }

    async fn remove_node(
        &self,
        request: Request<RemoveNodeRequest>,
    ) -> Result<Response<RemoveNodeResponse>, Status> {
        let node = NodeId(request.get_ref().node_id);
        self.admit_for(&request, node)?;
        self.handle.remove_node(node, REMOVE_TIMEOUT).await.map_err(refused)?;
        Ok(Response::new(RemoveNodeResponse {}))
    }

    async fn rebalance(
        &self,
        request: Request<RebalanceRequest>,
    ) -> Result<Response<RebalanceResponse>, Status> {
        self.admit(&request)?;
        let shards_moving = self.handle.rebalance().await.map_err(refused)?;
        Ok(Response::new(RebalanceResponse { shards_moving }))
    }

    async fn take_snapshot(
        &self,
        request: Request<TakeSnapshotRequest>,
    ) -> Result<Response<TakeSnapshotResponse>, Status> {
        self.admit(&request)?;
        let log_index = self.handle.take_snapshot().await.map_err(refused)?;
        Ok(Response::new(TakeSnapshotResponse { log_index }))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let to = NodeId(request.get_ref().node_id);
        if to == NodeId::ZERO { self.admit(&request) } else { self.admit_for(&request, to) }?;
        let (leader, term) = self.handle.transfer_leader(to).await.map_err(refused)?;
        Ok(Response::new(TransferLeaderResponse { leader_id: leader.0, term }))
    }

    async fn backup_control_plane(
        &self,
        request: Request<BackupControlPlaneRequest>,
    ) -> Result<Response<Self::BackupControlPlaneStream>, Status> {
        self.admit(&request)?;
        let bytes = bytes::Bytes::from(self.handle.backup().await.map_err(refused)?);
        let pieces = (0..bytes.len()).step_by(BACKUP_CHUNK_BYTES).map(move |from| {
            let chunk = bytes.slice(from..bytes.len().min(from + BACKUP_CHUNK_BYTES));
            Ok(BackupControlPlaneResponse { chunk })
        });
        Ok(Response::new(futures::stream::iter(pieces).boxed()))
    }
}
