//! Each actor is a linearizable register. A read returns only committed adds, including every add that any caller had
//! observed before the read began.

use super::Violation;
use crate::history::{History, Operation, OperationResult};

/// Checks the invariant.
///
/// # Errors
/// Describes a read that returned stale or uncommitted data.
pub(crate) fn check(history: &History) -> Result<(), Violation> {
    for actor in history.durable_actors() {
        let of_actor = |operation: &&Operation| operation.actor == actor;
        let operations: Vec<&Operation> = history.operations.iter().filter(of_actor).collect();
        let stored = history.stored(actor);
        // For each completed operation: its end time, and the number of adds that it observed.
        let known: Vec<(u64, usize)> = operations.iter().filter_map(|it| known_by(it)).collect();
        for read in operations.iter().filter(|it| it.reads) {
            let Some((ended, OperationResult::Read(seen))) = &read.ended else { continue };
            if !stored.starts_with(seen) {
                return Err(format!("a read of {actor:?} saw {seen:?}, and {stored:?} happened"));
            }
            let due = known.iter().filter(|(at, _)| *at < read.invoked).map(|(_, count)| *count);
            let due = due.max().unwrap_or_default();
            if seen.len() < due {
                return Err(format!(
                    "a read of {actor:?} that began at {} µs saw {} adds, and {due} were known",
                    read.invoked,
                    seen.len()
                ));
            }
            let commits = history.commits.iter().take_while(|commit| commit.at <= *ended);
            let commits = commits.filter(|commit| commit.actor == actor);
            let committed = commits.map(|commit| commit.adds.len()).last().unwrap_or_default();
            if seen.len() > committed {
                return Err(format!(
                    "a read of {actor:?} that ended at {ended} µs saw {} adds, and {committed} were committed",
                    seen.len()
                ));
            }
        }
    }
    Ok(())
}

fn known_by(operation: &Operation) -> Option<(u64, usize)> {
    match operation.ended.as_ref()? {
        (at, OperationResult::Added(place)) => Some((*at, *place)),
        (at, OperationResult::Read(seen)) => Some((*at, seen.len())),
        (_, OperationResult::Failed | OperationResult::Unknown) => None,
    }
}
