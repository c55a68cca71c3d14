//! An acknowledged add is durable before its caller is notified, and is never lost. An add that failed permanently is
//! never applied.

use super::Violation;
use crate::history::{History, OperationResult};

/// Checks the invariant.
///
/// # Errors
/// Describes an add whose reported result disagrees with the store.
pub(crate) fn check(history: &History) -> Result<(), Violation> {
    let durable = history.durable_actors();
    let adds = (0_u32..).zip(&history.operations);
    let adds = adds.filter(|(_, it)| !it.reads && durable.contains(&it.actor));
    for (number, operation) in adds {
        let stored = history.stored(operation.actor);
        match &operation.ended {
            Some((at, OperationResult::Added(place))) => {
                if place.checked_sub(1).and_then(|place| stored.get(place)) != Some(&number) {
                    return Err(format!(
                        "add {number} was acknowledged as number {place} of {:?}, which holds {stored:?}",
                        operation.actor
                    ));
                }
                let mut commits = history.commits.iter().take_while(|commit| commit.at <= *at);
                if !commits.any(|it| it.actor == operation.actor && it.adds.contains(&number)) {
                    return Err(format!("add {number} was acknowledged before it was committed"));
                }
            }
            Some((_, OperationResult::Failed)) if stored.contains(&number) => {
                return Err(format!("add {number} failed permanently, but it is stored"));
            }
            _ => {}
        }
    }
    Ok(())
}
