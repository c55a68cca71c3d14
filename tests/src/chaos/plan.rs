//! Plans which faults a run injects, and when. The plan depends only on the seed. The target of a fault is chosen when
//! the fault starts, because it depends on the current leader and shard owners.

use std::{fmt, str::FromStr};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

/// The number of concurrent faults. Each track is a sequence of faults that runs in parallel with the others.
pub const TRACKS: usize = 2;

/// The maximum length of a round. After a round, all faults are healed and the cluster must serve again.
const ROUND_MS: u64 = 40_000;

/// The delay before each fault in a track, in milliseconds.
const GAP_MS: std::ops::Range<u64> = 300..2_500;

/// The factor by which delays and durations shrink in a single-node run, where recovery does not wait for leases.
const SINGLE_NODE_SPEEDUP: u64 = 6;

macro_rules! kinds {
    ($($name:ident $text:literal $needs:literal $low:literal..$high:literal,)*) => {
        /// A kind of fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $(#[doc = $text] $name,)*
        }

        impl Kind {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the name used in histories and on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Returns the minimum number of nodes for this fault.
            const fn nodes_min(self) -> u8 {
                match self { $(Self::$name => $needs,)* }
            }

            /// Returns the range of this fault's duration, in milliseconds.
            const fn lasts(self) -> std::ops::Range<u64> {
                match self { $(Self::$name => $low..$high,)* }
            }
        }
    };
}

kinds! {
    PairPartition "pair-partition" 2 1_000..8_000,
    OneWayPartition "one-way-partition" 2 1_000..8_000,
    Minority "minority-partition" 3 1_000..9_000,
    IsolateLeader "isolate-leader" 3 1_000..8_000,
    IsolateOwner "isolate-owner" 3 1_000..8_000,
    IsolateDatabase "isolate-database" 2 500..5_000,
    Reset "reset" 1 200..3_000,
    Loss "loss" 1 1_000..6_000,
    Delay "delay" 1 1_000..6_000,
    KillNode "kill-node" 1 100..4_000,
    PowerCut "power-cut" 1 0..900,
    PauseNode "pause-node" 1 2_500..6_000,
    ClockJump "clock-jump" 3 1_000..6_000,
    DiskFull "disk-full" 1 1_000..5_000,
    StopInCommit "stop-in-commit" 2 1_500..6_000,
    RollingNodes "rolling-nodes" 2 100..500,
    KillHost "kill-host" 1 100..2_000,
    RollingHosts "rolling-hosts" 1 100..500,
    DrainNode "drain-node" 3 500..4_000,
    ReplaceNode "replace-node" 3 500..3_000,
    KillDatabase "kill-database" 2 100..2_000,
    RestartDatabase "restart-database" 2 100..1_000,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.iter().copied().find(|kind| kind.name() == text).ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|kind| kind.name()).collect();
            format!("unknown fault; there are {}", names.join(", "))
        })
    }
}

/// A planned fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedFault {
    /// The fault's number in the run.
    pub number: u64,
    /// The kind of fault.
    pub kind: Kind,
    /// The delay after the previous fault in the track, in milliseconds.
    pub after_ms: u64,
    /// The duration, in milliseconds.
    pub lasts_ms: u64,
    /// The seed for the choices that are made when the fault starts.
    pub seed: u64,
}

/// A set of overlapping faults, after which everything is healed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Round {
    /// The parallel tracks. The faults in each track run sequentially.
    pub tracks: [Vec<PlannedFault>; TRACKS],
}

/// Returns the `chosen` kinds that apply to a cluster of `nodes` nodes.
#[must_use]
pub fn possible(nodes: u8, chosen: &[Kind]) -> Vec<Kind> {
    chosen.iter().filter(|kind| kind.nodes_min() <= nodes).copied().collect()
}

/// An endless generator of rounds. Every kind of fault occurs once before any kind repeats.
pub struct Plan {
    random: StdRng,
    kinds: Vec<Kind>,
    bag: Vec<Kind>,
    numbers: u64,
    speedup: u64,
}

impl Plan {
    /// Creates the plan for a seed and a number of nodes.
    #[must_use]
    pub fn new(seed: u64, nodes: u8, chosen: &[Kind]) -> Self {
        let random = StdRng::seed_from_u64(seed);
        let kinds = possible(nodes, chosen);
        let speedup = if nodes > 1 { 1 } else { SINGLE_NODE_SPEEDUP };
        Self { random, kinds, bag: Vec::new(), numbers: 0, speedup }
    }

