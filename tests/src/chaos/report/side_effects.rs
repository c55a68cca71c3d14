//! Derives the expected side effects of a history's calls and schedules, and checks them.
//!
//! Delays and schedules use cluster time, which one wrong clock cannot shift. So no side effect may run early, even
//! after a clock jump.

use std::collections::{BTreeMap, HashMap};

use super::{Entry, Event, Reply, Report};
use crate::{
    chaos::{
        history::CallKind,
        schedules,
        side_effects::{ALARM, SUBSCRIBER, SUBSCRIBER_KEYS, TELLER},
    },
    check::once::{self, Cause, CauseStatus, ExpectedMark, Mark, Marks, Observations},
};

/// A schedule, reconstructed from the history.
#[derive(Debug)]
struct Alarm {
    starts_ms: i64,
    interval_ms: i64,
    firings: u32,
    made: bool,
    deleting: bool,
    deleted_ms: Option<i64>,
}

/// A call, reconstructed from the history.
#[derive(Debug)]
struct Call<'a> {
    at_ns: u64,
    actor: &'a str,
    act: &'a CallKind,
}

/// The calls, schedules and final actor states of a history.
#[derive(Debug, Default)]
struct ParsedHistory<'a> {
    calls: BTreeMap<u64, Call<'a>>,
    answers: HashMap<u64, &'a Reply>,
    alarms: BTreeMap<u64, Alarm>,
    /// The start of the history, in Unix milliseconds.
    begun_ms: Option<i64>,
    actors: BTreeMap<String, Marks>,
}

/// Returns the expected side effects, and the turns that the actors actually recorded.
#[must_use]
pub fn observations(entries: &[Entry]) -> Observations {
    let told = ParsedHistory::read(entries);
    let mut causes = BTreeMap::new();
    for (number, call) in &told.calls {
        let cause = told.cause(call, told.answers.get(number).copied());
        causes.extend(cause.map(|cause| (*number, cause)));
    }
    for (number, alarm) in &told.alarms {
        causes.insert(*number, ParsedHistory::alarm(*number, alarm));
    }
    Observations { causes, actors: told.actors }
}

/// Counts and checks the side effects, and adds the results to the report.
pub fn check(entries: &[Entry], report: &mut Report) {
    let story = observations(entries);
    let told = ParsedHistory::read(entries);
    for (number, call) in &told.calls {
        let reply = told.answers.get(number).copied();
        let counts = &mut report.side_effects;
        match (call.act, reply) {
            (CallKind::Tell { to, .. }, Some(Reply::Receipt { .. })) => counts.effects += to.len(),
            (CallKind::Say { .. }, Some(Reply::Receipt { .. })) => counts.broadcasts += 1,
            (CallKind::Relay { route, .. }, Some(Reply::Relayed { at, .. })) => {
                counts.chains += 1;
                if route.last() != Some(at) {
                    report.findings.push(format!(
                        "relay {number} got its reply from {at}, which is not the end of its route"
                    ));
                }
            }
            _ => {}
        }
    }
    if story.actors.is_empty() {
        // The run ended before the final states were read, so there is nothing to compare.
        return;
    }
    let rung = story.actors.iter().filter(|(actor, _)| actor.starts_with(ALARM));
    report.side_effects.firings = rung.map(|(_, marks)| marks.marks.len()).sum();
    report.side_effects.deleted =
        told.alarms.values().filter(|alarm| alarm.deleted_ms.is_some()).count();
    let violations = once::check(&story);
    for violation in &violations {
        report.lost += usize::from(matches!(violation, once::Violation::Missing { .. }));
        report.doubled += usize::from(matches!(violation, once::Violation::Doubled { .. }));
    }
    report.findings.extend(violations.iter().map(|violation| format!("side effects: {violation}")));
}

impl<'a> ParsedHistory<'a> {
    fn read(entries: &'a [Entry]) -> Self {
        let mut told = Self::default();
        for Entry { at_ns, event } in entries {
            match event {
                Event::Call { call, actor, act, .. } => {
                    told.calls.insert(*call, Call { at_ns: *at_ns, actor, act });
                }
                Event::Answer { call, reply, .. } => {
                    told.answers.entry(*call).or_insert(reply);
                }
                Event::Marks { actor, total, marks } => {
                    let mark = |(cause, amount, number, at_ms): &(u64, u32, u64, i64)| Mark {
                        cause: *cause,
                        amount: *amount,
                        number: *number,
                        at_ms: *at_ms,
                    };
                    let marks = Marks { total: *total, marks: marks.iter().map(mark).collect() };
                    told.actors.insert(actor.clone(), marks);
                }
                event => told.read_alarm(*at_ns, event),
            }
        }
        told
    }

