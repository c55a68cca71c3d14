//! A deterministic cluster simulation. It runs many nodes on one thread in virtual time, and each seed always produces
//! the same run.
//!
//! The components that determine the cluster's safety are the production code: the control state machine and its
//! planner (`callboard_control_plane::machine`), the lease state machines (`callboard_control_plane::lease`) and the
//! activations (`callboard_data_plane::activation`).
//!
//! Everything else is a minimal model: a small consensus protocol (`raft`), a network (`net`), a store with fence rows
//! (`store`), clocks with offset and drift (`clock`), hosts and gateways (`node`), and callers that retry (`callers`).
//! `faults` schedules the faults, and `invariants` checks the resulting history.
//!
//! Every eighth seed also runs a second simulation, `deploys`, in which host versions come and go under writes.
//! Another eighth runs `workflows`.

pub mod bugs;
mod callers;
mod clock;
pub mod coverage;
mod deploys;
mod faults;
mod history;
mod invariants;
mod message;
mod net;
mod node;
mod pacing;
mod raft;
mod rng;
mod state;
mod store;
mod workflows;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use bugs::Bug;
use coverage::Coverage;
use world::World;
pub use world::sizing::{Reassignment, Sizing};

/// A second simulation takes as long as this many seeds of the cluster, so only one in so many seeds runs it.
const SECOND_EVERY: u64 = 8;

/// The size of a simulated cluster. Such a cluster starts balanced, and uses the server's default intervals.
#[derive(Clone, Copy, Debug)]
pub struct ClusterSize {
    /// The number of nodes, at least 4.
    pub nodes: usize,
    /// The number of actor types, at least 4. Each has the default number of shards.
    pub types: usize,
}

/// The result of running one seed.
#[derive(Debug)]
pub struct Report {
    /// The violated invariants, each with a description. Empty if the run passed.
    pub violations: Vec<(&'static str, String)>,
    /// The faults and effects that occurred.
    pub coverage: Coverage,
    /// How many events happened.
    pub events: u64,
    /// The simulated time, in microseconds.
    pub simulated: u64,
    /// The number of operations that callers started.
    pub operations: usize,
}

/// Runs one seed.
#[must_use]
pub fn run(seed: u64, bug: Option<Bug>, trace: bool) -> Report {
    run_sized(seed, None, bug, trace)
}

/// Runs one seed on a cluster of the given size. Without a size, the seed chooses a small one.
#[must_use]
pub fn run_sized(seed: u64, size: Option<ClusterSize>, bug: Option<Bug>, trace: bool) -> Report {
    let mut world = World::new(seed, size, bug, trace);
    let panicked = catch_unwind(AssertUnwindSafe(|| world.run())).is_err();
    let mut violations = invariants::check_all(&world.history);
    let second = catch_unwind(|| match seed % SECOND_EVERY {
        0 => deploys::run(seed, bug, trace),
        1 => workflows::run(seed, bug, trace),
        _ => Ok(()),
    });
    violations.extend(second.as_ref().ok().and_then(|result| result.clone().err()));
    if panicked || second.is_err() {
        violations.insert(0, ("no_panic", "a state machine panicked".into()));
    }
    Report {
        violations,
        coverage: world.coverage.clone(),
        events: world.events,
        simulated: world.now(),
        operations: world.history.operations.len(),
    }
}
