//! Checks a history: splits it by actor, runs the matching checker on each part, and collects the results.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{
    actors::{COUNTER, LEDGER, REGISTER, TALLY},
    history::{CallKind, Entry, Event, Reply},
};
use crate::check::{
    self, Add, Answer, History, Ledger, Outcome, Read, Receipt,
    activation::{self, Count, Persistence},
    register::{self, Finding, Operation},
};

pub mod side_effects;
#[cfg(test)]
mod tests;

/// The result of checking a history.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of calls.
    pub calls: usize,
    /// The number of calls that succeeded.
    pub answered: usize,
    /// The number of calls that failed permanently, by reason.
    pub refused: BTreeMap<String, usize>,
    /// The number of calls whose outcome is unknown.
    pub unknown: usize,
    /// The number of faults, by kind.
    pub faults: BTreeMap<String, usize>,
    /// The number of ownership changes that clients observed. In a counter's replies, each epoch after the first counts
    /// as one change.
    pub moves: usize,
    /// Counts of side effects.
    pub side_effects: SideEffectCounts,
    /// The number of acknowledged adds and side effects that were lost.
    pub lost: usize,
    /// The number of adds and side effects that were applied more than once.
    pub doubled: usize,
    /// Descriptions of the violated guarantees.
    pub findings: Vec<String>,
    /// Checks that gave up. They fail a run, but are no evidence of a bug.
    pub undecided: Vec<String>,
}

impl Report {
    /// Returns all messages that fail a run: violations and undecided checks.
    pub fn failures(&self) -> impl Iterator<Item = String> {
        self.findings.iter().chain(&self.undecided).cloned()
    }
}

/// Counts of the side effects that actors and schedules triggered.
#[derive(Debug, Default)]
pub struct SideEffectCounts {
    /// One-way calls sent by successful turns.
    pub effects: usize,
    /// Call chains whose last actor replied.
    pub chains: usize,
    /// Published channel messages.
    pub broadcasts: usize,
    /// Firings of schedules.
    pub firings: usize,
    /// Schedules that were deleted.
    pub deleted: usize,
}

struct Call<'a> {
    at_ns: u64,
    actor: &'a str,
    act: &'a CallKind,
    answers: Vec<(u64, &'a Reply)>,
}

/// Checks a history.
#[must_use]
pub fn check_history(entries: &[Entry]) -> Report {
    let mut report = Report::default();
    let mut calls: BTreeMap<u64, Call<'_>> = BTreeMap::new();
    let mut ledgers = BTreeMap::new();
    for entry in entries {
        match &entry.event {
            Event::Call { call, actor, act, .. } => {
                let made = Call { at_ns: entry.at_ns, actor, act, answers: Vec::new() };
                calls.insert(*call, made);
            }
            Event::Answer { call, reply, .. } => {
                if let Some(call) = calls.get_mut(call) {
                    call.answers.push((entry.at_ns, reply));
                }
            }
            Event::Fault { kind, .. } => *report.faults.entry(kind.clone()).or_default() += 1,
            Event::Ledger { key, total, entries } => {
                let entries = entries.iter();
                let entries =
                    entries.map(|(add, amount)| check::Entry { add: *add, amount: *amount });
                let name = format!("{LEDGER}/{key}");
                ledgers.insert(name, Ledger { entries: entries.collect(), total: *total });
            }
            // The side effect checker handles the other events.
            _ => {}
        }
    }
    count_calls(&calls, &mut report);
    check_ledgers(&calls, ledgers, &mut report);
    check_registers(&calls, &mut report);
    check_counters(&calls, &mut report);
    side_effects::check(entries, &mut report);
    report
}

fn count_calls(calls: &BTreeMap<u64, Call<'_>>, report: &mut Report) {
    report.calls = calls.len();
    for (number, call) in calls {
        match call.answers.first().map(|(_, reply)| *reply) {
            None => report.unknown += 1,
            // A node rejected the call because of its timestamp. This is a violation: the clients' clock is correct,
            // and one node with a wrong clock must not shift cluster time.
            Some(Reply::Unknown { reason }) => {
                report.unknown += 1;
                report.findings.push(format!(
                    "call {number} to {} was rejected as too old or too new: {reason}",
                    call.actor
                ));
            }
            Some(Reply::Refused { reason }) => {
                *report.refused.entry(reason.clone()).or_default() += 1;
            }
            Some(_) => report.answered += 1,
        }
        // A repeated call must get the same reply. An "outcome unknown" reply may follow any reply.
        let mut replies = call.answers.iter().filter(|(_, reply)| is_known(reply));
        let first = replies.next();
        if let Some((_, other)) = first.and_then(|first| replies.find(|one| one.1 != first.1)) {
            report.findings.push(format!(
                "call {number} to {} got two different replies: {:?} and {other:?}",
                call.actor,
                first.map(|first| first.1),
            ));
        }
    }
}

fn is_known(reply: &Reply) -> bool {
    !matches!(reply, Reply::Unknown { .. })
}

