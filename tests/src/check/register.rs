//! Checks the linearizability of a register with read, write and compare-and-swap. It searches for a total order in
//! which each operation takes effect between its call and its reply, and returns what a plain variable would.
//!
//! The algorithm is Wing and Gong's backtracking search with Lowe's memoization. Each combination of linearized
//! operations and register value is visited at most once.

use std::collections::HashSet;

#[cfg(test)]
mod tests;

/// The step budget of the search. A history with little concurrency needs only a few steps per operation.
pub const STEPS_MAX: u64 = 20_000_000;

/// One operation as its caller saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// The operation's number, for messages.
    pub number: u64,
    /// The time of the first attempt, in nanoseconds.
    pub invoked_ns: u64,
    /// The arrival time of the reply. `None` if there was no reply, so the operation may take effect at any later time
    /// or never.
    pub returned_ns: Option<u64>,
    /// The operation and its result.
    pub act: Act,
}

/// An operation and its result. A register that was never written has the value 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Act {
    /// A read.
    Read {
        /// The value that was read, or `None` if there was no reply.
        seen: Option<u64>,
    },
    /// A write.
    Write {
        /// The value.
        value: u64,
    },
    /// A compare-and-swap.
    Swap {
        /// The expected value.
        expected: u64,
        /// The new value.
        value: u64,
        /// Whether the swap succeeded, or `None` if there was no reply.
        swapped: Option<bool>,
    },
}

impl Act {
    /// Returns the register's value after this operation, or `None` if the observed result is impossible for `value`.
    fn apply(self, value: u64) -> Option<u64> {
        match self {
            Self::Read { seen } => seen.is_none_or(|seen| seen == value).then_some(value),
            Self::Write { value } => Some(value),
            Self::Swap { expected, value: new, swapped } => {
                let swaps = expected == value;
                let fits = swapped.is_none_or(|swapped| swapped == swaps);
                fits.then_some(if swaps { new } else { value })
            }
        }
    }
}

/// The reason why a history failed the check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// No valid order exists.
    NotLinearizable {
        /// The operation at which the deepest search path got stuck.
        operation: u64,
    },
    /// The search ran out of steps without a result.
    Undecided,
}

/// Searches for a linearization. In the worst case, the time is exponential in the number of overlapping operations.
///
/// # Errors
/// Fails if no valid order exists, or if the search takes more than `steps`.
pub fn check(operations: &[Operation], steps: u64) -> Result<(), Finding> {
    Search::new(operations).run(steps)
}

/// The search state. Calls and replies form a time-ordered linked list, from which operations are removed and restored.
struct Search<'a> {
    operations: &'a [Operation],
    /// The events in time order, as (operation index, true for a call and false for a reply).
    marks: Vec<(usize, bool)>,
    /// The next event in the list, for each event. The extra last entry is the list's head.
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The positions of each operation's call and reply in `marks`.
    places: Vec<(usize, usize)>,
    done: Vec<u64>,
    value: u64,
    /// The number of operations with a reply that are not yet linearized.
    answered_left: usize,
    seen: HashSet<(Box<[u64]>, u64)>,
    /// Values that an operation observed, or may have observed.
    observed: HashSet<u64>,
    /// Values that a failed swap expected, and therefore did not observe.
    not_observed: HashSet<u64>,
}

/// One level of the backtracking stack.
struct Step {
    /// The operations that can be linearized next, in reverse order of preference.
    candidates: Vec<usize>,
    /// The operation that is currently being tried, and the register's value before it.
    tried: Option<(usize, u64)>,
}

impl<'a> Search<'a> {
    fn new(operations: &'a [Operation]) -> Self {
        let mut times: Vec<(u64, bool, usize)> = Vec::with_capacity(operations.len() * 2);
        let mut observed = HashSet::new();
        let mut not_observed = HashSet::new();
        for (index, operation) in operations.iter().enumerate() {
            times.push((operation.invoked_ns, true, index));
            times.push((operation.returned_ns.unwrap_or(u64::MAX), false, index));
            match operation.act {
                Act::Read { seen: Some(seen) } => drop(observed.insert(seen)),
                Act::Swap { expected, swapped: Some(false), .. } => {
                    not_observed.insert(expected);
                }
                // A swap without a reply may have observed its expected value.
                Act::Swap { expected, .. } => drop(observed.insert(expected)),
                _ => {}
            }
        }
        // On equal timestamps, sort calls before replies, so that the operations count as overlapping.
        times.sort_unstable_by_key(|(time, call, index)| (*time, !call, *index));
        let marks: Vec<(usize, bool)> =
            times.into_iter().map(|(_, call, index)| (index, call)).collect();
        let mut places = vec![(0, 0); operations.len()];
        for (place, (index, call)) in marks.iter().enumerate() {
            match call {
                true => places[*index].0 = place,
                false => places[*index].1 = place,
            }
        }
        let head = marks.len();
        Self {
            operations,
            next: (1..=head).chain([0]).collect(),
            previous: [head].into_iter().chain(0..head).collect(),
            marks,
            places,
            done: vec![0; operations.len().div_ceil(64)],
            value: 0,
            answered_left: operations.iter().filter(|one| one.returned_ns.is_some()).count(),
            seen: HashSet::new(),
            observed,
            not_observed,
        }
    }

