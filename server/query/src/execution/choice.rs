//! Picks the plan with the fewest entries. The store has no statistics, so the entries are counted, up to a limit that grows
//! in rounds. The cost is thus in proportion to that of the best plan.

use super::read::{Read, Span};
use crate::plan::{Plan, Plans, range::Range};

/// The limit of each round. Counting an entry costs far less than reading its actor.
const LIMITS: [u64; 3] = [500, 10_000, 100_000];
/// The number of rounds after which a plan that scales is better than one that reads all its actors.
const ROUNDS_BEFORE_SCALING: usize = 2;
/// A plan with so few entries is taken without counting the others.
const FEW_ENTRIES: u64 = 16;
/// The most ranges of a plan that are counted. Each needs a request to the store.
const RANGES_COUNTED_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Choice {
    round: usize,
    /// The plans that this round has yet to count. The last one is being counted.
    waiting: Vec<usize>,
    /// The number of that plan's ranges that are done, and their entries.
    counted: (usize, u64),
    /// The plan with the fewest entries so far, and their number.
    best: Option<(usize, u64)>,
}

impl Choice {
    pub(super) fn new(plans: &Plans) -> Self {
        Self { round: 0, waiting: countable(plans), counted: (0, 0), best: None }
    }

    pub(super) fn next_read(&mut self, plans: &Plans) -> Option<Read> {
        while self.best.is_none_or(|it| it.1 > FEW_ENTRIES) {
            let Some(&position) = self.waiting.last() else {
                let can_scale = self.round + 1 >= ROUNDS_BEFORE_SCALING && scaling(plans).is_some();
                if self.best.is_some() || can_scale || self.round + 1 == LIMITS.len() {
                    return None;
                }
                self.round += 1;
                self.waiting = countable(plans);
                continue;
            };
            let (done, entries) = self.counted;
            let limit = self.best.map_or(LIMITS[self.round], |it| it.1);
            match ranges(&plans.candidates[position]).nth(done).filter(|_| entries < limit) {
                Some((Some(index), range)) => {
                    return Some(Read::Count(Span::new(
                        Some(index),
                        range,
                        (limit - entries) as usize,
                    )));
                }
                // Without an index, a range is one key.
                Some((None, _)) => self.feed(1),
                None => {
                    self.best = (entries < limit).then_some((position, entries)).or(self.best);
                    self.waiting.pop();
                    self.counted = (0, 0);
                }
            }
        }
        None
    }

    pub(super) fn feed(&mut self, entries: u64) {
        self.counted = (self.counted.0 + 1, self.counted.1 + entries);
    }

    /// Returns the position of the chosen plan.
    pub(super) fn result(&self, plans: &Plans) -> usize {
        self.best.map(|it| it.0).or_else(|| scaling(plans)).unwrap_or(0)
    }
}

/// Returns the first plan that costs little even if many actors match.
fn scaling(plans: &Plans) -> Option<usize> {
    plans.candidates.iter().position(|it| it.scales(!plans.order.is_empty()))
}

/// Returns the plans to count, with the first one last.
fn countable(plans: &Plans) -> Vec<usize> {
    let is_countable = |plan: &Plan| {
        plan.is_narrow
            && ranges(plan).count() <= RANGES_COUNTED_MAX
            && ranges(plan).all(|(index, range)| index.is_some() || range.is_one_key())
    };
    let has_no_rival = plans.candidates[1..].iter().all(|it| !it.is_narrow);
    if plans.candidates.len() == 1 || (has_no_rival && scaling(plans) == Some(0)) {
        return Vec::new();
    }
    let all = plans.candidates.iter().enumerate().rev();
    all.filter(|it| is_countable(it.1)).map(|it| it.0).collect()
}

fn ranges(plan: &Plan) -> impl Iterator<Item = (Option<u64>, &Range)> {
    plan.sources.iter().flat_map(|source| {
        source.ranges.iter().map(|range| (source.index.as_ref().map(|it| it.id), range))
    })
}
