//! Appends and deletes the entries of actor logs, in the caller's transaction.

use callboard_statestore::Error;
use callboard_types::Millis;

use crate::{
    budget::{Budget, TRIMS_MAX},
    columns::{self, Columns},
    counter::signed,
    plan::log::{LogChanges, LogRange, position_in_use},
    sqlite::{connection::StoreConnection, sql::queries},
};

pub(super) fn write(connection: &StoreConnection, changes: &LogChanges<'_>) -> Result<(), Error> {
    connection.execute_each(queries::TRIM_LOG, changes.trim.iter().copied().map(range))?;
    connection.execute_each(queries::DEFER_TRIM, changes.deferred.iter().copied().map(range))?;
    if changes.append.is_empty() {
        return Ok(());
    }
    let mut append = connection.prepare(queries::APPEND_LOG)?;
    for (id, entry) in &changes.append {
        let position = signed(entry.position);
        let size = signed(entry.data.len() as u64);
        let values =
            (&*id.system, &*id.actor_type, &*id.key, position, entry.at.0, size, &*entry.data);
        if append.execute(values)? == 0 {
            return Err(position_in_use());
        }
    }
    Ok(())
}

/// Deletes some of a type's expired entries. Returns true if more remain.
pub(super) fn expire(
    connection: &StoreConnection,
    system: &str,
    actor_type: &str,
    before: Millis,
) -> Result<bool, Error> {
    let mut budget = Budget::deletion();
    let mut expired = connection.prepare(queries::EXPIRED_LOG)?;
    let rows =
        expired.rows_within(&mut budget, (system, actor_type, before.0), |row| row.number(1))?;
    connection.execute_each(queries::DELETE_LOG_ENTRY, rows.into_iter().map(|id| [id]))?;
    Ok(budget.is_exceeded)
}

pub(super) fn has_deferred_trims(connection: &StoreConnection) -> Result<bool, Error> {
    Ok(connection.prepare(queries::DEFERRED_TRIMS)?.row([1], |_| Ok(()))?.is_some())
}

/// Deletes some of the entries that deferred trims hide. Returns true if more may remain.
pub(super) fn continue_trims(connection: &StoreConnection) -> Result<bool, Error> {
    let mut budget = Budget::deletion();
    let mut deferred = connection.prepare(queries::DEFERRED_TRIMS)?;
    let trims = deferred.rows([signed(TRIMS_MAX as u64)], |row| columns::deferred_trim(row))?;
    let mut sizes = connection.prepare(queries::LOG_SIZES)?;
    for &(ref id, start, end) in &trims {
        let positions =
            sizes.rows_within(&mut budget, range((id, start, end)), |row| row.number(1))?;
        let next = positions.last().map_or(start, |last| last + 1);
        connection.execute(queries::TRIM_LOG, range((id, start, next)))?;
        if budget.is_exceeded {
            return connection.execute(queries::ADVANCE_TRIM, range((id, next, end))).map(|_| true);
        }
        connection.execute(queries::FINISH_TRIM, range((id, next, end)))?;
    }
    Ok(trims.len() == TRIMS_MAX)
}

fn range((id, start, end): LogRange<'_>) -> (&str, &str, &str, i64, i64) {
    (&id.system, &id.actor_type, &id.key, start, end)
}
