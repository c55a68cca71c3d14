//! Fence rows in the database file.

use std::collections::HashMap;

use callboard_statestore::Error;
use callboard_types::{Epoch, Millis, NodeId, ShardId};

use crate::{
    columns::Columns,
    counter::{signed, unsigned},
    fences::{Changes, Fence, Fences},
    sqlite::{
        connection::{Parameters, StoreConnection},
        sql::{Shape, Statements, chunks},
    },
};

const ALL: &str = "SELECT \"system\", \"type\", \"shard\", \"epoch\", \"node\", \"low_water\" FROM \"shard_fence\"";
const FORGET: &str = "DELETE FROM \"shard_fence\" WHERE \"system\" = ? AND \"type\" = ?";
/// The maximum number of rows per statement. Each row has six parameters.
const ROWS_MAX: usize = 256;

/// Reads all fence rows.
pub(crate) async fn read(connection: &mut StoreConnection) -> Result<Fences, Error> {
    let mut fences = HashMap::new();
    for row in connection.run_static(ALL).await? {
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
        fences.insert(shard, fence);
    }
    Ok(Fences(fences))
}

/// Deletes a type's fence rows, in the caller's transaction.
pub(crate) async fn forget(
    connection: &mut StoreConnection,
    system: &str,
    actor_type: &str,
) -> Result<(), Error> {
    let mut parameters = Parameters::with_capacity(2);
    parameters.string(system.to_owned()).string(actor_type.to_owned());
    connection.execute(FORGET.into(), parameters).await.map(|_| ())
}

/// Writes fence rows, in the caller's transaction.
pub(crate) async fn write(
    connection: &mut StoreConnection,
    statements: &mut Statements,
    changes: &Changes,
) -> Result<(), Error> {
    let mut rows = changes.iter();
    for count in chunks(changes.len(), ROWS_MAX) {
        let mut parameters = Parameters::with_capacity(count * 6);
        for (shard, fence) in rows.by_ref().take(count) {
            parameters
                .text(&shard.system)
                .text(&shard.actor_type)
                .number(i64::from(shard.number))
                .number(signed(fence.epoch.0))
                .number(signed(fence.node.0))
                .number(fence.low_water.0);
        }
        let text = statements.get(Shape::Fences { rows: count });
        connection.execute(text, parameters).await?;
    }
    Ok(())
}
