//! Tests that the simulation quickly detects each disabled safeguard.

use callboard_sim::{bugs::Bug, run};

/// The number of seeds within which each planted bug must be found. `make sim` runs many more.
const SEEDS: u64 = 2_000;

#[test]
fn every_planted_bug_is_found() {
    let found =
        |bug: Bug| (0..SEEDS).find(|seed| !run(*seed, Some(bug), false).violations.is_empty());
    let missed: Vec<&str> =
        Bug::ALL.iter().filter(|bug| found(**bug).is_none()).map(|bug| bug.name()).collect();
    assert!(missed.is_empty(), "not found within {SEEDS} seeds: {}", missed.join(", "));
}
