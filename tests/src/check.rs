//! Checks a history of `add` calls to ledger actors. Each add has a unique number, and each ledger stores the ordered
//! list of the adds that it applied.
//!
//! Because the order is known, the checker does not have to search for a valid order. One pass over the list checks
//! every guarantee, however many calls got no reply. All times come from the monotonic clock of the process that made
//! the calls.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
};

pub mod activation;
pub mod once;
pub mod register;

#[cfg(test)]
mod tests;

/// One unique add, including all its attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Add {
    /// The ledger that the add was sent to.
    pub ledger: String,
    /// The amount to add.
    pub amount: u32,
    /// The time of the first attempt, in nanoseconds.
    pub invoked_ns: u64,
    /// The replies, in order of arrival. Attempts without a reply have no entry.
    pub answers: Vec<Answer>,
}

/// The reply to one attempt of an add.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The arrival time, in nanoseconds.
    pub returned_ns: u64,
    /// The outcome that the reply reported.
    pub outcome: Outcome,
}

/// The outcome that a reply reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The add was applied.
    Applied(Receipt),
    /// An asynchronous call was accepted, so the add must eventually be applied.
    Accepted,
    /// The add will never be applied, for this reason.
    Refused(String),
}

/// A ledger's state, as one reply reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// The number of adds in the ledger. In the reply to an add, this includes that add.
    pub count: u64,
    /// The sum of the adds.
    pub total: u64,
}

/// One read of a ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    /// The ledger that was read.
    pub ledger: String,
    /// The time at which the read was sent, in nanoseconds.
    pub invoked_ns: u64,
    /// The arrival time of the reply, in nanoseconds.
    pub returned_ns: u64,
    /// The state that the read returned.
    pub seen: Receipt,
}

/// An add as stored in a ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// The add's number.
    pub add: u64,
    /// The add's amount.
    pub amount: u32,
}

/// A ledger at the end of the test.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ledger {
    /// The adds in the order in which they were applied.
    pub entries: Vec<Entry>,
    /// The running total that the ledger stored.
    pub total: u64,
}

/// All observations of a test.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Adds by their number.
    pub adds: BTreeMap<u64, Add>,
    /// The reads that were made during the test.
    pub reads: Vec<Read>,
    /// The final ledgers, by name. A missing ledger is treated as empty.
    pub ledgers: BTreeMap<String, Ledger>,
}

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// An acknowledged add is not in its ledger.
    Lost {
        /// The add.
        add: u64,
    },
    /// A ledger contains an add that was never sent to it, or that has the wrong amount.
    Invented {
        /// The ledger.
        ledger: String,
        /// The add.
        add: u64,
    },
    /// An add is in its ledger more than once.
    Doubled {
        /// The add.
        add: u64,
    },
    /// A permanently rejected add is in its ledger.
    RefusedButApplied {
        /// The add.
        add: u64,
        /// The reason for the rejection.
        reason: String,
    },
    /// Two attempts of an add got different replies.
    AnswersDiffer {
        /// The add.
        add: u64,
    },
    /// The reply to an add does not match the add's position in the ledger.
    WrongReceipt {
        /// The add.
        add: u64,
        /// The state that the reply reported.
        reported: Receipt,
        /// The state according to the final ledger.
        actual: Receipt,
    },
    /// A ledger's total is not the sum of its adds.
    WrongTotal {
        /// The ledger.
        ledger: String,
    },
    /// An add was acknowledged before another was sent, but comes after it in the ledger.
    OutOfOrder {
        /// The add that was applied too late.
        add: u64,
    },
    /// A read missed an acknowledged add, saw an add that had not been sent yet, or saw a total that the ledger never
    /// had.
    BadRead {
        /// The ledger.
        ledger: String,
        /// The state that the read returned.
        seen: Receipt,
        /// Why that state is impossible.
        why: &'static str,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost { add } => write!(f, "add {add} was acknowledged and is lost"),
            Self::Invented { ledger, add } => {
                write!(f, "{ledger} contains add {add}, which was never sent to it")
            }
            Self::Doubled { add } => write!(f, "add {add} was applied more than once"),
            Self::RefusedButApplied { add, reason } => {
                write!(f, "add {add} was refused ({reason}) but applied")
            }
            Self::AnswersDiffer { add } => write!(f, "attempts of add {add} got different replies"),
            Self::WrongReceipt { add, reported, actual: is } => {
                write!(
                    f,
                    "add {add} got the reply {reported:?}, but its position in the ledger is {is:?}"
                )
            }
            Self::WrongTotal { ledger } => {
                write!(f, "the total of {ledger} is not the sum of its adds")
            }
            Self::OutOfOrder { add } => {
                write!(
                    f,
                    "add {add} was applied after an add that was sent after its acknowledgement"
                )
            }
            Self::BadRead { ledger, seen, why } => {
                write!(f, "a read of {ledger} showed {seen:?}: {why}")
            }
        }
    }
}

/// Returns all violations in a history. Runs in linear time, apart from sorting.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut places = HashMap::new();
    let nothing = Ledger::default();
    for (name, ledger) in &history.ledgers {
        check_entries(history, name, ledger, &mut places, &mut violations);
        check_order(history, ledger, &mut violations);
    }
    for (number, add) in &history.adds {
        check_answers(*number, add, places.get(number).copied(), &mut violations);
    }
    let timelines = Timelines::of(history);
    for read in &history.reads {
        let ledger = history.ledgers.get(&read.ledger).unwrap_or(&nothing);
        if let Some(why) = timelines.refute(read, ledger) {
            violations.push(Violation::BadRead {
                ledger: read.ledger.clone(),
                seen: read.seen,
                why,
            });
        }
    }
    violations
}

