//! Drops spilled outcomes, one table at a time, and ids of messages that nobody repeats any more.
//!
//! The table's row in `spill_slot` is locked first: commits that put packs into the table hold it, so a table in use is
//! passed over, and one that is being emptied is not filled.

use callboard_statestore::Error;
use callboard_types::limits::DELIVERED_WINDOW_MS;

use super::{
    dialect::Failure,
    lane::Lane,
    rows::Parameters,
    sql::{self, Statement},
};
use crate::columns::Columns;

/// Ids of messages that are dropped at a time.
const IDS_MAX: i64 = 1_000;
/// Packs that are dropped at a time where a transaction cannot empty a table at once.
const PACKS_MAX: i64 = 500;

impl Lane {
    /// Drops a piece of what no shard needs any more. True if there is more of it.
    pub(super) async fn expire(&mut self) -> Result<bool, Failure> {
        let work = self.drop_over().await;
        self.finish(work).await
    }

    async fn drop_over(&mut self) -> Result<bool, Failure> {
        self.link.begin().await?;
        let rows = self.link.rows(sql::LOW_WATER, Parameters::default()).await?;
        let Some(low_water) = rows.first().map_or(Ok(None), |row| row.number_if_any(0))? else {
            return Ok(false);
        };
        let before = low_water.saturating_sub(DELIVERED_WINDOW_MS);
        let more_ids = self.drop_piece(Statement::DropOld, before, IDS_MAX).await?;
        Ok(self.empty_one(low_water).await? || more_ids)
    }

    /// Empties one spill table that no shard needs any more. True if there is more to empty.
    async fn empty_one(&mut self, low_water: i64) -> Result<bool, Failure> {
        let over = self.link.rows(sql::SLOTS_OVER, Parameters::default().and(low_water)).await?;
        let Some(first) = over.first() else {
            return Ok(false);
        };
        let slot = first.place(0)?;
        if slot >= self.slots.len() {
            let text = format!("spill_slot names table {slot}, which does not exist");
            return Err(Error::Fatal(text).into());
        }
        if self.drop_piece(Statement::Empty(slot), first.number(1)?, PACKS_MAX).await? {
            return Ok(true);
        }
        self.link.rows(sql::SLOT_EMPTY, Parameters::default().and(first.number(0)?)).await?;
        metrics::counter!(crate::measures::SPILL_TABLES_EMPTIED_TOTAL).increment(1);
        Ok(over.len() > 1)
    }

    /// True if the piece was as large as it may be.
    async fn drop_piece(&mut self, of: Statement, before: i64, most: i64) -> Result<bool, Failure> {
        let rows = self.link.rows(of, Parameters::default().and(before).and(most)).await?;
        Ok(rows.first().map_or(Ok(0), |row| row.number(0))? >= most)
    }
}
