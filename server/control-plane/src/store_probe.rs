//! What the control plane needs to know about the state store, which it cannot access itself.

use std::{fmt, time::Duration};

use callboard_proto::peer::v1::GreetResponse;
use callboard_types::NodeId;
use futures::future::BoxFuture;

use crate::{health::StoreHealth, recover::are_related};

/// How long a joining node waits for its database to match a member's. The first node of a cluster greets other nodes
/// before it has written the cluster id.
pub const MATCH_TIMEOUT: Duration = Duration::from_secs(20);

/// The node's state store, as the control plane sees it.
pub trait StoreProbe: fmt::Debug + Send + Sync {
    /// Returns the store's current condition.
    fn health(&self) -> StoreHealth;

    /// Returns true if the store is known to belong to this cluster. Otherwise a recovery may have replaced the cluster.
    fn is_leased(&self) -> bool;

    /// Returns this node's *mark*, a counter that it keeps advancing in the database.
    fn mark(&self) -> u64;

    /// Reads the database's cluster id and the mark of a node. Waits if the database is unavailable, and fails with the
    /// cause if it stays so.
    fn read(&self, node: NodeId) -> BoxFuture<'_, Result<(Option<String>, u64), String>>;
}

/// The reason why a node's database is not the one that a member of a cluster uses.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mismatch {
    pub(crate) text: String,
    /// True if waiting cannot help.
    pub(crate) is_final: bool,
}

/// Compares what this node has read from its database with a member's earlier reply to a greeting.
pub(crate) fn compare(
    member: &GreetResponse,
    cluster: Option<&str>,
    mark: u64,
) -> Option<Mismatch> {
    let peer_cluster = &member.cluster_id;
    let text = match cluster {
        Some(stored) if stored != peer_cluster => wrong_cluster(stored, peer_cluster),
        Some(_) if mark >= member.store_mark => return None,
        Some(_) => format!(
            "the database is an outdated copy of the database of cluster {peer_cluster}: it lacks commits of node {}. Set \
             store.url to the database that the cluster's nodes use",
            member.node_id
        ),
        None => unnamed_store(peer_cluster),
    };
    // After a recovery, a node of the former cluster may reply before a node of the new one does.
    let is_final = cluster.is_some_and(|stored| !are_related(stored, peer_cluster));
    Some(Mismatch { text, is_final })
}

/// Explains that a node of cluster `ours` cannot use the database of cluster `stored`.
#[must_use]
pub fn wrong_cluster(stored: &str, ours: &str) -> String {
    let advice = match are_related(stored, ours) {
        // Ids begin with their creation time.
        true if stored > ours => {
            "A restore or a recovery has replaced that cluster. To add this node to the new cluster, start it with an \
             empty data directory"
        }
        true => {
            "The database is from before that cluster was restored or recovered. Set store.url to the cluster's current \
             store"
        }
        false => {
            "To run a separate cluster, use an empty database. Otherwise set store.url to the cluster's own store"
        }
    };
    format!("the database belongs to cluster {stored}, not to this node's cluster {ours}. {advice}")
}

/// Explains that a node of cluster `ours` cannot use a database that belongs to no cluster.
#[must_use]
pub fn unnamed_store(ours: &str) -> String {
    format!(
        "this node's cluster is {ours}, but its store does not have that cluster's id, so the store does not contain the \
         cluster's actors; set store.url to the cluster's store, or with SQLite, put store.db back into the data \
         directory. To move to another store, use `callboard store move`. To create a new \
         cluster, use another data directory and other peers"
    )
}