/// Checks that each entry was sent to this ledger and appears once, and that the total is their sum. Records each add's
/// position in `places`.
fn check_entries(
    history: &History,
    name: &str,
    ledger: &Ledger,
    places: &mut HashMap<u64, Receipt>,
    violations: &mut Vec<Violation>,
) {
    let mut at = Receipt { count: 0, total: 0 };
    for entry in &ledger.entries {
        at.count += 1;
        at.total += u64::from(entry.amount);
        let sent = history
            .adds
            .get(&entry.add)
            .is_some_and(|add| add.ledger == name && add.amount == entry.amount);
        if !sent {
            violations.push(Violation::Invented { ledger: name.into(), add: entry.add });
        } else if places.insert(entry.add, at).is_some() {
            violations.push(Violation::Doubled { add: entry.add });
        }
    }
    if at.total != ledger.total {
        violations.push(Violation::WrongTotal { ledger: name.into() });
    }
}

/// Checks real-time order: an add that was acknowledged before another was sent must precede it.
fn check_order(history: &History, ledger: &Ledger, violations: &mut Vec<Violation>) {
    let mut latest_invoked = 0;
    for entry in &ledger.entries {
        let Some(add) = history.adds.get(&entry.add) else {
            continue;
        };
        // Ignore replies that only accept an asynchronous add. They promise that the add will be applied, but not that
        // it precedes later adds.
        let applied = |answer: &&Answer| matches!(answer.outcome, Outcome::Applied(_));
        let acknowledged =
            add.answers.iter().filter(applied).map(|answer| answer.returned_ns).min();
        if acknowledged.is_some_and(|returned| returned < latest_invoked) {
            violations.push(Violation::OutOfOrder { add: entry.add });
        }
        latest_invoked = latest_invoked.max(add.invoked_ns);
    }
}

/// Checks that all replies to an add agree with each other and with the ledger.
fn check_answers(number: u64, add: &Add, place: Option<Receipt>, violations: &mut Vec<Violation>) {
    let Some(first) = add.answers.first() else {
        return;
    };
    if add.answers.iter().any(|answer| answer.outcome != first.outcome) {
        violations.push(Violation::AnswersDiffer { add: number });
    }
    match (&first.outcome, place) {
        (Outcome::Applied(_) | Outcome::Accepted, None) => {
            violations.push(Violation::Lost { add: number });
        }
        (Outcome::Applied(reported), Some(is)) if *reported != is => {
            violations.push(Violation::WrongReceipt {
                add: number,
                reported: *reported,
                actual: is,
            });
        }
        (Outcome::Refused(reason), Some(_)) => {
            violations.push(Violation::RefusedButApplied { add: number, reason: reason.clone() });
        }
        (Outcome::Applied(_) | Outcome::Accepted, Some(_)) | (Outcome::Refused(_), None) => {}
    }
}

/// The sorted send and acknowledgement times of each ledger's adds, used to check reads.
struct Timelines<'a> {
    /// Times at which adds were sent.
    invoked: HashMap<&'a str, Vec<u64>>,
    /// Pairs of an acknowledgement time and the highest count acknowledged up to that time.
    acknowledged: HashMap<&'a str, Vec<(u64, u64)>>,
}

impl<'a> Timelines<'a> {
    fn of(history: &'a History) -> Self {
        let mut invoked: HashMap<&str, Vec<u64>> = HashMap::new();
        let mut acknowledged: HashMap<&str, Vec<(u64, u64)>> = HashMap::new();
        for add in history.adds.values() {
            invoked.entry(&add.ledger).or_default().push(add.invoked_ns);
            let receipts = add.answers.iter().filter_map(|answer| match &answer.outcome {
                Outcome::Applied(receipt) => Some((answer.returned_ns, receipt.count)),
                Outcome::Accepted | Outcome::Refused(_) => None,
            });
            acknowledged.entry(&add.ledger).or_default().extend(receipts);
        }
        // Treat a completed read like an acknowledgement: later reads must see at least as many adds.
        for read in &history.reads {
            let shown = (read.returned_ns, read.seen.count);
            acknowledged.entry(&read.ledger).or_default().push(shown);
        }
        for times in invoked.values_mut() {
            times.sort_unstable();
        }
        for receipts in acknowledged.values_mut() {
            receipts.sort_unstable();
            let mut highest = 0;
            for (_, count) in receipts {
                highest = highest.max(*count);
                *count = highest;
            }
        }
        Self { invoked, acknowledged }
    }

    /// Returns the reason why a read is impossible, or `None` if the read is valid.
    fn refute(&self, read: &Read, ledger: &Ledger) -> Option<&'static str> {
        let name = read.ledger.as_str();
        let acknowledged = self.acknowledged.get(name).map_or(&[][..], Vec::as_slice);
        let before = acknowledged.partition_point(|(returned, _)| *returned < read.invoked_ns);
        let at_least = before.checked_sub(1).map_or(0, |last| acknowledged[last].1);
        if read.seen.count < at_least {
            return Some("it is stale: more adds had been acknowledged before it was sent");
        }
        let invoked = self.invoked.get(name).map_or(&[][..], Vec::as_slice);
        let sent = invoked.partition_point(|sent| *sent < read.returned_ns) as u64;
        if read.seen.count > sent {
            return Some("it shows more adds than had been sent");
        }
        let Some(prefix) = ledger.entries.get(..read.seen.count as usize) else {
            return Some("it shows adds that the ledger lost");
        };
        let total: u64 = prefix.iter().map(|entry| u64::from(entry.amount)).sum();
        (total != read.seen.total).then_some("the ledger never had that total at that count")
    }
}
