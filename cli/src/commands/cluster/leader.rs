//! `callboard cluster transfer-leader [NODE]`.

use callboard_proto::control::v1::TransferLeaderRequest;
use clap::Args;

use crate::{args::Global, failure::Failure};

/// The arguments of `callboard cluster transfer-leader`.
#[derive(Args)]
pub(crate) struct TransferArgs {
    /// Id of the voting node that becomes the leader. Default: any voting node other than the current leader
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    node: Option<u64>,
}

// === impl TransferArgs ===

impl TransferArgs {
    /// Transfers leadership.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = TransferLeaderRequest { node_id: self.node.unwrap_or_default() };
        let answer = connection.call(connection.cluster().transfer_leader(request)).await?;
        let text = format!("node {} is the leader in term {}", answer.leader_id, answer.term);
        global.reporter().note(&text);
        Ok(())
    }
}