    /// Generates the next round, which lasts at most `longest_ms`.
    pub fn round(&mut self, longest_ms: u64) -> Round {
        let mut round = Round::default();
        let longest = longest_ms.min(ROUND_MS) / self.speedup;
        let mut used = [0; TRACKS];
        loop {
            let track = (0..TRACKS).min_by_key(|track| used[*track]).unwrap_or(0);
            let Some(kind) = self.next_kind() else {
                return round;
            };
            let after_ms = self.random.random_range(GAP_MS) / self.speedup;
            let lasts_ms = self.random.random_range(kind.lasts()) / self.speedup;
            if used[track] > 0 && used[track] + after_ms + lasts_ms > longest {
                // Put the fault back, so that it starts the next round.
                self.bag.push(kind);
                return round;
            }
            used[track] += after_ms + lasts_ms;
            self.numbers += 1;
            let number = self.numbers;
            let seed = self.random.random();
            round.tracks[track].push(PlannedFault { number, kind, after_ms, lasts_ms, seed });
        }
    }

    /// Generates a round with a single fault, or returns `None` if the plan does not include that kind.
    pub fn round_of(&mut self, kind: Kind) -> Option<Round> {
        self.kinds.contains(&kind).then(|| {
            self.numbers += 1;
            let number = self.numbers;
            let seed = self.random.random();
            let lasts_ms = self.random.random_range(kind.lasts());
            let fault = PlannedFault { number, kind, after_ms: GAP_MS.end, lasts_ms, seed };
            Round { tracks: [vec![fault], Vec::new()] }
        })
    }

    /// Returns true once every kind has been planned.
    #[must_use]
    pub fn is_covered(&self) -> bool {
        usize::try_from(self.numbers).is_ok_and(|drawn| drawn >= self.kinds.len())
    }

    fn next_kind(&mut self) -> Option<Kind> {
        if self.bag.is_empty() {
            self.bag.clone_from(&self.kinds);
            self.bag.shuffle(&mut self.random);
        }
        self.bag.pop()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    fn rounds(seed: u64, count: usize) -> Vec<Round> {
        let mut plan = Plan::new(seed, 3, Kind::ALL);
        (0..count).map(|_| plan.round(600_000)).collect()
    }

    #[test]
    fn the_same_seed_makes_the_same_plan() {
        assert_eq!(rounds(7, 10), rounds(7, 10));
        assert_ne!(rounds(7, 10), rounds(8, 10));
    }

    #[test]
    fn every_fault_kind_occurs_before_any_occurs_a_third_time() {
        let mut seen: BTreeMap<Kind, usize> = BTreeMap::new();
        let mut plan = Plan::new(1, 3, Kind::ALL);
        while seen.len() < Kind::ALL.len() {
            for fault in plan.round(600_000).tracks.iter().flatten() {
                *seen.entry(fault.kind).or_default() += 1;
            }
        }
        assert!(seen.values().all(|count| *count <= 3), "{seen:?}");
    }

    #[test]
    fn a_plan_is_covered_when_every_kind_has_come() {
        let mut plan = Plan::new(5, 3, Kind::ALL);
        let mut seen = BTreeSet::new();
        while !plan.is_covered() {
            assert!(seen.len() < Kind::ALL.len());
            seen.extend(plan.round(600_000).tracks.iter().flatten().map(|fault| fault.kind));
        }
        assert_eq!(seen.len(), Kind::ALL.len());
    }

    #[test]
    fn a_round_ends_in_time_and_a_short_one_still_has_faults() {
        for round in rounds(3, 20) {
            for track in &round.tracks {
                let long: u64 = track.iter().map(|fault| fault.after_ms + fault.lasts_ms).sum();
                assert!(long <= ROUND_MS, "{long}");
            }
        }
        let short = Plan::new(1, 3, Kind::ALL).round(1_000);
        assert!(short.tracks.iter().any(|track| !track.is_empty()));
    }

    #[test]
    fn a_single_node_gets_only_applicable_faults() {
        let kinds = possible(1, Kind::ALL);
        assert!(kinds.contains(&Kind::KillNode) && !kinds.contains(&Kind::Minority));
        assert_eq!(possible(3, &[Kind::Reset]), [Kind::Reset]);
        assert_eq!("reset".parse(), Ok(Kind::Reset));
        assert!("rest".parse::<Kind>().is_err());
    }
}
