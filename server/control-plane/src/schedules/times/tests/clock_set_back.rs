//! Tests the correction of due times after the clock was set back.

use super::*;
use crate::{machine::schedules::change::ScheduleName, schedules::late::set_back_correction};

fn scan(fixture: &Fixture, now: Millis) -> Option<Change> {
    set_back_correction(&fixture.schedule(), now).map(Change::MissedOccurrences)
}

#[test]
fn a_clock_that_is_set_back_stops_no_schedule() {
    const HOUR: i64 = 3_600_000;
    let wrong = utc("2026-03-02T10:00:00Z");
    let right = wrong.plus(-HOUR);
    let next = |spec: Spec, now| {
        let schedule = Fixture::new(spec, wrong, wrong).schedule();
        set_back_correction(&schedule, now)?.next.map(|next| next.nominal.0 - right.0)
    };
    assert_eq!(next(spec(When::Every(1_000)), right), Some(1_000));
    assert_eq!(next(spec(When::After(5_000)), right), Some(5_000));
    assert_eq!(next(cron("* * * * *", ""), right), Some(60_000));
    assert_eq!(next(cron("0 9 * * *", ""), right), None, "the next time is already correct");
    assert_eq!(
        next(spec(When::At(wrong.plus(5_000))), right),
        None,
        "an absolute time is never corrected"
    );
    assert_eq!(
        next(spec(When::Every(1_000)), wrong.plus(-1_000)),
        None,
        "small clock steps are not corrected"
    );
    assert_eq!(next(spec(When::Every(1_000)), wrong.plus(500)), None);
}

#[test]
fn a_second_scan_corrects_a_firing_that_ended_after_the_clock_was_set_back() {
    let wrong = utc("2026-03-02T10:00:00Z");
    let right = wrong.plus(-3_600_000);
    let nominal = |fixture: &Fixture| fixture.schedule().next().map(|next| next.nominal);
    let mut fixture = Fixture::new(spec(When::Every(1_000)), wrong, wrong);
    let stale = scan(&fixture, right).expect("a correction");
    fixture.end(Some(NextTime { nominal: wrong.plus(2_000), jitter_ms: 0 }));
    fixture.change(right, stale);
    assert_eq!(nominal(&fixture), Some(wrong.plus(2_000)), "the first correction came too late");
    fixture.change(right, scan(&fixture, right).expect("another correction"));
    assert_eq!(nominal(&fixture), Some(right.plus(1_000)));
    assert!(scan(&fixture, right.plus(500)).is_none());

    let mut fixture = Fixture::new(spec(When::After(5_000)), wrong, wrong);
    fixture.change(right, scan(&fixture, right).expect("a correction"));
    assert!(scan(&fixture, right.plus(500)).is_none(), "further scans do not restart a delay");
}

#[test]
fn the_check_for_new_zone_rules_keeps_a_correction() {
    let wrong = utc("2026-03-02T10:30:00Z");
    let right = wrong.plus(-86_400_000);
    let mut fixture = Fixture::new(cron("0 * * * *", "Europe/Berlin"), wrong, wrong);
    fixture.change(right, scan(&fixture, right).expect("a correction"));
    assert_eq!(after_new_rules(&fixture.schedule(), right), None);
}

#[test]
fn a_paused_schedule_does_not_fire_after_the_clock_was_set_back() {
    let wrong = utc("2026-03-02T10:00:00Z");
    let mut fixture = Fixture::new(spec(When::Every(60_000)), wrong, wrong);
    fixture.change(
        wrong,
        Change::Pause(ScheduleName { system: DEFAULT_SYSTEM.into(), name: "a".into() }),
    );
    assert!(scan(&fixture, wrong.plus(-3_600_000)).is_none());
}

#[test]
fn a_call_that_outlasts_the_wrong_hour_is_followed_by_the_right_time() {
    let wrong = utc("2026-03-02T10:00:00Z");
    let right = wrong.plus(-3_600_000);
    let schedule = Fixture::new(spec(When::Every(1_000)), wrong, wrong).schedule();
    let number = schedule.next().expect("pending").number;
    let next = after_end(&schedule, number, right).next.expect("a next occurrence");
    assert_eq!(next.nominal, right.plus(1_000));
}
