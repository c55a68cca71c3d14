//! Tests that a valid history passes, and that each checker's violations appear in the report.

use super::*;
use crate::chaos::history::TellTarget;

fn call(at_ns: u64, call: u64, actor: &str, act: CallKind) -> Entry {
    let request = format!("r{call}");
    let actor = actor.to_owned();
    let event = Event::Call { call, client: 0, actor, act, asynchronous: false, request };
    Entry { at_ns, event }
}

fn answer(at_ns: u64, call: u64, reply: Reply) -> Entry {
    Entry { at_ns, event: Event::Answer { call, node: 1, attempts: 1, reply } }
}

fn ledger(entries: &[(u64, u32)]) -> Entry {
    let total = entries.iter().map(|(_, amount)| u64::from(*amount)).sum();
    let event = Event::Ledger { key: "a".into(), total, entries: entries.to_vec() };
    Entry { at_ns: 1_000, event }
}

fn good() -> Vec<Entry> {
    let receipt = |count, total| Reply::Receipt { count, total };
    vec![
        call(10, 1, "ChaosLedger/a", CallKind::Add { amount: 5 }),
        call(12, 2, "ChaosRegister/a", CallKind::Write { value: 7 }),
        answer(20, 1, receipt(1, 5)),
        answer(22, 2, Reply::Written),
        call(30, 3, "ChaosLedger/a", CallKind::Total),
        call(31, 4, "ChaosRegister/a", CallKind::Get),
        call(32, 5, "ChaosCounter/a", CallKind::Count),
        answer(40, 3, receipt(1, 5)),
        answer(41, 4, Reply::Value { value: 7 }),
        answer(42, 5, Reply::Counted { epoch: 3, life: 9, count: 1 }),
        answer(43, 1, receipt(1, 5)),
        call(50, 6, "ChaosRegister/a", CallKind::Swap { expected: 7, value: 8 }),
        call(51, 7, "ChaosLedger/a", CallKind::Add { amount: 1 }),
        answer(60, 7, Reply::Refused { reason: "TURN_CRASHED_HOST".into() }),
        Entry { at_ns: 61, event: Event::GaveUp { call: 6, last: "UNAVAILABLE".into() } },
        ledger(&[(1, 5)]),
    ]
}

#[test]
fn a_good_history_passes_and_is_counted() {
    let report = check_history(&good());
    assert_eq!(report.findings, Vec::<String>::new());
    assert_eq!((report.calls, report.answered, report.unknown), (7, 5, 1));
    assert_eq!(report.refused["TURN_CRASHED_HOST"], 1);
}

#[test]
fn lost_and_doubled_adds_are_counted() {
    for (adds, counts) in [(0, (1, 0)), (1, (0, 0)), (2, (0, 1))] {
        let mut entries = good();
        *entries.last_mut().expect("the history is not empty") = ledger(&vec![(1, 5); adds]);
        let report = check_history(&entries);
        assert_eq!((report.lost, report.doubled), counts);
    }
}

fn finds(change: impl Fn(&mut Vec<Entry>), words: &str) {
    let mut entries = good();
    change(&mut entries);
    let report = check_history(&entries);
    let found = report.findings.iter().any(|finding| finding.contains(words));
    assert!(found, "{words:?} is not in {:?}", report.findings);
}

/// Returns a valid history. Call 20 sends a one-way call to b, call 21 is relayed from a to b, and call 22 publishes to
/// all subscribers. Schedule 23 fires twice and is deleted before its third occurrence.
fn side_effect_history() -> Vec<Entry> {
    let entry = |at_ns, event| Entry { at_ns, event };
    let to = vec![TellTarget { key: "b".into(), delay_ms: 2 }];
    let relay = CallKind::Relay { amount: 1, route: vec!["a".into(), "b".into()], pipe: true };
    let receipt = Reply::Receipt { count: 1, total: 1 };
    let alarm = Event::Alarm { alarm: 23, starts_ms: 100, interval_ms: 10, firings: 3, now_ms: 50 };
    let mut entries = vec![
        entry(0, alarm),
        entry(1, Event::AlarmMade { alarm: 23 }),
        call(10, 20, "ChaosTeller/a", CallKind::Tell { amount: 1, to }),
        call(11, 21, "ChaosTeller/a", relay),
        call(12, 22, "ChaosTeller/a", CallKind::Say { amount: 1 }),
        answer(20, 20, receipt.clone()),
        answer(21, 21, Reply::Relayed { at: "b".into(), count: 2 }),
        answer(22, 22, receipt),
        entry(60, Event::AlarmDeleting { alarm: 23 }),
        entry(65, Event::AlarmDeleted { alarm: 23, now_ms: 115 }),
        marks("ChaosTeller/a", &[(20, 0, 51), (21, 0, 51), (22, 0, 51)]),
        marks("ChaosTeller/b", &[(20, 0, 53), (21, 0, 52)]),
        marks("ChaosAlarm/a23", &[(23, 1, 100), (23, 2, 110)]),
    ];
    entries
        .extend(["one", "two", "three", "four"].map(|key| subscriber_marks(key, &[(22, 0, 60)])));
    entries
}

