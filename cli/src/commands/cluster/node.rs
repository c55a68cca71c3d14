//! `callboard cluster drain|undrain|remove NODE`.

use callboard_proto::control::v1::{DrainNodeRequest, RemoveNodeRequest, UndrainNodeRequest};
use clap::Args;

use crate::{
    args::Global,
    commands::cluster::{status::Cluster, watch},
    failure::Failure,
};

/// The arguments of `callboard cluster drain`.
#[derive(Args)]
pub(crate) struct DrainArgs {
    /// Node id, as shown by `callboard cluster status`
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    node: u64,

    /// Wait until the node owns no shards. --timeout limits the wait
    #[arg(long)]
    wait: bool,
}

/// The arguments of `callboard cluster undrain`.
#[derive(Args)]
pub(crate) struct UndrainArgs {
    /// Node id, as shown by `callboard cluster status`
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    node: u64,
}

/// The arguments of `callboard cluster remove`.
#[derive(Args)]
pub(crate) struct RemoveArgs {
    /// Node id, as shown by `callboard cluster status`. The cluster never reuses the id of a removed node
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    node: u64,
}

// === impl DrainArgs ===

impl DrainArgs {
    /// Starts the drain and, with `--wait`, waits for it to finish.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = DrainNodeRequest { node_id: self.node };
        let answer = connection.call(connection.cluster().drain_node(request)).await?;
        let talk = global.reporter();
        talk.note(&format!(
            "node {} is draining; it owns {} shards",
            self.node, answer.shards_owned
        ));
        if self.wait {
            let owns_nothing = |cluster: &Cluster| cluster.shards_of(self.node) == 0;
            let drained = watch::until(&connection, owns_nothing);
            connection.within_timeout(drained, "the drain continues").await?;
            talk.note(&format!("node {} owns no shards and can be stopped", self.node));
        }
        Ok(())
    }
}

// === impl UndrainArgs ===

impl UndrainArgs {
    /// Ends the drain.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = UndrainNodeRequest { node_id: self.node };
        connection.call(connection.cluster().undrain_node(request)).await?;
        global.reporter().note(&format!(
            "node {} can own shards again; run `callboard cluster rebalance` to move shards to it now",
            self.node
        ));
        Ok(())
    }
}

// === impl RemoveArgs ===

impl RemoveArgs {
    /// Removes the node.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = RemoveNodeRequest { node_id: self.node };
        connection.call(connection.cluster().remove_node(request)).await?;
        global.reporter().note(&format!(
            "removed node {} from the cluster; it can rejoin as a new node with an empty data directory",
            self.node
        ));
        Ok(())
    }
}
