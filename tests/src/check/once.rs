//! Checks that side effects happen exactly once.
//!
//! The test's actors record each turn in their state. Such a record is called a mark, and the client call or schedule
//! that led to the turn is its cause. Each one-way call, hop of a call chain, channel message and schedule firing must
//! leave exactly one mark in its target. Every mark must have a cause.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
};

#[cfg(test)]
mod tests;

/// An actor's record of one turn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mark {
    /// The number of the call or schedule that caused the turn.
    pub cause: u64,
    /// The amount that the turn added.
    pub amount: u32,
    /// For a schedule firing, the occurrence number, starting at 1. Otherwise 0.
    pub number: u64,
    /// The time of the turn in Unix milliseconds, from a clock that the test does not shift.
    pub at_ms: i64,
}

/// An actor's marks in turn order, and its running total.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Marks {
    /// The sum of all amounts.
    pub total: u64,
    /// The marks.
    pub marks: Vec<Mark>,
}

/// Whether a cause is known to have happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CauseStatus {
    /// The cause happened, so all its marks must exist.
    Happened,
    /// The cause did not happen and never will.
    Never,
    /// The cause happened if its first mark exists. In that case, all its other marks must exist too.
    IfFirstMarkExists,
    /// Nothing is known, so each mark is optional.
    Unknown,
}

/// A mark that a cause is expected to leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedMark {
    /// The actor that should have the mark.
    pub actor: String,
    /// The expected amount.
    pub amount: u32,
    /// The occurrence number, or 0 if the cause is not a schedule.
    pub number: u64,
    /// The earliest allowed time, in Unix milliseconds.
    pub not_before_ms: i64,
    /// True if this mark may be missing even though the cause happened.
    pub may_miss: bool,
}

/// A call or schedule that leaves marks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cause {
    /// Whether the cause is known to have happened.
    pub known: CauseStatus,
    /// The expected marks. The first belongs to the turn that triggered the others.
    pub places: Vec<ExpectedMark>,
}

/// The input of the check: the expected and the actual marks.
#[derive(Debug, Clone, Default)]
pub struct Observations {
    /// Causes by their numbers.
    pub causes: BTreeMap<u64, Cause>,
    /// The final marks of each actor.
    pub actors: BTreeMap<String, Marks>,
}

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// An expected mark is missing.
    Missing {
        /// The cause.
        cause: u64,
        /// The actor that lacks the mark.
        actor: String,
        /// The number of the occurrence.
        number: u64,
    },
    /// A mark exists more than once.
    Doubled {
        /// The cause.
        cause: u64,
        /// The actor that has the marks.
        actor: String,
        /// The number of the occurrence.
        number: u64,
        /// The number of copies.
        times: usize,
    },
    /// A mark exists that was not expected.
    Unexpected {
        /// The cause that the mark refers to.
        cause: u64,
        /// The actor that has the mark.
        actor: String,
        /// The number of the occurrence.
        number: u64,
    },
    /// A turn ran too early.
    Early {
        /// The cause.
        cause: u64,
        /// The actor that ran the turn.
        actor: String,
        /// How much too early, in milliseconds.
        by_ms: i64,
    },
    /// A mark has the wrong amount.
    Amount {
        /// The cause.
        cause: u64,
        /// The actor that has the mark.
        actor: String,
    },
    /// An actor's total is not the sum of its marks.
    Total {
        /// The actor.
        actor: String,
        /// The stored total.
        total: u64,
        /// The sum of the marks.
        sum: u64,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let which = |number: &u64| match number {
            0 => String::new(),
            number => format!(" (firing {number})"),
        };
        match self {
            Self::Missing { cause, actor, number } => {
                write!(f, "the effect of {cause}{} is lost at {actor}", which(number))
            }
            Self::Doubled { cause, actor, number, times } => {
                write!(f, "the effect of {cause}{} ran {times} times at {actor}", which(number))
            }
            Self::Unexpected { cause, actor, number } => {
                write!(f, "{actor} ran {cause}{}, which was not expected", which(number))
            }
            Self::Early { cause, actor, by_ms } => {
                write!(f, "the effect of {cause} ran {by_ms} ms too early at {actor}")
            }
            Self::Amount { cause, actor } => {
                write!(f, "{actor} added the wrong amount for {cause}")
            }
            Self::Total { actor, total, sum } => {
                write!(f, "the total of {actor} is {total}, but its marks add up to {sum}")
            }
        }
    }
}

/// Compares the actual marks with the expected marks, and returns all violations.
#[must_use]
pub fn check(observations: &Observations) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut seen: HashMap<(u64, String, u64), Vec<&Mark>> = HashMap::new();
    for (actor, marks) in &observations.actors {
        let sum = marks.marks.iter().map(|mark| u64::from(mark.amount)).sum();
        if sum != marks.total {
            found.push(Violation::Total { actor: actor.clone(), total: marks.total, sum });
        }
        for mark in &marks.marks {
            seen.entry((mark.cause, actor.clone(), mark.number)).or_default().push(mark);
        }
    }
    for (number, cause) in &observations.causes {
        check_cause(*number, cause, &mut seen, &mut found);
    }
    let mut unexpected: Vec<_> = seen.into_keys().collect();
    unexpected.sort_unstable();
    let unexpected = unexpected.into_iter();
    found.extend(unexpected.map(|(cause, actor, number)| Violation::Unexpected {
        cause,
        actor,
        number,
    }));
    found
}

/// Checks the marks of one cause, and removes them from `seen`. The marks of a cause that never happened remain, and
/// are reported as unexpected.
fn check_cause(
    number: u64,
    cause: &Cause,
    seen: &mut HashMap<(u64, String, u64), Vec<&Mark>>,
    found: &mut Vec<Violation>,
) {
    let happened = match cause.known {
        CauseStatus::Happened => true,
        CauseStatus::Never => return,
        CauseStatus::IfFirstMarkExists => cause
            .places
            .first()
            .is_some_and(|first| seen.contains_key(&(number, first.actor.clone(), first.number))),
        CauseStatus::Unknown => false,
    };
    if cause.known == CauseStatus::IfFirstMarkExists && !happened {
        return;
    }
    for place in &cause.places {
        let actor = place.actor.clone();
        let Some(marks) = seen.remove(&(number, actor.clone(), place.number)) else {
            if happened && !place.may_miss {
                found.push(Violation::Missing { cause: number, actor, number: place.number });
            }
            continue;
        };
        if marks.len() > 1 {
            let actor = actor.clone();
            let times = marks.len();
            let place = place.number;
            found.push(Violation::Doubled { cause: number, actor, number: place, times });
        }
        for mark in marks {
            let by_ms = place.not_before_ms - mark.at_ms;
            if by_ms > 0 {
                found.push(Violation::Early { cause: number, actor: actor.clone(), by_ms });
            }
            if mark.amount != place.amount {
                found.push(Violation::Amount { cause: number, actor: actor.clone() });
            }
        }
    }
}
