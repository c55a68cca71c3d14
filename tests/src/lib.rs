//! What the tests of whole processes share: the chaos test with its hosts, clients and faults, the checker that judges
//! what they saw, and the conformance suite of the SDKs. The tests themselves are in `tests/tests/` and `tests/src/bin/`.

pub mod chaos;
pub mod check;
pub mod conformance;
pub mod daemon;
pub mod deploys;
pub mod error;
pub mod link;
pub mod local;
pub mod mesh;
pub mod mysql;
pub mod net;
pub mod ports;
pub mod postgres;
pub mod signal;

pub use error::Error;

/// How long tests wait for what must happen. Only a defect takes that long, on however slow and busy a machine.
pub const PATIENCE: std::time::Duration = std::time::Duration::from_secs(600);

/// The monotonic clock, as histories are stamped.
#[expect(
    clippy::disallowed_methods,
    reason = "this process only looks on; what it times are other processes"
)]
pub(crate) fn now() -> std::time::Instant {
    std::time::Instant::now()
}
