//! A call is redirected at most twice before its caller gets a response.

use super::Violation;
use crate::history::History;

/// The maximum number of redirects per call.
const REDIRECTS_MAX: u32 = 2;

/// Checks the invariant.
///
/// # Errors
/// Describes a call with too many redirects.
pub(crate) fn check(history: &History) -> Result<(), Violation> {
    match history.redirects.iter().find(|redirects| **redirects > REDIRECTS_MAX) {
        None => Ok(()),
        Some(redirects) => Err(format!("a call was redirected {redirects} times")),
    }
}
