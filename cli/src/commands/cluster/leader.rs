//! `callboard cluster transfer-leader [NODE]`.

use callboard_proto::control::v1::TransferLeaderRequest;
use clap::Args;

use crate::{
    args::Global,
    commands::cluster::{
        change::{self, Change},
        node_ref::NodeRef,
    },
    failure::Failure,
};

/// The arguments of `callboard cluster transfer-leader`.
#[derive(Args)]
pub(crate) struct TransferArgs {
    /// Id, name or address of the voting node that becomes the leader, or `self` for the connected node. Default: any
    /// voting node other than the current leader
    #[arg(value_name = "NODE")]
    node: Option<NodeRef>,
}

// === impl TransferArgs ===

impl TransferArgs {
    /// Transfers leadership.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let node_id = match &self.node {
            Some(node) => node.resolve(&connection).await?,
            None => 0,
        };
        let request = TransferLeaderRequest { node_id };
        let answer = connection.call(connection.cluster().transfer_leader(request)).await?;
        let text = format!("node {} is the leader in term {}", answer.leader_id, answer.term);
        global.reporter().note(&text);
        let change = Change::of_node("transfer-leader", answer.leader_id);
        change::print(global, &Change { term: Some(answer.term), ..change })
    }
}
