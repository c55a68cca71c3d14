//! Checks single activation: two owners must never serve the same actor at the same time.
//!
//! The test's actors count their calls. Each reply contains the shard's epoch, the count, and an incarnation id. The
//! actor picks a new random incarnation id whenever it starts from an empty state.
//!
//! The checks use only what callers observed. They assume that a turn took effect at some time between its call and its
//! reply. One process makes all calls, so all times come from the same clock.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
};

#[cfg(test)]
mod tests;

/// One successful call to a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Count {
    /// The call's number.
    pub number: u64,
    /// The time of the first attempt, in nanoseconds.
    pub invoked_ns: u64,
    /// The arrival time of the reply, in nanoseconds.
    pub returned_ns: u64,
    /// The epoch under which the turn ran.
    pub epoch: u64,
    /// The id of the incarnation that ran the turn.
    pub incarnation: u64,
    /// The incarnation's count, including this call.
    pub count: u64,
}

/// Whether a counter's incarnation survives deactivation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Persistence {
    /// The state is volatile, so each activation is a new incarnation.
    Volatile,
    /// The next activation continues the incarnation from the last saved count.
    Snapshot,
}

/// A violated guarantee. Calls are identified by their numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// A call ran under an older epoch than a call that had completed before it was sent.
    EpochFell {
        /// The call that ran under the older epoch.
        late: u64,
        /// The call that had already completed under a newer epoch.
        before: u64,
    },
    /// Two calls got the same count, so two copies of one incarnation existed.
    CountedTwice {
        /// The first call.
        one: u64,
        /// The second call.
        other: u64,
    },
    /// Within one epoch, a call completed before another was sent, but got the higher count.
    CountFell {
        /// The call that got the higher count.
        later: u64,
    },
    /// Two incarnations of one actor served calls alternately.
    IncarnationsOverlap {
        /// A call that the first incarnation served.
        one: u64,
        /// A call that the second incarnation served.
        other: u64,
    },
    /// A volatile incarnation served calls under two epochs.
    IncarnationCrossedEpochs {
        /// A call under the first epoch.
        one: u64,
        /// A call under the second epoch.
        other: u64,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EpochFell { late, before } => {
                write!(
                    f,
                    "call {late} ran under an older epoch than call {before}, which had already completed"
                )
            }
            Self::CountedTwice { one, other } => {
                write!(f, "calls {one} and {other} got the same count")
            }
            Self::CountFell { later } => {
                write!(
                    f,
                    "call {later} was counted after a call that was sent after it had completed"
                )
            }
            Self::IncarnationsOverlap { one, other } => {
                write!(f, "the incarnations that served calls {one} and {other} overlap")
            }
            Self::IncarnationCrossedEpochs { one, other } => {
                write!(f, "one incarnation served calls {one} and {other} under two epochs")
            }
        }
    }
}

/// Returns all violations for one actor. Runs in O(n log n) for n calls, plus quadratic time in the number of
/// incarnations.
#[must_use]
pub fn check(counts: &[Count], persistence: Persistence) -> Vec<Violation> {
    let mut violations = Vec::new();
    check_epochs(counts, &mut violations);
    let mut groups: BTreeMap<(u64, u64), Vec<Count>> = BTreeMap::new();
    for count in counts {
        groups.entry((count.epoch, count.incarnation)).or_default().push(*count);
    }
    for group in groups.values_mut() {
        check_counts(group, &mut violations);
    }
    if persistence == Persistence::Volatile {
        check_incarnations(&groups, &mut violations);
    }
    violations
}

/// Checks that no call runs under an older epoch than a call that completed before it was sent.
fn check_epochs(counts: &[Count], violations: &mut Vec<Violation>) {
    let mut by_answer: Vec<&Count> = counts.iter().collect();
    by_answer.sort_unstable_by_key(|count| count.returned_ns);
    let mut by_call: Vec<&Count> = counts.iter().collect();
    by_call.sort_unstable_by_key(|count| count.invoked_ns);
    let mut answered = by_answer.into_iter().peekable();
    let mut highest: Option<&Count> = None;
    for call in by_call {
        while let Some(before) = answered.next_if(|one| one.returned_ns < call.invoked_ns) {
            if highest.is_none_or(|highest| highest.epoch < before.epoch) {
                highest = Some(before);
            }
        }
        if let Some(before) = highest.filter(|highest| highest.epoch > call.epoch) {
            violations.push(Violation::EpochFell { late: call.number, before: before.number });
        }
    }
}

/// Checks that the counts of one incarnation and epoch are unique and follow real-time order.
fn check_counts(group: &mut [Count], violations: &mut Vec<Violation>) {
    let mut seen = HashMap::new();
    for count in group.iter() {
        if let Some(other) = seen.insert(count.count, count.number) {
            violations.push(Violation::CountedTwice { one: other, other: count.number });
        }
    }
    group.sort_unstable_by_key(|count| count.count);
    let mut latest_sent = 0;
    for count in group.iter() {
        if count.returned_ns < latest_sent {
            violations.push(Violation::CountFell { later: count.number });
        }
        latest_sent = latest_sent.max(count.invoked_ns);
    }
}

/// The interval during which an incarnation is known to have existed.
struct Span {
    incarnation: u64,
    /// The time and call number of the first reply. The incarnation had begun by then.
    first_answer: (u64, u64),
    /// The send time and number of the last call. The incarnation still existed then.
    last_call: (u64, u64),
}

/// Checks that no two incarnations overlap, and that none spans two epochs.
fn check_incarnations(groups: &BTreeMap<(u64, u64), Vec<Count>>, violations: &mut Vec<Violation>) {
    let spans: Vec<Span> = groups
        .iter()
        .map(|((_, incarnation), counts)| {
            let answers = counts.iter().map(|count| (count.returned_ns, count.number));
            let calls = counts.iter().map(|count| (count.invoked_ns, count.number));
            Span {
                incarnation: *incarnation,
                first_answer: answers.min().unwrap_or_default(),
                last_call: calls.max().unwrap_or_default(),
            }
        })
        .collect();
    for (index, one) in spans.iter().enumerate() {
        for other in &spans[index + 1..] {
            let a = one.first_answer.1;
            let b = other.first_answer.1;
            if one.incarnation == other.incarnation {
                violations.push(Violation::IncarnationCrossedEpochs { one: a, other: b });
                continue;
            }
            // The incarnations overlap if each served a call that was sent after the other's first reply.
            let both =
                one.last_call.0 > other.first_answer.0 && other.last_call.0 > one.first_answer.0;
            if both {
                violations.push(Violation::IncarnationsOverlap { one: a, other: b });
            }
        }
    }
}
