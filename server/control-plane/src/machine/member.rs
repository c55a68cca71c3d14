//! A node's membership record in the cluster metadata.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use callboard_types::{CallError, ErrorKind, NodeId, NodeState};

/// The members, by node id.
pub(super) type Members = BTreeMap<NodeId, Member>;

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub(super) address: Arc<str>,
    pub(super) peer_address: Arc<str>,
    pub(super) data_dir_id: Arc<str>,
    pub(super) incarnation: u64,
    /// False after the node joins, and after its lease expires. `NodeStarted` and `NodeUp` set it to true.
    pub(super) up: bool,
    /// True from when a drain is requested until the node restarts or the drain is cancelled.
    pub(super) draining: bool,
    pub(super) commands: (u32, u32),
}

impl Member {
    /// Returns the `host:port` at which callers and hosts reach the node's gateway.
    #[must_use]
    pub fn address(&self) -> &Arc<str> {
        &self.address
    }

    /// Returns the `host:port` at which other nodes reach this node. It is empty for a node that has never had peers.
    #[must_use]
    pub fn peer_address(&self) -> &Arc<str> {
        &self.peer_address
    }

    /// Returns the node's recorded incarnation id, or 0 if the node has not started since it joined.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Returns whether the node is up, draining or down.
    #[must_use]
    pub fn state(&self) -> NodeState {
        match (self.up, self.draining) {
            (false, _) => NodeState::Down,
            (true, true) => NodeState::Draining,
            (true, false) => NodeState::Up,
        }
    }

    /// Returns true if a drain was requested, even if the node is currently down.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.draining
    }

    /// Returns the command versions that the node can apply.
    #[must_use]
    pub fn commands(&self) -> RangeInclusive<u32> {
        self.commands.0..=self.commands.1
    }

    /// Returns true if the node is up and not draining, so that it can be assigned shards.
    #[must_use]
    pub fn takes_shards(&self) -> bool {
        self.state() == NodeState::Up
    }
}

/// Returns true if the node is a member and is not down, which means that it may be serving its shards.
pub(super) fn is_live(members: &Members, node: NodeId) -> bool {
    members.get(&node).is_some_and(|member| member.up)
}

/// Returns true if the node may be assigned shards.
pub(super) fn takes_shards(members: &Members, node: NodeId) -> bool {
    members.get(&node).is_some_and(Member::takes_shards)
}

/// Rejects a node whose range of command versions does not include the cluster's version.
pub(super) fn check_commands(commands: (u32, u32), cluster: u32) -> Result<(), CallError> {
    let (min, max) = commands;
    if min > max {
        return Err(CallError::new(
            ErrorKind::InvalidArgument,
            format!("invalid range of command versions: {min} to {max}"),
        ));
    }
    if (min..=max).contains(&cluster) {
        return Ok(());
    }
    let advice = if max < cluster {
        "start the node with a newer version of callboard"
    } else {
        "upgrade the other nodes to a newer version first"
    };
    Err(CallError::new(
        ErrorKind::PeerRefused,
        format!(
            "the cluster uses command version {cluster}, but this node supports only versions {min} to {max}; \
             {advice}"
        ),
    )
    .with("cluster_version", cluster))
}

/// Returns the error for a command that refers to an unknown node.
pub(super) fn no_such_node(node: NodeId) -> CallError {
    CallError::new(
        ErrorKind::InvalidArgument,
        format!(
            "the cluster has no node {node}. If the node was removed, give it an empty data directory and let it \
             join again"
        ),
    )
    .with("node", node)
}
