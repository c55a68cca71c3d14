//! The harness for process-level tests: the chaos test with its hosts, clients and faults, the history checkers, and
//! the SDK conformance suite. The tests themselves are in `tests/tests/` and `tests/src/bin/`.

pub mod chaos;
pub mod check;
pub mod codec;
pub mod conformance;
pub mod connection;
pub mod deploys;
pub mod error;
pub mod local;
pub mod mesh;
pub mod net;
pub mod ports;
pub mod signal;

pub use callboard_test_support::{daemon, mysql, postgres};
pub use error::Error;

/// The timeout for events that must happen. Even on a slow and busy machine, only a bug takes this long.
pub const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(600);

/// Returns the monotonic time that histories use.
#[expect(
    clippy::disallowed_methods,
    reason = "this process only observes and times other processes"
)]
pub(crate) fn now() -> std::time::Instant {
    std::time::Instant::now()
}
