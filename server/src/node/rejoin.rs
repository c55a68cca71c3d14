//! Implements `cluster.rejoin_after_removal`: repeats the start as a new member if the node turns out to be removed.

use std::time::Duration;

use callboard_control_plane::{
    ControlPlane, Error as ControlError, Fatal, Handle, OpenedControlPlane, rejoin,
};
use callboard_types::Tick;
use tokio_util::sync::CancellationToken;

use super::{Background, Error, Monitoring, Node, OpenedStore, Parts, membership};
use crate::Config;

/// How often a starting node checks whether it has its lease.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Returns true if the node has been a member before, and should join again if it was removed since.
fn may_rejoin(config: &Config) -> bool {
    let cluster = &config.cluster;
    cluster.rejoin_after_removal && !cluster.peers.is_empty() && !membership::is_new(config)
}

/// Starts the node's components, at most twice. The admin port and the store stay open in between.
pub(super) async fn start(
    store: &OpenedStore,
    observers: &mut Monitoring,
    stop: &CancellationToken,
    background: &mut Background,
) -> Result<Parts, Error> {
    let config = &store.config;
    let attempt = stop.child_token();
    let mut tasks = Background::default();
    match Node::start_components(store, observers, &attempt, &mut tasks).await {
        Err(Error::Control(ControlError::Fatal(
            Fatal::RemovedWhileOffline(node) | Fatal::Removed(node),
        ))) if may_rejoin(config) => {
            attempt.cancel();
            tasks.abort().await;
            rejoin::archive(&config.node.data)?;
            tracing::info!(%node, archive = rejoin::ARCHIVE, "this node was removed; joining again as a new node");
            Node::start_components(store, observers, stop, background).await
        }
        started => {
            background.0.append(&mut tasks.0);
            started
        }
    }
}

/// Starts the control plane. A node that may have to rejoin also waits for its lease, which proves that it is still a
/// member. The other components cannot change their node id once they have started.
pub(super) async fn start_control_plane(
    config: &Config,
    opened: OpenedControlPlane,
) -> Result<(ControlPlane, Handle), ControlError> {
    let must_confirm = may_rejoin(config);
    let (control, handle) = opened.start().await?;
    while must_confirm && !handle.lease().is_valid_at(Tick::now()) {
        if let Ok(fatal) = tokio::time::timeout(LEASE_CHECK_INTERVAL, handle.fatal()).await {
            control.shutdown().await;
            return Err(fatal.into());
        }
    }
    Ok((control, handle))
}
