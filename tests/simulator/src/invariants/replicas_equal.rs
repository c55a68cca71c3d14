//! Nodes that applied the same log hold the same state.

use super::Violation;
use crate::history::History;

/// Checks the invariant.
///
/// # Errors
/// Describes a node whose state differs.
pub(crate) fn check(history: &History) -> Result<(), Violation> {
    match history.diverged {
        None => Ok(()),
        Some((index, node)) => Err(format!("node {node} has a different state at index {index}")),
    }
}
