//! Decides when a host opens another connection through a load balancer, to find a node that it has no session with. This
//! module does no I/O.
//!
//! A *route* identifies a connection. It is an address, or `ADDRESS#NUMBER` for a *probe*: an additional connection that is
//! tried only once.

use std::{collections::HashSet, ops::Range};

/// The time between ticks is random, so that hosts do not all probe at the same moment.
pub(super) const TICK_MS: Range<u64> = 100..300;
/// The number of attempts per node before the backoff begins. A balancer that picks at random needs several.
const FAST_ATTEMPTS_PER_NODE: usize = 6;
const INTERVAL_TICKS_MAX: u32 = 25;

#[derive(Default)]
pub(super) struct Search {
    /// The probe that is connecting.
    pub(super) probe: Option<String>,
    /// The routes that led to a node which had a session already. They are not used until the next attempt.
    pub(super) duplicates: HashSet<String>,
    probes: usize,
    attempts: usize,
    interval: u32,
    waited: u32,
}

impl Search {
    /// Makes the next attempt if it is due.
    pub(super) fn tick(&mut self, balancers: &[&String], nodes: usize) {
        self.waited += 1;
        if self.probe.is_some() || self.waited < self.interval {
            return;
        }
        self.attempts += 1;
        let is_fast = self.attempts < nodes * FAST_ATTEMPTS_PER_NODE;
        self.interval = if is_fast { 1 } else { (self.interval * 2).min(INTERVAL_TICKS_MAX) };
        self.waited = 0;
        self.duplicates.clear();
        if !balancers.is_empty() {
            self.probes += 1;
            self.probe =
                Some(format!("{}#{}", balancers[self.probes % balancers.len()], self.probes));
        }
    }

    /// Records that a route has received a Welcome, or has failed.
    pub(super) fn finished(&mut self, route: &str) {
        self.probe.take_if(|probe| probe == route);
    }

    pub(super) fn reset_backoff(&mut self) {
        (self.attempts, self.interval) = (0, 0);
    }
}

/// Returns the address that a route connects to.
pub(super) fn address_of(route: &str) -> &str {
    route.split_once('#').map_or(route, |(address, _)| address)
}