    fn run(&mut self, steps: u64) -> Result<(), Finding> {
        let mut fewest_left = usize::MAX;
        let mut stuck = 0;
        let mut order = vec![self.step()];
        for _ in 0..steps {
            if self.answered_left == 0 {
                return Ok(());
            }
            let Some(step) = order.last_mut() else {
                return Err(Finding::NotLinearizable { operation: stuck });
            };
            if let Some((index, value)) = step.tried.take() {
                self.put_back(index, value);
            }
            match step.candidates.pop() {
                None => {
                    if self.answered_left < fewest_left {
                        (fewest_left, stuck) = (self.answered_left, self.first_answer());
                    }
                    order.pop();
                }
                Some(index) => {
                    let before = self.value;
                    if self.try_next(index) {
                        step.tried = Some((index, before));
                        let next = self.step();
                        order.push(next);
                    }
                }
            }
        }
        Err(Finding::Undecided)
    }

    /// Collects the candidates for the next position: all operations called before the first remaining reply.
    /// Operations with a reply are tried first, because the others may never have happened.
    fn step(&self) -> Step {
        let mut answered = Vec::new();
        let mut open = Vec::new();
        let mut at = self.next[self.marks.len()];
        while let Some((index, true)) = self.marks.get(at).copied() {
            match self.operations[index].returned_ns {
                Some(_) => answered.push(index),
                None if self.can_matter(index) => open.push(index),
                None => {}
            }
            at = self.next[at];
        }
        answered.reverse();
        open.append(&mut answered);
        Step { candidates: open, tried: None }
    }

    /// Returns true if an operation that got no reply is worth trying as the next step. It must change the register's
    /// value in a way that could explain another result: either some operation observed the new value, or a swap that
    /// expected the current value failed.
    fn can_matter(&self, index: usize) -> bool {
        let after = self.operations[index].act.apply(self.value);
        let changes = after.filter(|after| *after != self.value);
        changes.is_some_and(|after| {
            self.observed.contains(&after) || self.not_observed.contains(&self.value)
        })
    }

    /// Returns the remaining operation with the earliest reply.
    fn first_answer(&self) -> u64 {
        let mut at = self.next[self.marks.len()];
        while let Some((index, call)) = self.marks.get(at) {
            if !call {
                return self.operations[*index].number;
            }
            at = self.next[at];
        }
        0
    }

    /// Linearizes an operation next. Returns false if that is impossible or the resulting state was already visited.
    fn try_next(&mut self, index: usize) -> bool {
        let Some(value) = self.operations[index].act.apply(self.value) else {
            return false;
        };
        self.done[index / 64] ^= 1 << (index % 64);
        if !self.seen.insert((self.done.clone().into_boxed_slice(), value)) {
            self.done[index / 64] ^= 1 << (index % 64);
            return false;
        }
        self.value = value;
        self.answered_left -= usize::from(self.operations[index].returned_ns.is_some());
        let (call, answer) = self.places[index];
        for mark in [call, answer] {
            let before = self.previous[mark];
            let after = self.next[mark];
            self.next[before] = after;
            self.previous[after] = before;
        }
        true
    }

    /// Undoes the last linearized operation.
    fn put_back(&mut self, index: usize, value: u64) {
        self.value = value;
        self.done[index / 64] ^= 1 << (index % 64);
        self.answered_left += usize::from(self.operations[index].returned_ns.is_some());
        let (call, answer) = self.places[index];
        for mark in [answer, call] {
            let before = self.previous[mark];
            let after = self.next[mark];
            self.next[before] = mark;
            self.previous[after] = mark;
        }
    }
}
