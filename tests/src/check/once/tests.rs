//! Tests that valid observations pass, and that each kind of violation is detected.

use super::*;

fn place(actor: &str, number: u64, not_before_ms: i64) -> ExpectedMark {
    ExpectedMark { actor: actor.into(), amount: 5, number, not_before_ms, may_miss: false }
}

fn mark(cause: u64, number: u64, at_ms: i64) -> Mark {
    Mark { cause, amount: 5, number, at_ms }
}

fn marks(marks: &[Mark]) -> Marks {
    let total = marks.iter().map(|mark| u64::from(mark.amount)).sum();
    Marks { total, marks: marks.to_vec() }
}

/// Returns valid observations. Cause 1 sent a one-way call. Causes 2 and 3 got no reply, and only 2 happened. Cause 4
/// fired twice, and cause 5 was rejected.
fn good() -> Observations {
    let cause = |known, places: &[ExpectedMark]| Cause { known, places: places.to_vec() };
    let told = [place("a", 0, 0), place("b", 0, 100)];
    Observations {
        causes: BTreeMap::from([
            (1, cause(CauseStatus::Happened, &told)),
            (2, cause(CauseStatus::IfFirstMarkExists, &told)),
            (3, cause(CauseStatus::IfFirstMarkExists, &told)),
            (4, cause(CauseStatus::Happened, &[place("c", 1, 10), place("c", 2, 20)])),
            (5, cause(CauseStatus::Never, &told)),
        ]),
        actors: BTreeMap::from([
            ("a".into(), marks(&[mark(1, 0, 90), mark(2, 0, 91)])),
            ("b".into(), marks(&[mark(2, 0, 100), mark(1, 0, 120)])),
            ("c".into(), marks(&[mark(4, 1, 10), mark(4, 2, 25)])),
        ]),
    }
}

fn found_after(change: impl FnOnce(&mut Observations)) -> Vec<Violation> {
    let mut story = good();
    change(&mut story);
    check(&story)
}

fn set(story: &mut Observations, actor: &str, stored: &[Mark]) {
    story.actors.insert(actor.into(), marks(stored));
}

#[test]
fn valid_observations_pass() {
    assert_eq!(check(&good()), []);
}

#[test]
fn a_missing_effect_is_found() {
    let missing = |cause, actor: &str, number| {
        vec![Violation::Missing { cause, actor: actor.into(), number }]
    };
    assert_eq!(found_after(|story| set(story, "b", &[mark(2, 0, 100)])), missing(1, "b", 0));
    assert_eq!(found_after(|story| set(story, "b", &[mark(1, 0, 100)])), missing(2, "b", 0));
    assert_eq!(found_after(|story| set(story, "c", &[mark(4, 2, 25)])), missing(4, "c", 1));
    let lost_source = found_after(|story| set(story, "a", &[mark(2, 0, 91)]));
    assert_eq!(lost_source, missing(1, "a", 0));
}

#[test]
fn a_duplicate_effect_is_found() {
    let twice = [mark(2, 0, 100), mark(1, 0, 120), mark(1, 0, 130)];
    let found = found_after(|story| set(story, "b", &twice));
    let doubled = Violation::Doubled { cause: 1, actor: "b".into(), number: 0, times: 2 };
    assert_eq!(found, [doubled]);
}

#[test]
fn an_effect_without_a_cause_is_found() {
    let unasked =
        |cause, actor: &str| vec![Violation::Unexpected { cause, actor: actor.into(), number: 0 }];
    let b = [mark(2, 0, 100), mark(1, 0, 120)];
    // The turn of cause 3 did not commit.
    let found = found_after(|story| set(story, "b", &[&b[..], &[mark(3, 0, 110)]].concat()));
    assert_eq!(found, unasked(3, "b"));
    // Cause 5 was rejected.
    let found = found_after(|story| set(story, "b", &[&b[..], &[mark(5, 0, 110)]].concat()));
    assert_eq!(found, unasked(5, "b"));
    // Cause 9 does not exist.
    let found = found_after(|story| set(story, "d", &[mark(9, 0, 110)]));
    assert_eq!(found, unasked(9, "d"));
}

#[test]
fn an_early_effect_is_found() {
    let found = found_after(|story| set(story, "c", &[mark(4, 1, 7), mark(4, 2, 25)]));
    assert_eq!(found, [Violation::Early { cause: 4, actor: "c".into(), by_ms: 3 }]);
}

#[test]
fn a_total_or_an_amount_that_is_wrong_is_found() {
    let found =
        found_after(|story| story.actors.get_mut("a").expect("the actor exists").total = 11);
    assert_eq!(found, [Violation::Total { actor: "a".into(), total: 11, sum: 10 }]);
    let other = Mark { amount: 4, ..mark(1, 0, 90) };
    let found = found_after(|story| set(story, "a", &[other, mark(2, 0, 91)]));
    assert_eq!(found, [Violation::Amount { cause: 1, actor: "a".into() }]);
}

#[test]
fn marks_of_an_unknown_cause_are_optional_but_unique() {
    let unknown = |story: &mut Observations| {
        story.causes.get_mut(&1).expect("the cause exists").known = CauseStatus::Unknown;
    };
    let found = found_after(|story| {
        unknown(story);
        set(story, "a", &[mark(2, 0, 91)]);
    });
    assert_eq!(found, []);
    let found = found_after(|story| {
        unknown(story);
        set(story, "a", &[mark(1, 0, 90), mark(1, 0, 91), mark(2, 0, 91)]);
    });
    assert_eq!(found.len(), 1);
}
