//! `callboard cluster rebalance|snapshot`.

use callboard_proto::control::v1::{RebalanceRequest, TakeSnapshotRequest};

use crate::{
    args::Global,
    commands::cluster::change::{self, Change},
    failure::Failure,
};

/// Spreads the shards evenly.
pub(super) async fn rebalance(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let request = RebalanceRequest {};
    let answer = connection.call(connection.cluster().rebalance(request)).await?;
    global.reporter().note(&match answer.shards_moving {
        0 => "the shards are already balanced".to_owned(),
        count => format!(
            "moving {count} shards; follow the progress with `callboard cluster status --watch`"
        ),
    });
    let shards_moving = Some(answer.shards_moving);
    change::print(global, &Change { action: "rebalance", shards_moving, ..Change::default() })
}

/// Writes a snapshot.
pub(super) async fn snapshot(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let request = TakeSnapshotRequest {};
    let answer = connection.call(connection.cluster().take_snapshot(request)).await?;
    let text = format!("took a snapshot up to log index {}", answer.log_index);
    global.reporter().note(&text);
    let log_index = Some(answer.log_index);
    change::print(global, &Change { action: "snapshot", log_index, ..Change::default() })
}
