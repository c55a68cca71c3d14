//! Cluster queries and commands for the nemesis: the leader, shard owners and membership.

use std::time::Duration;

use callboard_proto::{
    control::v1::{
        DrainNodeRequest, GetActorTypeRequest, GetClusterStatusRequest, GetClusterStatusResponse,
        NodeState, RemoveNodeRequest, UndrainNodeRequest,
        actor_types_service_client::ActorTypesServiceClient,
        cluster_service_client::ClusterServiceClient,
    },
    types::v1::ActorId,
};
use callboard_types::shard;
use tonic::transport::{Channel, Endpoint};

use super::{Error, node};
use crate::net::Port;

/// The timeout of a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of a membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Opens a connection to a node for one request.
///
/// # Errors
/// Fails if the node does not accept the connection in time.
pub async fn connect(port: Port, timeout: Duration) -> Result<Channel, Error> {
    let address = node::gateway(port);
    Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Error::failed(format!("{address}: {error}")))?
        .connect_timeout(QUERY_TIMEOUT)
        .timeout(timeout)
        .connect()
        .await
        .map_err(|error| Error::failed(format!("failed to connect to node {port}: {error}")))
}

/// Returns the cluster status as one node reports it.
///
/// # Errors
/// Fails if the node does not respond in time.
pub async fn status(port: Port) -> Result<GetClusterStatusResponse, Error> {
    let channel = connect(port, QUERY_TIMEOUT).await?;
    let answer = ClusterServiceClient::new(channel)
        .get_cluster_status(GetClusterStatusRequest {})
        .await
        .map_err(|status| Error::failed(format!("node {port}: {}", status.message())))?;
    Ok(answer.into_inner())
}

/// Returns the cluster status from the first of these nodes that responds.
pub async fn any_status(ports: &[Port]) -> Option<GetClusterStatusResponse> {
    for port in ports {
        if let Ok(status) = status(*port).await {
            return Some(status);
        }
    }
    None
}

/// Returns the port of the node with the given node id.
#[must_use]
pub fn port_of(status: &GetClusterStatusResponse, node: u64) -> Option<Port> {
    let found = status.nodes.iter().find(|one| one.node_id == node)?;
    let host = found.address.rsplit_once(':')?.0;
    host.rsplit_once('.')?.1.parse().ok()
}

/// Returns the node id of the node at a port.
#[must_use]
pub fn node_id_of(status: &GetClusterStatusResponse, port: Port) -> Option<u64> {
    let address = node::gateway(port);
    status.nodes.iter().find(|node| node.address == address).map(|node| node.node_id)
}

/// Returns the leader's port, as reported by any of these nodes.
pub async fn leader(ports: &[Port]) -> Option<Port> {
    let status = any_status(ports).await?;
    port_of(&status, status.leader_id)
}

/// Returns the port of the node that owns an actor's shard, as reported by any of these nodes.
pub async fn owner(ports: &[Port], actor: &ActorId) -> Option<Port> {
    let status = any_status(ports).await?;
    for port in ports {
        if let Some(owner) = owner_by(*port, actor).await {
            return port_of(&status, owner);
        }
    }
    None
}

async fn owner_by(port: Port, actor: &ActorId) -> Option<u64> {
    let channel = connect(port, QUERY_TIMEOUT).await.ok()?;
    let request = GetActorTypeRequest {
        system: actor.system.clone(),
        r#type: actor.r#type.clone(),
        ..Default::default()
    };
    let described =
        ActorTypesServiceClient::new(channel).get_actor_type(request).await.ok()?.into_inner();
    let count = u32::try_from(described.shards.len()).ok()?;
    let shard = shard::shard_of(&actor.key, count);
    described.shards.iter().find(|owner| owner.shard == shard).map(|owner| owner.node_id)
}

/// Returns true if the node at a port is a cluster member and is up.
#[must_use]
pub fn is_up(status: &GetClusterStatusResponse, port: Port) -> bool {
    let address = node::gateway(port);
    let found = status.nodes.iter().find(|node| node.address == address);
    found.is_some_and(|node| node.state() == NodeState::Up)
}

/// A membership change for one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Moves all shards off the node.
    Drain,
    /// Allows the node to own shards again.
    Undrain,
    /// Removes the node permanently.
    Remove,
}

/// Asks the node at `asked` to apply a change to the node at `port`. Removing a node that is not a member succeeds.
///
/// # Errors
/// Fails if the node does not respond or rejects the change.
pub async fn change(asked: Port, port: Port, change: Change) -> Result<(), Error> {
    let status = status(asked).await?;
    let Some(node_id) = node_id_of(&status, port) else {
        return match change {
            Change::Remove => Ok(()),
            _ => Err(Error::failed(format!("node {asked} does not know node {port}"))),
        };
    };
    let mut client = ClusterServiceClient::new(connect(asked, CHANGE_TIMEOUT).await?);
    let done = match change {
        Change::Drain => client.drain_node(DrainNodeRequest { node_id }).await.map(|_| ()),
        Change::Undrain => client.undrain_node(UndrainNodeRequest { node_id }).await.map(|_| ()),
        Change::Remove => client.remove_node(RemoveNodeRequest { node_id }).await.map(|_| ()),
    };
    done.map_err(|status| Error::failed(format!("node {asked}: {}", status.message())))
}
