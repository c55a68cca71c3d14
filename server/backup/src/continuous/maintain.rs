//! Deletes expired segments, and checks that nothing else has deleted the ones that a restore needs.
//!
//! Ages come from the object store's clock, so a node whose clock jumps ahead cannot delete its history.

use std::time::Duration;

use callboard_types::Millis;
use tokio::time::Instant;

use super::{Activity, Context};
use crate::{Error, full};

/// The time between two runs, unless the retention is short.
const INTERVAL: Duration = Duration::from_secs(600);
/// The time before the first run, and after a failed one.
const SHORT_INTERVAL: Duration = Duration::from_secs(30);

/// Runs until the backup turns out to be damaged. `started_at` is the object store's current time.
pub(super) async fn run(context: &Context<'_>, started_at: Millis) -> Error {
    let retention = context.options.retention;
    let started = Instant::now();
    let mut pause = SHORT_INTERVAL;
    loop {
        tokio::time::sleep(pause.min(retention / 4)).await;
        if context.base.get().is_none() {
            continue;
        }
        let cutoff = started_at.plus(millis(started.elapsed()) - millis(retention));
        let failure = match maintain(context, cutoff).await {
            Err(damage @ Error::Damaged(_)) => return damage,
            Err(error) => Some(Error::Bucket(format!("failed to delete expired data: {error}"))),
            Ok(()) => None,
        };
        context.handle.record(Activity::Expiry, failure.as_ref());
        pause = if failure.is_some() { SHORT_INTERVAL } else { INTERVAL };
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

async fn maintain(context: &Context<'_>, cutoff: Millis) -> Result<(), Error> {
    let archive = &context.options.archive;
    let bases = archive.bases().await?;
    let newest = bases.last().ok_or_else(|| Error::Damaged("bases/ was deleted".into()))?;
    archive.measure(newest.first..=context.uploaded.get().number).await?;
    // The oldest time within the retention needs the last base before it.
    if let Some(kept) = bases.iter().take_while(|base| base.stored_at <= cutoff).last() {
        archive.delete_before(kept.first, &bases).await?;
    }
    full::delete_before(&archive.bucket, cutoff).await
}
