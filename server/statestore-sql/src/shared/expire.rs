//! Deletes expired data: spilled outcomes (one table at a time), and the ids of broadcasts that can no longer be
//! redelivered.
//!
//! Before emptying a spill table, expiry locks the table's row in `spill_slot`. Commits that write to the table lock
//! the same row. Expiry therefore skips a table that is in use, and commits do not write to a table that is being
//! emptied.

use callboard_migrations::entities::{shard_fence, spill_slot};
use callboard_statestore::Error;
use callboard_types::Millis;
use sea_orm::ColumnTrait as _;

use super::{dialect::Failure, writer::Writer};
use crate::{
    maintenance::{Executor as _, clear_slot, expire_broadcast_ids, skip_locked},
    reads::filled_slots,
    select::{Select, SelectExt as _, from},
};

/// The maximum number of packs to delete at a time, on databases that cannot truncate a table in a transaction.
const PACKS_MAX: i64 = 500;

impl Writer {
    /// Deletes a bounded amount of expired data. Returns true if more remains.
    pub(super) async fn expire(&mut self) -> Result<bool, Failure> {
        let work = self.delete_expired().await;
        self.finish(work).await
    }

    async fn delete_expired(&mut self) -> Result<bool, Failure> {
        self.link.begin().await?;
        let lowest = from(shard_fence::Entity).expr(shard_fence::Column::LowWater.min()).take();
        let lowest = Select::new(self.link.backend(), &lowest, |row| row.nullable_number(0));
        let Some(low_water) = self.link.select(lowest).await?.pop().flatten() else {
            return Ok(false);
        };
        let more_ids = expire_broadcast_ids(&mut self.link, Millis(low_water)).await?;
        Ok(self.empty_one(low_water).await? || more_ids)
    }

    /// Empties one expired spill table. Returns true if more remains to be deleted.
    async fn empty_one(&mut self, low_water: i64) -> Result<bool, Failure> {
        use spill_slot::Column::HoldsUntil;
        let mut oldest =
            filled_slots().and_where(HoldsUntil.lte(low_water)).first(2, &[HoldsUntil]).take();
        let oldest = Select::new(self.link.backend(), skip_locked(&mut oldest), |row| {
            Ok((row.position(0)?, row.number(1)?))
        });
        let expired = self.link.select(oldest).await?;
        let Some(&(slot, holds_until)) = expired.first() else { return Ok(false) };
        if slot >= self.slots.len() {
            let text =
                format!("the spill_slot table refers to spill table {slot}, which does not exist");
            return Err(Error::Fatal(text).into());
        }
        if !self.link.empty_spill_table(slot, holds_until, PACKS_MAX).await? {
            return Ok(true);
        }
        clear_slot(&mut self.link, slot).await?;
        Ok(expired.len() > 1)
    }
}
