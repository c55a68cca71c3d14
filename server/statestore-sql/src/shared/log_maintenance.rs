//! Deletes expired and trimmed log entries in short transactions. The caller commits or rolls back.

use callboard_types::{ActorId, Millis};

use super::{
    dialect::{Failure, Transaction},
    reconnect::ReconnectingSession,
    rows::{self, Parameters},
    sql::queries::{ADVANCE_TRIM, FINISH_TRIM, LOCK_TRIMS, QueryStatement},
    writes,
};
use crate::{
    budget::{Budget, TRIMS_MAX},
    columns::{self, Columns},
    counter::signed,
};

/// Deletes some of a type's expired entries. Skips those that a commit is trimming, because waiting for them could cause a
/// deadlock. Returns true if more remain.
pub(super) async fn expire(
    link: &mut ReconnectingSession,
    system: &str,
    actor_type: &str,
    before: Millis,
) -> Result<bool, Failure> {
    link.begin_as(Transaction::Maintenance).await?;
    let mut budget = Budget::deletion();
    let parameters =
        Parameters::default().and(system).and(actor_type).and(before.0).and(budget.limit());
    let found = link.rows(QueryStatement::LockExpiredLog.into(), parameters).await?;
    let mut expired = Vec::new();
    for row in rows::within(&mut budget, found)? {
        let id = ActorId {
            system: system.into(),
            actor_type: actor_type.into(),
            key: row.text(2)?.into(),
        };
        expired.push((id, row.number(1)?));
    }
    expired.sort_unstable();
    let runs = expired.chunk_by(|a, b| a.0 == b.0 && a.1 + 1 == b.1);
    let ranges: Vec<_> = runs.map(|run| (&run[0].0, run[0].1, run[run.len() - 1].1 + 1)).collect();
    link.write(QueryStatement::TrimLog.into(), writes::log_ranges(&ranges)).await?;
    Ok(budget.is_exceeded)
}

/// Deletes some of the entries that deferred trims hide. Returns true if more may remain.
pub(super) async fn continue_trims(link: &mut ReconnectingSession) -> Result<bool, Failure> {
    link.begin_as(Transaction::Maintenance).await?;
    let mut budget = Budget::deletion();
    let trims = link.rows(LOCK_TRIMS, Parameters::default().and(signed(TRIMS_MAX as u64))).await?;
    for trim in &trims {
        let (id, start, end) = columns::deferred_trim(trim)?;
        let parameters = rows::key(&id).and(start).and(end).and(budget.limit());
        let found = link.rows(QueryStatement::LogSizes.into(), parameters).await?;
        let mut next = start;
        if let Some(last) = rows::within(&mut budget, found)?.last() {
            next = last.number(1)? + 1;
            link.write(QueryStatement::TrimLog.into(), writes::log_ranges(&[(&id, start, next)]))
                .await?;
        }
        if budget.is_exceeded {
            return link.rows(ADVANCE_TRIM, rows::key(&id).and(end).and(next)).await.map(|_| true);
        }
        link.rows(FINISH_TRIM, rows::key(&id).and(end)).await?;
    }
    Ok(trims.len() == TRIMS_MAX)
}
