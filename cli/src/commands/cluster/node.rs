//! `callboard cluster drain|undrain|remove NODE` and `callboard cluster leave`.

use callboard_proto::control::v1::{DrainNodeRequest, RemoveNodeRequest, UndrainNodeRequest};
use clap::Args;

use crate::{
    args::Global,
    commands::cluster::{
        change::{self, Change},
        node_ref::NodeRef,
        status::Cluster,
        watch,
    },
    failure::Failure,
};

/// The arguments of `callboard cluster drain`.
#[derive(Args)]
pub(crate) struct DrainArgs {
    /// Id, name or address, as shown by `callboard cluster status`, or `self` for the connected node
    #[arg(value_name = "NODE")]
    node: NodeRef,

    /// Wait until the node owns no shards. --timeout limits the wait
    #[arg(long)]
    wait: bool,
}

/// The arguments of `callboard cluster undrain`.
#[derive(Args)]
pub(crate) struct UndrainArgs {
    /// Id, name or address, as shown by `callboard cluster status`, or `self` for the connected node
    #[arg(value_name = "NODE")]
    node: NodeRef,
}

/// The arguments of `callboard cluster remove`.
#[derive(Args)]
pub(crate) struct RemoveArgs {
    /// Id, name or address, as shown by `callboard cluster status`, or `self` for the connected node. The cluster
    /// never reuses the id of a removed node
    #[arg(value_name = "NODE")]
    node: NodeRef,
}

// === impl DrainArgs ===

impl DrainArgs {
    /// Starts the drain and, with `--wait`, waits for it to finish.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let node = self.node.resolve(&connection).await?;
        let request = DrainNodeRequest { node_id: node };
        let answer = connection.call(connection.cluster().drain_node(request)).await?;
        let talk = global.reporter();
        talk.note(&format!("node {node} is draining; it owns {} shards", answer.shards_owned));
        if self.wait {
            let owns_nothing = |cluster: &Cluster| cluster.shards_of(node) == 0;
            let drained = watch::until(&connection, owns_nothing);
            connection.within_timeout(drained, "the drain continues").await?;
            talk.note(&format!("node {node} owns no shards and can be stopped"));
        }
        let shards_owned = Some(if self.wait { 0 } else { answer.shards_owned });
        change::print(global, &Change { shards_owned, ..Change::of_node("drain", node) })
    }
}

// === impl UndrainArgs ===

impl UndrainArgs {
    /// Ends the drain.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let node = self.node.resolve(&connection).await?;
        let request = UndrainNodeRequest { node_id: node };
        connection.call(connection.cluster().undrain_node(request)).await?;
        global.reporter().note(&format!(
            "node {node} can own shards again; run `callboard cluster rebalance` to move shards to it now"
        ));
        change::print(global, &Change::of_node("undrain", node))
    }
}

// === impl RemoveArgs ===

impl RemoveArgs {
    /// The arguments that `callboard cluster leave` stands for.
    pub(super) const CONNECTED: Self = Self { node: NodeRef::Connected };

    /// Removes the node.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let node = self.node.resolve_for_removal(&connection).await?;
        let request = RemoveNodeRequest { node_id: node };
        connection.call(connection.cluster().remove_node(request)).await?;
        global.reporter().note(&format!(
            "removed node {node} from the cluster; it can rejoin as a new node with an empty data directory, or with \
             cluster.rejoin_after_removal"
        ));
        change::print(global, &Change::of_node("remove", node))
    }
}