fn marks(actor: &str, marks: &[(u64, u64, i64)]) -> Entry {
    let amount = |cause| if cause == 23 { 3 } else { 1 };
    let marks = marks.iter().map(|(cause, number, at)| (*cause, amount(*cause), *number, *at));
    let marks: Vec<_> = marks.collect();
    let total = marks.iter().map(|(_, amount, ..)| u64::from(*amount)).sum();
    Entry { at_ns: 100, event: Event::Marks { actor: actor.into(), total, marks } }
}

fn subscriber_marks(key: &str, all: &[(u64, u64, i64)]) -> Entry {
    marks(&format!("ChaosHearer/{key}"), all)
}

#[test]
fn side_effects_that_ran_once_pass() {
    let report = check_history(&side_effect_history());
    assert_eq!(report.findings, Vec::<String>::new());
    let SideEffectCounts { effects, chains, broadcasts, firings, deleted } = report.side_effects;
    assert_eq!((effects, chains, broadcasts, firings, deleted), (1, 1, 1, 2, 1));
}

#[test]
fn side_effect_violations_appear_in_the_report() {
    let finds = |entry: Entry, words: &str| {
        let mut entries = side_effect_history();
        entries.push(entry);
        let report = check_history(&entries);
        let found = report.findings.iter().any(|finding| finding.contains(words));
        assert!(found, "{words:?} is not in {:?}", report.findings);
    };
    let b = "ChaosTeller/b";
    finds(marks(b, &[(21, 0, 52)]), "effect of 20 is lost at ChaosTeller/b");
    finds(marks(b, &[(20, 0, 53)]), "effect of 21 is lost at ChaosTeller/b");
    finds(marks(b, &[(20, 0, 53), (20, 0, 54), (21, 0, 52)]), "effect of 20 ran 2 times");
    finds(marks(b, &[(20, 0, 51), (21, 0, 52)]), "effect of 20 ran 1 ms too early");
    finds(subscriber_marks("two", &[]), "effect of 22 is lost at ChaosHearer/two");
    let alarm = "ChaosAlarm/a23";
    finds(marks(alarm, &[(23, 1, 100), (23, 2, 110), (23, 3, 120)]), "which was not expected");
    finds(marks(alarm, &[(23, 1, 90)]), "effect of 23 ran 10 ms too early");
    let elsewhere = Reply::Relayed { at: "a".into(), count: 1 };
    finds(answer(30, 21, elsewhere), "two different replies");
    let mut entries = side_effect_history();
    entries[6] = answer(21, 21, Reply::Unknown { reason: "OUTCOME_NOT_KEPT".into() });
    assert!(check_history(&entries).findings[0].contains("too old or too new: OUTCOME_NOT_KEPT"));
}

#[test]
fn an_undeleted_interval_must_complete_all_firings() {
    let mut entries = side_effect_history();
    entries.retain(|entry| {
        !matches!(entry.event, Event::AlarmDeleting { .. } | Event::AlarmDeleted { .. })
    });
    let report = check_history(&entries);
    assert_eq!(
        report.findings,
        ["side effects: the effect of 23 (firing 3) is lost at ChaosAlarm/a23"]
    );
}

#[test]
fn violations_of_each_checker_appear_in_the_report() {
    finds(
        |entries| *entries.last_mut().expect("the history is not empty") = ledger(&[]),
        "is lost",
    );
    let expired = Reply::Unknown { reason: "REQUEST_EXPIRED".into() };
    finds(|entries| entries[14] = answer(61, 6, expired.clone()), "too old or too new");
    finds(
        |entries| {
            *entries.last_mut().expect("the history is not empty") = ledger(&[(1, 5), (7, 1)]);
        },
        "refused",
    );
    finds(|entries| entries[8] = answer(41, 4, Reply::Value { value: 0 }), "not linearizable");
    finds(
        |entries| entries[10] = answer(43, 1, Reply::Receipt { count: 2, total: 6 }),
        "two different replies",
    );
    finds(
        |entries| {
            entries.push(call(70, 8, "ChaosCounter/a", CallKind::Count));
            entries.push(answer(80, 8, Reply::Counted { epoch: 2, life: 8, count: 1 }));
        },
        "ChaosCounter/a: call 8",
    );
}