    fn read_alarm(&mut self, at_ns: u64, event: &Event) {
        match event {
            Event::Alarm { alarm, starts_ms, interval_ms, firings, now_ms } => {
                self.begun_ms.get_or_insert(now_ms - (at_ns / 1_000_000) as i64);
                let starts_ms = *starts_ms;
                let interval_ms = *interval_ms as i64;
                let firings = *firings;
                let made = false;
                let deleting = false;
                let deleted_ms = None;
                let new = Alarm { starts_ms, interval_ms, firings, made, deleting, deleted_ms };
                self.alarms.insert(*alarm, new);
            }
            Event::AlarmMade { alarm } => {
                self.alarms.entry(*alarm).and_modify(|alarm| alarm.made = true);
            }
            Event::AlarmDeleting { alarm } => {
                self.alarms.entry(*alarm).and_modify(|alarm| alarm.deleting = true);
            }
            Event::AlarmDeleted { alarm, now_ms } => {
                self.alarms.entry(*alarm).and_modify(|alarm| alarm.deleted_ms = Some(*now_ms));
            }
            _ => {}
        }
    }

    fn cause(&self, call: &Call<'_>, reply: Option<&Reply>) -> Option<Cause> {
        let act = call.act;
        let known = match reply {
            // A failed chain may still have had effects, because the actors before the failing one may have committed.
            Some(Reply::Refused { .. }) if matches!(act, CallKind::Relay { .. }) => {
                CauseStatus::Unknown
            }
            Some(Reply::Refused { .. }) => CauseStatus::Never,
            None | Some(Reply::Unknown { .. }) => CauseStatus::IfFirstMarkExists,
            Some(_) => CauseStatus::Happened,
        };
        let own = |amount| ExpectedMark { actor: call.actor.to_owned(), ..place("", "", amount) };
        let places: Vec<ExpectedMark> = match act {
            CallKind::Tell { amount, to } => {
                let since_ms = self.begun_ms.map(|ms| ms + (call.at_ns / 1_000_000) as i64);
                let others = to.iter().map(|told| ExpectedMark {
                    not_before_ms: match since_ms {
                        Some(since_ms) if told.delay_ms > 0 => since_ms + told.delay_ms as i64,
                        _ => 0,
                    },
                    ..place(TELLER, &told.key, *amount)
                });
                std::iter::once(own(*amount)).chain(others).collect()
            }
            CallKind::Relay { amount, route, .. } => {
                route.iter().map(|key| place(TELLER, key, *amount)).collect()
            }
            CallKind::Say { amount } => {
                let others = SUBSCRIBER_KEYS.map(|key| place(SUBSCRIBER, key, *amount));
                std::iter::once(own(*amount)).chain(others).collect()
            }
            _ => return None,
        };
        Some(Cause { known, places })
    }

    /// Returns the expected firings of a schedule.
    fn alarm(number: u64, alarm: &Alarm) -> Cause {
        let known = if alarm.made { CauseStatus::Happened } else { CauseStatus::Unknown };
        let firings = (1..=alarm.firings).map(|firing| {
            let due_ms = alarm.starts_ms + alarm.interval_ms * i64::from(firing - 1);
            // An occurrence that was due after the deletion must never fire.
            let gone = alarm.deleted_ms.is_some_and(|deleted_ms| due_ms > deleted_ms);
            (!gone).then(|| ExpectedMark {
                actor: format!("{ALARM}/{}", schedules::name(number)),
                amount: schedules::AMOUNT,
                number: u64::from(firing),
                not_before_ms: due_ms,
                may_miss: alarm.deleting,
            })
        });
        Cause { known, places: firings.flatten().collect() }
    }
}

fn place(kind: &str, key: &str, amount: u32) -> ExpectedMark {
    ExpectedMark {
        actor: format!("{kind}/{key}"),
        amount,
        number: 0,
        not_before_ms: 0,
        may_miss: false,
    }
}
