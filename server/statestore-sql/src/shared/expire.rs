//! Deletes expired data: spilled outcomes (one table at a time), and the ids of broadcasts that can no longer be
//! redelivered.
//!
//! Before emptying a spill table, expiry locks the table's row in `spill_slot`. Commits that write to the table lock
//! the same row. Expiry therefore skips a table that is in use, and commits do not write to a table that is being
//! emptied.

use callboard_statestore::Error;
use callboard_types::limits::DELIVERED_WINDOW_MS;

use super::{
    dialect::Failure,
    rows::Parameters,
    sql::{self, Statement},
    writer::Writer,
};
use crate::columns::Columns;

/// The maximum number of broadcast ids to delete at a time.
const IDS_MAX: i64 = 1_000;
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
        let rows = self.link.rows(sql::LOW_WATER, Parameters::default()).await?;
        let Some(low_water) = rows.first().map_or(Ok(None), |row| row.nullable_number(0))? else {
            return Ok(false);
        };
        let before = low_water.saturating_sub(DELIVERED_WINDOW_MS);
        let more_ids = self.delete_batch(Statement::ExpireBroadcastIds, before, IDS_MAX).await?;
        Ok(self.empty_one(low_water).await? || more_ids)
    }

    /// Empties one expired spill table. Returns true if more remains to be deleted.
    async fn empty_one(&mut self, low_water: i64) -> Result<bool, Failure> {
        let over = self.link.rows(sql::SLOTS_EXPIRED, Parameters::default().and(low_water)).await?;
        let Some(first) = over.first() else {
            return Ok(false);
        };
        let slot = first.position(0)?;
        if slot >= self.slots.len() {
            let text =
                format!("the spill_slot table refers to spill table {slot}, which does not exist");
            return Err(Error::Fatal(text).into());
        }
        if self.delete_batch(Statement::EmptySpillTable(slot), first.number(1)?, PACKS_MAX).await? {
            return Ok(true);
        }
        self.link.rows(sql::SLOT_EMPTY, Parameters::default().and(first.number(0)?)).await?;
        metrics::counter!(crate::metric_names::SPILL_TABLES_EMPTIED_TOTAL).increment(1);
        Ok(over.len() > 1)
    }

    /// Deletes up to `most` rows that are older than `before`. Returns true if it reached that limit.
    async fn delete_batch(
        &mut self,
        of: Statement,
        before: i64,
        most: i64,
    ) -> Result<bool, Failure> {
        let rows = self.link.rows(of, Parameters::default().and(before).and(most)).await?;
        Ok(rows.first().map_or(Ok(0), |row| row.number(0))? >= most)
    }
}
