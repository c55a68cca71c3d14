//! `callboard cluster rebalance|snapshot`.

use callboard_proto::control::v1::{RebalanceRequest, TakeSnapshotRequest};

use crate::{args::Global, failure::Failure};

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
    Ok(())
}

/// Writes a snapshot.
pub(super) async fn snapshot(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let request = TakeSnapshotRequest {};
    let answer = connection.call(connection.cluster().take_snapshot(request)).await?;
    let text = format!("took a snapshot up to log index {}", answer.log_index);
    global.reporter().note(&text);
    Ok(())
}
