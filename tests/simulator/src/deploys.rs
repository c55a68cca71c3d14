//! Deploys, restarts, weights and rolls back host versions at random, while actors are written and builds run.
//!
//! The state machine for declarations, the order of builds, the catalog, the query planner and the activations are the
//! production code. Each node has its own copy of the metadata, which lags, and commits with a compare-and-set.

mod actors;
mod builds;
mod checks;
mod cluster;
mod fleet;

use callboard_data_plane::{
    declarations::machine::projection::{Rebuild, rebuild},
    derived::SKIPPED_CHANGE,
};
use callboard_types::rollout::Rollout;
use serde_json::json;

use self::{
    actors::Actors,
    checks::{Checks, Violation},
    cluster::{Cluster, NODES},
    fleet::Fleet,
};
use crate::{bugs::Bug, rng::Rng};

const LOT: u32 = 1;
const REFUND: u32 = 2;
const SELLER: u32 = 3;

/// The simulated time of one step, in milliseconds.
const STEP_MS: u64 = 5_000;
/// The number of steps with random events.
const STEPS: usize = 70;
/// The number of steps without events, after which the declarations and all builds must have settled.
const QUIET_STEPS: usize = 45;

struct Simulation {
    rng: Rng,
    bug: Option<Bug>,
    trace: bool,
    fleet: Fleet,
    cluster: Cluster,
    actors: Actors,
    checks: Checks,
}

/// Runs one seed, and returns the first violation.
pub(crate) fn run(seed: u64, bug: Option<Bug>, trace: bool) -> Result<(), Violation> {
    let mut rng = Rng::new(!seed);
    let fleet = Fleet::new(rng.chance(700));
    let cluster = Cluster::new(bug);
    let actors = Actors::default();
    let mut simulation =
        Simulation { rng, bug, trace, fleet, cluster, actors, checks: Checks::default() };
    simulation.deploy();
    for _ in 0..STEPS {
        simulation.change_hosts();
        simulation.write();
        if simulation.rng.chance(30) {
            simulation.skip_change();
        }
        simulation.step(false)?;
    }
    simulation.cluster.rollout = Rollout::default();
    simulation.fleet.connect_all();
    for _ in 0..QUIET_STEPS {
        simulation.step(true)?;
    }
    let newest = simulation.checks.newest(&simulation.fleet);
    checks::settled(newest, &simulation.fleet, &simulation.cluster, &simulation.actors)
}

impl Simulation {
    #[expect(clippy::print_stdout, reason = "a command's output")]
    fn note(&self, event: impl FnOnce() -> String) {
        if self.trace {
            println!("{:>7} ms  deploys: {}", self.cluster.elapsed_ms, event());
        }
    }

    fn deploy(&mut self) {
        let version = self.fleet.add_version(&mut self.rng, self.cluster.elapsed_ms);
        self.start(version);
    }

    fn start(&mut self, version: usize) {
        self.note(|| format!("start a host of version {version}"));
        for node in self.fleet.start(version, &mut self.rng) {
            self.cluster.catch_up(node);
            self.cluster.review(node, &self.fleet);
        }
    }

    fn change_hosts(&mut self) {
        let version = self.rng.below(self.fleet.versions.len());
        match self.rng.below(24) {
            0 | 1 => self.deploy(),
            2 | 3 => self.start(version),
            4..=7 => {
                self.note(|| format!("stop the hosts of version {version}"));
                self.fleet.stop(version);
            }
            8 | 9 => {
                let weights = self.fleet.random_weights(&mut self.rng);
                self.note(|| format!("set the weights {weights:?}"));
                self.cluster.rollout.set_weights(&weights).expect("at most 100 percent");
            }
            10 => {
                self.note(|| "clear the rollout".to_owned());
                self.cluster.rollout = Rollout::default();
            }
            11 => self.cluster.restart_timers(),
            12 => {
                self.note(|| "rebuild the projection".to_owned());
                let options = Rebuild { force: false, in_place: false, now: self.cluster.wall() };
                self.cluster.change(SELLER, |queries, new_id| {
                    rebuild(&mut queries.projection, options, new_id).expect("it has sources");
                });
            }
            _ => {}
        }
    }

    /// Turns the oldest pending change into a dead letter.
    fn skip_change(&mut self) {
        let generation = self.cluster.queries(SELLER).projection.generation;
        if self.actors.drop_change(generation) && self.bug != Some(Bug::SkipWithoutMark) {
            self.note(|| "skip a change".to_owned());
            self.cluster
                .change(SELLER, |queries, _| queries.projection.mark_damaged(SKIPPED_CHANGE));
        }
    }

    fn write(&mut self) {
        let type_id = if self.rng.chance(750) { LOT } else { REFUND };
        let key = self.rng.below(4).to_string();
        let state = json!({
            "status": "open",
            "seller": format!("s{}", self.rng.below(6)),
            "buyer": format!("b{}", self.rng.below(3)),
            "price": self.rng.between(1, 100),
        });
        let state = (!self.rng.chance(100)).then_some(state);
        self.actors.write(&self.cluster, type_id, &key, state);
    }

    /// Lets every part make some progress, or as much as it can if the step is quiet.
    fn step(&mut self, is_quiet: bool) -> Result<(), Violation> {
        self.checks.observe_hosts(&self.fleet, &self.cluster);
        let mut happens = |permille| is_quiet || self.rng.chance(permille);
        for node in 0..NODES {
            // The coordinator's timers are right only if it reviews regularly.
            if node == 0 || happens(600) {
                self.cluster.catch_up(node);
            }
            if node == 0 || happens(600) {
                self.cluster.review(node, &self.fleet);
                builds::confirm(&mut self.cluster, node);
            }
        }
        for _ in 0..3 {
            if happens(600) {
                builds::advance(&mut self.cluster, &mut self.actors);
            }
            if happens(500) {
                self.actors.finish_turns(&self.cluster);
            }
            if happens(700) {
                self.actors.deliver(&self.cluster);
            }
        }
        if !is_quiet && self.rng.chance(100) {
            self.actors.crash();
        }
        self.checks.check(&self.fleet, &mut self.cluster, &self.actors)?;
        self.cluster.elapsed_ms += STEP_MS;
        Ok(())
    }
}