/// Checks ledger calls against the final states. Skips ledgers whose final state was not read.
fn check_ledgers(
    calls: &BTreeMap<u64, Call<'_>>,
    ledgers: BTreeMap<String, Ledger>,
    report: &mut Report,
) {
    let mut history = History { ledgers, ..History::default() };
    for (number, call) in calls.iter().filter(|(_, call)| is_of_type(call, LEDGER)) {
        let ledger = call.actor.to_owned();
        match call.act {
            CallKind::Add { amount } => {
                let answers = call.answers.iter().filter_map(|(at, reply)| {
                    let outcome = match reply {
                        Reply::Receipt { count, total } => {
                            Outcome::Applied(Receipt { count: *count, total: *total })
                        }
                        Reply::Accepted => Outcome::Accepted,
                        Reply::Refused { reason } => Outcome::Refused(reason.clone()),
                        _ => return None,
                    };
                    Some(Answer { returned_ns: *at, outcome })
                });
                let answers = answers.collect();
                let add = Add { ledger, amount: *amount, invoked_ns: call.at_ns, answers };
                if history.ledgers.contains_key(call.actor) {
                    history.adds.insert(*number, add);
                }
            }
            _ => {
                if let Some((at, Reply::Receipt { count, total })) = call.answers.first()
                    && history.ledgers.contains_key(call.actor)
                {
                    let seen = Receipt { count: *count, total: *total };
                    let read = Read { ledger, invoked_ns: call.at_ns, returned_ns: *at, seen };
                    history.reads.push(read);
                }
            }
        }
    }
    let violations = check::check(&history);
    for violation in &violations {
        report.lost += usize::from(matches!(violation, check::Violation::Lost { .. }));
        report.doubled += usize::from(matches!(violation, check::Violation::Doubled { .. }));
    }
    report.findings.extend(violations.iter().map(|violation| format!("ledgers: {violation}")));
}

fn is_of_type(call: &Call<'_>, kind: &str) -> bool {
    call.actor.split_once('/').is_some_and(|(name, _)| name == kind)
}

fn check_registers(calls: &BTreeMap<u64, Call<'_>>, report: &mut Report) {
    let mut registers: HashMap<&str, Vec<Operation>> = HashMap::new();
    for (number, call) in calls.iter().filter(|(_, call)| is_of_type(call, REGISTER)) {
        let answer = call.answers.iter().find(|(_, reply)| is_known(reply));
        if matches!(answer, Some((_, Reply::Refused { .. }))) {
            continue;
        }
        let act = match (call.act, answer.map(|(_, reply)| *reply)) {
            (CallKind::Get, Some(Reply::Value { value })) => {
                register::Act::Read { seen: Some(*value) }
            }
            (CallKind::Write { value }, _) => register::Act::Write { value: *value },
            (CallKind::Swap { expected, value }, reply) => register::Act::Swap {
                expected: *expected,
                value: *value,
                swapped: match reply {
                    Some(Reply::Swapped { swapped }) => Some(*swapped),
                    _ => None,
                },
            },
            // Skip a read without a reply, because it gives the checker no information.
            _ => continue,
        };
        let returned_ns = answer.map(|(at, _)| *at);
        let operation = Operation { number: *number, invoked_ns: call.at_ns, returned_ns, act };
        registers.entry(call.actor).or_default().push(operation);
    }
    for (actor, operations) in registers {
        match register::check(&operations, register::STEPS_MAX) {
            Ok(()) => {}
            Err(Finding::NotLinearizable { operation }) => report.findings.push(format!(
                "{actor} is not linearizable: no order explains its operations up to call {operation}"
            )),
            Err(Finding::Undecided) => report.undecided.push(format!(
                "{actor}: no order was found for its {} operations within the budget",
                operations.len()
            )),
        }
    }
}

fn check_counters(calls: &BTreeMap<u64, Call<'_>>, report: &mut Report) {
    for (kind, lives) in [(COUNTER, Persistence::Volatile), (TALLY, Persistence::Snapshot)] {
        let mut counters: BTreeMap<&str, Vec<Count>> = BTreeMap::new();
        for (number, call) in calls.iter().filter(|(_, call)| is_of_type(call, kind)) {
            if let Some((at, Reply::Counted { epoch, life: incarnation, count })) =
                call.answers.first()
            {
                counters.entry(call.actor).or_default().push(Count {
                    number: *number,
                    invoked_ns: call.at_ns,
                    returned_ns: *at,
                    epoch: *epoch,
                    incarnation: *incarnation,
                    count: *count,
                });
            }
        }
        for (actor, counts) in counters {
            let epochs: HashSet<u64> = counts.iter().map(|count| count.epoch).collect();
            report.moves += epochs.len().saturating_sub(1);
            let violations = activation::check(&counts, lives);
            report
                .findings
                .extend(violations.iter().map(|violation| format!("{actor}: {violation}")));
        }
    }
}
