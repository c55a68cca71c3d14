//! After the last fault has ended, every actor is served again.

use super::Violation;
use crate::history::{History, OperationResult};

/// Checks the invariant.
///
/// # Errors
/// Describes a probe that got no reply.
pub(crate) fn check(history: &History) -> Result<(), Violation> {
    let probes = history.operations.iter().filter(|operation| operation.probe);
    let mut count = 0;
    for probe in probes {
        count += 1;
        let answered =
            matches!(probe.ended, Some((_, OperationResult::Added(_) | OperationResult::Read(_))));
        if !answered {
            return Err(format!(
                "{:?} was not served after the last fault: {:?}",
                probe.actor, probe.ended
            ));
        }
    }
    if count == 0 { Err("no probe was ever sent".into()) } else { Ok(()) }
}
