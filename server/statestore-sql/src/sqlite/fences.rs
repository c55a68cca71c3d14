//! Fence rows in the database file.

use callboard_statestore::Error;
use callboard_types::{Epoch, Millis, NodeId, ShardId};

use crate::{
    columns::Columns,
    counter::{signed, unsigned},
    fences::{Changes, Fence, Fences},
    sqlite::{connection::StoreConnection, sql::Shape},
};

const ALL: &str = "SELECT \"system\", \"type\", \"shard\", \"epoch\", \"node\", \"low_water\" FROM \"shard_fence\"";
const FORGET: &str = "DELETE FROM \"shard_fence\" WHERE \"system\" = ? AND \"type\" = ?";

/// Reads all fence rows.
pub(crate) fn read(connection: &StoreConnection) -> Result<Fences, Error> {
    let fences = connection.prepare(ALL)?.rows((), |row| {
        let shard = ShardId {
            system: row.text(0)?.into(),
            actor_type: row.text(1)?.into(),
            number: u32::try_from(row.number(2)?).unwrap_or(u32::MAX),
        };
        let fence = Fence {
            epoch: Epoch(unsigned(row.number(3)?)),
            node: NodeId(unsigned(row.number(4)?)),
            low_water: Millis(row.number(5)?),
        };
        Ok((shard, fence))
    })?;
    Ok(Fences(fences.into_iter().collect()))
}

/// Deletes a type's fence rows, in the caller's transaction.
pub(crate) fn forget(
    connection: &StoreConnection,
    system: &str,
    actor_type: &str,
) -> Result<(), Error> {
    connection.execute(FORGET, (system, actor_type)).map(drop)
}

/// Writes fence rows, in the caller's transaction.
pub(crate) fn write(connection: &StoreConnection, changes: &Changes) -> Result<(), Error> {
    let rows = changes.iter().map(|(shard, fence)| {
        let epoch = signed(fence.epoch.0);
        let node = signed(fence.node.0);
        (&*shard.system, &*shard.actor_type, shard.number, epoch, node, fence.low_water.0)
    });
    connection.execute_each(Shape::Fence, rows)
}
